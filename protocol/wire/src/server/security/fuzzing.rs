//! Entry point for `make fuzz`: sends unauthenticated input to a listener with every SASL mechanism enabled.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use host::Host;
use host::sim::World;
use protocol::Encoder;
use protocol::config::SecurityProtocol;
use protocol::header::RequestHeader;
use protocol::messages::SaslHandshakeRequest;
use protocol::{ApiKey, Message as _};

use super::log_in::{Gate, Mechanism};
use super::{ListenerSecurity, NoCredentials, TokenKeys};

/// A listener with every SASL mechanism enabled.
pub struct Door {
    _world: World,
    host: Host,
    listener: ListenerSecurity,
}

impl Default for Door {
    fn default() -> Door {
        let module = "org.apache.kafka.common.security";
        let without_tls = Mechanism::ALL.into_iter().filter(|it| *it != Mechanism::AwsMskIam);
        let settings = [
            ("sasl.enabled.mechanisms", without_tls.map(Mechanism::name).collect::<Vec<_>>().join(",")),
            (
                "plain.sasl.jaas.config",
                format!("{module}.plain.PlainLoginModule required user_alice=\"secret\";"),
            ),
            (
                "oauthbearer.sasl.server.callback.handler.class",
                format!(
                    "{module}.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
                ),
            ),
        ];
        let settings: BTreeMap<String, String> =
            settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let (protocol, users) = (SecurityProtocol::SaslPlaintext, Arc::new(NoCredentials));
        let listener = ListenerSecurity::of(&settings, protocol, users, &TokenKeys::default());
        let mut listener = listener.expect("the settings are valid");
        // The settings allow this mechanism only with TLS.
        let sasl = listener.sasl.as_mut().and_then(Arc::get_mut).expect("the listener is not in use yet");
        sasl.mechanisms.push((Mechanism::AwsMskIam, None));
        let world = World::new(1);
        Door { host: world.host(), _world: world, listener }
    }
}

impl Door {
    /// Selects a mechanism and sends frames until authentication succeeds or fails.
    pub fn knock(&self, mechanism: u8, frames: impl Iterator<Item = Bytes>) {
        let mechanism = Mechanism::ALL[usize::from(mechanism) % Mechanism::ALL.len()].name();
        let mut log_in = self.listener.log_in().expect("it wants one");
        let mut handshake = Encoder::new();
        let header =
            RequestHeader { key: ApiKey::SaslHandshake, version: 0, correlation_id: 1, client_id: None };
        header.encode(&mut handshake).expect("encoded");
        SaslHandshakeRequest { mechanism: mechanism.into() }.encode(&mut handshake, 0).expect("encoded");
        let handshake = handshake.into_bytes().expect("in memory");
        for frame in std::iter::once(handshake).chain(frames) {
            if !matches!(log_in.take(&self.host, &frame), Gate::Respond(..)) {
                return;
            }
        }
    }
}
