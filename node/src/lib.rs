//! Assembles a node from broker, controller and services: validates its configuration, starts it and shuts it down.
//!
//!     settings -> plan -> controller, broker and services, by role -> run until a signal -> stop

mod audit;
pub mod aws_credentials;
mod error;
mod external;
pub mod format;
mod former_dirs;
mod kubernetes;
mod lifecycle;
pub mod operator_command;
mod plan;
pub mod recovery;
mod remote_storage;
mod services;
pub mod settings;
pub mod state_topics;
pub mod stateful_set;
mod volume_claim;
mod volume_command;

pub use error::NodeError;
pub use kubernetes::{KubernetesError, find_object};
pub use lifecycle::serve;
pub use plan::Plan;
pub use services::aws_apis;
pub use services::cluster_balancer;
pub use services::deliveries::process::{WorkerOptions, run_delivery_worker};
pub use services::deliveries::{attach_dispatcher, local_destinations};
pub use services::schema_registry::registry_of;
