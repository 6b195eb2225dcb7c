//! Tests `weir profile`, and which cluster a command chooses.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use tests::command::weir_command;
use tests::process::{Node, runtimes};

use crate::commands::saved_files::saved;

#[test]
fn a_profile_selects_its_cluster_and_never_mixes_with_another() {
    let nodes = [Node::start(&[]), Node::start(&[])];
    let [a, b] = nodes.each_ref().map(Node::bootstrap);
    let home = tempfile::tempdir().unwrap();
    let with = |variables: &[(&str, &str)], line: &str| {
        let mut command = weir_command("", line);
        command.env_remove("WEIR_BOOTSTRAP").env("XDG_CONFIG_HOME", home.path());
        command.envs(variables.iter().copied()).current_dir(home.path());
        runtimes::output(command, b"")
    };
    let run = |line: &str| with(&[], line);
    let login =
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=u\nsasl.password=hush\n";
    fs::write(home.path().join("login"), login).unwrap();
    run(&format!("profile create a -b {a} --dry-run")).out();
    assert!(!home.path().join("weir").exists());
    run(&format!("profile create a -b {a}")).out();
    assert!(run(&format!("profile create a -b {b}")).err.contains("already exists"));
    assert!(run(&format!("profile create ../a -b {b}")).err.contains("invalid name"));
    run(&format!("profile create login -b {a} --command-config login")).out();
    assert!(!run("profile describe login").out().contains("hush"));
    let dir = home.path().join("weir/profiles");
    assert_eq!(fs::metadata(dir.join("login.properties")).unwrap().permissions().mode() & 0o777, 0o600);

    // The nodes refuse SASL, so these succeed only without the credentials of the profile.
    run("profile use login").out();
    assert_eq!(run("topic list").code, 1);
    run(&format!("-b {b} topic create of-b")).out();
    with(&[("WEIR_PROFILE", "login")], &format!("topic describe of-b -b {b}")).out();
    with(&[("WEIR_BOOTSTRAP", &b), ("WEIR_COMMAND_CONFIG", "login")], "--profile a topic create of-a").out();
    with(&[("WEIR_PROFILE", "a")], "topic describe of-a").out();
    assert_eq!(with(&[("WEIR_PROFILE", "a"), ("WEIR_BOOTSTRAP", &b)], "topic list").code, 2);

    for line in ["use a", "use login --dry-run", "delete a --dry-run"] {
        run(&format!("profile {line}")).out();
    }
    run("topic describe of-a").out();
    for (how, bytes) in saved(&format!("bootstrap.servers={b}\n# Zürich\n")) {
        fs::write(dir.join("a.properties"), bytes).unwrap();
        assert!(run("topic list").out().contains("of-b"), "{how}");
    }
    fs::write(dir.join("a.properties"), "").unwrap();
    assert!(run("storage random-uuid").err.contains("has no bootstrap.servers"));
    run("profile delete a").out();
    assert!(run("storage random-uuid --profile a").err.contains("there is no profile a"));
    assert!(run("profile describe").err.contains("no current profile"));
}
