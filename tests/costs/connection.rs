//! A blocking connection that sends encoded requests, so that the client costs little.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::header::{RequestHeader, decode_response_header};
use protocol::{Decoder, Encoder, Message, Request, Str};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tests::process::requests::{frame, read_frame};

/// The newest version of Produce and Fetch that names topics.
const VERSION: i16 = 12;

trait Stream: Read + Write + Send {}
impl<T: Read + Write + Send> Stream for T {}

pub struct Connection {
    pub socket: TcpStream,
    stream: Box<dyn Stream>,
}

/// A listener, and the authority of its certificate if it uses TLS.
#[derive(Clone, Copy)]
pub struct Address<'a>(pub u16, pub Option<&'a Path>);

impl Connection {
    pub fn open(Address(port, authority): Address<'_>) -> Connection {
        let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let plain = socket.try_clone().unwrap();
        let Some(authority) = authority else { return Connection { socket, stream: Box::new(plain) } };
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(authority).unwrap()).unwrap();
        let config =
            rustls::ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("TLS 1.3 is supported")
                .with_root_certificates(roots)
                .with_no_client_auth();
        let tls = rustls::ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap()).unwrap();
        Connection { socket, stream: Box::new(rustls::StreamOwned::new(tls, plain)) }
    }

    pub fn send(&mut self, frame: &[u8]) {
        self.stream.write_all(frame).unwrap();
    }

    pub fn receive_frame(&mut self) -> Bytes {
        read_frame(&mut self.stream).unwrap().into()
    }

    pub fn receive<R: Request>(&mut self) -> R::Response {
        let (mut input, version) = (Decoder::new(self.receive_frame()), version::<R>());
        decode_response_header(&mut input, R::KEY, version).unwrap();
        R::Response::decode(&mut input, version).unwrap()
    }

    pub fn call<R: Request>(&mut self, request: &R) -> R::Response {
        self.send(&encode(request));
        self.receive::<R>()
    }
}

fn version<R: Request>() -> i16 {
    VERSION.min(*R::KEY.stable_versions().end())
}

pub fn encode<R: Request>(request: &R) -> Vec<u8> {
    let (mut out, version) = (Encoder::new(), version::<R>());
    let client_id = Some(Str::from_static("costs"));
    RequestHeader { key: R::KEY, version, correlation_id: 0, client_id }.encode(&mut out).unwrap();
    request.encode(&mut out, version).unwrap();
    frame(&out.into_bytes().unwrap())
}
