//! The settings of the HTTP listener: `weir.http.*`.

use protocol::config::{Configs, SecurityProtocol};

const ADDRESS: &str = "weir.http.address";

/// How a node serves HTTP: `weir.http.*`.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpConfig {
    pub address: String,
    /// Whether the address was set explicitly. Another node on this machine may be using the default.
    pub is_chosen: bool,
    /// `Ssl` if the port accepts TLS.
    pub protocol: SecurityProtocol,
    /// With `weir.console.tls.enable`, the port accepts connections with and without TLS.
    pub accepts_plaintext: bool,
    /// Whether other machines may read metrics.
    pub has_remote_metrics: bool,
    /// Required to read metrics.
    pub token: Option<String>,
}

impl HttpConfig {
    /// Returns None if the address is empty, which disables HTTP.
    pub fn of(server: &Configs) -> Option<HttpConfig> {
        let address = server.opt_string(ADDRESS).filter(|address| !address.is_empty())?;
        let protocol = SecurityProtocol::from_name(&server.string("weir.http.security.protocol"));
        let protocol = protocol.expect("the setting was validated");
        let has_console_tls = server.bool("weir.console.enable") && server.bool("weir.console.tls.enable");
        Some(HttpConfig {
            address,
            is_chosen: server.is_set(ADDRESS),
            protocol: if has_console_tls { SecurityProtocol::Ssl } else { protocol },
            accepts_plaintext: protocol == SecurityProtocol::Plaintext,
            has_remote_metrics: server.bool("weir.http.remote.metrics.enable"),
            token: server.opt_string("weir.http.token").filter(|token| !token.is_empty()),
        })
    }
}

impl std::fmt::Debug for HttpConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let HttpConfig { address, protocol, token, .. } = self;
        write!(f, "HttpConfig({address}, {}, token {})", protocol.name(), token.is_some())
    }
}
