//! Runs tasks against a real node, and writes to each destination except Iceberg. All servers are on loopback.
#![allow(clippy::print_stdout)]

mod clickhouse;
mod decoding;
mod endpoint;
mod http;
mod import;
mod node;
mod objects;
mod opensearch;
mod postgres;
mod runner;
mod values;

use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::HeaderMap;
use delivery::batch::{Batch, Decoded, Decoder, Record};
use delivery::decoding::{Decoding, Settings};
use delivery::destination::{Context, Destination, Rejection};
use delivery::destinations::endpoint::Endpoint;
use delivery::options::{Options, SettingError};
use rows::{Row, RowError};

use crate::support;

type Open = fn(&str, &mut Options, &Context) -> Result<Box<dyn Destination>, SettingError>;

fn open(open: Open, url: &str, settings: &[(&str, &str)], context: &Context) -> Box<dyn Destination> {
    let mut options = Options::new(settings.iter().copied());
    let destination = open(url, &mut options, context).unwrap();
    options.finish().unwrap();
    destination
}

fn local() -> Context {
    support::context(&["loopback"])
}

fn indexes(rejections: &[Rejection]) -> Vec<usize> {
    rejections.iter().map(|rejection| rejection.index).collect()
}

/// The batch with the time that the runner would give it some batches later.
fn later(millis: i64, mut batch: Batch) -> Batch {
    batch.plan.time_ms += millis;
    batch
}

const NEW: (&str, &str) = ("defaults", "0.3");

/// Records of one partition, each `KEY|VALUE`. An empty value is a tombstone.
fn keyed_batch(number: u64, lines: &[&str]) -> Batch {
    let pairs = lines.iter().map(|line| line.split_once('|').unwrap()).zip(number as i64 * 100..);
    let records = pairs
        .map(|((key, value), at)| support::record(0, at, Some(key), Some(value).filter(|it| !it.is_empty())));
    later(number as i64, support::batch(number, records.collect()))
}

