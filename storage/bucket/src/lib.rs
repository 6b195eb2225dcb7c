//! The interface to an object store. The crate `cloud` implements it for real stores, and `sim` for simulations.
//!
//! **Invariant:** this crate knows nothing of Kafka. A write that fails may still have happened, or may happen later.

mod bucket;
pub mod sim;
mod store;

pub use bucket::{Bucket, Operation, RangeReader, RequestCounts, Upload};
pub use store::{Condition, Listed, Object, ObjectStore, Parts, Pieces, StoreError, StoreFuture, Version};
