//! What a user of Kafka tries first: Kafka's data directory, the port of a controller, and a log level.

use std::process::Command;

use tests::kafka::CommandOutput;
use tests::process::{Node, runtimes, weir_binary};

fn weir(args: &[&str]) -> CommandOutput {
    let mut command = Command::new(weir_binary());
    command.args(args);
    runtimes::output(command, b"")
}

#[test]
fn a_check_names_kafka_and_the_mirror_for_a_directory_of_kafka() {
    let of_zookeeper = ("meta.properties", "version=0\nbroker.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n");
    for (file, text) in [("__cluster_metadata-0/00000000000000000000.log", ""), of_zookeeper] {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("__cluster_metadata-0")).unwrap();
        let check = || weir(&["server", "--check", "--set", &format!("log.dirs={}", dir.path().display())]);
        assert_eq!(check().code, 0);
        std::fs::write(dir.path().join(file), text).unwrap();
        let CommandOutput { code, err, .. } = check();
        assert!(code != 0 && err.contains("Apache Kafka") && err.contains("`weir mirror`"), "{err}");
    }
}

#[test]
fn a_command_changes_a_log_level_and_recognizes_a_controller() {
    let node = Node::start(&[]);
    let (broker, controller) = (node.bootstrap(), format!("127.0.0.1:{}", node.controller_port));
    let set = weir(&["-b", &broker, "config", "set", "broker-logger", "1", "root=DEBUG"]);
    assert_eq!(set.code, 0, "{set:?}");
    let described = weir(&["-b", &broker, "config", "describe", "broker-logger", "1"]).out;
    assert!(described.lines().any(|line| line.contains("root") && line.contains("DEBUG")), "{described}");
    let refused = weir(&["-b", &controller, "topic", "list"]).err;
    assert!(refused.contains("is the listener of a controller"), "{refused}");
}
