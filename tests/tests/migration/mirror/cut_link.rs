//! Tests that repeated connection failures to the source cause no lost or duplicate records.

use std::time::Duration;

use super::{WAIT, is_copied, number, source_file};
use tests::command::{weir, weir_json, weir_with_input};
use tests::process::{Node, free_port};
use tests::relay::Relay;

/// `WEIR_MIRROR_CUTS`
const CUTS: u64 = 5;

#[test]
fn repeated_disconnects_lose_no_records() {
    let mut source = Node::unstarted(1, &[]);
    let port = free_port();
    source[0].add_settings([format!("advertised.listeners=PLAINTEXT://127.0.0.1:{port}")]);
    let line = Relay::between(port, source[0].port);
    Node::launch_all(&mut source);
    let (here, there) = (Node::start(&[]), format!("127.0.0.1:{port}"));
    weir(&there, &["topic", "create", "orders", "-p", "3"]).out();
    let from = source_file(here.dir.path(), &there);
    let here = here.bootstrap();
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();

    let cuts = number("WEIR_MIRROR_CUTS", CUTS) as usize;
    let text: String = (0..20_000).map(|n| format!("{n} {}\n", "x".repeat(n * 31 % 500))).collect();
    for round in 0..cuts {
        weir_with_input(&there, &["produce", "orders", "-z", ["none", "lz4", "zstd"][round % 3]], &text)
            .out();
        // While that is on its way.
        line.cut(Duration::from_millis(300 + 400 * (round as u64 % 3)));
    }
    WAIT.until("everything is copied", || is_copied(&here, "m", 3));
    for _ in 0..3 {
        line.cut_after_responses(Duration::from_secs(1));
        WAIT.until("copies without news are told to go on", || is_copied(&here, "m", 3));
    }
    let verified = weir_json(&here, &["mirror", "verify", "m", "--from", &from]);
    let rows = verified.as_array().unwrap();
    let records: i64 = rows.iter().map(|row| row["to"].as_i64().unwrap()).sum();
    assert!(rows.iter().all(|row| row["equal"] == true), "{verified}");
    assert_eq!(records as usize, cuts * 20_000);
}
