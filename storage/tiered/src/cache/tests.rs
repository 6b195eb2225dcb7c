//! Tests of the cache with more readers than room, and with failing downloads.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use host::sim::World;

use super::*;

fn simulate<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Host) -> F) {
    let world = World::new(1);
    let test = test(world.node("a").host());
    world.block_on(Duration::from_secs(3600), test).expect("it ends");
}

#[test]
fn a_hundred_readers_share_room_for_ten_and_each_value_is_loaded_once() {
    simulate(async |host| {
        let (cache, loads) = (Cache::<usize>::new(&host, 1000, 1000), Arc::new(AtomicUsize::new(0)));
        let read = async |number: usize| {
            let key = (String::new(), number);
            let load = || {
                let (clock, loads) = (host.clock().clone(), Arc::clone(&loads));
                async move {
                    loads.fetch_add(1, Ordering::Relaxed);
                    clock.sleep(Duration::from_millis(100)).await;
                    Ok((number, 100))
                }
            };
            // A reader needs several fetches for a block, and pauses between them.
            for _ in 0..4 {
                assert_eq!(
                    wait_for(|| async { cache.get(key.clone(), 100, load) }).await.as_deref(),
                    Ok(&number)
                );
                assert!(cache.bytes() <= 1000);
                host.clock().sleep(Duration::from_millis(200)).await;
            }
            cache.use_up(&key);
        };
        join_all((0..100).map(read)).await;
        assert_eq!(loads.load(Ordering::Relaxed), 100);
        host.clock().sleep(IDLE_TIME_MAX).await;
        cache.shrink_to(1000);
        assert_eq!((cache.bytes(), cache.downloads()), (0, 0));
    });
}

#[test]
fn a_failure_is_reported_once_and_the_retry_waits() {
    simulate(async |host| {
        let (cache, began) = (Cache::<()>::new(&host, 1000, 1000), host.clock().now());
        let get = || cache.get((String::new(), 0), 1, || async { Err(RemoteError::NoStore) });
        for _ in 0..3 {
            assert_eq!(wait_for(|| async { get() }).await, Err(RemoteError::NoStore));
        }
        assert!(host.clock().now() - began >= 2 * RETRY_WAIT);
        assert_eq!(cache.bytes(), 0);
    });
}

#[test]
fn reading_ahead_leaves_half_of_the_room_to_waiting_readers() {
    simulate(async |host| {
        let cache = Cache::<()>::new(&host, 1000, 1000);
        (0..20).for_each(|number| cache.read_ahead((String::new(), number), 100, || async { Ok(((), 100)) }));
        host.clock().sleep(Duration::from_secs(1)).await;
        assert_eq!(cache.bytes(), 500);
    });
}

#[test]
fn a_sequential_reader_leaves_only_its_last_values_behind() {
    simulate(async |host| {
        let cache = Cache::<()>::new(&host, 1000, 200);
        for key in (0..8).map(|number| (String::new(), number)) {
            let loaded = wait_for(|| async { cache.get(key.clone(), 100, || async { Ok(((), 100)) }) }).await;
            assert!(loaded.is_ok());
            cache.use_up(&key);
            host.clock().sleep(Duration::from_millis(1)).await;
        }
        assert_eq!((cache.bytes(), cache.contains(&(String::new(), 6))), (200, true));
    });
}
