//! `weir security`: generates a private certificate authority, certificates and matching configuration files.
//!
//! ```text
//! DIR/authority.pem, authority.key     the authority; the key is needed only to issue more certificates
//!     node-1.pem  server-1.properties  copy both, and authority.pem, to the same path on that node
//!     admin.pem   admin.properties     for `weir --command-config`
//! ```
//!
//! Clients authenticate with SCRAM over TLS. Nodes authenticate each other with certificates.
#![allow(clippy::disallowed_methods)] // The operator's files.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use host::Host;
use node::state_topics;
use protocol::Uuid;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

use crate::cli::SecurityCommand;
use crate::output::Output;
use crate::user_files::write;

const AUTHORITY: &str = "weir authority";
/// The principal of every node, and of the administrator.
const NODE: &str = "node";
const ADMIN: &str = "admin";
const DAY: Duration = Duration::from_secs(24 * 3600);
const AUTHORITY_DAYS: u32 = 3650;
/// Longer than a year, so that a yearly renewal is never late.
const CERTIFICATE_DAYS: u32 = 397;
/// The maximum number of nodes that become controllers.
const CONTROLLERS_MAX: usize = 3;
const CLIENTS_PORT: u16 = 9092;
/// One port each for the client, controller and inter-broker listeners.
const PORTS_OF_NODE: u16 = 3;
const PORT_MAX: u16 = u16::MAX - PORTS_OF_NODE + 1;
const HTTP_PORT: u16 = 9644;
const REGISTRY_PORT: u16 = 8081;
const AWS_PORT: u16 = 4567;
const IAM_PROPERTIES: &str = "\n# Clients can also use MSK's IAM authentication, with an access key.\n\
    listener.name.clients.sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,AWS_MSK_IAM,OAUTHBEARER\n";

/// The optional parts of a node's configuration.
#[derive(Clone, Copy)]
struct Features {
    has_registry: bool,
    has_aws: bool,
    has_iam: bool,
}

/// Runs the command and returns its output.
pub fn run(host: &Host, command: SecurityCommand) -> Result<Output, String> {
    match command {
        SecurityCommand::Init { dir, nodes, dry_run: true, .. } => preview(&dir, &nodes),
        SecurityCommand::Init { dir, nodes, schema_registry, aws, iam, dry_run: false } => {
            init(host, &dir, &nodes, Features { has_registry: schema_registry, has_aws: aws, has_iam: iam })
        }
        SecurityCommand::Certificate { dir, name, hosts, out, dry_run } => {
            let authority = Authority::read(&dir)?;
            let out = out.unwrap_or_else(|| dir.join(format!("{name}.pem")));
            let certificate = authority.certificate(host, &name, &hosts)?;
            let mut output = written([out.as_path()]);
            match dry_run {
                true => output.note_dry_run(),
                false => write(&out, &certificate, true)?,
            }
            Ok(output)
        }
    }
}

fn written<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Output {
    let mut output = Output::new(&["file"]);
    paths.into_iter().for_each(|path| output.row(vec![path.display().to_string().into()]));
    output
}

