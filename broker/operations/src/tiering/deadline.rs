//! Limits how long records exist only on disks. An append closes a segment after `segment.ms`, but an idle partition
//! has no appends, so the leader's rounds close it. From `weir.version` 3 on, a copy delay closes no segment; see
//! `leader/bundles.rs`.

use std::time::Duration;

use settings::topic_settings::TopicSettings;

use super::round::{Round, RoundError};

const ROUNDS_PER_LIMIT: u32 = 4;
const INTERVAL_MIN: Duration = Duration::from_millis(250);

/// The time between the rounds of a leader. It is shorter than `regular` if a limit needs that.
pub(super) fn interval(settings: &TopicSettings, regular: Duration) -> Duration {
    let Some(tiering) = settings.tiering.filter(|tiering| tiering.copies) else { return regular };
    let limit_ms = settings.log.segment_ms.min(tiering.copy_delay_ms_max.unwrap_or(i64::MAX));
    (Duration::from_millis(limit_ms.unsigned_abs()) / ROUNDS_PER_LIMIT).max(INTERVAL_MIN).min(regular)
}

/// A time in the future shows that the clock has jumped. The record may be of any age then.
fn is_older(round: &Round<'_>, appended_ms: i64, age_ms: i64) -> bool {
    round.logs.host.clock().wall_ms().saturating_sub(appended_ms).saturating_abs() >= age_ms
}

/// Whether a record must be copied now because of `weir.remote.copy.max.delay.ms`. The next round comes one interval
/// later, and the upload gets another one.
pub(super) fn is_due(round: &Round<'_>, appended_ms: i64) -> bool {
    let reserve_ms = i64::try_from(round.interval.as_millis()).unwrap_or(i64::MAX).saturating_mul(2);
    let limit_ms = round.copying().and_then(|tiering| tiering.copy_delay_ms_max);
    limit_ms.is_some_and(|limit_ms| is_older(round, appended_ms, limit_ms.saturating_sub(reserve_ms)))
}

/// Whether a record has waited longer than the regular rounds let it.
pub(super) fn has_missed_a_round(round: &Round<'_>, appended_ms: i64) -> bool {
    is_older(round, appended_ms, i64::try_from(round.interval.as_millis() * 5 / 4).unwrap_or(i64::MAX))
}

/// The copy delay, if bundles meet it.
pub(super) fn bundle_delay_ms(round: &Round<'_>) -> Option<i64> {
    round.copying()?.copy_delay_ms_max.filter(|_| round.image.features.has_weir_formats_3())
}

/// Closes the active segment if its oldest uncopied record is due.
pub(super) async fn close_segment(round: &Round<'_>) -> Result<(), RoundError> {
    let segment_ms = round.settings.log.segment_ms;
    let has_bundles = bundle_delay_ms(round).is_some();
    let is_old = |appended_ms: i64| {
        !has_bundles && is_due(round, appended_ms) || is_older(round, appended_ms, segment_ms)
    };
    if round.copying().is_some() && round.partition.uncopied_since_ms().is_some_and(is_old) {
        round.partition.roll_if(round.role, round.copied_end(), is_old).await?;
    }
    Ok(())
}
