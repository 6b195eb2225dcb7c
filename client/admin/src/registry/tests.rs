//! Tests of the registry client.

use bytes::Bytes;
use futures_util::FutureExt;
use host::Mutex;
use hyper::Response;
use schemas::Origin;

use super::*;

/// A registry that has a response for some paths, and records the paths of all requests.
fn registry(
    respond: impl Fn(&str) -> Option<Value> + Send + Sync + 'static,
) -> (RegistryClient, Arc<Mutex<Vec<String>>>) {
    let paths = Arc::<Mutex<Vec<String>>>::default();
    let seen = Arc::clone(&paths);
    let client = RegistryClient::local(move |request| {
        let path = request.uri().to_string();
        let found = respond(&path);
        seen.lock().push(path);
        let status = if found.is_some() { 200 } else { 404 };
        let body = found.unwrap_or_else(|| json!({ "error_code": 40401, "message": "Not here" }));
        std::future::ready(Response::builder().status(status).body(Bytes::from(body.to_string())).unwrap())
    });
    (client, paths)
}

fn now<T>(future: impl Future<Output = T>) -> T {
    future.now_or_never().unwrap()
}

/// A record with a field for each reference. Types and subjects have the same names.
fn record(name: &str, references: &[&str]) -> Value {
    let fields: Value = references.iter().map(|name| json!({ "name": name, "type": name })).collect();
    let references: Value =
        references.iter().map(|name| json!({ "name": name, "subject": name, "version": 1 })).collect();
    let schema = json!({ "type": "record", "name": name, "fields": fields }).to_string();
    json!({ "id": 1, "version": 1, "schema": schema, "references": references })
}

#[test]
fn references_are_loaded_once_in_their_context_with_dependencies_first() {
    let (client, paths) = registry(|path| match path {
        "/schemas/ids/7?subject=%3A.c%3A" => Some(record("A", &["B", "C"])),
        "/subjects/%3A.c%3AB/versions/1?deleted=true" => Some(record("B", &["C"])),
        "/subjects/%3A.c%3AC/versions/1?deleted=true" => Some(record("C", &[])),
        _ => None,
    });
    let resolved = now(client.load(SchemaId::Number(7), Some(":.c:other"))).unwrap();
    assert!(resolved.references.iter().map(|reference| &reference.name).eq(["C", "B"]));
    resolved.parse(Origin::Stored).unwrap();
    assert_eq!(paths.lock().len(), 4);
}

#[test]
fn circular_missing_and_endless_references_are_errors() {
    let load = |client: RegistryClient| now(client.load(SchemaId::Number(1), None)).unwrap_err().to_string();
    assert!(load(registry(|_| Some(record("A", &["A"]))).0).contains("refers to itself"));
    let missing = registry(|path| path.starts_with("/schemas").then(|| record("A", &["B"]))).0;
    assert_eq!(load(missing), "in the reference B: the registry has no version 1 of the subject B");
    let endless = registry(|path| Some(record("A", &[&format!("{}x", path.split('/').nth(2)?)]))).0;
    assert_eq!(load(endless), "the schema has more than 1000 references");
}

#[test]
fn a_subject_stays_one_segment_of_the_path() {
    let (client, paths) = registry(|_| None);
    let error = now(client.delete_subject("../a b?permanent=true#ü", false)).unwrap_err();
    assert_eq!((error.status(), error.code()), (Some(404), Some(codes::SUBJECT_NOT_FOUND)));
    for subject in ["", ".", ".."] {
        assert!(matches!(now(client.delete_config(Some(subject))), Err(RegistryError::InvalidRequest(_))));
    }
    assert_eq!(*paths.lock(), ["/subjects/..%2Fa%20b%3Fpermanent%3Dtrue%23%C3%BC"]);
}

#[test]
fn a_url_is_shown_without_its_credentials() {
    let url = RegistryUrl::parse("HTTPS://ann:p%40ss@[::1]:8081/sr/").unwrap();
    assert_eq!(
        (url.to_string().as_str(), url.is_tls(), url.is_loopback()),
        ("https://[::1]:8081/sr", true, true)
    );
    assert_eq!(url.credentials(), Some(&Credentials::Basic("ann:p@ss".to_owned())));
    assert!(!format!("{url:?}").contains("ann"));
    assert!(!RegistryUrl::parse("http://127.0.0.1.example.com").unwrap().is_loopback());
    for text in ["a:1", "ftp://a", "http://", "http://a:b", "http://a?x", "http://a,http://b", "http://a/b@c"]
    {
        assert!(RegistryUrl::parse(text).is_err(), "{text}");
    }
}
