//! The ACLs, quotas and users in the backup of a cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    pub acls: Vec<SavedAcl>,
    pub quotas: Vec<SavedQuota>,
    /// The number of users that the cluster had.
    pub user_count: usize,
    /// Their credentials, encrypted by `BackupKey`. None if the brokers had no key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<String>,
}

/// The numbers are Kafka's codes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SavedAcl {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedQuota {
    /// Names by entity type. None is the default of a type.
    pub entity: BTreeMap<String, Option<String>>,
    /// The numbers are text, so that they come back exactly.
    pub limits: BTreeMap<String, String>,
}
