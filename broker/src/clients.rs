//! The connections of clients: listeners, and quotas for request time.

pub mod listeners;
pub mod request_time_quotas;
