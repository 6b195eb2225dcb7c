//! Changes a config in the name of this broker.

use metadata::ResourceType;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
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
        let name = Str::from(name);
        let value = Some(Str::from(value));
        let resource = AlterConfigsResource {
            resource_type: kind.0,
            resource_name: Str::from(resource),
            configs: vec![AlterableConfig { name, value, config_operation: 0 }],
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.call_once(&request).await?;
        let message = response.responses.first().and_then(|result| result.error_message.as_ref());
        match ErrorCode::from_code(
            response.responses.first().map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code),
        ) {
            ErrorCode::None => Ok(()),
            code => Err(ChangeError::Refused { code, message: message.cloned() }),
        }
    }
}
