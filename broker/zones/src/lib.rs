//! Keeps traffic within availability zones: clients use a replica in their zone, and replicas exchange records through
//! the bucket.

mod clients;
pub mod parcels;
pub mod steering;

pub use clients::{
    count_consumed, count_produced, count_replicated, has_hint, note_broker, note_consumer, of_client,
};
