//! Checks a permission of the user without using it, for the dry runs of requests that cannot be validated.

pub use protocol::access::Operation;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{
    DescribeClusterRequest, DescribeGroupsRequest, DescribeGroupsResponse, MetadataRequest,
};

use crate::error::check_resource;
use crate::{AdminError, Client, ErrorKind};

/// The broker has not reported the authorized operations.
const UNKNOWN: i32 = i32::MIN;

pub async fn check_cluster(client: &Client, operation: Operation) -> Result<(), AdminError> {
    let request =
        DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    check("the cluster", client.call(&request).await?.cluster_authorized_operations, operation)
}

/// Also fails if the topic does not exist.
pub async fn check_topic(client: &Client, name: &str, operation: Operation) -> Result<(), AdminError> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let topic = client.cluster.call_any(&request, true).await?.topics.pop().unwrap_or_default();
    let resource = format!("topic {name}");
    check_resource(&resource, topic.error_code, None)?;
    check(&resource, topic.topic_authorized_operations, operation)
}

/// Brokers report this only for classic groups.
pub async fn check_group(client: &Client, name: &str, operation: Operation) -> Result<(), AdminError> {
    let request = DescribeGroupsRequest {
        groups: vec![name.into()],
        include_authorized_operations: true,
        ..Default::default()
    };
    let code_of = |response: &DescribeGroupsResponse| response.groups.first().map_or(0, |it| it.error_code);
    let response = client.cluster.call_coordinator(&request.groups[0], &request, code_of).await?;
    let allowed = response.groups.first().map_or(UNKNOWN, |group| group.authorized_operations);
    check(&format!("group {name}"), allowed, operation)
}

fn check(resource: &str, allowed: i32, operation: Operation) -> Result<(), AdminError> {
    if allowed == UNKNOWN || allowed & (1 << operation.code()) != 0 {
        return Ok(());
    }
    let message = format!("the user lacks the permission {} on {resource}", operation.name());
    Err(AdminError::new(ErrorKind::Forbidden, message).about(resource).with_advice("; see `weir acl check`"))
}
