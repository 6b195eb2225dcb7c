//! The access keys with which users sign requests to the AWS listener and IAM authentications.

use serde::{Deserialize, Serialize};

use crate::service::{self, CreateKey, DeleteKey, ListKeys};
use crate::{AdminError, Client};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKey {
    pub id: String,
    pub user: String,
    pub created_ms: i64,
}

pub async fn list(client: &Client) -> Result<Vec<AccessKey>, AdminError> {
    service::send(client, &ListKeys).await
}

/// Returns the id and the secret, which the cluster generates unless they are `given`.
pub async fn create(
    client: &Client,
    user: &str,
    given: Option<(String, String)>,
) -> Result<(String, String), AdminError> {
    service::send(client, &CreateKey { user: user.to_owned(), given }).await
}

pub async fn delete(client: &Client, id: &str) -> Result<(), AdminError> {
    service::send(client, &DeleteKey { id: id.to_owned() }).await
}
