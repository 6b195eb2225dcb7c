//! Sends a request to the web console of a node.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::Node;

impl Node {
    /// Returns the status and the whole response. `request` is the method and the path. The console takes HTTP/1.0,
    /// which `Node::http` uses, for a sign of a proxy.
    pub fn console(&self, request: &str, headers: &[&str], body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http_port)).expect("the node listens");
        let length = format!("Content-Length: {}", body.len());
        let headers = [&["Host: localhost", "Connection: close", &length], headers].concat().join("\r\n");
        stream
            .write_all(format!("{request} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes())
            .expect("it reads");
        let mut response = Vec::new();
        stream.read_to_end(&mut response).expect("it responds");
        let response = String::from_utf8_lossy(&response).into_owned();
        (response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status"), response)
    }
}
