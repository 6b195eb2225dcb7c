//! Calls about access keys, streams, owners, configurations and claims. Any broker serves them.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::documents::DocumentKind;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use serde::{Deserialize, Serialize};

use crate::access_keys::AccessKey;
use crate::claims::{ClaimChange, Claims};
use crate::configurations::{Catalog, Plan, RevisionId};
use crate::ownership::Ownership;
use crate::streams::{StoredShards, StreamSummary};
use crate::{AdminError, Call, Client, ErrorKind};

crate::calls! {
    pub ListKeys -> Result<Vec<AccessKey>, Refusal>;
    /// Returns the id and the secret. `given` has those of an existing key.
    pub CreateKey { user: String, given: Option<(String, String)> } -> Result<(String, String), Refusal>;
    pub DeleteKey { id: String } -> Result<(), Refusal>;
    pub Shards { topic: String, known_version: i64 } -> Result<StoredShards, Refusal>;
    pub ListStreams { name: Option<String> } -> Result<Vec<StreamSummary>, Refusal>;
    pub ReadOwnership { topics: Vec<String> } -> Result<Ownership, Refusal>;
    pub ListConfigurations -> Result<Catalog, Refusal>;
    /// Returns the file.
    pub ReadRevision(RevisionId) -> Result<Vec<u8>, Refusal>;
    /// Returns the number of the revision, and notes.
    pub StoreRevision { name: String, description: String, file: Vec<u8> } -> Result<(i64, Vec<String>), Refusal>;
    pub DeleteConfiguration { name: String } -> Result<(), Refusal>;
    /// It only plans, unless it has the `token` of an earlier plan.
    pub ApplyRevision { revision: Option<RevisionId>, token: Option<String> } -> Result<Plan, Refusal>;
    /// Returns false if the document exists, and then keeps it.
    pub Restore { kind: DocumentKind, name: String, fields: BTreeMap<String, String> } -> Result<bool, Refusal>;
    /// Sets a default of all brokers that only a configuration can set.
    pub RestoreDefault { name: String, value: String } -> Result<(), Refusal>;
    /// Stops the broker with an error, so that its supervisor starts it again.
    pub Reboot -> Result<(), Refusal>;
    /// None if this broker serves no schema registry.
    pub FindRegistry -> Result<Option<RegistryPort>, Refusal>;
    pub ReadClaims -> Result<Claims, Refusal>;
    pub ChangeClaims { changes: Vec<ClaimChange> } -> Result<(), Refusal>;
    /// Returns the salt of each SCRAM credential of these users.
    pub ReadSalts { users: Vec<String> } -> Result<Vec<Salt>, Refusal>;
    /// Returns for each secret whether the cluster has it.
    pub CompareSecrets { secrets: Vec<Secret> } -> Result<Vec<bool>, Refusal>;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Salt {
    pub user: String,
    pub mechanism: i8,
    pub salt: Vec<u8>,
    pub iterations: i32,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Secret {
    Password { user: String, mechanism: i8, salted: Vec<u8> },
    OfDelivery { delivery: String, name: String, value: String },
}

/// Where the schema registry of a broker listens.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RegistryPort {
    pub address: std::net::SocketAddr,
    pub is_tls: bool,
}

/// The changes that a broker can check without making them.
const VALIDATED: [&str; 5] =
    [CreateKey::NAME, DeleteKey::NAME, StoreRevision::NAME, DeleteConfiguration::NAME, ChangeClaims::NAME];

const REPEAT_PAUSE: std::time::Duration = std::time::Duration::from_millis(500);

/// Only these calls are repeated after a lost response.
const READS: &[&str] = &[
    ListKeys::NAME,
    ListStreams::NAME,
    Shards::NAME,
    ListConfigurations::NAME,
    ReadRevision::NAME,
    ReadClaims::NAME,
    ReadSalts::NAME,
    CompareSecrets::NAME,
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    Unavailable(String),
    Forbidden(String),
    NotFound(String),
    Invalid(String),
}

impl Refusal {
    pub fn encode(self) -> Bytes {
        serde_json::json!(Err::<(), _>(self)).to_string().into()
    }
}

/// Encodes the broker's reply to a call.
pub fn reply<C: Call<Refusal = Refusal>>(_: &C, reply: C::Reply) -> Bytes {
    serde_json::json!(Ok::<_, Refusal>(reply)).to_string().into()
}

pub async fn send<C: Call<Refusal = Refusal>>(client: &Client, call: &C) -> Result<C::Reply, AdminError> {
    let mut request = request(call);
    if client.is_dry_run && VALIDATED.contains(&C::NAME) {
        // An earlier release refuses an unknown call, but would ignore an unknown field and make the change.
        request.service_call = [&br#"{"Validate":"#[..], &request.service_call, b"}"].concat().into();
    }
    let is_read = READS.contains(&C::NAME);
    let clock = client.host.clock();
    let deadline = clock.now() + client.timeout;
    loop {
        match reply_in(call, &client.cluster.call_any(&request, is_read).await?) {
            // The broker may still be applying many changes, such as those of an earlier `weir apply`.
            Err(error) if is_read && error.kind() == ErrorKind::Unavailable && clock.now() < deadline => {
                clock.sleep(REPEAT_PAUSE).await;
            }
            reply => return reply,
        }
    }
}

/// For a caller that selects the broker. [`reply_in`] reads the response.
pub fn request(call: &impl Call<Refusal = Refusal>) -> DescribeClusterRequest {
    DescribeClusterRequest { service_call: call.encode(), ..Default::default() }
}

pub fn reply_in<C: Call<Refusal = Refusal>>(
    _: &C,
    response: &DescribeClusterResponse,
) -> Result<C::Reply, AdminError> {
    let unsupported = |_| {
        AdminError::new(
            ErrorKind::Unsupported,
            "the broker does not support this: it is not Weir, or an earlier release",
        )
    };
    let result: Result<_, Refusal> = serde_json::from_slice(&response.service_reply).map_err(unsupported)?;
    result.map_err(|refusal| match refusal {
        Refusal::Unavailable(message) => AdminError::new(ErrorKind::Unavailable, message),
        Refusal::Forbidden(message) => AdminError::new(ErrorKind::Forbidden, message),
        Refusal::NotFound(message) => AdminError::new(ErrorKind::NotFound, message),
        Refusal::Invalid(message) => AdminError::new(ErrorKind::Invalid, message),
    })
}
