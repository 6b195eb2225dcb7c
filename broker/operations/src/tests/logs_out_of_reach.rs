//! Tests that logs in unavailable log dirs are not recreated elsewhere, and are used again when the dir returns.

use std::path::{Path, PathBuf};

use ::metadata::deletions::KeptTopic;
use ::metadata::{Changes, Record};
use host::Fs;
use host::sim::{CrashKind, DiskFaults};
use protocol::messages::{ConfigRecord, DescribeLogDirsRequest, PartitionChangeRecord, RemoveTopicRecord};
use storage::{LogDir, MoveMark};

use super::*;

pub(super) fn two_dirs() -> BrokerConfig {
    config(&[("log.dirs", "/data,/other")])
}

/// Runs a test against a broker with two log dirs.
fn with_two_dirs<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Rig) -> F + Send + 'static) {
    with_broker(&[("log.dirs", "/data,/other")], test);
}

impl Rig {
    /// Makes a topic in each of the log dirs, `/data` first, with its name as its only record.
    async fn topic_in_each(&self) -> [(&'static str, Uuid); 2] {
        let mut topics = Vec::new();
        for topic in ["a", "b"] {
            topics.push((topic, self.topic(topic, &[1], &[]).await));
            assert_eq!(self.produce(topic, -1, batch(&[topic]).to_bytes()).await.error_code, 0);
        }
        // The controller hears where they are.
        self.sleep(1).await;
        let is_first = self.names("/data").await.contains(&"a-0".to_owned());
        assert_ne!(is_first, self.names("/data").await.contains(&"b-0".to_owned()));
        if is_first { [topics[0], topics[1]] } else { [topics[1], topics[0]] }
    }

    /// Crashes the broker, changes its files and restarts it.
    async fn live_again(&mut self, change: impl FnOnce(&Fs) + Send + 'static) {
        self.node.crash(CrashKind::Process);
        let again = self.node.restart();
        again.disk(Path::new("/data")).run(change).await.unwrap();
        self.broker =
            BrokerServer::start(&again, two_dirs(), self.controllers.clone()).await.expect("started");
        self.broker.ready().await;
    }

    /// The end offset of each stray log in a log dir.
    async fn stray_ends(&self, dir: &'static str) -> Vec<i64> {
        let ends = move |fs: &Fs| {
            let logs = LogDir::stored_logs(fs, Path::new(dir)).unwrap().into_iter();
            let strays = logs.filter(|log| log.is_stray).map(|log| Path::new(dir).join(log.name));
            strays.map(|stray| LogDir::summarize(fs, &stray).unwrap().end_offset).collect()
        };
        self.broker.host.disk(Path::new(dir)).run(ends).await.unwrap()
    }

    async fn change(&self, topic_id: Uuid, change: PartitionChangeRecord) {
        self.controller.append(vec![Record::from(PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            ..change
        })]);
        self.sleep(1).await;
    }
}

fn identity(dir: &str) -> PathBuf {
    Path::new(dir).join("meta.properties")
}

/// Makes a log dir one that cannot be opened.
fn hide_identity(fs: &Fs, dir: &str) {
    fs.rename(&identity(dir), &Path::new(dir).join("hidden")).unwrap();
    fs.atomic_write(&identity(dir), b"").unwrap();
    fs.remove_file(&Path::new(dir).join("meta.properties.copy")).unwrap();
}

fn give_identity_back(fs: &Fs, dir: &str) {
    fs.rename(&Path::new(dir).join("hidden"), &identity(dir)).unwrap();
}

#[test]
fn a_log_dir_that_cannot_be_opened_is_offline_and_its_logs_are_not_recreated() {
    with_two_dirs(async |mut rig: Rig| {
        let [(here, _), (there, _)] = rig.topic_in_each().await;
        rig.live_again(|fs| hide_identity(fs, "/other")).await;
        assert_eq!(records(&rig.fetch(&fetch_request(here, 0)).await), [(0, here.to_owned())]);
        assert_ne!(rig.produce(there, -1, batch(&["x"]).to_bytes()).await.error_code, 0);
        rig.topic("new", &[1], &[]).await;
        assert_eq!(rig.produce("new", -1, batch(&["x"]).to_bytes()).await.error_code, 0);
        let response = rig.call(4, &DescribeLogDirsRequest::default()).await.results;
        let response: Vec<_> = response.iter().map(|dir| (&*dir.log_dir, code(dir.error_code))).collect();
        assert_eq!(response, [("/data", ErrorCode::None), ("/other", ErrorCode::KafkaStorageError)]);

        rig.node.crash(CrashKind::Process);
        let again = rig.node.restart();
        again.disk(Path::new("/data")).run(|fs| hide_identity(fs, "/data")).await.unwrap();
        let none_is_left = BrokerServer::start(&again, two_dirs(), rig.controllers.clone()).await;
        let error = none_is_left.expect_err("refused").to_string();
        assert!(error.contains("/data/meta.properties") && error.contains("remove the file"), "{error}");
    });
}

