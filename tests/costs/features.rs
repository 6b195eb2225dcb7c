//! What a feature adds to the CPU time of a produce request. The nodes take turns, so noise affects them alike.
//!
//! Two identical nodes differ by about 3 %. Quotas add less than that, so their node is compared with itself.

use std::process::{Child, Command, Stdio};

use tests::process::{Node, runtimes, weir_binary};
use tests::wait::Wait;

use crate::costs::connection::Address;
use crate::costs::usage::{cpu_us, separate_cores, warm_pages};
use crate::costs::work::{Work, create_topic};
use crate::costs::{is_full, median, print_table, scaled};

const WORK: [(Work, usize); 2] = [(Work::ProduceSmall, 2000), (Work::ProduceLarge, 100)];
const BYTE_RATE: &str = "producer_byte_rate=100000000000";
const ROUNDS: usize = 41;
const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0.01")];

#[derive(Clone, Copy, PartialEq)]
enum Feature {
    None,
    Tls,
    /// With these limits.
    Quotas(&'static [&'static str]),
    Groups,
    ReadingGroups,
    Compaction,
}

const FEATURES: [(Feature, &str); 8] = [
    (Feature::None, "nothing"),
    (Feature::None, "nothing, on a second node"),
    (Feature::Tls, "TLS"),
    (Feature::Quotas(&[BYTE_RATE]), "a quota for bytes"),
    (Feature::Quotas(&[BYTE_RATE, "request_percentage=10000"]), "quotas for bytes and request time"),
    (Feature::Groups, "ten groups that read another topic"),
    (Feature::ReadingGroups, "ten groups that read these records"),
    (Feature::Compaction, "continuous compaction of these records"),
];

/// A node with one feature, and a step for each kind of work.
struct Setup {
    feature: Feature,
    node: Node,
    steps: [Box<dyn FnMut()>; 2],
    members: Vec<Child>,
}

impl Drop for Setup {
    fn drop(&mut self) {
        self.members.iter_mut().for_each(|member| _ = member.kill().and_then(|()| member.wait()));
    }
}

#[test]
#[ignore = "a measurement of the optimized binary: `make bench`"]
fn what_features_add() {
    if !runtimes::have("kcat") {
        return;
    }
    let mut setups = FEATURES.map(|(feature, _)| Setup::start(feature));
    if is_full() {
        separate_cores(setups.iter().map(|setup| setup.node.pid()));
    }
    let mut cells = FEATURES.map(|(_, name)| name.to_owned());
    for (kind, (_, steps)) in WORK.into_iter().enumerate() {
        let mut round = |number| setups.each_mut().map(|setup| setup.round(number, kind, scaled(steps)));
        let rounds: Vec<_> = (0..scaled(ROUNDS)).map(&mut round).collect();
        for (at, cell) in cells.iter_mut().enumerate() {
            let us = median(rounds.iter().map(|round| round[at].0).collect());
            let ratio =
                median(rounds.iter().map(|round| round[at].0 / round[at].1.unwrap_or(round[0].0)).collect());
            *cell += &format!(" | {us:.1} | {:+.0} %", (ratio - 1.0) * 100.0);
        }
    }
    print_table("enabled | CPU us to produce 100 bytes | added | 128 KB | added", &cells);
}

impl Setup {
    fn start(feature: Feature) -> Setup {
        let settings = ["group.initial.rebalance.delay.ms=0", "log.cleaner.backoff.ms=10"];
        let mut node =
            Node::unstarted(1, &settings[..1 + usize::from(feature == Feature::Compaction)]).remove(0);
        let authority = (feature == Feature::Tls).then(|| enable_tls(&mut node));
        node.launch();
        let address = Address(node.port, authority.as_deref());
        let configs = if feature == Feature::Compaction { &COMPACTED[..] } else { &[] };
        let steps = WORK.map(|(work, _)| work.prepare(address, configs));
        create_topic(address, "other", (1, 1), &[]);
        let mut setup = Setup { feature, node, steps, members: Vec::new() };
        match feature {
            Feature::Groups => setup.join_groups(&["other".to_owned()]),
            Feature::ReadingGroups => setup.join_groups(&WORK.map(|(work, _)| format!("{work:?}"))),
            _ => {}
        }
        setup
    }

    fn join_groups(&mut self, topics: &[String]) {
        let groups = if is_full() { 10 } else { 1 };
        for group in 0..groups {
            let mut kcat = Command::new("kcat");
            kcat.args(["-q", "-b", &self.node.bootstrap(), "-G", &format!("group-{group}")]).args(topics);
            self.members.push(kcat.stdout(Stdio::null()).spawn().unwrap());
        }
        let stable =
            || String::from_utf8_lossy(&self.node.weir(&["group", "list"]).stdout).matches("Stable").count();
        Wait::up_to(std::time::Duration::from_secs(30))
            .every_ms(100)
            .until("the groups are stable", || stable() == groups);
    }

    /// The CPU time of a step with the feature, and without it if it can be turned off.
    fn round(&mut self, number: usize, kind: usize, steps: usize) -> (f64, Option<f64>) {
        let Feature::Quotas(limits) = self.feature else { return (self.measure(kind, steps), None) };
        let names: Vec<&str> = limits.iter().map(|limit| limit.split_once('=').unwrap().0).collect();
        let mut measure_after = |command: &str, arguments: &[&str]| {
            let output = self.node.weir(&[&["quota", command, "--user-default"], arguments].concat());
            assert!(output.status.success(), "{output:?}");
            // The broker applies the change a moment after the controller.
            std::thread::sleep(std::time::Duration::from_millis(30));
            self.measure(kind, steps)
        };
        if number.is_multiple_of(2) {
            (measure_after("set", limits), Some(measure_after("delete", &names)))
        } else {
            let without = measure_after("delete", &names);
            (measure_after("set", limits), Some(without))
        }
    }

    /// The CPU time of a step, including the work that it causes later.
    fn measure(&mut self, kind: usize, steps: usize) -> f64 {
        let pids = [self.node.pid()];
        warm_pages(32 << 20);
        let before = cpu_us(&pids);
        (0..steps).for_each(|_| self.steps[kind]());
        std::thread::sleep(std::time::Duration::from_millis(30));
        (cpu_us(&pids) - before) / steps as f64
    }
}

/// Returns the path of the authority's certificate.
fn enable_tls(node: &mut Node) -> std::path::PathBuf {
    let dir = node.dir.path().join("tls");
    let mut init = Command::new(weir_binary());
    init.args(["security", "init", "--node", "1@127.0.0.1"]).arg(&dir);
    runtimes::run(init, b"");
    node.add_settings([
        "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT".to_owned(),
        "inter.broker.listener.name=PLAINTEXT".to_owned(),
        "ssl.keystore.type=PEM".to_owned(),
        format!("ssl.keystore.location={}", dir.join("node-1.pem").display()),
    ]);
    dir.join("authority.pem")
}
