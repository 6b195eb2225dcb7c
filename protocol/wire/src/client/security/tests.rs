//! Tests TLS handshakes between client and server: which certificates are accepted, and the errors for the others.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // openssl makes what rcgen does not.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;

use protocol::config::SecurityProtocol;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SigningKey as _};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, ServerConnection};

use super::{ClientSecurity, describe_tls_error};
use crate::server::{ListenerSecurity, LiveSecurity, NoCredentials, TokenKeys};

fn pem(label: &str, der: &[u8]) -> String {
    use base64::Engine as _;
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    format!("-----BEGIN {label}----- {text} -----END {label}-----")
}

/// A certificate with its key, as settings have them.
#[derive(Clone)]
struct Own {
    certificate: String,
    key: String,
}

impl Own {
    fn new(certificate: &[u8], key: &KeyPair) -> Own {
        Own { certificate: pem("CERTIFICATE", certificate), key: pem("PRIVATE KEY", &key.serialize_der()) }
    }
}

fn named(name: &str, alternative: &[&str]) -> CertificateParams {
    let alternative: Vec<String> = alternative.iter().map(|name| (*name).to_owned()).collect();
    let mut params = CertificateParams::new(alternative).expect("names");
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn authority(name: &str) -> (CertificateParams, KeyPair) {
    let mut params = named(name, &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (params, KeyPair::generate().expect("a key"))
}

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = u16::try_from(content.len()).expect("short").to_be_bytes();
    [&[tag, 0x82, length[0], length[1]], &content[..]].concat()
}

/// The first DER element, and what follows.
fn split(der: &[u8]) -> (&[u8], &[u8]) {
    let header = match der[1] {
        length @ 0..=0x7f => (2, usize::from(length)),
        0x81 => (3, usize::from(der[2])),
        _ => (4, usize::from(u16::from_be_bytes([der[2], der[3]]))),
    };
    der.split_at(header.0 + header.1)
}

/// The same certificate as version 1: without number and extensions, and signed again.
fn version_1(certificate: &[u8], issuer: &KeyPair) -> Vec<u8> {
    let (signed, rest) = split(&certificate[4..]);
    let (algorithm, _) = split(rest);
    let mut fields = Vec::new();
    let mut left = split(&signed[4..]).1;
    while fields.len() < 6 {
        let (field, behind) = split(left);
        fields.push(field);
        left = behind;
    }
    let signed = der(0x30, &fields);
    let signature = issuer.sign(&signed).expect("signed");
    der(0x30, &[&signed, algorithm, &der(0x03, &[&[0], &signature])])
}

/// Makes both ends speak until they are done. Returns what the one that refused says.
fn handshake(server: &[(&str, &str)], client: &[(&str, &str)]) -> Result<(), String> {
    let map = |settings: &[(&str, &str)]| -> BTreeMap<String, String> {
        settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let (tokens, users) = (TokenKeys::default(), Arc::new(NoCredentials));
    let listener = ListenerSecurity::of(&map(server), SecurityProtocol::Ssl, users, &tokens);
    let listener = LiveSecurity::new(listener.map_err(|error| error.to_string())?);
    let mut client = map(client);
    client.insert("security.protocol".to_owned(), "SSL".to_owned());
    let client = ClientSecurity::of(&client).map_err(|error| error.to_string())?.expect("it has TLS");
    connect(&listener, client.parts().tls.expect("it has TLS"))
}

fn connect(listener: &LiveSecurity, client: Arc<rustls::ClientConfig>) -> Result<(), String> {
    let name = ServerName::try_from("kafka.example").expect("a name");
    let mut server = ServerConnection::new(listener.tls().expect("it has TLS")).expect("a server");
    let mut client = ClientConnection::new(client, name).expect("a client");
    for _ in 0..5 {
        let mut wire = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut wire).expect("in memory");
        }
        server.read_tls(&mut &wire[..]).expect("in memory");
        server.process_new_packets().map_err(|error| error.to_string())?;
        wire.clear();
        while server.wants_write() {
            server.write_tls(&mut wire).expect("in memory");
        }
        client.read_tls(&mut &wire[..]).expect("in memory");
        client.process_new_packets().map_err(|error| describe_tls_error(&error))?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(())
}

/// One end shows `own`, the other trusts `trusted`.
fn shown_by_client(own: &Own, trusted: &str, more: (&str, &str)) -> Result<(), String> {
    let (params, key) = authority("node");
    let node = Own::new(params.self_signed(&key).expect("signed").der(), &key);
    let server = [
        ("ssl.keystore.key", &*node.key),
        ("ssl.keystore.certificate.chain", &node.certificate),
        ("ssl.truststore.certificates", trusted),
        ("ssl.client.auth", "required"),
        more,
    ];
    let client = [
        ("ssl.keystore.key", &*own.key),
        ("ssl.keystore.certificate.chain", &own.certificate),
        ("ssl.truststore.certificates", &node.certificate),
        ("ssl.endpoint.identification.algorithm", ""),
        more,
    ];
    handshake(&server, &client)
}

fn shown_by_server(own: &Own, trusted: &str, algorithm: &str) -> Result<(), String> {
    let server = [("ssl.keystore.key", &*own.key), ("ssl.keystore.certificate.chain", &own.certificate)];
    let client =
        [("ssl.truststore.certificates", trusted), ("ssl.endpoint.identification.algorithm", algorithm)];
    handshake(&server, &client)
}

#[test]
fn certificates_that_java_trusts_are_accepted() {
    let (params, authority_key) = authority("Authority");
    let root = params.self_signed(&authority_key).expect("signed");
    let trusted = pem("CERTIFICATE", root.der());
    let issuer = Issuer::from_params(&params, &authority_key);
    let key = KeyPair::generate().expect("a key");
    let signed = |params: CertificateParams| params.signed_by(&key, &issuer).expect("signed");

    let modern = Own::new(signed(named("kafka", &["kafka.example"])).der(), &key);
    let by_common_name = Own::new(signed(named("Kafka.Example", &[])).der(), &key);
    let old = Own::new(&version_1(signed(named("kafka.example", &[])).der(), &authority_key), &key);
    for tls in ["TLSv1.2", "TLSv1.3"] {
        for own in [&modern, &by_common_name, &old] {
            assert_eq!(shown_by_client(own, &trusted, ("ssl.enabled.protocols", tls)), Ok(()), "{tls}");
        }
    }
    for own in [&modern, &by_common_name, &old] {
        assert_eq!(shown_by_server(own, &trusted, "https"), Ok(()));
    }
    // The common name counts where there is no other, and for a DNS name only.
    for (name, alternative) in [("kafka.example", "other.example"), ("example", "10.0.0.1")] {
        let own = Own::new(signed(named(name, &[alternative])).der(), &key);
        let reported = shown_by_server(&own, &trusted, "https").expect_err("it is for another name");
        assert!(reported.contains("for another name"), "{reported}");
        assert_eq!(shown_by_server(&own, &trusted, ""), Ok(()));
    }

    let (params, other_key) = authority("Authority");
    let stranger = Issuer::from_params(&params, &other_key);
    let forged = named("kafka", &[]).signed_by(&key, &stranger).expect("signed");
    for forged in [forged.der().to_vec(), version_1(forged.der(), &other_key)] {
        assert!(shown_by_client(&Own::new(&forged, &key), &trusted, ("", "")).is_err());
    }
}

#[test]
fn a_certificate_in_the_truststore_is_trusted_but_signs_others_only_as_an_authority() {
    let key = KeyPair::generate().expect("a key");
    let (authority, _) = authority("alice");
    for (params, may_sign) in [(authority, true), (named("alice", &[]), false)] {
        let own = params.self_signed(&key).expect("signed");
        let trusted = pem("CERTIFICATE", own.der());
        assert_eq!(shown_by_client(&Own::new(own.der(), &key), &trusted, ("", "")), Ok(()), "{may_sign}");
        let issuer = Issuer::from_params(&params, &key);
        let (admin, admin_key) = (named("admin", &[]), KeyPair::generate().expect("a key"));
        let admin = admin.signed_by(&admin_key, &issuer).expect("signed");
        let taken = shown_by_client(&Own::new(admin.der(), &admin_key), &trusted, ("", ""));
        assert_eq!(taken.is_ok(), may_sign, "{taken:?}");
    }
    let mut expired = named("bob", &[]);
    expired.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let expired = expired.self_signed(&key).expect("signed");
    let trusted = pem("CERTIFICATE", expired.der());
    assert!(shown_by_client(&Own::new(expired.der(), &key), &trusted, ("", "")).is_err());
}

#[test]
fn sha_1_signatures_need_a_setting_and_the_error_names_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let openssl = |args: &str| {
        let run = Command::new("openssl").args(args.split(' ')).current_dir(dir.path()).output();
        run.map(|run| assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr)))
    };
    let new = "req -newkey rsa:2048 -nodes -subj";
    if openssl(&format!("{new} /CN=Authority -x509 -keyout ca.key -out ca.pem")).is_err() {
        assert!(std::env::var_os("CI").is_none(), "there is no openssl");
        return;
    }
    openssl(&format!("{new} /CN=old -keyout own.key -out own.csr")).expect("it is there");
    openssl("x509 -req -in own.csr -CA ca.pem -CAkey ca.key -CAcreateserial -sha1 -out own.pem")
        .expect("there");
    let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).expect("written");
    let (own, trusted) = (Own { certificate: read("own.pem"), key: read("own.key") }, read("ca.pem"));
    let setting = "weir.ssl.weak.certificates.enable";
    assert_eq!(shown_by_client(&own, &trusted, (setting, "true")), Ok(()));
    let reported = shown_by_client(&own, &trusted, (setting, "false")).expect_err("refused");
    assert!(reported.contains("CN=old is signed with SHA-1") && reported.contains(setting), "{reported}");
}

