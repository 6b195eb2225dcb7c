//! Installs, upgrades, rolls back, scales and disrupts the chart on a real Kubernetes cluster while clients produce and
//! consume. The clients' results are then checked against the log. See `README.md`.

mod machines;
mod scaling;
mod steps;

use std::io::Write as _;
use std::process::Command;
use std::time::{Duration, Instant};

use machines::{Machines, WAIT, script};
use tests::history::{self, Event};
use tests::load::{self, Load};
use tests::process::{root, runtimes, weir_binary};

pub(crate) const BOOTSTRAP: &str =
    "weir-broker-100.weir-nodes:9092,weir-broker-101.weir-nodes:9092,weir-broker-102.weir-nodes:9092";
const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;
const READ_WITHIN: Duration = Duration::from_secs(60);
/// Producers give up a record after a minute.
const STOPPED_WITHIN: Duration = Duration::from_secs(80);

type Step = fn(&Machines);

/// What happens to the release, in this order: later steps find what earlier ones have left.
const STEPS: &[(&str, Step)] = &[
    ("an upgrade with Helm 4", steps::upgrade),
    ("a roll back with Helm 3", steps::roll_back),
    ("a release that does not start", steps::bad_release),
    ("five brokers instead of three", steps::more_brokers),
    ("three brokers, which are too few for a topic", steps::too_few_brokers),
    ("three brokers again", steps::fewer_brokers),
    ("a reboot through the API of MSK", steps::reboot),
    ("a machine is drained", steps::drained_machine),
    ("a machine loses its power", steps::power_loss),
    ("a machine is cut off", steps::cut_off),
    ("volumes fill up", steps::full_volumes),
    ("larger volumes than the quota allows", steps::quota),
];

const SCALING_STEPS: &[(&str, Step)] = &[
    ("more load adds a broker", scaling::grow),
    ("an upgrade gets stuck", scaling::stuck_upgrade),
    ("a broker cannot be scheduled", scaling::unschedulable_broker),
    ("less load removes a broker", scaling::shrink),
];

/// Past the harness of tests, which keeps what passes to itself.
fn say(text: &str) {
    std::io::stderr().write_all(format!("{text}\n").as_bytes()).ok();
}

#[test]
#[ignore = "`make k8s`: needs root, and a Kubernetes that is fetched or built first"]
fn a_release_survives_upgrades_and_disruptions_on_kubernetes() {
    let machines = Machines::start();
    let mut load = run_under_load(&machines, &["image.tag=one"], STEPS);
    steps::small_release(&machines);
    steps::storage_policy(&machines);
    check(&machines, &mut load);
}

#[test]
#[ignore = "`make k8s SCENARIO=from_git`"]
fn a_release_from_git_grows_and_shrinks_on_kubernetes() {
    run_script(&Machines::with_dns_seconds(30), "git.sh", &[]);
}

#[test]
#[ignore = "`make k8s SCENARIO=secured`"]
fn a_release_is_secured_on_kubernetes() {
    run_script(&Machines::start(), "secured.sh", &[]);
}

#[test]
#[ignore = "`make k8s SCENARIO=recovers`"]
fn a_release_recovers_from_disasters_on_kubernetes() {
    run_script(&Machines::start(), "recovery.sh", &[]);
}

#[test]
#[ignore = "`make k8s SCENARIO=previous`"]
fn a_release_of_the_previous_chart_upgrades_and_rolls_back_on_kubernetes() {
    let old = package(
        &std::env::var("RELEASED_WEIR").expect("RELEASED_WEIR names the binary of 0.3.0"),
        "target/package-0.3",
    );
    for tool in ["helm", "argo"] {
        let machines = Machines::start();
        machines.run(&["image", &old, "old"]);
        run_script(&machines, "released.sh", &[tool]);
    }
}

/// A scenario in Bash, which prints its steps.
fn run_script(machines: &Machines, name: &str, args: &[&str]) {
    machines.run(&["image", &image(), "one"]);
    let status = Command::new(root().join("tests/k8s").join(name)).args(args).status().unwrap();
    assert!(status.success(), "{name} {args:?}");
}

