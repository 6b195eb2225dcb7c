//! Runs a TLS handshake in memory, so that a node can try its certificates before other nodes depend on them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use protocol::access::Principal;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};
use x509_parser::extensions::GeneralName;

use super::settings::tls;
use super::{ListenerSecurity, Tls};
use crate::client::{ClientSecurity, handshake_failure};
use crate::security::KeyError;
use crate::security::settings::Settings;
use crate::server::security::handshake_error::HandshakeError;

/// More than any handshake needs.
const ROUND_TRIPS_MAX: usize = 8;

/// Both ends of a TLS connection between two nodes that have the same settings for a listener.
pub struct TlsEnds {
    server: Tls,
    client: Arc<ClientConfig>,
}

impl TlsEnds {
    /// Reads the effective settings of a listener. None if they do not define both ends.
    pub fn of(settings: &BTreeMap<String, String>) -> Option<TlsEnds> {
        let server = tls(&Settings(settings)).ok()?;
        let mut of_client = settings.clone();
        of_client.insert("security.protocol".to_owned(), "SSL".to_owned());
        Some(TlsEnds { server, client: ClientSecurity::of(&of_client).ok()??.tls()? })
    }

    /// Connects this client to the server of `other`, and returns the principal that the client gets. Without `host`,
    /// the client uses a name from the server's certificate.
    ///
    /// # Errors
    /// The reason of the end that rejects the other.
    pub fn connect_to(&self, other: &TlsEnds, host: Option<&str>) -> Result<Principal, HandshakeError> {
        let host =
            host.map(str::to_owned).or_else(|| other.own_name()).unwrap_or_else(|| "localhost".to_owned());
        let name = ServerName::try_from(host)?;
        // A resumed session would skip the certificates.
        let mut config = ClientConfig::clone(&self.client);
        config.resumption = rustls::client::Resumption::disabled();
        let client = ClientConnection::new(Arc::new(config), name);
        let mut client = Connection::from(client?);
        let server = ServerConnection::new(Arc::clone(&other.server.config));
        let mut server = Connection::from(server?);
        for _ in 0..ROUND_TRIPS_MAX {
            transfer(&mut client, &mut server).map_err(HandshakeError::AtServer)?;
            transfer(&mut server, &mut client)
                .map_err(|error| HandshakeError::AtClient(handshake_failure(&error)))?;
            if !client.is_handshaking() && !server.is_handshaking() {
                let certificate = server.peer_certificates().and_then(<[_]>::first);
                return certificate.map_or(Ok(Principal::ANONYMOUS), |it| other.server.names.principal(it));
            }
        }
        Err(HandshakeError::Endless)
    }

    /// A host name for which the server's first certificate is valid.
    fn own_name(&self) -> Option<String> {
        let key = self.server.own.for_name(None)?;
        let (_, certificate) = x509_parser::parse_x509_certificate(key.cert.first()?).ok()?;
        let names = certificate.subject_alternative_name().ok()?;
        let alternative = names.iter().flat_map(|it| &it.value.general_names).find_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.replace('*', "any")),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok().map(|ip| ip.to_string())
            }
            _ => None,
        });
        let common = certificate.subject().iter_common_name().last().and_then(|it| it.as_str().ok());
        let name = alternative.or(common.map(|name| name.replace('*', "any")));
        name.filter(|name| ServerName::try_from(name.as_str()).is_ok())
    }
}

impl ListenerSecurity {
    /// Checks the dates and the purpose of the listener's own certificates, by the clock that handshakes use.
    ///
    /// # Errors
    /// Why clients would reject a certificate.
    pub fn check_certificates(&self) -> Result<(), KeyError> {
        self.tls.as_ref().map_or(Ok(()), |tls| tls.own.check(UnixTime::now()))
    }
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let failed = |error: std::io::Error| rustls::Error::General(error.to_string());
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).map_err(failed)?;
    }
    let mut unread = &bytes[..];
    while !unread.is_empty() && to.read_tls(&mut unread).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}
