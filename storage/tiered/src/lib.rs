//! Stores the old segments of partitions in a bucket, and reads them back.
//!
//! Start with `layout.rs` and `manifest.rs`.
//!
//! **Invariant:** this crate knows nothing of roles or requests. The broker decides when to copy and to delete.

mod aborts;
pub mod backup;
pub mod batch_actions;
pub mod bundles;
mod cache;
mod counters;
mod document;
mod error;
mod layout;
mod manifest;
mod manifest_writer;
mod reindex;
mod remote_log;
mod remote_store;
mod replica;
pub mod restore;
mod segment_index;
mod store_mark;
mod timeline;
mod topic_entry;

pub use aborts::Abort;
pub use cache::{Download, Lookup, wait_for};
pub use counters::Counters;
pub use document::{Document, has_valid_checksum};
pub use error::RemoteError;
pub use layout::{Layout, PartitionKeys, segment_name};
pub use manifest::{DiscardRequest, LocalView, Manifest, Paging, RemoteSegment, SetAside, Validity};
pub use manifest_writer::{ManifestWriter, Survey};
pub use remote_log::{
    Broken, BundleOptions, Bundling, CacheDir, CachedBlock, FindError, Flaw, FlawKind, RemoteLog, Rewritten,
    Run, Scope, Sources, TimeQuery, Uploaded, missing_in,
};
pub use remote_store::{RemoteStore, TransferLimits};
pub use replica::Replica;
pub use segment_index::{BLOCK_BYTES, Block, SegmentIndex};
pub use store_mark::mark_id;
pub use timeline::Timeline;
pub use topic_entry::TopicEntry;
