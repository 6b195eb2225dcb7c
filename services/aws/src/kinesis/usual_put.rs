//! Reads the usual PutRecords in JSON and writes its response, without the trees of values that would double their cost.
//!
//! Every other request takes the general path, which also reports all errors.

use admin::streams::{KEY_CHARS_MAX, shard_id};
use base64::Engine as _;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::records::{RECORDS_MAX, hash_of};
use crate::listener::encoding::{Arguments, BASE64};
use crate::streams::NewRecord;

/// It bounds the memory for a list of very many tiny records.
const BODY_BYTES_MAX: usize = 2 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Put<'a> {
    stream_name: Option<&'a str>,
    #[serde(rename = "StreamARN")]
    stream_arn: Option<&'a str>,
    records: Vec<Entry<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Entry<'a> {
    data: &'a [u8],
    partition_key: &'a str,
}

pub(crate) fn read(body: &Bytes) -> Option<Arguments> {
    let is_usual = body.len() <= BODY_BYTES_MAX && body.starts_with(b"{");
    let put: Put<'_> = is_usual.then(|| serde_json::from_slice(body))?.ok()?;
    let has_key = |entry: &Entry<'_>| (1..=KEY_CHARS_MAX).contains(&entry.partition_key.len());
    if !(1..=RECORDS_MAX).contains(&put.records.len()) || !put.records.iter().all(has_key) {
        return None;
    }
    let (mut decoded, mut lengths) =
        (Vec::with_capacity(body.len() / 4 * 3), Vec::with_capacity(put.records.len()));
    for entry in &put.records {
        let start = decoded.len();
        BASE64.decode_vec(entry.data, &mut decoded).ok()?;
        lengths.push(decoded.len() - start);
    }
    let mut decoded = Bytes::from(decoded);
    let records = put.records.iter().zip(lengths).map(|(entry, length)| NewRecord {
        hash: hash_of(entry.partition_key),
        key: Some(body.slice_ref(entry.partition_key.as_bytes())),
        data: decoded.split_to(length),
    });
    let json = json!({"StreamName": put.stream_name, "StreamARN": put.stream_arn});
    Some(Arguments { json, records: records.collect(), ..Arguments::default() })
}

/// Takes the shard and the sequence number of each record. There is at least one.
pub(super) fn write<'a>(receipts: impl Iterator<Item = &'a (i32, String)>) -> Bytes {
    let mut out = String::from(r#"{"EncryptionType":"NONE","FailedRecordCount":0,"Records":["#);
    let mut ids = std::collections::BTreeMap::new();
    for (shard, number) in receipts {
        let id = ids.entry(shard).or_insert_with(|| shard_id(*shard));
        out.extend([r#"{"SequenceNumber":""#, number, r#"","ShardId":""#, id, r#""},"#]);
    }
    out.pop();
    (out + "]}").into()
}
