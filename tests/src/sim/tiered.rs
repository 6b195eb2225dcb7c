//! The clients of tiered topics in a simulated cluster. `chaos::tiered` runs them under faults.
//!
//! | file | contents |
//! |---|---|
//! | `requests` | single requests: topics, settings, Fetch, ListOffsets, DeleteRecords |
//! | `workload` | the producers, consumers and administrators of a run |
//! | `ledger` | the responses that the clients received, and their invariants |

pub mod ledger;
pub mod requests;
pub mod restored;
pub mod workload;

/// The setting that gives the brokers of a `Cluster` its store.
pub const ENABLED: (&str, &str) = ("remote.log.storage.system.enable", "true");
