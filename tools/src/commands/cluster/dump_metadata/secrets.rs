//! Removes the secrets from batches of the metadata log. Offsets stay the same, and so do batches without a secret.
//!
//! **Invariant:** a setting or a record that this release does not know counts as a secret.

use bytes::Bytes;
use metadata::config_layers::definition_of;
use metadata::documents::KEY_SECRET;
use metadata::{Record, ResourceType, deliveries};
use protocol::batch::{Batch, BatchBuilder, BatchError, BatchOptions, batches};
use protocol::config::{self, Definition};
use protocol::messages::NoOpRecord;
use protocol::{Str, bounds, record_frame};

const HIDDEN: &str = "[hidden]";

/// The numbers of changed records.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Hidden {
    pub(super) secrets: usize,
    pub(super) unknown: usize,
}

pub(super) fn hide(log: Bytes, hidden: &mut Hidden) -> Result<Vec<u8>, BatchError> {
    let mut out = Vec::with_capacity(log.len());
    for batch in batches(log) {
        out.extend_from_slice(&hide_in_batch(batch?, hidden)?.to_bytes());
    }
    Ok(out)
}

fn hide_in_batch(batch: Batch, hidden: &mut Hidden) -> Result<Batch, BatchError> {
    let header = batch.header;
    if header.is_control() {
        return Ok(batch);
    }
    // A new checksum must not cover up damage.
    batch.check_crc()?;
    let (base_offset, leader_epoch) = (header.base_offset, header.leader_epoch);
    let mut builder =
        BatchBuilder::new(BatchOptions { base_offset, leader_epoch, ..BatchOptions::default() });
    let mut is_changed = false;
    for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)? {
        let record = record?;
        let replacement = record.value.clone().and_then(|value| replacement(value, hidden));
        is_changed |= replacement.is_some();
        let value = replacement.or(record.value);
        builder.append_at(
            record.offset,
            record.timestamp,
            record.key.as_deref(),
            value.as_deref(),
            &record.headers,
        );
    }
    Ok(if is_changed { builder.finish() } else { batch })
}

/// None if the record has no secret.
fn replacement(value: Bytes, hidden: &mut Hidden) -> Option<Bytes> {
    let (record, version) = match record_frame::decode_metadata(value) {
        Ok((record, version)) => {
            let record = without_secret(record)?;
            hidden.secrets += 1;
            (record, version)
        }
        Err(_) => {
            hidden.unknown += 1;
            (Record::from(NoOpRecord::default()), 0)
        }
    };
    Some(record_frame::encode_metadata(&record, version).expect("its fields exist in this version"))
}

/// The record of a delegation token has no secret: brokers compute it from `delegation.token.secret.key`.
fn without_secret(mut record: Record) -> Option<Record> {
    match &mut record {
        Record::Config(config)
            if is_secret(ResourceType(config.resource_type), &config.name, config.value.as_ref()?) =>
        {
            config.value = Some(Str::from_static(HIDDEN));
        }
        // These suffice to guess the password offline, and to act as the server.
        Record::UserScramCredential(user) => {
            (user.salt, user.stored_key, user.server_key) = (Bytes::new(), Bytes::new(), Bytes::new());
        }
        _ => return None,
    }
    Some(record)
}

fn is_secret(kind: ResourceType, name: &str, value: &str) -> bool {
    let is_sensitive = |definition: Option<&Definition>| definition.is_none_or(Definition::is_sensitive);
    // The rule for deliveries also covers a password or a token in the URL of any other setting.
    deliveries::is_secret(name, value)
        || has_http_path(value)
        || match kind {
            ResourceType::TOPIC => is_sensitive(config::topic().get(name)),
            ResourceType::BROKER => is_sensitive(definition_of(name)),
            ResourceType::GROUP => is_sensitive(config::group().get(name)),
            ResourceType::CLIENT_METRICS => is_sensitive(config::client_metrics().get(name)),
            ResourceType::MIRROR => is_sensitive(config::mirror().get(name)),
            ResourceType::ACCESS_KEY | ResourceType::STREAM | ResourceType::SERVICE_STATE => {
                // The files of stored configurations are kept as they were typed.
                name == KEY_SECRET || name.starts_with("file.")
            }
            ResourceType::DELIVERY
            | ResourceType::DELETED_TOPICS
            | ResourceType::BALANCER
            | ResourceType::STEERING
            | ResourceType::PAIR => false,
            _ => true,
        }
}