#[test]
#[ignore = "`make k8s SCENARIO=scales`"]
fn a_release_scales_and_heals_itself_on_kubernetes() {
    let machines = Machines::start();
    check(&machines, &mut run_under_load(&machines, scaling::VALUES, SCALING_STEPS));
}

/// Installs a release with `values`, starts the clients and takes the steps. The clients keep running.
fn run_under_load(machines: &Machines, values: &[&str], scenario: &[(&str, Step)]) -> Load {
    let begun = Instant::now();
    steps::install(machines, values);
    say(&format!("installed and tested after {:.0} s", begun.elapsed().as_secs_f64()));
    machines.weir(&["topic", "create", TOPIC, "--partitions", &PARTITIONS.to_string()]);
    let client = script();
    let load = Load::start(&[client.to_str().unwrap(), "client"], BOOTSTRAP, TOPIC, PARTITIONS, "consumer");
    WAIT.until("clients write and read", || {
        load.is_acknowledged_since(begun, PARTITIONS) && !load.polled().is_empty()
    });
    for (what, step) in scenario {
        let from = Instant::now();
        step(machines);
        let healed = Instant::now();
        WAIT.until("every partition takes records", || load.is_acknowledged_since(healed, PARTITIONS));
        WAIT.until("all replicas are in sync", || steps::lacks_nothing(machines));
        let (took, silence) = (from.elapsed(), load::silence(&load.said(), from, Instant::now()));
        say(&format!("{what}: {:.0} s; silence {:.1} s", took.as_secs_f64(), silence.as_secs_f64()));
    }
    load
}

/// Nothing is lost, nothing is there twice, and no producer was refused for good.
fn check(machines: &Machines, load: &mut Load) {
    assert_eq!(load.ended(), 0, "a client has ended by itself");
    assert!(load.stop_producing(STOPPED_WITHIN), "a producer does not stop");
    let logs = load::read_logs(|args| machines.kcat(args, b""), TOPIC, PARTITIONS);
    load.await_readers(&logs, READ_WITHIN);
    assert_eq!(load.end(READ_WITHIN), Vec::<String>::new());
    let events: Vec<Event> = load.said().events.iter().map(|(_, event)| event.clone()).collect();
    let failed: Vec<&Event> = events.iter().filter(|event| matches!(event, Event::Failed { .. })).collect();
    let anomalies = history::check(&events, &logs);
    say(&format!("{} events, {} records", events.len(), logs.values().map(Vec::len).sum::<usize>()));
    if !anomalies.is_empty() || !failed.is_empty() {
        let kept = root().join("target/k8s");
        std::fs::create_dir_all(&kept).unwrap();
        let notes: Vec<String> = load.said().notes.iter().map(|(_, note)| note.clone()).collect();
        std::fs::write(kept.join("notes"), notes.join("\n")).unwrap();
        let logs = machines.try_run(&[
            "kubectl",
            "logs",
            "-l",
            "app.kubernetes.io/name=weir",
            "--tail",
            "2000",
            "--prefix",
        ]);
        std::fs::write(kept.join("logs"), logs.unwrap_or_else(|why| why)).unwrap();
        panic!("{failed:#?} {anomalies:#?}; logs are kept in {}", kept.display());
    }
}

/// The archive in `K8S_IMAGE`, or the image of `make package` for the binary that was built last.
fn image() -> String {
    std::env::var("K8S_IMAGE").unwrap_or_else(|_| package(weir_binary().to_str().unwrap(), "target/package"))
}

/// Returns the archive of the image.
fn package(binary: &str, dir: &str) -> String {
    let mut package = Command::new(root().join("tools/package/package.sh"));
    package.arg(root().join(dir)).env("WEIR_BINARY", binary);
    let output = runtimes::run(package, b"");
    output.lines().find(|file| file.ends_with(".oci.tar")).unwrap().to_owned()
}
