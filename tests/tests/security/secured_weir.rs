//! Tests a secured cluster: authentication, authorization, and changes while clients are connected.

mod few_permissions;
mod requests;
mod rotation;
mod weak_certificates;

use std::io::Write as _;
use std::process::{Command, Stdio};

use tests::kafka::{CommandOutput, Tools};
use tests::process::{free_port, runtimes, weir_binary};
use tests::secured::Secured;
use tests::signed_token::IdentityProvider;
use tests::wait::WAIT;

/// With what a properties file, a name in SCRAM and a line of a configuration might stumble over.
const PASSWORD: &str = "a=secret, with #signs";

fn allow(cluster: &Secured, user: &str, topic: &str) {
    let principal = format!("User:{user}");
    let rights = ["--producer", "--consumer", "--group", "*", "--topic", topic];
    cluster.administer(&[&["acl", "add", "--allow-principal", &principal][..], &rights].concat(), "");
}

fn is_refused(output: &CommandOutput, why: &str) {
    assert!(output.code != 0 && output.err.contains(why), "not {why:?}: {}{}", output.out, output.err);
    assert!(!output.err.contains("secret"), "{}", output.err);
}

fn consume(cluster: &Secured, file: &str, topic: &str) -> CommandOutput {
    cluster.client(file, &["consume", topic, "--from", "earliest", "--exit-at-end"], "")
}

#[test]
fn users_authenticate_with_every_mechanism_and_acls_apply() {
    let plain = "listener.name.clients.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required user_carol=\"carols-secret\";";
    let mechanisms = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
    let cluster = Secured::start(1, &[mechanisms, plain, "delegation.token.secret.key=of-this-test"]);
    for topic in ["orders", "wages"] {
        cluster.administer(&["topic", "create", topic], "");
    }
    cluster.set_user("alice", PASSWORD);
    allow(&cluster, "alice", "orders");
    allow(&cluster, "carol", "orders");

    let mut written = String::new();
    for (mechanism, user, password) in [
        ("SCRAM-SHA-256", "alice", PASSWORD),
        ("SCRAM-SHA-512", "alice", PASSWORD),
        ("PLAIN", "carol", "carols-secret"),
    ] {
        let file = cluster.client_file(user, mechanism, user, password);
        let line = format!("{user} by {mechanism}\n");
        let output = cluster.client(&file, &["produce", "orders"], &line);
        assert!(output.code == 0, "{mechanism}: {}", output.err);
        written.push_str(&line);
        let output = consume(&cluster, &file, "orders");
        assert_eq!(output.out, written, "{mechanism}: {}", output.err);

        is_refused(&cluster.client(&file, &["produce", "wages"], "raise\n"), "TOPIC_AUTHORIZATION_FAILED");
        is_refused(&consume(&cluster, &file, "wages"), "TOPIC_AUTHORIZATION_FAILED");
        is_refused(&cluster.client(&file, &["topic", "delete", "orders"], ""), "AUTHORIZATION_FAILED");
        is_refused(&cluster.client(&file, &["user", "list"], ""), "CLUSTER_AUTHORIZATION_FAILED");
        let seen = cluster.client(&file, &["topic", "list"], "").out;
        assert!(seen.contains("orders") && !seen.contains("wages"), "{seen}");
    }
    strangers(&cluster);
    tokens_of_users_alone(&cluster);
}

/// A user who may create tokens for all users cannot create one for a node's principal.
fn tokens_of_users_alone(cluster: &Secured) {
    let all_users = ["acl", "add", "--allow-principal", "User:alice", "--operation", "CreateTokens"];
    cluster.administer(&[&all_users[..], &["--user-principal", "*"]].concat(), "");
    let create = |owner| cluster.client("alice.properties", &["token", "create", "--owner", owner], "");
    let file = cluster.client_file("alice", "SCRAM-SHA-512", "alice", PASSWORD);
    assert_eq!(file, "alice.properties");
    let output = create("User:bob");
    assert!(output.code == 0, "{}", output.err);
    is_refused(&create("Node:self"), "INVALID_PRINCIPAL_TYPE");
}

