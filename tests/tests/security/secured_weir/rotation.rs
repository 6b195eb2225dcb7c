//! Tokens and the keys of their issuer change while a node and its client run, as those of Kubernetes do.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::PathBuf;

use super::*;

/// Returns a URL that serves the present content of a file.
fn serve(file: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let keys = std::fs::read_to_string(&file).unwrap_or_default();
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close", keys.len());
            write!(stream, "{head}\r\n\r\n{keys}").ok();
        }
    });
    url
}

#[test]
fn a_client_goes_on_with_a_new_token_of_a_new_key() {
    let dir = tempfile::tempdir().unwrap();
    let mut provider = IdentityProvider::new(dir.path());
    let token = provider.token("pod", "this cluster");
    let keys = format!("sasl.oauthbearer.jwks.endpoint.url={}", serve(provider.keys()));
    let rules = ["sasl.oauthbearer.expected.audience=this cluster", "sasl.oauthbearer.expected.issuer=tests"];
    let sessions = ["sasl.enabled.mechanisms=OAUTHBEARER", "connections.max.reauth.ms=2000", &keys];
    let cluster = Secured::start(1, &[&rules[..], &sessions].concat());
    cluster.administer(&["topic", "create", "orders"], "");
    allow(&cluster, "pod", "orders");
    std::fs::copy(&token, dir.path().join("former.jwt")).unwrap();
    for name in ["pod", "former"] {
        let text = format!(
            "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
             sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file://{}/{name}.jwt\n\
             sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;\n",
            cluster.dir.join("authority.pem").display(),
            dir.path().display()
        );
        std::fs::write(cluster.dir.join(format!("{name}.properties")), text).unwrap();
    }
    let mut consumer = Command::new(weir_binary());
    consumer
        .args(["-b", &cluster.nodes[0].bootstrap(), "--command-config"])
        .arg(cluster.dir.join("pod.properties"));
    consumer.args(["consume", "orders", "--from", "earliest", "--max", "2"]);
    let mut consumer = consumer.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(cluster.client("former.properties", &["produce", "orders"], "before\n").code, 0);
    assert_eq!(lines.next().as_deref(), Some("before"));

    provider.replace_key();
    provider.token("pod", "this cluster");
    let lists = |file| cluster.client(file, &["topic", "list"], "").code == 0;
    WAIT.until("only the new key is valid", || lists("pod.properties") && !lists("former.properties"));
    // The sessions of the former token end.
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(cluster.client("pod.properties", &["produce", "orders"], "after\n").code, 0);
    assert_eq!(lines.next().as_deref(), Some("after"));
    assert!(consumer.wait().unwrap().success());
}
