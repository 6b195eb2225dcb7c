//! `weir server --ephemeral`: a node for one test, on free ports and in a temporary directory.
#![allow(clippy::disallowed_methods)] // The directory and standard input belong to the process, not to a `Host`.

use std::fs::DirBuilder;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use host::Host;
use node::settings::Settings;
use node::{NodeError, Plan};
use serde_json::{Value, json};
use tokio::net::TcpSocket;
use tokio::sync::oneshot;

use super::log::{self, write_note};

const DELIVERIES: &str = "deliveries";
const CLOSED_EARLY: &str =
    "stopped before the node was ready: --ephemeral needs an open standard input, such as a pipe";

/// With these settings, the node would use other addresses or directories than it prints and removes.
const FIXED: [&str; 12] = [
    "listeners",
    "advertised.listeners",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "process.roles",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "weir.http.address",
    "weir.registry.address",
    "weir.aws.address",
];

/// They shorten the wait of the first group and the first transaction.
const DEFAULTS: [(&str, &str); 5] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

/// Ignores the environment, whose `WEIR_` variables describe another node.
pub(super) fn read_settings(sets: &[String]) -> Result<Settings, String> {
    let settings = Settings::read(None, std::iter::empty(), sets).map_err(|error| error.to_string())?;
    match FIXED.into_iter().find(|name| settings.values.contains_key(*name)) {
        Some(name) => Err(format!(
            "{name} cannot be set with --ephemeral, which chooses the addresses and directories; use --dev instead"
        )),
        None => Ok(settings),
    }
}

/// Runs the node until standard input closes, a signal arrives, or it fails.
pub(super) fn run(mut settings: Settings) -> Result<(), String> {
    let input_closed = watch_input();
    let directory = Directory::create()?;
    let ports = Ports::reserve().map_err(|error| format!("cannot reserve a port on 127.0.0.1: {error}"))?;
    fill_in(&mut settings, &ports, &directory.path);
    let addresses = describe(&settings, &ports, &directory.path);
    let plan = super::prepare(&settings)?;
    log::log_warnings_to_stderr();
    super::run_node(move |host| Box::pin(serve(host, plan, addresses, input_closed)))
}

fn watch_input() -> oneshot::Receiver<()> {
    let (sender, closed) = oneshot::channel();
    std::thread::spawn(move || {
        // An error also ends the input.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        drop(sender);
    });
    closed
}

async fn serve(
    host: Host,
    mut plan: Plan,
    addresses: Value,
    mut input_closed: oneshot::Receiver<()>,
) -> Result<(), String> {
    let ready = plan.readiness();
    let serve_test = async move {
        tokio::select! {
            biased;
            _ = &mut input_closed => return Err(CLOSED_EARLY.to_owned()),
            Ok(()) = ready => {}
        }
        writeln!(io::stdout(), "{addresses}")
            .map_err(|error| format!("cannot print the addresses: {error}"))?;
        let _ = input_closed.await;
        Ok::<(), String>(())
    };
    // Cancellation is safe: the data is deleted next, so a controlled shutdown would only delay the test.
    tokio::select! {
        biased;
        signal = host::real::until_stopped() => signal.map(drop).map_err(|it| NodeError::Signals(it).to_string()),
        ended = serve_test => ended,
        ended = Box::pin(node::serve(host, plan)) => ended.map_err(|error| error.to_string()),
    }
}

fn fill_in(settings: &mut Settings, ports: &Ports, directory: &Path) {
    let chosen = [
        ("listeners", format!("PLAINTEXT://{},CONTROLLER://{}", ports.kafka, ports.controller)),
        ("log.dirs", directory.join("data").display().to_string()),
        ("weir.http.address", ports.http.to_string()),
        ("weir.registry.address", ports.registry.to_string()),
        ("weir.aws.address", ports.aws.to_string()),
        ("weir.delivery.allowed.destinations", node::local_destinations(&directory.join(DELIVERIES))),
    ];
    for (name, value) in chosen.into_iter().chain(DEFAULTS.map(|(name, value)| (name, value.to_owned()))) {
        settings.values.entry(name.to_owned()).or_insert(value);
    }
}

fn describe(settings: &Settings, ports: &Ports, directory: &Path) -> Value {
    let url = |service: &str, address: SocketAddr| {
        let protocol = settings.values.get(&format!("weir.{service}.security.protocol"));
        let has_tls = protocol.is_some_and(|protocol| protocol.eq_ignore_ascii_case("SSL"));
        format!("{}://{address}", if has_tls { "https" } else { "http" })
    };
    json!({
        "aws_endpoint_url": url("aws", ports.aws),
        "bootstrap_servers": ports.kafka.to_string(),
        "console_url": url("http", ports.http),
        "directory": directory.display().to_string(),
        "schema_registry_url": url("registry", ports.registry),
    })
}

struct Ports {
    kafka: SocketAddr,
    controller: SocketAddr,
    http: SocketAddr,
    registry: SocketAddr,
    aws: SocketAddr,
    /// Bound, but not listening. Linux assigns their ports to no other socket, but lets the node listen on them.
    _reservations: Vec<TcpSocket>,
}

impl Ports {
    fn reserve() -> io::Result<Ports> {
        let mut sockets = Vec::new();
        let mut reserve = || -> io::Result<SocketAddr> {
            let socket = TcpSocket::new_v4()?;
            socket.set_reuseaddr(true)?;
            socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
            let address = socket.local_addr()?;
            sockets.push(socket);
            Ok(address)
        };
        Ok(Ports {
            kafka: reserve()?,
            controller: reserve()?,
            http: reserve()?,
            registry: reserve()?,
            aws: reserve()?,
            _reservations: sockets,
        })
    }
}

/// A temporary directory that is also removed if this process is killed.
struct Directory {
    path: PathBuf,
}

impl Directory {
    fn create() -> Result<Directory, String> {
        let parent = std::env::var_os("TMPDIR").filter(|it| !it.is_empty());
        let parent = parent.map_or_else(|| PathBuf::from("/tmp"), PathBuf::from);
        let failure =
            |why: String| format!("cannot create a directory in {}: {why}; set TMPDIR", parent.display());
        let absolute = parent.canonicalize().map_err(|error| failure(error.to_string()))?;
        // `log.dirs` is a list of texts.
        if absolute.to_str().is_none_or(|text| text.contains(',')) {
            return Err(failure("the path has a comma or is not UTF-8".to_owned()));
        }
        let path = absolute.join(format!("weir-{:016x}", RandomState::new().hash_one(std::process::id())));
        // It starts first, so that the directory never exists without it.
        if let Err(error) = start_remover(&path) {
            write_note(&format!("cannot start /bin/sh: {error}; SIGKILL would leave {}", path.display()));
        }
        for dir in [&path, &path.join(DELIVERIES)] {
            DirBuilder::new().mode(0o700).create(dir).map_err(|error| failure(error.to_string()))?;
        }
        Ok(Directory { path })
    }
}

/// Starts a process that removes `path` after this process has ended.
/// It has its own process group, because test runners kill whole groups.
fn start_remover(path: &Path) -> io::Result<()> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "trap '' HUP INT TERM; read -r line; command -p rm -rf -- \"$1\"", "weir-remover"]);
    command.arg(path).process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    // Its input must stay open until then.
    command.spawn().map(std::mem::forget)
}

impl Drop for Directory {
    fn drop(&mut self) {
        // Other threads can still create files. The remover deletes those.
        let _ = std::fs::remove_dir_all(&self.path);
    }
}
