//! The C API of RocksDB, as bindgen declares it.
#![allow(clippy::all, non_camel_case_types, non_snake_case, non_upper_case_globals)]

// RocksDB calls this library.
use lz4_sys as _;

include!(concat!(env!("OUT_DIR"), "/c_api.rs"));
