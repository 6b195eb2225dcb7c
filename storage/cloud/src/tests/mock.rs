//! A store on loopback that speaks enough of S3, Google's XML API and Azure, and misbehaves on request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};

use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use host::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::location::Service;

const DATE: &str = "Mon, 01 Jan 2024 00:00:00 GMT";

#[derive(Default)]
pub(super) struct State {
    /// The content and the generation of each key.
    pub objects: BTreeMap<String, (Bytes, u64)>,
    /// The parts of each unfinished upload, by key.
    pub uploads: BTreeMap<String, Vec<(String, Bytes)>>,
    pub part_sizes: Vec<usize>,
    pub requests: Vec<Parts>,
    pub ignored_headers: Vec<&'static str>,
    pub ignores_condition_if_missing: bool,
    /// Replaces the responses to the requests for which it returns one.
    pub interceptor: Option<Interceptor>,
    /// The number of writes that succeed, but return an error.
    pub lost_responses: usize,
    generation: u64,
}

type Interceptor = Box<dyn FnMut(&Parts) -> Option<Response> + Send>;

#[derive(Clone)]
pub(super) struct Mock {
    pub service: Service,
    pub port: u16,
    state: Arc<Mutex<State>>,
    /// While it is true, parts get no response.
    pub holds_parts: watch::Sender<bool>,
    arrivals: watch::Sender<()>,
}

pub(super) fn respond(status: u16, headers: &[(&str, &str)], body: impl Into<Body>) -> Response {
    let response = headers.iter().fold(Response::builder(), |it, (name, value)| it.header(*name, *value));
    response.status(status).body(body.into()).unwrap()
}

pub(super) fn error(status: u16, code: &str) -> Response {
    respond(status, &[], format!("<Error><Code>{code}</Code></Error>"))
}

pub(super) fn header<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    request.headers.get(name).map(|value| value.to_str().unwrap())
}

fn decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8().unwrap().into_owned()
}

fn parameter(request: &Parts, name: &str) -> Option<String> {
    let mut pairs = request.uri.query()?.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.find(|pair| pair.0 == name).map(|pair| decode(pair.1))
}

fn between<'a>(text: &'a str, start: &'a str, end: char) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).map(move |rest| rest.split(end).next().unwrap())
}

impl Mock {
    pub(super) async fn start(service: Service) -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Mock {
            service,
            port: listener.local_addr().unwrap().port(),
            state: Arc::default(),
            holds_parts: watch::Sender::new(false),
            arrivals: watch::Sender::new(()),
        };
        let served = mock.clone();
        let router = axum::Router::new().fallback(move |request: Request| served.clone().serve(request));
        tokio::spawn(async move { axum::serve(listener, router).await });
        mock
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn intercept(&self, interceptor: impl FnMut(&Parts) -> Option<Response> + Send + 'static) {
        self.state().interceptor = Some(Box::new(interceptor));
    }

    pub(super) async fn until(&self, holds: impl Fn(&State) -> bool) {
        let mut arrivals = self.arrivals.subscribe();
        let reached = arrivals.wait_for(|()| holds(&self.state()));
        tokio::time::timeout(std::time::Duration::from_secs(30), reached).await.expect("in time").unwrap();
    }

    async fn serve(self, request: Request) -> Response {
        let (request, body) = request.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
        let is_part = parameter(&request, "partNumber").is_some();
        let response = {
            let mut state = self.state();
            let intercepted = state.interceptor.as_mut().and_then(|intercept| intercept(&request));
            let response = intercepted.unwrap_or_else(|| state.serve(self.service, &request, body));
            state.requests.push(request);
            response
        };
        self.arrivals.send_replace(());
        self.holds_parts.subscribe().wait_for(|holds| !(*holds && is_part)).await.unwrap();
        response
    }
}

impl State {
    fn serve(&mut self, service: Service, request: &Parts, body: Bytes) -> Response {
        let is_azure = service == Service::Azure;
        let missing = || error(404, if is_azure { "BlobNotFound" } else { "NoSuchKey" });
        let path = decode(request.uri.path());
        let (bucket, key) = path[1..].split_once('/').unwrap_or((&path[1..], ""));
        if bucket != "logs" {
            return error(404, if is_azure { "ContainerNotFound" } else { "NoSuchBucket" });
        }
        if ["uploads", "uploadId"].iter().any(|it| parameter(request, it).is_some())
            || parameter(request, "comp").is_some_and(|it| it.starts_with("block"))
        {
            return self.upload(request, key, body);
        }
        let source = ["x-amz-copy-source", "x-goog-copy-source", "x-ms-copy-source"];
        let source = source.iter().find_map(|name| header(request, name)).map(decode);
        match (request.method.as_str(), source) {
            ("GET", _) if key.is_empty() => self.list(is_azure, request),
            ("GET" | "HEAD", _) => self.objects.get(key).map_or_else(missing, |object| read(request, object)),
            ("PUT", Some(source)) => match self.objects.get(source.split_once("logs/").unwrap().1) {
                Some((bytes, _)) => self.store(key, bytes.clone(), "<CopyObjectResult/>"),
                None => missing(),
            },
            ("PUT", None) => self.put(service, request, key, body),
            ("DELETE", _) => self.objects.remove(key).map_or_else(missing, |_| respond(204, &[], "")),
            _ if is_azure => self.delete_batch(&String::from_utf8_lossy(&body)),
            _ => {
                let body = String::from_utf8_lossy(&body);
                let deleted = between(&body, "<Key>", '<').map(|key| {
                    self.objects.remove(key);
                    format!("<Deleted><Key>{key}</Key></Deleted>")
                });
                respond(200, &[], format!("<DeleteResult>{}</DeleteResult>", deleted.collect::<String>()))
            }
        }
    }

