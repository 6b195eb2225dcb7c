//! Deliberate bugs that simulations enable to prove that their checks detect them. No other code enables them.

/// The guarantees that this broker deliberately violates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Broken {
    /// Records are committed once they are in the leader's log.
    pub commits_alone: bool,
    /// A follower continues from its own log end, even if its log diverges from the leader's.
    pub never_truncates: bool,
    /// Leaders, followers and role changes skip their leader epoch checks.
    pub ignores_epochs: bool,
    /// Consumers receive uncommitted records.
    pub reads_ahead: bool,
    /// The coordinator responds to group members before the change is committed.
    pub responds_to_groups_early: bool,
    /// Ages are computed from the wall clock, even if it has jumped.
    pub believes_clock: bool,
    /// The transaction coordinator sends markers before its decision is committed.
    pub sends_markers_early: bool,
    /// A rejoin removes records without saving them.
    pub rejoins_without_saving: bool,
    /// Markers lack the time of the coordinator's decision.
    pub omits_decision_times: bool,
    /// The transaction coordinator does not fence the earlier producer of a transactional id.
    pub never_fences: bool,
    /// Consumers with read_committed receive the records of open transactions.
    pub ignores_last_stable_offset: bool,
    /// The offsets of a transaction are visible before its commit.
    pub shows_offsets_early: bool,
    /// A member of a share group acquires records that another member holds.
    pub shares_records_twice: bool,
    /// A leader confirms acknowledgements before the share coordinator has stored them.
    pub acknowledges_before_write: bool,
    /// A record is archived although the write to the dead-letter topic failed.
    pub drops_dead_letters: bool,
    /// The share coordinator accepts writes from former leaders.
    pub ignores_share_epochs: bool,
    /// A member of a streams group gets a task before the previous owner has released it.
    pub activates_tasks_early: bool,
    /// The assignor of streams groups ignores the current owners of tasks.
    pub forgets_task_owners: bool,
    /// A leader treats a failed write of its manifest as successful, and deletes the local segments.
    pub trusts_failed_manifest_writes: bool,
    /// A leader replaces the manifest without checking its version and its leader epoch.
    pub overwrites_manifests: bool,
    /// A leader copies segments that are not committed or have open transactions.
    pub copies_unstable_segments: bool,
    /// A leader deletes the segments that its log contradicts after the grace period.
    pub deletes_set_aside_segments: bool,
    /// A broker takes any location for the store of its cluster.
    pub ignores_store_mark: bool,
    /// A replica deletes its segments without checking that their objects exist.
    pub trusts_listed_objects: bool,
    /// A leader never deletes objects that its manifest does not list.
    pub leaks_objects: bool,
    /// An entry lets batches be appended in the order in which their uploads finish.
    pub appends_in_upload_order: bool,
    /// An entry sends the later batches of a connection after an append has failed.
    pub continues_after_failed_call: bool,
    /// An entry acknowledges a batch by the high watermark of a later leader epoch.
    pub acknowledges_in_any_epoch: bool,
    /// A follower does not compare a held batch with the checksum in its reference.
    pub skips_rebuilt_crc: bool,
    /// A follower reports to consumers where an epoch ends in its own log.
    pub follower_decides_truncation: bool,
}