/// The path of a webhook is often its only credential.
fn has_http_path(value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    let mut urls = ["http://", "https://"].into_iter().flat_map(|scheme| value.split(scheme).skip(1));
    urls.any(|rest| rest.trim_end_matches('/').contains('/'))
}

#[cfg(test)]
mod tests {
    use protocol::ids::{LeaderEpoch, Offset};
    use protocol::messages::{ConfigRecord, UserScramCredentialRecord};

    use super::*;

    fn setting(kind: ResourceType, name: &str, value: &str) -> Bytes {
        let (name, value) = (Str::from(name), Some(Str::from(value)));
        let record = ConfigRecord { resource_type: kind.0, name, value, ..Default::default() };
        record_frame::encode_metadata(&record.into(), 0).unwrap()
    }

    fn log_of(values: &[Bytes]) -> Bytes {
        let options =
            BatchOptions { base_offset: Offset(7), leader_epoch: LeaderEpoch(3), ..Default::default() };
        let mut batch = BatchBuilder::new(options);
        for value in values {
            batch.append(1000, None, Some(value), &[]);
        }
        batch.finish().to_bytes()
    }

    #[test]
    fn every_kind_of_secret_is_hidden_and_the_batch_stays_valid() {
        let key = || Bytes::from_static(b"hunter2");
        let user = UserScramCredentialRecord {
            salt: key(),
            stored_key: key(),
            server_key: key(),
            ..Default::default()
        };
        let values = [
            setting(ResourceType::ACCESS_KEY, KEY_SECRET, "hunter2"),
            setting(ResourceType::DELIVERY, "secret.token", "hunter2"),
            setting(ResourceType::DELIVERY, "to", "https://a.example/?key=hunter2"),
            setting(ResourceType::BROKER, "listener.name.a.plain.sasl.jaas.config", "hunter2"),
            setting(ResourceType::DELIVERY, "to", "function+HTTPS://a.example/hooks/hunter2"),
            setting(ResourceType::BROKER, "ssl.key.password", "hunter2"),
            setting(ResourceType::BROKER, "config.providers.vault.param.token", "hunter2"),
            setting(ResourceType::BROKER, "weir.aws.functions", "f=function+https://a.example/?code=hunter2"),
            setting(ResourceType::SERVICE_STATE, "file.1", "hunter2"),
            setting(ResourceType::MIRROR, "sasl.jaas.config", "hunter2"),
            setting(ResourceType::CONSOLE_SESSIONS, "session", "hunter2"),
            setting(ResourceType(120), "of.a.later.release", "hunter2"),
            record_frame::encode_metadata(&user.into(), 0).unwrap(),
            Bytes::from_static(b"\x01\x7f\x00hunter2"),
            setting(ResourceType::DELIVERY, "topic", "orders"),
        ];
        let mut hidden = Hidden::default();
        let out = hide(log_of(&values), &mut hidden).unwrap();
        assert_eq!(hidden, Hidden { secrets: 13, unknown: 1 });
        let text = String::from_utf8_lossy(&out).into_owned();
        assert!(!text.contains("hunter2") && text.contains("orders") && text.contains("secret.token"));
        let batch = Batch::read(&out.into()).unwrap();
        batch.check_crc().unwrap();
        let header = batch.header;
        assert_eq!((header.base_offset.0, header.next_offset().0, header.leader_epoch.0), (7, 22, 3));
        for record in batch.records(1 << 20).unwrap() {
            metadata::record::decode(record.unwrap().value.unwrap()).unwrap();
        }
    }

    #[test]
    fn a_batch_without_secrets_stays_the_same() {
        let log = log_of(&[
            setting(ResourceType::TOPIC, "retention.ms", "5"),
            setting(ResourceType::BROKER, "leader.replication.throttled.rate", "5"),
            setting(ResourceType::MIRROR, "bootstrap.servers", "a.example:9092"),
            setting(ResourceType::DELIVERY, "to", "s3://lake/orders"),
            setting(ResourceType::DELIVERY, "to", "https://a.example/"),
            setting(ResourceType::ACCESS_KEY, "user", "alice"),
        ]);
        assert_eq!(hide(log.clone(), &mut Hidden::default()).unwrap(), log);
    }
}
