//! State that the broker keeps for client connections: listeners, connection limits, fetch sessions, quotas.

pub mod fetch_sessions;
pub mod lifecycle;
pub mod listeners;
pub mod request_time_quotas;
pub mod steering;
pub mod zones;
