//! Sends events to Splunk's HTTP Event Collector, and waits until they are indexed.
//!
//! **Invariant:** a channel gets no further events after a failed request. The server may have restarted, and would then
//! use the ids of unacknowledged requests again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use host::Host;
use hyper::header::{AUTHORIZATION, SET_COOKIE};
use hyper::{Method, Response};
use rows::RowError;
use serde::Deserialize;

use super::endpoint::{self, Endpoint};
use super::payload::{self, Payload, guid};
use super::requests::{self, Encode, Limits, Requests};
use super::template::time_ms;
use crate::batch::{Batch, Record};
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::options::{Choice, Flag, Number, Options, SettingError, Table, Text, settings};
use crate::unpacking::{PARTS_MAX, json_documents};

settings! { SETTINGS;
    INDEX: Text = Text, "index", Output, "The index of the events. The default is that of the token.";
    SOURCE: Text = Text, "source", Output, "The source of the events.";
    SOURCE_TYPE: Text = Text, "sourcetype", Output, "The source type of the events.";
    HOST: Text = Text, "host", Output, "The host of the events.";
    IS_RAW: Choice<bool> = Choice(&[("json", false), ("raw", true)]), "format" = "json", Output,
        "`raw` sends each value as UTF-8 text.";
    HAS_EVENTS: Flag = Flag, "events.complete", Output,
        "Each value is sent as it is, because it has the collector's members such as `event` and `time`.";
    USES_ACKS: Flag = Flag, "acks" = "true", Output,
        "Waits until the events are indexed. The token needs indexer acknowledgement.";
    ACK_TIMEOUT_MS: Number = Number(1..=3_600_000), "ack.timeout.ms" = "300000", Operation,
        "A batch that is not acknowledged within this time is sent again.";
}

pub(crate) const TABLES: &[Table] = &[SETTINGS, requests::SETTINGS, payload::SETTINGS, endpoint::SETTINGS];

const EVENTS: &str = "/services/collector/event";
const ACKS: &str = "/services/collector/ack";
const RECORDS_DEFAULT: u64 = 10_000;
/// The default limit of Splunk Cloud.
const BYTES_DEFAULT: u64 = 1_000_000;
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);
const COOKIES_MAX: usize = 8;
/// The codes in the collector's responses.
const NO_DATA: u32 = 5;
const INCORRECT_INDEX: u32 = 7;
const INVALID_CHANNEL: u32 = 11;
const ACKS_DISABLED: u32 = 14;
const INVALID_EVENT: [u32; 4] = [6, 12, 13, 15];
/// The last two also warn that a queue is nearly full.
const ACCEPTED: [u32; 3] = [0, 24, 25];

struct Splunk {
    endpoint: Endpoint,
    host: Host,
    requests: Requests,
    /// None if acknowledgements are not used.
    ack_timeout: Option<Duration>,
    /// Whether the token is known to have acknowledgements. Without them, each attempt would add the same events.
    has_acks: bool,
    /// The last one gets the events.
    channels: Vec<Channel>,
}

#[derive(Default)]
struct Channel {
    id: String,
    /// A load balancer sends requests with its cookie to the same indexer.
    cookies: BTreeMap<String, String>,
    unacknowledged: BTreeSet<u64>,
    /// A request with events is running, has failed or was cancelled.
    is_in_doubt: bool,
}

#[derive(Default, Deserialize)]
struct Status {
    code: Option<u32>,
    #[serde(rename = "ackId", alias = "ackID")]
    ack_id: Option<u64>,
    #[serde(rename = "invalid-event-number")]
    invalid_event: Option<usize>,
    acks: Option<BTreeMap<u64, bool>>,
}

impl Status {
    fn of(response: &Response<Bytes>) -> Status {
        serde_json::from_slice(response.body()).unwrap_or_default()
    }

