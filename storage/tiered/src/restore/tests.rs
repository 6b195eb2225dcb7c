//! Tests restores against a simulated store.

use std::time::Duration;

use bucket::sim::{Faults, SimStore};
use bytes::Bytes;
use host::sim::World;
use protocol::batch::{Batch, BatchBuilder, BatchOptions, batches, end_transaction_batch};
use protocol::ids::{Offset, ProducerId};

use super::*;
use crate::backup::PURGING;
use crate::manifest::RemoteSegment;
use crate::segment_index::{Block, SegmentIndex};

fn dir(id: u128) -> TopicDir {
    TopicDir { layout: Layout::new("c"), id: Uuid(id) }
}

fn transactional(producer_id: i64) -> Batch {
    let producer_id = ProducerId(producer_id);
    let options = BatchOptions { transactional: true, producer_id, base_sequence: 0, ..Default::default() };
    let mut batch = BatchBuilder::new(options);
    batch.append(1000, None, Some(b"v"), &[]);
    batch.finish()
}

fn marker(producer_id: i64, commit: bool) -> Batch {
    end_transaction_batch(commit, ProducerId(producer_id), 0, 0, 1000)
}

/// Stores a segment of the source and appends it to `manifest`. Each batch has one record.
fn add(store: &SimStore, manifest: &mut Manifest, batches: Vec<Batch>, aborted: Vec<(i64, i64, i64)>) {
    let (base_offset, keys) = (manifest.end(), dir(1).partition(0));
    let mut bytes = Vec::new();
    for (mut batch, offset) in batches.into_iter().zip(base_offset..) {
        batch.header.base_offset = Offset(offset);
        bytes.extend(batch.to_bytes());
    }
    let (bytes, name) = (Bytes::from(bytes), base_offset.to_string());
    let block = Block::describe(&bytes, 0).expect("the batches are intact");
    let index = SegmentIndex { name: name.clone(), blocks: vec![block], aborted, ..Default::default() };
    store.insert(&keys.records(&name), bytes);
    store.insert(&keys.index(&name), index.encode());
    let Block { end_offset, size_bytes, .. } = block;
    let segment = RemoteSegment { name, base_offset, end_offset, size_bytes, ..Default::default() };
    manifest.append(segment, &[(7, 0)]);
    store.insert(&keys.manifest(), manifest.encode());
}

/// An unclean election has abandoned the markers of producers 2 and 3, which are open at offset 6.
fn store_with_shortened_segment(seed: u64) -> SimStore {
    let (store, mut manifest) = (SimStore::new(seed), Manifest::default());
    add(&store, &mut manifest, vec![transactional(1), marker(1, false)], vec![(1, 0, 1)]);
    let mut batches = vec![transactional(1), transactional(2), transactional(3), marker(1, true)];
    batches.extend([marker(2, false), marker(3, true)]);
    add(&store, &mut manifest, batches, vec![(2, 3, 6)]);
    manifest.segments[1].end_offset = 6;
    store.insert(&dir(1).partition(0).manifest(), manifest.encode());
    store
}

fn simulate<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    store: &SimStore,
    test: impl FnOnce(Bucket) -> F,
) -> T {
    let world = World::new(1);
    world.block_on(Duration::from_secs(86_400), test(store.bucket(&world.host()))).expect("it ends")
}

fn source() -> Source {
    Source { dir: dir(1), selection: Selection::Live, time_ms: None, is_compacted: false }
}

async fn plan(bucket: &Bucket) -> Result<Plan, RemoteError> {
    Plan::all(bucket, &Catalog::for_restore(bucket, &dir(1).layout), &source(), 0).await
}

async fn restore(bucket: &Bucket) -> Result<Receipt, RemoteError> {
    plan(bucket).await?.copy(bucket, (&source(), &dir(2)), 0, &|_| {}).await
}

async fn restore_until_done(bucket: Bucket) -> Receipt {
    loop {
        if let Ok(receipt) = restore(&bucket).await {
            // A stored receipt lacks this field.
            return Receipt { source_end: None, ..receipt };
        }
    }
}

fn document<D: Document>(store: &SimStore, key: &str) -> D {
    D::decode(key, &store.object(key).expect("it exists")).expect("it is intact")
}

