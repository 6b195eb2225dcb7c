//! Tests that closing a connection can reset it. Only a reset discards the requests that the kernel has not yet sent.
#![allow(clippy::unwrap_used)]

use std::io::ErrorKind;

use bytes::BytesMut;
use protocol::messages::ApiVersionsRequest;
use wire::client::{Connection, ConnectionOptions};

#[tokio::test]
async fn the_peer_sees_a_reset_only_with_resets_on_close() {
    let host = host::real::host();
    let mut listener = host.net().listen("127.0.0.1:0").await.unwrap();
    for (resets_on_close, expected) in [(false, Ok(0)), (true, Err(ErrorKind::ConnectionReset))] {
        let options = ConnectionOptions { resets_on_close, ..ConnectionOptions::default() };
        let (connection, _) =
            Connection::open(&host, &listener.local_addr().to_string(), options, None).await.unwrap();
        let (mut read, _write) = listener.accept().await.unwrap().0.split();
        let mut buffer = BytesMut::with_capacity(1024);
        connection.send_one_way(0, &ApiVersionsRequest::default()).unwrap();
        read.read_into(&mut buffer).await.unwrap();
        drop(connection);
        assert_eq!(read.read_into(&mut buffer).await.map_err(|error| error.kind()), expected);
    }
}
