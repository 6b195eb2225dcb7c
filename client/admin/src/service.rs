//! Calls about access keys, streams and configurations. They travel as JSON in DescribeCluster, to any broker.
//!
//! Releases exchange these messages, so a field is never renamed, and a new one has a default.

use std::collections::BTreeMap;

use metadata::documents::DocumentKind;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::configurations::RevisionId;
use crate::{AdminError, Client, ErrorKind};

/// The reply is a `Result` with a `Refusal` as its error. Not `Debug`, because it contains secrets.
#[derive(Serialize, Deserialize)]
pub enum Call {
    /// Returns a list of `AccessKey`.
    ListKeys,
    /// Returns the id and the secret. `given` has those of an existing key.
    CreateKey {
        user: String,
        given: Option<(String, String)>,
    },
    DeleteKey {
        id: String,
    },
    /// Returns `StoredShards`.
    Shards {
        topic: String,
        known_version: i64,
    },
    /// Returns a `Catalog`.
    ListConfigurations,
    /// Returns the bytes of the file.
    ReadRevision(RevisionId),
    /// Returns the number of the revision, and notes.
    StoreRevision {
        name: String,
        description: String,
        file: Vec<u8>,
    },
    DeleteConfiguration {
        name: String,
    },
    /// Returns a `Plan`. With the `token` of an earlier one, it also applies it.
    ApplyRevision {
        revision: Option<RevisionId>,
        token: Option<String>,
    },
    /// Returns false if the document exists, and then keeps it.
    Restore {
        kind: DocumentKind,
        name: String,
        fields: BTreeMap<String, String>,
    },
    /// Sets a default of all brokers that only a configuration can set.
    RestoreDefault {
        name: String,
        value: String,
    },
    /// Stops the broker with an error, so that its supervisor starts it again.
    Reboot,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    Unavailable(String),
    Forbidden(String),
    NotFound(String),
    Invalid(String),
}

impl Call {
    pub fn request(&self) -> DescribeClusterRequest {
        let service_call = serde_json::to_vec(self).expect("a call has only JSON's types").into();
        DescribeClusterRequest { service_call, ..Default::default() }
    }

    /// A change is not repeated after a lost response.
    pub async fn send<T: DeserializeOwned>(&self, client: &Client) -> Result<T, AdminError> {
        let is_read = matches!(
            self,
            Call::ListKeys | Call::Shards { .. } | Call::ListConfigurations | Call::ReadRevision(_)
        );
        reply_in(&client.cluster.call_any(&self.request(), is_read).await?)
    }
}

pub fn reply_in<T: DeserializeOwned>(response: &DescribeClusterResponse) -> Result<T, AdminError> {
    let unsupported = |_| {
        AdminError::new(
            ErrorKind::Unsupported,
            "the broker does not support this: it is not Weir, or an earlier release",
        )
    };
    let result: Result<T, Refusal> = serde_json::from_slice(&response.service_reply).map_err(unsupported)?;
    result.map_err(|refusal| match refusal {
        Refusal::Unavailable(message) => AdminError::new(ErrorKind::Unavailable, message),
        Refusal::Forbidden(message) => AdminError::new(ErrorKind::Forbidden, message),
        Refusal::NotFound(message) => AdminError::new(ErrorKind::NotFound, message),
        Refusal::Invalid(message) => AdminError::new(ErrorKind::Invalid, message),
    })
}
