//! PutRecord, PutRecords, GetShardIterator and GetRecords.

use admin::streams::{KEY_CHARS_MAX, shard_id};
use md5::{Digest, Md5};
use serde_json::{Value, json};
use web::BodyError;
use wire::Operation;

use super::{
    find, hash_key, iterator, name_in, properties, record_list, shard_number, stop_dry_run, stream_of,
};
use crate::error::{Kind, Result};
use crate::input::Input;
use crate::listener::encoding::Encoding;
use crate::request::{Api, Reply, Request};
use crate::streams::{Cursor, Limits, NewRecord, Start, Stream};

pub(super) const RECORDS_MAX: usize = 500;
const PUT_BYTES_MAX: usize = 10 << 20;
/// AWS returns up to 10 MiB. Smaller responses need less memory, and are no slower.
const GET_BYTES_MAX: usize = 4 << 20;
/// The clock of a client that starts at its own present time may be slightly ahead.
const TIME_AHEAD_MS_MAX: i64 = 1000;

pub(super) async fn put(mut request: Request) -> Result<Reply> {
    let (is_single, mut records) =
        (request.user.operation == "PutRecord", std::mem::take(&mut request.arguments.records));
    if is_single {
        records.push(read_record(&request, Input::of(&request.arguments.json))?);
    } else if records.is_empty() {
        records = request
            .get("Records")
            .items(1..=RECORDS_MAX)?
            .into_iter()
            .map(|it| read_record(&request, it))
            .collect::<Result<_>>()?;
    }
    let stream = stream_of(&request, Operation::Write).await?;
    fit_to_stream(&request, &stream, &mut records)?;
    let previous = request.get("SequenceNumberForOrdering").given().map(|it| it.digits(129)).transpose()?;
    if previous.is_some_and(|number| !stream.map.is_possible_number(number, request.now_ms())) {
        return Kind::Invalid.fail("SequenceNumberForOrdering is not a sequence number of this stream");
    }
    stop_dry_run(&request)?;
    request.arguments = Default::default();
    let mut receipts = request.streams.put(&request.user, stream, &records).await?;
    if is_single {
        let (shard, number) = receipts.remove(0)?;
        return Ok(Reply::Value(
            200,
            json!({"ShardId": shard_id(shard), "SequenceNumber": number, "EncryptionType": "NONE"}),
        ));
    }
    if request.encoding == Encoding::Json && receipts.iter().all(Result::is_ok) {
        return Ok(Reply::Encoded(super::usual_put::write(receipts.iter().flatten())));
    }
    let mut response = json!({"FailedRecordCount": receipts.iter().filter(|it| it.is_err()).count(), "EncryptionType": "NONE"});
    let entry = |receipt: Result<(i32, String)>| match receipt {
        Ok((shard, number)) => Value::from_iter([("SequenceNumber", number), ("ShardId", shard_id(shard))]),
        Err(error) if error.kind == Kind::Unavailable => {
            json!({"ErrorCode": "InternalFailure", "ErrorMessage": error.message})
        }
        Err(error) => {
            json!({"ErrorCode": error.kind.status_and_type(Api::Kinesis).1, "ErrorMessage": error.message})
        }
    };
    response["Records"] = receipts.into_iter().map(entry).collect();
    Ok(Reply::Value(200, response))
}

pub(super) fn hash_of(key: &str) -> u128 {
    u128::from_be_bytes(Md5::digest(key).into())
}

fn read_record(request: &Request, entry: Input<'_>) -> Result<NewRecord> {
    let key = entry.get("PartitionKey").optional_text(1..=KEY_CHARS_MAX)?;
    Ok(NewRecord {
        hash: entry.get("ExplicitHashKey").given().map_or_else(|| Ok(hash_of(key)), hash_key)?,
        key: (!key.is_empty()).then(|| key.to_owned().into()),
        data: request.arguments.blob(entry.get("Data"))?,
    })
}

