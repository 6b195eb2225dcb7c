//! Tests changes of certificates: which ones a node accepts, and which ones it uses after a restart.
#![allow(clippy::disallowed_methods)] // Certificates are real files.

use std::time::Duration;

use host::sim::World;
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair};

use super::*;
use crate::node_security::tests::Cluster;
use crate::{Metadata as _, NodeSecurity, Unsecured};

const KEY_STORE: &str = "listener.name.int.ssl.keystore.location";
const TRUSTSTORE: &str = "listener.name.int.ssl.truststore.location";
const OF_CLIENTS: &str = "listener.name.ext.ssl.keystore.location";

/// A node with the inter-broker listener INT and the listener EXT. It starts with the key store `a` and trusts `a.crt`.
struct Site {
    dir: tempfile::TempDir,
    world: World,
    cluster: Arc<Cluster>,
}

fn named(name: &str, hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).expect("names");
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Site {
    fn new() -> Site {
        let site =
            Site { dir: tempfile::tempdir().expect("made"), world: World::new(1), cluster: Arc::default() };
        let write = |name: &str, text: &str| std::fs::write(site.path(name), text).expect("written");
        let mut both = String::new();
        for (authority, name) in [("a", "a"), ("b", "b"), ("also-named-a", "a")] {
            let (mut params, key) = (named(name, &[]), KeyPair::generate().expect("a key"));
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let root = params.self_signed(&key).expect("signed").pem();
            write(&format!("{authority}.crt"), &root);
            both += &root;
            let issuer = Issuer::new(params, key);
            for (suffix, subject, host, last_year) in [
                ("", "node", "kafka", 4000),
                ("-renewed", "node", "kafka", 4001),
                ("-renamed", "other", "kafka", 4000),
                ("-elsewhere", "node", "elsewhere", 4000),
                ("-expired", "node", "kafka", 2000),
                ("-future", "node", "kafka", 4000),
                ("-client", "node", "kafka", 4000),
            ] {
                let (mut params, key) = (named(subject, &[host]), KeyPair::generate().expect("a key"));
                params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
                match suffix {
                    "-future" => params.not_before = rcgen::date_time_ymd(3000, 1, 1),
                    "-client" => {
                        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth]
                    }
                    _ => {}
                }
                let certificate = params.signed_by(&key, &issuer).expect("signed");
                write(&format!("{authority}{suffix}"), &(key.serialize_pem() + &certificate.pem()));
            }
        }
        write("both.crt", &both);
        site
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    fn start(&self, key_store: &str, truststore: &str) -> Result<NodeSecurity, Unsecured> {
        let properties = [
            ("listeners", "INT://kafka:1,EXT://kafka:2".to_owned()),
            ("log.dirs", self.path("")),
            ("ssl.client.auth", "required".to_owned()),
            ("ssl.keystore.location", self.path(key_store)),
            ("ssl.truststore.location", self.path(truststore)),
        ];
        let properties = properties.map(|(name, value)| (name.to_owned(), value)).into();
        let mut security = NodeSecurity::new(&self.world.host(), 1, properties, self.cluster.clone(), None);
        security.link("INT", SecurityProtocol::Ssl, "sasl.mechanism.inter.broker.protocol")?;
        security.listener("INT", SecurityProtocol::Ssl)?;
        security.listener("EXT", SecurityProtocol::Ssl)?;
        Ok(security)
    }

    fn attempt(&self, security: &NodeSecurity, files: &[(&str, &str)]) -> Result<(), String> {
        let configs = self.cluster.configs();
        let mut wanted = layers(&configs, 1)[1].cloned().unwrap_or_default();
        wanted.extend(files.iter().map(|(name, file)| (Str::from(*name), Str::from(self.path(file)))));
        let named: Vec<Str> = files.iter().map(|(name, _)| Str::from(*name)).collect();
        security.local_configs().0.check(&configs, &wanted, &named)
    }

    /// Lets the node apply its settings and files. Returns the expiry of the certificate of INT.
    fn run(&self, security: NodeSecurity) -> i64 {
        let live = security.of_listener("INT").expect("secured");
        let task = self.world.host().spawn("security", security.keep());
        self.world.run_for(Duration::from_secs(1));
        task.abort();
        own_expiry(&live)
    }
}

fn own_expiry(live: &wire::LiveSecurity) -> i64 {
    live.certificate_ends().iter().find(|end| end.is_own).expect("a certificate").not_after_ms
}

