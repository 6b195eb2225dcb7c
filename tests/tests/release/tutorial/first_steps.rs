//! Runs the sections "First steps" of the guides on one node, so that their names cannot collide.

use std::process::Command;

use tests::process::{root, runtimes};

use super::page::{self, Step};
use super::shell::Shell;

/// The guides that need PostgreSQL, OpenSearch or ClickHouse.
const WITH_SERVERS: [&str; 3] = ["delivery-clickhouse.md", "delivery-databases.md", "delivery-opensearch.md"];

fn first_steps(guide: &str) -> Vec<Step> {
    page::section(&format!("../guides/{guide}"), "First steps")
        .unwrap_or_else(|| panic!("{guide} has no first steps"))
}

fn run_guide(shell: &mut Shell, name: &str) {
    println!("{name}");
    let steps = first_steps(name);
    assert!(steps.iter().any(|step| step.output.is_some()), "{name} shows no output");
    // These guides begin with the pair of `standby.md`, in an empty directory.
    let needs_pair = name.starts_with("standby-");
    if needs_pair {
        shell.run(&format!("mkdir ../{name}; cd ../{name}"));
        shell.check(&first_steps("standby.md")[0]);
    }
    steps.iter().for_each(|step| shell.check(step));
    if needs_pair {
        shell.run("wait $east $west; cd ../guides");
    }
    if name.starts_with("console") {
        let text = page::read(&format!("../guides/{name}"));
        for link in text.split(['<', '>']).filter(|it| it.starts_with("http://127.0.0.1:9644/")) {
            shell.run(&format!("curl -fsS '{link}'"));
        }
    }
}

fn run_guides(shell: &mut Shell, omitted: &[&str]) {
    shell.run(
        r#"mkdir guides; cd guides
        ln -s "$cache/kafka-${KAFKA_VERSION:-4.4.0}/libs" libs
        weir server --dev > node.log 2>&1 &
        weir broker wait 1"#,
    );
    let entries = std::fs::read_dir(root().join("docs/guides")).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.retain(|name| name.ends_with(".md") && !omitted.contains(&name.as_str()));
    names.sort();
    assert!(names.len() >= 30, "found only {} guides", names.len());
    names.iter().for_each(|name| run_guide(shell, name));
}

#[test]
fn the_first_steps_of_the_guides_work_on_one_node() {
    let Some(mut shell) = Shell::with_python() else { return };
    if runtimes::have("kcat") && runtimes::have("java") {
        run_guides(&mut shell, &WITH_SERVERS);
    }
}

#[test]
#[ignore = "needs root, and installs three servers; `make deliveries` runs it"]
fn the_first_steps_with_other_servers_work_on_the_same_node() {
    let mut install = Command::new(root().join("tests/tests/release/tutorial/servers.sh"));
    install.arg("--only-install");
    runtimes::run(install, b"");
    let Some(mut shell) = Shell::with_python() else { return };
    shell.run(
        r#"chmod o+x .
        read -r programs < <(TMPDIR=$PWD "$REPOSITORY/tests/tests/release/tutorial/servers.sh")
        psql() { LD_LIBRARY_PATH=$programs/../lib "$programs/psql" --no-psqlrc "$@"; }"#,
    );
    run_guides(&mut shell, &[]);
}

#[test]
fn the_example_with_minio_writes_an_object() {
    let Some(mut shell) = Shell::with_python().filter(|_| runtimes::have("s3")) else { return };
    shell
        .run("mkdir example; cd example; export PATH=$PATH:$cache/minio/bin MINIO_CI_CD=on MINIO_UPDATE=off");
    let steps = page::section("../guides/delivery-objects.md", "A local S3").unwrap();
    steps.iter().for_each(|step| shell.check(step));
}
