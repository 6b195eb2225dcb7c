//! Locks, frequent keys, failovers and maintenance, on a real PostgreSQL.

use std::time::Duration;

use delivery::batch::Batch;
use delivery::destination::Failure;
use delivery::destinations::postgres;
use futures_util::future::select_all;
use serde_json::json;

use super::changes::keyed;
use super::{NEW, PASSWORD, Server, UPSERT, open};
use crate::sinks::{indexes, stopping};
use crate::support::{batch, batch_of};

const ROW: &[&str] = &[r#"{"n":1}"#];

#[tokio::test]
async fn deliveries_continue_on_a_busy_or_replaced_server() {
    let Some(server) = Server::start() else { return };
    locked_tables_leave_connections_for_the_others(&server).await;
    a_frequent_key_takes_several_transactions_and_each_change_once(&server).await;
    alternating_fields_take_several_transactions_until_a_stop(&server).await;
    only_old_deletes_are_forgotten(&server).await;
    a_field_that_names_a_missing_schema_rejects_its_records(&server).await;
    losses_are_noticed_without_a_further_batch(&server).await;
}

async fn locked_tables_leave_connections_for_the_others(server: &Server) {
    let context = crate::sinks::local();
    let url = format!("postgres://127.0.0.1:{}/postgres", server.port);
    let write = async |table: u128, number: u64| {
        let name = format!("t{table}");
        let settings =
            [("user", "weir"), ("secret.password", PASSWORD), ("table", &name), ("mode", "upsert")];
        let mut batch = batch(number, keyed(&[(1, ROW[0])]));
        batch.plan.delivery_id.0 = table;
        crate::sinks::open(postgres::open, &url, &settings, &context).write(&batch).await
    };
    for table in 0..5 {
        assert_eq!(write(table, 0).await, Ok(vec![]));
    }
    let other = server.client().await;
    other.batch_execute("BEGIN; LOCK t0, t1, t2 IN SHARE MODE; UPDATE t3 SET n = 2").await.unwrap();
    let writes = select_all((0..5).map(|table| Box::pin(write(table, 1))));
    let (result, first, blocked) = tokio::time::timeout(Duration::from_secs(60), writes).await.unwrap();
    assert_eq!((result, first), (Ok(vec![]), 4));
    let why = select_all(blocked).await.0.unwrap_err().to_string();
    assert!(why.contains(r#""public"."t"#) && why.contains(" holds "), "{why}");
    other.batch_execute("ROLLBACK").await.unwrap();
    assert_eq!(write(0, 1).await, Ok(vec![]));
}

async fn a_frequent_key_takes_several_transactions_and_each_change_once(server: &Server) {
    let setup = "CREATE TABLE hot (id int PRIMARY KEY, n int CHECK (n NOT IN (7, 3100))); CREATE SEQUENCE outages; \
        CREATE TABLE log (n int, transaction bigint DEFAULT txid_current()); \
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
        IF NEW.n = 1500 AND nextval('outages') = 1 THEN RAISE disk_full; END IF; \
        INSERT INTO log VALUES (NEW.n); RETURN NEW; END $$; \
        CREATE TRIGGER note AFTER INSERT OR UPDATE ON hot FOR EACH ROW EXECUTE FUNCTION note()";
    server.sql(setup).await;
    let mut changes: Vec<_> = (0..3500).map(|n| (1, json!({"n": n}).to_string())).collect();
    changes[9].1 = "{".to_owned();
    let batch = batch(0, keyed(&changes));
    let write = async || open(server.port, "hot", UPSERT).write(&batch).await;
    assert!(matches!(write().await, Err(Failure::Unavailable(_))));
    assert_eq!(server.sql("TABLE hot").await, "1|1000");
    let (former, current) = tokio::join!(write(), write());
    assert_eq!(former, current);
    assert_eq!(indexes(&current.unwrap()), [7, 9, 3100]);
    let counts = "TABLE hot; SELECT count(*), count(DISTINCT n), count(DISTINCT transaction) FROM log; \
        SELECT count(*) FROM hot_progress";
    assert_eq!(server.sql(counts).await, "1|3499;3497|3497|4;2");
}

async fn alternating_fields_take_several_transactions_until_a_stop(server: &Server) {
    let columns =
        "id int PRIMARY KEY, a int CHECK (a <> 1200), b int, transaction bigint DEFAULT txid_current()";
    server.sql(&format!("CREATE TABLE fields ({columns})")).await;
    let change = |n: usize| (u64::from(n == 1100), format!(r#"{{"{}":{n}}}"#, ["a", "b"][n % 2]));
    let batch = stopping(batch(0, keyed(&(0..2500).map(change).collect::<Vec<_>>())));
    for _ in 0..2 {
        assert_eq!(indexes(&open(server.port, "fields", UPSERT).write(&batch).await.unwrap()), [1200]);
    }
    assert_eq!(
        server.sql("SELECT max(a), max(b), count(DISTINCT transaction) FROM fields").await,
        "1198|1199|2"
    );
}

async fn only_old_deletes_are_forgotten(server: &Server) {
    let mut destination = open(server.port, "pruned", &[UPSERT, &[("positions.table", "aged")]].concat());
    assert_eq!(destination.write(&batch(0, keyed(&[(29, ""), (31, ""), (40, "")]))).await, Ok(vec![]));
    server.sql("UPDATE aged SET deleted_at = deleted_at - (key::int[])[1] * interval '1 day'").await;
    assert_eq!(destination.write(&batch(1, keyed(&[(40, "{}")]))).await, Ok(vec![]));
    assert_eq!(destination.maintain().await, Ok(()));
    assert_eq!(server.sql("SELECT (key::int[])[1] FROM aged ORDER BY 1").await, "29;40");
}

fn sparse(number: u64) -> Batch {
    Batch { is_sparse: true, ..batch_of(number, number as i64, ROW) }
}

async fn a_field_that_names_a_missing_schema_rejects_its_records(server: &Server) {
    let mut destination = open(server.port, "t", &[NEW, ("schema", "typo")]);
    let rejections = destination.write(&sparse(0)).await.unwrap();
    assert!(rejections[0].reason.contains("typo"), "{rejections:?}");
    assert_eq!(destination.preview(&sparse(0)).await.unwrap().rejections, rejections);
    server.sql("CREATE SCHEMA typo").await;
    assert_eq!(destination.write(&sparse(1)).await, Ok(vec![]));
}

async fn losses_are_noticed_without_a_further_batch(server: &Server) {
    let shell = |script: &str| {
        let output = server.shell(script);
        assert!(output.status.success(), "{output:?}");
    };
    let nth = |number: u64| batch_of(number, 10 + number as i64, ROW);
    let [mut first, mut later, mut routed, mut cleaned] =
        ["first", "later", "routed", "cleaned"].map(|it| open(server.port, it, &[NEW]));
    later.write(&nth(0)).await.unwrap();
    routed.write(&sparse(1)).await.unwrap();
    cleaned.write(&nth(0)).await.unwrap();
    server.sql("DELETE FROM cleaned_progress").await;
    assert_eq!(cleaned.check(&nth(1).plan).await, Ok(()));
    shell(&format!(
        "export PGPASSWORD={PASSWORD}; run pg_basebackup -N -c fast -h 127.0.0.1 -p {} -U weir -D standby",
        server.port
    ));
    first.write(&nth(0)).await.unwrap();
    later.write(&nth(1)).await.unwrap();
    routed.write(&sparse(5)).await.unwrap();
    assert_eq!(later.check(&nth(2).plan).await, Ok(()));

    shell(
        "run pg_ctl -D data -m immediate stop; mv data/postmaster.opts standby; mv data former; mv standby data
        $as touch data/standby.signal; run pg_ctl -D data -l log restart",
    );
    let mut successor = open(server.port, "later", &[NEW]);
    let result = successor.write(&nth(2)).await;
    assert!(matches!(&result, Err(Failure::Unavailable(why)) if why.contains("standby")), "{result:?}");
    shell("run pg_ctl -D data promote");
    for (destination, next, start) in [(&mut first, 1, 10), (&mut successor, 2, 11)] {
        let result = destination.check(&nth(next).plan).await;
        assert!(
            matches!(&result, Err(Failure::Behind(_, offsets)) if *offsets == [(0, start)].into()),
            "{result:?}"
        );
    }
    assert_eq!(cleaned.check(&nth(1).plan).await, Ok(()));
    let why = routed.write(&sparse(9)).await.unwrap_err().to_string();
    server.sql(why.split_once("accept the gap with ").unwrap().1).await;
    assert_eq!(routed.write(&sparse(9)).await, Ok(vec![]));
}
