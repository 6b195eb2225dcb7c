//! A client connection that sends any request, and decodes the responses with the schema interpreter.

use std::collections::VecDeque;
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::Bytes;
use protocol::header::{RequestHeader, decode_response_header};
use protocol::schema::Message;
use protocol::value::{self, Value};
use protocol::{ApiKey, Decoder, Encoder, Str};
use serde_json::{Value as Json, json};
use tests::process::requests::read_frame;

use crate::differential::mask::{self, Ids};
use crate::differential::scenario::Waits;

/// The longest time that a node may take for a response in a scenario.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// A connection named `as-USER` authenticates as that user.
pub const LOGGED_IN: &str = "as-";
/// The password of all users.
pub const PASSWORD: &str = "secret";

/// Writes the body of a request.
pub fn body_bytes(message: &'static Message, value: &Value, version: i16) -> Result<Vec<u8>, String> {
    let mut out = Encoder::new();
    value::encode(message, value, &mut out, version).map_err(|e| e.to_string())?;
    Ok(out.into_bytes().expect("in memory").to_vec())
}

/// What came back for a request.
pub enum Response {
    /// The body behind the response header.
    Body(Bytes),
    Not(String),
}

impl Response {
    fn value(&self, key: ApiKey, version: i16) -> Result<(&'static Message, Value, i16), String> {
        let body = match self {
            Response::Body(body) => body,
            Response::Not(why) => return Err(why.clone()),
        };
        let message = value::of_key(key, "response").expect("every key has a response");
        let mut input = Decoder::new(body.clone());
        let read = value::decode(message, &mut input, version).and_then(|v| input.finish().map(|()| v));
        match read {
            Ok(value) => Ok((message, value, version)),
            // The response to an unknown version of ApiVersions has version 0.
            Err(_) if key == ApiKey::ApiVersions && version != 0 => {
                self.value(key, 0).map_err(|_| format!("not readable: {}", value::base64(body)))
            }
            Err(error) => Err(format!("not readable ({error}): {}", value::base64(body))),
        }
    }

    pub fn json(&self, key: ApiKey, version: i16) -> Option<Json> {
        let (message, value, version) = self.value(key, version).ok()?;
        Some(value::to_json(message, &value, version))
    }

    pub fn masked(&self, key: ApiKey, version: i16, ids: &mut Ids, own: &str) -> Json {
        match self.value(key, version) {
            Ok((message, value, version)) => mask::response(message, &value, version, ids, own),
            Err(why) => Json::String(why),
        }
    }
}

struct PendingRequest {
    key: ApiKey,
    version: i16,
    correlation_id: i32,
}

/// A connection. Responses are read in the order of the requests.
pub struct Connection {
    stream: TcpStream,
    client_id: String,
    next_id: i32,
    pending: VecDeque<PendingRequest>,
    closed: bool,
}

impl Connection {
    pub fn open(client_id: &str, port: u16) -> Connection {
        let stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        stream.set_nodelay(true).expect("an option of TCP");
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).expect("a time-out can be set");
        let (client_id, pending) = (client_id.to_owned(), VecDeque::new());
        let mut connection = Connection { stream, client_id, next_id: 0, pending, closed: false };
        if let Some(user) = connection.client_id.strip_prefix(LOGGED_IN).map(str::to_owned) {
            connection.log_in(&user);
        }
        connection
    }

    /// Returns false once the node has closed the connection and every request has its outcome.
    pub fn is_open(&self) -> bool {
        !self.closed || !self.pending.is_empty()
    }

    /// The key and version of the oldest request without a response.
    pub fn pending(&self) -> Option<(ApiKey, i16)> {
        self.pending.front().map(|pending| (pending.key, pending.version))
    }

    fn log_in(&mut self, user: &str) {
        let token = value::base64(format!("\0{user}\0{PASSWORD}").as_bytes());
        for (key, version, body) in [
            (ApiKey::SaslHandshake, 1, json!({"mechanism": "PLAIN"})),
            (ApiKey::SaslAuthenticate, 2, json!({"authBytes": token})),
        ] {
            let message = value::of_key(key, "request").expect("every key has a request");
            let request = value::from_json(message, &body, version).expect("well-formed");
            self.send(body_bytes(message, &request, version).expect("well-formed"), key, version, Waits::Now);
            let response = self.receive().json(key, version).expect("a response");
            assert_eq!(response["errorCode"], 0, "{user} does not get in: {response}");
        }
    }

    pub fn send(&mut self, body: Vec<u8>, key: ApiKey, version: i16, waits: Waits) {
        self.next_id += 1;
        let client_id = Some(Str::from(self.client_id.as_str()));
        let header = RequestHeader { key, version, correlation_id: self.next_id, client_id };
        let mut out = Encoder::new();
        header.encode(&mut out).expect("a header has nothing that could be refused");
        let mut frame = out.into_bytes().expect("in memory").to_vec();
        frame.extend_from_slice(&body);
        if waits != Waits::Never {
            self.pending.push_back(PendingRequest { key, version, correlation_id: self.next_id });
        }
        self.write(&frame);
    }

    /// Sends a frame unchanged. A valid response has the correlation id in its bytes 4 to 8.
    pub fn send_raw(&mut self, frame: &[u8], key: ApiKey, version: i16) {
        let correlation_id =
            frame.get(4..8).map_or(0, |b| i32::from_be_bytes(b.try_into().expect("four bytes")));
        self.pending.push_back(PendingRequest { key, version, correlation_id });
        self.write(frame);
    }

    fn write(&mut self, frame: &[u8]) {
        let mut all = (frame.len() as u32).to_be_bytes().to_vec();
        all.extend_from_slice(frame);
        // A peer that has closed is seen by the read.
        self.closed |= self.stream.write_all(&all).is_err();
    }

    /// The response to the oldest pending request.
    pub fn receive(&mut self) -> Response {
        let Some(pending) = self.pending.pop_front() else {
            return Response::Not("nothing was asked".to_owned());
        };
        match read_frame(&mut self.stream).map(Bytes::from) {
            Ok(frame) => {
                let mut input = Decoder::new(frame);
                match decode_response_header(&mut input, pending.key, pending.version) {
                    Ok(id) if id == pending.correlation_id => Response::Body(input.into_rest()),
                    Ok(id) => Response::Not(format!(
                        "answered another request: {id}, not {}",
                        pending.correlation_id
                    )),
                    Err(error) => Response::Not(format!("the header is not readable: {error}")),
                }
            }
            Err(error) => {
                self.closed = true;
                let silent = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
                Response::Not(if silent { "silent" } else { "closed" }.to_owned())
            }
        }
    }
}