#[test]
fn transactions_that_are_open_in_a_shortened_segment_get_their_markers() {
    let store = store_with_shortened_segment(1);
    let receipt = simulate(&store, restore_until_done);
    assert_eq!((receipt.end_offset, receipt.cut_transactions), (8, 1));
    let keys = dir(2).partition(0);
    let manifest: Manifest = document(&store, &keys.manifest());
    let name = &manifest.segments[2].name;
    let written = batches(store.object(&keys.records(name)).expect("it exists")).flatten();
    let written: Vec<_> =
        written.map(|b| (b.header.base_offset.0, b.header.leader_epoch.0, b.payload)).collect();
    assert_eq!(written, [(6, 7, marker(2, false).payload), (7, 7, marker(3, true).payload)]);
    assert_eq!(document::<SegmentIndex>(&store, &keys.index(name)).aborted, [(2, 3, 6)]);
}

#[test]
fn repeated_attempts_on_a_failing_store_give_the_same_objects() {
    let reliable = store_with_shortened_segment(1);
    let expected = simulate(&reliable, restore_until_done);
    for seed in 0..30 {
        let store = store_with_shortened_segment(seed);
        store.set_faults(Faults::all(30_000));
        assert_eq!(simulate(&store, restore_until_done), expected, "seed {seed}");
        store.apply_pending_writes();
        assert_eq!(store.objects(), reliable.objects(), "seed {seed}");
    }
}

#[test]
fn a_restore_continues_if_the_source_deletes_a_segment_meanwhile() {
    let store = store_with_shortened_segment(1);
    let source = store.clone();
    let receipt = simulate(&store, |bucket| async move {
        let keys = dir(1).partition(0);
        let mut manifest: Manifest = document(&source, &keys.manifest());
        manifest.advance_start(2);
        let plan = plan(&bucket).await?;
        source.insert(&keys.manifest(), manifest.encode());
        source.remove(&keys.index("0"));
        plan.copy(&bucket, (&self::source(), &dir(2)), 0, &|_| {}).await
    });
    assert_eq!(receipt.map(|receipt| (receipt.start_offset, receipt.end_offset)), Ok((2, 8)));
}

#[test]
fn the_abort_markers_of_a_missing_segment_are_written_again() {
    let (store, mut manifest) = (SimStore::new(1), Manifest::default());
    add(&store, &mut manifest, vec![transactional(1)], vec![(1, 0, 2)]);
    add(&store, &mut manifest, vec![transactional(1), marker(1, false), transactional(1)], vec![(1, 0, 2)]);
    add(&store, &mut manifest, vec![transactional(1), marker(1, true)], Vec::new());
    store.remove(&dir(1).partition(0).records("1"));
    assert_eq!(simulate(&store, restore_until_done).gaps, [(1, 4)]);
    let keys = dir(2).partition(0);
    let segments = document::<Manifest>(&store, &keys.manifest()).segments;
    let offsets: Vec<_> = segments.iter().map(|segment| (segment.base_offset, segment.end_offset)).collect();
    assert_eq!(offsets, [(0, 1), (1, 3), (3, 6)]);
    assert_eq!(document::<SegmentIndex>(&store, &keys.index(&segments[1].name)).aborted, [(1, 0, 2)]);
}

#[test]
fn a_copy_that_the_store_confirms_but_lacks_is_repeated() {
    let store = store_with_shortened_segment(1);
    let (faulty, key) = (store.clone(), dir(2).partition(0).records("0"));
    simulate(&store, |bucket| async move {
        let plan = plan(&bucket).await.expect("the store works");
        let losses = std::sync::atomic::AtomicUsize::new(0);
        let lose_once = |_| {
            if faulty.object(&key).is_some() && losses.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 0
            {
                faulty.remove(&key);
            }
        };
        plan.copy(&bucket, (&source(), &dir(2)), 0, &lose_once).await.expect("the second copy works");
        assert!(faulty.object(&key).is_some() && losses.into_inner() > 1);
    });
}

#[test]
fn a_purge_can_be_postponed_only_before_it_begins() {
    let (store, key) = (SimStore::new(1), dir(1).layout.topic_entry(dir(1).id));
    for (before, after) in [(None, None), (Some(5), Some(100)), (Some(PURGING), Some(PURGING))] {
        store.insert(&key, TopicEntry { deleted_ms: before, ..Default::default() }.encode());
        let result = simulate(&store, |bucket| async move { postpone_purge(&bucket, &dir(1), 100).await });
        assert_eq!(result, Ok(before != Some(PURGING)));
        assert_eq!(document::<TopicEntry>(&store, &key).deleted_ms, after);
    }
}
