//! The private messages with which the web console authenticates its users. They travel as JSON in Envelope requests.
//!
//! ```text
//!   console ── Call ──► broker (authenticator.rs) ── SessionChange ──► active controller (sessions.rs)
//! ```

mod authenticator;
mod sessions;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wire::LiveSecurity;

pub use authenticator::Authenticator;
pub use sessions::{Session, SessionChange, SessionToken};

/// Starts every message. No Kafka request starts with these bytes.
const MAGIC: &[u8] = b"\xffconsole1";

/// The connection on which the console has received a request.
#[derive(Clone, Debug)]
pub struct HttpPeer {
    pub address: IpAddr,
    /// The listener's configuration, if the connection uses TLS.
    pub tls: Option<LiveSecurity>,
    /// The client's certificate chain in DER. The client has proved that it has the key.
    pub certificates: Vec<Vec<u8>>,
}

impl HttpPeer {
    /// Not all of 127.0.0.0/8 counts, because service meshes deliver remote connections from addresses in that range.
    pub fn is_loopback(&self) -> bool {
        self.address == Ipv4Addr::LOCALHOST || self.address == Ipv6Addr::LOCALHOST
    }
}

/// A request of a console to a broker. The response is a `Result` with a message for the user as its error.
#[derive(Serialize, Deserialize)]
pub enum Call {
    /// Dedicates the connection to the user that the envelope names.
    ActForUser,
    /// Returns an `Identity`.
    Identify {
        session: Option<SessionToken>,
        certificates: Vec<Vec<u8>>,
    },
    /// Returns a `SessionToken`.
    LogIn(LogIn),
    LogOut(SessionToken),
}

#[derive(Serialize, Deserialize)]
pub struct LogIn {
    pub secret: Secret,
    pub certificates: Vec<Vec<u8>>,
    pub lifetime_ms: i64,
}

#[derive(Serialize, Deserialize)]
pub enum Secret {
    Password {
        user: String,
        password: String,
    },
    /// A token of the identity provider.
    Token(String),
}

/// Who a visitor is, and how visitors can log in.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Identity {
    /// None if the visitor must log in.
    pub user: Option<User>,
    pub accepts_passwords: bool,
    pub accepts_tokens: bool,
    pub accepts_certificates: bool,
    pub token_issuer: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum User {
    /// No listener of the broker authenticates its clients.
    Anonymous,
    Session(String),
    Certificate(String),
}

pub fn encode(message: &impl Serialize) -> Bytes {
    let mut bytes = MAGIC.to_vec();
    serde_json::to_writer(&mut bytes, message).expect("the messages contain only JSON's types");
    bytes.into()
}

/// None if the bytes are not such a message.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    serde_json::from_slice(bytes.strip_prefix(MAGIC)?).ok()
}
