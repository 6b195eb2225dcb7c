//! A cluster set up by `weir security init` on free ports. Clients authenticate with passwords, and nodes with
//! certificates.

use std::path::PathBuf;
use std::process::Command;

use crate::kafka::CommandOutput;
use crate::process::{Node, free_port, runtimes, weir_binary};

/// See the module.
pub struct Secured {
    pub nodes: Vec<Node>,
    /// What `weir security init` made, and the files of clients.
    pub dir: PathBuf,
    /// The ports that require client certificates, by node.
    node_ports: Vec<u16>,
    _temporary: tempfile::TempDir,
}

impl Secured {
    /// Starts a cluster and waits until it is ready. `settings` are further `name=value`.
    pub fn start(nodes: u32, settings: &[&str]) -> Secured {
        Secured::start_with(nodes, &[], settings)
    }

    /// The same, with further options of `weir security init`.
    pub fn start_with(nodes: u32, options: &[&str], settings: &[&str]) -> Secured {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let dir = temporary.path().join("security");
        let mut init = Command::new(weir_binary());
        init.args(["security", "init"]).arg(&dir).args(options);
        (1..=nodes).for_each(|id| {
            init.args(["--node", &format!("{id}@127.0.0.1")]);
        });
        runtimes::run(init, b"");
        let mut nodes = Node::unstarted(nodes, &[]);
        let node_ports: Vec<u16> = nodes.iter().map(|_| free_port()).collect();
        for (node, node_port) in nodes.iter_mut().zip(&node_ports) {
            let file = dir.join(format!("server-{}.properties", node.id()));
            let text = std::fs::read_to_string(file).expect("it was made");
            let is_ours = |line: &&str| {
                !line.starts_with('#')
                    && !line.is_empty()
                    && !["controller.quorum.", "log.dirs", "weir.http.address"]
                        .iter()
                        .any(|own| line.starts_with(own))
            };
            let made = text.lines().filter(is_ours).map(str::to_owned);
            let clients = format!("CLIENTS://127.0.0.1:{},NODES://127.0.0.1:{node_port}", node.port);
            let places = [
                format!("listeners={clients},CONTROLLER://127.0.0.1:{}", node.controller_port),
                format!("advertised.listeners={clients}"),
            ];
            node.add_settings(made.chain(places).chain(settings.iter().map(|s| (*s).to_owned())));
        }
        Node::launch_all(&mut nodes);
        Secured { nodes, dir, node_ports, _temporary: temporary }
    }

    /// Runs `weir ARGS` as the administrator, who shows a certificate.
    pub fn admin(&self, args: &[&str], input: &str) -> CommandOutput {
        self.run_as("admin.properties", &self.node_bootstrap(), args, input)
    }

    /// The listeners that require client certificates.
    pub fn node_bootstrap(&self) -> String {
        let servers: Vec<String> = self.node_ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        servers.join(",")
    }

    /// Runs `weir ARGS` with a client file of this cluster, on the listener that requires certificates.
    pub fn node_client(&self, file: &str, args: &[&str]) -> CommandOutput {
        self.run_as(file, &self.node_bootstrap(), args, "")
    }

    /// As `admin`, where all goes well; returns what it said.
    pub fn administer(&self, args: &[&str], input: &str) -> String {
        let output = self.admin(args, input);
        assert!(output.code == 0, "{args:?}: {}{}", output.out, output.err);
        output.out
    }

    /// Runs `weir ARGS` with a client file of this cluster, on the listener that requires passwords.
    pub fn client(&self, file: &str, args: &[&str], input: &str) -> CommandOutput {
        self.run_as(file, &Node::bootstrap_of(&self.nodes), args, input)
    }

    fn run_as(&self, file: &str, bootstrap: &str, args: &[&str], input: &str) -> CommandOutput {
        let mut command = Command::new(weir_binary());
        command
            .args(args)
            .args(["--bootstrap-server", bootstrap, "--command-config"])
            .arg(self.dir.join(file));
        runtimes::output(command, input.as_bytes())
    }

    /// Writes the file with which a mirror reaches this cluster as the administrator; returns its path.
    pub fn link_file(&self) -> String {
        let access = std::fs::read_to_string(self.dir.join("admin.properties")).expect("it was made");
        let path = self.dir.join("link.properties");
        std::fs::write(&path, format!("{access}\nbootstrap.servers={}\n", self.node_bootstrap()))
            .expect("written");
        path.display().to_string()
    }

    /// Makes a user with a password.
    pub fn set_user(&self, name: &str, password: &str) {
        self.administer(&["user", "set", name, "--password-file", "-"], password);
    }

    /// Writes the file of a client that logs in with a password; returns its name.
    pub fn client_file(&self, name: &str, mechanism: &str, user: &str, password: &str) -> String {
        let module = match mechanism {
            "PLAIN" => "plain.PlainLoginModule",
            _ => "scram.ScramLoginModule",
        };
        let text = format!(
            "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config=org.apache.kafka.common.security.{module} required username=\"{user}\" password=\"{password}\";\n",
            self.dir.join("authority.pem").display()
        );
        let file = format!("{name}.properties");
        std::fs::write(self.dir.join(&file), text).expect("written");
        file
    }
}
