//! This broker as a member of the cluster: its copy of the metadata, and its requests to the controller.

pub mod advertised;
pub mod auto_creation;
pub mod change_error;
pub mod controller_link;
pub mod deleted_topics;
pub mod directory_assignments;
pub mod envelope;
pub mod metadata_cache;
pub mod past_removals;
pub mod producer_ids;
pub mod topic_view;
