//! Definitions of Kafka's configs: name, type, default, valid values and update mode.
//!
//! ```text
//! schema/configs-4.4.0.table --table--> Definitions (server, topic, group, ...) --parse--> Configs: typed values
//! ```
//! `import/Configs.java` generates the table from the jars of Kafka 4.4.0. It is read once, on first use. Weir's own
//! configs are in `schema/configs-weir.table`. Other crates implement the effect of each config.
//!
//! Invariant: every default in the tables is valid by its own definition (a test reads them all).
//!
//! Files: `definition` (one config), `value` (parsing and validation), `table` (reading the tables), `configs` (a set
//! of values, and defaults for topics and groups), `endpoints` (listeners and voters), `per_listener` (settings of one
//! listener), `unread` (settings that nothing reads), `documentation` (descriptions for DescribeConfigs).

mod configs;
mod definition;
mod documentation;
mod endpoints;
mod per_listener;
mod table;
mod unread;
mod value;

pub use configs::{Configs, group_default, topic_default};
pub use definition::{Check, Default, Definition, Importance, Mode, Type};
pub use documentation::documentation;
pub use endpoints::{
    DirectoryVoter, Endpoint, EndpointError, SecurityProtocol, SecurityProtocols, address_of,
    parse_addresses, parse_directory_voters, parse_listeners, parse_voters,
};
pub use per_listener::{for_listener, setting_of_listener};
pub use table::{
    Definitions, Synonym, broker_quota, client_metrics, group, group_synonym, ip, is_without_effect, mirror,
    server, topic, topic_quota, topic_synonyms, user,
};
pub use unread::{READ_AT_START, unread_dynamic_settings, unread_settings};
pub use value::{ConfigError, Value, duration_ms};
