//! Another program fills the disk of a node, with its real metadata store. The node keeps running, and resumes.

use std::io::Write as _;

use tests::command::{Cli, weir};
use tests::process::{CLUSTER_ID, Node};
use tests::wait::LONG_WAIT;

use super::disk::{Disk, directory};

const WAITS: &str = "the disk of the metadata log is full";

#[test]
fn a_node_on_a_full_disk_serves_reads_and_resumes_when_there_is_space() {
    let dir = directory();
    let disk = match Disk::new(dir.path(), "full") {
        Ok(disk) => disk,
        Err(why) => return super::skipped("full disks", &why),
    };
    let mut node = Node::start(&[CLUSTER_ID, &format!("log.dirs={}/data", disk.path().display())]);
    let cli = Cli(node.bootstrap());
    let count = || cli.consume("t --from earliest -e").len();
    cli.create("t", 1);
    cli.produce("t", 0..100);
    node.kill();
    disk.fill(0);
    node.launch();
    assert_eq!(count(), 100, "the ballast is enough for a start");
    let fill = || {
        let _ = std::fs::remove_file(disk.path().join("data/.ballast"));
        let mut file =
            std::fs::File::options().append(true).open(disk.path().join("filler")).expect("it exists");
        while file.write_all(&[0; 4096]).is_ok() {}
    };
    // The store has allocated some space ahead, which large settings use up.
    let mut changes = 0;
    LONG_WAIT.every_ms(1).until("the controller waits", || {
        changes += 1;
        fill();
        let replicas = vec![format!("{changes}:100000000"); 2000].join(",");
        let settings =
            ["leader", "follower"].map(|role| format!("{role}.replication.throttled.replicas={replicas}"));
        let _ = weir(&cli.0, &format!("config set topic t {} --timeout 2", settings.join(" ")));
        node.log().contains(WAITS)
    });
    assert_eq!(count(), 100);
    disk.make_room();
    cli.create("later", 1);
    cli.produce("t", 100..200);

    node.kill();
    disk.fill(0);
    fill();
    let (log, waits) = (node.dir.path().join("log"), node.log().matches(WAITS).count());
    std::thread::scope(|scope| {
        scope.spawn(|| node.launch());
        let text = || std::fs::read_to_string(&log).expect("the node has a log");
        LONG_WAIT.until("the start waits", || text().matches(WAITS).count() > waits);
        disk.make_room();
    });
    assert_eq!(count(), 200);
    cli.produce("later", 0..2);
}
