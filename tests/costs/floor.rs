//! The least work that a broker must do, on one blocking thread for each replica.
//!
//! To produce, a replica receives a request, computes its CRC32C, writes it, passes it to its followers, waits for
//! them, and responds. To fetch, it sends a part of its file.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::thread::JoinHandle;

use tests::process::requests::frame;

use crate::costs::connection::{Address, Connection};
use crate::costs::usage::cpu_us_of_this_thread;
use crate::costs::work::{BACKLOG_BATCHES, FETCH_BYTES, LARGE, Producer, Work};

const BACKLOG_BYTES: usize = BACKLOG_BATCHES * LARGE.0 * LARGE.1;

/// Performs `steps` steps of the work. Returns the CPU time of all replicas for one step, in microseconds.
pub fn measure(work: Work, steps: usize) -> f64 {
    let (ports, mut replicas): (Vec<u16>, Vec<_>) =
        (1..work.replicas()).map(|_| start(work, Vec::new())).unzip();
    let (port, leader) =
        start(work, ports.iter().map(|port| Connection::open(Address(*port, None)).socket).collect());
    replicas.push(leader);
    let mut client = Producer::new(Address(port, None), "floor", 0, work.batch());
    if work == Work::Consume {
        client.request = frame(&[0; 80]);
    }
    for _ in 0..steps {
        client.send();
        client.connection.receive_frame();
    }
    drop(client);
    replicas.into_iter().map(|replica| replica.join().unwrap()).sum::<f64>() / steps as f64
}

/// Serves one connection. The thread returns its CPU time.
pub fn start(work: Work, mut followers: Vec<TcpStream>) -> (u16, JoinHandle<f64>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let serve = move || {
        let (mut peer, file) = (listener.accept().unwrap().0, tempfile::tempfile().unwrap());
        peer.set_nodelay(true).unwrap();
        let (mut buffer, response, mut position) = (vec![7; 1 << 20], frame(&[0; 50]), 0);
        if work == Work::Consume {
            (0..BACKLOG_BYTES)
                .step_by(1 << 17)
                .for_each(|at| file.write_all_at(&buffer[..1 << 17], at as u64).unwrap());
        }
        let began_us = cpu_us_of_this_thread();
        while let Some(length) = receive(&mut peer, &mut buffer) {
            if work == Work::Consume {
                peer.write_all(&FETCH_BYTES.to_be_bytes()).unwrap();
                send_file(&peer, &file, position % (BACKLOG_BYTES * 9 / 10), FETCH_BYTES as usize);
                position += FETCH_BYTES as usize;
                continue;
            }
            std::hint::black_box(crc_fast::crc32_iscsi(&buffer[..length]));
            file.write_all_at(&buffer[..length], position as u64).unwrap();
            followers.iter().for_each(|follower| send_file(follower, &file, position, length));
            followers.iter_mut().for_each(|follower| assert!(receive(follower, &mut buffer).is_some()));
            position += length;
            peer.write_all(&response).unwrap();
        }
        cpu_us_of_this_thread() - began_us
    };
    (port, std::thread::spawn(serve))
}

/// Reads one frame with as few system calls as possible. None at the end of the stream.
fn receive(peer: &mut TcpStream, buffer: &mut [u8]) -> Option<usize> {
    let mut received = 0;
    while received < 4 || received < 4 + u32::from_be_bytes(*buffer.first_chunk()?) as usize {
        received += Some(peer.read(&mut buffer[received..]).unwrap()).filter(|count| *count > 0)?;
    }
    Some(received)
}

#[allow(unsafe_code)]
fn send_file(peer: &TcpStream, file: &File, position: usize, length: usize) {
    let (mut position, end) = (position as libc::off_t, (position + length) as libc::off_t);
    while position < end {
        let left = (end - position) as usize;
        // SAFETY: both descriptors are open, and the kernel writes only `position`.
        assert!(unsafe { libc::sendfile(peer.as_raw_fd(), file.as_raw_fd(), &raw mut position, left) } > 0);
    }
}
