//! The conditions under which the registry must not write.

use std::time::Duration;

use admin::each_broker;
use host::Instant;
use metadata::{ConfigResource, Image};
use protocol::messages::ListGroupsRequest;

use super::TOPIC;
use crate::{RegistryContext, RegistryError};

/// Confluent's registry and Karapace elect their writer in a group of this protocol type.
const REGISTRY_PROTOCOL: &str = "sr";
/// How long it is assumed that no other registry has started.
const RECHECK_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Obstacles {
    was_alone_at: Option<Instant>,
}

impl Obstacles {
    pub(super) async fn check(
        &mut self,
        context: &RegistryContext,
        client: &admin::Client,
        has_foreign_records: bool,
    ) -> Result<(), RegistryError> {
        if !(context.image)().configs.accepts_writes() {
            // Clients retry this error, also at their other URLs.
            return Err(RegistryError::store(
                "this cluster of a pair does not accept writes now; use the primary",
            ));
        }
        if let Some(why) = in_metadata(&(context.image)()) {
            return Err(read_only(&why));
        }
        // A registry that has never written to this topic has another one.
        let now = client.host.clock().now();
        if !has_foreign_records || self.was_alone_at.is_some_and(|then| now - then < RECHECK_AFTER) {
            return Ok(());
        }
        let states_filter = ["Stable", "PreparingRebalance", "CompletingRebalance"].map(Into::into).into();
        let listed = each_broker(client, &ListGroupsRequest { states_filter, ..Default::default() }).await;
        let responses = listed.map_err(RegistryError::store)?.received;
        let mut groups = responses.iter().flat_map(|(_, response)| &response.groups);
        if let Some(group) = groups.find(|group| group.protocol_type == *REGISTRY_PROTOCOL) {
            let id = &group.group_id;
            return Err(read_only(&format!(
                "another schema registry writes _schemas, in the group {id}; stop it first"
            )));
        }
        self.was_alone_at = Some(now);
        Ok(())
    }
}

fn read_only(why: &str) -> RegistryError {
    RegistryError::not_permitted(format!("The registry is read-only: {why}"))
}

fn in_metadata(image: &Image) -> Option<String> {
    let setting =
        |name| image.configs.value(&ConfigResource::topic(&TOPIC), name).filter(|value| !value.is_empty());
    if !image.features.has_weir_formats_2() {
        // Earlier releases would append a batch at any offset.
        Some(
            "it needs weir.version 2; run `weir cluster features set weir.version=2` after the upgrade"
                .to_owned(),
        )
    } else if let Some(mirror) = setting("weir.mirror") {
        Some(format!("the mirror {mirror} writes _schemas; use the source's registry until the cut-over"))
    } else if image.topics.by_name(&TOPIC).is_some()
        && setting("cleanup.policy").is_none_or(|policy| policy.trim() != "compact")
    {
        Some("retention could delete schemas; set cleanup.policy=compact on the topic _schemas".to_owned())
    } else {
        None
    }
}
