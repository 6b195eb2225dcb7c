//! SubscribeToShard: pushes the records of a shard as events for five minutes.
//!
//! A subscription reads only when its client has taken the previous event. At the end of a partition, one subscription of a
//! user waits at the leader for all others.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use admin::streams::Position;
use axum::body::Body;
use bytes::{BufMut, Bytes};
use crc_fast::CrcAlgorithm::Crc32IsoHdlc;
use host::{Instant, Mutex};
use metadata::Image;
use metadata::documents::DocumentKind;
use prometheus::IntGauge;
use protocol::Uuid;
use serde_json::json;
use tokio::sync::{Notify, mpsc};
use web::Budget;
use wire::{Operation, Principal};

use super::consumers::{self, Consumer};
use super::{record_list, records, stop_dry_run};
use crate::error::{ApiError, Kind, Result};
use crate::listener::encoding::Encoding;
use crate::request::{Api, Reply, Request};
use crate::streams::{Cursor, Limits, Page, Stream, Streams};
use crate::user::User;

pub(crate) const SUBSCRIPTION_LIFETIME: Duration = Duration::from_secs(300);
/// The SDK for Java fails after ten seconds without an event.
const EVENT_INTERVAL: Duration = Duration::from_secs(5);
/// A fetch that ends by itself keeps its connection.
const WAIT_MAX: Duration = Duration::from_millis(4500);
const TAKE_OVER_AFTER: Duration = Duration::from_secs(5);
const RETRY_WAIT: Duration = Duration::from_millis(200);
const SUBSCRIPTIONS_MAX: usize = 10_000;
const USUAL: Limits = Limits { records: 5000, bytes: 1 << 20 };
/// Such an event needs no budget, so clients that have stopped reading only slow down the others.
const SMALL: Limits = Limits { records: 100, bytes: 24 << 10 };
const PRELUDE_BYTES: usize = 12;

/// The topic, the consumer and the shard.
type Key = (Uuid, String, i32);
/// The last known end of a partition. Its holder waits for the next records.
type Watch = tokio::sync::Mutex<i64>;

pub(crate) struct Subscriptions {
    /// With the start, and the signal that another has taken over.
    running: Mutex<BTreeMap<Key, (Instant, Arc<Notify>)>>,
    watches: Mutex<BTreeMap<(Principal, Uuid, i32), Weak<Watch>>>,
    events: Budget,
    count: IntGauge,
}

impl Subscriptions {
    pub(crate) fn new(memory_bytes: usize, count: IntGauge) -> Subscriptions {
        Subscriptions {
            running: Mutex::default(),
            watches: Mutex::default(),
            events: Budget::new(memory_bytes),
            count,
        }
    }

    fn add(&self, key: Key, now: Instant) -> Result<Arc<Notify>> {
        let (mut running, replaced) = (self.running.lock(), Arc::<Notify>::default());
        match running.get(&key) {
            Some((start, _)) if now < *start + TAKE_OVER_AFTER => {
                return Kind::InUse.fail("Another active subscription exists for this consumer and shard");
            }
            Some((_, former)) => former.notify_one(),
            None if running.len() >= SUBSCRIPTIONS_MAX => {
                return Kind::Limit.fail(format!("This node has {SUBSCRIPTIONS_MAX} subscriptions"));
            }
            None => {}
        }
        running.insert(key, (now, Arc::clone(&replaced)));
        self.count.inc();
        Ok(replaced)
    }

    fn watch(&self, key: (Principal, Uuid, i32)) -> Arc<Watch> {
        let mut watches = self.watches.lock();
        watches.retain(|_, watch| watch.strong_count() > 0);
        let watch = watches.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        watches.insert(key, Arc::downgrade(&watch));
        watch
    }
}

struct Subscription {
    streams: Arc<Streams>,
    user: User,
    key_id: Option<String>,
    encoding: Encoding,
    stream: Stream,
    consumer: Consumer,
    cursor: Cursor,
    /// In the last event. None before the first.
    behind_ms: Option<i64>,
    replaced: Arc<Notify>,
    watch: Arc<Watch>,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let (all, key) = (
            &self.streams.subscriptions,
            (self.stream.topic.id, self.consumer.name.clone(), self.cursor.shard),
        );
        all.running
            .lock()
            .extract_if(key.clone()..=key, |_, (_, it)| Arc::ptr_eq(it, &self.replaced))
            .for_each(drop);
        all.count.dec();
    }
}

