//! Tests the TLS client and server over loopback, with generated certificates. If `KERNEL_TLS` is set, as in
//! `make kernel-tls`, the server uses kernel TLS.
#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use host::{Chunk, FileRegion, Host, OpenMode, ReadHalf, Stream};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedCipherSuite};

const LIMIT: Duration = Duration::from_secs(30);

/// A certificate authority that issues the certificates of the tests.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "an authority of this test");
        Authority { issuer: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap() }
    }

    fn certificate(&self, name: &str) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        (vec![certificate.der().clone()], PrivateKeyDer::try_from(key.serialize_der()).unwrap())
    }

    fn roots(&self) -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots.add(self.issuer.der().clone()).unwrap();
        roots
    }

    fn server(&self) -> Arc<ServerConfig> {
        let (chain, key) = self.certificate("localhost");
        let config =
            ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("TLS 1.3 is supported")
                .with_no_client_auth()
                .with_single_cert(chain, key);
        Arc::new(with_kernel_tls_if_requested(config.unwrap()))
    }

    fn server_with_client_auth(&self) -> Arc<ServerConfig> {
        let (chain, key) = self.certificate("localhost");
        let verifier = WebPkiClientVerifier::builder_with_provider(
            Arc::new(self.roots()),
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .build()
        .unwrap();
        let config =
            ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("TLS 1.3 is supported")
                .with_client_cert_verifier(verifier);
        Arc::new(with_kernel_tls_if_requested(config.with_single_cert(chain, key).unwrap()))
    }

    fn client(&self) -> Arc<ClientConfig> {
        Arc::new(
            ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("TLS 1.3 is supported")
                .with_root_certificates(self.roots())
                .with_no_client_auth(),
        )
    }
}

fn is_kernel_tls_requested() -> bool {
    std::env::var_os("KERNEL_TLS").is_some()
}

/// Whether the kernel encrypts for any socket.
#[allow(clippy::disallowed_methods)] // This reads /proc, not a data file.
fn kernel_encrypts() -> bool {
    let counts = std::fs::read_to_string("/proc/net/tls_stat").unwrap_or_default();
    let sockets = |line: &str| line.strip_prefix("TlsCurrTxSw").map(|count| count.trim() != "0");
    counts.lines().find_map(sockets).unwrap_or(false)
}

fn with_kernel_tls_if_requested(mut config: ServerConfig) -> ServerConfig {
    config.enable_secret_extraction = is_kernel_tls_requested();
    config
}

fn on_loopback<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Host) -> F) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let host = host::real::host();
        let task = host.spawn("test", test(host.clone()));
        host.clock().timeout(LIMIT, task).await.expect("in time").unwrap();
    });
}

/// A connected pair of plaintext streams: the client's and the server's.
async fn connected(host: &Host) -> (Stream, Stream) {
    let mut listener = host.net().listen("127.0.0.1:0").await.unwrap();
    let near = host.net().connect(&listener.local_addr().to_string()).await.unwrap();
    let (far, _) = listener.accept().await.unwrap();
    (near, far)
}

type Handshakes = (std::io::Result<Stream>, std::io::Result<Stream>);

