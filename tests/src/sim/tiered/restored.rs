//! Restores one partition to a scratch directory of the store, and reads the objects as a consumer would get them.

use host::Host;
use protocol::batch::batches;
use protocol::ids::PartitionId;
use tiered::bundles::Catalog;
use tiered::restore::{Plan, Selection, Source, TopicDir};
use tiered::{Document, Layout, Manifest, SegmentIndex};

use crate::sim::Cluster;
use crate::sim::invariants::tiered_logs;

const SCRATCH: &str = "scratch";

pub fn source(id: PartitionId, selection: Selection, is_compacted: bool) -> Source {
    Source {
        dir: TopicDir { layout: tiered_logs::layout(), id: id.topic_id },
        selection,
        time_ms: None,
        is_compacted,
    }
}

/// The plan keeps no records in memory.
pub async fn plan(cluster: &Cluster, host: &Host, source: &Source, partition: i32) -> Plan {
    let bucket = cluster.store.bucket(host);
    let catalog = Catalog::new(&bucket, &source.dir.layout).into();
    Plan::all(&bucket, &catalog, source, partition).await.expect("the store works")
}

/// The offsets and the values of the committed records.
pub async fn records(cluster: &Cluster, host: &Host, source: &Source, plan: &Plan) -> Vec<(i64, String)> {
    let (store, layout) = (&cluster.store, Layout::new(SCRATCH));
    let id = PartitionId { topic_id: source.dir.id, partition: 0 };
    let keys = if source.is_compacted { layout.generations(id).restored() } else { layout.partition(id) };
    let target = TopicDir { layout, id: id.topic_id };
    plan.copy(&store.bucket(host), (source, &target), 0, &|_| {}).await.expect("the restore works");
    let object = |key: String| store.object(&key).expect("the restore has written it");
    let manifest = Manifest::decode(SCRATCH, &object(keys.manifest())).expect("it is intact");
    let mut found = Vec::new();
    for segment in &manifest.segments {
        let index = SegmentIndex::decode(SCRATCH, &object(keys.index(&segment.name))).expect("it is intact");
        for batch in batches(object(keys.records(&segment.name))).flatten() {
            let (header, base) = (batch.header, batch.header.base_offset.0);
            let is_aborted =
                index.aborted_in(base, base + 1).iter().any(|it| it.producer_id == header.producer_id.0);
            if !header.is_control() && !is_aborted && base < segment.end_offset {
                for record in batch.records(1 << 24).expect("it is not compressed").flatten() {
                    let value = String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned();
                    found.push((record.offset.0, value));
                }
            }
        }
    }
    store.keys().iter().filter(|key| key.starts_with(SCRATCH)).for_each(|key| drop(store.remove(key)));
    found.retain(|(offset, _)| *offset >= manifest.start());
    found
}
