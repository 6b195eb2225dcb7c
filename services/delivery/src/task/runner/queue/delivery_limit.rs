//! The number of deliveries after which a share group discards a record.

use std::time::Duration;

use admin::Client;
use admin::configs::{Entity, EntityKind, describe_configs};
use host::Instant;

const SETTING: &str = "share.delivery.count.limit";
/// Kafka 4.2 has only this one.
const BROKER_SETTING: &str = "group.share.delivery.count.limit";
const DEFAULT: i16 = 5;
const AGE_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct DeliveryLimit {
    known: Option<i16>,
    expires_at: Option<Instant>,
}

impl DeliveryLimit {
    pub(super) fn count(&self) -> i16 {
        self.known.unwrap_or(DEFAULT)
    }

    pub(super) async fn refresh(&mut self, client: &Client, group: &str) {
        let now = client.host.clock().now();
        if self.expires_at.is_some_and(|at| now < at) {
            return;
        }
        let mut found = read(client, EntityKind::Group, group.to_owned(), SETTING).await;
        let broker = client.cluster.view().brokers.keys().next().copied();
        if let Some(id) = broker.filter(|_| found.is_none()) {
            found = read(client, EntityKind::Broker, id.to_string(), BROKER_SETTING).await;
        }
        self.known = found.or(self.known);
        if self.expires_at.replace(now + AGE_MAX).is_none() && self.known.is_none() {
            tracing::warn!(
                group,
                "cannot read {SETTING}, so records are lost if it is below {DEFAULT}; grant DescribeConfigs on the group"
            );
        }
    }
}

async fn read(client: &Client, kind: EntityKind, name: String, setting: &str) -> Option<i16> {
    let results = client.aside(describe_configs(client, &Entity { kind, name }, &[setting])).await.ok()?;
    let config = results.first()?.configs.iter().find(|it| it.name.as_str() == setting)?;
    config.value.as_deref()?.parse().ok()
}