/// The results of a handshake on both sides.
async fn handshake(host: &Host, client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> Handshakes {
    let (near, far) = connected(host).await;
    let name = ServerName::try_from("localhost").unwrap();
    let accepted = host.spawn("accepts", host::real::accept_tls(far, server));
    let connected = host::real::connect_tls(near, client, name).await;
    (connected, accepted.await.unwrap())
}

async fn encrypted(host: &Host) -> (Stream, Stream) {
    let authority = Authority::new();
    let (client, server) = handshake(host, authority.client(), authority.server()).await;
    (client.unwrap(), server.unwrap())
}

async fn read_to_end(read: &mut ReadHalf, at_a_time: usize) -> std::io::Result<Vec<u8>> {
    let mut all = Vec::new();
    loop {
        read.readable().await?;
        let mut buffer = BytesMut::with_capacity(at_a_time);
        if read.read_into(&mut buffer).await? == 0 {
            return Ok(all);
        }
        all.extend_from_slice(&buffer);
    }
}

fn text(bytes: &'static [u8]) -> Chunk {
    Chunk::Bytes(Bytes::from_static(bytes))
}

#[test]
fn bytes_and_file_regions_go_through_whole_in_both_directions() {
    on_loopback(async |host| {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let content: Vec<u8> = (0..300_000u32).map(|n| (n % 251) as u8).collect();
        let written = content.clone();
        let disk = host.disk(dir.path());
        let file = disk.run_slow(move |fs| {
            let file = fs.open(&path, OpenMode::CreateNew).unwrap();
            file.write_all_at(&written, 0).unwrap();
            file
        });
        let file = file.await.unwrap();
        let (client, server) = encrypted(&host).await;
        let ((mut client_read, mut client_write), (mut server_read, mut server_write)) =
            (client.split(), server.split());
        let client_task = host.spawn("client", async move {
            let many = (0..1000).map(|_| text(b"0123456789"));
            client_write.write_chunks(&mut many.collect()).await.unwrap();
            client_write.shutdown().await.unwrap();
            read_to_end(&mut client_read, 10_000).await.unwrap()
        });
        let request = read_to_end(&mut server_read, 1000).await.unwrap();
        assert!(request == b"0123456789".repeat(1000), "{} bytes", request.len());
        let region = Chunk::File(FileRegion { file, position: 1, length: 299_998 });
        let mut chunks = VecDeque::from([text(b"head"), text(b""), region, text(b"tail")]);
        server_write.write_chunks(&mut chunks).await.unwrap();
        server_write.shutdown().await.unwrap();
        let got = client_task.await.unwrap();
        assert!(got == [b"head", &content[1..299_999], b"tail"].concat(), "{} bytes", got.len());
    });
}

#[test]
fn every_cipher_carries_both_directions() {
    on_loopback(async |host| {
        let (authority, all) = (Authority::new(), default_provider().cipher_suites);
        let is_for_this_key =
            |suite: &SupportedCipherSuite| !format!("{:?}", suite.suite()).contains("_RSA_");
        for suite in all.into_iter().filter(is_for_this_key) {
            let provider = CryptoProvider { cipher_suites: vec![suite], ..default_provider() };
            let client = ClientConfig::builder_with_provider(Arc::new(provider));
            let client = client.with_protocol_versions(&[suite.version()]).unwrap();
            let client = client.with_root_certificates(authority.roots()).with_no_client_auth();
            let (client, server) = handshake(&host, Arc::new(client), authority.server()).await;
            let ((mut near_read, mut near), (mut far_read, mut far)) =
                (client.unwrap().split(), server.unwrap().split());
            assert!(!is_kernel_tls_requested() || kernel_encrypts(), "{suite:?}");
            for _ in 0..3 {
                for (write, read) in [(&mut near, &mut far_read), (&mut far, &mut near_read)] {
                    write.write_chunks(&mut VecDeque::from([text(b"ab"), text(b"cd")])).await.unwrap();
                    let mut got = BytesMut::with_capacity(4);
                    while got.len() < 4 {
                        assert!(read.read_into(&mut got).await.unwrap() > 0, "{suite:?}");
                    }
                    assert_eq!(&got[..], b"abcd", "{suite:?}");
                }
            }
        }
    });
}

#[test]
fn data_decrypted_by_a_readiness_check_is_not_lost() {
    on_loopback(async |host| {
        let (client, server) = encrypted(&host).await;
        let (_client_read, mut client_write) = client.split();
        let (mut read, _server_write) = server.split();
        let mut one = BytesMut::with_capacity(1);
        let nothing = host.clock().timeout(Duration::from_millis(5), read.readable()).await;
        // tokio may report a socket as readable until a read returns no data.
        assert!(nothing.is_err() || is_kernel_tls_requested(), "nothing was sent");
        client_write.write_chunks(&mut VecDeque::from([text(b"abcdef")])).await.unwrap();
        read.readable().await.unwrap();
        read.readable().await.unwrap();
        assert_eq!(read.read_into(&mut one).await.unwrap(), 1);
        assert_eq!(&one[..], b"a", "a buffer of one byte takes that byte and no more");
        read.readable().await.unwrap();
        let mut rest = BytesMut::with_capacity(100);
        assert_eq!(read.read_into(&mut rest).await.unwrap(), 5);
        assert_eq!(&rest[..], b"bcdef");
    });
}

#[test]
fn a_client_certificate_is_shown_to_the_server() {
    on_loopback(async |host| {
        let authority = Authority::new();
        let (chain, key) = authority.certificate("alice");
        let own = chain[0].clone();
        let client =
            ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("TLS 1.3 is supported")
                .with_root_certificates(authority.roots());
        let client = Arc::new(client.with_client_auth_cert(chain, key).unwrap());
        let (near, far) = handshake(&host, client, authority.server_with_client_auth()).await;
        let (near, far) = (near.unwrap(), far.unwrap());
        assert_eq!(far.peer_certificates(), [own]);
        assert_eq!(near.peer_certificates().len(), 1, "the server's");
        assert_eq!(far.peer_addr(), near.local_addr());
    });
}

#[test]
fn a_client_without_a_certificate_is_rejected_if_one_is_required() {
    on_loopback(async |host| {
        let authority = Authority::new();
        let (near, far) = handshake(&host, authority.client(), authority.server_with_client_auth()).await;
        assert_eq!(far.unwrap_err().kind(), ErrorKind::InvalidData);
        // In TLS 1.3 the client gets the error from its first read.
        let (mut read, _write) = near.unwrap().split();
        assert_eq!(read_to_end(&mut read, 10).await.unwrap_err().kind(), ErrorKind::InvalidData);
    });
}

#[test]
fn a_certificate_of_a_foreign_authority_or_for_another_name_is_refused() {
    on_loopback(async |host| {
        let (ours, foreign) = (Authority::new(), Authority::new());
        let (near, far) = handshake(&host, ours.client(), foreign.server()).await;
        assert_eq!(near.unwrap_err().kind(), ErrorKind::InvalidData);
        assert_eq!(far.unwrap_err().kind(), ErrorKind::InvalidData);
        let (near, far) = connected(&host).await;
        let accepted = host.spawn("accepts", host::real::accept_tls(far, ours.server()));
        let name = ServerName::try_from("elsewhere.example").unwrap();
        let refused = host::real::connect_tls(near, ours.client(), name).await;
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidData);
        assert!(accepted.await.unwrap().is_err());
    });
}

