//! Tests a directory as a store: its root, its lock and its temporary files.

use std::fs::File;
use std::time::{Duration, SystemTime};

use super::*;

#[tokio::test]
async fn a_missing_root_is_not_an_empty_store() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("unmounted");
    for sentence in failures(&open_dir(&root)).await {
        assert!(
            sentence.contains("unmounted does not exist") && sentence.contains("storage.url"),
            "{sentence}"
        );
    }
    assert!(!root.exists());
}

/// Each handle opens the lock file itself, as another process would.
#[tokio::test]
async fn concurrent_conditional_writes_lose_no_update() {
    let root = tempfile::tempdir().unwrap();
    open_dir(root.path()).put("a/counter", "".into(), Condition::Absent).await.unwrap();
    let count = async |writer: usize| {
        let bucket = open_dir(root.path());
        for _ in 0..20 {
            // Creates and removes the same directory as the other writers.
            let key = format!("b/c/{writer}");
            bucket.put(&key, "x".into(), Condition::Absent).await.unwrap();
            bucket.delete(&[key]).await.unwrap();
            loop {
                let old = bucket.get("a/counter").await.unwrap().unwrap();
                let longer = [&old.bytes[..], b"x"].concat().into();
                match bucket.put("a/counter", longer, Condition::Unchanged(old.version)).await {
                    Err(StoreError::Changed(_)) => {}
                    written => break drop(written.unwrap()),
                }
            }
        }
    };
    futures_util::future::join_all((0..4).map(count)).await;
    assert_eq!(std::fs::read(root.path().join("a/counter")).unwrap().len(), 80);
    assert!(!root.path().join("b").exists());
}

#[tokio::test]
async fn a_write_checks_its_condition_only_after_it_has_the_lock() {
    let root = tempfile::tempdir().unwrap();
    let bucket = open_dir(root.path());
    let lock = File::create(root.path().join(".weir-lock")).unwrap();
    lock.lock().unwrap();
    let mut put = Box::pin(bucket.put("a", "late".into(), Condition::Absent));
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut put).await.is_err());
    std::fs::write(root.path().join("a"), "first").unwrap();
    drop(lock);
    assert_eq!(put.await, Err(StoreError::Changed("a".to_owned())));
}

#[tokio::test]
async fn temporary_files_of_a_crash_are_hidden_and_later_deleted() {
    let root = tempfile::tempdir().unwrap();
    let (old, recent) = (root.path().join(".weir-upload-1"), root.path().join(".weir-upload-2"));
    File::create(&old).unwrap().set_modified(SystemTime::now() - Duration::from_secs(7200)).unwrap();
    File::create(&recent).unwrap();
    std::fs::create_dir_all(root.path().join("empty/too")).unwrap();
    let bucket = open_dir(root.path());
    assert!(bucket.list("").await.unwrap().is_empty() && bucket.list_dirs("").await.unwrap().is_empty());
    bucket.put("a", "x".into(), Condition::Always).await.unwrap();
    assert_eq!((old.exists(), recent.exists()), (false, true));
}

#[tokio::test]
async fn a_key_cannot_leave_the_root() {
    let parent = tempfile::tempdir().unwrap();
    let (root, outside) = (parent.path().join("root"), parent.path().join("outside"));
    std::fs::create_dir(&root).unwrap();
    std::fs::write(&outside, "x").unwrap();
    let bucket = open_dir(&root);
    for key in ["../outside", outside.to_str().unwrap(), ".weir-lock"] {
        assert!(failure(bucket.get(key).await).contains("not a valid key"));
        assert!(failure(bucket.delete(&[key.to_owned()]).await).contains("not a valid key"));
    }
    assert!(outside.exists());
}