/// Debezium's events in two topics, of which one is created again and truncated. Only the row with the id 2 stays.
fn truncate_of_one_topic() -> [Batch; 3] {
    let mut batches = [
        keyed_batch(0, &[r#"{"id":1}|{"op":"c","after":{"id":1}}"#]),
        keyed_batch(1, &[r#"{"id":2}|{"op":"c","after":{"id":2}}"#]),
        keyed_batch(2, &[r#"|{"op":"t"}"#]),
    ];
    batches[1].plan.topic = "other".to_owned();
    batches.iter_mut().for_each(|it| it.plan.topic_id.0 += u128::from(it.plan.number));
    batches
}

/// A tombstone, and then an older row of its key from another partition. Only the row with the number 6 as its id stays.
fn tombstone_first() -> [Batch; 2] {
    let tombstone = support::batch(0, vec![support::record(1, 0, Some("5"), None)]);
    [tombstone, keyed_batch(1, &["4|", r#"5|{"id":5}"#, r#"6|{"id":6}"#])]
}

/// The batch with a decoder that applies the `column.types` of these settings.
async fn declared(settings: &[(&str, &str)], batch: Batch) -> Batch {
    let settings = Settings::new(&mut Options::new(settings.iter().copied())).unwrap();
    let decoder = Decoding::new("events", settings, None).decoder(&batch.records).await.unwrap();
    Batch { decoder: Box::new(decoder), ..batch }
}

fn stopping(batch: Batch) -> Batch {
    Batch { stops_at_rejection: true, ..batch }
}

/// One record that has become these rows.
fn expanded(number: u64, values: &[&str]) -> Batch {
    let row = |(value, row): (&&str, u32)| {
        let mut packed = Vec::new();
        rows::pack(&rows::parse_json(value.as_bytes()).unwrap(), &mut packed);
        Record { row: Some(row), value: Some(packed.into()), ..support::record(0, 7, None, None) }
    };
    later(number as i64, support::batch(number, values.iter().zip(0..).map(row).collect()))
}

type Requests = Arc<Mutex<Vec<(HeaderMap, String)>>>;

/// Returns the URL of a server, and its requests. `respond` gets the path with the query, and the body.
async fn mock(respond: impl FnMut(&str, &str) -> (u16, String) + Send + 'static) -> (String, Requests) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (requests, respond) = (Requests::default(), Arc::new(Mutex::new(respond)));
    let seen = Arc::clone(&requests);
    let router = axum::Router::new().fallback(move |uri: hyper::Uri, headers: HeaderMap, body: String| {
        let (status, text) = respond.lock().unwrap()(&uri.to_string(), &body);
        seen.lock().unwrap().push((headers, body));
        std::future::ready((
            hyper::StatusCode::from_u16(status).unwrap(),
            [("location", "/other"), ("set-cookie", "server=1; Path=/")],
            text,
        ))
    });
    tokio::spawn(async move { axum::serve(listener, router).await });
    (url, requests)
}

/// A process that ends with the test.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Server {
    /// Adds a free port as the last argument, and returns the URL when the path `ready` responds.
    async fn start(command: &mut Command, ready: &str) -> (Server, String) {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let server = Server(command.arg(port.to_string()).stdout(Stdio::null()).spawn().unwrap());
        let url = format!("http://127.0.0.1:{port}");
        let endpoint = Endpoint::open(&url, &mut Options::default(), &local()).unwrap();
        for _ in 0..2400 {
            if endpoint.call(hyper::Method::GET, ready, &[], Default::default()).await.is_ok() {
                return (server, url);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("{command:?} did not start");
    }
}

#[tokio::test]
async fn invalid_settings_are_rejected_by_name() {
    use delivery::destinations::{http, objects, opensearch};
    let context = support::context(&["loopback", "s3://lake"]);
    let check = |open: Open, url: &str, other: (&str, &str), name: &str, values: &[&str]| {
        for value in values {
            let why = open(url, &mut Options::new([other, (name, *value)]), &context).err();
            assert!(
                why.as_ref().is_some_and(|why| why.to_string().contains(name)),
                "{name}={value}: {why:?}"
            );
        }
    };
    let (url, json) = ("http://127.0.0.1:1", ("format", "json"));
    let prefixes =
        ["../", "a//b", "!{topic", "!{other}", "!{timestamp:YYYY-MM}", "!{timestamp:'/../'}", "a?"];
    check(objects::open, "s3://lake", json, "prefix", &prefixes);
    check(objects::open, "s3://lake", json, "tombstones", &["store"]);
    check(http::open, url, json, "secret.headers", &[r#"{"Host":"a"}"#, r#"{"a":"b\r\nc: d"}"#, "a: b"]);
    check(http::open, url, json, "request.bytes.max", &["0", "67108865"]);
    check(http::open, url, json, "headers", &[r#"{"Host":"a"}"#, r#"{"Authorization":"a"}"#]);
    check(http::open, url, json, "content.type", &["a\r\nb: c"]);
    check(http::open, url, json, "method", &["DELETE"]);
    check(http::open, url, json, "ssl.ca.pem", &["ca.pem"]);
    check(http::open, url, ("protocol", "json"), "format", &["raw"]);
    check(opensearch::open, url, ("mode", "upsert"), "positions.index", &["../a", "a\"", "_all"]);
    check(opensearch::open, url, ("mode", "upsert"), "routing.field", &["a[", "without_order_check"]);
    check(delivery::destinations::clickhouse::open, url, ("table", "t"), "secret.query", &["%71uery=x"]);
    check(http::open, url, json, "reject.statuses", &["200"]);
    check(opensearch::open, url, ("mode", "append"), "index", &["!{field:a}", ".a", "A", "a,b", "a\""]);
    check(opensearch::open, url, ("mode", "upsert"), "index", &["a-!{timestamp:yyyy}", "a-!{field:a}"]);
}

/// Filters every record, and remembers how many it has decoded since another task last ran.
#[derive(Clone, Default)]
struct Counting(Arc<AtomicUsize>);

impl Decoder for Counting {
    fn value<'a>(&'a self, _: &'a Record) -> Result<Decoded<'a>, RowError> {
        assert!(self.0.fetch_add(1, Ordering::Relaxed) < 1000, "other deliveries must wait too long");
        Ok(Decoded::Filtered)
    }

    fn key<'a>(&'a self, _: &'a Record) -> Result<Option<Row<'a>>, RowError> {
        Ok(None)
    }
}

#[tokio::test]
async fn a_long_batch_shares_its_thread() {
    use delivery::destinations::{http, objects, opensearch};
    let (dir, decoder) = (tempfile::tempdir().unwrap(), Counting::default());
    let (files, server) =
        (format!("file://{}", dir.path().display()), mock(|_, _| (500, String::new())).await.0);
    let (context, count) = (support::context(&[&files, &server]), Arc::clone(&decoder.0));
    tokio::spawn(async move {
        loop {
            count.store(0, Ordering::Relaxed);
            tokio::task::yield_now().await;
        }
    });
    let batch = Batch { decoder: Box::new(decoder), ..support::batch_of(0, 0, &[""; 5000]) };
    for mut destination in [
        open(objects::open, &files, &[], &context),
        open(objects::open, &files, &[("format", "parquet")], &context),
        open(objects::open, &files, &[("prefix", "!{field:a}/")], &context),
        open(http::open, &server, &[], &context),
        open(opensearch::open, &server, &[], &context),
    ] {
        assert_eq!(destination.write(&batch).await, Ok(vec![]));
    }
}
