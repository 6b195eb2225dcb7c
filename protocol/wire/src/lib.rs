//! The server and client sides of Kafka protocol connections.
//!
//! The server accepts connections, reads frames, dispatches them through a table of APIs, and writes responses in
//! request order. The client pipelines requests, follows the cluster's metadata and retries.
//!
//! **Invariant:** a peer can use only bounded memory, whatever it sends or fails to read. The limits are in
//! `protocol::bounds`. This crate does not know about topic contents, logs or groups. A request is an API key, a
//! version and bytes, or a typed message.

mod api_versions;
mod audit;
mod budget;
pub mod client;
mod complaints;
mod context;
mod envelope;
mod frame;
mod quotas;
mod reply;
mod request_time;
mod security;
mod server;
mod table;
#[cfg(test)]
mod testing;

pub use api_versions::{ClientSoftware, api_versions_response};
pub use audit::Auditor;
pub use budget::FrameBudget;
pub use context::{AllowAll, Authorizer, Context, ListenerInfo, Peer};
pub use envelope::EnvelopeSender;
pub use frame::FrameError;
pub use quotas::{AddressRates, ConnectionLimits, ConnectionQuotas, ListenerLimits};
pub use reply::{Body, Encoded, EncodedReply, Reply};
// The types that handlers use with `Context`.
pub use protocol::access::{Operation, Principal, Resource, ResourceType};
pub use protocol::config::SecurityProtocol;
pub use request_time::RequestTimeQuotas;
pub use security::{
    CertificateEnd, KeyError, SecurityError, new_salt, read_small_file, salted_password, scram_credential,
    unsupported_setting,
};
#[cfg(fuzzing)]
pub use server::fuzzing;
pub use server::{
    Bound, CompletedRequest, Credentials, DelegationTokenSecret, ListenerSecurity, LiveSecurity,
    LogInMethods, NoCredentials, Observer, Server, ServerConfig, ServerHandle, TlsEnds, TokenKeys, Traffic,
    provider_access,
};
pub use table::{Api, Service, Table, sasl_rows};

/// A future on the heap.
pub type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
/// The error of a callback that a higher crate provides.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