/// The dir was there when the broker started, and failed with the first access to the log.
#[test]
fn a_log_that_cannot_be_opened_is_not_recreated_when_its_metadata_changes() {
    with_two_dirs(async |mut rig: Rig| {
        let [_, (there, topic_id)] = rig.topic_in_each().await;
        let [file, hidden] = ["partition.metadata", "hidden"]
            .map(|name| Path::new("/other").join(format!("{there}-0")).join(name));
        let (from, to) = (file.clone(), hidden.clone());
        let unreadable = move |fs: &Fs| {
            fs.rename(&from, &to).unwrap();
            fs.create_dir_all(&from).unwrap();
        };
        rig.live_again(unreadable).await;
        assert!(rig.broker.log_dirs.is_offline(Path::new("/other")));
        // As it is until the controller has heard of the last move.
        let directories = Some(vec![Uuid::DIRECTORY_UNASSIGNED]);
        rig.change(topic_id, PartitionChangeRecord { directories, leader: 1, ..Default::default() }).await;
        assert!(!rig.names("/data").await.contains(&format!("{there}-0")));

        let readable = move |fs: &Fs| {
            fs.remove_dir_all(&file).unwrap();
            fs.rename(&hidden, &file).unwrap();
        };
        rig.live_again(readable).await;
        assert_eq!(records(&rig.fetch(&fetch_request(there, 0)).await), [(0, there.to_owned())]);
    });
}

#[test]
fn the_metadata_decides_between_copies_of_a_log_in_two_dirs() {
    with_two_dirs(async |mut rig: Rig| {
        let [(topic, topic_id), _] = rig.topic_in_each().await;
        rig.live_again(|fs| hide_identity(fs, "/data")).await;
        // The replica leaves this broker, and comes back as a new one.
        let replicas = |id: i32| PartitionChangeRecord {
            replicas: Some(vec![id]),
            isr: Some(vec![id]),
            directories: Some(vec![Uuid::DIRECTORY_UNASSIGNED]),
            leader: id,
            ..Default::default()
        };
        rig.change(topic_id, replicas(2)).await;
        rig.change(topic_id, replicas(1)).await;
        assert_eq!(rig.produce(topic, -1, batch(&["new"]).to_bytes()).await.base_offset, 0);

        rig.live_again(|fs| give_identity_back(fs, "/data")).await;
        assert_eq!(records(&rig.fetch(&fetch_request(topic, 0)).await), [(0, "new".to_owned())]);
        let left = rig.names("/data").await;
        let is_aside = |name: &String| name.starts_with(&format!("{topic}-0.")) && name.ends_with("-stray");
        assert!(left.iter().any(is_aside) && !left.contains(&format!("{topic}-0")), "{left:?}");
    });
}

fn copy_log(fs: &Fs, from: &Path, to: &Path) {
    fs.create_dir_all(to).unwrap();
    for name in fs.list(from).unwrap() {
        fs.atomic_write(&to.join(&name), &fs.read_to_end(&from.join(&name)).unwrap()).unwrap();
    }
}

#[test]
fn a_log_with_another_topic_id_is_set_aside() {
    with_two_dirs(async |mut rig: Rig| {
        let [(topic, _), _] = rig.topic_in_each().await;
        let file = PathBuf::from(format!("/data/{topic}-0/partition.metadata"));
        let text = format!("version: 0\ntopic_id: {}", Uuid(u128::MAX / 3));
        rig.live_again(move |fs| fs.atomic_write(&file, text.as_bytes()).unwrap()).await;
        assert_eq!(rig.stray_ends("/data").await, [1]);
    });
}

