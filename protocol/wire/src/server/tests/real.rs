//! Tests the server over real loopback sockets.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // The clients deliberately use plain sockets.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::OpenMode;
use protocol::{Chunk, Records, Region};
use tokio::runtime::Runtime;

use crate::testing::{Desk, fetch_request, metadata_request, produce_request, serve};
use crate::{Server, ServerConfig, ServerHandle};

/// Runs a test beside a server on a free port of 127.0.0.1.
fn with_server(test: impl FnOnce(&Runtime, &Arc<Desk>, &ServerHandle)) {
    with_server_of(ServerConfig::new("PLAINTEXT", "127.0.0.1:0"), test);
}

fn with_server_of(config: ServerConfig, test: impl FnOnce(&Runtime, &Arc<Desk>, &ServerHandle)) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let (desk, server) = runtime.block_on(async {
        let host = host::real::host();
        let desk = Desk::new(&host);
        let bound = Server::bind(&host, config).await.unwrap();
        let server = serve(&desk, bound);
        (desk, server)
    });
    test(&runtime, &desk, &server);
    runtime.block_on(server.stop(Duration::from_secs(5)));
    assert_eq!(server.connection_count(), 0);
}

fn connect(server: &ServerHandle) -> TcpStream {
    let stream = TcpStream::connect(server.local_addr()).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    stream
}

fn read_frame(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut payload = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut payload).unwrap();
    payload
}

#[test]
fn pipelined_requests_get_ordered_responses_over_tcp() {
    with_server(|_, _, server| {
        let mut stream = connect(server);
        let all: Vec<u8> = (0..1000).flat_map(metadata_request).collect();
        let mut sender = stream.try_clone().unwrap();
        let sending = std::thread::spawn(move || sender.write_all(&all).unwrap());
        for id in 0..1000 {
            assert_eq!(read_frame(&mut stream)[..4], i32::to_be_bytes(id));
        }
        sending.join().unwrap();
    });
}

#[test]
fn producers_that_keep_their_sockets_full_take_turns_on_one_thread() {
    const REQUESTS: i32 = 1000;
    for acks in [0, 1] {
        // The server runs only within `block_on`, so it finds all requests in the sockets.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (desk, server) = runtime.block_on(async {
            let desk = Desk::new(&host::real::host());
            let bound =
                Server::bind(&desk.host, ServerConfig::new("PLAINTEXT", "127.0.0.1:0")).await.unwrap();
            (Arc::clone(&desk), serve(&desk, bound))
        });
        let _streams = [0, REQUESTS].map(|first| {
            let all: Vec<u8> = (first..first + REQUESTS).flat_map(|id| produce_request(id, acks)).collect();
            let mut stream = connect(&server);
            stream.write_all(&all).unwrap();
            stream
        });
        let all_seen = async {
            while desk.seen_ids().len() < 2 * REQUESTS as usize {
                desk.host.clock().sleep(Duration::from_millis(5)).await;
            }
        };
        runtime.block_on(desk.host.clock().timeout(Duration::from_secs(20), all_seen)).unwrap();
        let longest_turn =
            desk.seen_ids().chunk_by(|a, b| a / REQUESTS == b / REQUESTS).map(<[_]>::len).max();
        assert!(longest_turn <= Some(400), "acks={acks}: {longest_turn:?} requests in one turn");
    }
}

#[test]
fn an_idle_connection_ends_without_a_reset() {
    let mut config = ServerConfig::new("PLAINTEXT", "127.0.0.1:0");
    config.idle_time_max = Duration::from_millis(300);
    with_server_of(config, |_, _, server| {
        let (mut silent, mut served, mut half) = (connect(server), connect(server), connect(server));
        served.write_all(&metadata_request(1)).unwrap();
        read_frame(&mut served);
        half.write_all(&metadata_request(1)[..9]).unwrap();
        for stream in [&mut silent, &mut served, &mut half] {
            assert_eq!(stream.read(&mut [0; 16]).expect("no reset"), 0);
        }
    });
}

#[test]
fn a_file_region_goes_to_the_socket() {
    let dir = tempfile::tempdir().unwrap();
    with_server(|runtime, desk, server| {
        let content: Vec<u8> = (0..3_000_000u32).map(|n| (n % 251) as u8).collect();
        let (path, bytes) = (dir.path().join("segment"), content.clone());
        let job = move |fs: &host::Fs| {
            let file = fs.open(&path, OpenMode::CreateNew).unwrap();
            file.write_all_at(&bytes, 0).unwrap();
            file
        };
        let file = runtime.block_on(desk.host.disk(dir.path()).run(job)).unwrap();
        let region = Region { source: Arc::new(file), position: 10, length: 2_500_000 };
        let chunks = vec![Chunk::Region(region), Chunk::Bytes(Bytes::from_static(b"end"))];
        *desk.records.lock() = Records::from(chunks);
        let mut stream = connect(server);
        for id in 0..3 {
            stream.write_all(&fetch_request(id)).unwrap();
            let frame = read_frame(&mut stream);
            let expected = [&content[10..2_500_010], b"end"].concat();
            let at = frame.windows(100).position(|w| w == &expected[..100]).unwrap();
            assert_eq!(frame[at..at + expected.len()], expected);
        }
    });
}