    fn store(&mut self, key: &str, bytes: Bytes, body: &'static str) -> Response {
        self.generation += 1;
        self.objects.insert(key.to_owned(), (bytes, self.generation));
        if self.lost_responses > 0 {
            self.lost_responses -= 1;
            return error(500, "InternalError");
        }
        let generation = self.generation.to_string();
        respond(200, &[("etag", &format!("\"{generation}\"")), ("x-goog-generation", &generation)], body)
    }

    fn put(&mut self, service: Service, request: &Parts, key: &str, body: Bytes) -> Response {
        let condition = |name: &str| header(request, name).filter(|_| !self.ignored_headers.contains(&name));
        let expected = match service {
            Service::Google => condition("x-goog-if-generation-match"),
            _ => condition("if-match").or(condition("if-none-match").map(|_| "0")),
        };
        let current = self.objects.get(key).map_or(0, |object| object.1);
        match expected.map(|it| it.trim_matches('"').parse::<u64>().unwrap()) {
            Some(expected) if expected != current && !(current == 0 && self.ignores_condition_if_missing) => {
                match service {
                    Service::S3 if current == 0 => error(404, "NoSuchKey"),
                    Service::Azure if expected == 0 => error(409, "BlobAlreadyExists"),
                    _ => error(412, "PreconditionFailed"),
                }
            }
            _ => self.store(key, body, ""),
        }
    }

    fn upload(&mut self, request: &Parts, key: &str, body: Bytes) -> Response {
        if parameter(request, "uploads").is_some() {
            self.uploads.insert(key.to_owned(), Vec::new());
            return respond(200, &[], "<Result><UploadId>1</UploadId></Result>");
        }
        if let Some(name) = parameter(request, "partNumber").or(parameter(request, "blockid")) {
            self.part_sizes.push(body.len());
            self.uploads.entry(key.to_owned()).or_default().push((name.clone(), body));
            return respond(200, &[("etag", &name)], "");
        }
        let parts: BTreeMap<String, Bytes> = self.uploads.remove(key).unwrap().into_iter().collect();
        if request.method == "DELETE" {
            return respond(204, &[], "");
        }
        let list = String::from_utf8_lossy(&body);
        let names = between(&list, "<PartNumber>", '<').chain(between(&list, "<Uncommitted>", '<'));
        let bytes = names.map(|name| &parts[name][..]).collect::<Vec<_>>().concat();
        self.store(key, bytes.into(), "<Result><ETag>1</ETag></Result>")
    }

    fn delete_batch(&mut self, body: &str) -> Response {
        let mut parts = String::new();
        for (id, key) in between(body, "DELETE /logs/", ' ').enumerate() {
            let status = self.objects.remove(key).map_or("404 Missing", |_| "202 Accepted");
            parts += &format!("--b\r\nContent-Type: application/http\r\nContent-ID: {id}\r\n\r\n");
            parts += &format!("HTTP/1.1 {status}\r\nx-ms-version: 1\r\n\r\n");
        }
        respond(202, &[("content-type", "multipart/mixed; boundary=b")], parts + "--b--\r\n")
    }

    fn list(&self, is_azure: bool, request: &Parts) -> Response {
        let prefix = parameter(request, "prefix").unwrap_or_default();
        let (mut objects, mut dirs) = (String::new(), BTreeSet::new());
        for (key, (bytes, _)) in self.objects.iter().filter(|(key, _)| key.starts_with(&prefix)) {
            let size = bytes.len();
            match key[prefix.len()..].split_once('/').filter(|_| parameter(request, "delimiter").is_some()) {
                Some((dir, _)) => {
                    let (outer, inner) =
                        if is_azure { ("BlobPrefix", "Name") } else { ("CommonPrefixes", "Prefix") };
                    dirs.insert(format!("<{outer}><{inner}>{prefix}{dir}/</{inner}></{outer}>"));
                }
                None if is_azure => {
                    objects +=
                        &format!("<Blob><Name>{key}</Name><Properties><Last-Modified>{DATE}</Last-Modified>");
                    objects += &format!(
                        "<Content-Length>{size}</Content-Length><Content-Type/></Properties></Blob>"
                    );
                }
                None => {
                    objects += &format!("<Contents><Key>{key}</Key><Size>{size}</Size>");
                    objects += "<LastModified>2024-01-01T00:00:00Z</LastModified></Contents>";
                }
            }
        }
        let all = objects + &dirs.into_iter().collect::<String>();
        let all = if is_azure { format!("<Blobs>{all}</Blobs>") } else { all };
        respond(200, &[], format!("<Result>{all}</Result>"))
    }
}

fn read(request: &Parts, (bytes, generation): &(Bytes, u64)) -> Response {
    let (tag, generation) = (format!("\"{generation}\""), generation.to_string());
    let headers = [("etag", tag.as_str()), ("x-goog-generation", &generation), ("last-modified", DATE)];
    let Some(range) = header(request, "range") else { return respond(200, &headers, bytes.clone()) };
    let (first, last) = range.trim_start_matches("bytes=").split_once('-').unwrap();
    let (first, last) =
        (first.parse::<usize>().unwrap(), last.parse::<usize>().unwrap().min(bytes.len() - 1));
    if first > last {
        return error(416, "InvalidRange");
    }
    let range = format!("bytes {first}-{last}/{}", bytes.len());
    respond(206, &[&headers[..], &[("content-range", &range)]].concat(), bytes.slice(first..=last))
}
