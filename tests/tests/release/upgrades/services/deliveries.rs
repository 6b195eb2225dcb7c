//! Two deliveries in an archive. The archive lacks their output, so a test sees every record that they repeat.
//!
//! - `plain` has delivered two records of the topic `avro`, and has one dead letter.
//! - `staged` has delivered two records of the topic `json`. For a third, it has an open plan and the result of its
//!   transform.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tests::process::free_port;
use tests::wait::WAIT;

use super::{Cluster, TIERED};

/// The URL is relative to the node's working directory, so the stored definitions are valid in every test run.
pub(super) const LAKE: &str = "file:///proc/self/cwd/lake";
const NAMES: [&str; 2] = ["plain", "staged"];

/// A transform that replaces each value with its own number.
#[derive(Clone, Copy, Debug)]
pub(super) enum Function {
    /// It runs while the archive is written. Later nodes do not allow its URL, so they never call its former port.
    Archived = 100,
    Current = 200,
}

impl Function {
    /// Returns its URL.
    pub(super) fn serve(self) -> String {
        let listener = TcpListener::bind(("127.0.0.1", free_port())).unwrap();
        let url = format!("http://{}/{self:?}", listener.local_addr().unwrap());
        std::thread::spawn(move || listener.incoming().flatten().for_each(|it| drop(self.respond(&it))));
        url
    }

    fn respond(self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_read_timeout(Some(WAIT.timeout))?;
        let mut input = BufReader::new(stream);
        let head: Vec<String> =
            input.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let length =
            head.iter().find_map(|it| it.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let event: Value = serde_json::from_reader(input.take(length.unwrap_or(0))).unwrap_or_default();
        // {"n":100} and {"n":200} in Base64.
        let data = match self {
            Function::Archived => "eyJuIjoxMDB9",
            Function::Current => "eyJuIjoyMDB9",
        };
        let result = |record: &Value| json!({"recordId": record["recordId"], "result": "Ok", "data": data});
        let records: Value = event["records"].as_array().into_iter().flatten().map(result).collect();
        let body = json!({"records": records}).to_string();
        write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    }
}

pub(super) fn fill(cluster: &Cluster) {
    let create =
        |name: &str| format!("delivery create {name} --to {LAKE}/{name} --from earliest --interval 1s");
    cluster.run(&format!("topic create plain.dead-letters -p 1 -c {TIERED}"));
    cluster.run_with_input("produce avro", "neither Avro nor JSON\n");
    cluster.run(&format!("{} --topic avro", create("plain")));
    run_with_transform(cluster, &format!("{} --topic json", create("staged")));
    assert_delivers(cluster, "plain", 3, &[1, 2]);
    assert_delivers(cluster, "staged", 2, &[Function::Archived as u64; 2]);

    // A file in place of the directory makes the next batch fail after its plan is committed.
    std::fs::remove_dir_all(output_dir(cluster, "staged")).unwrap();
    std::fs::write(output_dir(cluster, "staged"), "").unwrap();
    cluster.run_with_input("produce json --encode", "{\"n\":3}\n");
    WAIT.until_value("the batch fails", || status(cluster, "staged"), |it| it["state"] != "running");
}

fn run_with_transform(cluster: &Cluster, line: &str) {
    let line = format!("{line} --transform function+{} --secret transform.token=@-", cluster.function_url);
    cluster.run_with_input(&line, "fake-token");
}

fn status(cluster: &Cluster, name: &str) -> Value {
    cluster.rows(&format!("delivery describe {name}")).remove(0)
}

pub(super) fn describe(cluster: &Cluster) -> Value {
    let describe = |name: &str| {
        let offset = WAIT.until("the offsets are loaded", || {
            cluster.node.committed_offset(&format!("weir.delivery.{name}"))
        });
        let status = status(cluster, name);
        json!({"offset": offset, "owner": status["owner"], "settings": status["settings"], "secrets": status["secrets"]})
    };
    NAMES.into_iter().map(|name| (name, describe(name))).collect()
}

/// The open batch has the stored result of the transform.
pub(super) fn check_opened(cluster: &Cluster) {
    run_with_transform(cluster, "delivery alter staged");
    check_progress(cluster, Function::Archived);
}

/// A restore pauses the deliveries and drops the open plan, so the function is called again.
pub(super) fn check_restored(cluster: &Cluster) {
    run_with_transform(cluster, "delivery alter staged");
    for name in NAMES {
        WAIT.until_value("it is paused", || status(cluster, name), |it| it["state"] == "paused");
        cluster.run(&format!("delivery resume {name}"));
    }
    check_progress(cluster, Function::Current);
}

fn check_progress(cluster: &Cluster, of_open_batch: Function) {
    for topic in ["avro", "json"] {
        cluster.run_with_input(&format!("produce {topic} --encode"), "{\"n\":4}\n");
    }
    assert_delivers(cluster, "plain", 4, &[4]);
    assert_delivers(cluster, "staged", 4, &[of_open_batch as u64, Function::Current as u64]);
    assert_eq!(cluster.values("plain.dead-letters"), "neither Avro nor JSON\n");
}

fn assert_delivers(cluster: &Cluster, name: &str, end_offset: i64, expected: &[u64]) {
    cluster.node.wait_for_committed_offset(&format!("weir.delivery.{name}"), end_offset);
    let mut found = numbers(&output_dir(cluster, name));
    found.sort_unstable();
    assert_eq!(found, expected, "the output of {name}");
}

fn output_dir(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.node.working_dir.join("lake").join(name)
}

/// The field `n` of all rows in a file, or below a directory.
fn numbers(path: &Path) -> Vec<u64> {
    if path.is_dir() {
        return std::fs::read_dir(path).unwrap().flat_map(|entry| numbers(&entry.unwrap().path())).collect();
    }
    let number = |line: &str| serde_json::from_str::<Value>(line).unwrap()["n"].as_u64().unwrap();
    std::fs::read_to_string(path).unwrap().lines().map(number).collect()
}
