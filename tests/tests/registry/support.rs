//! Starts nodes that serve the schema registry, and calls its REST API.

use std::io::{self, BufRead, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};
use tests::process::{Node, free_port};
use tests::wait::WAIT;

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Starts one node with a registry. `settings` are further `name=value`.
pub(crate) fn start(settings: &[&str]) -> (Node, Api) {
    let (mut nodes, mut apis) = cluster(1, settings);
    (nodes.remove(0), apis.remove(0))
}

/// Starts a cluster in which every node serves the registry. Both lists have the same order.
pub(crate) fn cluster(count: u32, settings: &[&str]) -> (Vec<Node>, Vec<Api>) {
    let mut nodes = Node::unstarted(count, &[&[tests::process::CLUSTER_ID], settings].concat());
    let apis: Vec<Api> = nodes.iter_mut().map(Api::add_to).collect();
    Node::launch_all(&mut nodes);
    apis.iter().for_each(Api::wait_until_ready);
    (nodes, apis)
}

/// A key or value in Confluent's wire format.
pub(crate) fn framed(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

/// The REST API of one node.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) port: u16,
    headers: Vec<(String, String)>,
}

impl Api {
    /// The API on a free port. A node serves it if it has the `setting`.
    pub(crate) fn on_free_port() -> Api {
        let port = free_port();
        let api = Api { port, headers: Vec::new() };
        api.with_header("Host", &format!("127.0.0.1:{port}")).with_header("Content-Type", CONTENT_TYPE)
    }

    /// Makes a node serve the registry from its next start.
    pub(crate) fn add_to(node: &mut Node) -> Api {
        let api = Api::on_free_port();
        node.add_settings([api.setting()]);
        api
    }

    pub(crate) fn setting(&self) -> String {
        format!("weir.registry.address=127.0.0.1:{}", self.port)
    }

    /// The same API, with this header in every request.
    pub(crate) fn with_header(&self, name: &str, value: &str) -> Api {
        let mut api = self.clone();
        api.headers.retain(|(other, _)| other != name);
        api.headers.push((name.to_owned(), value.to_owned()));
        api
    }

    /// Waits until the registry has read its topic.
    pub(crate) fn wait_until_ready(&self) {
        WAIT.until_value(
            "the registry responds",
            || self.try_send("GET", "/subjects", b""),
            |reply| reply.as_ref().is_ok_and(|reply| reply.status < 500),
        )
        .unwrap();
    }

    pub(crate) fn get(&self, path: &str) -> Reply {
        self.send("GET", path, b"")
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Reply {
        self.send("POST", path, body.to_string().as_bytes())
    }

    pub(crate) fn put(&self, path: &str, body: &Value) -> Reply {
        self.send("PUT", path, body.to_string().as_bytes())
    }

    pub(crate) fn delete(&self, path: &str) -> Reply {
        self.send("DELETE", path, b"")
    }

    /// Registers a schema of the type `AVRO`, `PROTOBUF` or `JSON`, and returns its id.
    #[track_caller]
    pub(crate) fn register(&self, subject: &str, schema_type: &str, schema: &str) -> i32 {
        let body = json!({"schemaType": schema_type, "schema": schema});
        self.post(&format!("/subjects/{subject}/versions"), &body).id()
    }

    pub(crate) fn send(&self, method: &str, path: &str, body: &[u8]) -> Reply {
        self.try_send(method, path, body).unwrap_or_else(|error| panic!("{method} {path}: {error}"))
    }

    /// Sends one request on a new connection.
    pub(crate) fn try_send(&self, method: &str, path: &str, body: &[u8]) -> io::Result<Reply> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        let mut head = format!("{method} {path} HTTP/1.1\r\n");
        if self.headers.iter().all(|(name, _)| name != "Content-Length") {
            head.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        head.extend(self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        head.push_str("Connection: close\r\n\r\n");
        // The server may refuse a large request, and close the connection, before it has read all of it.
        stream.write_all(&[head.as_bytes(), body].concat()).ok();
        let shown = String::from_utf8_lossy(&body[..body.len().min(2_000)]);
        Reply::read(format!("{method} {path} {shown}"), stream)
    }
}

/// A response, with its request for the messages of failed tests.
#[derive(Debug)]
pub(crate) struct Reply {
    request: String,
    pub(crate) status: u16,
    /// The names are in lower case.
    headers: Vec<(String, String)>,
    pub(crate) text: String,
}

impl Reply {
    fn read(request: String, stream: TcpStream) -> io::Result<Reply> {
        let mut input = BufReader::new(stream);
        let head = input.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
        let head = head.collect::<io::Result<Vec<String>>>()?;
        let status = head.first().and_then(|line| line.split(' ').nth(1)?.parse().ok());
        let status = status.ok_or(io::ErrorKind::UnexpectedEof)?;
        let headers = head.iter().filter_map(|line| line.split_once(": "));
        let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut reply = Reply { request, status, headers, text: String::new() };
        let body = match reply.header("content-length") {
            Some(length) => read_bytes(&mut input, length.parse().unwrap())?,
            None if reply.header("transfer-encoding").is_some() => read_chunks(&mut input)?,
            None => Vec::new(),
        };
        reply.text = String::from_utf8(body).unwrap();
        Ok(reply)
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// The body, whatever the status is.
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        let json = serde_json::from_str(&self.text);
        assert!(json.is_ok(), "the body is not JSON: {self}");
        json.unwrap()
    }

    /// The body of a successful request.
    #[track_caller]
    pub(crate) fn ok(&self) -> Value {
        assert!(self.status == 200, "{self}");
        self.json()
    }

    /// The schema id in the body of a successful request.
    #[track_caller]
    pub(crate) fn id(&self) -> i32 {
        let id = self.ok()["id"].as_i64().and_then(|id| i32::try_from(id).ok());
        assert!(id.is_some(), "the body has no id: {self}");
        id.unwrap()
    }

    /// Checks that the request failed with this error code, whose first digits are the status. Returns the message.
    #[track_caller]
    pub(crate) fn error(&self, code: u32) -> String {
        let (body, status) = (self.json(), if code < 1_000 { code } else { code / 100 });
        let message = body["message"].as_str().unwrap_or_default();
        let is_expected = body == json!({"error_code": code, "message": message});
        assert!(is_expected && u32::from(self.status) == status, "expected the error {code}: {self}");
        message.to_owned()
    }
}

fn read_bytes(input: &mut impl BufRead, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    input.read_exact(&mut bytes).map(|()| bytes)
}

fn read_chunks(input: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let mut line = String::new();
        input.read_line(&mut line)?;
        let length = usize::from_str_radix(line.trim_end(), 16).map_err(io::Error::other)?;
        if length == 0 {
            return Ok(body);
        }
        body.extend(&read_bytes(input, length + 2)?[..length]);
    }
}

impl std::fmt::Display for Reply {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}\n-> {} {:.2000}", self.request, self.status, self.text)
    }
}

/// An Avro record with these fields, as Java prints it.
pub(crate) fn avro_record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

/// The body of a request with an Avro schema.
pub(crate) fn avro(schema: &str) -> Value {
    json!({"schema": schema})
}
