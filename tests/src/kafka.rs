//! Runs an Apache Kafka node, and runs Kafka's command-line tools in a shared JVM.

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use crate::process::{Server, free_port, root, signal, wait_or_kill};
use crate::wait::Wait;

/// A JVM that starts beside a busy compiler.
const READY_WITHIN: Duration = Duration::from_secs(120);

fn launcher(command: &str) -> Command {
    let mut launcher = Command::new(root().join("tests/runtimes.sh"));
    launcher.arg(command);
    launcher
}

/// A real Kafka, one combined node.
pub struct Kafka {
    child: Option<Child>,
    dir: tempfile::TempDir,
    pub port: u16,
    pub controller_port: u16,
}

impl Kafka {
    /// Formats a directory and starts a node on it, without waiting for it. `settings` are further `name=value`.
    pub fn launch(settings: &[&str]) -> Kafka {
        Kafka::launch_all(1, settings).remove(0)
    }

    /// Starts a cluster of so many nodes, 1 and up, and waits until all listen.
    pub fn cluster(nodes: usize, settings: &[&str]) -> Vec<Kafka> {
        let mut cluster = Kafka::launch_all(nodes, settings);
        cluster.iter_mut().for_each(Kafka::await_ready);
        cluster
    }

    /// Starts a node that founds a quorum which others may join, and waits until it listens.
    pub fn standalone(settings: &[&str]) -> Kafka {
        let mut node = Kafka::new();
        let quorum = format!("controller.quorum.bootstrap.servers=127.0.0.1:{}", node.controller_port);
        node.configure(1, &quorum, settings);
        node.spawn();
        node.await_ready();
        node
    }

    fn new() -> Kafka {
        let dir = tempfile::tempdir().expect("a temporary directory");
        Kafka { child: None, dir, port: free_port(), controller_port: free_port() }
    }

    fn launch_all(nodes: usize, settings: &[&str]) -> Vec<Kafka> {
        let mut cluster: Vec<Kafka> = (0..nodes).map(|_| Kafka::new()).collect();
        let voter = |(at, node): (usize, &Kafka)| format!("{}@127.0.0.1:{}", at + 1, node.controller_port);
        let voters = cluster.iter().enumerate().map(voter).collect::<Vec<_>>().join(",");
        for (at, node) in cluster.iter_mut().enumerate() {
            node.configure(at + 1, &format!("controller.quorum.voters={voters}"), settings);
            node.spawn();
        }
        cluster
    }

    /// `quorum`: the setting that says where controllers are.
    fn configure(&self, id: usize, quorum: &str, settings: &[&str]) {
        let (port, controller_port) = (self.port, self.controller_port);
        let mut properties = format!(
            "node.id={id}\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n\
             {quorum}\n\
             listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}\nlog.dirs={}\n",
            self.data().display()
        );
        settings.iter().for_each(|line| writeln!(properties, "{line}").expect("into a string"));
        std::fs::write(self.properties(), properties).expect("written");
    }

    /// Stops it, and starts it with more listeners, each named after its protocol, and further `name=value`.
    pub fn restart_with(&mut self, listeners: &[(&str, u16)], settings: &[String]) {
        self.stop();
        let mut text = std::fs::read_to_string(self.properties()).expect("it was written");
        let more: String =
            listeners.iter().map(|(name, port)| format!(",{name}://127.0.0.1:{port}")).collect();
        let controller = format!("CONTROLLER://127.0.0.1:{}", self.controller_port);
        text = text.replace(&format!("{controller}\nlog.dirs"), &format!("{controller}{more}\nlog.dirs"));
        let map: String = listeners.iter().map(|(name, _)| format!(",{name}:{name}")).collect();
        writeln!(text, "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT{map}")
            .expect("into a string");
        settings.iter().for_each(|line| writeln!(text, "{line}").expect("into a string"));
        std::fs::write(self.properties(), text).expect("written");
        self.start();
    }

    fn properties(&self) -> PathBuf {
        self.dir.path().join("server.properties")
    }

    fn spawn(&mut self) {
        let log = std::fs::File::create(self.dir.path().join("log")).expect("the log can be written");
        let mut command = launcher("kafka-node");
        command.arg(self.properties()).stdin(Stdio::null());
        command.stdout(log.try_clone().expect("a second handle")).stderr(log);
        self.child = Some(command.spawn().expect("the launcher runs"));
    }

    /// Waits until it listens.
    pub fn await_ready(&mut self) {
        let ready = Wait::up_to(READY_WITHIN).try_until(|| {
            let ended =
                self.child.as_mut().expect("it was started").try_wait().expect("its state is available");
            assert!(ended.is_none(), "Kafka did not start:\n{}", self.log());
            self.log().contains("Kafka Server started")
                && TcpStream::connect(("127.0.0.1", self.port)).is_ok()
        });
        assert!(ready.is_ok(), "Kafka did not start:\n{}", self.log());
    }

