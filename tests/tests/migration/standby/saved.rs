//! Tests that the limits and the compaction of a topic do not keep its saved records from returning.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use protocol::batch::Compression;
use serde_json::json;
use tests::process::{runtimes, signal};

use super::{Site, WAIT, mirrored};

/// Returns the notes of the replay.
fn fail_over_and_replay(standby: &Site) -> String {
    standby.run("mirror failover dr --force --execute");
    standby.run("mirror rejoin dr --execute");
    let replay = standby.cli.run("mirror replay dr --execute");
    assert_eq!(replay.code, 0, "{replay:?}");
    replay.err
}

/// Hexadecimal digits, which zstd compresses to half their size, and lz4 not at all.
fn digits(seeds: std::ops::Range<u32>) -> String {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    seeds.map(|seed| format!("{:016x}", hasher.hash_one(seed))).collect::<Vec<_>>().concat()
}

#[test]
fn a_replay_fits_records_into_the_size_and_timestamp_limits_of_their_topics() {
    let [east, west] = mirrored("--standby", &[]);
    east.run("topic create large -p 1 -c max.message.bytes=100000");
    east.run("topic create small -p 1 -c max.message.bytes=1000");
    east.run("topic create recent -p 1 -c retention.ms=-1 -c message.timestamp.before.max.ms=600000");
    west.await_ready();
    west.run("mirror pause dr");
    let records = [("large", digits(0..9000)), ("small", digits(0..50)), ("small", digits(50..100))];
    for (topic, value) in &records {
        runtimes::run(east.cli.command(&format!("produce {topic} -z zstd")), value.as_bytes());
    }
    // This gives the same result as a record that becomes too old before the replay.
    east.run("config delete topic recent message.timestamp.before.max.ms");
    let old = json!({"value": "old", "timestamp": 1234}).to_string();
    WAIT.until("the old record is accepted", || {
        runtimes::output(east.cli.command("produce recent -i json"), old.as_bytes()).code == 0
    });
    east.run("produce recent -v new");

    let notes = fail_over_and_replay(&west);
    assert!(
        notes.contains("appended 5 record(s)") && notes.contains("1 record(s) got the current time"),
        "{notes}"
    );
    for (topic, value) in &records {
        west.await_text(&format!("consume {topic} -f earliest -e"), value, true);
    }
    for (topic, codec) in [("recent", Compression::None), ("small", Compression::Zstd)] {
        let log =
            std::fs::read(west.node.data().join(format!("{topic}-0/00000000000000000000.log"))).unwrap();
        let headers = protocol::batch::batches(log.into()).map(|batch| batch.unwrap().header);
        let mut of_records = headers.filter(|header| !header.is_control());
        assert!(of_records.all(|header| header.compression().unwrap() == codec), "{topic}");
    }
    west.await_text("consume recent -f earliest -e --format %v=%h{weir.timestamp},", "old=1234,new=", true);
}

#[test]
fn a_primary_keeps_a_tombstone_until_its_standby_has_it() {
    let [east, west] = mirrored("--standby", &["log.cleaner.backoff.ms=100"]);
    east.run(
        "topic create table -p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0 \
         -c delete.retention.ms=0",
    );
    // Each key with the size of its value, which is -1 for a tombstone.
    let list = "consume table -f earliest -e --format %k=%V,";
    let compact_until_gone = |site: &Site, text: &str| {
        WAIT.every_ms(200).until(&format!("compaction removes {text}"), || {
            site.run("produce table --key filler -v x");
            !site.run(list).contains(text)
        })
    };
    east.run("produce table --key gone -v x");
    west.await_text(list, "gone=1", true);
    west.run("mirror pause dr");
    east.run("produce table --key gone --tombstone");
    // The first compaction sets the delete horizon, and a later one would remove the tombstone.
    for _ in 0..3 {
        east.run("produce table --key filler -v xx");
        compact_until_gone(&east, "filler=2");
    }
    assert!(east.run(list).starts_with("gone=-1"));

    fail_over_and_replay(&west);
    compact_until_gone(&west, "gone=");
}

#[test]
fn a_standby_keeps_its_compacted_copy_through_an_outage_of_the_link() {
    keep_a_compacted_copy(|west, is_stopped| {
        signal(west.node.pid(), if is_stopped { "-STOP" } else { "-CONT" })
    });
}

#[test]
fn a_standby_keeps_its_compacted_copy_through_a_pause() {
    keep_a_compacted_copy(|west, is_stopped| {
        west.run(if is_stopped { "mirror pause dr" } else { "mirror resume dr" });
    });
}

#[test]
fn a_standby_keeps_its_compacted_copy_through_a_restart() {
    keep_a_compacted_copy(|west, is_stopped| if is_stopped { west.node.kill() } else { west.node.launch() });
}

fn keep_a_compacted_copy(set_stopped: impl Fn(&mut Site, bool)) {
    let [east, mut west] = mirrored("--standby", &["log.cleaner.backoff.ms=100"]);
    east.run(
        "topic create table -p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0 \
         -c delete.retention.ms=0",
    );
    let list = "consume table -f earliest -e --format %k=%V,";
    east.run("produce table --key gone -v x");
    west.await_text(list, "gone=1", true);

    set_stopped(&mut west, true);
    let stopped = std::time::Instant::now();
    east.run("produce table --key gone --tombstone");
    WAIT.every_ms(200).until("the primary has a gap, and the pause counts", || {
        east.run("produce table --key filler -v x");
        stopped.elapsed().as_secs() >= 3 && east.run(list).matches("filler").count() <= 3
    });
    east.run("produce table --key last -v x");
    set_stopped(&mut west, false);
    west.await_text(list, "last=1", true);
    assert!(!west.run(list).ends_with("gone=1,"));
    assert_eq!(west.cli.rows("storage stray list", &["name"]), json!([]));
}

#[test]
fn a_standby_on_an_old_disk_loses_a_key_whose_tombstone_the_primary_has_removed() {
    let [east, mut west] = mirrored("--standby", &["log.cleaner.backoff.ms=100"]);
    east.run(
        "topic create table -p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0 \
         -c delete.retention.ms=0",
    );
    let list = "consume table -f earliest -e --format %k=%V,";
    east.run("produce table --key gone -v x");
    west.await_text(list, "gone=1", true);
    west.node.stop();
    west.node.back_up();
    let saved = std::time::Instant::now();
    west.node.launch();

    east.run("produce table --key gone --tombstone");
    WAIT.every_ms(200).until("the primary has removed the tombstone, and the pause counts", || {
        east.run("produce table --key filler -v x");
        saved.elapsed().as_secs() >= 3 && !east.run(list).contains("gone")
    });
    west.node.stop();
    west.node.restore();
    west.node.launch();
    west.await_text(list, "filler=1", true);
    assert!(!west.run(list).contains("gone"));
}
