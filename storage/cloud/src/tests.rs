//! One test of the contract of `ObjectStore` for all four stores. The other tests are in `tests/`.

mod credentials;
mod deliveries;
mod directory;
mod mock;
mod proxies;
mod remote;
mod rules;
mod throttling;

use bucket::{Condition, Listed};
use bytes::Bytes;

use super::*;
use crate::location::Service;
use crate::multipart::PART_BYTES;
use mock::Mock;

/// It is valid Base64, as an Azure key must be.
const SECRET: &str = "SecretSecret";
const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "key-id"), ("AWS_SECRET_ACCESS_KEY", SECRET)];
const GOOGLE_KEY: &str =
    r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;

fn settings(url: &str, port: u16) -> StoreSettings {
    StoreSettings { url: url.to_owned(), endpoint: format!("http://127.0.0.1:{port}"), ..Default::default() }
}

fn open_in(settings: &StoreSettings, environment: &[(&str, &str)]) -> Result<Bucket, String> {
    open_as(Caller::Broker, settings, environment)
}

fn open_as(caller: Caller, settings: &StoreSettings, environment: &[(&str, &str)]) -> Result<Bucket, String> {
    let environment = environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    open_with(settings, false, environment.collect(), caller, Budget::default(), &host::real::host())
}

/// The mock has the bucket `logs`.
fn open_mock(mock: &Mock, path: &str) -> Bucket {
    let azure = [("AZURE_STORAGE_ACCOUNT_NAME", "account"), ("AZURE_STORAGE_ACCOUNT_KEY", SECRET)];
    let (scheme, environment): (_, &[_]) = match mock.service {
        Service::S3 => ("s3", &KEYS),
        Service::Google => ("gs", &[("GOOGLE_SERVICE_ACCOUNT_KEY", GOOGLE_KEY)]),
        Service::Azure => ("az", &azure),
    };
    open_in(&settings(&format!("{scheme}://{path}"), mock.port), environment).unwrap()
}

fn open_dir(root: &std::path::Path) -> Bucket {
    open_in(&StoreSettings { url: format!("file://{}", root.display()), ..Default::default() }, &[]).unwrap()
}

/// The error message of a request that must fail.
#[track_caller]
fn failure<T>(result: Result<T, StoreError>) -> String {
    match result.map(drop) {
        Err(StoreError::Failed(sentence)) => {
            assert!(!sentence.contains(SECRET) && !sentence.contains('\n'), "{sentence}");
            sentence
        }
        other => panic!("{other:?}"),
    }
}

/// The failures of all operations.
async fn failures(bucket: &Bucket) -> Vec<String> {
    let upload = async { bucket.upload("a/b").await?.finish().await };
    vec![
        failure(bucket.get("a/b").await),
        failure(bucket.get_range("a/b", 0..1).await),
        failure(bucket.put("a/b", "x".into(), Condition::Always).await),
        failure(bucket.put("a/b", "x".into(), Condition::Absent).await),
        failure(bucket.put("a/b", "x".into(), Condition::Unchanged(Default::default())).await),
        failure(upload.await),
        failure(bucket.copy("a/b", "a/c").await),
        failure(bucket.delete(&["a/b".to_owned()]).await),
        failure(bucket.list("a").await),
        failure(bucket.list_dirs("").await),
    ]
}

/// Bytes whose period divides no part.
fn pattern(length: usize) -> Bytes {
    Bytes::from((0..251).collect::<Vec<u8>>().repeat(length / 251 + 1)).slice(..length)
}

async fn upload(bucket: &Bucket, key: &str, bytes: Bytes) -> Result<(), StoreError> {
    let mut upload = bucket.upload(key).await?;
    upload.write(bytes).await?;
    upload.finish().await
}

async fn read_in_parts(
    bucket: &Bucket,
    key: &str,
    range: std::ops::Range<u64>,
) -> Result<Vec<u8>, StoreError> {
    let (mut reader, mut all) = (bucket.read_range(key, range).await?, Vec::new());
    loop {
        let part = reader.read(100_001).await?.concat();
        assert!(part.len() <= 100_001);
        if part.is_empty() {
            return Ok(all);
        }
        all.extend(part);
    }
}

