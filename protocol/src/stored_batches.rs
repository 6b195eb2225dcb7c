//! Weir's own uses of DescribeProducers, which every replica serves: the field `BatchAction` selects work on the stored
//! batches of one partition, from `FromOffset` up to `ToOffset`.
//!
//! The response gives the offsets that it covers. A broker that does not know the field leaves them at -1.

/// Checks the batches, and repairs damaged ones if possible.
pub const VERIFY: i8 = 1;
/// Returns intact batches to another replica.
pub const COPY: i8 = 2;
/// Replaces damaged batches that no replica has intact by empty ones.
pub const DISCARD: i8 = 3;
/// Like `DISCARD`, also if a replica or the bucket is unreachable.
pub const DISCARD_FORCED: i8 = 4;
/// Compares the replica with the other replicas, and repairs what it lacks. It ignores the offsets.
pub const COMPARE: i8 = 5;
/// Like `COMPARE`, for the segments in the bucket. Only the leader does that.
pub const COMPARE_BUCKET: i8 = 6;
/// Returns one checksum of the committed batches to another replica.
pub const DIGEST: i8 = 7;
/// Like `DIGEST`, with a checksum for each batch.
pub const LIST_BATCHES: i8 = 8;
/// Like `DIGEST`, with a checksum for each record.
pub const LIST_RECORDS: i8 = 9;

/// The states of a `DamagedRange`.
pub const DAMAGED: &str = "damaged";
pub const REPAIRED: &str = "repaired";
pub const DISCARDED: &str = "discarded";
/// Another replica has committed records that this one lacks, and the broker cannot insert them.
pub const MISSING: &str = "missing";
/// Two copies have valid checksums and disagree. The broker changes neither.
pub const DIFFERENT: &str = "different";
