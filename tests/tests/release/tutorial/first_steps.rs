//! Runs the sections "First steps" of the guides on one node, so that their names cannot collide.

use std::process::Command;

use tests::process::{root, runtimes};

use super::page;
use super::shell::Shell;

/// The guides that need PostgreSQL, OpenSearch or ClickHouse.
const WITH_SERVERS: [&str; 3] = ["delivery-clickhouse.md", "delivery-databases.md", "delivery-opensearch.md"];

/// The guides that need a browser or three zones, or that continue another guide, by the start of their names.
const WITHOUT_FIRST_STEPS: [&str; 3] = ["console", "bucket-replication", "standby"];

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
    let mut count = 0;
    for name in names {
        let Some(steps) = page::section(&format!("../guides/{name}"), "First steps") else {
            assert!(WITHOUT_FIRST_STEPS.iter().any(|it| name.starts_with(it)), "{name} has no first steps");
            continue;
        };
        println!("{name}");
        assert!(steps.iter().any(|step| step.output.is_some()), "{name} shows no output");
        steps.iter().for_each(|step| shell.check(step));
        count += 1;
    }
    assert!(count >= 20, "only {count} guides have first steps");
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
