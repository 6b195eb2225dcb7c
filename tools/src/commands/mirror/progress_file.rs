//! The file in which `weir mirror verify --resume` saves its progress for the next run.
//!
//! ```text
//!   {"version":1,"mirror":"old","partitions":[{"topic":"orders","partition":0,"next":41,"hash":"...","topic_ids":"..."}]}
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use host::{Disk, Host};
use protocol::Str;
use serde_json::{Value, json};
use wire::client::NamedPartition;

const VERSION: u64 = 1;

/// The verified prefix of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Verified {
    /// The first unverified offset.
    pub(super) next: i64,
    /// The running hash up to `next`.
    pub(super) hash: String,
    /// The ids of the topic in both clusters. Files of release 0.3.0 lack them.
    pub(super) topic_ids: String,
}

pub(super) struct ProgressFile {
    disk: Disk,
    path: PathBuf,
    mirror: String,
    partitions: BTreeMap<NamedPartition, Verified>,
}

impl ProgressFile {
    /// Reads the file if it exists.
    pub(super) async fn open(host: &Host, path: &Path, mirror: &str) -> Result<ProgressFile, String> {
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let disk = host.disk(directory.unwrap_or(Path::new(".")));
        let (failed, of_path) = (|why: String| format!("{}: {why}", path.display()), path.to_owned());
        let read = disk.run_slow(move |fs| fs.exists(&of_path).then(|| fs.read_to_end(&of_path)).transpose());
        let read = read.await.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?;
        let partitions = match read {
            Some(bytes) => parse(&bytes, mirror).map_err(failed)?,
            None => BTreeMap::new(),
        };
        Ok(ProgressFile { disk, path: path.to_owned(), mirror: mirror.to_owned(), partitions })
    }

    pub(super) fn of(&self, partition: &NamedPartition, topic_ids: &str) -> Option<&Verified> {
        self.partitions.get(partition).filter(|it| it.topic_ids.is_empty() || it.topic_ids == topic_ids)
    }

    pub(super) async fn set(&mut self, partition: &NamedPartition, verified: Verified) -> Result<(), String> {
        self.partitions.insert(partition.clone(), verified);
        let (path, text) = (self.path.clone(), self.to_json().to_string());
        let written = self.disk.run_slow(move |fs| fs.atomic_write(&path, text.as_bytes())).await;
        let failed = |why: String| format!("{}: {why}", self.path.display());
        written.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))
    }

    fn to_json(&self) -> Value {
        let one = |((topic, partition), Verified { next, hash, topic_ids }): (&NamedPartition, &Verified)| json!({"topic": topic.as_str(), "partition": partition, "next": next, "hash": hash, "topic_ids": topic_ids});
        let partitions: Vec<Value> = self.partitions.iter().map(one).collect();
        json!({"version": VERSION, "mirror": self.mirror, "partitions": partitions})
    }
}

fn parse(bytes: &[u8], mirror: &str) -> Result<BTreeMap<NamedPartition, Verified>, String> {
    let foreign = || "the file was not written by `weir mirror verify --resume`; use another file".to_owned();
    let value: Value = serde_json::from_slice(bytes).map_err(|_| foreign())?;
    if value["version"].as_u64() != Some(VERSION) {
        return Err(foreign());
    }
    if value["mirror"] != *mirror {
        return Err(format!("the file belongs to mirror {}, not {mirror}", value["mirror"]));
    }
    let one = |one: &Value| {
        let partition = i32::try_from(one["partition"].as_i64()?).ok()?;
        let topic_ids = one["topic_ids"].as_str().unwrap_or_default().to_owned();
        let verified =
            Verified { next: one["next"].as_i64()?, hash: one["hash"].as_str()?.to_owned(), topic_ids };
        Some(((Str::from(one["topic"].as_str()?), partition), verified))
    };
    value["partitions"].as_array().into_iter().flatten().map(|part| one(part).ok_or_else(foreign)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_progress_file_reads_back_and_an_unrelated_file_is_rejected() {
        let (host, dir) = (host::real::host(), tempfile::tempdir().expect("a directory"));
        let path = dir.path().join("verified.json");
        let (key, verified) = (
            (Str::from("orders"), 3),
            Verified { next: 41, hash: "ab".to_owned(), topic_ids: "a b".to_owned() },
        );
        let mut file = ProgressFile::open(&host, &path, "old").await.expect("there is none yet");
        file.set(&key, verified.clone()).await.expect("written");
        let file = ProgressFile::open(&host, &path, "old").await.expect("read");
        assert_eq!([file.of(&key, "a b"), file.of(&key, "c b")], [Some(&verified), None]);
        let refused =
            async |mirror: &str| ProgressFile::open(&host, &path, mirror).await.err().unwrap_or_default();
        assert!(refused("other").await.contains("mirror \"old\""));
        let notes = dir.path().join("notes");
        host.disk(dir.path())
            .run_slow(move |fs| fs.atomic_write(&notes, b"my notes"))
            .await
            .expect("run")
            .expect("written");
        let refused = ProgressFile::open(&host, &dir.path().join("notes"), "old").await;
        assert!(refused.is_err_and(|why| why.contains("notes") && why.contains("another file")));
    }
}
