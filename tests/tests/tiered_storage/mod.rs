//! Tests of tiered storage and restores with real nodes, in a directory and in MinIO.

mod operations;
mod restore;
mod s3;
