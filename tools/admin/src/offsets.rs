//! The special timestamps of ListOffsets.

/// Selects the log start offset.
pub const EARLIEST: i64 = -2;
/// Selects the offset after the last readable record.
pub const LATEST: i64 = -1;
