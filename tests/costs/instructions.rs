//! Counts the instructions of a step with callgrind.

use std::process::Command;

use tests::process::{Node, runtimes};

use crate::connection::Address;
use crate::work::Work;
use crate::{is_full, print_table, start_with};

const STEPS: usize = 500;
/// A function without I/O waits, whose count does not depend on timing; and its limit for one step.
type Part = (&'static str, f64);
const VALIDATE: &str = "validate_for_append";
const APPEND: &str = "Log>::append";
const READ: &str = "Log>::read";
/// The work, the limit of the whole process that `make bench` accepts, and the parts. The limits are for x86-64.
const LIMITS: [(Work, f64, &[Part]); 3] = [
    (Work::ProduceSmall, 28_000.0, &[(VALIDATE, 1500.0), (APPEND, 1500.0)]),
    (Work::ProduceLarge, 210_000.0, &[(VALIDATE, 100_000.0), (APPEND, 2000.0)]),
    (Work::Deliver, 60_000.0, &[(READ, 250.0)]),
];

#[test]
fn instructions_stay_within_their_limits() {
    if cfg!(not(target_arch = "x86_64")) || !runtimes::have("valgrind") {
        return;
    }
    let (node, mut rows, mut exceeded) = (start(), Vec::new(), Vec::new());
    for (work, limit, parts) in LIMITS {
        let mut step = work.prepare(Address(node.port, None), &[]);
        // Background tasks and pauses of inline disk jobs only ever add to the total.
        let profiles = (0..if is_full() { 5 } else { 1 }).map(|_| Profile::of(&node, &mut step));
        let profile = profiles.min_by(|a, b| a.total().total_cmp(&b.total())).unwrap();
        rows.push(format!("{} | all | {:.0} | {limit}", work.name(), profile.total()));
        exceeded.extend((is_full() && profile.total() > limit).then_some((work, "all")));
        for (function, limit) in parts {
            rows.push(format!(" | `{function}` | {:.0} | {limit}", profile.within(function)));
            exceeded.extend((profile.within(function) > *limit).then_some((work, *function)));
        }
    }
    print_table("step | part | instructions | limit", &rows);
    assert_eq!(exceeded, []);
}

/// Starts a node under callgrind.
fn start() -> Node {
    start_with(|node| {
        let (binary, dir) = (node.binary.display(), node.dir.path().display());
        let options = "--tool=callgrind --instr-atstart=no --compress-strings=no --compress-pos=no";
        format!(
            "valgrind {options} --vgdb-prefix='{dir}/vgdb' --callgrind-out-file='{dir}/profile' '{binary}'"
        )
    })
}

/// The output of callgrind for `STEPS` steps.
struct Profile(String);

impl Profile {
    fn of(node: &Node, mut step: impl FnMut()) -> Profile {
        let control = |words: &[&str]| {
            let mut vgdb = Command::new("vgdb");
            vgdb.arg(format!("--vgdb-prefix={}/vgdb", node.dir.path().display())).args(words);
            runtimes::run(vgdb, b"");
        };
        control(&["instrumentation", "on"]);
        // The first steps are slow while valgrind translates the code, so the node avoids inline disk jobs for a second.
        step();
        std::thread::sleep(std::time::Duration::from_millis(1100));
        control(&["zero"]);
        (0..STEPS).for_each(|_| step());
        control(&["dump"]);
        let mut files = std::fs::read_dir(node.dir.path()).unwrap().map(|file| file.unwrap().path());
        let path =
            files.find(|path| path.extension().is_some() && path.file_stem().unwrap() == "profile").unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::remove_file(path).unwrap();
        Profile(text)
    }

    fn total(&self) -> f64 {
        let total = self.0.lines().find_map(|line| line.strip_prefix("totals:")).unwrap();
        total.trim().parse::<f64>().unwrap() / STEPS as f64
    }

    /// The instructions in calls of the function whose name ends with `function`.
    fn within(&self, function: &str) -> f64 {
        let lines: Vec<&str> = self.0.lines().collect();
        let calls =
            lines.windows(3).filter(|call| call[0].starts_with("cfn=") && call[0].ends_with(function));
        let sum: f64 = calls.map(|call| call[2].split(' ').nth(1).unwrap().parse::<f64>().unwrap()).sum();
        assert!(sum > 0.0, "{function} was renamed or inlined");
        sum / STEPS as f64
    }
}
