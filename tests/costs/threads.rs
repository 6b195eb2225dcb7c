//! Many threads and connections. A thread that finds a lock taken, or hands a job over, goes to sleep.

use std::time::Instant;

use tests::process::Node;

use crate::costs::connection::Address;
use crate::costs::usage::{cpu_us, sleeps};
use crate::costs::work::{Producer, SMALL, create_topic};
use crate::costs::{print_table, scaled, wrap_binary};

const CLIENT_THREADS: usize = 4;
const PARTITIONS: i32 = 200;

#[test]
#[ignore = "a measurement of the optimized binary: `make bench`"]
fn many_threads_and_connections() {
    host::real::raise_open_files();
    let (connections, rounds) = (scaled(5000), scaled(100));
    let rows = [2, 64].map(|threads| {
        let mut node = Node::unstarted(1, &[]).remove(0);
        let command = format!("env TOKIO_WORKER_THREADS={threads} '{}'", node.binary.display());
        wrap_binary(&mut node, &command);
        node.launch();
        let (address, pids) = (Address(node.port, None), [node.pid()]);
        create_topic(address, "many", (PARTITIONS, 1), &[]);
        let connect = |number| Producer::new(address, "many", number as i32 % PARTITIONS, SMALL);
        let mut producers: Vec<Producer> = (0..connections).map(connect).collect();
        producers.iter_mut().for_each(|producer| _ = producer.await_leader());
        let (began, before) = (Instant::now(), (cpu_us(&pids), sleeps(&pids)));
        std::thread::scope(|scope| {
            for some in producers.chunks_mut(connections.div_ceil(CLIENT_THREADS)) {
                scope.spawn(move || {
                    for _ in 0..rounds {
                        some.iter_mut().for_each(Producer::send);
                        some.iter_mut().for_each(Producer::receive);
                    }
                });
            }
        });
        let requests = (connections * rounds) as f64;
        let (us, slept) = ((cpu_us(&pids) - before.0) / requests, (sleeps(&pids) - before.1) / requests);
        format!(
            "{threads} | {connections} | {:.0} | {us:.1} | {slept:.3}",
            requests / began.elapsed().as_secs_f64()
        )
    });
    print_table(
        "threads | connections | requests/s | CPU us per request | context switches per request",
        &rows,
    );
}
