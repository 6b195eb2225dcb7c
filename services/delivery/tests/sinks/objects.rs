//! Files in a simulated store, a directory and MinIO.

mod firehose;
mod fitting;

use std::collections::BTreeMap;
use std::io::Read;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bucket::sim::{Faults, Outage, SimStore};
use bucket::{Condition, Operation};
use bytes::Bytes;
use delivery::batch::{Batch, Decoded, Decoder, Record};
use delivery::decoding::{Decoding, Settings};
use delivery::destination::{Context, Failure, StoreError};
use delivery::destinations::objects;
use delivery::options::Options;
use futures_util::FutureExt;
use rows::{Column, Row, RowError, Type, Value};

use crate::sinks::{Server, indexes, mock, open};
use crate::support::{batch, batch_of, context, record};

fn simulated(store: &SimStore) -> Context {
    let (context, store) = (context(&["s3://lake"]), store.clone());
    let bucket = store.bucket(&context.host);
    Context { open_bucket: Arc::new(move |_, _| Ok(bucket.clone())), ..context }
}

fn real(allowed: &[&str]) -> Context {
    let context = context(allowed);
    let (allowed, host) = (Arc::clone(&context.allowed), context.host.clone());
    let open = move |url: &str, credentials: &BTreeMap<String, String>| {
        let checks = cloud::DeliveryChecks {
            url: &|url| allowed.check(url).map_err(|why| why.to_string()),
            endpoint: &|url| allowed.check_endpoint(url).map_err(|why| why.to_string()),
        };
        cloud::open_for_delivery(url, credentials, checks, false, &host).map_err(StoreError::Open)
    };
    Context { open_bucket: Arc::new(open), ..context }
}

/// The objects and the rejected records.
async fn written(settings: &[(&str, &str)], batch: &Batch) -> (Vec<(String, Bytes)>, Vec<usize>) {
    let store = SimStore::new(1);
    let rejections = open(objects::open, "s3://lake", settings, &simulated(&store)).write(batch).await;
    (store.objects().into_iter().collect(), indexes(&rejections.unwrap()))
}

