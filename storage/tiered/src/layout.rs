//! The keys of a cluster's objects. Clusters can share a bucket, because every key begins with the cluster id.
//!
//!     <cluster id>/store                                            the cluster's mark (`store_mark.rs`)
//!     <cluster id>/topics/<topic id>/topic                          name and settings (`TopicEntry`)
//!     <cluster id>/topics/<topic id>/0/manifest                     the segments of partition 0 (`Manifest`)
//!     <cluster id>/topics/<topic id>/0/<offset>-<epoch>-<random>.log       record batches, as on disk
//!     <cluster id>/topics/<topic id>/0/<offset>-<epoch>-<random>.index     `SegmentIndex`
//!     <cluster id>/topics/<topic id>/0/<random>.page                older entries of a long manifest
//!     <cluster id>/topics/<topic id>/0/discard                      an operator's `DiscardRequest`
//!     <cluster id>/topics/<topic id>/backup/0/<generation>/...      the same for a compacted topic
//!     <cluster id>/backups/...                                      what `weir cluster restore` needs

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::Uuid;
use protocol::ids::PartitionId;

use crate::backup::Generations;

/// A cluster id may be any text.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    root: String,
}

/// The keys of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionKeys {
    pub dir: String,
}

impl Layout {
    /// Stores treat `%` in keys differently, so `.` introduces an escaped byte.
    pub fn new(cluster_id: &str) -> Layout {
        Layout { root: utf8_percent_encode(cluster_id, ESCAPED).to_string().replace('%', ".") }
    }

    /// The layout of a top-level directory of the bucket.
    pub fn of_dir(root: &str) -> Layout {
        Layout { root: root.to_owned() }
    }

    pub fn root(&self) -> &str {
        &self.root
    }

    pub fn mark(&self) -> String {
        format!("{}/store", self.root)
    }

    pub fn backups_dir(&self) -> String {
        format!("{}/backups", self.root)
    }

    pub fn topics_dir(&self) -> String {
        format!("{}/topics", self.root)
    }

    pub fn topic_dir(&self, topic_id: Uuid) -> String {
        format!("{}/topics/{topic_id}", self.root)
    }

    pub fn topic_entry(&self, topic_id: Uuid) -> String {
        format!("{}/topic", self.topic_dir(topic_id))
    }

    /// The backups of all partitions of a compacted topic.
    pub fn topic_backup_dir(&self, topic_id: Uuid) -> String {
        format!("{}/backup", self.topic_dir(topic_id))
    }

    pub fn generations(&self, id: PartitionId) -> Generations {
        Generations { dir: format!("{}/{}", self.topic_backup_dir(id.topic_id), id.partition) }
    }

    pub fn partition(&self, id: PartitionId) -> PartitionKeys {
        PartitionKeys { dir: format!("{}/{}", self.topic_dir(id.topic_id), id.partition) }
    }
}

impl PartitionKeys {
    pub fn manifest(&self) -> String {
        format!("{}/manifest", self.dir)
    }

    pub fn page(&self, page_name: &str) -> String {
        format!("{}/{page_name}.page", self.dir)
    }

    pub fn discard_request(&self) -> String {
        format!("{}/discard", self.dir)
    }

    pub fn records(&self, segment_name: &str) -> String {
        format!("{}/{segment_name}.log", self.dir)
    }

    pub fn index(&self, segment_name: &str) -> String {
        format!("{}/{segment_name}.index", self.dir)
    }

    /// The name of the segment that an object belongs to. None for other objects.
    pub fn segment_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        let file = key.strip_prefix(&self.dir)?.strip_prefix('/')?;
        file.strip_suffix(".log").or(file.strip_suffix(".index")).filter(|name| !name.contains('/'))
    }
}

/// Each attempt to upload a segment uses a new name, so a late request never replaces an object that is in use.
pub fn segment_name(base_offset: i64, leader_epoch: i32, random: u64) -> String {
    format!("{base_offset:020}-{leader_epoch}-{random:016x}")
}

/// The base offset in the name of a segment.
pub(crate) fn base_offset_of(segment_name: &str) -> Option<i64> {
    segment_name.split_once('-')?.0.parse().ok()
}

/// The epoch of the leader that uploaded a segment.
pub(crate) fn leader_epoch_of(segment_name: &str) -> Option<i32> {
    segment_name.split('-').nth(1)?.parse().ok()
}
