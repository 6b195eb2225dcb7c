//! Deliveries: reads topics and writes their records to object stores, tables, search indexes, databases and HTTP
//! endpoints.

pub mod allowed;
pub mod batch;
pub mod changes;
pub mod decoding;
pub mod definition;
pub mod destination;
pub mod destinations;
pub mod options;
pub mod service;
pub mod task;
