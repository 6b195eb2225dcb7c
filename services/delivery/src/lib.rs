//! Deliveries: reads topics and writes their records to object stores, tables, search indexes, databases, HTTP
//! endpoints and functions.

pub mod allowed;
mod background;
pub mod batch;
pub mod changes;
pub mod decoding;
pub mod definition;
pub mod destination;
pub mod destinations;
pub mod fitting;
pub mod function;
pub mod identity;
pub mod import;
pub mod options;
pub mod overflows;
pub mod service;
pub mod task;
mod unpacking;
