//! Tests what a drill finds, what ordinary users can do to a pair, and a primary without a quorum.

use std::process::Command;

use tests::process::{free_port, runtimes};

use super::*;

const OPERATOR: [&str; 2] =
    ["--cluster --operation Alter --operation DescribeConfigs", "--topic * --operation Read"];

const LOGIN: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=ann\nsasl.password=a-long-secret";

/// A cluster with the user `ann`, and a second listener for it.
fn with_passwords(id: &str, port: u16) -> Site {
    let mut node =
        Node::unstarted(1, &[&[format!("cluster.id={id}").as_str()][..], &SMALL].concat()).remove(0);
    let (open, controller) = (node.bootstrap(), node.controller_port);
    node.add_settings([
        format!("listeners=PLAINTEXT://{open},SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
        "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
    ]);
    node.launch();
    let site = Site { cli: Cli(node.bootstrap()), node };
    runtimes::run(site.cli.command("user set ann --password-file -"), b"a-long-secret");
    site
}

/// A pair in which the user `ann` has these permissions.
fn with_user(grants: &[&str]) -> ([Site; 2], [impl Fn(&str) -> tests::kafka::CommandOutput; 2]) {
    let ports = [free_port(), free_port()];
    let sites = [with_passwords("east", ports[0]), with_passwords("west", ports[1])];
    let [east, west] = &sites;
    east.cli.create("t", 1);
    east.cli.produce("t", 0..10);
    for grant in grants {
        east.run(&format!("acl add --allow-principal User:ann {grant}"));
    }
    let (link, user) =
        (east.node.dir.path().join("link.properties"), east.node.dir.path().join("ann.properties"));
    std::fs::write(&link, format!("bootstrap.servers={}", east.cli.0)).unwrap();
    std::fs::write(&user, LOGIN).unwrap();
    west.run(&format!("mirror create dr --standby --from {}", link.display()));
    west.cli.await_rows("topic offsets t", &["offsets"], &json!([[5], [5]]));
    west.await_text("acl list", "User:ann", true);
    let as_user = ports.map(|port| {
        let options = format!("--command-config {}", user.display());
        move |line: &str| tests::command::weir(&format!("127.0.0.1:{port}"), &format!("{options} {line}"))
    });
    (sites, as_user)
}

#[test]
fn the_documented_permissions_suffice_for_a_switchover_and_a_failover() {
    let manual = include_str!("../../../../docs/guides/standby.md").replace('\n', " ");
    assert!(
        manual.contains("need ALTER and DESCRIBE_CONFIGS on the cluster")
            && manual.contains("READ on the topics")
    );
    let ([_east, mut west], [in_east, in_west]) = with_user(&OPERATOR);
    in_west("mirror switchover dr --execute").out();
    west.node.kill();
    in_east("mirror failover dr --execute").out();
}

#[test]
fn a_team_cannot_attach_its_topic_to_a_mirror_or_read_in_a_former_primary() {
    let ([east, west], [in_east, _]) = with_user(&["--topic t --resource-pattern-type prefixed"]);
    for line in ["topic create t2 -c weir.mirror=other", "config set topic t weir.mirror=other"] {
        let refused = in_east(line);
        assert!(refused.err.contains("DESCRIBE_CONFIGS on the cluster"), "{refused:?}");
    }
    east.cli.assert_fails("topic create t2 -c weir.mirror=dr", "in a pair");
    let read = "consume t -f earliest -n 1 --timeout 2";
    in_east(read).out();
    west.run("mirror failover dr --force --execute");
    east.await_text("mirror describe dr", "deposed", true);
    assert_eq!(in_east(read).out, "");
    east.run("consume t -f earliest -n 1");
}

#[test]
fn a_drill_compares_inherited_settings_and_listeners() {
    let [east, west] = mirrored("--standby", &[]);
    west.await_ready();
    let mut node = east.node;
    let listeners = format!("PLAINTEXT://{},APPS://127.0.0.1:{}", node.bootstrap(), free_port());
    node.stop();
    node.add_settings([
        format!("listeners={listeners},CONTROLLER://127.0.0.1:{}", node.controller_port),
        format!("advertised.listeners={listeners}"),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
        "log.flush.interval.messages=1".to_owned(),
    ]);
    node.launch();
    west.await_text("mirror drill dr", "the listener APPS exists only at the primary", true);
    west.await_text("mirror drill dr", "flush.messages of topic t is 1 at the primary", true);
    WAIT.until("only the settings differ", || west.failed_checks("--max-loss 1m") == ["settings"]);
    assert!(west.failed_checks("--accept-differences").is_empty());
    west.cli.assert_fails("mirror switchover dr --execute", "APPS");
}

#[test]
fn a_primary_without_a_quorum_counts_as_lost_and_refers_its_clients() {
    if !runtimes::have("kcat") {
        return;
    }
    let mut east = Node::cluster(3, &["cluster.id=east", SMALL[0]]);
    let west = Node::cluster(1, &["cluster.id=west", SMALL[0]]).remove(0);
    let (survivor, standby) = (Cli(east[0].bootstrap()), Cli(west.bootstrap()));
    survivor.create("t", 3);
    survivor.produce("t", 0..10);
    let file = west.dir.path().join("link.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", Node::bootstrap_of(&east))).unwrap();
    standby.run(&format!("mirror create dr --standby --from {}", file.display())).out();
    standby.await_rows("topic offsets t", &["offsets"], &json!([[5], [5]]));
    standby.assert_fails("mirror failover dr", "the primary is still running");
    east[1..].iter_mut().for_each(Node::kill);
    // The survivor may be the active controller, which gives up that role only after its time-out.
    WAIT.until("the primary has noticed the loss", || {
        !standby.run("mirror failover dr").err.contains("still running")
    });
    let promoted = standby.run("mirror failover dr --execute");
    assert!(promoted.code == 0 && promoted.err.contains("kafka-python"), "{promoted:?}");
    WAIT.until("the survivor names the new primary", || {
        let mut list = Command::new("kcat");
        list.args(["-b", &survivor.0, "-L"]);
        let listed = runtimes::output(list, b"").out;
        ensure(listed.contains(&format!("at {}", standby.0)), listed)
    });
}

#[test]
fn the_link_back_uses_a_listener_with_the_protocol_of_the_link() {
    let ports = [free_port(), free_port()];
    let [east, west] = [with_passwords("east", ports[0]), with_passwords("west", ports[1])];
    east.run("acl add --allow-principal User:ann --cluster --operation All");
    let link = east.node.dir.path().join("link.properties");
    std::fs::write(&link, format!("bootstrap.servers=127.0.0.1:{}\n{LOGIN}", ports[0])).unwrap();
    west.run(&format!("mirror create dr --standby --from {}", link.display()));
    east.await_text("config describe mirror dr", &format!("127.0.0.1:{}", ports[1]), true);
}
