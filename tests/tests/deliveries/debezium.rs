//! Deliveries keep copies of a PostgreSQL database equal to it. `DEBEZIUM_SEED` selects another workload.

pub(crate) mod database;
mod workload;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tests::command::{Cli, weir_with_input};
use tests::process::{Node, free_port, root, runtimes};
use tests::random::Random;
use tests::wait::{LONG_WAIT, Wait, ensure};

use self::database::{Database, software};
use self::workload::{FIRST_ROWS, ROUNDS, TABLES};
use crate::deliveries::support::{Lake, WorkerProcess};

const CATCH_UP: Wait = Wait::up_to(Duration::from_secs(180)).every_ms(1000);

fn source() -> Option<(Database, Random)> {
    let database = Database::start()?;
    database.sql(include_str!("debezium/tables.sql"));
    database.sql(include_str!("debezium/comparison.sql"));
    let seed = std::env::var("DEBEZIUM_SEED").map_or(1, |seed| seed.parse().unwrap());
    Some((database, Random::new(seed)))
}

fn deliver(cli: &Cli, name: &str, tables: &str, to: &str) {
    let options = "--set mode=debezium --from earliest --interval 1s";
    cli.run(&format!(r"delivery create {name} --topic-pattern shop\.public\.({tables}) {options} --to {to}"))
        .out();
}

/// The delivery and its schema have the same name.
fn deliver_to_schema(cli: &Cli, database: &Database, name: &str, tables: &str) {
    database.sql(&format!("CREATE SCHEMA IF NOT EXISTS {name}"));
    deliver(cli, name, tables, &format!("{} --set schema={name} --set table=!{{topic:1}}", database.url()));
}

/// Waits until the delivery has no lag and `differences` is empty.
fn await_equal(cli: &Cli, name: &str, differences: impl Fn() -> String) {
    let described = CATCH_UP.until(&format!("{name} equals the source"), || {
        let output = cli.run(&format!("delivery describe {name} -o json"));
        let described: Value = serde_json::from_str(&output.out).map_err(|_| output.err)?;
        let is_current = described["behind_seconds"].as_i64().is_none_or(|seconds| seconds == 0);
        ensure(described["state"] == "running" && is_current, &described)?;
        let found = differences();
        ensure(found.is_empty(), format!("{found}\n{described}")).map(|()| described)
    });
    assert_eq!(described["dead_letters"], 0, "{described}");
    // The counts start again with a killed broker.
    assert_eq!(cli.run(&format!("consume {name}.dead-letters --from earliest --exit-at-end")).out, "");
}

fn differences_in_schema(database: &Database, schema: &str, tables: &[&str]) -> String {
    let query = |table| format!("SELECT workload.differences('{table}', workload.dump('{schema}.{table}'));");
    database.sql(&tables.iter().map(query).collect::<String>())
}

fn differences_in_lake(database: &Database, python: &str, lake: &Lake) -> String {
    let mut command = Command::new(python);
    command.arg(root().join("tests/tests/deliveries/debezium/dump.py"));
    command.args(TABLES.map(|table| format!("{}/{table}", lake.url())));
    let dumps = runtimes::output(command, b"");
    if dumps.out.lines().count() != TABLES.len() {
        return format!("cannot read all tables: {}", dumps.err);
    }
    let query = |(table, dump)| format!("SELECT workload.differences('{table}', $dump${dump}$dump$);");
    database.sql(&TABLES.iter().zip(dumps.out.lines()).map(query).collect::<String>())
}

