//! Tests that an observer receives each response once, with its timings.

use host::Mutex;
use protocol::{ApiKey, ErrorTally};

use super::*;
use crate::{Auditor, CompletedRequest, Context, Observer, Operation, Peer, Resource};

#[derive(Default)]
struct Notes {
    responses: Mutex<Vec<Note>>,
    closed: Mutex<usize>,
}

#[derive(Clone, Debug, PartialEq)]
struct Note {
    key: ApiKey,
    version: i16,
    bytes: (u64, u64),
    local: Duration,
    remote: Duration,
    queued: Duration,
    no_errors: u32,
    errors: Vec<(i16, u32)>,
}

impl Observer for Notes {
    fn closed(&self, _: &Peer) {
        *self.closed.lock() += 1;
    }

    fn responded(&self, request: &CompletedRequest<'_>) {
        let CompletedRequest { key, version, local, remote, queued, .. } = *request;
        let bytes = (request.request_bytes, request.response_bytes);
        let (no_errors, errors) = (request.errors.none, request.errors.others.clone());
        self.responses.lock().push(Note { key, version, bytes, local, remote, queued, no_errors, errors });
    }
}

fn watched() -> (Arc<Notes>, Site) {
    let notes = Arc::new(Notes::default());
    let observer = Arc::clone(&notes);
    let site = Site::new(1, |config| config.observer = observer);
    (notes, site)
}

#[test]
fn the_time_of_a_request_is_reported_by_phase() {
    let (notes, site) = watched();
    *site.desk.ordered_part.lock() = Duration::from_secs(2);
    let (raw, desk) = (site.raw(), Arc::clone(&site.desk));
    let (produce, metadata) = (produce_request(0, -1), metadata_request(1));
    let lengths = (produce.len() as u64, metadata.len() as u64);
    site.run(async move {
        let mut raw = raw.await;
        raw.send([produce, metadata].concat()).await;
        // The ordered part of Metadata takes two seconds. Its response then waits for Produce, which takes five.
        desk.host.clock().sleep(Duration::from_secs(5)).await;
        desk.commits.add_permits(1);
        assert_eq!((raw.id().await, raw.id().await), (Some(0), Some(1)));
        drop(raw);
        // The server sees the end a little later.
        desk.host.clock().sleep(Duration::from_secs(1)).await;
    });
    let reported = notes.responses.lock().clone();
    let [produce, metadata] = &reported[..] else { panic!("two responses: {reported:?}") };
    let is_about = |duration: Duration, s: u64| (duration.as_secs_f64() - s as f64).abs() < 0.5;
    assert_eq!((produce.key, produce.version, produce.bytes.0), (ApiKey::Produce, 9, lengths.0));
    assert!(
        is_about(produce.local, 0) && is_about(produce.remote, 5) && is_about(produce.queued, 0),
        "{reported:?}"
    );
    assert_eq!((metadata.key, metadata.bytes.0), (ApiKey::Metadata, lengths.1));
    assert!(
        is_about(metadata.local, 2) && metadata.remote.is_zero() && is_about(metadata.queued, 3),
        "{reported:?}"
    );
    assert!(reported.iter().all(|note| note.bytes.1 > 0));
    assert_eq!(*notes.closed.lock(), 1);
}

#[test]
fn a_request_without_a_response_is_also_reported() {
    let (notes, site) = watched();
    let raw = site.raw();
    site.run(async move {
        let mut raw = raw.await;
        raw.send([produce_request(0, 0), produce_request(1, 1)].concat()).await;
        assert_eq!(raw.id().await, Some(1));
    });
    let reported = notes.responses.lock().clone();
    assert_eq!(reported.len(), 2);
    assert_eq!(reported[0].bytes.1, 0);
}

#[test]
fn the_error_codes_of_a_response_are_counted() {
    let (notes, site) = watched();
    let raw = site.raw();
    site.run(async move {
        let mut raw = raw.await;
        let versions = ApiVersionsRequest::default();
        // The Fetch response has a top-level error code and one for its partition.
        raw.send([fetch_request(0), crate::testing::request(1, 3, &versions)].concat()).await;
        assert_eq!((raw.id().await, raw.id().await), (Some(0), Some(1)));
    });
    let reported = notes.responses.lock().clone();
    assert_eq!(
        (reported[0].key, reported[0].no_errors, reported[0].errors.as_slice()),
        (ApiKey::Fetch, 2, &[][..])
    );
    // This client does not report its software.
    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(
        (reported[1].key, reported[1].no_errors, reported[1].errors.as_slice()),
        (ApiKey::ApiVersions, 0, &[(invalid, 1)][..])
    );
}

#[derive(Debug, Default)]
struct Book(Mutex<Vec<(ApiKey, usize, u32)>>);

impl Auditor for Book {
    fn keeps(&self, key: ApiKey) -> bool {
        key == ApiKey::Produce
    }

    fn completed(&self, context: &Context, body: Bytes, errors: &ErrorTally) {
        self.0.lock().push((context.key, body.len(), errors.none));
    }

    fn refused(&self, _: &Context, _: Operation, _: Resource<'_>) {}

    fn authentication_failed(&self, _: &Peer, _: &str) {}
}

#[test]
fn a_request_is_audited_once_it_has_its_response() {
    let book = Arc::new(Book::default());
    let auditor = Arc::clone(&book);
    let site = Site::new(1, |config| config.auditor = Some(auditor));
    let (raw, desk) = (site.raw(), Arc::clone(&site.desk));
    let reported = Arc::clone(&book);
    site.run(async move {
        let mut raw = raw.await;
        raw.send([produce_request(0, -1), metadata_request(1)].concat()).await;
        desk.host.clock().sleep(Duration::from_secs(1)).await;
        assert!(reported.0.lock().is_empty(), "nothing has come of it yet");
        desk.commits.add_permits(1);
        assert_eq!((raw.id().await, raw.id().await), (Some(0), Some(1)));
    });
    let reported = book.0.lock().clone();
    assert!(matches!(reported[..], [(ApiKey::Produce, 1.., _)]), "{reported:?}");
}
