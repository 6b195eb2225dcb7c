//! HTTP listeners and a pooled HTTP client, on `host`.
//!
//! **Invariant:** sockets, timers and tasks come from the `Host`, so servers and clients also run in the simulation.

mod browser;
mod budget;
mod client;
mod listener;
mod runtime;
mod socket;
mod url;

pub use browser::{has_known_host, is_from_foreign_page};
pub use budget::{BodyError, Budget};
pub use client::proxy::{Proxies, Proxy};
pub use client::{Client, ClientOptions, FetchError, SendError, Versions, is_tls};
pub use listener::{Listener, ListenerOptions, Mounts, Peer, StallLimit, Tls};
pub use url::{UrlParts, split_query, split_user};

#[cfg(test)]
mod tests;