    /// The collector also names an event for a wrong index, although all events have the same one.
    fn blames_event(&self) -> bool {
        self.code.is_some_and(|code| {
            INVALID_EVENT.contains(&code) || self.invalid_event.is_some() && code != INCORRECT_INDEX
        })
    }
}

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    let token = options.find(&endpoint::TOKEN)?;
    // Splunk's documentation gives the URL with these paths.
    let url = url.trim_end_matches('/').trim_end_matches(EVENTS).trim_end_matches("/services/collector");
    let mut endpoint = Endpoint::open(url, options, context)?;
    match token {
        Some(token) => endpoint.set_secret(AUTHORIZATION, "Splunk ", &token, endpoint::TOKEN.name)?,
        // A gateway before the collector may have its own authentication.
        None if endpoint.has_credentials() => {}
        None => return Err(SettingError::Missing(endpoint::TOKEN.name.to_owned())),
    }
    let mut event_start = b"{".to_vec();
    for setting in [&INDEX, &SOURCE, &SOURCE_TYPE, &HOST] {
        if let Some(value) = options.find(setting)? {
            event_start.extend_from_slice(format!("\"{}\":", setting.name).as_bytes());
            rows::write_string(&value, &mut event_start);
            event_start.push(b',');
        }
    }
    if options.get(&HAS_EVENTS)? && std::mem::take(&mut event_start) != b"{" {
        return Err(SettingError::conflict(
            "events.complete cannot be combined with index, source, sourcetype or host",
        ));
    }
    let mut ack_timeout = None;
    if options.get(&USES_ACKS)? {
        ack_timeout = Some(Duration::from_millis(options.get(&ACK_TIMEOUT_MS)?));
    }
    let payload = Payload::new(options.get(&IS_RAW)?, options)?;
    let encode: Encode =
        Arc::new(move |batch, record, out| encode(&event_start, &payload, batch, record, out));
    Ok(Box::new(Splunk {
        endpoint,
        host: context.host.clone(),
        requests: Requests::new(Limits::new(RECORDS_DEFAULT, BYTES_DEFAULT, options)?, 1, encode),
        ack_timeout,
        has_acks: false,
        channels: Vec::new(),
    }))
}

