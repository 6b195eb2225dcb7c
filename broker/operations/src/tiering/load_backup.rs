//! Loads the log of a restored compacted partition from the bucket. The leader serves no requests until it has all
//! records. Its followers then replicate them as usual.
//!
//! Every new leader runs this while the topic has `weir.remote.restored.from`, and appends what its log lacks.

use std::sync::Arc;

use bytes::Bytes;
use protocol::ids::Offset;
use tiered::{RemoteError, RemoteLog};

use super::check_store;
use super::leader::raise_above;
use super::round::{Next, Round, RoundError};

pub(super) async fn run(round: &Round<'_>) -> Result<Next, RoundError> {
    let (partition, leader_epoch) = (round.partition, round.role.1);
    let store = round.logs.replicas.remote.as_ref().ok_or(RemoteError::NoStore)?;
    let keys = store.layout.generations(partition.id).restored();
    let backup = RemoteLog::at(store, keys, Arc::clone(&partition.metrics.remote));
    let Some((manifest, _)) = backup.load().await? else {
        return check_store(round.logs, &round.image).await.map(|_| Next::Soon).map_err(RoundError::from);
    };
    if let Some((newest, _)) = manifest.epochs.last().filter(|(newest, _)| *newest >= leader_epoch) {
        raise_above(round, *newest).await;
        return Ok(Next::Soon);
    }
    let (start, now_ms) = (manifest.start(), round.logs.host.clock().wall_ms());
    let append =
        |block, end| partition.append_restored(leader_epoch, (block, start..end), round.settings.log, now_ms);
    for segment in manifest.segments_from(partition.offsets().log_end.0) {
        let index = backup.load_index(&segment.name).await?;
        let blocks = index.blocks.iter().take(index.block_of(segment.end_offset - 1) + 1);
        for block in blocks.skip(index.block_of(partition.offsets().log_end.0)) {
            if round.is_short_of_space() {
                return Err(
                    RemoteError::Local("it has no space for the records in the bucket".to_owned()).into()
                );
            }
            append(backup.read_block(&segment.name, *block, &partition.disk()).await?, segment.end_offset)
                .await?;
        }
    }
    // A log without records also begins at its former offset.
    append(Bytes::new(), start).await?;
    partition.flush_to(partition.offsets().log_end, true).await?;
    partition.resume_as_leader(leader_epoch, None).await?;
    let (topic, index, end) = (&partition.topic, partition.id.partition, Offset(manifest.end()));
    logging::info!( %topic, partition = index, %end, "loaded a restored compacted partition from the bucket");
    Ok(Next::Now)
}