/// Applies the stream's limits and its distribution strategy.
fn fit_to_stream(request: &Request, stream: &Stream, records: &mut [NewRecord]) -> Result<()> {
    let (spreads, data_bytes) =
        (properties::spreads_records(stream), 0..=properties::record_bytes_max(request, stream));
    for record in records.iter_mut() {
        Input { name: "Data", json: &request.arguments.json }.check_length(record.data.len(), &data_bytes)?;
        if spreads {
            record.hash = request.streams.host.entropy().u128();
        } else if record.key.is_none() {
            return Err(Input { name: "PartitionKey", json: &Value::Null }.violation(""));
        }
    }
    match records.iter().map(|record| record.data.len()).sum::<usize>() {
        ..=PUT_BYTES_MAX => Ok(()),
        _ => Kind::Invalid.fail("The records exceed the limit of 10 MiB for a request"),
    }
}

/// Finds the place in the request's shard from the type of a position, its sequence number and its time.
pub(super) async fn seek(
    request: &Request,
    [kind, number, time]: [Input<'_>; 3],
) -> Result<(Stream, Cursor)> {
    let kind = kind.choice(&[
        "AT_SEQUENCE_NUMBER",
        "AFTER_SEQUENCE_NUMBER",
        "TRIM_HORIZON",
        "LATEST",
        "AT_TIMESTAMP",
    ])?;
    let id = shard_number(request.get("ShardId"))?;
    let stream = find(request, name_in(request, None)?, Operation::Read, Some(id)).await?;
    let shard = stream.shard(id)?;
    let start = match (kind, number.given()) {
        ("TRIM_HORIZON", None) => Start::Offset(0),
        ("LATEST", None) => Start::Latest,
        ("AT_TIMESTAMP", None) if time.time_ms()? > request.now_ms() + TIME_AHEAD_MS_MAX => {
            return Kind::Invalid.fail("The Timestamp is in the future");
        }
        ("AT_TIMESTAMP", None) => Start::Time(time.time_ms()?),
        ("AT_SEQUENCE_NUMBER" | "AFTER_SEQUENCE_NUMBER", Some(number)) => {
            let position = stream.map.position_of(shard, number.digits(129)?).ok_or_else(|| {
                let (field, id, name) = (number.name, shard_id(id), stream.name());
                Kind::Invalid.error(format!("{field} is not from shard {id} of stream {name}; numbers from AWS or from a deleted stream are not valid"))
            })?;
            Start::Offset(if kind == "AT_SEQUENCE_NUMBER" {
                position.offset_at()
            } else {
                position.offset_after()
            })
        }
        _ => {
            return Kind::Invalid.fail(format!(
                "{} must be given for AT_SEQUENCE_NUMBER and AFTER_SEQUENCE_NUMBER, and only then",
                number.name
            ));
        }
    };
    let cursor = request.streams.seek(&request.user, &stream, shard, start).await?;
    Ok((stream, cursor))
}

pub(super) async fn get_iterator(request: &Request) -> Result<Value> {
    let (stream, cursor) =
        seek(request, ["ShardIteratorType", "StartingSequenceNumber", "Timestamp"].map(|it| request.get(it)))
            .await?;
    stop_dry_run(request).map(|()| json!({"ShardIterator": iterator::write(request, &stream, cursor)}))
}

pub(super) async fn get(request: &Request) -> Result<Reply> {
    let limits = Limits {
        records: request.get("Limit").number_or(10_000, 1..=10_000)? as usize,
        bytes: GET_BYTES_MAX,
    };
    let (name, topic_id, cursor) = iterator::read(request)?;
    let (streams, name) = (&request.streams, name_in(request, Some(&name))?);
    let stream = find(request, name, Operation::Read, Some(cursor.shard)).await?;
    if stream.topic.id.to_string() != topic_id {
        // After this error a client continues at its sequence number, which is still valid after a restore.
        return Kind::Named(400, "ExpiredIteratorException")
            .fail(format!("Stream {name} was deleted and created again"));
    }
    stop_dry_run(request)?;
    let page = streams.read(&request.user, &stream, cursor, limits).await?;
    let mut body = Vec::new();
    record_list::write(
        request.encoding,
        &page,
        ("NextShardIterator", iterator::write(request, &stream, page.next)),
        &mut body,
    );
    Ok(Reply::Encoded(record_list::hold(streams, &streams.responses, body).ok_or(BodyError::Busy)?))
}
