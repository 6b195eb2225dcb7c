//! Latency at the broker's socket: from the write of a produce request until the kernel receives a response.
//!
//! The time at which the client wakes up does not count. On loopback, the rest is the broker's own part.

use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use tests::kafka::Kafka;
use tests::process::{Node, http};

use crate::connection::Address;
use crate::work::{Consumer, Producer, Work, create_topic};
use crate::{floor, is_beside_kafka, print_table, scaled};

const INTERVAL: Duration = Duration::from_micros(500);

#[test]
fn latency_at_the_socket() {
    let mut rows = vec![measure_floor()];
    if is_beside_kafka() {
        rows.extend(measure("Kafka", Kafka::cluster(1, &[])[0].port));
    }
    rows.extend(measure_weir("Weir", 1));
    rows.extend(measure_weir("Weir with 5,000 partitions", scaled(5000) as i32));
    print_table("2,000 records/s of 1 KB, us | p50 | p99 | p99.9 | slowest", &rows);
}

/// Metrics are scraped every second.
fn measure_weir(name: &str, idle_partitions: i32) -> [String; 2] {
    let (node, is_done) = (Node::start(&[]), AtomicBool::new(false));
    create_topic(Address(node.port, None), "idle", (idle_partitions, 1), &[]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) && http(node.http_port, "/metrics").is_some() {
                std::thread::sleep(Duration::from_secs(1));
            }
        });
        let measured = std::panic::catch_unwind(|| measure(name, node.port));
        is_done.store(true, Ordering::Relaxed);
        measured.unwrap()
    })
}

/// A segment rolls every eight seconds.
fn measure(system: &str, port: u16) -> [String; 2] {
    let address = Address(port, None);
    create_topic(address, "latency", (1, 1), &[("segment.bytes", "16000000")]);
    let mut producer = Producer::new(address, "latency", 0, (1, 1000));
    let mut consumer = Consumer::new(address, "latency", producer.await_leader());
    // A JVM needs this to compile its code.
    for _ in 0..scaled(150_000) {
        consumer.send();
        producer.produce();
        consumer.receive();
    }
    let sockets = [&producer.connection, &consumer.connection].map(|one| one.socket.try_clone().unwrap());
    consumer.send();
    let [acknowledged, delivered] = sample(&mut producer, sockets, |producer| {
        producer.receive();
        consumer.receive();
        consumer.send();
    });
    [
        format!("{system}: acknowledged | {acknowledged}"),
        format!("{system}: delivered to a consumer | {delivered}"),
    ]
}

fn measure_floor() -> String {
    let address = Address(floor::start(Work::ProduceSmall, Vec::new()).0, None);
    let mut producer = Producer::new(address, "floor", 0, (1, 1000));
    let sockets = [producer.connection.socket.try_clone().unwrap()];
    let [acknowledged] = sample(&mut producer, sockets, |producer| drop(producer.connection.receive_frame()));
    format!("floor: acknowledged | {acknowledged}")
}

/// Returns the quantiles of the time until each socket has a response. `receive` takes the responses.
fn sample<const N: usize>(
    producer: &mut Producer,
    sockets: [TcpStream; N],
    mut receive: impl FnMut(&mut Producer),
) -> [String; N] {
    sockets.iter().for_each(record_arrivals);
    let (mut due, mut latencies) = (Instant::now(), [const { Vec::new() }; N]);
    for _ in 0..scaled(80_000) {
        due = (due + INTERVAL).max(Instant::now() + INTERVAL / 2);
        std::thread::sleep(due - Instant::now());
        let sent = SystemTime::now();
        producer.send();
        for (socket, all) in sockets.iter().zip(&mut latencies) {
            all.extend(next_arrival(socket).map(|at| at.duration_since(sent).unwrap_or_default()));
        }
        receive(producer);
    }
    latencies.map(|mut all| {
        all.sort();
        let quantile = |permille: usize| all[(all.len() - 1) * permille / 1000].as_micros().to_string();
        [500, 990, 999, 1000].map(quantile).join(" | ")
    })
}

#[allow(unsafe_code)]
fn record_arrivals(socket: &TcpStream) {
    let (on, size) = (1 as libc::c_int, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the socket is open, and the kernel reads one integer.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_TIMESTAMPNS,
            (&raw const on).cast(),
            size,
        )
    };
    assert_eq!(result, 0);
}

/// Waits for a byte without consuming it. None until the kernel has begun to record arrivals.
#[allow(unsafe_code)]
fn next_arrival(socket: &TcpStream) -> Option<SystemTime> {
    let (mut byte, mut control) = (0u8, [0u64; 8]);
    let mut part = libc::iovec { iov_base: (&raw mut byte).cast(), iov_len: 1 };
    // SAFETY: zeros are a valid `msghdr`, and its buffers outlive the call. The only enabled control message holds a
    // `timespec`.
    let time = unsafe {
        let mut message: libc::msghdr = std::mem::zeroed();
        (message.msg_iov, message.msg_iovlen) = (&raw mut part, 1);
        (message.msg_control, message.msg_controllen) = (control.as_mut_ptr().cast(), size_of_val(&control));
        assert_eq!(libc::recvmsg(socket.as_raw_fd(), &raw mut message, libc::MSG_PEEK), 1);
        let header = libc::CMSG_FIRSTHDR(&raw const message);
        (!header.is_null()).then(|| libc::CMSG_DATA(header).cast::<libc::timespec>().read_unaligned())?
    };
    Some(SystemTime::UNIX_EPOCH + Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}
