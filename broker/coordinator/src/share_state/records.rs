//! Records of `__share_group_state`, in Kafka's formats. A state is its newest snapshot plus the updates after it.

use protocol::messages::{
    ShareSnapshotKey, ShareSnapshotValue, ShareStateKey, ShareStateValue, ShareUpdateKey, ShareUpdateValue,
};
use protocol::record_frame::{decode_key, decode_value, encode_key, encode_value};
use protocol::{DecodeError, LogRecord};

use super::{ShareKey, ShareState};
use crate::machine::Entry;

/// The fields of a snapshot that describe the record and not the share-partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct SnapshotHeader {
    pub(super) epoch: i32,
    /// A cold snapshot keeps this time of its predecessor. Kafka recognizes it by that.
    pub(super) create_ms: i64,
}

pub(super) enum Record {
    Snapshot(SnapshotHeader, ShareState),
    Update(ShareState),
    Tombstone,
}

/// Whether a record with this state fits in one batch of the log.
pub(super) fn fits(key: &ShareKey, state: &ShareState, batch_bytes_max: usize) -> bool {
    const FIXED_BYTES_MAX: usize = 256;
    const STATE_BATCH_BYTES_MAX: usize = 24;
    key.group_id.len() <= i16::MAX as usize
        && FIXED_BYTES_MAX + key.group_id.len() + STATE_BATCH_BYTES_MAX * state.batches.len()
            <= batch_bytes_max
}

pub(super) fn snapshot(key: &ShareKey, header: SnapshotHeader, state: &ShareState, now_ms: i64) -> Entry {
    let value = ShareSnapshotValue {
        snapshot_epoch: header.epoch,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch,
        start_offset: state.start_offset,
        delivery_complete_count: state.delivery_complete_count,
        create_timestamp: header.create_ms,
        write_timestamp: now_ms,
        state_batches: state.batches.iter().map(Into::into).collect(),
        ..Default::default()
    };
    entry(&snapshot_key(key), Some(value.into()))
}

pub(super) fn update(key: &ShareKey, header: SnapshotHeader, change: &ShareState) -> Entry {
    let ShareKey { group_id, topic_id, partition } = key.clone();
    let value = ShareUpdateValue {
        snapshot_epoch: header.epoch,
        leader_epoch: change.leader_epoch,
        start_offset: change.start_offset,
        delivery_complete_count: change.delivery_complete_count,
        state_batches: change.batches.iter().map(Into::into).collect(),
        ..Default::default()
    };
    entry(&ShareUpdateKey { group_id, topic_id, partition }.into(), Some(value.into()))
}

pub(super) fn tombstone(key: &ShareKey) -> Entry {
    entry(&snapshot_key(key), None)
}

fn snapshot_key(key: &ShareKey) -> ShareStateKey {
    let ShareKey { group_id, topic_id, partition } = key.clone();
    ShareSnapshotKey { group_id, topic_id, partition }.into()
}

fn entry(key: &ShareStateKey, value: Option<ShareStateValue>) -> Entry {
    Entry {
        key: encode_key(key).expect("`fits` has checked the group id"),
        value: value.map(|value| encode_value(&value, 0).expect("version 0 has all fields")),
    }
}

pub(super) fn read(entry: &Entry) -> Result<(ShareKey, Record), DecodeError> {
    let key: ShareStateKey = decode_key(entry.key.clone())?;
    let record = match entry.value.clone().map(|value| decode_value(key.record_type(), value)).transpose()? {
        Some((ShareStateValue::ShareSnapshot(value), _)) => Record::Snapshot(
            SnapshotHeader { epoch: value.snapshot_epoch, create_ms: value.create_timestamp },
            ShareState {
                state_epoch: value.state_epoch,
                leader_epoch: value.leader_epoch,
                start_offset: value.start_offset,
                delivery_complete_count: value.delivery_complete_count,
                batches: value.state_batches.iter().map(Into::into).collect(),
            },
        ),
        Some((ShareStateValue::ShareUpdate(value), _)) => Record::Update(ShareState {
            leader_epoch: value.leader_epoch,
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
            batches: value.state_batches.iter().map(Into::into).collect(),
            ..Default::default()
        }),
        None => Record::Tombstone,
    };
    let (ShareStateKey::ShareSnapshot(ShareSnapshotKey { group_id, topic_id, partition })
    | ShareStateKey::ShareUpdate(ShareUpdateKey { group_id, topic_id, partition })) = key;
    Ok((ShareKey { group_id, topic_id, partition }, record))
}
