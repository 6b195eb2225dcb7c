//! Latency at the broker's socket: from the write of a produce request until the kernel receives a response.
//!
//! The time at which the client wakes up does not count. What exceeds the latency of the floor is the broker's own part.
//! The systems take turns, so noise affects them alike.

use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant, SystemTime};

use tests::kafka::Kafka;
use tests::process::{Node, http};

use crate::costs::connection::Address;
use crate::costs::work::{Consumer, Producer, Work, create_topic};
use crate::costs::{floor, is_beside_kafka, is_full, print_table, scaled};

const INTERVAL: Duration = Duration::from_micros(500);
/// A turn takes a second.
const TURN_RECORDS: usize = 2000;
const TURNS: usize = 40;
const RECORD: (usize, usize) = (1, 1000);

/// A system, its clients, and their latencies so far.
struct Subject {
    name: &'static str,
    producer: Producer,
    /// The floor serves no consumer.
    consumer: Option<Consumer>,
    /// The metrics at this port are scraped in each turn.
    http_port: Option<u16>,
    acknowledged: Vec<Duration>,
    delivered: Vec<Duration>,
}

#[test]
#[ignore = "a measurement of the optimized binary: `make bench`"]
fn latency_at_the_socket() {
    let kafka = is_beside_kafka().then(|| Kafka::cluster(1, &[]));
    let nodes = [Node::start(&[]), Node::start(&[])];
    create_topic(Address(nodes[1].port, None), "idle", (scaled(5000) as i32, 1), &[]);
    let mut subjects = vec![Subject::floor()];
    subjects.extend(kafka.iter().map(|kafka| Subject::broker("Kafka", kafka[0].port, None)));
    for (name, node) in ["Weir", "Weir with 5,000 partitions"].into_iter().zip(&nodes) {
        subjects.push(Subject::broker(name, node.port, Some(node.http_port)));
    }
    for _ in 0..scaled(TURNS) {
        subjects.iter_mut().for_each(Subject::take_turn);
    }
    let floor_us = quantiles_us(&subjects[0].acknowledged);
    let mut rows = Vec::new();
    for Subject { name, acknowledged, delivered, .. } in &subjects {
        for (event, all) in [("acknowledged", acknowledged), ("delivered to a consumer", delivered)] {
            if !all.is_empty() {
                let [p50, p99, p999, slowest] = quantiles_us(all);
                let own = format!("{} | {}", p99 - floor_us[1], p999 - floor_us[2]);
                rows.push(format!("{name}: {event} | {p50} | {p99} | {p999} | {slowest} | {own}"));
            }
        }
    }
    print_table(
        "2,000 records/s of 1 KB, us | p50 | p99 | p99.9 | slowest | above the floor: p99 | p99.9",
        &rows,
    );
}

fn quantiles_us(latencies: &[Duration]) -> [i64; 4] {
    let mut all = latencies.to_vec();
    all.sort();
    [500, 990, 999, 1000].map(|permille| all[(all.len() - 1) * permille / 1000].as_micros() as i64)
}

impl Subject {
    fn new(name: &'static str, producer: Producer) -> Subject {
        record_arrivals(&producer.connection.socket);
        Subject {
            name,
            producer,
            consumer: None,
            http_port: None,
            acknowledged: Vec::new(),
            delivered: Vec::new(),
        }
    }

    fn floor() -> Subject {
        let address = Address(floor::start(Work::ProduceSmall, Vec::new()).0, None);
        Subject::new("floor", Producer::new(address, "floor", 0, RECORD))
    }

    /// A segment rolls every eight turns.
    fn broker(name: &'static str, port: u16, http_port: Option<u16>) -> Subject {
        let address = Address(port, None);
        create_topic(address, "latency", (1, 1), &[("segment.bytes", "16000000")]);
        let mut producer = Producer::new(address, "latency", 0, RECORD);
        let mut consumer = Consumer::new(address, "latency", producer.await_leader());
        // A JVM needs this to compile its code.
        for _ in 0..scaled(150_000) {
            consumer.send();
            producer.produce();
            consumer.receive();
        }
        record_arrivals(&consumer.connection.socket);
        Subject { consumer: Some(consumer), http_port, ..Subject::new(name, producer) }
    }

    fn take_turn(&mut self) {
        let scrape = self.http_port.map(|port| std::thread::spawn(move || http(port, "/metrics").unwrap()));
        let mut due = Instant::now();
        for _ in 0..if is_full() { TURN_RECORDS } else { TURN_RECORDS / 4 } {
            self.consumer.iter_mut().for_each(Consumer::send);
            due = (due + INTERVAL).max(Instant::now() + INTERVAL / 2);
            std::thread::sleep(due - Instant::now());
            let sent = SystemTime::now();
            let latency = |socket: &TcpStream| {
                next_arrival(socket).map(|at| at.duration_since(sent).unwrap_or_default())
            };
            self.producer.send();
            self.acknowledged.extend(latency(&self.producer.connection.socket));
            let Some(consumer) = &mut self.consumer else {
                self.producer.connection.receive_frame();
                continue;
            };
            self.delivered.extend(latency(&consumer.connection.socket));
            self.producer.receive();
            consumer.receive();
        }
        scrape.into_iter().for_each(|scrape| drop(scrape.join().unwrap()));
    }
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
