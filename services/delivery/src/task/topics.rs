//! Creates the topics that a delivery writes for itself.

use admin::{AdminError, Client, ErrorKind};

use super::TaskError;

/// The cluster's default may be `compact`, which rejects records without a key.
pub(crate) const OF_DEAD_LETTERS: [(&str, &str); 1] = [("cleanup.policy", "delete")];
pub(crate) const OF_TRANSFORM: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "67108864"),
    ("segment.ms", "3600000"),
    ("max.message.bytes", "1048588"),
];

pub(crate) async fn create_if_missing(
    client: &Client,
    name: &str,
    configs: &[(&str, &str)],
) -> Result<(), TaskError> {
    let created = match client.topics(&[name.to_owned()]).await {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            admin::topics::create(client, name, 1, -1, configs).await.map(drop)
        }
        found => found.map(drop),
    };
    created.or_else(
        |error: AdminError| if error.kind() == ErrorKind::AlreadyExists { Ok(()) } else { Err(error.into()) },
    )
}
