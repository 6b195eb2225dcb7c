//! Runs the programs of `clients.md` against the secured node that the page starts.

use std::path::Path;
use std::process::Command;

use tests::process::{root, runtimes};

use super::page;
use super::shell::Shell;

struct Example {
    /// The language of its code block.
    language: &'static str,
    /// The name of its client in `tests/runtimes.sh`.
    client: &'static str,
    file: &'static str,
    command: &'static str,
    output: &'static str,
}

const EXAMPLES: [Example; 4] = [
    Example {
        language: "java",
        client: "java",
        file: "Example.java",
        command: r#""$runtimes" java "$SESSION/Example.java""#,
        output: "hello from Java\n",
    },
    Example {
        language: "python",
        client: "librdkafka",
        file: "example.py",
        command: r#""$runtimes" python "$SESSION/example.py""#,
        output: "hello from Python\n",
    },
    Example {
        language: "go",
        client: "franz-go",
        file: "main.go",
        command: r#""$SESSION/example""#,
        output: "hello from Go\n",
    },
    Example {
        language: "js",
        client: "kafkajs",
        file: "example.js",
        command: r#"NODE_PATH=$cache/clients/javascript/node_modules node "$SESSION/example.js""#,
        output: "hello from Node.js\n",
    },
];

/// Builds `main.go` with the modules of `tests/clients/go`. It runs outside the session, because Go may download them.
fn build_go(dir: &Path) {
    for file in ["go.mod", "go.sum"] {
        std::fs::copy(root().join("tests/clients/go").join(file), dir.join(file)).unwrap();
    }
    let toolchain = runtimes::run(Command::new(root().join("tests/go.sh")), b"");
    let mut go = Command::new(Path::new(toolchain.trim()).join("go"));
    go.args(["build", "-o", "example", "main.go"]).current_dir(dir);
    runtimes::run(go, b"");
}

#[test]
fn each_client_example_reads_its_record_from_a_secured_node() {
    let Some(mut shell) = Shell::start() else { return };
    let blocks = page::blocks("clients.md");
    let steps = page::steps("clients.md");
    let (clean_up, set_up) = steps.split_last().unwrap();
    for step in set_up {
        shell.check(step);
    }
    shell.run(&format!("runtimes='{}'", root().join("tests/runtimes.sh").display()));
    shell.run("cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}");

    for example in EXAMPLES.iter().filter(|example| runtimes::have(example.client)) {
        let block = blocks.iter().find(|block| block.language == example.language).unwrap();
        std::fs::write(shell.dir().join(example.file), &block.text).unwrap();
        if example.language == "go" {
            build_go(shell.dir());
        }
        assert_eq!(shell.run(example.command), example.output);
    }
    shell.check(clean_up);
}

#[test]
fn java_go_and_node_start_an_ephemeral_node() {
    let Some(mut shell) = Shell::start() else { return };
    let blocks = page::blocks("testing.md");
    shell.run("runtimes=$REPOSITORY/tests/runtimes.sh");
    for example in EXAMPLES.iter().filter(|it| it.language != "python" && runtimes::have(it.client)) {
        let block = blocks.iter().find(|block| block.language == example.language).unwrap();
        std::fs::write(shell.dir().join(example.file), &block.text).unwrap();
        if example.language == "go" {
            build_go(shell.dir());
        }
        let address: std::net::SocketAddr = shell.run(example.command).trim().parse().unwrap();
        assert!(address.ip().is_loopback());
        shell.run("test -z \"$(pgrep -x weir)\"");
    }
}
