//! The settings of a topic with `remote.storage.enable` or `weir.remote.backup.enable`, in parsed form.

use std::time::Duration;

use host::Instant;
use storage::Retention;

/// A limit that is derived from another setting.
const SAME_AS_RETENTION: i64 = -2;
const SAME_AS_LOCAL_RETENTION: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// `local.retention.ms` and `local.retention.bytes`
    pub local_retention: Retention,
    /// `remote.copy.lag.ms` and `remote.copy.lag.bytes`: a closed segment is copied when it exceeds either.
    pub copy_lag: Retention,
    /// `weir.remote.copy.max.delay.ms`
    pub copy_delay_ms_max: Option<i64>,
    /// False with `remote.log.copy.disable`, and for a compacted topic.
    pub copies: bool,
    /// `weir.remote.restored.from` is set, so every partition gets a manifest from the restore.
    pub is_restored: bool,
}

/// The backup of a compacted topic, or of `__consumer_offsets`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBackup {
    /// The time between two copies.
    pub interval: Duration,
    /// `weir.remote.copy.max.delay.ms` is set.
    pub has_copy_delay: bool,
    /// `weir.remote.restored.from` is set, so every leader loads its log from the bucket.
    pub is_restored: bool,
}

impl LogBackup {
    const INTERVAL_MIN: Duration = Duration::from_millis(100);

    /// `regular` is `weir.remote.backup.interval.ms`. A limit leaves half of its time for the upload.
    pub fn interval(regular: Duration, copy_delay_ms_max: Option<i64>) -> Duration {
        let limited = copy_delay_ms_max.map(|ms| Duration::from_millis(ms.unsigned_abs() / 2));
        limited.unwrap_or(regular).min(regular).max(LogBackup::INTERVAL_MIN)
    }

    /// The time until the next copy. The logs of a broker are copied together, so that they share their requests.
    pub fn until_next(interval: Duration, now: Instant) -> Duration {
        interval - Duration::from_nanos((now.since_start().as_nanos() % interval.as_nanos()) as u64)
    }

    /// How long a bundle waits for the records of the other logs.
    pub fn gathering(interval: Duration) -> Duration {
        interval / 8
    }

    /// Compaction leaves younger records alone, so that the backup usually gets them first.
    pub fn compaction_lag_ms(self) -> i64 {
        i64::try_from(self.interval.as_millis()).unwrap_or(i64::MAX).saturating_mul(3)
    }
}

impl Tiering {
    /// Everything that is closed.
    pub const AT_ONCE: Retention = Retention { age_ms_max: None, size_bytes_max: Some(0) };

    /// `long` returns the value of a topic setting.
    pub(super) fn new(long: impl Fn(&str) -> i64, copies: bool, is_restored: bool) -> Tiering {
        let or = |name: &str, derived: i64, other: i64| {
            Some(long(name)).filter(|v| *v != derived).unwrap_or(other)
        };
        let local_ms = or("local.retention.ms", SAME_AS_RETENTION, long("retention.ms"));
        let local_bytes = or("local.retention.bytes", SAME_AS_RETENTION, long("retention.bytes"));
        let lag_ms = or("remote.copy.lag.ms", SAME_AS_LOCAL_RETENTION, local_ms);
        let lag_bytes = or("remote.copy.lag.bytes", SAME_AS_LOCAL_RETENTION, local_bytes);
        let copy_lag = if lag_ms == 0 { Tiering::AT_ONCE } else { limits(lag_ms, lag_bytes) };
        let copy_delay_ms_max = Some(long("weir.remote.copy.max.delay.ms")).filter(|ms| *ms >= 0);
        let local_retention = limits(local_ms, local_bytes);
        Tiering { local_retention, copy_lag, copy_delay_ms_max, copies, is_restored }
    }
}

/// A negative value means no limit.
pub(super) fn limits(ms: i64, bytes: i64) -> Retention {
    Retention { age_ms_max: Some(ms).filter(|ms| *ms >= 0), size_bytes_max: u64::try_from(bytes).ok() }
}
