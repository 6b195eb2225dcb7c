//! Sends records to an HTTP endpoint: as JSON, as they were produced, or with the protocol of Amazon Data Firehose.
//!
//! **Invariant:** the id of a request derives from the plan and from the offsets in the request, so a repeated request
//! has the same id, and two requests with different records never do.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::header::HeaderName;
use hyper::{Method, Response};
use rows::RowError;

use super::endpoint::{self, Endpoint, header_value};
use super::payload::{self, Payload, ascii_json, batch_id, derived_id, guid};
use super::requests::{self, Encode, Limits, Requests};
use crate::batch::Batch;
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::options::{Choice, Options, Pairs, SettingError, Table, Text, settings};

settings! { SETTINGS;
    PROTOCOL: Choice<Protocol> = Choice(&[
        ("json", Protocol::Array), ("lines", Protocol::Lines), ("single", Protocol::Single),
        ("firehose", Protocol::Firehose),
    ]), "protocol" = "json", Output,
        "A request has a JSON array, one record on each line, one record, or the format of Amazon Data Firehose.";
    IS_RAW: Choice<bool> = Choice(&[("json", false), ("raw", true)]), "format", Output,
        "`raw` sends values as they were produced, such as text or XML. The default is `json`, and `raw` for Firehose.";
    METHOD: Choice<&str> = Choice(&[("POST", "POST"), ("PUT", "PUT"), ("PATCH", "PATCH")]),
        "method" = "POST", Output, "The method of the requests.";
    CONTENT_TYPE: Text = Text, "content.type", Output,
        "The `Content-Type`. The default is that of JSON, of JSON lines, or `text/plain` for raw values.";
    BODY_PREFIX: Text = Text, "body.prefix", Output, "Replaces the text before the first record of a request.";
    BODY_SEPARATOR: Text = Text, "body.separator", Output, "Replaces the text between two records.";
    BODY_SUFFIX: Text = Text, "body.suffix", Output, "Replaces the text after the last record.";
    REJECT_STATUSES: Text = Text, "reject.statuses", Output,
        "The statuses that blame a record, or `none`. The default is `400,413,422`, and `413` for Firehose.";
    SECRET_PATH: Text = Text, "secret.path", Credential, "The rest of the URL's path, if it contains a key.";
    ACCESS_KEY: Text = Text, "secret.access.key", Credential, "For Firehose: the access key of the endpoint.";
    SOURCE_ARN: Text = Text, "source.arn", Output, "For Firehose: the ARN that the endpoint sees.";
    ATTRIBUTES: Pairs = Pairs, "attributes", Output, "For Firehose: the common attributes.";
}

pub(crate) const TABLES: &[Table] = &[SETTINGS, requests::SETTINGS, payload::SETTINGS, endpoint::SETTINGS];

/// For each of `body.prefix`, `body.separator` and `body.suffix`.
const FRAME_BYTES_MAX: usize = 4096;
const RECORDS_DEFAULT: u64 = 500;
const BYTES_DEFAULT: u64 = 4 << 20;
const FIREHOSE_RECORD_BYTES_MAX: usize = 1_024_000;
const FIREHOSE_KEY_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Array,
    Lines,
    /// One record in each request.
    Single,
    Firehose,
}

