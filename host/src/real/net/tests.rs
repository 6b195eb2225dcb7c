//! Tests reads from sockets, and host names that resolve to several addresses, using loopback addresses.
#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, Ipv4Addr};
use std::time::Instant;

use super::*;

fn loopback(last: u8, port: u16) -> SocketAddr {
    SocketAddr::from((IpAddr::V4(Ipv4Addr::new(127, 0, 0, last)), port))
}

/// An address that does not respond: its listener never accepts, and its backlog is full.
async fn silent() -> (TcpListener, Vec<TcpStream>, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(loopback(2, 0)).unwrap();
    let listener = socket.listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    let mut waiting = Vec::new();
    while let Ok(connected) =
        tokio::time::timeout(Duration::from_millis(100), TcpStream::connect(address)).await
    {
        waiting.push(connected.unwrap());
    }
    (listener, waiting, address)
}

#[tokio::test]
async fn the_next_address_is_tried_while_the_first_is_silent() {
    let (_listener, _waiting, silent) = silent().await;
    let good = TcpListener::bind(loopback(3, 0)).await.unwrap();
    let refusing = loopback(4, good.local_addr().unwrap().port());
    let began = Instant::now();
    let addresses = vec![silent, refusing, good.local_addr().unwrap()];
    let connected = tokio::time::timeout(Duration::from_secs(10), connect_to_any(addresses)).await;
    assert_eq!(connected.expect("in time").unwrap().peer_addr().unwrap(), good.local_addr().unwrap());
    assert!(began.elapsed() >= NEXT_ADDRESS_WAIT, "the first address has its time");
}

#[tokio::test]
async fn the_error_is_returned_if_no_address_is_reachable() {
    let free = TcpListener::bind(loopback(5, 0)).await.unwrap().local_addr().unwrap();
    let failure = connect_to_any(vec![free, free]).await.unwrap_err();
    assert_eq!(failure.kind(), io::ErrorKind::ConnectionRefused);
    assert_eq!(connect_to_any(Vec::new()).await.unwrap_err().kind(), io::ErrorKind::InvalidInput);
}

#[tokio::test]
async fn a_short_read_clears_readiness_and_misses_neither_data_nor_the_end() {
    use tokio::io::AsyncWriteExt;
    let listener = TcpListener::bind(loopback(1, 0)).await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let tcp = Arc::new(listener.accept().await.unwrap().0);
    let (mut read, mut buffer) = (RealRead::Plain(Arc::clone(&tcp)), BytesMut::with_capacity(100));
    client.write_all(b"one").await.unwrap();
    read.readable().await.unwrap();
    assert_eq!((read.queued_bytes(), read.read_into(&mut buffer).await.unwrap()), (3, 3));
    assert!(tcp.try_io(Interest::READABLE, || Ok(())).is_err(), "no system call follows");
    client.write_all(b"two").await.unwrap();
    drop(client);
    let to_the_end = async { while read.read_into(&mut buffer).await.unwrap() > 0 {} };
    tokio::time::timeout(Duration::from_secs(30), to_the_end).await.expect("in time");
    assert_eq!(&buffer[..], b"onetwo");
}