    fn child(&self) -> &Child {
        self.child.as_ref().expect("it runs")
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

impl Server for Kafka {
    fn port(&self) -> u16 {
        self.port
    }

    fn controller_port(&self) -> u16 {
        self.controller_port
    }

    fn pid(&self) -> u32 {
        self.child().id()
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn log(&self) -> String {
        Kafka::log(self)
    }

    fn stop(&mut self) {
        signal(self.pid(), "-TERM");
        let mut child = self.child.take().expect("it runs");
        wait_or_kill(&mut child, READY_WITHIN);
    }

    fn kill(&mut self) {
        let mut child = self.child.take().expect("it runs");
        child.kill().expect("it can be killed");
        child.wait().expect("it ends");
    }

    fn start(&mut self) {
        self.spawn();
        self.await_ready();
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        if self.child.is_some() {
            self.kill();
        }
    }
}

/// The exit code and the output of a command.
#[derive(Clone, Debug, Default)]
pub struct CommandOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    /// Its standard output. Panics if it failed.
    pub fn out(self) -> String {
        assert_eq!(self.code, 0, "{}\n{}", self.out, self.err);
        self.out
    }
}

/// Kafka's command-line tools, one after the other in one JVM: `tests/kafka_tools/Driver.java`.
pub struct Tools {
    child: Child,
    commands: ChildStdin,
    responses: BufReader<ChildStdout>,
    classes: String,
}

impl Tools {
    pub fn start() -> Tools {
        let mut command = launcher("kafka-tools");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
        let mut child = command.spawn().expect("the launcher runs");
        let commands = child.stdin.take().expect("it is piped");
        let responses = BufReader::new(child.stdout.take().expect("it is piped"));
        let classes = root().join("tests/kafka_tools/classes.txt");
        let classes = std::fs::read_to_string(classes).expect("the list is here");
        Tools { child, commands, responses, classes }
    }

    /// Runs a tool to its end.
    pub fn run(&mut self, tool: &str, args: &[&str], input: &str) -> CommandOutput {
        let class = self.classes.lines().find_map(|l| l.strip_prefix(tool)?.strip_prefix(' '));
        let class = class.unwrap_or_else(|| panic!("no such tool: {tool}"));
        let input = input.replace('\n', "\\n").replace('\t', "\\t");
        let words = [&[class, input.as_str()], args].concat();
        writeln!(self.commands, "{}", words.join("\t")).expect("the driver listens");
        let mut head = String::new();
        self.responses.read_line(&mut head).expect("the driver answers");
        let numbers: Vec<i64> = head.split(' ').skip(1).filter_map(|n| n.trim().parse().ok()).collect();
        let [code, out, err] = numbers[..] else { panic!("the driver said {head:?} to {tool} {args:?}") };
        let mut take = |len: i64| {
            let mut bytes = vec![0; len as usize];
            self.responses.read_exact(&mut bytes).expect("as many as it said");
            String::from_utf8_lossy(&bytes).into_owned()
        };
        CommandOutput { code: code as i32, out: take(out), err: take(err) }
    }
}

impl Drop for Tools {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Kafka 2.1 with its ZooKeeper.
pub struct OldKafka(Child);

impl Drop for OldKafka {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl OldKafka {
    pub fn start(dir: &Path, port: u16) -> OldKafka {
        let (zookeeper, at) = (free_port(), |name: &str| dir.join(name).display().to_string());
        let of_zookeeper = format!(
            "dataDir={}\nclientPort={zookeeper}\nclientPortAddress=127.0.0.1\nmaxClientCnxns=0\n",
            at("zookeeper")
        );
        let of_kafka = format!(
            "broker.id=0\nzookeeper.connect=127.0.0.1:{zookeeper}\nlisteners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={}\n\
             offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n\
             offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n",
            at("data")
        );
        std::fs::write(at("zookeeper.properties"), of_zookeeper).expect("the directory is usable");
        std::fs::write(at("server.properties"), of_kafka).expect("the directory is usable");
        let log = std::fs::File::create(at("log")).expect("the directory is usable");
        let mut command = crate::process::runtimes::script();
        command.args(["old-kafka", &at("zookeeper.properties"), &at("server.properties")]);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("the directory is usable")).stderr(log);
        let kafka = OldKafka(command.spawn().expect("the script runs"));
        let bootstrap = format!("127.0.0.1:{port}");
        Wait::up_to(READY_WITHIN).until("the old Kafka answers", || {
            match crate::command::weir(&bootstrap, &["topic", "list"]) {
                output if output.code == 0 => Ok(()),
                output => Err(format!(
                    "{}\n{}",
                    output.err,
                    std::fs::read_to_string(at("log")).expect("the directory is usable")
                )),
            }
        });
        kafka
    }
}
