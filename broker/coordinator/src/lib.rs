//! The replicated state machines of coordinators, which store their state in internal topics.
//!
//! [`Machine`] is the interface to the runtime in the broker. [`GroupShard`] implements it for groups and offsets,
//! and [`TransactionShard`] for transactions.
//!
//! **Invariant:** this crate uses no sockets, files or clocks. The caller passes in the time and appends the records.

mod groups;
mod machine;
pub mod share_partition;
pub mod share_state;
mod timers;
mod transactions;

pub use groups::check::{check_consumer_heartbeat, check_group_id, check_join};
pub use groups::classic::{ClassicGroup, State};
pub use groups::config::{Assignor, GroupConfig, MigrationPolicy, StreamsConfig};
pub use groups::consumer::{ConsumerGroup, ConsumerState};
pub use groups::offsets::{OffsetAndMetadata, Offsets, TopicPartition};
pub use groups::operation::{
    CommitGaps, FetchedOffset, GroupMeasure, GroupOperation, MeasuredOffset, MeasuredPage, Presence,
};
pub use groups::refusal::Refusal;
pub use groups::request::{ClientRights, Commit, ConsumerHeartbeat, Fetch, Join};
pub use groups::shard::GroupShard;
pub use groups::share::check_share_heartbeat;
pub use groups::share::operation::{DeletedTopics, PartitionErrors, ShareHeartbeat, ShareOperation};
pub use groups::streams::{
    StreamsDescription, StreamsHeartbeat, StreamsOperation, StreamsResponse, check_streams_topics,
};
pub use groups::timing::TimingConfig;
pub use groups::turn::{Deadline, ShareStateChange, StartOffsets, StreamsDeadline};
pub use machine::{Effects, Entry, Machine, Moment, Producer, Response, Ticket};
pub use timers::Timers;
pub use transactions::config::TransactionConfig;
pub use transactions::operation::{Markers, TransactionOperation, TransactionRefusal};
pub use transactions::shard::TransactionShard;
pub use transactions::transaction::is_transaction_state;