#[test]
fn a_change_that_would_separate_the_nodes_is_rejected() {
    let site = Site::new();
    let node = site.start("a", "a.crt").expect("valid");
    for (files, why) in [
        (&[(KEY_STORE, "missing")][..], "missing"),
        (&[(OF_CLIENTS, "missing")], "missing"),
        (&[(OF_CLIENTS, "")], "is not a file"),
        (&[(KEY_STORE, "a.crt")], "no private key"),
        (&[(KEY_STORE, "b")], "not signed by a trusted CA"),
        (&[(KEY_STORE, "also-named-a")], "not signed by a trusted CA"),
        (&[(TRUSTSTORE, "b.crt")], "not signed by a trusted CA"),
        (&[(KEY_STORE, "b"), (TRUSTSTORE, "both.crt")], "not signed by a trusted CA"),
        (&[(KEY_STORE, "a-elsewhere")], "another name"),
        (&[(KEY_STORE, "a-expired")], "expired"),
        (&[(KEY_STORE, "a-renamed")], "ssl.allow.dn.changes"),
    ] {
        let refusal = site.attempt(&node, files).expect_err(why);
        assert!(refusal.contains(why), "{files:?}: {refusal}");
    }
}

#[test]
fn a_certificate_that_clients_would_reject_is_rejected() {
    let site = Site::new();
    let node = site.start("a", "a.crt").expect("valid");
    for (file, why) in
        [("b-expired", "expired on"), ("b-future", "not valid before"), ("b-client", "serverAuth")]
    {
        let refusal = site.attempt(&node, &[(OF_CLIENTS, file)]).expect_err(why);
        assert!(refusal.contains("listener EXT") && refusal.contains(why), "{refusal}");
    }
    let expired = site.start("a-expired", "a.crt").expect("valid");
    assert_eq!(site.attempt(&expired, &[("listener.name.ext.ssl.truststore.location", "both.crt")]), Ok(()));
}

#[test]
fn each_step_of_a_rotation_is_accepted() {
    let site = Site::new();
    for (key_store, truststore, change) in [
        ("a", "a.crt", (KEY_STORE, "a-renewed")),
        ("a-expired", "a.crt", (KEY_STORE, "a")),
        ("a", "a.crt", (OF_CLIENTS, "b")),
        ("a", "a.crt", (TRUSTSTORE, "both.crt")),
        ("a", "both.crt", (KEY_STORE, "b")),
        ("b", "both.crt", (TRUSTSTORE, "b.crt")),
        // This node trusts only its peers.
        ("a", "b.crt", (KEY_STORE, "a-renewed")),
    ] {
        let node = site.start(key_store, truststore).expect("valid");
        assert_eq!(site.attempt(&node, &[change]), Ok(()), "{key_store} {truststore} {change:?}");
    }
}

#[test]
fn an_invalid_stored_setting_neither_blocks_nor_hides_another_change() {
    let site = Site::new();
    let node = site.start("a", "a.crt").expect("valid");
    site.cluster.set(TRUSTSTORE, &site.path("missing"));
    assert_eq!(site.attempt(&node, &[(KEY_STORE, "a-renewed")]), Ok(()));
    assert!(site.attempt(&node, &[(KEY_STORE, "b")]).is_err());
    assert_eq!(site.attempt(&node, &[(TRUSTSTORE, "both.crt")]), Ok(()));
}

#[test]
fn a_replaced_file_is_used_only_if_other_nodes_would_trust_it() {
    let site = Site::new();
    for (file, is_used) in [("b-renewed", false), ("a-renewed", true)] {
        std::fs::copy(site.path("a"), site.path("own")).expect("copied");
        let node = site.start("own", "a.crt").expect("valid");
        let before = own_expiry(&node.of_listener("INT").expect("secured"));
        std::fs::copy(site.path(file), site.path("own")).expect("copied");
        assert_eq!(site.run(node) > before, is_used, "{file}");
    }
}

#[test]
fn a_node_starts_without_a_key_store_that_was_replaced_dynamically() {
    let mut site = Site::new();
    let node = site.start("a", "a.crt").expect("valid");
    [KEY_STORE, OF_CLIENTS].iter().for_each(|name| site.cluster.set(name, &site.path("a-renewed")));
    let renewed = site.run(node);
    std::fs::rename(site.path("a"), site.path("away")).expect("moved");
    // A node has no metadata yet when it starts.
    site.cluster = Arc::default();
    assert_eq!(site.run(site.start("a", "a.crt").expect("it starts")), renewed);

    // Once the static key store was in use again, the dynamic one is forgotten.
    assert!(site.run(site.start("away", "a.crt").expect("valid")) < renewed);
    assert!(site.start("a", "a.crt").is_err());
}