pub(super) async fn start(request: &Request) -> Result<Reply> {
    request.get("ConsumerARN").any_text()?;
    let ((_, consumer), position) =
        (consumers::find(request, Operation::Read).await?, request.get("StartingPosition"));
    let (stream, cursor) =
        records::seek(request, ["Type", "SequenceNumber", "Timestamp"].map(|it| position.get(it))).await?;
    stop_dry_run(request)?;
    let (streams, user, encoding) = (Arc::clone(&request.streams), request.user.clone(), request.encoding);
    let watch = streams.subscriptions.watch((
        user.principal.clone(),
        stream.topic.id,
        stream.shard(cursor.shard)?.partition,
    ));
    let replaced = streams
        .subscriptions
        .add((stream.topic.id, consumer.name.clone(), cursor.shard), streams.host.clock().now())?;
    let subscription = Subscription {
        streams,
        user,
        key_id: request.key_id.clone(),
        encoding,
        stream,
        consumer,
        cursor,
        behind_ms: None,
        replaced,
        watch,
    };
    // It has its own task, because a body is not polled while its client does not read, and must then hold no turn.
    let (events, mut received) = mpsc::channel(1);
    request.streams.host.spawn_isolated("kinesis subscription", subscription.run(events));
    let body =
        futures_util::stream::poll_fn(move |cx| received.poll_recv(cx).map(|it| it.map(Ok::<_, Infallible>)));
    Ok(Reply::Other("application/vnd.amazon.eventstream", Body::from_stream(body)))
}

impl Subscription {
    async fn run(mut self, events: mpsc::Sender<Bytes>) {
        let (replaced, clock) = (Arc::clone(&self.replaced), self.streams.host.clock().clone());
        // Cancellation is safe: the client continues after the last event that it has received.
        let error = tokio::select! {
            biased;
            () = events.closed() => None,
            () = replaced.notified() => Some(Kind::InUse.error("Another subscription has taken over this consumer and shard")),
            result = clock.timeout(SUBSCRIPTION_LIFETIME, Box::pin(self.send_events(&events))) => result.ok().and_then(Result::err),
        };
        if let Some(ApiError { kind, message }) = error {
            let payload = self.encoding.encode(json!({"message": message}));
            // boto3 reads these headers for a type that the model of the events lacks.
            let name = kind.status_and_type(Api::Kinesis).1;
            let others =
                [(":error-code", name), (":error-message", &message[..message.floor_char_boundary(1000)])];
            let frame = self.frame(("exception", name), &others, |out| out.extend(payload));
            let _ = clock.timeout(EVENT_INTERVAL, events.send(frame.into())).await;
        }
    }

    async fn send_events(&mut self, events: &mpsc::Sender<Bytes>) -> Result<()> {
        let _ = events.try_send(
            self.frame(("event", "initial-response"), &[], |out| out.extend(self.encoding.encode(json!({}))))
                .into(),
        );
        while let Ok(permit) = events.reserve().await {
            self.stream = self.streams.renew(&self.stream)?;
            self.consumer.check(&self.stream)?;
            let (page, event) =
                match self.streams.host.clock().timeout(EVENT_INTERVAL, Box::pin(self.next_event())).await {
                    Ok(result) => result?,
                    Err(_) => {
                        let page = Page::empty(
                            self.stream.clone(),
                            self.cursor,
                            self.behind_ms.unwrap_or(0).max(1),
                        )?;
                        let event = self.encode(&page).into();
                        (page, event)
                    }
                };
            if self
                .key_id
                .as_ref()
                .is_some_and(|id| security::access_key(&self.user.store.image().configs, id).is_none())
            {
                return Kind::Denied.fail("The access key was deleted");
            }
            permit.send(event);
            if page.is_last() {
                break;
            }
            (self.stream, self.cursor, self.behind_ms) = (page.stream, page.next, Some(page.behind_ms));
        }
        Ok(())
    }

