//! Sends requests that are written as JSON to a node of either system.

use std::io::{Read, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use protocol::header::{RequestHeader, decode_response_header};
use protocol::{ApiKey, Decoder, Encoder, value};
use serde_json::Value as Json;

use super::Server;
use crate::wait::LONG_WAIT;

const WITHIN: Duration = Duration::from_secs(120);

/// Puts the length in front of a request.
pub fn frame(body: &[u8]) -> Vec<u8> {
    let mut all = (body.len() as u32).to_be_bytes().to_vec();
    all.extend_from_slice(body);
    all
}

/// Reads one request or response, and returns it without its length.
///
/// # Errors
/// The connection ends or times out first.
pub fn read_frame(stream: &mut impl Read) -> std::io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut body)?;
    Ok(body)
}

/// Sends the requests in their newest version on one connection, without waiting for the responses in between.
pub fn send_all(
    node: &dyn Server,
    key: ApiKey,
    bodies: impl ExactSizeIterator<Item = Json>,
    each: impl FnMut(Json),
) {
    let connection = TcpStream::connect(("127.0.0.1", node.port())).expect("the node listens");
    exchange(&connection, key, bodies, each);
}

/// Sends one request on a connection that stays open.
pub fn send(connection: &TcpStream, key: ApiKey, body: Json) -> Json {
    let mut response = Json::Null;
    exchange(connection, key, [body].into_iter(), |one| response = one);
    response
}

/// Sends one request, and returns whether the node closes the connection instead of responding.
pub fn is_dropped(mut connection: &TcpStream, key: ApiKey, body: &Json) -> bool {
    connection.write_all(&encode(key, body)).expect("the connection is open");
    connection.set_read_timeout(Some(WITHIN)).expect("a time-out can be set");
    read_frame(&mut connection).is_err_and(|error| error.kind() == std::io::ErrorKind::UnexpectedEof)
}

fn version_of(key: ApiKey) -> i16 {
    // Produce 13 needs topic ids.
    if key == ApiKey::Produce { 12 } else { *key.stable_versions().end() }
}

fn encode(key: ApiKey, body: &Json) -> Vec<u8> {
    let (version, mut out) = (version_of(key), Encoder::new());
    let request = value::of_key(key, "request").expect("the key has a request");
    RequestHeader { key, version, correlation_id: 0, client_id: None }
        .encode(&mut out)
        .expect("the header is valid");
    let fields = value::from_json(request, body, version).expect("the fields exist");
    value::encode(request, &fields, &mut out, version).expect("the request is valid");
    frame(&out.into_bytes().expect("it is in memory"))
}

fn exchange(
    connection: &TcpStream,
    key: ApiKey,
    bodies: impl ExactSizeIterator<Item = Json>,
    mut each: impl FnMut(Json),
) {
    let (count, version) = (bodies.len(), version_of(key));
    let frames: Vec<u8> = bodies.flat_map(|body| encode(key, &body)).collect();
    let response = value::of_key(key, "response").expect("the key has a response");
    let mut peer = connection.try_clone().expect("the socket is open");
    peer.set_read_timeout(Some(WITHIN)).expect("a time-out can be set");
    let mut responses = std::io::BufReader::new(connection);
    std::thread::spawn(move || peer.write_all(&frames));
    for _ in 0..count {
        let bytes = read_frame(&mut responses).expect("the node responds");
        let mut input = Decoder::new(bytes.into());
        decode_response_header(&mut input, key, version).expect("the header is valid");
        each(value::to_json(
            response,
            &value::decode(response, &mut input, version).expect("the response is valid"),
            version,
        ));
    }
}

/// Repeats a request until its response has the value at the JSON pointer.
pub fn send_until(
    node: &dyn Server,
    key: ApiKey,
    body: &Json,
    pointer: &str,
    wanted: impl Into<Json>,
) -> Json {
    let wanted = wanted.into();
    let send = || {
        let mut response = Json::Null;
        send_all(node, key, [body.clone()].into_iter(), |one| response = one);
        if response.pointer(pointer) == Some(&wanted) { Ok(response) } else { Err(response.to_string()) }
    };
    LONG_WAIT
        .try_until(send)
        .unwrap_or_else(|response| panic!("{key} {pointer} is not {wanted}: {response}\n{}", node.log()))
}

/// An unsafe downgrade, after which a new cluster behaves like one that was upgraded from that level.
pub fn lower_weir_version(node: &dyn Server, level: i16) {
    let update = serde_json::json!({"feature": "weir.version", "maxVersionLevel": level, "upgradeType": 3});
    let request = serde_json::json!({"timeoutMs": 5000, "featureUpdates": [update]});
    send_until(node, ApiKey::UpdateFeatures, &request, "/errorCode", 0);
}
