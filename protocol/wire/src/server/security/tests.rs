//! Tests the principal that each authentication method gives, and the responses to unauthenticated clients.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use protocol::config::SecurityProtocol;
use protocol::messages::{
    ApiVersionsRequest, ListGroupsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use protocol::{ErrorCode, Str};
use rcgen::{CertificateParams, DnType, KeyPair};

use super::*;
use crate::client::{ClientSecurity, Node, NodeOptions, Target};
use crate::testing::{ADDRESS, Raw, Site, request};
use crate::{Authorizer, Context, Operation, Resource, ResourceType, salted_password, scram_credential};

/// Names that look like those of nodes.
const RESERVED: [&str; 2] = ["self", "Node:self"];
const PASSWORD: &str = "secret";

/// Every name is a user with the same password. A token's id is its owner.
struct Everybody;

impl Credentials for Everybody {
    fn scram(&self, mechanism: ScramMechanism, _: &str) -> Option<ScramCredential> {
        let salted = salted_password(mechanism, PASSWORD, b"salt", NonZeroU32::new(4096)?);
        Some(scram_credential(mechanism, &salted, Bytes::from_static(b"salt"), 4096))
    }

    fn delegation_token(&self, token_id: &str) -> Option<DelegationTokenSecret> {
        let owner = Principal::parse(token_id)?;
        Some(DelegationTokenSecret { owner, password: PASSWORD.to_owned(), expires_ms: i64::MAX })
    }

    fn stand_in(&self, _: ScramMechanism, _: &str) -> Option<ScramCredential> {
        None
    }

    fn secret(&self) -> Vec<u8> {
        Vec::new()
    }
}

struct DenyAll;

impl Authorizer for DenyAll {
    fn allowed(&self, _: &Context, _: Operation, _: Resource<'_>) -> bool {
        false
    }

    fn allowed_any(&self, _: &Context, _: Operation, _: ResourceType) -> bool {
        false
    }
}

fn settings<const N: usize>(settings: [(&str, &str); N]) -> BTreeMap<String, String> {
    settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

fn site() -> Site {
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                 user_self=\"secret\" user_Node:self=\"secret\";";
    let settings = settings([
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"),
        ("plain.sasl.jaas.config", plain),
        ("oauthbearer.sasl.server.callback.handler.class", "OAuthBearerUnsecuredValidatorCallbackHandler"),
        ("plain.connections.max.reauth.ms", "60000"),
    ]);
    let protocol = SecurityProtocol::SaslPlaintext;
    let security = ListenerSecurity::of(&settings, protocol, Arc::new(Everybody), &TokenKeys::default());
    Site::new(1, |config| {
        config.protocol = protocol;
        config.security = Some(LiveSecurity::new(security.unwrap()));
        config.authorizer = Arc::new(DenyAll);
    })
}

/// The principal of a client, and whether it may do anything; None if it is not authenticated.
fn authenticated(site: &Site, mechanism: &str, jaas: &str) -> Option<(String, bool)> {
    let security = ClientSecurity::of(&settings([
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", mechanism),
        ("sasl.jaas.config", jaas),
    ]));
    let options = NodeOptions { security: security.unwrap(), ..NodeOptions::default() };
    let node = Node::new(&site.world.host(), Target::address(ADDRESS), options);
    let versions = ApiVersionsRequest {
        client_software_name: Str::from("test"),
        client_software_version: Str::from("1"),
        ..Default::default()
    };
    site.run(async move { node.call(&versions).await.ok() })?;
    let cx = site.desk.contexts.lock().last().unwrap().clone();
    Some((cx.principal.to_string(), cx.allowed(Operation::Alter, Resource::CLUSTER)))
}

#[test]
fn no_mechanism_gives_a_client_the_principal_of_a_node() {
    let site = site();
    for name in RESERVED {
        let user = format!("m required username=\"{name}\" password=\"{PASSWORD}\"");
        let token = format!("m required unsecuredLoginStringClaim_sub=\"{name}\";");
        for (mechanism, jaas) in [
            ("PLAIN", format!("{user};")),
            ("SCRAM-SHA-256", format!("{user};")),
            ("SCRAM-SHA-512", format!("{user};")),
            ("OAUTHBEARER", token),
        ] {
            let expected = Some((format!("User:{name}"), false));
            assert_eq!(authenticated(&site, mechanism, &jaas), expected, "{mechanism}");
        }
    }
    for (owner, is_accepted) in [("User:self", true), ("Node:self", false), ("Group:self", false)] {
        let jaas = format!("m required username=\"{owner}\" password=\"{PASSWORD}\" tokenauth=true;");
        let expected = is_accepted.then(|| (owner.to_owned(), false));
        assert_eq!(authenticated(&site, "SCRAM-SHA-256", &jaas), expected, "a token of {owner}");
    }
}

#[test]
fn no_certificate_gives_a_client_the_principal_of_a_node() {
    for name in RESERVED {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let names = CertificateNames::parse("RULE:^CN=(.*)$/$1/").unwrap();
        let principal = names.principal(certificate.der()).unwrap();
        assert_eq!(principal, Principal::user(Str::from(name)));
    }
}

async fn handshake(raw: &mut Raw) {
    raw.send(request(1, 1, &SaslHandshakeRequest { mechanism: "PLAIN".into() })).await;
    assert_eq!(raw.frame().await.unwrap()[..6], [0, 0, 0, 1, 0, 0]);
}

#[test]
fn another_request_in_the_middle_of_an_authentication_gets_illegal_sasl_state() {
    let site = site();
    let code = ErrorCode::IllegalSaslState.code().to_be_bytes();
    for (sent, at) in [
        (request(2, 0, &ApiVersionsRequest::default()), Some(4)),
        (request(2, 3, &ApiVersionsRequest::default()), Some(4)),
        // Skips the tags of the header and the throttle time.
        (request(2, 4, &ListGroupsRequest::default()), Some(9)),
        // The response has no top-level error code.
        (request(2, 1, &MetadataRequest::default()), None),
    ] {
        let raw = site.raw();
        site.run(async move {
            let mut raw = raw.await;
            handshake(&mut raw).await;
            raw.send(sent).await;
            if let Some(at) = at {
                let response = raw.frame().await.unwrap();
                assert_eq!((&response[..4], &response[at..at + 2]), (&[0, 0, 0, 2][..], &code[..]));
            }
            assert_eq!(raw.frame().await, None, "the connection ends");
        });
    }
}

#[test]
fn reauthentications_are_counted_apart() {
    let (site, plain) = (site(), Bytes::from_static(b"\0self\0secret"));
    let raw = site.raw();
    site.run(async move {
        let mut raw = raw.await;
        for auth_bytes in [&plain, &plain, &plain, &Bytes::new()] {
            handshake(&mut raw).await;
            raw.send(request(3, 1, &SaslAuthenticateRequest { auth_bytes: auth_bytes.clone() })).await;
            raw.frame().await.unwrap();
        }
    });
    let traffic = site.server.traffic();
    let counted = [&traffic.log_ins, &traffic.failed_log_ins];
    let again = [&traffic.reauthentications, &traffic.failed_reauthentications];
    assert_eq!(counted.map(|count| count.load(Relaxed)), [1, 0]);
    assert_eq!(again.map(|count| count.load(Relaxed)), [2, 1]);
}