/// Rejected clients, and their error messages.
fn strangers(cluster: &Secured) {
    let list = ["topic", "list"];
    for (mechanism, user) in [("SCRAM-SHA-512", "alice"), ("SCRAM-SHA-256", "nobody"), ("PLAIN", "carol")] {
        let file = cluster.client_file("stranger", mechanism, user, "another-secret");
        is_refused(&cluster.client(&file, &list, ""), "Authentication failed");
    }
    std::fs::write(cluster.dir.join("open.properties"), "security.protocol=PLAINTEXT\n").unwrap();
    is_refused(&cluster.client("open.properties", &list, ""), "security.protocol");
    // A certificate on the listener for passwords, and none on the listener for certificates.
    let admin = std::fs::read_to_string(cluster.dir.join("admin.properties")).unwrap();
    let without: String = admin
        .lines()
        .filter(|line| !line.contains("keystore"))
        .fold(String::new(), |text, line| text + line + "\n");
    std::fs::write(cluster.dir.join("anonymous.properties"), without).unwrap();
    let output = cluster.admin(&["topic", "list"], "");
    assert!(output.code == 0, "{}", output.err);
    is_refused(&cluster.node_client("anonymous.properties", &list), "certificate");

    let log = cluster.nodes[0].log();
    for said in [
        "wrong password or unknown user \"alice\"",
        "the client does not use TLS",
        "ssl.client.auth=required",
    ] {
        assert!(log.contains(said), "{said}\n{log}");
    }
    assert!(!log.contains("secret"), "{log}");
    let failed = "kafka_server_socket_server_metrics_failed_authentication_total{listener=\"CLIENTS\",networkProcessor=\"0\"}";
    assert!(cluster.nodes[0].sample(failed).is_some_and(|count| count >= 4.0));
}

#[test]
fn kafkas_tools_administer_users_quotas_and_acls() {
    if !runtimes::have("kafka") || !runtimes::have("kcat") {
        return;
    }
    let cluster = Secured::start(1, &["delegation.token.secret.key=of-this-test"]);
    let mut tools = Tools::start();
    let servers = cluster.node_bootstrap();
    let admin = cluster.dir.join("admin.properties").display().to_string();
    let mut run = |tool: &str, args: &[&str], says: &str| {
        let access = ["--bootstrap-server", &servers, "--command-config", &admin];
        let output = tools.run(tool, &[&access[..], args].concat(), "");
        assert!(output.code == 0 && output.out.contains(says), "{args:?}: {}{}", output.out, output.err);
        output.out
    };
    run("topics", &["--create", "--topic", "orders"], "Created topic orders");
    let of_bob = ["--entity-type", "users", "--entity-name", "bob"];
    let password = format!("SCRAM-SHA-512=[password={}]", "bobs-secret");
    run("configs", &[&["--alter", "--add-config", &password][..], &of_bob].concat(), "Completed");
    run(
        "configs",
        &[&["--alter", "--add-config", "producer_byte_rate=1000000"][..], &of_bob].concat(),
        "Completed",
    );
    run("configs", &[&["--describe"][..], &of_bob].concat(), "producer_byte_rate=1000000");
    run(
        "acls",
        &[
            "--add",
            "--allow-principal",
            "User:bob",
            "--producer",
            "--consumer",
            "--topic",
            "orders",
            "--group",
            "*",
        ],
        "",
    );
    run("acls", &["--list", "--topic", "orders"], "principal=User:bob");

    let authority = cluster.dir.join("authority.pem").display().to_string();
    let clients = cluster.nodes[0].bootstrap();
    let options = [
        "-b".to_owned(),
        clients,
        "-Xsecurity.protocol=SASL_SSL".to_owned(),
        "-Xsasl.mechanism=SCRAM-SHA-512".to_owned(),
        "-Xsasl.username=bob".to_owned(),
        "-Xsasl.password=bobs-secret".to_owned(),
        format!("-Xssl.ca.location={authority}"),
    ];
    let kcat = |args: &[&str], input: &str| {
        let all: Vec<&str> = options.iter().map(String::as_str).chain(args.iter().copied()).collect();
        runtimes::kcat(&all, input.as_bytes())
    };
    kcat(&["-P", "-t", "orders"], "one\ntwo\n");
    assert_eq!(kcat(&["-C", "-t", "orders", "-e", "-o", "beginning"], ""), "one\ntwo\n");
    let grouped =
        kcat(&["-G", "group", "-e", "-o", "beginning", "-Xauto.offset.reset=earliest", "orders"], "");
    assert_eq!(grouped, "one\ntwo\n");

    let made = run(
        "delegation-tokens",
        &["--create", "--max-life-time-period", "-1", "--owner-principal", "User:bob"],
        "User:bob",
    );
    let words: Vec<&str> = made.lines().last().unwrap().split_whitespace().collect();
    let (id, hmac) = (words[0], words[1]);
    let text =
        std::fs::read_to_string(cluster.dir.join(cluster.client_file("token", "SCRAM-SHA-256", id, hmac)))
            .unwrap();
    std::fs::write(cluster.dir.join("token.properties"), text.replace("\";\n", "\" tokenauth=true;\n"))
        .unwrap();
    let output = consume(&cluster, "token.properties", "orders");
    assert_eq!(output.out, "one\ntwo\n", "{}", output.err);
}

