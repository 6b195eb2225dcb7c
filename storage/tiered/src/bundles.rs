//! Bundles hold the newest records of many logs in one object, so that a short copy delay costs few requests.
//!
//!     a log in the bucket     [ segment ][ segment ]|[ piece ][ piece ][ piece ]
//!                                                   ^ the end of its manifest
//!     a bundle                [ table ][ piece of log A ][ piece of log B ] ... [ the table again ]
//!     its key                 <cluster id>/bundles/<lineage>/<node>-<time>-<level>-<table size>-<random>.bundle
//!
//! No manifest lists a piece. Readers list the bundles and read their tables (`Catalog`). Consumers never read them.
//!
//! **Invariant:** a bundle never changes. It is deleted only when segments or other bundles have its intact pieces,
//! when a fence excludes them, or when their log has left the bucket.

mod catalog;
mod chain;
mod format;
mod merge;
mod piece;
mod queue;

pub use catalog::Catalog;
pub use chain::{Floor, Stamp, Tail};
pub use format::{Bundle, Origin};
pub use merge::{Contents, Floors, plan_rewrites};
pub(crate) use piece::Piece;
pub(crate) use queue::Queue;

#[cfg(test)]
mod tests;
