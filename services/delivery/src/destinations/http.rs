//! Sends records to an HTTP endpoint: as plain JSON, or with the protocol of Amazon Data Firehose.
//!
//! **Invariant:** the id of a request derives from the plan and from the offsets in the request, so a repeated request
//! has the same id, and two requests with different records never do.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::header::HeaderName;
use hyper::{Method, Response};
use rows::RowError;

use super::endpoint::Endpoint;
use super::payload::{Payload, batch_id, derived_id, guid};
use super::requests::Requests;
use crate::batch::{Batch, Record};
use crate::destination::{Context, Destination, Failure, Rejection};
use crate::options::{Options, SettingError};

const RECORDS_DEFAULT: u64 = 500;
const BYTES_DEFAULT: u64 = 4 << 20;
const FIREHOSE_RECORD_BYTES_MAX: usize = 1_024_000;
const FIREHOSE_KEY_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Array,
    Lines,
    /// One record in each request.
    Single,
    Firehose,
}

struct Http {
    endpoint: Endpoint,
    protocol: Protocol,
    payload: Payload,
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
    use Protocol::{Array, Firehose, Lines, Single};
    let mut endpoint = Endpoint::open(url, options, context)?;
    let protocols = [("json", Array), ("lines", Lines), ("single", Single), ("firehose", Firehose)];
    let protocol = options.choice("protocol", &protocols)?;
    let is_firehose = protocol == Firehose;
    let formats = [("raw", true), ("json", false)];
    let is_raw = options.choice("format", &formats[usize::from(!is_firehose)..])?;
    if protocol == Single && options.number("request.records.max")?.is_some_and(|count| count != 1) {
        return Err(SettingError::conflict("request.records.max must be 1 with protocol=single"));
    }
    let records_max = if protocol == Single { 1 } else { RECORDS_DEFAULT };
    endpoint.take_headers(options)?;
    let firehose_headers =
        if is_firehose { firehose_headers(&context.name, options, &mut endpoint)? } else { Vec::new() };
    let statuses = options.text("reject.statuses");
    let statuses = statuses.as_deref().unwrap_or(if is_firehose { "413" } else { "400,413,422" });
    Ok(Box::new(Http {
        endpoint,
        protocol,
        payload: Payload::new(is_raw, options)?,
        requests: Requests::new(records_max, BYTES_DEFAULT, options)?,
        reject_statuses: parse_statuses(statuses)?,
        firehose_headers,
    }))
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
    if let Some(key) = options.text("secret.access.key") {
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
    let arn = options.text("source.arn").unwrap_or_else(default);
    if !arn.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(SettingError::invalid("source.arn", "must be ASCII without spaces"));
    }
    let mut headers =
        vec![("x-amz-firehose-protocol-version", "1.0".into()), ("x-amz-firehose-source-arn", arn)];
    let attributes = options.pairs("attributes")?;
    let fits = |(name, value): (&String, &String)| (1..=256).contains(&name.len()) && value.len() <= 1024;
    if attributes.len() > 50 || !attributes.iter().all(fits) {
        return Err(SettingError::invalid(
            "attributes",
            "may have 50 names of 1 to 256 bytes, with values of 1024 bytes",
        ));
    }
    if !attributes.is_empty() {
        let json = serde_json::json!({ "commonAttributes": attributes }).to_string();
        let ascii = json.encode_utf16().map(|unit| match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        });
        headers.push(("x-amz-firehose-common-attributes", ascii.collect()));
    }
    Ok(headers)
}

fn encode_for_firehose(
    payload: &Payload,
    batch: &Batch,
    record: &Record,
    out: &mut Vec<u8>,
) -> Result<bool, RowError> {
    let is_written = payload.write(batch, record, out)?;
    if out.len() > FIREHOSE_RECORD_BYTES_MAX {
        return Err(RowError(format!(
            "the record has {} bytes, and the protocol of Firehose allows {FIREHOSE_RECORD_BYTES_MAX}",
            out.len()
        )));
    }
    *out = format!(r#"{{"data":"{}"}}"#, STANDARD.encode(&out)).into_bytes();
    Ok(is_written)
}

impl Http {
    async fn write_batch(&mut self, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        self.requests.resume(batch);
        let batch_id = batch_id(&batch.plan);
        while self.advance(batch).await {
            let records = self.requests.current().iter().map(|item| &batch.records[item.index]);
            let offsets = records
                .flat_map(|it| [it.partition.into(), it.offset].into_iter().chain(it.part().map(i64::from)))
                .flat_map(i64::to_be_bytes);
            let id = guid(derived_id(batch_id, &offsets.collect::<Vec<_>>()));
            let response = self.post(&id, batch.plan.time_ms).await?;
            if self.reject_statuses.contains(&response.status().as_u16()) {
                let reason =
                    format!("the endpoint rejected the record ({})", self.endpoint.describe(&response));
                self.requests.divide(None, reason);
            } else {
                self.check(&id, &response)?;
                self.requests.take();
            }
        }
        Ok(self.requests.finish())
    }

    async fn advance(&mut self, batch: &Batch) -> bool {
        let encode = |record: &Record, out: &mut Vec<u8>| match self.protocol {
            Protocol::Firehose => encode_for_firehose(&self.payload, batch, record, out),
            _ => self.payload.write(batch, record, out),
        };
        self.requests.advance(batch, encode).await
    }

    async fn post(&self, id: &str, time_ms: i64) -> Result<Response<Bytes>, Failure> {
        let start = format!(r#"{{"requestId":"{id}","timestamp":{time_ms},"records":["#);
        let (content_type, id_header, frame) = match self.protocol {
            Protocol::Array => ("application/json", "idempotency-key", ["[", ",", "]"]),
            Protocol::Lines => ("application/x-ndjson", "idempotency-key", ["", "\n", "\n"]),
            Protocol::Single => ("application/json", "idempotency-key", ["", "", ""]),
            Protocol::Firehose => ("application/json", "x-amz-firehose-request-id", [&start, ",", "]}"]),
        };
        let mut headers = vec![("content-type", content_type), (id_header, id)];
        headers.extend(self.firehose_headers.iter().map(|(name, value)| (*name, value.as_str())));
        let body = self.requests.body(frame, &mut headers);
        self.endpoint.send(Method::POST, "", &headers, body).await
    }

    fn check(&self, id: &str, response: &Response<Bytes>) -> Result<(), Failure> {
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
}