#[test]
fn clients_of_five_languages_log_in_by_every_mechanism() {
    let plain = "listener.name.clients.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required user_dora=\"doras-secret\";";
    let dir = tempfile::tempdir().unwrap();
    let provider = IdentityProvider::new(dir.path());
    let keys = format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", provider.keys().display());
    let token = provider.token("dora", "this cluster").display().to_string();
    let cluster = Secured::start(
        1,
        &[
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            "sasl.oauthbearer.expected.audience=this cluster",
            "sasl.oauthbearer.expected.issuer=tests",
            &keys,
            plain,
        ],
    );
    cluster.administer(&["topic", "create", "access"], "");
    cluster.set_user("dora", "doras-secret");
    allow(&cluster, "dora", "access");
    let (passwords, certificates) = (cluster.nodes[0].bootstrap(), cluster.node_bootstrap());
    let [authority, certificate] =
        ["authority.pem", "admin.pem"].map(|file| cluster.dir.join(file).display().to_string());
    for client in ["java", "librdkafka", "aiokafka", "franz-go", "kafkajs"] {
        if !runtimes::have(client) {
            continue;
        }
        let args = [&passwords, &certificates, &authority, &certificate, "dora", "doras-secret", &token];
        let output = runtimes::output(runtimes::client(&format!("{client}-access"), &args), b"");
        assert!(output.code == 0 && output.out.ends_with("PASS\n"), "{client}: {}{}", output.out, output.err);
    }
}

/// The certificate that a node shows.
fn shown(port: u16) -> String {
    let mut command = Command::new("openssl");
    command.args(["s_client", "-connect", &format!("127.0.0.1:{port}")]);
    let output = runtimes::output(command, b"");
    let (_, certificate) = output.out.split_once("-----BEGIN CERTIFICATE-----").expect("it shows one");
    certificate.split_once("-----END").expect("whole").0.to_owned()
}

/// Requests a page over TLS. Returns the head and the body of the response.
fn https(port: u16, path: &str, head: &str) -> String {
    let mut command = Command::new("openssl");
    command.args(["s_client", "-quiet", "-connect", &format!("127.0.0.1:{port}")]);
    runtimes::output(command, format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n{head}\r\n").as_bytes()).out
}

#[test]
fn metrics_require_tls_and_the_token() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path().join("security");
    let mut init = Command::new(weir_binary());
    init.args(["security", "init"]).arg(&dir).args(["--node", "1@127.0.0.1"]);
    runtimes::run(init, b"");
    let (http, clients, controller) = (free_port(), free_port(), free_port());
    let mut server = Command::new(weir_binary());
    server.arg("server");
    for setting in [
        format!("listeners=PLAINTEXT://127.0.0.1:{clients},CONTROLLER://127.0.0.1:{controller}"),
        format!("log.dirs={}", dir.join("data").display()),
        format!("weir.http.address=127.0.0.1:{http}"),
        "weir.http.security.protocol=SSL".to_owned(),
        "weir.http.token=of-this-test".to_owned(),
        "ssl.keystore.type=PEM".to_owned(),
        format!("ssl.keystore.location={}", dir.join("node-1.pem").display()),
    ] {
        server.args(["--set", &setting]);
    }
    let mut server = server.stderr(Stdio::null()).spawn().unwrap();
    WAIT.until("the node is ready", || {
        assert!(server.try_wait().unwrap().is_none(), "the node has ended");
        https(http, "/readyz", "").contains(" 200 ")
    });
    let responses = [
        https(http, "/metrics", ""),
        https(http, "/metrics", "Authorization: Bearer of-another\r\n"),
        https(http, "/metrics", "Authorization: Bearer of-this-test\r\n"),
    ];
    let open = tests::process::http(http, "/metrics");
    server.kill().unwrap();
    server.wait().unwrap();
    let codes =
        responses.each_ref().map(|response| response.split(' ').nth(1).unwrap_or_default().to_owned());
    assert_eq!(codes, ["401", "401", "200"], "{responses:?}");
    assert!(responses[2].contains("kafka_server_") && !responses[0].contains("kafka_server_"));
    assert!(open.is_none_or(|(_, body)| !body.contains("kafka_server_")), "without TLS nothing is told");
}