#[test]
fn the_copy_of_a_move_is_deleted_only_if_the_original_has_its_records() {
    with_two_dirs(async |mut rig: Rig| {
        let [(here, _), (there, _)] = rig.topic_in_each().await;
        let change = move |fs: &Fs| {
            let original = PathBuf::from(format!("/data/{here}-0"));
            copy_log(fs, &original, Path::new(&format!("/other/{here}-0.{:032x}-future", 1)));
            MoveMark::Copying.write(fs, Path::new(&format!("/other/{there}-0"))).unwrap();
        };
        rig.live_again(change).await;
        assert_eq!(rig.stray_ends("/other").await, [1]);
        let names = rig.names("/other").await;
        assert!(!names.iter().any(|name| name.ends_with("1-future")), "{names:?}");
        assert!(names.iter().any(|name| name.starts_with(there) && name.ends_with("-stray")), "{names:?}");
    });
}

#[test]
fn an_old_copy_with_the_mark_of_a_move_does_not_replace_a_longer_log() {
    with_two_dirs(async |mut rig: Rig| {
        let [(topic, _), _] = rig.topic_in_each().await;
        let log = move |dir: &str| PathBuf::from(format!("{dir}/{topic}-0"));
        rig.live_again(move |fs| copy_log(fs, &log("/data"), Path::new("/other/backup"))).await;
        assert_eq!(rig.produce(topic, -1, batch(&["later"]).to_bytes()).await.base_offset, 1);
        let put_back = move |fs: &Fs| {
            fs.rename(Path::new("/other/backup"), &log("/other")).unwrap();
            MoveMark::Moved { at_ms: 1 }.write(fs, &log("/other")).unwrap();
        };
        rig.live_again(put_back).await;
        assert_eq!(records(&rig.fetch(&fetch_request(topic, 0)).await).len(), 2);
        assert_eq!(rig.stray_ends("/other").await, [1]);
    });
}

/// The records with which a standby keeps a topic that its primary has deleted.
fn keeping(rig: &Rig, topic_id: Uuid) -> Vec<Record> {
    let (image, resource) = (rig.broker.metadata.applied(), KeptTopic::resource(topic_id));
    let record = |(name, value)| {
        Record::from(ConfigRecord {
            resource_type: resource.kind.0,
            resource_name: resource.name.clone(),
            name,
            value: Some(value),
            ..Default::default()
        })
    };
    let values = KeptTopic::values_of(&image, image.topics.by_id(topic_id).unwrap(), 0);
    let removal = Record::from(RemoveTopicRecord { topic_id, ..Default::default() });
    values.into_iter().map(record).chain([removal]).collect()
}

#[test]
fn a_kept_topic_is_listed_with_all_its_logs_as_soon_as_clients_see_its_deletion() {
    const PARTITIONS: i32 = 8;
    with_broker(&[], async |rig: Rig| {
        let topic_id = rig.controller.create_topic("t", PARTITIONS, &[1], &[]);
        rig.until(|rig| rig.broker.metadata.applied().topics.by_id(topic_id).is_some()).await;
        for partition in 0..PARTITIONS {
            rig.put("t", partition).await;
        }
        let stall = Duration::from_millis(50);
        rig.node.set_disk_faults(DiskFaults {
            stalls_per_million: 1_000_000,
            stall,
            ..DiskFaults::default()
        });
        rig.controller.append(keeping(&rig, topic_id));
        rig.until(|rig| rig.broker.metadata.current().topics.by_id(topic_id).is_none()).await;
        assert!(rig.broker.metadata.applied().topics.by_id(topic_id).is_some(), "the disk is too fast");

        let response =
            rig.call(5, &DescribeLogDirsRequest { include_strays: true, ..Default::default() }).await;
        assert!(String::from_utf8_lossy(&response.kept_topics).contains(&topic_id.to_string()));
        assert_eq!(response.strays.len(), PARTITIONS as usize);
    });
}

#[test]
fn a_log_that_a_snapshot_lacks_is_set_aside_and_a_deleted_one_is_not() {
    with_two_dirs(async |rig: Rig| {
        let [(_, here), (_, there)] = rig.topic_in_each().await;
        for (topic_id, has_snapshot) in [(here, true), (there, false)] {
            let before = rig.broker.metadata.applied();
            let image = before.with(&[Record::from(RemoveTopicRecord { topic_id, ..Default::default() })]);
            let changes = Changes { removed_topics: [topic_id].into(), has_snapshot, ..Changes::default() };
            rig.broker.replicas.apply(&before, &image, &changes, &Default::default()).await;
        }
        assert_eq!((rig.stray_ends("/data").await, rig.stray_ends("/other").await), (vec![1], vec![]));
    });
}
