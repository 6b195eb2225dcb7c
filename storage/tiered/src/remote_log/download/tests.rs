//! Tests downloads from a simulated store to two disks, with one download slot.

use std::time::Duration;

use bucket::sim::SimStore;
use bucket::{Condition, Operation};
use futures_util::future::{join, join_all};
use host::sim::{DiskFaults, World};
use protocol::Uuid;
use protocol::ids::PartitionId;

use super::*;
use crate::remote_store::RemoteStore;

const SEGMENT: &str = "segment";
const RECORDS: &[u8] = b"firstsecond";

fn block(position: usize, bytes: &[u8]) -> Block {
    let (position, size_bytes) = (position as u64, bytes.len() as u64);
    Block { position, size_bytes, end_offset: 0, max_timestamp: -1, crc: crc_fast::crc32_iscsi(bytes) }
}

/// The test gets a directory on a healthy disk, and one on a disk that hangs.
fn simulate<F: Future<Output = ()> + Send + 'static>(
    test: impl FnOnce(Arc<RemoteLog>, [CacheDir; 2]) -> F + Send + 'static,
) {
    let world = World::new(1);
    world.driver().set_disk_faults(DiskFaults { hung_dir: Some("/hung".into()), ..DiskFaults::default() });
    let host = world.host();
    let store = Arc::new(RemoteStore::new(&host, SimStore::new(1).bucket(&host), "c", (1, 1)));
    let log = RemoteLog::new(&store, PartitionId { topic_id: Uuid(1), partition: 0 }, Arc::default());
    let dirs =
        ["/healthy", "/hung"].map(|path| CacheDir { path: path.into(), disk: host.disk(Path::new(path)) });
    dirs[1].disk.set_stall_timeout(Duration::from_secs(5));
    let run = async move {
        let created = dirs[0].disk.run(|fs| fs.create_dir_all(Path::new("/healthy"))).await;
        created.expect("the node is up").expect("the disk is healthy");
        let key = log.keys.records(SEGMENT);
        store.bucket.put(&key, RECORDS.into(), Condition::Always).await.expect("the store is healthy");
        test(log, dirs).await;
    };
    world.block_on(Duration::from_secs(60), run).expect("it ends");
}

#[test]
fn each_block_of_a_request_is_verified_by_itself() {
    simulate(async |log, [dir, _]| {
        for (blocks, sizes) in [
            ([block(0, b"first"), block(5, b"second")], [Some(5), Some(6)]),
            ([block(0, b"other"), block(5, b"second")], [None, Some(6)]),
            ([block(0, b"first"), block(5, b"second and more")], [Some(5), None]),
        ] {
            let request = log.request(SEGMENT, &blocks, &dir);
            for (index, size) in sizes.into_iter().enumerate() {
                let expected = size.ok_or_else(|| damaged(&log.keys.records(SEGMENT), &blocks[index]));
                assert_eq!(request.clone().file(index).await.map(|(_, size)| size), expected);
            }
        }
    });
}

#[test]
fn a_stalled_disk_gives_up_its_download_slot_and_sends_no_more_requests() {
    simulate(async |log, [healthy, hung]| {
        let download = |dir| log.request(SEGMENT, &[block(0, RECORDS)], dir).file(0);
        let (failed, saved) = join(join_all([&hung; 3].map(download)), download(&healthy)).await;
        assert!(failed.iter().all(|result| matches!(result, Err(RemoteError::Local(_)))), "{failed:?}");
        assert!(saved.is_ok() && download(&hung).await.is_err());
        assert_eq!(log.store.bucket.requests(Operation::Get).sent, 2);
    });
}
