//! DescribeConfigs (32, KIP-919): returns this controller's view of configs. A combined node returns the same values on
//! its broker and controller listeners.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::describe_configs::{Node as Described, describe_configs};
use protocol::Str;
use protocol::config::{self, Configs};
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use security::{LogLevels, refusal_to_describe_configs};
use wire::Context;

use crate::node::Node;

pub async fn handle(
    node: Arc<Node>,
    cx: Context,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let committed = node.publisher.committed();
    let loggers = LogLevels::describe();
    let described =
        Described { id: node.id.node, image: &committed.image, server: &node.server, loggers: &loggers };
    describe_configs(described, &request, |kind, name| refusal_to_describe_configs(&cx, kind, name))
}

/// Parses `server.properties`. Invalid values were already rejected at start-up.
pub fn static_configs(properties: &BTreeMap<Str, Str>) -> Configs {
    let mut configs = Configs::new(config::server());
    for (name, text) in properties {
        if let Err(error) = configs.set(name, text) {
            tracing::warn!(%name, %error, "invalid setting; DescribeConfigs will not show its value");
        }
    }
    configs
}