    async fn next_event(&self) -> Result<(Page, Bytes)> {
        if self.behind_ms == Some(0) {
            self.wait_for_change().await;
        }
        let budget = &self.streams.subscriptions.events;
        loop {
            let limits = if budget.free_bytes() > 8 * USUAL.bytes { USUAL } else { SMALL };
            match self.streams.read(&self.user, &self.stream, self.cursor, limits).await {
                Ok(page) if page.behind_ms > 0 && page.next == self.cursor => {}
                Ok(page) => {
                    if let Some(event) = record_list::hold(&self.streams, budget, self.encode(&page)) {
                        return Ok((page, event));
                    }
                }
                Err(error) if matches!(error.kind, Kind::Unavailable | Kind::Throttled) => {}
                Err(error) => return Err(error),
            }
            self.streams.host.clock().sleep(RETRY_WAIT).await;
        }
    }

    /// Returns for new records, for a change of the stream, or after `WAIT_MAX`.
    async fn wait_for_change(&self) {
        let (clock, Subscription { stream, cursor, .. }) = (self.streams.host.clock(), self);
        if !stream.shard(cursor.shard).is_ok_and(|shard| stream.map.is_open(shard)) {
            return clock.sleep(RETRY_WAIT).await;
        }
        let deadline = clock.now() + WAIT_MAX;
        let records = async {
            let Ok(mut end) = clock.timeout_at(deadline, self.watch.lock()).await else { return };
            if *end <= cursor.offset {
                match Box::pin(self.streams.fetch(
                    &self.user,
                    stream,
                    *cursor,
                    1,
                    deadline.saturating_since(clock.now()),
                ))
                .await
                {
                    Ok(Some(fetched)) => *end = fetched.last_stable_offset,
                    _ => clock.sleep(RETRY_WAIT).await,
                }
            }
        };
        let is_changed =
            |image: &Image| DocumentKind::Stream.version(&image.configs, stream.name()) > stream.map.version;
        // Cancellation is safe: it closes the connection of the fetch.
        tokio::select! {
            biased;
            () = records => {}
            _ = self.user.store.wait_for(EVENT_INTERVAL, &is_changed) => {}
        }
    }

    /// The continuation names a gap. With the number of the next record, KCL would skip that record.
    fn encode(&self, page: &Page) -> Vec<u8> {
        let next = (
            "ContinuationSequenceNumber",
            page.stream.map.sequence_number(page.shard(), Position::before(page.next.offset)),
        );
        self.frame(("event", "SubscribeToShardEvent"), &[], |out| {
            record_list::write(self.encoding, page, next, out)
        })
    }

    /// Two lengths and their CRC, the headers, the payload, and the CRC of all.
    fn frame(
        &self,
        (kind, name): (&str, &str),
        others: &[(&str, &str)],
        write_payload: impl FnOnce(&mut Vec<u8>),
    ) -> Vec<u8> {
        const TEXT: u8 = 7;
        let mut out = vec![0; PRELUDE_BYTES];
        let usual = [
            (":message-type", kind),
            (&format!(":{kind}-type"), name),
            (":content-type", self.encoding.content_type()),
        ];
        for (name, value) in usual.iter().chain(others) {
            out.put_u8(name.len() as u8);
            out.put_slice(name.as_bytes());
            out.put_u8(TEXT);
            out.put_u16(value.len() as u16);
            out.put_slice(value.as_bytes());
        }
        let header_bytes = out.len() - PRELUDE_BYTES;
        write_payload(&mut out);
        let crc = |bytes: &[u8]| (crc_fast::checksum(Crc32IsoHdlc, bytes) as u32).to_be_bytes();
        let lengths = [out.len() + 4, header_bytes].map(|length| (length as u32).to_be_bytes());
        out[..PRELUDE_BYTES]
            .copy_from_slice([lengths[0], lengths[1], crc(lengths.as_flattened())].as_flattened());
        out.extend(crc(&out));
        out
    }
}