/// The certificate authority.
struct Authority(Issuer<'static, KeyPair>);

fn authority_params(host: &Host) -> Result<CertificateParams, String> {
    let mut params = params(host, AUTHORITY, &[], AUTHORITY_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn params(host: &Host, name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, String> {
    let mut params =
        CertificateParams::new(hosts.to_vec()).map_err(|e| format!("{}: {e}", hosts.join(", ")))?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = UNIX_EPOCH + Duration::from_millis(host.clock().wall_ms().max(0).cast_unsigned());
    // Allow for clock skew.
    params.not_before = (now - DAY).into();
    params.not_after = (now + DAY * days).into();
    Ok(params)
}

impl Authority {
    fn read(dir: &Path) -> Result<Authority, String> {
        let path = dir.join("authority.key");
        let failed = |e: &dyn std::fmt::Display| {
            format!("{}: {e}; `weir security init` creates this file", path.display())
        };
        let text = std::fs::read_to_string(&path).map_err(|e| failed(&e))?;
        let key = KeyPair::from_pem(&text).map_err(|e| failed(&e))?;
        // Signing needs only the authority's name and key.
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, AUTHORITY);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Authority(Issuer::new(params, key)))
    }

    /// A certificate and its key, as PEM.
    fn certificate(&self, host: &Host, name: &str, hosts: &[String]) -> Result<String, String> {
        let mut params = params(host, name, hosts, CERTIFICATE_DAYS)?;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let key = KeyPair::generate().map_err(|e| e.to_string())?;
        let signed = params.signed_by(&key, &self.0).map_err(|e| e.to_string())?;
        Ok(signed.pem() + &key.serialize_pem())
    }
}

/// A `--node` value: `1@a.example.org` or `1@a.example.org:9092`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Node {
    id: u32,
    /// A name or an address, without brackets.
    host: String,
    /// The client port. The controller and inter-broker listeners use the next two.
    port: u16,
    /// Another node runs on the same host, so default names that would collide include the node id.
    shares_host: bool,
}

impl Node {
    fn address(&self, port: u16) -> String {
        protocol::config::address_of(&self.host, port)
    }

    fn controller_port(&self) -> u16 {
        self.port + 1
    }

    fn nodes_port(&self) -> u16 {
        self.port + 2
    }
}

/// The id, the host, and the port if there is one.
fn node(text: &str) -> Result<(u32, String, Option<u16>), String> {
    let wrong =
        || format!("invalid node {text:?}; expected e.g. 1@kafka1.example.org or 1@kafka1.example.org:9092");
    let (id, address) = text.split_once('@').ok_or_else(wrong)?;
    // An IPv6 address can have a port only after its closing bracket.
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains([':', '[']) => (host, Some(port)),
        _ => (address, None),
    };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-:".contains(c));
    let port =
        port.map(|port| port.parse().ok().filter(|port| (1..=PORT_MAX).contains(port)).ok_or_else(wrong));
    if is_name {
        Ok((id.parse().map_err(|_| wrong())?, host.to_owned(), port.transpose()?))
    } else {
        Err(wrong())
    }
}

/// Parses the nodes and assigns distinct ports to those on the same host.
fn nodes(texts: &[String]) -> Result<Vec<Node>, String> {
    let read = texts.iter().map(|text| node(text)).collect::<Result<Vec<_>, String>>()?;
    let mut nodes: Vec<Node> = Vec::new();
    for (id, host, port) in &read {
        if nodes.iter().any(|other| other.id == *id) {
            return Err(format!("node {id} is given twice"));
        }
        let on_host = || nodes.iter().filter(|other| other.host == *host);
        let overlaps = |port: u16| on_host().find(|other| other.port.abs_diff(port) < PORTS_OF_NODE);
        let port = match port {
            Some(port) => *port,
            None => (CLIENTS_PORT..PORT_MAX)
                .step_by(10)
                .find(|port| overlaps(*port).is_none())
                .unwrap_or(CLIENTS_PORT),
        };
        if let Some(other) = overlaps(port) {
            return Err(format!(
                "nodes {} and {id} would share ports of {host}: each node uses three consecutive ports, so \
                 their ports must differ by at least {PORTS_OF_NODE}",
                other.id
            ));
        }
        let shares_host = read.iter().filter(|(_, other, _)| other == host).count() > 1;
        nodes.push(Node { id: *id, host: host.clone(), port, shares_host });
    }
    Ok(nodes)
}

/// The files that `init` writes.
fn files(dir: &Path, nodes: &[Node]) -> Vec<PathBuf> {
    let common = ["authority.pem", "authority.key", "admin.pem", "admin.properties"].map(String::from);
    let of_nodes =
        nodes.iter().flat_map(|it| [format!("node-{}.pem", it.id), format!("server-{}.properties", it.id)]);
    common.into_iter().chain(of_nodes).map(|name| dir.join(name)).collect()
}

fn preview(dir: &Path, named: &[String]) -> Result<Output, String> {
    let nodes = nodes(named)?;
    check_unused(dir, &nodes)?;
    let mut output = written(files(dir, &nodes).iter().map(PathBuf::as_path));
    output.note_dry_run();
    Ok(output)
}

/// The directory may exist, as after the installation of the package, but none of the files that `init` writes.
fn check_unused(dir: &Path, nodes: &[Node]) -> Result<(), String> {
    if !dir.is_dir() && (dir.exists() || dir.parent().is_some_and(|parent| !parent.join(".").is_dir())) {
        return Err(format!(
            "{}: expected a directory, or a new name in an existing directory",
            dir.display()
        ));
    }
    match files(dir, nodes).into_iter().find(|path| path.exists()) {
        Some(path) => Err(format!(
            "{} exists already; `weir security certificate` issues more certificates",
            path.display()
        )),
        None => Ok(()),
    }
}