#[test]
fn a_plaintext_peer_fails_the_handshake_without_hanging() {
    on_loopback(async |host| {
        let (near, far) = connected(&host).await;
        let accepted = host.spawn("accepts", host::real::accept_tls(far, Authority::new().server()));
        let (_read, mut write) = near.split();
        let plain = text(b"\0\0\0\x10\0\x12\0\x03\0\0\0\x01 an ApiVersions request");
        write.write_chunks(&mut VecDeque::from([plain])).await.unwrap();
        assert_eq!(accepted.await.unwrap().unwrap_err().kind(), ErrorKind::InvalidData);
    });
}

#[test]
fn a_close_without_close_notify_is_an_error() {
    on_loopback(async |host| {
        let (client, server) = encrypted(&host).await;
        let (mut read, _write) = client.split();
        // Dropped without shutdown, as if an attacker had closed the TCP connection.
        drop(server);
        assert_eq!(read_to_end(&mut read, 10).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    });
}

#[test]
fn an_abort_ends_an_encrypted_stream_for_both() {
    on_loopback(async |host| {
        let (client, server) = encrypted(&host).await;
        client.abort_handle().abort();
        let ((mut near, _near_write), (mut far, _far_write)) = (client.split(), server.split());
        assert!(read_to_end(&mut near, 10).await.is_err());
        assert!(read_to_end(&mut far, 10).await.is_err());
    });
}

#[test]
fn a_writer_waits_for_a_reader_that_does_not_read() {
    on_loopback(async |host| {
        let (client, server) = encrypted(&host).await;
        let ((_client_read, mut write), (mut read, _server_write)) = (client.split(), server.split());
        let chunk = Bytes::from(vec![7; 1 << 20]);
        let mut chunks: VecDeque<Chunk> = (0..32).map(|_| Chunk::Bytes(chunk.clone())).collect();
        let mut writing = Box::pin(async move {
            write.write_chunks(&mut chunks).await.unwrap();
            write.shutdown().await.unwrap();
        });
        let blocked = host.clock().timeout(Duration::from_millis(50), &mut writing).await;
        assert!(blocked.is_err(), "32 MiB do not fit into a connection without a reader");
        let (got, ()) = tokio::join!(read_to_end(&mut read, 1 << 20), writing);
        assert_eq!(got.unwrap().len(), 32 << 20);
    });
}

#[test]
fn tls_requires_a_plaintext_tcp_connection() {
    on_loopback(async |host| {
        let (client, server) = encrypted(&host).await;
        let twice = host::real::accept_tls(server, Authority::new().server()).await;
        assert_eq!(twice.unwrap_err().kind(), ErrorKind::InvalidInput);
        drop(client);
        let (near, _far) = host.net().pair();
        let in_memory = host::real::accept_tls(near, Authority::new().server()).await;
        assert_eq!(in_memory.unwrap_err().kind(), ErrorKind::InvalidInput);
    });
}
