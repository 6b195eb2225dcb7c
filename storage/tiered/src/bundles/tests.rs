//! Tests bundles against a simulated store.

use std::ops::Range;
use std::time::Duration;

use bucket::sim::SimStore;
use host::Instant;
use host::sim::World;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::Offset;

use super::*;
use crate::manifest::Manifest;
use crate::remote_store::RemoteStore;

fn origin() -> Origin {
    Origin { lineage: "a-b".to_owned(), node_id: 1 }
}

/// One batch for each offset.
fn piece(offsets: Range<i64>, value: &[u8]) -> Piece {
    let batch = |offset: i64| {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(offset, None, Some(value), &[]);
        let mut batch = builder.finish();
        batch.header.base_offset = Offset(offset);
        batch.to_bytes()
    };
    Piece { records: offsets.clone().flat_map(batch).collect(), offsets, ..Piece::default() }
}

fn simulate<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(SimStore, RemoteStore) -> F) {
    let (world, objects) = (World::new(1), SimStore::new(1));
    let store = RemoteStore::new(&world.host(), objects.bucket(&world.host()), "c", (1, 1));
    world.block_on(Duration::from_secs(86_400), test(objects, store)).expect("it ends");
}

async fn upload(store: &RemoteStore, pieces: Vec<(&str, Stamp, Piece)>) {
    for (log, stamp, piece) in pieces {
        drop(store.enqueue(log, stamp, piece, Instant::default()));
    }
    store.upload_bundles(&origin()).await.unwrap();
}

/// What another process finds.
async fn read(store: &RemoteStore, log: &str, manifest: &Manifest) -> Vec<u8> {
    let (catalog, mut records) = (Catalog::new(&store.bucket, &store.layout), Vec::new());
    catalog.load().await.unwrap();
    let mut reader = catalog.reader(log, Floor::of(manifest), i64::MAX);
    while let Some(block) = reader.next_block().await.unwrap() {
        records.extend(block.records);
    }
    records
}

async fn clean(store: &RemoteStore, floors: &Floors, now_ms: i64) {
    for group in plan_rewrites(store.bundles.take_inventory(|_| true).0, floors, now_ms) {
        let replaced = store.rewrite_bundles(&group, floors, &origin()).await.unwrap();
        store.bundles.delete(&replaced).await.unwrap();
    }
}

#[test]
fn a_late_piece_of_a_former_leader_and_those_behind_a_fence_do_not_count() {
    simulate(|_, store| async move {
        upload(&store, vec![("a", (1, 0), piece(0..3, b"old")), ("a", (2, 0), piece(3..5, b"new"))]).await;
        upload(&store, vec![("a", (1, 0), piece(2..9, b"old"))]).await;
        let mut manifest = Manifest { log_start: 1, ..Manifest::default() };
        let expected = [piece(1..3, b"old").records, piece(3..5, b"new").records].concat();
        assert_eq!(read(&store, "a", &manifest).await, expected);
        store.bundles.tail("a", &manifest).fence(&mut manifest, 2);
        assert!(read(&store, "a", &manifest).await.is_empty());
        let stamp = store.bundles.tail("a", &manifest).stamp(&manifest, 2);
        upload(&store, vec![("a", stamp, piece(1..2, b"next"))]).await;
        assert_eq!(read(&store, "a", &manifest).await, piece(1..2, b"next").records);
    });
}

#[test]
fn a_changed_bit_costs_at_most_one_piece_and_never_changes_a_record() {
    simulate(|objects, store| async move {
        let records = piece(0..1, b"v").records;
        upload(&store, vec![("a", (0, 0), piece(0..1, b"v")), ("b", (0, 0), piece(0..1, b"v"))]).await;
        let (key, intact) = objects.objects().pop_first().unwrap();
        for at in 0..intact.len() {
            let mut changed = intact.to_vec();
            changed[at] ^= 4;
            for (bytes, count_min) in [(changed, 1), (intact[..at].to_vec(), 0)] {
                objects.insert(&key, bytes);
                let none = Manifest::default();
                let mut found = vec![read(&store, "a", &none).await, read(&store, "b", &none).await];
                found.retain(|one| !one.is_empty());
                assert!(found.len() >= count_min && found.iter().all(|one| *one == records), "{at}");
            }
        }
    });
}

#[test]
fn merges_keep_the_bundles_few_and_drop_what_is_replaced() {
    simulate(|objects, store| async move {
        let (now_ms, none) = (store.host.clock().wall_ms(), Manifest::default());
        for offset in 0..200 {
            // Each record is uploaded twice.
            upload(&store, ["a", "b"].map(|log| (log, (0, 0), piece(offset..offset + 2, b"v"))).into()).await;
            clean(&store, &Floors::new(), now_ms).await;
            assert!(objects.keys().len() <= 17);
        }
        let half = Floor::of(&Manifest { log_start: 100, ..Manifest::default() });
        clean(&store, &[("a".to_owned(), half)].into(), now_ms).await;
        assert_eq!(read(&store, "a", &none).await, piece(0..201, b"v").records);
        clean(&store, &[("a".to_owned(), half)].into(), now_ms + 7 * 3_600_000).await;
        assert_eq!(read(&store, "a", &none).await, piece(100..201, b"v").records);
        clean(&store, &[("a".to_owned(), Floor::REMOVED)].into(), now_ms).await;
        assert!(read(&store, "a", &none).await.is_empty());
        assert_eq!(read(&store, "b", &none).await, piece(0..201, b"v").records);
    });
}

#[test]
fn a_full_queue_takes_no_records_and_is_divided_among_bundles() {
    simulate(|objects, store| async move {
        let (large, mut count) = (piece(0..1, &vec![0; 1 << 20]), 0);
        while store.has_room_for_pieces() {
            drop(store.enqueue(
                &count.to_string(),
                (0, 0),
                large.clone(),
                Instant::from_start(Duration::MAX),
            ));
            count += 1;
            assert!(count <= 64);
        }
        store.bundle_due().await;
        upload(&store, Vec::new()).await;
        assert!(store.has_room_for_pieces() && objects.keys().len() == 4);
    });
}

#[test]
fn joined_and_narrowed_pieces_keep_the_times_the_epochs_and_the_aborts_of_their_batches() {
    let (marks, epochs, aborted) = (vec![(0, false, 50)], vec![(1, 0)], vec![(7, 0, 1), (8, 1, 4)]);
    let mut all = Piece { marks, epochs, aborted, ..piece(0..3, b"v") };
    let (marks, epochs, aborted) = (vec![(3, true, 100)], vec![(1, 0), (2, 4)], vec![(8, 1, 4), (9, 5, 9)]);
    all.join(Piece { marks, epochs, aborted, read_ms: 200, ..piece(3..6, b"v") });
    all.narrow(2..5);
    let (segment, index, records) = all.into_segment("s".to_owned()).unwrap();
    assert_eq!(records, piece(2..5, b"v").records);
    assert_eq!((segment.appended_ms, segment.epochs), ((50, 104), vec![(1, 2), (2, 4)]));
    assert_eq!(index.aborted, [(8, 1, 4)]);
}
