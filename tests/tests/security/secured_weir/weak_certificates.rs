//! Tests that `weir.ssl.weak.certificates.enable` applies to the services that a node calls over HTTPS.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tests::process::{Node, free_port, runtimes, weir_binary};
use tests::signed_token::IdentityProvider;
use tests::wait::WAIT;

/// Writes `ca.pem`, and `own.pem` and `own.key` for 127.0.0.1 with a SHA-1 signature.
fn make_certificates(dir: &Path) {
    std::fs::write(dir.join("names"), "subjectAltName=IP:127.0.0.1").unwrap();
    for args in [
        "req -newkey rsa:2048 -nodes -subj /CN=Authority -x509 -keyout ca.key -out ca.pem",
        "req -newkey rsa:2048 -nodes -subj /CN=service -keyout own.key -out own.csr",
        "x509 -req -in own.csr -CA ca.pem -CAkey ca.key -CAcreateserial -sha1 -extfile names -out own.pem",
    ] {
        let mut openssl = Command::new("openssl");
        openssl.args(args.split(' ')).current_dir(dir);
        runtimes::run(openssl, b"");
    }
}

/// Returns the URL of a server, and for each connection whether the client has sent a request.
fn serve(dir: &Path) -> (String, Receiver<bool>) {
    let chain = vec![CertificateDer::from_pem_file(dir.join("own.pem")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(dir.join("own.key")).unwrap();
    let config = Arc::new(
        rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("TLS 1.3 is supported")
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .unwrap(),
    );
    let (listener, (sender, outcomes)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        listener.incoming().try_for_each(|stream| {
            let tls = rustls::ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut line = String::new();
            drop(BufReader::new(rustls::StreamOwned::new(tls, stream.unwrap())).read_line(&mut line));
            sender.send(line.contains(" HTTP/1."))
        })
    });
    (url, outcomes)
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}

/// Starts a node with the `settings` for the URL of a service, and repeats `cause` until the node calls that service.
fn check(settings: impl Fn(&Node, &str) -> Vec<String>, cause: impl Fn(&Node)) {
    let dir = tempfile::tempdir().unwrap();
    make_certificates(dir.path());
    for is_enabled in [false, true] {
        let (url, outcomes) = serve(dir.path());
        let mut node =
            Node::unstarted(1, &[&format!("weir.ssl.weak.certificates.enable={is_enabled}")]).remove(0);
        node.add_settings(settings(&node, &url));
        let mut command = node.command();
        command.env_clear().env("SSL_CERT_FILE", dir.path().join("ca.pem")).envs([
            ("AWS_ACCESS_KEY_ID", "key-id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ]);
        let log = std::fs::File::create(node.dir.path().join("log")).unwrap();
        let _running = Running(command.stdout(Stdio::null()).stderr(log).spawn().unwrap());
        let is_trusted = WAIT.until("the node calls the service", || {
            if node.http("/readyz").is_some_and(|(status, _)| status == 200) {
                cause(&node);
            }
            outcomes.recv_timeout(Duration::from_millis(200)).ok()
        });
        assert_eq!(is_trusted, is_enabled);
    }
}

#[test]
fn the_setting_applies_to_the_object_store() {
    let settings = |_: &Node, url: &str| {
        vec![
            "remote.log.storage.system.enable=true".to_owned(),
            "weir.remote.storage.url=s3://logs".to_owned(),
            format!("weir.remote.storage.endpoint={url}"),
        ]
    };
    check(settings, |_| {});
}

#[test]
fn the_setting_applies_to_the_schema_registry() {
    let settings = |_: &Node, url: &str| vec![format!("weir.console.schema.registry.url={url}")];
    check(settings, |node| {
        let mut produce = Command::new(weir_binary());
        produce.args(["produce", "orders", "-b", &node.bootstrap()]);
        // The magic byte, schema 8, and a field.
        runtimes::run(produce, b"\0\0\0\0\x08\x02\n");
        node.console("GET /topics/orders", &[], "");
    });
}

#[test]
fn the_setting_applies_to_single_sign_on() {
    let settings = |node: &Node, url: &str| {
        let keys = IdentityProvider::new(node.dir.path()).keys();
        let (port, controller, sasl) = (node.port, node.controller_port, free_port());
        vec![
            format!(
                "listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller},SASL_PLAINTEXT://127.0.0.1:{sasl}"
            ),
            "sasl.enabled.mechanisms=OAUTHBEARER".to_owned(),
            format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", keys.display()),
            format!("sasl.oauthbearer.expected.issuer={url}"),
            "sasl.oauthbearer.expected.audience=kafka".to_owned(),
            "weir.console.oidc.client.id=console".to_owned(),
        ]
    };
    check(settings, |node| drop(node.console("GET /login/oidc", &[], "")));
}
