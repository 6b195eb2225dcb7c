//! The store has every record that a replica has deleted locally, and in the end nothing that no manifest lists.
//!
//! The checks read the store directly, so a broker's cache cannot hide a missing object.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use protocol::ids::PartitionId;
use serde_json::{Value, from_value};
use tiered::{Document, Layout, Manifest, PartitionKeys, RemoteSegment, TopicEntry};

use crate::sim::findings::Findings;
use crate::sim::tiered::ledger::Ledger;
use crate::sim::{CLUSTER_ID, Cluster};

pub const IN_NEITHER_TIER: &str = "a replica deleted records that the manifest does not list";
pub const MISSING_OBJECT: &str = "a manifest lists an object that does not exist";
pub const FORMER_LEADER: &str = "a former leader replaced a manifest";
pub const LEAKED: &str = "no manifest lists an object";
pub const NOT_PURGED: &str = "an object of a deleted topic remains";

pub fn layout() -> Layout {
    Layout::new(&CLUSTER_ID.to_string())
}

/// The manifest of a partition as the store has it now.
pub fn manifest(cluster: &Cluster, id: PartitionId) -> Option<Manifest> {
    let keys = layout().partition(id);
    match cluster.store.object(&keys.manifest())?.starts_with(b"weir paged-manifest ") {
        true => Some(paged_manifest(cluster, &keys)),
        false => document(cluster, &keys.manifest()),
    }
}

/// Joins a manifest and its pages without requests, which would change the run.
fn paged_manifest(cluster: &Cluster, keys: &PartitionKeys) -> Manifest {
    const VALID: &str = "brokers write valid documents";
    let read = |key: &str| -> Value {
        let bytes = cluster.store.object(key).expect("the pages of a manifest exist");
        serde_json::from_slice(bytes.splitn(2, |byte| *byte == b'\n').last().unwrap_or_default())
            .expect(VALID)
    };
    let mut head = read(&keys.manifest());
    let skipped = head["paging"]["skipped"].as_u64().expect(VALID) as usize;
    let mut manifest: Manifest = from_value(head["rest"].take()).expect(VALID);
    manifest.pages = from_value(head["paging"].take()).expect(VALID);
    let page =
        |name| from_value::<Vec<RemoteSegment>>(read(&keys.page(name))["segments"].take()).expect(VALID);
    let paged: Vec<RemoteSegment> = manifest.pages.names().flat_map(page).skip(skipped).collect();
    let mut entries = paged.into_iter().chain(std::mem::take(&mut manifest.segments));
    for (count, since_ms) in from_value::<Vec<(usize, i64)>>(head["expired"].take()).expect(VALID) {
        manifest.expired.extend(entries.by_ref().take(count).map(|segment| (segment, since_ms)));
    }
    Manifest { segments: entries.collect(), ..manifest }
}

fn document<D: Document>(cluster: &Cluster, key: &str) -> Option<D> {
    Some(D::decode(key, &cluster.store.object(key)?).expect("brokers write valid documents"))
}

pub struct Tiers {
    ledger: Arc<Mutex<Ledger>>,
    /// The manifests at the last look, with their bytes.
    manifests: BTreeMap<PartitionId, (Option<Bytes>, Manifest)>,
}

impl Tiers {
    pub fn new(ledger: Arc<Mutex<Ledger>>) -> Tiers {
        Tiers { ledger, manifests: BTreeMap::new() }
    }

    /// Reports to the ledger.
    pub fn look(&mut self, cluster: &Cluster) {
        let Some(committed) = cluster.committed() else { return };
        let (brokers, layout) = (cluster.live_brokers(), layout());
        let objects: BTreeSet<String> = cluster.store.keys().into_iter().collect();
        let mut ledger = self.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        for topic in committed.image.topics.iter() {
            for index in topic.partitions.keys() {
                let id = PartitionId { topic_id: topic.id, partition: *index };
                let (keys, place) = (layout.partition(id), (&*topic.name, *index));
                let (bytes, known) = self.manifests.entry(id).or_default();
                let stored = cluster.store.object(&keys.manifest());
                if stored != *bytes {
                    let new = manifest(cluster, id).unwrap_or_default();
                    if new.leader_epoch < known.leader_epoch {
                        let (new, old) = (new.leader_epoch, known.leader_epoch);
                        ledger
                            .findings
                            .report(FORMER_LEADER, format_args!("{place:?}: epoch {new} after {old}"));
                    }
                    tracing::trace!("{:?} the manifest of {place:?}: {new:?}", cluster.world.now());
                    (*bytes, *known) = (stored, new);
                }
                for (broker, replica) in
                    brokers.iter().filter_map(|(at, one)| Some((at, one.replicas.find(id)?)))
                {
                    let offsets = replica.offsets();
                    let local_start = replica.remote_status().map_or(0, |status| status.local_start.0);
                    ledger.saw_offsets(place, offsets.log_start.0, offsets.log_end.0, "on a broker");
                    let first = offsets.log_start.0.max(known.log_start);
                    if first < local_start && (known.start() > first || known.end() < local_start) {
                        let listed = known.start()..known.end();
                        let details =
                            format_args!("{place:?} on {broker}: {first}..{local_start}, not in {listed:?}");
                        ledger.findings.report(IN_NEITHER_TIER, details);
                    }
                }
                ledger.saw_offsets(place, known.log_start, 0, "in the manifest");
                let listed = known.names().flat_map(|name| [keys.records(name), keys.index(name)]);
                for key in listed.filter(|key| !objects.contains(key)) {
                    ledger.findings.report(MISSING_OBJECT, format_args!("{key}"));
                }
            }
        }
    }
}

/// The objects below `topics/` that must not exist long after the last fault.
///
/// A broker whose clock had jumped may have dated a deletion after `faults_ended_ms`. Such a topic may remain.
pub fn leaks(cluster: &Cluster, faults_ended_ms: i64) -> Vec<String> {
    let (layout, image) = (layout(), cluster.committed().expect("a controller runs").image);
    let mut listed = BTreeSet::new();
    for topic in image.topics.iter() {
        listed.insert(layout.topic_entry(topic.id));
        for index in topic.partitions.keys() {
            let id = PartitionId { topic_id: topic.id, partition: *index };
            let (keys, manifest) = (layout.partition(id), manifest(cluster, id).unwrap_or_default());
            listed.insert(keys.manifest());
            listed.extend(manifest.pages.names().map(|name| keys.page(name)));
            listed.extend(manifest.names().flat_map(|name| [keys.records(name), keys.index(name)]));
        }
    }
    let (mut findings, prefix) = (Findings::default(), format!("{}/", layout.topics_dir()));
    for key in cluster.store.keys().into_iter().filter(|key| !listed.contains(key)) {
        let Some((topic_id, _)) = key.strip_prefix(&prefix).and_then(|rest| rest.split_once('/')) else {
            continue;
        };
        let entry: Option<TopicEntry> = document(cluster, &format!("{prefix}{topic_id}/topic"));
        if image.topics.iter().any(|topic| topic.id.to_string() == topic_id) {
            findings.report(LEAKED, format_args!("{key}"));
        } else if entry.as_ref().and_then(|entry| entry.deleted_ms).is_none_or(|ms| ms <= faults_ended_ms) {
            findings.report(NOT_PURGED, format_args!("{key} of {entry:?}"));
        }
    }
    findings.broken
}