/// `start` has the index, source, source type and host of each event. It is empty with `events.complete`.
fn encode(
    start: &[u8],
    payload: &Payload,
    batch: &Batch,
    record: &Record,
    out: &mut Vec<u8>,
) -> Result<bool, RowError> {
    if start.is_empty() {
        let is_written = payload.write(batch, record, out)?;
        // An incomplete event would include the next record.
        if is_written && json_documents(&Bytes::copy_from_slice(out), PARTS_MAX).is_none() {
            return Err(RowError("the value is not a sequence of events in JSON".to_owned()));
        }
        return Ok(is_written);
    }
    out.extend_from_slice(start);
    let millis = time_ms(&batch.plan, record);
    out.extend_from_slice(format!(r#""time":{}.{:03},"event":"#, millis / 1000, millis % 1000).as_bytes());
    match payload.raw(batch, record).map(str::from_utf8) {
        Some(Ok("")) => return Err(RowError("the value is empty, and Splunk rejects such an event".into())),
        Some(Ok(text)) => rows::write_string(text, out),
        Some(Err(_)) => return Err(RowError("the value is not UTF-8 text".to_owned())),
        None if payload.write(batch, record, out)? => {}
        None => return Ok(false),
    }
    out.push(b'}');
    Ok(true)
}

impl Channel {
    fn new(host: &Host) -> Channel {
        Channel { id: guid(host.entropy().u128()), ..Channel::default() }
    }

    async fn post(
        &mut self,
        endpoint: &Endpoint,
        path: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
    ) -> Result<Response<Bytes>, Failure> {
        let cookies: Vec<_> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let cookies = cookies.join("; ");
        let mut all = vec![("content-type", "application/json"), ("x-splunk-request-channel", &self.id)];
        all.extend(headers.iter().copied().chain((!cookies.is_empty()).then_some(("cookie", &*cookies))));
        let response = endpoint.send(Method::POST, path, &all, body).await?;
        let set = response.headers().get_all(SET_COOKIE).iter();
        for (name, value) in set.filter_map(|it| it.to_str().ok()?.split(';').next()?.split_once('=')) {
            if self.cookies.len() < COOKIES_MAX || self.cookies.contains_key(name) {
                self.cookies.insert(name.to_owned(), value.to_owned());
            }
        }
        Ok(response)
    }

    /// Forgets the requests whose events are indexed.
    async fn poll(&mut self, endpoint: &Endpoint) -> Result<(), Failure> {
        let body = serde_json::json!({ "acks": self.unacknowledged }).to_string();
        let response = self.post(endpoint, ACKS, &[], body.into()).await?;
        match Status::of(&response) {
            Status { acks: Some(acks), .. } if response.status() == 200 => {
                self.unacknowledged.retain(|id| acks.get(id) != Some(&true));
                Ok(())
            }
            Status { code: Some(ACKS_DISABLED), .. } => Err(without_acks(endpoint)),
            _ => Err(failure(endpoint, &response)),
        }
    }
}

fn without_acks(endpoint: &Endpoint) -> Failure {
    Failure::Refused(format!(
        "{} sends no acknowledgements: enable indexer acknowledgement for the token, or set acks=false",
        endpoint.server()
    ))
}

fn failure(endpoint: &Endpoint, response: &Response<Bytes>) -> Failure {
    if !response.status().is_success() {
        return endpoint.failure(response);
    }
    let (server, response) = (endpoint.server(), endpoint.describe(response));
    Failure::Refused(format!("{server} does not respond like an event collector ({response}): check the URL"))
}

impl Splunk {
    async fn check_acks(&mut self) -> Result<(), Failure> {
        if self.ack_timeout.is_some() && !self.has_acks {
            let body = Bytes::from_static(br#"{"acks":[0]}"#);
            let response = Channel::new(&self.host).post(&self.endpoint, ACKS, &[], body).await?;
            match Status::of(&response) {
                Status { code: Some(ACKS_DISABLED), .. } => return Err(without_acks(&self.endpoint)),
                // A collector may know a channel only after its first events.
                Status { acks: Some(_), .. } | Status { code: Some(INVALID_CHANNEL), .. } => {
                    self.has_acks = true
                }
                _ => return Err(failure(&self.endpoint, &response)),
            }
        }
        Ok(())
    }

    async fn write_batch(&mut self, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        self.check_acks().await?;
        if !self.requests.resume(batch) {
            self.channels.retain(|channel| channel.unacknowledged.is_empty());
        }
        while self.requests.advance(batch).await {
            self.send_events().await?;
        }
        if let Some(timeout) = self.ack_timeout {
            self.wait_for_acks(timeout).await?;
        }
        self.channels.drain(..self.channels.len().saturating_sub(1));
        Ok(self.requests.finish(batch))
    }

    async fn send_events(&mut self) -> Result<(), Failure> {
        let last = self.channels.last();
        if last.is_none_or(|channel| channel.is_in_doubt && !channel.unacknowledged.is_empty()) {
            self.channels.push(Channel::new(&self.host));
        }
        let channel = self.channels.last_mut().expect("one was added");
        let mut headers = Vec::new();
        let body = self.requests.body(["", "\n", ""], &mut headers);
        channel.is_in_doubt = true;
        let response = channel.post(&self.endpoint, EVENTS, &headers, body).await?;
        let status = Status::of(&response);
        if response.status() == 413 || response.status() == 400 && status.blames_event() {
            let reason = format!("Splunk rejected the event ({})", self.endpoint.describe(&response));
            self.requests.divide(status.invalid_event, reason);
        } else if response.status() != 200 || status.code.is_none_or(|code| !ACCEPTED.contains(&code)) {
            return Err(failure(&self.endpoint, &response));
        } else if self.ack_timeout.is_none() {
            self.requests.take();
        } else if let Some(id) = status.ack_id {
            // The ids of a channel rise.
            if channel.unacknowledged.last().is_some_and(|last| id <= *last) {
                return Err(self.start_over("restarted, or its load balancer has no sticky sessions"));
            }
            channel.unacknowledged.insert(id);
            self.requests.take();
        } else {
            self.has_acks = false;
            return Err(without_acks(&self.endpoint));
        }
        channel.is_in_doubt = false;
        Ok(())
    }

    async fn wait_for_acks(&mut self, timeout: Duration) -> Result<(), Failure> {
        let clock = self.host.clock().clone();
        let (start, mut pause) = (clock.now(), POLL_INTERVAL_MIN);
        loop {
            for channel in self.channels.iter_mut().filter(|channel| !channel.unacknowledged.is_empty()) {
                match channel.poll(&self.endpoint).await {
                    // The server no longer knows the channel, or the token has changed.
                    Err(failure @ Failure::Refused(_)) => {
                        self.requests.forget();
                        self.has_acks = false;
                        return Err(failure);
                    }
                    result => result?,
                }
            }
            if self.channels.iter().all(|channel| channel.unacknowledged.is_empty()) {
                return Ok(());
            }
            if clock.now().saturating_since(start) >= timeout {
                return Err(self.start_over("did not acknowledge events within ack.timeout.ms"));
            }
            clock.sleep(pause).await;
            pause = (pause * 2).min(POLL_INTERVAL_MAX);
        }
    }

    /// Makes the next attempt send the whole batch.
    fn start_over(&mut self, cause: &str) -> Failure {
        self.requests.forget();
        Failure::Unavailable(format!("{} {cause}: the events will be sent again", self.endpoint.server()))
    }
}

impl Destination for Splunk {
    /// The collector checks the token before it notices that a request is empty.
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let response = Channel::new(&self.host).post(&self.endpoint, EVENTS, &[], Bytes::new()).await?;
            match Status::of(&response).code {
                Some(0 | NO_DATA) => self.check_acks().await,
                _ => Err(failure(&self.endpoint, &response)),
            }
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(self.write_batch(batch))
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        Box::pin(self.requests.preview(batch))
    }
}
