//! Changes the levels of features.

use protocol::messages::UpdateFeaturesRequest;

use crate::error::check;
use crate::wait_limit::across_controllers;
use crate::{AdminError, Client};

/// Sends UpdateFeatures. The request is idempotent, so it is repeated while the active controller changes.
pub async fn update(client: &Client, request: &UpdateFeaturesRequest) -> Result<(), AdminError> {
    let attempt = || async {
        let response = client.call(request).await?;
        check("no level was changed", response.error_code, response.error_message.as_ref())?;
        // Before version 2 of the request each feature has an error of its own.
        response.results.iter().try_for_each(|result| {
            let what = format!("feature {} was not changed", result.feature);
            check(&what, result.error_code, result.error_message.as_ref())
        })
    };
    across_controllers(client, attempt).await
}
