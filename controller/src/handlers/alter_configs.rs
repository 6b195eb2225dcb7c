//! AlterConfigs (33): replaces the configs of a resource.

use std::sync::Arc;

use protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use protocol::{ErrorCode, Str};
use security::denial;
use wire::Context;

use crate::authorization::{named_twice, refusal_to_configure};
use crate::decide;
use crate::node::{Node, told};

pub async fn handle(node: Arc<Node>, cx: Context, mut request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut unauthorized = Vec::new();
    let twice = named_twice(request.resources.iter().map(|r| (r.resource_type, &r.resource_name)));
    request.resources.retain(|r| {
        let configs = r.configs.iter().map(|config| (&config.name, config.value.is_some()));
        let refusal = refusal_to_configure(&cx, (r.resource_type, &r.resource_name), configs);
        let is_twice = twice.contains(&(r.resource_type, r.resource_name.clone()));
        let refusal = refusal.map(|code| if is_twice { ErrorCode::InvalidRequest } else { code });
        unauthorized.extend(refusal.as_ref().map(|code| AlterConfigsResourceResponse {
            resource_type: r.resource_type,
            resource_name: r.resource_name.clone(),
            error_code: code.code(),
            error_message: denial(*code).or(Some(Str::from_static("Invalid config resource."))),
        }));
        refusal.is_none()
    });
    let committed = node.publisher.committed();
    request.resources.retain(|r| {
        let changes = r.configs.iter().map(|config| (&config.name, config.value.as_ref()));
        let resource = (r.resource_type, &r.resource_name);
        let Some(why) = crate::dead_letter_access::refusal(&cx, &committed.image, resource, changes) else {
            return true;
        };
        unauthorized.push(AlterConfigsResourceResponse {
            resource_type: r.resource_type,
            resource_name: r.resource_name.clone(),
            error_code: ErrorCode::TopicAuthorizationFailed.code(),
            error_message: Some(why),
        });
        false
    });
    let local = node.local_configs.take_replacing(&cx, &committed.image, &mut request);
    let resources: Vec<_> =
        request.resources.iter().map(|r| (r.resource_type, r.resource_name.clone())).collect();
    let mut answer = match node.perform(move |context, _| Ok(decide::alter_configs(context, &request))).await
    {
        Ok(answer) => answer,
        Err(error) => {
            let (error_code, error_message) = told(&error);
            let refused = |(resource_type, resource_name)| {
                let error_message = error_message.clone();
                AlterConfigsResourceResponse { resource_type, resource_name, error_code, error_message }
            };
            AlterConfigsResponse {
                responses: resources.into_iter().map(refused).collect(),
                ..Default::default()
            }
        }
    };
    answer.responses.extend(local.into_iter().chain(unauthorized));
    answer
}
