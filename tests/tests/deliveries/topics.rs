//! Topic patterns in a real node.

use admin::topics::{creatable, create_request};
use client::consumer::Connections;
use client::producer::{NewRecord, Producer, ProducerOptions};
use tests::command::Cli;
use tests::process::{Node, rss_kib};
use tests::wait::LONG_WAIT;

use crate::deliveries::support::{Lake, await_workers, produce};

const TABLES: usize = 300;

async fn produce_to_all(kafka: &Connections) {
    let producer = Producer::new(&kafka.host, &kafka.cluster, ProducerOptions::default()).await.unwrap();
    let value = br#"{"id":1,"name":"a","price":9.99,"tags":["b"],"address":{"city":"c"}}"#;
    for number in 0..TABLES {
        let record = NewRecord {
            timestamp_ms: kafka.host.clock().wall_ms(),
            key: Some(br#"{"id":1}"#),
            value: Some(value),
            headers: &[],
        };
        producer.send(&format!("db.t{number}").into(), 0, record).await.unwrap();
    }
    producer.flush().await.unwrap();
}

#[tokio::test]
async fn three_hundred_tables_take_less_than_256_mib() {
    let lake = Lake::new();
    let node = Node::start(&[&lake.setting()]);
    let admin = admin::Client::with_options(host::real::host(), vec![node.bootstrap()], Default::default());
    let topics = (0..TABLES).map(|number| creatable(&format!("db.t{number}"), 1, 1, [])).collect();
    admin.call(&create_request(&admin, topics)).await.unwrap();
    let before_kib = rss_kib(node.pid());
    let options = r"--topic-pattern db\.(.*) --mode upsert --interval 1s";
    Cli(node.bootstrap())
        .run(&format!("delivery create d --to iceberg+{}/!{{topic:1}} {options}", lake.url()))
        .out();
    let mut peak_kib = 0;
    for round in 1..=2 {
        produce_to_all(&delivery::task::connections(&admin)).await;
        for number in 0..TABLES {
            // The first version is the empty table.
            let version = lake.path().join(format!("t{number}/metadata/v{}.metadata.json", round + 1));
            LONG_WAIT.until("the table has its change", || {
                peak_kib = peak_kib.max(rss_kib(node.pid()));
                version.exists()
            });
        }
    }
    let records = r#"weir_delivery_records_total{delivery="d"}"#;
    LONG_WAIT.until("all changes are committed", || node.sample(records) == Some((2 * TABLES) as f64));
    eprintln!(
        "the node had {} MiB before the delivery, and at most {} MiB with it",
        before_kib >> 10,
        peak_kib >> 10
    );
    assert!(peak_kib < 256 << 10);
}

#[test]
fn the_number_of_tasks_changes_without_a_reset() {
    let lake = Lake::new();
    let node = Node::start(&[&lake.setting()]);
    let cli = Cli(node.bootstrap());
    cli.run("topic create t -p 4").out();
    cli.run(&format!(
        "delivery create d --topic-pattern t.* --to {} --interval 1s --batch-bytes 4096",
        lake.url()
    ))
    .out();
    for (start, tasks) in [(0, 3), (200, 2)] {
        produce(&cli, 4, start..start + 200);
        cli.run(&format!("delivery alter d --tasks {tasks}")).out();
        await_workers(&cli, &["broker 1"; 3][..tasks]);
    }
    produce(&cli, 4, 400..420);
    lake.await_numbers(0..420);
}

#[test]
fn a_pattern_with_a_lookahead_needs_version_4() {
    let lake = Lake::new();
    let node = Node::start(&[&lake.setting()]);
    let cli = Cli(node.bootstrap());
    tests::process::requests::lower_weir_version(&node, 3);
    let create = format!("delivery create d --topic-pattern (?!tx)t.* --to {} --force", lake.url());
    let try_out = format!("{create} --dry-run");
    LONG_WAIT.until("the broker knows the level", || cli.run(&try_out).err.contains("weir.version=4"));
    cli.assert_fails(&create, "weir.version=4");
    cli.run("cluster features set weir.version=4").out();
    LONG_WAIT.until("the pattern is accepted", || cli.run(&create).code == 0);
}

#[test]
fn topics_share_their_parquet_columns_unless_they_have_directories_of_their_own() {
    let lake = Lake::new();
    let node = Node::start(&[&lake.setting()]);
    let cli = Cli(node.bootstrap());
    // Either topic can come first, so neither value fits the column of the other.
    for (topic, value) in [("db.one", r#"{"a":true}"#), ("db.two", r#"{"a":[1]}"#)] {
        cli.run(&format!("topic create {topic} -p 1")).out();
        tests::command::weir_with_input(&cli.0, &format!("produce {topic}"), value).out();
    }
    let prefixes = [
        ("!{topic:2|lower}/", false),
        ("!{timestamp:yyyy/MM}/!{topic}/", false),
        ("all/!{topic}-", true),
        ("!{topic:1}/!{timestamp:yyyy/MM}/", true),
    ];
    for (number, (prefix, _)) in prefixes.into_iter().enumerate() {
        let options = r"--topic-pattern (db)\.(.*) --from earliest --interval 1s --set format=parquet";
        cli.run(&format!("delivery create d{number} --to {} {options} --set prefix={prefix}", lake.url()))
            .out();
        let records = format!(r#"weir_delivery_records_total{{delivery="d{number}"}}"#);
        LONG_WAIT.until("both records are delivered", || node.sample(&records) == Some(2.0));
    }
    // A pattern reports overflows shortly after its counts. When the last deliveries have, the first have too.
    for (number, (prefix, is_shared)) in prefixes.into_iter().enumerate().rev() {
        let describe = || cli.run(&format!("delivery describe d{number} -o json")).out;
        LONG_WAIT.until(prefix, || describe().contains("are in the overflow column") == is_shared);
    }
    cli.assert_fails("delivery alter d2 --set column.types.db.one=a:json", "share their columns");
    cli.run("delivery alter d0 --set column.types.db.one=a:json").out();
}
