//! Starts nodes with the variables of `containers.md` and `compose.yaml`, without a container runtime.
//!
//! Each Compose service gets a loopback address of its own, and its name resolves to it. A listener whose port is
//! published listens on the published address instead. `package.rs` tests the image itself.

use std::collections::BTreeMap;

use super::page;
use super::shell::Shell;

#[derive(Default)]
struct Service {
    name: String,
    address: String,
    environment: BTreeMap<String, String>,
    /// From the port in the container to the address on the host.
    published: BTreeMap<String, String>,
    health_check: Vec<String>,
}

/// Reads the few YAML constructs that the file uses.
fn services() -> Vec<Service> {
    let file = page::read("compose.yaml");
    let lines = file.lines().skip_while(|line| *line != "services:").skip(1);
    let mut services: Vec<Service> = Vec::new();
    let mut section = "";
    for line in lines.filter(|line| !line.is_empty()).take_while(|line| line.starts_with(' ')) {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if indent == 2 {
            let name = text.trim_end_matches(':').to_owned();
            let address = format!("127.0.1.{}", services.len() + 1);
            services.push(Service { name, address, ..Service::default() });
            continue;
        }
        let service = services.last_mut().unwrap();
        if indent == 4 {
            section = text;
        } else if section == "environment:" {
            let (name, value) = text.split_once(": ").unwrap();
            service.environment.insert(name.to_owned(), value.trim_matches('"').to_owned());
        } else if section == "ports:" {
            let (host, port) = text.trim_matches(['-', ' ', '"']).rsplit_once(':').unwrap();
            service.published.insert(port.to_owned(), host.to_owned());
        } else if let Some(command) = text.strip_prefix("test: ") {
            service.health_check = serde_json::from_str(command).unwrap();
        }
    }
    services
}

impl Service {
    fn bind_address(&self, port: &str) -> String {
        self.published.get(port).cloned().unwrap_or_else(|| format!("{}:{port}", self.address))
    }

    fn start(&self, shell: &mut Shell) {
        let mut listeners = Vec::new();
        for listener in self.environment["WEIR_LISTENERS"].split(',') {
            let (name, port) = listener.split_once("://:").expect("a container listens on all interfaces");
            listeners.push(format!("{name}://{}", self.bind_address(port)));
        }
        let mut environment = self.environment.clone();
        environment.insert("WEIR_LISTENERS".to_owned(), listeners.join(","));
        environment.insert("WEIR_WEIR_HTTP_ADDRESS".to_owned(), self.bind_address("9644"));
        let variables: Vec<String> =
            environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
        start_node(shell, &self.name, &variables.join(" "));
    }
}

/// Starts a node with the variables of the image and the given ones.
fn start_node(shell: &mut Shell, name: &str, variables: &str) {
    shell.run(&format!(
        "mkdir {name}
         WEIR_CONTAINER=true WEIR_LOG_DIRS={name}/data {variables} weir server > {name}/node.log 2>&1 &"
    ));
}

/// A node treats HTTP/1.0 as a remote request, like one that arrives through a published port.
fn check_console(shell: &mut Shell, port: u16) {
    let curl = "curl --silent --noproxy '*' --http1.0 --output /dev/null --write-out '%{http_code}'";
    assert_eq!(shell.run(&format!("{curl} http://localhost:{port}/")), "200");
}

#[test]
fn the_variables_of_docker_run_start_a_node_with_a_console() {
    let Some(mut shell) = Shell::start() else { return };
    let steps = page::steps("containers.md");
    let find = |start: &str| &steps.iter().find(|step| step.commands.starts_with(start)).unwrap().commands;
    let options = find("docker run").split("--env ").skip(1);
    let variables: Vec<&str> = options.filter_map(|rest| rest.split_whitespace().next()).collect();
    start_node(&mut shell, "weir", &variables.join(" "));
    shell.run("weir broker wait 1");

    let commands = find("docker exec").replace("--interactive ", "").replace("docker exec weir ", "");
    assert_eq!(shell.run(&commands).lines().last(), Some("hello"));
    check_console(&mut shell, 9644);
}

#[test]
fn the_variables_for_services_open_the_registry_and_allow_a_directory() {
    let Some(mut shell) = Shell::start() else { return };
    let steps = page::section("containers.md", "Add the registry, the AWS APIs and deliveries").unwrap();
    let local = |commands: &str| commands.replace("/tmp", "$SESSION").replace("docker exec weir ", "");
    let run = local(&steps[0].commands);
    let variables: Vec<&str> =
        run.split("--env ").skip(1).filter_map(|it| it.split_whitespace().next()).collect();
    start_node(&mut shell, "weir", &variables.join(" "));
    shell.run("export no_proxy='*'; weir broker wait 1; : < /dev/tcp/127.0.0.1/4567");
    shell.run(&local(&steps[1].commands));
    shell.run("until grep -rq book lake; do sleep 0.2; done");
}

#[test]
fn the_check_of_kafka_variables_prints_what_the_page_shows() {
    let Some(mut shell) = Shell::start() else { return };
    let steps = page::section("containers.md", "Replace a Kafka image").unwrap();
    assert!(steps.iter().any(|step| step.output.is_some()), "the section shows no output");
    steps.iter().for_each(|step| shell.check(step));
}

#[test]
fn the_compose_file_starts_a_replicated_cluster() {
    let Some(mut shell) = Shell::start() else { return };
    let services = services();
    assert_eq!(services.len(), 3);
    let mut hosts = "127.0.0.1 localhost\n".to_owned();
    hosts.extend(services.iter().map(|service| format!("{} {}\n", service.address, service.name)));
    std::fs::write(shell.dir().join("hosts"), hosts).unwrap();
    shell.run("mount --bind hosts /etc/hosts");

    for service in &services {
        service.start(&mut shell);
    }
    for service in &services {
        assert_eq!(service.health_check[0], "CMD", "the image has no shell");
        shell.run(&format!("until {}; do :; done", service.health_check[1..].join(" ")));
    }

    let steps = page::steps("containers.md");
    shell.check(steps.iter().find(|step| step.commands.contains("WEIR_BOOTSTRAP")).unwrap());
    let partitions = shell.run("weir partition list greetings __consumer_offsets -o json");
    let partitions: Vec<serde_json::Value> = serde_json::from_str(&partitions).unwrap();
    assert!(partitions.len() > 1, "{partitions:?}");
    for partition in &partitions {
        assert_eq!(partition["replicas"].as_array().unwrap().len(), 3, "{partition}");
    }
    for port in [9144, 9244, 9344] {
        check_console(&mut shell, port);
    }
}
