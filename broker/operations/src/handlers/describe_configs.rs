//! DescribeConfigs (key 32): the effective settings of topics, brokers, groups and metrics subscriptions, with their
//! sources. See `metadata::describe_configs`.

use std::sync::Arc;

use broker::Broker;
use metadata::describe_configs::{Node, describe_configs};
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use security::{LogLevels, refusal_to_describe_configs};
use wire::{Context, Reply};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DescribeConfigsRequest,
) -> Reply<DescribeConfigsResponse> {
    let image = broker.metadata.current();
    let (id, server) = (broker.config.node_id, &broker.config.server);
    let loggers = LogLevels::describe();
    let node = Node { id, image: &image, server, loggers: &loggers };
    Reply::Now(describe_configs(node, &request, |kind, name| refusal_to_describe_configs(&cx, kind, name)))
}