/// With the settings that the manual recommends.
fn start_debezium(jars: &str, directory: &Path, cli: &Cli, database: &Database) -> WorkerProcess {
    let worker = format!(
        "bootstrap.servers={}
         listeners=http://127.0.0.1:{}
         key.converter=org.apache.kafka.connect.json.JsonConverter
         value.converter=org.apache.kafka.connect.json.JsonConverter
         value.converter.replace.null.with.default=false
         producer.enable.idempotence=true
         offset.storage.file.filename=offsets
         plugin.discovery=service_load",
        cli.0,
        free_port()
    );
    let connector = format!(
        "name=shop
         connector.class=io.debezium.connector.postgresql.PostgresConnector
         database.hostname=127.0.0.1
         database.port={}
         database.user=weir
         database.dbname=postgres
         topic.prefix=shop
         plugin.name=pgoutput
         schema.include.list=public
         publication.autocreate.mode=filtered
         skipped.operations=none",
        database.port
    );
    std::fs::write(directory.join("worker.properties"), worker).unwrap();
    std::fs::write(directory.join("shop.properties"), connector).unwrap();
    let mut command = Command::new("java");
    command.args(["-Xmx400m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &format!("{jars}/*")]);
    command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error").current_dir(directory);
    command.args(["org.apache.kafka.connect.cli.ConnectStandalone", "worker.properties", "shop.properties"]);
    let process = WorkerProcess(command.spawn().unwrap());
    let streams = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'";
    LONG_WAIT.every_ms(1000).until("Debezium has taken its snapshot", || database.sql(streams) == "1");
    process
}

#[test]
#[ignore = "needs Debezium and PyIceberg; make deliveries runs it"]
fn copies_follow_real_debezium_while_brokers_are_killed() {
    let Some((jars, python)) = software("debezium").zip(software("pyiceberg")) else { return };
    let Some((database, mut random)) = source() else { return };
    let lake = Lake::new();
    let settings = [
        "cluster.id=MkU3OEVBNTcwNTJENDM2Qk",
        "broker.session.timeout.ms=3000",
        "broker.heartbeat.interval.ms=300",
        "default.replication.factor=3",
        "min.insync.replicas=2",
        "num.partitions=3",
        &format!("{},loopback", lake.setting()),
    ];
    let mut nodes = Node::cluster(3, &settings);
    let cli = Cli(Node::bootstrap_of(&nodes));
    database.sql(FIRST_ROWS);
    database.sql(
        "CREATE SCHEMA existing;
         CREATE TABLE existing.types (LIKE types INCLUDING ALL);
         CREATE TABLE existing.documents (LIKE documents INCLUDING ALL);",
    );
    deliver_to_schema(&cli, &database, "created", ".*");
    deliver_to_schema(&cli, &database, "existing", "documents|types");
    deliver(&cli, "lake", ".*", &format!("iceberg+{}/!{{topic:1}}", lake.url()));
    let directory = tempfile::tempdir().unwrap();
    let _debezium = start_debezium(&jars, directory.path(), &cli, &database);
    for round in 0..ROUNDS {
        database.sql(&workload::round(&mut random, round, 100));
        nodes[round % 3].kill();
        nodes[round % 3].launch();
        await_equal(&cli, "created", || differences_in_schema(&database, "created", &TABLES));
        // The later changes of types must meet stored rows.
        if round % 3 == 2 {
            await_equal(&cli, "existing", || differences_in_schema(&database, "existing", &TABLES[2..]));
            await_equal(&cli, "lake", || differences_in_lake(&database, &python, &lake));
        }
    }
    let types = "SELECT DISTINCT pg_typeof(c_timestamptz), pg_typeof(c_numeric), pg_typeof(c_interval), \
                 pg_typeof(c_jsonb), pg_typeof(c_jsons), pg_typeof(c_uuid) FROM created.types";
    assert_eq!(database.sql(types), "timestamp with time zone|numeric|interval|json|json[]|uuid");
}

#[test]
fn a_copy_follows_the_events_of_triggers() {
    let Some((database, mut random)) = source() else { return };
    database.sql(include_str!("debezium/triggers.sql"));
    let node = Node::start(&["weir.delivery.allowed.destinations=loopback"]);
    let cli = Cli(node.bootstrap());
    // The last round changes a type in a way that only a schema shows.
    for round in 0..ROUNDS - 1 {
        database.sql(&workload::round(&mut random, round, 20));
    }
    let tables = &TABLES[..2];
    for table in tables {
        let events = database.sql(&format!(
            "SELECT key, json_build_object('op', op, 'after', after, 'source', json_build_object('lsn', lsn))
             FROM workload.events WHERE name = '{table}' ORDER BY lsn"
        ));
        cli.run(&format!("topic create shop.public.{table} -p 3")).out();
        weir_with_input(&cli.0, &format!("produce shop.public.{table} -k |"), events).out();
    }
    deliver_to_schema(&cli, &database, "created", ".*");
    await_equal(&cli, "created", || differences_in_schema(&database, "created", tables));
    database.sql("UPDATE created.orders SET price = 1.23 WHERE id = -1");
    assert!(differences_in_schema(&database, "created", tables).contains("price '1.2345' is missing"));
}
