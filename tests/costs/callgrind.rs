//! Runs nodes under callgrind, and reads its profiles.

use std::process::Command;

use tests::process::{CLUSTER_ID, Node, runtimes};

use crate::costs::wrap_binary;

pub const STEPS: usize = 500;

/// Starts a cluster under callgrind.
pub fn start(nodes: u32) -> Vec<Node> {
    let mut nodes = Node::unstarted(nodes, &[CLUSTER_ID]);
    for node in &mut nodes {
        let (binary, dir) = (node.binary.display(), node.dir.path().display());
        let command = format!(
            "valgrind --tool=callgrind --instr-atstart=no --compress-strings=no --compress-pos=no \
             --vgdb-prefix='{dir}/vgdb' --callgrind-out-file='{dir}/profile' '{binary}'"
        );
        wrap_binary(node, &command);
        // Valgrind needs many CPU seconds for a start, and other tests share the cores.
        node.start_timeout *= 4;
    }
    Node::launch_all(&mut nodes);
    nodes
}

/// The output of callgrind for `STEPS` steps on all nodes.
pub struct Profile(String);

impl Profile {
    pub fn of(nodes: &[Node], mut step: impl FnMut()) -> Profile {
        let control = |words: &[&str]| {
            for node in nodes {
                let mut vgdb = Command::new("vgdb");
                vgdb.arg(format!("--vgdb-prefix={}/vgdb", node.dir.path().display())).args(words);
                runtimes::run(vgdb, b"");
            }
        };
        control(&["instrumentation", "on"]);
        // The first steps are slow while valgrind translates the code, so the node avoids inline disk jobs for a second.
        step();
        std::thread::sleep(std::time::Duration::from_millis(1100));
        control(&["zero"]);
        (0..STEPS).for_each(|_| step());
        control(&["dump"]);
        Profile(nodes.iter().map(take_dump).collect())
    }

    /// The instructions of one step.
    pub fn total(&self) -> f64 {
        let totals = self.0.lines().filter_map(|line| line.strip_prefix("totals:"));
        totals.map(|total| total.trim().parse::<f64>().unwrap()).sum::<f64>() / STEPS as f64
    }

    /// The instructions of one step in calls of the function whose name ends with `function`.
    pub fn within(&self, function: &str) -> f64 {
        let calls = self.calls().filter(|call| call.function.ends_with(function));
        let sum: u64 = calls.map(|call| call.instructions).sum();
        assert!(sum > 0, "{function} was renamed or inlined");
        sum as f64 / STEPS as f64
    }

    fn calls(&self) -> impl Iterator<Item = Calls<'_>> {
        let mut lines = self.0.lines();
        std::iter::from_fn(move || {
            let function = lines.find_map(|line| line.strip_prefix("cfn="))?;
            Some(Calls { function, instructions: lines.nth(1)?.split(' ').nth(1)?.parse().unwrap() })
        })
    }
}

/// The calls of a function from one place.
struct Calls<'a> {
    function: &'a str,
    instructions: u64,
}

fn take_dump(node: &Node) -> String {
    let mut files = std::fs::read_dir(node.dir.path()).unwrap().map(|file| file.unwrap().path());
    let path =
        files.find(|path| path.extension().is_some() && path.file_stem().unwrap() == "profile").unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::remove_file(path).unwrap();
    text
}