struct Http {
    endpoint: Endpoint,
    protocol: Protocol,
    method: Method,
    content_type: String,
    /// The texts before, between and after the records.
    frame: [String; 3],
    requests: Requests,
    /// The statuses that blame the records of a request.
    reject_statuses: Vec<u16>,
    firehose_headers: Vec<(&'static str, String)>,
}

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    let mut endpoint = Endpoint::open(url, options, context)?;
    if let Some(path) = options.find(&SECRET_PATH)? {
        endpoint.append_secret_path(&path, SECRET_PATH.name)?;
    }
    let protocol = options.get(&PROTOCOL)?;
    let is_firehose = protocol == Protocol::Firehose;
    let is_raw = options.find(&IS_RAW)?.unwrap_or(is_firehose);
    if is_raw && protocol == Protocol::Array {
        return Err(SettingError::conflict("format=raw needs protocol=single, lines or firehose"));
    }
    let is_single = protocol == Protocol::Single;
    let mut limits = Limits::new(if is_single { 1 } else { RECORDS_DEFAULT }, BYTES_DEFAULT, options)?;
    if is_single && limits.records_max != 1 {
        return Err(SettingError::conflict("request.records.max must be 1 with protocol=single"));
    }
    let frame = take_frame(protocol, options, &mut limits)?;
    let firehose_headers =
        if is_firehose { firehose_headers(&context.name, options, &mut endpoint)? } else { Vec::new() };
    let statuses = options.find(&REJECT_STATUSES)?;
    let statuses = statuses.as_deref().unwrap_or(if is_firehose { "413" } else { "400,413,422" });
    Ok(Box::new(Http {
        endpoint,
        protocol,
        method: options.get(&METHOD)?.parse().expect("each choice is a method"),
        content_type: take_content_type(protocol, is_raw, options)?,
        requests: Requests::new(limits, frame[1].len(), encoder(protocol, Payload::new(is_raw, options)?)),
        frame,
        reject_statuses: parse_statuses(statuses)?,
        firehose_headers,
    }))
}

fn take_content_type(
    protocol: Protocol,
    is_raw: bool,
    options: &mut Options,
) -> Result<String, SettingError> {
    let default = match protocol {
        Protocol::Lines | Protocol::Single if is_raw => "text/plain; charset=utf-8",
        Protocol::Lines => "application/x-ndjson",
        _ => "application/json",
    };
    let content_type = options.find(&CONTENT_TYPE)?.unwrap_or_else(|| default.to_owned());
    header_value(&content_type, CONTENT_TYPE.name)?;
    Ok(content_type)
}

/// The user's texts reduce the room for records.
fn take_frame(
    protocol: Protocol,
    options: &mut Options,
    limits: &mut Limits,
) -> Result<[String; 3], SettingError> {
    let defaults = match protocol {
        Protocol::Array => ["[", ",", "]"],
        Protocol::Lines => ["", "\n", "\n"],
        Protocol::Single => ["", "", ""],
        Protocol::Firehose => return Ok(["[", ",", "]}"].map(str::to_owned)),
    };
    let mut frame = defaults.map(str::to_owned);
    for (part, setting) in frame.iter_mut().zip([&BODY_PREFIX, &BODY_SEPARATOR, &BODY_SUFFIX]) {
        let Some(text) = options.find(setting)? else { continue };
        let bytes_max = FRAME_BYTES_MAX.min(limits.bytes_max / 2);
        if text.len() > bytes_max {
            return Err(SettingError::invalid(setting.name, format!("is longer than {bytes_max} bytes")));
        }
        limits.bytes_max -= text.len();
        *part = text;
    }
    Ok(frame)
}

pub(crate) fn parse_statuses(list: &str) -> Result<Vec<u16>, SettingError> {
    let statuses = list.split(',').map(str::trim).filter(|_| list != "none");
    let statuses = statuses.map(|text| text.parse().ok().filter(|status| (400..600).contains(status)));
    statuses
        .collect::<Option<_>>()
        .ok_or(SettingError::invalid("reject.statuses", "must list statuses from 400 to 599, or be none"))
}

fn firehose_headers(
    delivery: &str,
    options: &mut Options,
    endpoint: &mut Endpoint,
) -> Result<Vec<(&'static str, String)>, SettingError> {
    if let Some(key) = options.find(&ACCESS_KEY)? {
        if key.len() > FIREHOSE_KEY_BYTES_MAX {
            return Err(SettingError::invalid(
                "secret.access.key",
                format!("is longer than {FIREHOSE_KEY_BYTES_MAX} bytes"),
            ));
        }
        let name = HeaderName::from_static("x-amz-firehose-access-key");
        endpoint.set_secret(name, "", &key, "secret.access.key")?;
    }
    // Some receivers take the name of the stream from it, and fail without it.
    let default = || format!("arn:aws:firehose:us-east-1:000000000000:deliverystream/{delivery}");
    let arn = options.find(&SOURCE_ARN)?.unwrap_or_else(default);
    if !arn.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(SettingError::invalid("source.arn", "must be ASCII without spaces"));
    }
    let mut headers =
        vec![("x-amz-firehose-protocol-version", "1.0".into()), ("x-amz-firehose-source-arn", arn)];
    let attributes = options.get(&ATTRIBUTES)?;
    let fits = |(name, value): (&String, &String)| (1..=256).contains(&name.len()) && value.len() <= 1024;
    if attributes.len() > 50 || !attributes.iter().all(fits) {
        return Err(SettingError::invalid(
            "attributes",
            "may have 50 names of 1 to 256 bytes, with values of 1024 bytes",
        ));
    }
    if !attributes.is_empty() {
        let json = ascii_json(&serde_json::json!({ "commonAttributes": attributes }));
        headers.push(("x-amz-firehose-common-attributes", json));
    }
    Ok(headers)
}