#[tokio::test]
async fn all_partitions_share_one_file_with_one_line_for_each_record() {
    let values = [Some("{\n \"a\": 1.10\n}"), None, Some("{"), Some("{}")];
    let batch = batch(7, (0..).zip(values).map(|(at, value)| record(at, 0, Some("k"), value)).collect());
    let (files, rejected) = written(&[("compression", "gzip")], &batch).await;
    // After an upgrade, a repeated batch must get the same key.
    assert_eq!(files[0].0, "2024/05/06/07/test-0-0000000007-79aeb1191a38c44c.json.gz");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&files[0].1[..]).read_to_string(&mut text).unwrap();
    assert_eq!((files.len(), text.as_str(), rejected), (1, "{\"a\":1.10}\n{}\n", vec![2]));
    let settings = [("format", "raw"), ("compression", "zstd"), ("tombstones", "reject")];
    let (files, rejected) = written(&settings, &batch).await;
    assert_eq!(zstd::decode_all(&files[0].1[..]).unwrap(), b"{\n \"a\": 1.10\n}\n{\n{}\n");
    assert_eq!(rejected, [1]);
    let (files, _) = written(&[("tombstones", "store"), ("metadata.field", "_m")], &batch).await;
    assert!(String::from_utf8_lossy(&files[0].1).contains(r#""key":"k","tombstone":true"#));
}

#[tokio::test]
async fn rows_of_alternating_shapes_share_a_parquet_file() {
    let settings = [("format", "parquet")];
    let (files, rejected) =
        written(&settings, &batch_of(0, 0, &[r#"{"a":1}"#, r#"{"b":[2]}"#].repeat(2))).await;
    let reader = rows::ParquetReader::all(files[0].1.clone()).unwrap();
    assert_eq!((files.len(), reader.rows(), reader.columns().len(), rejected), (1, 4, 2, vec![]));
    assert_eq!(written(&settings, &batch_of(0, 0, &["{}"])).await, (vec![], vec![0]));
}

/// Turns each record into a row of 1 MiB, as a schema or an expression can.
struct Growing;

impl Decoder for Growing {
    fn value<'a>(&'a self, record: &'a Record) -> Result<Decoded<'a>, RowError> {
        let text = Value::String("x".repeat(1 << 20).into());
        Ok(Decoded::Row {
            row: vec![("n".into(), Value::Long(record.offset)), ("x".into(), text)],
            columns: None,
        })
    }

    fn key<'a>(&'a self, _: &'a Record) -> Result<Option<Row<'a>>, RowError> {
        Ok(None)
    }
}

#[tokio::test]
async fn records_that_grow_fill_several_files_once() {
    let batch = Batch { decoder: Box::new(Growing), ..batch_of(0, 0, &["{}"; 40]) };
    let store = SimStore::new(1);
    for _owner in 0..2 {
        assert_eq!(open(objects::open, "s3://lake", &[], &simulated(&store)).write(&batch).await, Ok(vec![]));
    }
    let offsets = |file: &Bytes| -> Vec<u32> {
        let lines = str::from_utf8(file).unwrap().lines();
        lines.map(|line| line[5..line.find(',').unwrap()].parse().unwrap()).collect()
    };
    let mut files: Vec<_> = store.objects().values().map(offsets).collect();
    files.sort();
    assert_eq!(files, [0..16, 16..32, 32..40].map(Vec::from_iter));
}

#[tokio::test]
async fn field_values_stay_text_in_a_prefix() {
    let long = format!(r#"{{"a":"{}"}}"#, "/".repeat(100));
    let batch = batch_of(0, 0, &[r#"{"a":".."}"#, r#"{"a":"x/%"}"#, "{}", r#"{"a":[]}"#, &long]);
    let (files, rejected) = written(&[("prefix", "!{field:a}/!{timestamp:'d='DDD}/")], &batch).await;
    let dirs: Vec<_> = files.iter().map(|(key, _)| key.rsplit_once('/').unwrap().0).collect();
    assert_eq!(dirs, ["%2E%2E/d=127", "__HIVE_DEFAULT_PARTITION__/d=127", "x%2F%25/d=127"]);
    assert_eq!(rejected, [3, 4]);
}

#[tokio::test]
async fn ten_thousand_prefixes_are_written_once_despite_faults() {
    let store = SimStore::new(1);
    let short = Duration::from_millis(2);
    store.set_faults(Faults {
        stall_max: short,
        late_max: short,
        reset_after: Some(short),
        ..Faults::all(80)
    });
    let values: Vec<_> = (0..10_000).map(|n| format!(r#"{{"a":{n}}}"#)).collect();
    let batch = batch_of(0, 0, &values.iter().map(String::as_str).collect::<Vec<_>>());
    let mut failures = 0;
    for _owner in 0..2 {
        let mut files = open(objects::open, "s3://lake", &[("prefix", "!{field:a}/")], &simulated(&store));
        while files.write(&batch).await.is_err() {
            failures += 1;
            assert!(failures < 100);
        }
        store.apply_pending_writes();
        assert_eq!(store.keys().len(), values.len());
    }
    assert!(failures > 0);
    for (key, bytes) in store.objects() {
        assert_eq!(bytes, format!("{{\"a\":{}}}\n", key.split('/').next().unwrap()));
    }
}

#[tokio::test]
async fn destinations_with_the_same_url_and_credentials_share_a_bucket() {
    let pools = Arc::default();
    let stores = [1, 2, 3].map(SimStore::new);
    for (number, (store, key)) in (0..).zip(stores.iter().zip(["a", "a", "b"])) {
        let context = Context { pools: Arc::clone(&pools), ..simulated(store) };
        let mut files = open(objects::open, "s3://lake", &[("aws.access.key.id", key)], &context);
        files.write(&batch_of(number, 0, &["{}"])).await.unwrap();
    }
    assert_eq!(stores.map(|store| store.keys().len()), [2, 0, 1]);
}

/// A repetition adds nothing, but the same number with other offsets does, as after a restored backup.
async fn check_store(url: &str, settings: &[(&str, &str)], context: &Context) {
    let mut files = open(objects::open, url, settings, context);
    files.test().await.unwrap();
    for offset in [0, 0, 1] {
        assert_eq!(files.write(&batch_of(0, offset, &["{}"])).await, Ok(vec![]));
    }
    let credentials = objects::credentials(&mut Options::new(settings.iter().copied()));
    assert_eq!((context.open_bucket)(url, &credentials).unwrap().list("").await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_directory_is_created_and_follows_no_symbolic_link() {
    let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let url = format!("file://{}", root.path().display());
    let context = real(&[&url]);
    check_store(&format!("{url}/new/dir"), &[], &context).await;
    std::os::unix::fs::symlink(outside.path(), root.path().join("link")).unwrap();
    std::os::unix::fs::symlink(outside.path().join("lock"), root.path().join("new/.weir-lock")).unwrap();
    for (path, key) in [("", "link/a"), ("/link/", "a"), ("/link/b", "a"), ("/new", "a")] {
        let bucket = (context.open_bucket)(&format!("{url}{path}"), &BTreeMap::new()).unwrap();
        let why = bucket.put(key, "x".into(), Condition::Always).await.unwrap_err().to_string();
        assert!(why.contains("is a symbolic link") && why.contains("the URL of the delivery"), "{why}");
    }
    assert_eq!(std::fs::read_dir(outside.path()).unwrap().count(), 0);
    std::fs::write(outside.path().join("a"), "x").unwrap();
    let bucket = (context.open_bucket)(&url, &BTreeMap::new()).unwrap();
    assert!(bucket.get("link/a").await.is_err() && bucket.delete(&["link/a".to_owned()]).await.is_err());
    assert_eq!(bucket.list_dirs("").await.unwrap(), ["new"]);
    // The operator may allow a link.
    let url = format!("{url}/link");
    check_store(&format!("{url}/b"), &[], &real(&[&url])).await;
}

#[tokio::test]
async fn a_store_needs_its_own_credentials_and_allowed_servers() {
    let (other, _) = mock(|_, _| (500, String::new())).await;
    let context = real(&["s3://lake", "gs://lake", "az://lake"]);
    let key = format!(r#"{{"token_uri":"{other}"}}"#);
    for (url, name, value, expected) in [
        ("s3a://lake", "AWS_REGION", "eu-west-1", "set aws.access.key.id and secret.aws.secret.access.key"),
        ("s3://lake", "AWS_REGION", "a.b", "aws.region is not valid"),
        ("s3://lake", "AWS_ENDPOINT_URL", other.as_str(), "is not allowed"),
        ("s3://lake", "AWS_WEB_IDENTITY_TOKEN_FILE", "token", "cannot use"),
        ("gs://lake", "GOOGLE_APPLICATION_CREDENTIALS", "key", "cannot use"),
        ("gs://lake", "GOOGLE_SERVICE_ACCOUNT_KEY", key.as_str(), "is not allowed"),
        ("az://lake", "AZURE_AUTHORITY_HOST", other.as_str(), "is not allowed"),
        ("az://lake", "AZURE_STORAGE_ACCOUNT_NAME", "other", "is not allowed"),
    ] {
        let why = (context.open_bucket)(url, &[(name.to_owned(), value.to_owned())].into())
            .unwrap_err()
            .to_string();
        assert!(why.contains(expected), "{name}: {why}");
    }
}

#[tokio::test]
async fn the_path_of_an_endpoint_cannot_select_another_bucket() {
    let stores = ["s3://lake/events/", "gs://lake/events/", "az://lake/events/"];
    let context =
        real(&[&stores[..], &["http://store.test/", "http://lake.store.test/", "loopback"]].concat());
    let refusal = |url: &str, settings: &[(&str, &str)]| {
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        (context.open_bucket)(url, &settings.collect()).err().map(|why| why.to_string()).unwrap_or_default()
    };
    let other = "http://store.test/payroll";
    let key = format!(r#"{{"gcs_base_url":"{other}"}}"#);
    for (url, settings) in [
        (stores[0], &[("AWS_ENDPOINT_URL", other)][..]),
        (stores[0], &[("AWS_ENDPOINT_URL", "http://127.0.0.1:1/payroll")]),
        (stores[0], &[("AWS_ENDPOINT_URL", other), ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true")]),
        (stores[1], &[("GOOGLE_BASE_URL", other)]),
        (stores[1], &[("GOOGLE_SERVICE_ACCOUNT_KEY", &key)]),
        (stores[2], &[("AZURE_STORAGE_ENDPOINT", other)]),
        (stores[2], &[("AZURE_STORAGE_ENDPOINT", "http://127.0.0.1:1/account/payroll")]),
        (stores[2], &[("AZURE_AUTHORITY_HOST", other)]),
    ] {
        let why = refusal(url, settings);
        assert!(why.contains("has a path"), "{settings:?}: {why}");
    }
    let emulator =
        [("AZURE_STORAGE_ENDPOINT", "http://127.0.0.1:1/account"), ("AZURE_STORAGE_ACCOUNT_KEY", "eHh4")];
    assert_eq!(refusal(stores[2], &emulator), "");
}

#[tokio::test]
async fn each_cloud_gets_the_credentials_of_the_delivery_and_errors_name_its_settings() {
    let (server, requests) = mock(|_, _| (401, String::new())).await;
    let context = real(&["s3://lake", "gs://lake", "az://lake", &server]);
    let key = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
    let s3 = [("secret.aws.secret.access.key", "x"), ("aws.access.key.id", "own-id")];
    let google = [("secret.google.service.account.key", key)];
    let azure = [("secret.azure.storage.account.key", "eHh4"), ("azure.storage.account.name", "own")];
    for (url, endpoint, settings, signer) in [
        ("s3a://lake", "aws.endpoint.url", &s3[..], "own-id/"),
        ("gs://lake", "google.base.url", &google[..], ""),
        ("az://lake", "azure.storage.endpoint", &azure[..], "SharedKey own:"),
    ] {
        let mut files = open(objects::open, url, &[settings, &[(endpoint, &server)]].concat(), &context);
        let Err(Failure::Refused(why)) = files.test().await else { panic!("{url} is not refused") };
        assert!(why.contains("rejected the credentials") && why.ends_with(settings[0].0), "{why}");
        let (headers, _) = requests.lock().unwrap().pop().unwrap();
        assert!(headers.get("authorization").map_or("", |it| it.to_str().unwrap()).contains(signer));
    }
}

#[tokio::test]
async fn minio_gets_each_batch_once() {
    let script = || {
        let mut script = Command::new("../../tests/runtimes.sh");
        script.env("AWS_ACCESS_KEY_ID", "weir-test").env("AWS_SECRET_ACCESS_KEY", "not-a-secret");
        script
    };
    if !script().args(["have", "s3"]).status().unwrap().success() {
        assert!(!std::env::var("CI").is_ok_and(|it| it == "true"), "MinIO is not installed");
        return println!("SKIPPED: MinIO is not installed");
    }
    let dir = tempfile::tempdir().unwrap();
    let (_server, url) = Server::start(script().arg("s3").arg(dir.path()), "/minio/health/cluster").await;
    assert!(script().args(["s3-curl", "-X", "PUT", &format!("{url}/lake")]).status().unwrap().success());
    let settings = [
        ("aws.endpoint.url", url.as_str()),
        ("aws.access.key.id", "weir-test"),
        ("secret.aws.secret.access.key", "not-a-secret"),
        ("prefix", "a=!{field:a}/"),
    ];
    check_store("s3://lake/out", &settings, &real(&["s3://lake", &url])).await;
}

/// Two versions of a schema, which alternate with the offset.
struct Versions([Vec<Column>; 2]);

impl Decoder for Versions {
    fn value<'a>(&'a self, record: &'a Record) -> Result<Decoded<'a>, RowError> {
        let columns = &self.0[record.offset as usize % 2];
        let row = columns.iter().map(|column| (column.name.as_str().into(), Value::Long(1))).collect();
        Ok(Decoded::Row { row, columns: Some(columns) })
    }

    fn key<'a>(&'a self, _: &'a Record) -> Result<Option<Row<'a>>, RowError> {
        Ok(None)
    }
}

#[tokio::test]
async fn alternating_schema_versions_share_a_parquet_file() {
    let new = vec![Column::new("a", Type::Long), Column::new("b", Type::Int)];
    let decoder = Box::new(Versions([vec![Column::new("a", Type::Int)], new]));
    let batch = Batch { decoder, ..batch_of(0, 0, &[""; 4]) };
    let (files, rejected) = written(&[("format", "parquet"), ("metadata.field", "m")], &batch).await;
    let reader = rows::ParquetReader::all(files[0].1.clone()).unwrap();
    assert_eq!((files.len(), reader.rows(), reader.columns().len(), rejected), (1, 4, 3, vec![]));
}

/// The batch as the runner would pass it with these settings.
async fn decoded(settings: &[(&str, &str)], batch: Batch) -> Batch {
    let settings = Settings::new(&mut Options::new(settings.iter().copied())).unwrap();
    let decoder = Decoding::new("events", settings, None).decoder(&batch.records).await.unwrap();
    let rows =
        |record: &Record| decoder.expand(record).ok().flatten().unwrap_or_else(|| vec![record.clone()]);
    let records = batch.records.iter().flat_map(rows).collect();
    Batch { records, decoder: Box::new(decoder), ..batch }
}

#[tokio::test]
async fn an_expression_also_filters_raw_records() {
    let batch = decoded(&[("jq", "select(.a == 2)")], batch_of(0, 0, &[r#"{"a":1}"#, r#"{"a":2}"#])).await;
    assert_eq!(written(&[("format", "raw")], &batch).await.0[0].1, "{\"a\":2}\n");
}

#[tokio::test]
async fn a_slow_store_limits_the_files_in_memory() {
    for (record_bytes, expected) in [(1, 16), (4 << 20, 2)] {
        let store = SimStore::new(1);
        store.set_outage(Some(Outage::Silent));
        let (context, value) = (simulated(&store), Some(Bytes::from(vec![0; record_bytes])));
        let records = (0..50).map(|at| Record { value: value.clone(), ..record(at, 0, None, None) });
        let mut files =
            open(objects::open, "s3://lake", &[("format", "raw"), ("prefix", "!{partition}/")], &context);
        assert!(files.write(&batch(0, records.collect())).now_or_never().is_none());
        let bucket = (context.open_bucket)("s3://lake", &BTreeMap::new()).unwrap();
        assert_eq!(bucket.requests(Operation::Put).sent, expected);
    }
}

#[tokio::test]
async fn a_link_that_appears_during_a_write_is_not_followed() {
    let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let url = format!("file://{}", root.path().display());
    let bucket = (real(&[&url]).open_bucket)(&url, &BTreeMap::new()).unwrap();
    let (path, link, target) = (root.path().join("a"), root.path().join("link"), outside.path().to_owned());
    std::os::unix::fs::symlink(target, &link).unwrap();
    let (stops, hidden) = (Arc::new(AtomicBool::new(false)), tempfile::tempdir().unwrap());
    let is_stopped = Arc::clone(&stops);
    let other_user = std::thread::spawn(move || {
        for round in (0..).take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
            drop(std::fs::rename(&path, hidden.path().join(format!("{round}"))));
            if std::fs::rename(&link, &path).is_ok() {
                std::thread::yield_now();
                std::fs::rename(&path, &link).unwrap();
            }
        }
    });
    for number in 0..100 {
        drop(bucket.put(&format!("a/{number}"), "x".into(), Condition::Absent).await);
    }
    stops.store(true, Ordering::Relaxed);
    other_user.join().unwrap();
    assert_eq!(std::fs::read_dir(outside.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn ten_thousand_names_and_a_changed_type_lose_no_record_in_parquet() {
    let mut values: Vec<_> = (0..10_000).map(|n| format!(r#"{{"f{n}":{n}}}"#)).collect();
    values.push(r#"{"f0":"text"}"#.to_owned());
    let batch = batch_of(0, 0, &values.iter().map(String::as_str).collect::<Vec<_>>());
    let (files, rejected) = written(&[("format", "parquet")], &batch).await;
    let reader = rows::ParquetReader::all(files[0].1.clone()).unwrap();
    assert_eq!(reader.rows() as usize + rejected.len(), values.len());
    assert!(reader.columns().len() <= 2000, "{}", reader.columns().len());
}

#[tokio::test]
async fn a_column_with_only_nulls_has_the_type_of_its_schema() {
    struct Nulls(Vec<Column>);
    impl Decoder for Nulls {
        fn value<'a>(&'a self, _: &'a Record) -> Result<Decoded<'a>, RowError> {
            Ok(Decoded::Row { row: vec![("a".into(), Value::Null)], columns: Some(&self.0) })
        }

        fn key<'a>(&'a self, _: &'a Record) -> Result<Option<Row<'a>>, RowError> {
            Ok(None)
        }
    }
    let batch =
        Batch { decoder: Box::new(Nulls(vec![Column::new("a", Type::String)])), ..batch_of(0, 0, &[""]) };
    let (files, _) = written(&[("format", "parquet")], &batch).await;
    assert_eq!(rows::ParquetReader::all(files[0].1.clone()).unwrap().columns()[0].kind, Type::String);
}

#[tokio::test]
async fn the_prefix_of_another_user_rejects_a_record_and_is_refused_for_errors() {
    let store = SimStore::new(1);
    let allowed = context(&["s3://lake", "s3://lake/bob users=User:bob"]).allowed;
    let context = Context { allowed, ..simulated(&store) };
    let mut destination = open(objects::open, "s3://lake", &[("prefix", "!{field:k}/")], &context);
    let rejections = destination.write(&batch_of(0, 0, &[r#"{"k":"bob"}"#, r#"{"k":"bobby"}"#])).await;
    assert_eq!((indexes(&rejections.unwrap()), store.keys().len()), (vec![0], 1));
    for prefix in ["bob/", "bobby/"] {
        let settings =
            [("topic", "t"), ("to", "s3://lake"), ("error.output", "s3://lake"), ("error.prefix", prefix)];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let definition = delivery::definition::Definition::parse("d", &settings).unwrap();
        assert_eq!(delivery::destinations::open(&definition, &context).is_ok(), prefix == "bobby/");
    }
}
