//! Compares and stores deliveries. None is ever deleted, reset or resumed.

use std::time::Duration;

use admin::claims::Object;
use admin::deliveries::operations::{self, Change};
use admin::{AdminError, Client, ErrorKind};
use protocol::CollectMap;

use super::Differences;
use crate::cluster_file::{ClusterFile, Declared, Fault};
use crate::commands::delivery::settings::as_changes;

/// The time for a new topic or ACL to reach the broker that tests a delivery.
const PROPAGATION_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct DeliveryChanges(Vec<Pending>);

struct Pending {
    name: String,
    line: usize,
    /// The line of each setting.
    lines: Vec<(String, usize)>,
    change: Change,
    force: bool,
}

impl DeliveryChanges {
    pub(super) async fn new(
        client: &Client,
        file: &ClusterFile,
        found: &mut Differences,
    ) -> Result<DeliveryChanges, Fault> {
        let mut changes = DeliveryChanges::default();
        let present =
            if file.deliveries.is_empty() { Vec::new() } else { admin::deliveries::list(client).await? };
        for (name, Declared { line, value: delivery }) in &file.deliveries {
            let mut values =
                delivery.settings.iter().map(|(name, it)| (name.clone(), it.value.clone())).collect_map();
            for (name, secret) in &delivery.secrets {
                values.insert(name.clone(), secret.read(&client.host).await?);
            }
            let settings =
                as_changes(values, client.host.clock().wall_ms()).map_err(|why| Fault::at(*line, why))?;
            let object = Object::Delivery(name.clone());
            if let Some(present) = present.iter().find(|it| it.name == *name) {
                let names = operations::differences(client, present, &settings)
                    .await
                    .map_err(|it| Fault::at(*line, it))?;
                if names.is_empty() {
                    continue;
                }
                found.add("change", &object, names.join(", "));
            } else {
                found.add("create", &object, "");
            }
            let lines = delivery.settings.iter().map(|(name, it)| (name.clone(), it.line)).collect();
            let change = Change::Apply(settings);
            changes.0.push(Pending { name: name.clone(), line: *line, lines, change, force: delivery.force });
        }
        Ok(changes)
    }

    /// Fails for wrong settings, and returns the other failures. With `needs_others`, the file also creates topics or
    /// ACLs, without which the test of a destination says nothing.
    pub(super) async fn carry_out(&self, client: &Client, needs_others: bool) -> Result<Vec<String>, Fault> {
        if needs_others && !client.is_dry_run && !self.0.is_empty() {
            client.host.clock().sleep(PROPAGATION_WAIT).await;
        }
        let mut failures = Vec::new();
        for pending in &self.0 {
            let Pending { name, change, force, .. } = pending;
            let why =
                match Box::pin(operations::change(client, name, change, *force || client.is_dry_run)).await {
                    Ok(stored) => stored.destination_error.filter(|_| !force && !needs_others),
                    Err(error) if client.is_dry_run && is_of_settings(&error) => {
                        return Err(pending.fault(&error));
                    }
                    Err(error) => Some(error.to_string()),
                };
            failures.extend(
                why.map(|why| format!("delivery {name} in line {} is not stored: {why}", pending.line)),
            );
        }
        Ok(failures)
    }
}

fn is_of_settings(error: &AdminError) -> bool {
    matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Conflict | ErrorKind::Forbidden)
}

impl Pending {
    /// It has the line of the longest setting that the error names.
    fn fault(&self, error: &AdminError) -> Fault {
        let why = error.to_string();
        let named = self
            .lines
            .iter()
            .filter(|(name, _)| why.split([' ', ',', ':', ';', '"']).any(|word| word == name));
        let line = named.max_by_key(|(name, _)| name.len()).map_or(self.line, |(_, line)| *line);
        Fault::at(line, format!("delivery {}: {why}", self.name))
    }
}