#[test]
fn certificates_and_passwords_change_without_a_failed_write() {
    let cluster = Secured::start(3, &["offsets.topic.replication.factor=3"]);
    cluster.administer(&["topic", "create", "orders", "--replication-factor", "3", "--partitions", "3"], "");
    cluster.set_user("alice", PASSWORD);
    allow(&cluster, "alice", "orders");
    let file = cluster.client_file("alice", "SCRAM-SHA-512", "alice", PASSWORD);

    // It stays connected, with the password and the certificates of its beginning.
    let mut steady = Command::new(weir_binary());
    steady
        .args(["produce", "orders", "-b", &cluster.nodes[0].bootstrap(), "--command-config"])
        .arg(cluster.dir.join(&file));
    let mut steady =
        steady.stdin(Stdio::piped()).stderr(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut lines = steady.stdin.take().unwrap();
    let mut written = 0;
    let mut write = |file: &str| {
        writeln!(lines, "steady {written}").unwrap();
        let output = cluster.client(file, &["produce", "orders"], "new client\n");
        assert!(output.code == 0, "{}", output.err);
        written += 1;
    };
    write(&file);

    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.port).collect();
    let before: Vec<String> = ports.iter().map(|port| shown(*port)).collect();
    for id in 1..=3 {
        let mut renew = Command::new(weir_binary());
        renew.args(["security", "certificate"]).arg(&cluster.dir).args([
            "node",
            "--host",
            "127.0.0.1",
            "--out",
        ]);
        renew.arg(cluster.dir.join(format!("node-{id}.pem")));
        runtimes::run(renew, b"");
        write(&file);
    }
    WAIT.until("the listeners have the new certificates", || {
        let is_old = ports.iter().zip(&before).any(|(port, before)| shown(*port) == *before);
        if is_old {
            write(&file);
        }
        !is_old
    });
    cluster.set_user("alice", "another-secret");
    is_refused(&cluster.client(&file, &["topic", "list"], ""), "invalid credentials");
    let file = cluster.client_file("alice", "SCRAM-SHA-512", "alice", "another-secret");
    for _ in 0..5 {
        write(&file);
    }
    drop(lines);
    let ended = steady.wait_with_output().unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    let read = consume(&cluster, &file, "orders").out;
    let mut steady: Vec<&str> = read.lines().filter(|line| line.starts_with("steady")).collect();
    steady.sort_unstable();
    steady.dedup();
    assert_eq!((steady.len(), read.lines().count()), (written, 2 * written), "{read}");
}

#[test]
fn an_expiring_certificate_is_reported_by_the_check_and_by_a_metric() {
    let dir = tempfile::tempdir().unwrap();
    let mut openssl = Command::new("openssl");
    openssl.args("req -x509 -newkey rsa:2048 -nodes -keyout - -days 10 -subj /CN=expiring".split(' '));
    let keystore = dir.path().join("keystore.pem");
    std::fs::write(&keystore, runtimes::run(openssl, b"")).unwrap();
    let location = format!("ssl.keystore.location={}", keystore.display());
    let truststore = format!("ssl.truststore.location={}", keystore.display());
    let node = tests::process::Node::start(&[
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
        "ssl.keystore.type=PEM",
        "ssl.truststore.type=PEM",
        &location,
        &truststore,
    ]);
    let series =
        r#"weir_certificate_not_after_seconds{listener="CONTROLLER",store="keystore",subject="CN=expiring"}"#;
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let days = (node.sample(series).expect("the metric exists") - now) / 86_400.0;
    assert!((9.9..10.1).contains(&days), "{days}");
    let mut check = node.command();
    check.arg("--check");
    let checked = runtimes::output(check, b"");
    assert!(
        checked.code == 0 && checked.err.contains("certificate expires soon: CN=expiring"),
        "{}",
        checked.err
    );
}

#[test]
fn the_check_of_the_chart_refuses_a_certificate_that_is_no_super_user() {
    let cluster = Secured::start(1, &[]);
    let file = cluster.dir.join("server-1.properties").display().to_string();
    let check = |users: &str| {
        let users = format!("super.users={users}");
        tests::command::weir(
            "",
            &["server", "--check", "--as-super-user", "--config", &file, "--set", &users],
        )
    };
    assert_eq!(check("User:node").code, 0);
    let refused = check("User:admin");
    assert!(refused.code != 0 && refused.err.contains("User:node"), "{refused:?}");
}
