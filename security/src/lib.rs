//! Authentication and authorization for a node. Connects Kafka's settings and the metadata to `wire`.
//!
//! **Invariant:** brokers and controllers apply the same rules. Invalid settings fail start-up with an error message.
//! A setting that becomes invalid later keeps its previous value and does not block changes to other settings.

mod acl_authorizer;
mod audit;
mod client_quotas;
mod cluster_shares;
mod cluster_users;
mod config_access;
pub mod console;
mod delegation_tokens;
mod delivery_author;
mod describe_tokens;
mod describe_users;
mod http_users;
mod inner_calls;
mod key_fetcher;
mod local_configs;
mod log_levels;
mod node_certificates;
mod node_security;
mod own_certificate;
mod saved_stores;
mod settings;
mod settings_trial;
mod unread_settings;

use std::sync::Arc;

use metadata::{Acls, Configs, DelegationTokens, Image, ScramCredentials};
use protocol::{ErrorCode, Str, Uuid};
use wire::BoxFuture;
use wire::client::{ClientSecurity, NodeOptions};
use wire::{Context, Operation, Resource};

pub use acl_authorizer::rules;
pub use audit::{
    AuditLog, AuditedEvents, Checked, LineFault, NumberedLine, REGISTRY_LISTENER, check_line, hash,
};
pub use client_quotas::{ClientQuotas, Rate};
pub use cluster_shares::ClusterShares;
pub use cluster_users::access_key;
pub use config_access::refusal_to_describe_configs;
pub use delegation_tokens::{
    delegation_token_hmac, delegation_token_of, delegation_token_password, token_owner, token_refused,
    token_response,
};
pub use delivery_author::delivery_author;
pub use describe_tokens::describe_delegation_tokens;
pub use describe_users::describe_scram_credentials;
pub use http_users::HttpUsers;
pub use inner_calls::{Caller, InnerCall, MissingPermission, authorize_call};
pub use local_configs::LocalConfigs;
pub use log_levels::LogLevels;
pub use node_certificates::{NodeCertificate, NodeCertificates};
pub use node_security::{NodeSecurity, SecurityRefresh, Unsecured};
pub use own_certificate::check_own_certificate;
pub use settings::{unusable_client, unusable_setting};
pub use unread_settings::UnreadSettings;

/// Access to a node's current cluster metadata.
pub trait Metadata: Send + Sync {
    fn acls(&self) -> Arc<Acls>;
    fn scram(&self) -> Arc<ScramCredentials>;
    fn delegation_tokens(&self) -> Arc<DelegationTokens>;
    fn configs(&self) -> Arc<Configs>;
}

/// The error message for an authorization failure; None for other errors.
pub fn denial(code: ErrorCode) -> Option<Str> {
    let message = match code {
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        _ => return None,
    };
    Some(Str::from_static(message))
}

/// The topic of the schema registry, and the client id with which brokers use it.
pub const SCHEMAS_TOPIC: &str = metadata::ownership::SCHEMAS_TOPIC;
pub const REGISTRY_CLIENT_ID: &str = "weir-registry";
/// The client id with which the AWS listener acts for its users.
pub const AWS_CLIENT_ID: &str = "weir-aws";
/// The client id of deliveries, which quotas can name.
pub const DELIVERY_CLIENT_ID: &str = "weir-delivery";

/// The client id with which brokers send requests to each other.
pub const BROKER_CLIENT_ID: &str = "weir-transactions";

/// The options with which other nodes recognize a client as a broker.
pub fn broker_options(security: Option<ClientSecurity>) -> NodeOptions {
    let mut options = NodeOptions { security, ..NodeOptions::default() };
    options.connection.client_id = Some(Str::from_static(BROKER_CLIENT_ID));
    options
}

/// Whether another broker has sent the request.
pub fn is_from_broker(context: &Context) -> bool {
    context.client_id.as_deref() == Some(BROKER_CLIENT_ID)
        && context.allowed(Operation::ClusterAction, Resource::CLUSTER)
}

/// The client id with which a broker sends transaction markers. Clients cannot guess it: only the metadata log has the
/// random incarnation id of a broker.
pub fn marker_client_id(incarnation_id: Uuid) -> Str {
    Str::from(format!("{BROKER_CLIENT_ID}-{incarnation_id}"))
}

/// Whether a connection belongs to a registered broker, which is proved once by [`marker_client_id`].
pub fn is_from_registered_broker(context: &Context, image: &Image) -> bool {
    let claimed = context.client_id.as_deref().filter(|id| id.starts_with(BROKER_CLIENT_ID));
    let is_registered =
        |id| image.cluster.brokers().any(|it| is_same_secret(id, &marker_client_id(it.incarnation_id)));
    let is_broker = (context.peer().is_broker() || claimed.is_some_and(is_registered))
        && context.allowed(Operation::ClusterAction, Resource::CLUSTER);
    if is_broker {
        context.mark_as_broker();
    }
    is_broker
}

/// Compares secrets in constant time.
pub fn is_same_secret(sent: &str, secret: &str) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(sent.as_bytes(), secret.as_bytes()).is_ok()
}

type FetchText =
    dyn Fn(String, Option<ClientSecurity>) -> BoxFuture<'static, Result<String, String>> + Send + Sync;

/// Fetches the text at a URL, or returns an error message. An `https` URL requires trust settings.
#[derive(Clone)]
pub struct TextFetcher(pub Arc<FetchText>);

impl std::fmt::Debug for TextFetcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TextFetcher")
    }
}
