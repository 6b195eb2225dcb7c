//! Adds controllers to a running quorum and removes them, with real processes and Kafka's own tool.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tests::command::{stdout, weir_command};
use tests::kafka::Tools;
use tests::process::{free_port, http, runtimes, weir_binary};
use tests::wait::WAIT;

const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";

/// A node of one role, run by a file of settings as Kafka's tools read it too.
struct Node {
    id: u32,
    port: u16,
    http_port: u16,
    dir: tempfile::TempDir,
    child: Option<Child>,
}

impl Node {
    fn new(id: u32) -> Node {
        let (port, http_port) = (free_port(), free_port());
        Node { id, port, http_port, dir: tempfile::tempdir().unwrap(), child: None }
    }

    fn file(&self) -> PathBuf {
        self.dir.path().join("server.properties")
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn write(&self, role: &str, listener: &str, bootstrap: &[String], more: &str) {
        let text = format!(
            "process.roles={role}\nnode.id={}\nlisteners={listener}://{}\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers={}\nlog.dirs={}\nweir.http.address=127.0.0.1:{}\n\
             offsets.topic.replication.factor=1\n{more}",
            self.id,
            self.address(),
            bootstrap.join(","),
            self.dir.path().join("data").display(),
            self.http_port,
        );
        std::fs::write(self.file(), text).unwrap();
    }

    fn format(&self, first: &[&str]) {
        let mut command = Command::new(weir_binary());
        command.args(["storage", "format", "-t", CLUSTER]).args(first).arg("--config").arg(self.file());
        stdout(&command.output().unwrap());
    }

    fn start(&mut self) {
        let log =
            std::fs::File::options().create(true).append(true).open(self.dir.path().join("log")).unwrap();
        let mut command = Command::new(weir_binary());
        command.arg("server").arg("--config").arg(self.file()).stdin(Stdio::null());
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.child = Some(command.spawn().unwrap());
    }

    fn kill(&mut self) {
        let mut child = self.child.take().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    fn directory_id(&self) -> String {
        let text = std::fs::read_to_string(self.dir.path().join("data/meta.properties")).unwrap();
        text.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap().to_owned()
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            let message = format!("node {} said:\n{}\n", self.id, self.log());
            std::io::stderr().write_all(message.as_bytes()).ok();
        }
    }
}

/// A broker-only node, through which the tests run commands.
struct Broker(Node);

impl Broker {
    fn start(bootstrap: &[String]) -> Broker {
        let mut node = Node::new(10);
        node.write("broker", "PLAINTEXT", bootstrap, "");
        node.format(&[]);
        node.start();
        let port = node.http_port;
        WAIT.until("the broker is ready", || http(port, "/readyz").filter(|(status, _)| *status == 200));
        Broker(node)
    }

    fn weir(&self, args: &[&str]) -> Output {
        weir_command(&self.0.address(), args).stdin(Stdio::null()).output().unwrap()
    }

    fn create(&self, topic: &str) {
        WAIT.until(&format!("topic {topic} is created"), || {
            self.weir(&["topic", "create", topic]).status.success()
        });
    }

    /// Node id, whether it votes, and directory id of every controller.
    fn controllers(&self) -> Option<Vec<(u64, bool, String)>> {
        let listed = self.weir(&["controller", "list", "-o", "json"]);
        let value: Value = serde_json::from_slice(&listed.stdout).ok()?;
        let row = |row: &Value| {
            Some((row["node"].as_u64()?, row["votes"].as_bool()?, row["directory_id"].as_str()?.to_owned()))
        };
        value["controllers"].as_array()?.iter().map(row).collect()
    }

