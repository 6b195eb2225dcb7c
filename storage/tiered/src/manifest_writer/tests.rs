//! Tests the writes of a leader against a simulated store.

use bucket::Operation;
use bucket::sim::SimStore;
use host::sim::World;
use protocol::Uuid;
use protocol::ids::PartitionId;
use storage::Retention;

use super::*;
use crate::layout::segment_name;
use crate::remote_store::RemoteStore;

const ID: PartitionId = PartitionId { topic_id: Uuid(1), partition: 0 };

fn simulate<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(SimStore, Arc<RemoteLog>) -> F) {
    let (world, store) = (World::new(1), SimStore::new(1));
    let remote = Arc::new(RemoteStore::new(&world.host(), store.bucket(&world.host()), "c", (1, 1)));
    let log = RemoteLog::new(&remote, ID, Arc::default());
    world.block_on(Duration::from_secs(86_400), test(store, log)).expect("it ends");
}

/// Lists more segments of ten offsets, and keeps `kept` of them in the log. Expired ones stay for 100 segments.
async fn append(writer: &mut ManifestWriter, count: i64, kept: i64, uses_pages: bool) {
    let mut next = Manifest::clone(writer.manifest());
    for _ in 0..count {
        let (base_offset, end_offset) = (next.end(), next.end() + 10);
        let name = segment_name(base_offset, 0, 0);
        next.append(RemoteSegment { name, base_offset, end_offset, ..Default::default() }, &[(0, 0)]);
    }
    let end = next.end();
    next.expire_below(end - 10 * kept, end);
    next.drop_due(1000, Retention::default(), end);
    writer.commit(next, uses_pages).await.expect("the store is healthy");
    writer.delete_dropped().await.expect("the store is healthy");
}

#[test]
fn a_write_stays_small_however_long_the_manifest_is() {
    simulate(async |store, log| {
        let mut writer = ManifestWriter::load(&log, 0, false).await.expect("it is absent");
        let (follower, bucket) = (RemoteLog::new(&log.store, ID, Arc::default()), &log.store.bucket);
        for round in 0..150 {
            append(&mut writer, 7 + round % 20, 1500, true).await;
            let head = store.object(&log.keys.manifest()).expect("it was written");
            assert!(head.len() < 16_000, "{} bytes in round {round}", head.len());
            let before = bucket.requests(Operation::Get).sent;
            let (read, _) = follower.load().await.expect("it is intact").expect("it exists");
            assert_eq!(&read, writer.manifest());
            assert!(bucket.requests(Operation::Get).sent - before <= 2, "known pages are not downloaded");
            let pages = store.keys().iter().filter(|key| key.ends_with(".page")).count();
            assert!(pages == read.pages.names().count() && pages <= 8, "{pages} pages");
        }
        let (read, _) = Manifest::read(bucket, &log.keys.manifest()).await.expect("intact").expect("exists");
        assert!(read.segments.len() == 1500 && !read.expired.is_empty());
        assert_eq!(&read, &**writer.manifest());
    });
}

#[test]
fn pages_are_written_only_on_request_and_earlier_releases_reject_them() {
    simulate(async |store, log| {
        let mut writer = ManifestWriter::load(&log, 0, false).await.expect("it is absent");
        let stored = || Manifest::decode("m", &store.object(&log.keys.manifest()).expect("it was written"));
        append(&mut writer, 300, 1000, false).await;
        assert_eq!(stored().map(|manifest| manifest.segments.len()), Ok(300));
        append(&mut writer, 1, 1000, true).await;
        assert_eq!(stored(), Err(RemoteError::NewerFormat { key: "m".to_owned(), found: 2 }));
        append(&mut writer, 1, 1000, false).await;
        assert_eq!(stored().map(|manifest| manifest.segments.len()), Ok(302));
        assert_eq!(store.keys(), [log.keys.manifest()]);
    });
}

#[test]
fn a_missing_page_counts_as_damage() {
    simulate(async |store, log| {
        let mut writer = ManifestWriter::load(&log, 0, false).await.expect("it is absent");
        append(&mut writer, 100, 1000, true).await;
        store.remove(&log.keys.page(writer.manifest().pages.names().next().expect("a page")));
        let restarted = RemoteLog::new(&log.store, ID, Arc::default());
        let writer = ManifestWriter::load(&restarted, 0, false).await.expect("the damage is confirmed");
        assert!(writer.exists() && writer.damage().is_some());
    });
}

#[test]
fn the_manifest_is_written_at_most_once_a_second() {
    simulate(async |_, log| {
        let clock = log.store.host.clock();
        let start = clock.now();
        for _ in 0..3 {
            let mut writer = ManifestWriter::load(&log, 0, false).await.expect("it is intact");
            append(&mut writer, 1, 10, true).await;
        }
        assert!((2000..3000).contains(&(clock.now() - start).as_millis()));
    });
}