/// The package keeps its settings in `/etc/weir` and its data in `/var/lib/weir`. Otherwise the data is beside `dir`.
fn log_dir(dir: &Path, node: &Node) -> PathBuf {
    let suffix = if node.shares_host { format!("-{}", node.id) } else { String::new() };
    match dir.starts_with("/etc") {
        true if node.shares_host => format!("/var/lib/weir/node{suffix}").into(),
        true => "/var/lib/weir".into(),
        false => dir.with_file_name(format!("weir-data{suffix}")),
    }
}

/// Gives a file in `/etc` to the user of the package's unit, if that user exists.
fn give_to_service_user(path: &Path) -> Result<(), String> {
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let id = users.lines().find_map(|line| line.strip_prefix("weir:")?.split(':').nth(1)?.parse().ok());
    let owned =
        id.filter(|_| path.starts_with("/etc")).map(|id| std::os::unix::fs::chown(path, Some(id), None));
    owned.transpose().map(drop).map_err(|e| format!("{}: {e}", path.display()))
}

fn init(host: &Host, dir: &Path, named: &[String], features: Features) -> Result<Output, String> {
    let Features { has_registry, has_aws, has_iam } = features;
    let nodes = nodes(named)?;
    check_unused(dir, &nodes)?;
    std::fs::create_dir_all(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let dir = dir.canonicalize().map_err(|e| format!("{}: {e}", dir.display()))?;
    let key = KeyPair::generate().map_err(|e| e.to_string())?;
    let params = authority_params(host)?;
    let own = params.self_signed(&key).map_err(|e| e.to_string())?;
    write(&dir.join("authority.pem"), &own.pem(), false)?;
    write(&dir.join("authority.key"), &key.serialize_pem(), true)?;
    let authority = Authority(Issuer::new(params, key));
    let cluster_id = Uuid::from_random(|| host.entropy().u128());
    for (at, node) in nodes.iter().enumerate() {
        let id = node.id;
        let hosts = [node.host.clone(), "localhost".to_owned(), "127.0.0.1".to_owned()];
        let (certificate, settings) =
            (dir.join(format!("node-{id}.pem")), dir.join(format!("server-{id}.properties")));
        write(&certificate, &authority.certificate(host, NODE, &hosts)?, true)?;
        give_to_service_user(&certificate)?;
        let mut text = server_properties(&dir, at, &nodes, &cluster_id.to_string());
        text.extend(has_registry.then(|| registry_properties(at, &nodes)));
        text.extend(has_aws.then(|| aws_properties(at, &nodes)));
        text.extend(has_iam.then_some(IAM_PROPERTIES));
        write(&settings, &text, false)?;
    }
    write(&dir.join("admin.pem"), &authority.certificate(host, ADMIN, &[])?, true)?;
    let mut text = admin_properties(&dir, &nodes);
    let url = |at: usize| format!("https://{}", nodes[at].address(http_port(REGISTRY_PORT, at, &nodes)));
    let urls = Vec::from_iter((0..nodes.len()).map(url));
    text.extend(has_registry.then(|| format!("schema.registry.url={}\n", urls.join(","))));
    write(&dir.join("admin.properties"), &text, false)?;
    let mut output = written(files(&dir, &nodes).iter().map(PathBuf::as_path));
    output.note(format!(
        "start each node with `weir server --config {0}/server-ID.properties`, then create a user: `weir \
         user set alice --command-config {0}/admin.properties`",
        dir.display()
    ));
    if let Some(first) = nodes.first() {
        output
            .note(format!("each node serves the console, for example https://{}/", first.address(HTTP_PORT)));
        if has_registry {
            let address = first.address(REGISTRY_PORT);
            output.note(format!("each node serves the schema registry, for example https://{address}"));
        }
        if has_aws {
            let address = first.address(AWS_PORT);
            output.note(format!("each node serves the AWS APIs, for example https://{address}"));
        }
    }
    if has_aws || has_iam {
        output.note("create an access key for a user with `weir user key create alice`".to_owned());
    }
    Ok(output)
}

/// The configuration of `nodes[at]`.
fn server_properties(dir: &Path, at: usize, nodes: &[Node], cluster_id: &str) -> String {
    let (node, data) = (&nodes[at], log_dir(dir, &nodes[at]));
    let (dir, data) = (dir.display(), data.display());
    let (id, for_clients, for_nodes) = (node.id, node.port, node.nodes_port());
    let controllers = if nodes.len() < CONTROLLERS_MAX { &nodes[..1] } else { &nodes[..CONTROLLERS_MAX] };
    let is_controller = at < controllers.len();
    let voter = |node: &Node| format!("{}@{}", node.id, node.address(node.controller_port()));
    let voters: Vec<String> = controllers.iter().map(voter).collect();
    let roles = if is_controller { "broker,controller" } else { "broker" };
    let of_controller = match is_controller {
        true => format!(",CONTROLLER://0.0.0.0:{}", node.controller_port()),
        false => String::new(),
    };
    let copies = nodes.len().min(3);
    let mut text = String::new();
    let lines = [
        format!("node.id={id}"),
        format!("process.roles={roles}"),
        format!("cluster.id={cluster_id}"),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("log.dirs={data}"),
        format!("offsets.topic.replication.factor={copies}"),
        format!("transaction.state.log.replication.factor={copies}"),
        format!("transaction.state.log.min.isr={}", state_topics::min_isr(copies)),
        format!("share.coordinator.state.topic.replication.factor={copies}"),
        format!("share.coordinator.state.topic.min.isr={}", state_topics::min_isr(copies)),
        format!("default.replication.factor={copies}"),
        format!("min.insync.replicas={}", state_topics::min_isr(copies)),
        String::new(),
        "# Clients authenticate with a password (SCRAM), nodes with certificates.".to_owned(),
        format!("listeners=CLIENTS://0.0.0.0:{for_clients},NODES://0.0.0.0:{for_nodes}{of_controller}"),
        format!(
            "advertised.listeners=CLIENTS://{},NODES://{}",
            node.address(for_clients),
            node.address(for_nodes)
        ),
        "listener.security.protocol.map=CLIENTS:SASL_SSL,NODES:SSL,CONTROLLER:SSL".to_owned(),
        "controller.listener.names=CONTROLLER".to_owned(),
        "inter.broker.listener.name=NODES".to_owned(),
        "sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256".to_owned(),
        "listener.name.nodes.ssl.client.auth=required".to_owned(),
        "listener.name.controller.ssl.client.auth=required".to_owned(),
        format!("ssl.keystore.location={dir}/node-{id}.pem"),
        format!("ssl.truststore.location={dir}/authority.pem"),
        String::new(),
        "# The user name is the certificate's CN. All users except super.users need ACLs.".to_owned(),
        "ssl.principal.mapping.rules=RULE:^CN=([^,]*).*$/$1/".to_owned(),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        format!("super.users=User:{NODE};User:{ADMIN}"),
    ];
    lines.iter().for_each(|line| writeln!(text, "{line}").expect("into a string"));
    text + &console_properties(at, nodes)
}

/// An HTTP port of `nodes[at]`. Nodes on one host use consecutive ports, from `first`.
fn http_port(first: u16, at: usize, nodes: &[Node]) -> u16 {
    let before = nodes[..at].iter().filter(|other| other.host == nodes[at].host);
    before.fold(first, |port, _| port + 1)
}

fn console_properties(at: usize, nodes: &[Node]) -> String {
    format!(
        "\n# The console uses HTTPS. Users log in with a password or a certificate.\n\
         weir.http.address=0.0.0.0:{}\n\
         weir.console.tls.enable=true\n\
         listener.name.http.ssl.client.auth=requested\n\
         # Metrics contain the names of topics and groups. Set weir.http.token before you remove this line.\n\
         weir.http.remote.metrics.enable=false\n",
        http_port(HTTP_PORT, at, nodes)
    )
}

fn registry_properties(at: usize, nodes: &[Node]) -> String {
    format!(
        "\n# The schema registry uses HTTPS. Clients authenticate with a password or a certificate.\n\
         weir.registry.address=0.0.0.0:{}\n\
         weir.registry.security.protocol=SSL\n\
         listener.name.registry.ssl.client.auth=requested\n",
        http_port(REGISTRY_PORT, at, nodes)
    )
}

fn aws_properties(at: usize, nodes: &[Node]) -> String {
    format!(
        "\n# The AWS listener uses HTTPS. Clients sign their requests with an access key.\n\
         weir.aws.address=0.0.0.0:{}\n\
         weir.aws.security.protocol=SSL\n",
        http_port(AWS_PORT, at, nodes)
    )
}

fn admin_properties(dir: &Path, nodes: &[Node]) -> String {
    let servers: Vec<String> = nodes.iter().map(|node| node.address(node.nodes_port())).collect();
    let dir = dir.display();
    format!(
        "bootstrap.servers={}\nsecurity.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.location={dir}/admin.pem\n\
         ssl.truststore.type=PEM\nssl.truststore.location={dir}/authority.pem\n",
        servers.join(",")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_does_not_inherit_the_permissions_of_a_leftover_file() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().expect("a directory");
        let (leftover, key) = (dir.path().join("authority.new"), dir.path().join("authority.key"));
        std::fs::write(&leftover, "certificate").expect("written");
        std::fs::set_permissions(&leftover, PermissionsExt::from_mode(0o644)).expect("set");
        write(&key, "secret", true).expect("written");
        assert_eq!(key.metadata().expect("it exists").permissions().mode() & 0o777, 0o600);
    }

    fn read(texts: &[&str]) -> Result<Vec<Node>, String> {
        nodes(&texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn nodes_are_an_id_a_host_and_perhaps_a_port() {
        assert_eq!(node("2@a.example.org"), Ok((2, "a.example.org".to_owned(), None)));
        assert_eq!(node("1@127.0.0.1:24100"), Ok((1, "127.0.0.1".to_owned(), Some(24100))));
        assert_eq!(node("1@[::1]:24100"), Ok((1, "::1".to_owned(), Some(24100))));
        assert_eq!(node("1@::1"), Ok((1, "::1".to_owned(), None)));
        assert_eq!(node("1@[::1]"), Ok((1, "::1".to_owned(), None)));
        for bad in ["a", "x@a", "1@", "1@a b", "1@a\nb", "1@a:", "1@a:0", "1@a:65535", "1@a:x", "1@:9092"] {
            assert!(node(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn nodes_on_one_host_share_neither_ports_nor_directories() {
        let three = read(&["1@a", "2@a", "3@b"]).expect("three nodes");
        assert_eq!(three.iter().map(|node| node.port).collect::<Vec<_>>(), [9092, 9102, 9092]);
        assert_eq!(read(&["1@a:5000", "2@a"]).expect("two nodes")[1].port, 9092);
        for overlapping in [["1@a:5000", "2@a:5002"], ["1@a", "2@a:9094"], ["1@a", "1@b"]] {
            assert!(read(&overlapping).is_err(), "{overlapping:?}");
        }
        let text = server_properties(Path::new("/etc"), 1, &three, "id");
        for line in [
            "controller.quorum.voters=1@a:9093,2@a:9103,3@b:9093",
            "listeners=CLIENTS://0.0.0.0:9102,NODES://0.0.0.0:9104,CONTROLLER://0.0.0.0:9103",
            "advertised.listeners=CLIENTS://a:9102,NODES://a:9104",
            "log.dirs=/var/lib/weir/node-2",
            "transaction.state.log.replication.factor=3",
            "transaction.state.log.min.isr=2",
            "share.coordinator.state.topic.replication.factor=3",
            "share.coordinator.state.topic.min.isr=2",
            "weir.http.address=0.0.0.0:9645",
        ] {
            assert!(text.lines().any(|other| other == line), "{line} is not in {text}");
        }
        assert_eq!(log_dir(Path::new("/srv/security"), &three[2]), Path::new("/srv/weir-data"));
        assert_eq!(http_port(HTTP_PORT, 2, &three), 9644);
        assert!(registry_properties(1, &three).contains("\nweir.registry.address=0.0.0.0:8082\n"));
        assert!(aws_properties(1, &three).contains("\nweir.aws.address=0.0.0.0:4568\n"));
    }

    #[test]
    fn three_nodes_need_two_replicas_for_a_write() {
        let all = read(&["1@a", "2@b", "3@c"]).expect("valid");
        for (count, line) in
            [(1, "min.insync.replicas=1"), (2, "min.insync.replicas=1"), (3, "min.insync.replicas=2")]
        {
            assert!(
                server_properties(Path::new("/etc"), 0, &all[..count], "id").lines().any(|it| it == line)
            );
        }
    }
}
