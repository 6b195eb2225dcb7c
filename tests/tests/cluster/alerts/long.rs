//! The other bad days, and the good ones. Those with a file system of their own need root.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tests::command::{Cli, weir_json};
use tests::process::{LoggedProcess, Node};
use tests::wait::{LONG_WAIT, WAIT};

use super::{Prometheus, SETTINGS, assert_listed_everywhere, cluster, create_with_group};

/// The nodes 1 to 3 are the voters, and the others are only brokers. None of them runs yet.
fn with_brokers(count: u32, more: &[&str]) -> Vec<Node> {
    let mut nodes = Node::unstarted(count, &[&SETTINGS, more].concat());
    let voters: Vec<String> =
        nodes[..3].iter().map(|it| format!("{}@127.0.0.1:{}", it.id(), it.controller_port)).collect();
    for node in &mut nodes {
        node.add_settings([format!("controller.quorum.voters={}", voters.join(","))]);
        if node.id() > 3 {
            node.add_settings([
                "process.roles=broker".to_owned(),
                format!("listeners=PLAINTEXT://{}", node.bootstrap()),
            ]);
        }
    }
    nodes
}

fn replace(node: &mut Node) {
    std::fs::remove_dir_all(node.data()).unwrap();
    node.launch();
}

fn shell(script: &str, path: &Path) -> bool {
    Command::new("sh").args(["-c", script, "sh"]).arg(path).status().unwrap().success()
}

/// A file system of 100 MB as the log directory of a node.
struct Disk(PathBuf);

