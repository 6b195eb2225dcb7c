//! The console's connections to brokers.

pub(crate) mod clients;
pub(crate) mod gateway;
pub(crate) mod links;
mod probe;