async fn check_conditions(bucket: &Bucket) {
    let key = "c/0/manifest";
    let changed = Err(StoreError::Changed(key.to_owned()));
    assert!(bucket.get(key).await.unwrap().is_none());
    let first = bucket.put(key, "1".into(), Condition::Absent).await.unwrap();
    assert_eq!(bucket.put(key, "2".into(), Condition::Absent).await, changed);
    let second = bucket.put(key, "3".into(), Condition::Unchanged(first.clone())).await.unwrap();
    assert_eq!(bucket.put(key, "4".into(), Condition::Unchanged(first)).await, changed);
    let object = bucket.get(key).await.unwrap().unwrap();
    assert_eq!((&object.bytes[..], &object.version), (&b"3"[..], &second));
    bucket.delete(&[key.to_owned(), "c/none".to_owned()]).await.unwrap();
    assert_eq!(bucket.put(key, "5".into(), Condition::Unchanged(second)).await, changed);
    assert_eq!(bucket.list("").await.unwrap(), []);
}

async fn check_contract(bucket: &Bucket) {
    check_conditions(bucket).await;
    let large = pattern(PART_BYTES + 1000);
    let mut upload = bucket.upload("c/1/a.log").await.unwrap();
    for piece in large.chunks(3 << 20) {
        upload.write(large.slice_ref(piece)).await.unwrap();
    }
    assert_eq!(bucket.list("").await.unwrap(), [], "it is invisible until it is finished");
    upload.finish().await.unwrap();
    let end = large.len() as u64;
    assert!(bucket.get_range("c/1/a.log", 0..end).await.unwrap() == large);
    assert_eq!(bucket.get_range("c/1/a.log", end - 5..end + 5).await.unwrap(), large[large.len() - 5..]);
    assert!(failure(bucket.get_range("c/1/a.log", end..end + 1).await).contains("shorter than expected"));
    let missing = StoreError::NotFound("c/1".to_owned());
    assert!(read_in_parts(bucket, "c/1/a.log", 7..end).await.unwrap() == large[7..]);
    assert_eq!(read_in_parts(bucket, "c/1", 0..1).await, Err(missing.clone()));
    assert_eq!(bucket.get_range("c/1", 0..1).await, Err(missing.clone()));
    assert_eq!(bucket.copy("c/1", "c/2").await, Err(missing));

    bucket.put("c/10/b", "bb".into(), Condition::Always).await.unwrap();
    bucket.copy("c/10/b", "d/e/f").await.unwrap();
    let listed = |key: &str, size_bytes| Listed { key: key.to_owned(), size_bytes };
    let all = [listed("c/1/a.log", end), listed("c/10/b", 2), listed("d/e/f", 2)];
    assert_eq!(bucket.list("").await.unwrap(), all);
    assert_eq!(bucket.list("c/1").await.unwrap(), all[..1]);
    assert_eq!(bucket.list("none").await.unwrap(), []);
    assert_eq!(bucket.list_dirs("").await.unwrap(), ["c", "d"]);
    assert_eq!(bucket.list_dirs("c").await.unwrap(), ["1", "10"]);
    bucket.delete(&all.map(|object| object.key)).await.unwrap();
    assert!(bucket.list_dirs("").await.unwrap().is_empty());
}

#[tokio::test]
async fn a_directory_is_an_object_store_and_keeps_no_empty_directories() {
    let root = tempfile::tempdir().unwrap();
    check_contract(&open_dir(root.path())).await;
    let left: Vec<_> = std::fs::read_dir(root.path()).unwrap().map(|it| it.unwrap().file_name()).collect();
    assert_eq!(left, [".weir-lock"]);
}

#[tokio::test]
async fn each_cloud_is_an_object_store_within_its_prefix() {
    for service in [Service::S3, Service::Google, Service::Azure] {
        let mock = Mock::start(service).await;
        mock.state().objects.insert("prefix2/c/other".to_owned(), ("x".into(), 99));
        check_contract(&open_mock(&mock, "logs/prefix")).await;
        assert_eq!(mock.state().objects.keys().collect::<Vec<_>>(), ["prefix2/c/other"], "{service:?}");
    }
}