impl Disk {
    fn mount(node: &Node) -> Disk {
        let script = r#"mkdir "$1" && truncate -s 100M "$1.img" && mkfs.ext4 -q -m 0 "$1.img" && mount -o loop "$1.img" "$1" && rmdir "$1/lost+found""#;
        assert!(shell(script, &node.data()), "this test needs root and a loop device");
        Disk(node.data())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        shell(r#"fsfreeze -u "$1" 2> /dev/null; umount -l "$1""#, &self.0);
    }
}

/// Three controllers, and the broker 4.
fn with_separate_controllers() -> Vec<Node> {
    let mut nodes = with_brokers(4, &[]);
    for node in &mut nodes[..3] {
        let listener = format!("listeners=CONTROLLER://127.0.0.1:{}", node.controller_port);
        node.add_settings(["process.roles=controller".to_owned(), listener]);
    }
    Node::launch_all(&mut nodes);
    nodes
}

#[test]
fn the_loss_of_all_brokers_beside_separate_controllers_pages() {
    let mut nodes = with_separate_controllers();
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    Cli(nodes[3].bootstrap()).create("orders", 1);
    nodes[3].kill();
    prometheus.raises("PartitionsWithoutLeader").advises("Start a broker");
    assert_eq!(prometheus.raises("BrokerFenced").label("broker"), "4");
    nodes[3].launch();
    prometheus.ends(&["PartitionsWithoutLeader", "BrokerFenced"]);
}

#[test]
fn the_loss_of_all_separate_controllers_pages() {
    let mut nodes = with_separate_controllers();
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    nodes[..3].iter_mut().for_each(Node::kill);
    prometheus.raises("NoActiveController").advises("Start controllers until a majority is running");
    Node::launch_all(&mut nodes[..2]);
    prometheus.ends(&["NoActiveController"]);
    assert_eq!(prometheus.raises("ControllerMissing").label("controller"), "3");
}

#[test]
fn a_lost_voter_is_reported_after_its_broker_was_replaced_and_unregistered() {
    let mut nodes = with_brokers(4, &["weir.balancer.lost.after.ms=2000"]);
    Node::launch_all(&mut nodes[..3]);
    let cli = Cli(nodes[0].bootstrap());
    let Some(prometheus) = Prometheus::watch([&nodes[0], &nodes[1], &nodes[3]]) else { return };
    cli.create("orders", 3);
    nodes[2].kill();
    prometheus.raises("HealingBlocked").advises("a missing broker").shows(
        &cli,
        ("cluster balancer", &[]),
        "add a broker",
    );
    nodes[3].launch();
    prometheus.ends(&["HealingBlocked", "ReplicasNotInSync"]);
    WAIT.until("it is unregistered", || cli.run("broker unregister 3").code == 0);
    prometheus.ends(&["BrokerFenced", "NodeDown"]);
    prometheus.raises("ControllerMissing").advises("start a new node with the same id and an empty disk");
    replace(&mut nodes[2]);
    prometheus.ends(&["ControllerMissing"]);
    LONG_WAIT.until("it has its vote", || {
        nodes[2].http("/readyz/in-sync").is_some_and(|(status, _)| status == 200)
    });
    nodes[1].stop();
    LONG_WAIT.until("the quorum survives another stop", || {
        cli.run("topic create later -r 1 --if-not-exists").code == 0
    });
}

#[test]
fn a_cluster_that_is_down_pages() {
    let (mut nodes, _) = cluster(1, &[]);
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    nodes[0].kill();
    prometheus.raises("NodeDown").advises("Restart it");
    prometheus.raises("ClusterDown");
    nodes[0].launch();
    prometheus.ends(&["ClusterDown", "NodeDown"]);
}

#[test]
fn damaged_records_page_until_they_are_given_up() {
    let (mut nodes, cli) = cluster(1, &[]);
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    cli.create("orders", 1);
    (0..3).for_each(|batch| cli.produce("orders", batch * 1000..batch * 1000 + 1000));
    assert!(shell(
        r#"printf XXXX | dd of="$(echo "$1"/orders-0/*0.log)" bs=1 seek=500 conv=notrunc status=none"#,
        &nodes[0].data()
    ));
    cli.run("partition verify");
    let alert = prometheus.raises("DamagedRecordsNotRepaired");
    alert.shows(&cli, ("partition verify", &[]), "orders");
    assert_listed_everywhere(&nodes[0], &["DamagedRecordsNotRepaired", "DiskDamagesRecords"]);
    assert_eq!(cli.run("cluster health").code, 1);
    alert.run(&cli, "partition discard-damaged", &[("TOPIC:PARTITION", "orders:0")]);
    prometheus.ends(&["DamagedRecordsNotRepaired"]);
    prometheus.raises("DiskDamagesRecords").advises("ends when the node restarts");
    nodes[0].stop();
    nodes[0].launch();
    prometheus.ends(&["DiskDamagesRecords"]);
}

#[test]
fn a_stray_log_is_reported_until_it_is_discarded() {
    let (mut nodes, cli) = cluster(1, &[]);
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    create_with_group(&cli, 1);
    nodes[0].stop();
    assert!(shell(r#"cp -r "$1/orders-0" "$1/orders-7""#, &nodes[0].data()));
    nodes[0].launch();
    let alert = prometheus.raises("StrayLogs");
    alert.shows(&cli, ("storage stray list", &[]), "orders-7");
    let strays = weir_json(&cli.0, "storage stray list");
    alert.run(&cli, "storage stray discard", &[("LOG", strays[0]["name"].as_str().unwrap())]);
    prometheus.ends(&["StrayLogs"]);
}

#[test]
fn a_failed_log_directory_is_reported_until_it_is_replaced() {
    let mut nodes = Node::unstarted(1, &SETTINGS);
    let second = nodes[0].dir.path().join("second");
    let dirs = format!("log.dirs={},{}", nodes[0].data().display(), second.display());
    nodes[0].add_settings([dirs]);
    nodes[0].launch();
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    nodes[0].stop();
    assert!(shell(r#"mv "$1" "$1.away" && touch "$1""#, &second));
    nodes[0].launch();
    let alert = prometheus.raises("LogDirectoryFailed");
    assert_eq!(Path::new(alert.label("logDirectory")), second);
    alert.advises("Repair or replace the disk, then restart").shows(
        &Cli(nodes[0].bootstrap()),
        ("cluster log-dirs", &[]),
        "offline",
    );
    assert!(shell(r#"rm "$1" && mv "$1.away" "$1""#, &second));
    nodes[0].stop();
    nodes[0].launch();
    prometheus.ends(&["LogDirectoryFailed"]);
}

#[test]
fn a_full_disk_pages_while_other_replicas_lead() {
    let mut nodes = with_brokers(3, &[]);
    let disk = Disk::mount(&nodes[2]);
    Node::launch_all(&mut nodes);
    let cli = Cli(nodes[0].bootstrap());
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    cli.run("topic create orders -p 3 -r 3 -c min.insync.replicas=2").out();
    shell(r#"head -c 100M /dev/zero > "$1/core" 2> /dev/null"#, &disk.0);
    let alert = prometheus.raises("DiskFull");
    alert.advises("remove other files").shows(&cli, ("cluster log-dirs", &[]), "orders");
    (0..3).for_each(|index| {
        WAIT.until("it is written", || cli.run(&format!("produce orders -p {index} --value x")).code == 0)
    });
    std::fs::remove_file(disk.0.join("core")).unwrap();
    prometheus.ends(&["DiskFull", "ReplicasNotInSync"]);
}

#[test]
fn a_disk_that_hangs_is_reported_by_its_node() {
    let mut nodes = with_brokers(4, &["weir.balancer.lost.after.ms=2000"]);
    let disk = Disk::mount(&nodes[3]);
    Node::launch_all(&mut nodes);
    let cli = Cli(nodes[0].bootstrap());
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    cli.run("topic create orders -p 4 -r 3").out();
    cli.produce("orders", 0..10);
    cli.run("topic create alone -p 4 -r 1").out();
    cli.produce("alone", 0..10);
    assert!(shell(r#"fsfreeze -f "$1""#, &disk.0));
    (0..4).for_each(|index| _ = cli.run(&format!("produce orders -p {index} --value x")));
    let alert = prometheus.raises("LogDirectoryStalled");
    alert.advises("Check the disk or the mount").shows(&cli, ("cluster log-dirs", &[]), "stalled");
    prometheus.raises("WritesRefused").advises("their disks respond");
    let has_left = |it: &serde_json::Value| !it["replicas"].as_array().unwrap().contains(&4.into());
    LONG_WAIT.until("it is healed", || {
        weir_json(&cli.0, "topic describe orders").as_array().unwrap().iter().all(has_left)
    });
    assert!(nodes[3].sample("weir_consumergroup_omitted_offsets").is_some(), "the node serves its metrics");
    assert!(shell(r#"fsfreeze -u "$1""#, &disk.0));
    prometheus.ends(&["LogDirectoryStalled", "WritesRefused"]);
}

#[test]
fn a_volume_that_cannot_grow_is_reported_until_the_next_attempt() {
    let mut nodes = Node::unstarted(1, &SETTINGS);
    let _disk = Disk::mount(&nodes[0]);
    nodes[0]
        .add_settings(["weir.storage.autoscaling.command=echo the quota is used up >&2; false".to_owned()]);
    nodes[0].launch();
    let cli = Cli(nodes[0].bootstrap());
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    assert!(shell(r#"head -c 65M /dev/zero > "$1/core""#, &nodes[0].data()));
    let alert = prometheus.raises("VolumeDoesNotGrow");
    alert.advises("Fix the cause").shows(&cli, ("storage autoscaling --history", &[]), "is used up");
    std::fs::remove_file(nodes[0].data().join("core")).unwrap();
    prometheus.ends(&["VolumeDoesNotGrow"]);
}

#[test]
fn a_stopped_group_is_reported_until_its_consumer_runs() {
    let (nodes, cli) = cluster(1, &[]);
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    create_with_group(&cli, 1);
    let alert = prometheus.raises("ConsumerBehind");
    assert_eq!([alert.label("consumergroup"), alert.label("topic")], ["billing", "orders"]);
    alert.advises("Start, fix or add consumers").shows(
        &cli,
        ("group lag", &[("GROUP", "billing")]),
        "has stopped",
    );
    cli.run("consume orders --group billing -e").out();
    prometheus.ends(&["ConsumerBehind"]);
}

#[test]
fn dead_letters_are_reported_until_they_are_dismissed() {
    let target = tempfile::tempdir().unwrap();
    let url = format!("file://{}", target.path().display());
    let (nodes, cli) = cluster(1, &[&format!("weir.delivery.allowed.destinations={url}")]);
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    cli.create("clicks", 1);
    for value in ["{}", "{}", "broken"] {
        cli.run(&format!("produce clicks --value {value}")).out();
    }
    cli.run(&format!(
        "delivery create clicks --topic clicks --to {url}/clicks --from earliest --interval 1s"
    ))
    .out();
    let alert = prometheus.raises("DeliveryHasDeadLetters");
    alert.shows(&cli, ("delivery describe", &[]), "dead letter");
    assert_listed_everywhere(&nodes[0], &["DeliveryHasDeadLetters"]);
    alert.run(&cli, "delivery dismiss", &[("DELIVERY", alert.label("delivery"))]);
    prometheus.ends(&["DeliveryHasDeadLetters"]);
}

#[test]
fn a_mirror_without_its_source_pages() {
    let mut source = Node::start(&[]);
    let (nodes, cli) = cluster(1, &[]);
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    create_with_group(&Cli(source.bootstrap()), 1);
    let file = nodes[0].dir.path().join("old.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", source.bootstrap())).unwrap();
    cli.run(&format!("mirror create --from {} --topics orders", file.display())).out();
    source.kill();
    prometheus.raises("MirrorSourceUnreachable").advises("Check the address");
    prometheus.raises("MirrorBehind").shows(&cli, ("mirror describe", &[]), &source.bootstrap());
    source.launch();
    prometheus.ends(&["MirrorSourceUnreachable", "MirrorBehind"]);
}

/// The job reads a topic that keeps one hour, every 75 seconds.
#[test]
fn a_rolling_restart_a_new_broker_a_deleted_topic_and_a_periodic_job_raise_no_critical_alert() {
    let mut nodes = with_brokers(4, &["offsets.topic.replication.factor=3", "min.insync.replicas=2"]);
    Node::launch_all(&mut nodes[..3]);
    let cli = Cli(Node::bootstrap_of(&nodes[..3]));
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    create_with_group(&cli, 3);
    cli.run("topic create clicks -p 3 -r 3 -c retention.ms=3600000").out();
    for round in 0..3 {
        let began = Instant::now();
        cli.run("consume clicks --group job --from earliest -e").out();
        cli.produce("clicks", 0..100);
        match round {
            0 => nodes[3].launch(),
            1 => _ = cli.run("topic delete orders").out(),
            _ => {
                for node in &mut nodes {
                    node.stop();
                    node.launch();
                    LONG_WAIT.until("it is in sync", || {
                        node.http("/readyz/in-sync").is_some_and(|(status, _)| status == 200)
                    });
                }
            }
        }
        LONG_WAIT.until("the job is due", || began.elapsed() > Duration::from_secs(75));
    }
    let critical = |state: &str| {
        prometheus.query(&format!(
            "max_over_time(ALERTS%7Bseverity%3D%22critical%22,alertstate%3D~%22{state}%22%7D%5B1h%5D)"
        ))
    };
    assert!(!critical("pending").is_empty(), "ClusterDown is pending until the first scrape");
    assert_eq!(critical("firing"), Vec::<serde_json::Value>::new());
}

#[test]
fn a_controller_without_a_broker_reports_its_full_and_its_hung_disk() {
    let mut nodes = with_separate_controllers();
    nodes[2].kill();
    std::fs::remove_dir_all(nodes[2].data()).unwrap();
    let disk = Disk::mount(&nodes[2]);
    nodes[2].launch();
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    let cli = Cli(nodes[3].bootstrap());
    assert!(shell(r#"fsfreeze -f "$1""#, &disk.0));
    cli.run("topic create first -r 1");
    assert_eq!(Path::new(prometheus.raises("LogDirectoryStalled").label("logDirectory")), disk.0);
    assert!(shell(r#"fsfreeze -u "$1""#, &disk.0));
    prometheus.ends(&["LogDirectoryStalled"]);
    shell(r#"head -c 100M /dev/zero > "$1/core" 2> /dev/null"#, &disk.0);
    // The metadata log allocates a few megabytes in advance. If it can compress the records, it finds that room again
    // after each failure.
    let random_name = || -> String {
        let keys = RandomState::new();
        (0..30_000).map(|index| char::from(b'a' + (keys.hash_one(index) % 26) as u8)).collect()
    };
    LONG_WAIT.until("the disk is full", || {
        for _ in 0..5 {
            let (user, client) = (random_name(), random_name());
            cli.run(&format!("quota set --user {user} --client-id {client} producer_byte_rate=1000")).out();
        }
        prometheus.names().contains(&"DiskFull".to_owned())
    });
    prometheus.raises("DiskFull").advises("remove other files");
    std::fs::remove_file(disk.0.join("core")).unwrap();
    prometheus.ends(&["DiskFull"]);
}

#[test]
fn a_group_that_never_commits_is_reported_once_records_wait_for_it() {
    let (nodes, cli) = cluster(1, &[]);
    let Some(prometheus) = Prometheus::watch(&nodes) else { return };
    cli.create("orders", 1);
    let consume = |commits: bool| {
        // kcat takes enable.auto.commit for a setting of topics, which has no effect.
        let setting = format!("enable.auto.offset.store={commits}");
        let words = ["-b", &cli.0, "-X", &setting, "-X", "auto.offset.reset=earliest", "-G", "own", "orders"];
        LoggedProcess::spawn("kcat", Command::new("kcat").args(words))
    };
    let silent = consume(false);
    LONG_WAIT.every_ms(1000).until("it is reported", || {
        cli.produce("orders", 0..1);
        prometheus.names().contains(&"ConsumerNeverCommits".to_owned())
    });
    let alert = prometheus.raises("ConsumerNeverCommits");
    assert_eq!([alert.label("consumergroup"), alert.label("severity")], ["own", "warning"]);
    alert.advises("enable.auto.commit=true").shows(&cli, ("group describe", &[("GROUP", "own")]), "orders");
    drop(silent);
    let _committing = consume(true);
    prometheus.ends(&["ConsumerNeverCommits"]);
}
