//! Follows `docs/operating/securing.md` on three machines with the Debian package, while clients run.

use std::path::Path;

use serde_json::Value;

use crate::release::tutorial::page;
use crate::release::tutorial::shell::Shell;

const NODES: [&str; 3] = ["node1", "node2", "node3"];

/// The commands of a section of the page.
fn commands(heading: &str) -> Vec<String> {
    let steps = page::section("../operating/securing.md", heading).unwrap_or_else(|| panic!("no {heading}"));
    steps.into_iter().map(|step| step.commands).collect()
}

fn run_on(shell: &mut Shell, node: &str, commands: &str) {
    std::fs::write(shell.dir().join("commands"), commands).unwrap();
    shell.run(&format!("ssh {node} \"$(cat commands)\""));
}

/// The first block of the section is for each node, and the second restarts them.
fn change_nodes(shell: &mut Shell, heading: &str) {
    let [change, restart] = &commands(heading)[..] else { panic!("{heading} has other steps") };
    NODES.iter().for_each(|node| run_on(shell, node, change));
    // Nodes with the former and the new settings must work together.
    shell.run("ssh node1 systemctl restart weir; reach_each_shard_through_each_node");
    shell.run(restart);
    assert_eq!(shell.run("await_rounds"), "", "{heading}");
}

fn start(package: &Path) -> Option<Shell> {
    let mut shell = Shell::start()?;
    let blocks = page::blocks("../operating/cluster.md");
    std::fs::write(shell.dir().join("open.properties"), &blocks[0].text).unwrap();
    let format = blocks.iter().flat_map(|block| block.text.lines()).find(|line| line.starts_with("runuser"));
    std::fs::write(shell.dir().join("format"), format.unwrap()).unwrap();
    shell.run(r#". "$REPOSITORY/tests/tests/release/package/machines.sh""#);
    shell.run(&format!("install_package '{}'", package.display()));
    assert_eq!(shell.run("cat /run/systemctl.calls").trim(), "daemon-reload", "it must restart no node");
    shell.run("create_machines; start_nodes open.properties format");
    Some(shell)
}

pub(super) fn secure_running_nodes(package: &Path) {
    let Some(mut shell) = start(package) else { return };
    shell.run(&commands("Create the certificates")[0]);
    shell.run("start_clients");
    let install = &commands("Install the certificates")[0];
    for node in NODES {
        shell.run(&format!("cp authority/{{authority,node-{}}}.pem /run/{node}/home", &node[4..]));
        run_on(&mut shell, node, install);
    }
    change_nodes(&mut shell, "Add the secured listeners");
    change_nodes(&mut shell, "Secure the traffic between nodes");

    shell.run("echo a-password-of-this-test > billing.password");
    shell.run(&commands("Move the clients")[0]);
    let key: Value = serde_json::from_str(&shell.run("cat billing.key")).unwrap();
    let [id, secret] = ["access_key_id", "secret_access_key"].map(|name| key[0][name].as_str().expect(name));
    assert_eq!(shell.run(&format!("await_rounds; use_credentials '{id}:{secret}'; await_rounds")), "");
    change_nodes(&mut shell, "Close the open listeners");

    shell.run(&commands("Renew a certificate")[0]);
    shell.run("cp node-1.pem /run/node1/home");
    run_on(&mut shell, "node1", install);
    shell.run(
        r#"serial() { openssl x509 -noout -serial; }
        until [ "$(openssl s_client -connect node1:9095 | serial)" = "$(serial < node-1.pem)" ]; do sleep 1; done"#,
    );
    assert_eq!(shell.run("ssh node1 systemctl restart weir; await_rounds; stop_clients"), "");
    let counts = shell.run("kcat -F kcat.conf -C -t orders -e -q | sort | uniq -c | awk -v n=$(wc -l < rounds) '$1 >= n { print $2 }'");
    assert!(counts.starts_with("kafka\nkinesis\n"), "{counts}");
    let anonymous = shell.run(
        r#"for scheme in http https; do
          request 8081 /subjects > /dev/null && echo "registry $scheme"
          key=any:any kinesis ListStreams {} > /dev/null && echo "Kinesis $scheme"
        done
        kcat -b node2:9092 -L -m 2 > /dev/null && echo Kafka; true"#,
    );
    assert_eq!(anonymous, "");
}
