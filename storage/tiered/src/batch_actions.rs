//! The actions of `protocol::stored_batches` with which the leader of a partition finds and gives up lost objects.

/// Lists the offsets that only the bucket should have, and that neither it nor a replica has intact.
pub const FIND_LOST: i8 = 20;
/// Replaces such records by empty batches.
pub const DISCARD_LOST: i8 = 21;
/// Like `DISCARD_LOST`, also if a replica is unreachable.
pub const DISCARD_LOST_FORCED: i8 = 22;
