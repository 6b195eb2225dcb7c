//! Runs the manual's sections whose heading begins with "First steps" on one node, so that their names cannot collide.

use std::process::Command;

use tests::process::{root, runtimes};

use super::page;
use super::shell::Shell;

/// A section needs the server that its heading names.
const SERVERS: [&str; 3] = ["ClickHouse", "OpenSearch", "PostgreSQL"];
const FIRST_STEPS: &str = "First steps";
const STANDBY: &str = "../guides/standby.md";

/// Each has the name of its page, and its heading.
fn sections() -> Vec<(String, String)> {
    let mut sections = Vec::new();
    for directory in ["guides", "operating", "reference"] {
        let entries = std::fs::read_dir(root().join("docs").join(directory)).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.retain(|name| name.ends_with(".md"));
        names.sort();
        for name in names.iter().map(|name| format!("../{directory}/{name}")) {
            let text = page::read(&name);
            let headings = text.lines().filter_map(|line| line.strip_prefix("## "));
            let own: Vec<_> = headings.filter(|it| it.starts_with(FIRST_STEPS)).collect();
            assert!(directory != "guides" || !own.is_empty(), "{name} has no first steps");
            sections.extend(own.into_iter().map(|heading| (name.clone(), heading.to_owned())));
        }
    }
    assert!(sections.len() >= 30, "found only {} sections", sections.len());
    sections
}

fn run_section(shell: &mut Shell, name: &str, heading: &str) {
    println!("{name}: {heading}");
    let steps = page::section(name, heading).unwrap();
    assert!(steps.iter().any(|step| step.output.is_some()), "{name}: {heading} shows no output");
    // These sections begin with the pair of the first one, in an empty directory.
    let needs_pair = name == STANDBY && heading != FIRST_STEPS;
    if needs_pair {
        shell.run(&format!("mkdir '../{heading}'; cd '../{heading}'"));
        shell.check(&page::section(STANDBY, FIRST_STEPS).unwrap()[0]);
    }
    steps.iter().for_each(|step| shell.check(step));
    if needs_pair {
        shell.run("wait $east $west; cd ../guides");
    }
}

fn run_guides(shell: &mut Shell, omitted: &[&str]) {
    shell.run(
        r#"mkdir guides; cd guides
        ln -s "$cache/kafka-${KAFKA_VERSION:-4.4.0}/libs" libs
        weir server --dev > node.log 2>&1 &
        weir broker wait 1"#,
    );
    for (name, heading) in sections() {
        if !omitted.iter().any(|server| heading.contains(server)) {
            run_section(shell, &name, &heading);
        }
    }
    let console = page::read("../guides/console.md");
    for link in console.split(['<', '>']).filter(|it| it.starts_with("http://127.0.0.1:9644/")) {
        shell.run(&format!("curl -fsS '{link}'"));
    }
}

#[test]
fn the_first_steps_of_the_guides_work_on_one_node() {
    let Some(mut shell) = Shell::with_python() else { return };
    if runtimes::have("kcat") && runtimes::have("java") {
        run_guides(&mut shell, &SERVERS);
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
