//! Deliveries, as a user sees them. Definitions are config resources. The status and trials come from the dispatcher,
//! which is one of the brokers.

mod findings;
pub mod form;
mod messages;
pub mod operations;
mod overflows;

use std::time::Duration;

use metadata::ResourceType;
use metadata::deliveries::PREVIOUS_VERSION;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::{DescribeClusterRequest, IncrementalAlterConfigsRequest};
use protocol::{ErrorCode, Str};
use serde::de::DeserializeOwned;

pub use self::messages::{
    Changes, ColumnForecast, Counts, Describe, Description, Gap, LastError, LastWrite, Outcome, Preview,
    Rates, Refusal, State, StoppedRecord, TableForecast, TaskDescription, TopicDescription, Trial, Try,
    is_default, reply,
};
pub use self::overflows::OverflowedField;
use crate::configs::set_or_delete;
use crate::error::check_about;
use crate::{AdminError, Call, Client, ErrorKind};

/// How long a worker may test a destination and read the first records.
pub const TRIAL_TIME_MAX: Duration = Duration::from_secs(25);
pub const TRIAL_ROWS_MAX: usize = 1000;
const RETRY_WAIT: Duration = Duration::from_millis(100);

/// The deliveries that the user may describe, by name.
pub async fn list(client: &Client) -> Result<Vec<Description>, AdminError> {
    call(client, &Describe { name: None }).await
}

/// Fails with `NotFound` or `Forbidden`.
pub async fn describe(client: &Client, name: &str) -> Result<Description, AdminError> {
    let found = call(client, &Describe { name: Some(name.to_owned()) }).await?;
    let missing = || AdminError::new(ErrorKind::NotFound, format!("the delivery {name} does not exist"));
    found.into_iter().next().ok_or_else(missing)
}

/// Checks the settings that `changes` would give, the owner's permissions and the destination, and decodes up to `rows`
/// records. It changes nothing. `version` is as for `store`.
pub async fn try_out(
    client: &Client,
    name: &str,
    version: u64,
    changes: &Changes,
    rows: usize,
) -> Result<Trial, AdminError> {
    let changes = based_on(version, changes);
    let patient = client.with_timeout(client.timeout.max(TRIAL_TIME_MAX * 2));
    call(&patient, &Try { name: name.to_owned(), changes, rows }).await
}

/// Changes the definition if it still has this version, which is 0 for a new delivery.
pub async fn store(client: &Client, name: &str, version: u64, changes: &Changes) -> Result<(), AdminError> {
    alter(client, name, &based_on(version, changes)).await
}

fn based_on(version: u64, changes: &Changes) -> Changes {
    let mut changes = changes.clone();
    changes.insert(PREVIOUS_VERSION.to_owned(), Some(version.to_string()));
    changes
}

/// Whether the definition no longer has this version. It asks the controller, because the dispatcher may be behind.
async fn is_outdated(client: &Client, name: &str, version: u64) -> bool {
    let client = client.clone().with_dry_run(true);
    if version == 0 {
        // An empty change is valid only for a delivery that exists.
        return alter(&client, name, &Changes::new()).await.is_ok();
    }
    let checked = store(&client, name, version, &Changes::new()).await;
    checked.is_err_and(|error| error.code() == Some(ErrorCode::InvalidConfig))
}

async fn alter(client: &Client, name: &str, changes: &Changes) -> Result<(), AdminError> {
    let configs = changes.iter().map(|(name, value)| set_or_delete(name, value.as_deref())).collect();
    let (resource_type, resource_name) = (ResourceType::DELIVERY.0, Str::from(name));
    let resources =
        vec![AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() }];
    let request =
        IncrementalAlterConfigsRequest { resources, validate_only: client.is_dry_run, ..Default::default() };
    let response = client.call(&request).await?;
    for result in &response.responses {
        let what = format!("delivery {name} was not changed");
        let group = format!("group {}", metadata::deliveries::group_of(name));
        check_about(&group, &what, result.error_code, result.error_message.as_ref())?;
    }
    Ok(())
}

/// Sends a call that may be repeated to the dispatcher. It is the live broker with the lowest id.
pub async fn call<C: Call<Refusal = Refusal>>(client: &Client, call: &C) -> Result<C::Reply, AdminError> {
    let clock = client.host.clock();
    let deadline = clock.now() + client.timeout;
    let request = DescribeClusterRequest { delivery_call: call.encode(), ..Default::default() };
    loop {
        if client.cluster.view().brokers.is_empty() {
            client.metadata(Some(&[])).await?;
        }
        let dispatcher = client.cluster.view().brokers.keys().min().copied().unwrap_or(-1);
        match Box::pin(call_broker(client, dispatcher, &request)).await {
            Err(error) if error.is_retriable() => {
                client.cluster.forget_metadata();
                if clock.now() >= deadline {
                    return Err(error);
                }
                clock.sleep(RETRY_WAIT).await;
            }
            result => return result,
        }
    }
}

async fn call_broker<T: DeserializeOwned>(
    client: &Client,
    id: i32,
    request: &DescribeClusterRequest,
) -> Result<T, AdminError> {
    let reply = client.call_broker(id, request).await?.delivery_reply;
    let unsupported = |_| {
        let message =
            format!("broker {id} does not support deliveries: it is not Weir, or an earlier release");
        AdminError::new(ErrorKind::Unsupported, message)
    };
    let result: Result<T, Refusal> = serde_json::from_slice(&reply).map_err(unsupported)?;
    result.map_err(|refusal| match refusal {
        Refusal::Unavailable(message) => AdminError::new(ErrorKind::Unavailable, message),
        Refusal::Forbidden(message) => AdminError::new(ErrorKind::Forbidden, message),
        Refusal::Invalid(message) => AdminError::new(ErrorKind::Invalid, message),
    })
}
