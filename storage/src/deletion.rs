//! The only code that deletes records. Each deletion names its [`Authority`].
//!
//! A missing file is never an authority, and neither is a number from a file without a checksum. Records that must leave
//! a log without an authority are set aside in a `-stray` directory, where they stay until an operator decides.
//!
//! `tests/tidy` rejects removals of log files elsewhere.

pub(crate) mod directories;
pub(crate) mod segments;

/// Why records may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authority {
    Retention,
    Compaction,
    DeleteRecords,
    /// The log start that one of the three above has set: on the leader, at the source of a mirror, or here before a
    /// restart.
    LogStart,
    /// The metadata records that the topic was deleted, or that the replica has moved to another broker.
    Metadata,
    /// Another log dir of this broker has the records.
    OtherLogDir,
    /// The bucket has a verified copy.
    Bucket,
    /// The records were never committed. It does not cover those below the high watermark, which are set aside.
    UncommittedTail,
    /// The topic allows unclean leader elections.
    UncleanElection,
    Operator,
    /// The files hold no records.
    Empty,
}

impl Authority {
    /// Whether it can remove the oldest records of a log.
    pub(crate) fn covers_start(self) -> bool {
        !matches!(self, Authority::UncommittedTail | Authority::UncleanElection | Authority::Metadata)
    }

    /// Whether it can remove the newest records of a log, and keep older ones.
    pub(crate) fn covers_end(self) -> bool {
        use Authority::{Operator, OtherLogDir, UncleanElection, UncommittedTail};
        matches!(self, UncommittedTail | UncleanElection | OtherLogDir | Operator)
    }
}
