//! Simulates single scenarios of tiered storage, without random faults of the store.
//!
//! | file | scenarios |
//! |---|---|
//! | `reads` | copying segments and reading them back: transactions, ListOffsets, share groups, a slow store |
//! | `retention` | what is copied and deleted, and when; turning tiering on and off |
//! | `holds` | retention that waits for deliveries, with and without tiering |
//! | `replicas` | reassignments, log directories, new partitions, elections, lost disks |
//! | `damage` | objects and checkpoints that were changed by hand, a wrong bucket, a full disk |
//! | `objects` | the checks before a segment is deleted; repairing and giving up objects |
//! | `accidents` | old disk backups, empty stores and vanished objects, in an order that the seed selects |
//! | `backups` | the generations of a compacted log's backup, and the history of the cluster |
//! | `bundles` | the copy delay: its requests, restores from bundles, and when records leave them |

mod accidents;
mod backups;
mod bundles;
mod case;
mod damage;
mod holds;
mod objects;
mod reads;
mod replicas;
mod retention;
