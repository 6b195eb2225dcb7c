//! The parts of a broker outside of the path of frequent requests: start and shutdown, background tasks, and
//! administrative requests. Start with `server.rs`.

mod backups;
mod delivery_offsets;
pub mod dispatch;
pub mod handlers;
pub mod maintenance;
mod monitoring;
mod server;
mod tiering;

pub use monitoring::collect::QuorumSource;
pub use monitoring::http::{HttpPort, check_http_security, serve_controller, serve_metrics};
pub use monitoring::overridden_settings::check_overridden_settings;
pub use server::{BrokerServer, check_security};

#[cfg(test)]
mod tests;
