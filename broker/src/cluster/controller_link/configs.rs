//! Changes a config in the name of this broker.

use metadata::ResourceType;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use protocol::{ErrorCode, Str};

use super::ControllerLink;
use crate::cluster::change_error::ChangeError;

impl ControllerLink {
    /// Sends the request once.
    pub async fn set_config(
        &self,
        kind: ResourceType,
        resource: &str,
        name: &str,
        value: &str,
    ) -> Result<(), ChangeError> {
        let (name, value) = (Str::from(name), Some(Str::from(value)));
        let resource = AlterConfigsResource {
            resource_type: kind.0,
            resource_name: Str::from(resource),
            configs: vec![AlterableConfig { name, value, config_operation: 0 }],
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let code_of = |response: &IncrementalAlterConfigsResponse| {
            response
                .responses
                .first()
                .map_or(ErrorCode::UnknownServerError.code(), |result| result.error_code)
        };
        let response = self.call_once(&request, code_of).await?;
        let message = response.responses.first().and_then(|result| result.error_message.as_ref());
        match ErrorCode::from_code(code_of(&response)) {
            ErrorCode::None => Ok(()),
            code => Err(ChangeError::Refused { code, message: message.cloned() }),
        }
    }
}
