//! Writes and reads records with any bytes, such as those of `_schemas`.

use std::time::UNIX_EPOCH;

use bytes::Bytes;
use client::producer::{Producer, ProducerOptions};
use protocol::Str;
use protocol::batch::{Batch, BatchBuilder, BatchOptions, Record, RecordHeader, batches};
use serde_json::{Value, json};
use tests::command::weir;
use wire::client::{Cluster, ClusterOptions, FetchOptions};

pub(crate) const SCHEMAS: &str = "_schemas";

fn with_cluster<T>(bootstrap: &str, work: impl AsyncFnOnce(&host::Host, &Cluster) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let host = host::real::host();
        work(&host, &Cluster::new(&host, [bootstrap.to_owned()], ClusterOptions::default())).await
    })
}

/// Writes one record to partition 0. `guid` is the value of the header `__value_schema_id`.
pub(crate) fn write(bootstrap: &str, topic: &str, key: &[u8], value: Option<&[u8]>, guid: Option<&[u8]>) {
    let key_of_header = Bytes::from_static(b"__value_schema_id");
    let header = guid.map(|guid| RecordHeader { key: key_of_header, value: Some(guid.to_vec().into()) });
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(UNIX_EPOCH.elapsed().unwrap().as_millis() as i64, Some(key), value, header.as_slice());
    with_cluster(bootstrap, async |host, cluster| {
        let producer = Producer::new(host, cluster, ProducerOptions::default()).await.unwrap();
        producer.write_batch(&Str::from(topic), 0, batch.finish()).await.unwrap();
    });
}

/// All batches of partition 0, including markers and aborted ones.
pub(crate) fn read_batches(bootstrap: &str, topic: &str) -> Vec<Batch> {
    with_cluster(bootstrap, async |_, cluster| {
        let (topic, mut all) = (Str::from(topic), Vec::<Batch>::new());
        let end = cluster.offset_for(&topic, 0, -1).await.unwrap();
        let mut next = cluster.offset_for(&topic, 0, -2).await.unwrap();
        while next < end {
            let fetched = cluster.fetch_existing(&topic, 0, next, FetchOptions::default()).await.unwrap();
            all.extend(batches(fetched.records.to_bytes().unwrap()).map_while(Result::ok));
            next = all.last().unwrap().header.next_offset().0;
        }
        all
    })
}

pub(crate) fn read(bootstrap: &str, topic: &str) -> Vec<Record> {
    let records = |batch: &Batch| batch.records(usize::MAX).unwrap().map(Result::unwrap).collect::<Vec<_>>();
    read_batches(bootstrap, topic).iter().flat_map(records).collect()
}

/// Creates `_schemas` as another registry does.
pub(crate) fn create_schemas_topic(bootstrap: &str) {
    weir(bootstrap, "topic create _schemas -p 1 -c cleanup.policy=compact").out();
}

/// Writes a record of `_schemas`. The key is text, because the order of its fields matters.
pub(crate) fn write_entry(bootstrap: &str, key: &str, value: &Value) {
    let value = (!value.is_null()).then(|| value.to_string());
    write(bootstrap, SCHEMAS, key.as_bytes(), value.as_deref().map(str::as_bytes), None);
}

/// The key of a version, as Confluent's registry writes it today.
pub(crate) fn schema_key(subject: &str, version: i64) -> String {
    format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#)
}

pub(crate) fn schema_value(subject: &str, version: i64, id: i64, schema: &str) -> Value {
    json!({"subject": subject, "version": version, "id": id, "schema": schema, "deleted": false})
}