fn encoder(protocol: Protocol, payload: Payload) -> Encode {
    Arc::new(move |batch, record, out| {
        let is_written = payload.write(batch, record, out)?;
        if protocol != Protocol::Firehose {
            return Ok(is_written);
        }
        if out.len() > FIREHOSE_RECORD_BYTES_MAX {
            return Err(RowError(format!(
                "the record has {} bytes, and the protocol of Firehose allows {FIREHOSE_RECORD_BYTES_MAX}",
                out.len()
            )));
        }
        *out = format!(r#"{{"data":"{}"}}"#, STANDARD.encode(&out)).into_bytes();
        Ok(is_written)
    })
}

impl Http {
    async fn write_batch(&mut self, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        self.requests.resume(batch);
        let batch_id = batch_id(&batch.plan);
        while self.requests.advance(batch).await {
            let records = self.requests.current().iter().map(|item| &batch.records[item.index]);
            let offsets = records
                .flat_map(|it| [it.partition.into(), it.offset].into_iter().chain(it.part().map(i64::from)))
                .flat_map(i64::to_be_bytes);
            let id = guid(derived_id(batch_id, &offsets.collect::<Vec<_>>()));
            let response = self.send(&id, batch.plan.time_ms).await?;
            if self.reject_statuses.contains(&response.status().as_u16()) {
                let reason =
                    format!("the endpoint rejected the record ({})", self.endpoint.describe(&response));
                self.requests.divide(None, reason);
            } else {
                self.check_response(&id, &response)?;
                self.requests.take();
            }
        }
        Ok(self.requests.finish(batch))
    }

    async fn send(&self, id: &str, time_ms: i64) -> Result<Response<Bytes>, Failure> {
        let mut frame = self.frame.each_ref().map(String::as_str);
        let mut id_header = "idempotency-key";
        let firehose_start;
        if self.protocol == Protocol::Firehose {
            firehose_start = format!(r#"{{"requestId":"{id}","timestamp":{time_ms},"records":["#);
            frame[0] = &firehose_start;
            id_header = "x-amz-firehose-request-id";
        }
        let mut headers = vec![("content-type", self.content_type.as_str()), (id_header, id)];
        headers.extend(self.firehose_headers.iter().map(|(name, value)| (*name, value.as_str())));
        let body = self.requests.body(frame, &mut headers);
        self.endpoint.send(self.method.clone(), "", &headers, body).await
    }

    fn check_response(&self, id: &str, response: &Response<Bytes>) -> Result<(), Failure> {
        #[derive(serde::Deserialize)]
        struct Receipt {
            #[serde(rename = "requestId")]
            request_id: String,
        }
        if !response.status().is_success() {
            return Err(self.endpoint.failure(response));
        }
        let has_id = || serde_json::from_slice(response.body()).is_ok_and(|it: Receipt| it.request_id == id);
        if self.protocol == Protocol::Firehose && (response.status() != 200 || !has_id()) {
            return Err(Failure::Refused(format!(
                "{} did not confirm a request with status 200 and its requestId ({}): check the URL and protocol",
                self.endpoint.server(),
                self.endpoint.describe(response)
            )));
        }
        Ok(())
    }
}

impl Destination for Http {
    /// Neither protocol has a request without records.
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.endpoint.test_server(""))
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(self.write_batch(batch))
    }

    fn reject_request(&mut self, reason: &str) -> bool {
        self.requests.reject_current(reason)
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        Box::pin(self.requests.preview(batch))
    }
}
