//! The settings of a topic with `remote.storage.enable`, in parsed form.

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