    fn wait_for_voters(&self, expected: &[u64]) {
        WAIT.until(&format!("{expected:?} vote; it is {:?}", self.controllers()), || {
            let voters: Vec<u64> =
                self.controllers()?.iter().filter(|(_, votes, _)| *votes).map(|(id, ..)| *id).collect();
            (voters == expected).then_some(())
        });
    }
}

/// Controllers 1 to 3 that found a quorum, and one more that may join it.
fn four() -> (Vec<Node>, Vec<String>) {
    let mut nodes: Vec<Node> = (1..=4).map(Node::new).collect();
    let bootstrap: Vec<String> = nodes[..3].iter().map(Node::address).collect();
    let directories = ["AAAAAAAAAAAAAAAAAAAAAQ", "AAAAAAAAAAAAAAAAAAAAAg", "AAAAAAAAAAAAAAAAAAAAAw"];
    let voters: Vec<String> = nodes
        .iter()
        .zip(directories)
        .map(|(node, directory)| format!("{}@{}:{directory}", node.id, node.address()))
        .collect();
    for node in &mut nodes {
        node.write("controller", "CONTROLLER", &bootstrap, "");
        match node.id {
            4 => node.format(&["--no-initial-controllers"]),
            _ => node.format(&["--initial-controllers", &voters.join(",")]),
        }
        node.start();
    }
    assert_eq!(nodes[1].directory_id(), directories[1]);
    (nodes, bootstrap)
}

#[test]
fn kafkas_tool_adds_a_fourth_controller_and_removes_the_others() {
    if !runtimes::have("kafka") {
        return;
    }
    let mut tools = Tools::start();
    let (mut nodes, bootstrap) = four();
    let broker = Broker::start(&bootstrap);
    broker.create("one");
    broker.wait_for_voters(&[1, 2, 3]);
    let controllers = bootstrap.join(",");
    let mut quorum = |args: &[&str]| tools.run("metadata-quorum", args, "");
    let fourth = nodes[3].directory_id();
    // The fourth observes, and so does the broker.
    let described = WAIT.until("both observe", || {
        let output = quorum(&["--bootstrap-controller", &controllers, "describe", "--replication"]).out;
        (output.matches("Observer").count() == 2 && output.contains(&fourth)).then_some(output)
    });
    assert_eq!(described.matches("Follower").count(), 2, "{described}");
    let file = nodes[3].file();
    let add = [
        "--bootstrap-controller",
        &controllers,
        "--command-config",
        file.to_str().unwrap(),
        "add-controller",
    ];
    let added = quorum(&add).out();
    assert!(added.contains(&format!("Added controller 4 with directory id {fourth}")), "{added}");
    broker.wait_for_voters(&[1, 2, 3, 4]);
    let again = quorum(&add);
    assert!(again.err.contains("DuplicateVoter"), "{}{}", again.out, again.err);
    // Through a broker, which sends it on; the first is dead.
    nodes[0].kill();
    let remove = |id: u32, directory: &str, at: &[&str]| {
        let id = id.to_string();
        let args = ["remove-controller", "--controller-id", &id, "--controller-directory-id", directory];
        [at, &args[..]].concat().iter().map(|s| (*s).to_owned()).collect::<Vec<String>>()
    };
    let at_broker = broker.0.address();
    for (id, at) in [(1, at_broker.as_str()), (2, at_broker.as_str()), (3, controllers.as_str())] {
        let option = if id == 3 { "--bootstrap-controller" } else { "--bootstrap-server" };
        let args = remove(id, &nodes[id as usize - 1].directory_id(), &[option, at]);
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let removed = WAIT.until(&format!("controller {id} is removed"), || {
            let output = quorum(&args);
            // Shown if the test fails.
            eprintln!("remove-controller {id} ended with {}: {}", output.code, output.err);
            // A retry does not find the controller if it was removed and the response was lost.
            (output.code == 0 || output.err.contains("VoterNotFound")).then_some(output)
        });
        assert!(removed.code != 0 || removed.out.contains("Removed"), "{}", removed.out);
    }
    // The fourth is now the only voter. The broker has found it, although its configuration does not list it.
    broker.wait_for_voters(&[4]);
    nodes[1].kill();
    nodes[2].kill();
    broker.create("two");
    let topics = stdout(&broker.weir(&["topic", "list", "-o", "json"]));
    assert!(topics.contains("\"one\"") && topics.contains("\"two\""), "{topics}");
    unregister_removed_controllers(&mut tools, &broker);
}

/// Controllers 2 and 3 are removed and stopped, and 4 is active.
fn unregister_removed_controllers(tools: &mut Tools, broker: &Broker) {
    let address = broker.0.address();
    let mut unregister =
        |id| tools.run("cluster-tool", &["unregister-controller", "-b", &address, "--id", id], "");
    unregister("2").out();
    assert_ne!(unregister("2").code, 0, "the registration is gone");
    assert_ne!(unregister("4").code, 0, "the controller is active");
    stdout(&broker.weir(&["controller", "unregister", "3", "--dry-run"]));
    stdout(&broker.weir(&["controller", "unregister", "3"]));
    for (id, reason) in [("3", "CONTROLLER_ID_NOT_REGISTERED"), ("4", "it is a voter")] {
        let refused = broker.weir(&["controller", "unregister", id]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains(reason), "{refused:?}");
    }
}

#[test]
fn a_controller_is_added_by_its_id_and_one_that_lost_its_disk_is_replaced() {
    let (mut nodes, bootstrap) = four();
    let broker = Broker::start(&bootstrap);
    broker.wait_for_voters(&[1, 2, 3]);
    WAIT.until("the fourth observes", || {
        broker.controllers()?.iter().find(|(id, votes, _)| *id == 4 && !votes).map(drop)
    });
    stdout(&broker.weir(&["controller", "create", "4", "--dry-run"]));
    stdout(&broker.weir(&["controller", "delete", "3", "--dry-run"]));
    let added = stdout(&broker.weir(&["controller", "add", "4", "-o", "json"]));
    assert!(added.contains(&nodes[3].directory_id()), "{added}");
    broker.wait_for_voters(&[1, 2, 3, 4]);
    // The second comes back with nothing: its former directory goes, the new one comes.
    nodes[1].kill();
    let former = nodes[1].directory_id();
    std::fs::remove_dir_all(nodes[1].dir.path().join("data")).unwrap();
    nodes[1].format(&["--no-initial-controllers"]);
    nodes[1].start();
    let current = nodes[1].directory_id();
    assert_ne!(former, current);
    WAIT.until("it votes again", || {
        broker.controllers()?.iter().find(|(_, votes, id)| *votes && *id == current).map(drop)
    });
    // The steps that earlier releases needed still work.
    let early = broker.weir(&["controller", "add", "2"]);
    assert!(String::from_utf8_lossy(&early.stderr).contains("DUPLICATE_VOTER"), "{early:?}");
    stdout(&broker.weir(&["controller", "remove", "2"]));
    broker.wait_for_voters(&[1, 3, 4]);
    stdout(&broker.weir(&["controller", "add", "2"]));
    broker.wait_for_voters(&[1, 2, 3, 4]);
    let listed = broker.controllers().unwrap();
    assert!(listed.iter().any(|(_, votes, id)| *votes && *id == current), "{listed:?}");
    assert!(listed.iter().all(|(_, _, id)| *id != former), "{listed:?}");
    broker.create("after");
}

#[test]
fn controllers_with_auto_join_become_voters() {
    let mut nodes: Vec<Node> = (1..=3).map(Node::new).collect();
    let bootstrap = [nodes[0].address()];
    for node in &mut nodes {
        node.write("controller", "CONTROLLER", &bootstrap, "controller.quorum.auto.join.enable=true\n");
        node.format(&[if node.id == 1 { "--standalone" } else { "--no-initial-controllers" }]);
        node.start();
    }
    let broker = Broker::start(&bootstrap);
    broker.wait_for_voters(&[1, 2, 3]);
    nodes[0].kill();
    broker.create("without-the-first");
}

#[test]
fn a_directory_that_kafkas_tool_formatted_starts_a_quorum() {
    if !runtimes::have("kafka") {
        return;
    }
    let mut tools = Tools::start();
    for is_static in [false, true] {
        let mut node = Node::new(1);
        let bootstrap = [node.address()];
        let voters = format!("controller.quorum.voters=1@{}\n", node.address());
        node.write("controller", "CONTROLLER", &bootstrap, if is_static { &voters } else { "" });
        let file = node.file();
        let mut args = vec!["format", "-t", CLUSTER, "-c", file.to_str().unwrap()];
        args.extend(["--add-scram", "SCRAM-SHA-256=[name=alice,password=secret]"]);
        args.extend((!is_static).then_some("--standalone"));
        tools.run("storage", &args, "").out();
        node.start();
        let broker = Broker::start(&bootstrap);
        // A static quorum reports no directory ids.
        if !is_static {
            broker.wait_for_voters(&[1]);
            assert_eq!(broker.controllers().unwrap(), [(1, true, node.directory_id())]);
        }
        broker.create("one");
        assert!(stdout(&broker.weir(&["user", "list"])).contains("alice"));
    }
}