#[test]
fn clients_of_other_services_trust_what_the_kafka_client_trusts() {
    // `openssl req -x509` makes such certificates, which webpki rejects because they are CAs.
    let self_signed = |host: &str| {
        let (mut params, key) = (named("store", &[host]), KeyPair::generate().expect("a key"));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Own::new(params.self_signed(&key).expect("signed").der(), &key)
    };
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("trusted.pem").display().to_string();
    let is_accepted = |own: &Own, trusted: &Own| {
        std::fs::write(&path, &trusted.certificate).expect("written");
        let client = super::ServiceTrust { file: Some(&path), ..Default::default() }.client_config();
        let settings = [("ssl.keystore.key", &own.key), ("ssl.keystore.certificate.chain", &own.certificate)];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.clone())).into();
        let (tokens, users) = (TokenKeys::default(), Arc::new(NoCredentials));
        let listener = ListenerSecurity::of(&settings, SecurityProtocol::Ssl, users, &tokens).expect("valid");
        let is_accepted = connect(&LiveSecurity::new(listener), client.expect("valid")).is_ok();
        assert_eq!(is_accepted, shown_by_server(own, &trusted.certificate, "https").is_ok());
        is_accepted
    };
    let (own, misnamed) = (self_signed("kafka.example"), self_signed("other.example"));
    assert!(is_accepted(&own, &own));
    assert!(!is_accepted(&own, &misnamed) && !is_accepted(&misnamed, &misnamed));
    assert_eq!(shown_by_server(&misnamed, &misnamed.certificate, "none"), Ok(()));
}

#[test]
fn file_urls_have_the_forms_of_java() {
    for url in ["file:/a/b", "file:///a/b", "file://localhost/a/b"] {
        assert_eq!(super::file_of_url(url), Some("/a/b"), "{url}");
    }
    assert_eq!(super::file_of_url("https://a/b"), None);
}
