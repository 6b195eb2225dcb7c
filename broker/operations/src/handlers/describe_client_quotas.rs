//! DescribeClientQuotas (key 48, KIP-546): the quotas of the entities that match a filter.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::Broker;
use metadata::quotas::{CLIENT_ID, Entity, IP, Limits, TOPIC, USER};
use protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

/// The filter for one entity type.
#[derive(Clone, Debug, PartialEq)]
enum NameFilter {
    /// A name, or the default of the type.
    Exactly(Option<Str>),
    Any,
}

type Refusal = (ErrorCode, String);

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DescribeClientQuotasRequest,
) -> Reply<DescribeClientQuotasResponse> {
    let filter = match cx.allowed(Operation::DescribeConfigs, Resource::CLUSTER) {
        true => filter_of(&request),
        false => Err((ErrorCode::ClusterAuthorizationFailed, String::new())),
    };
    Reply::Now(match filter {
        Ok(filter) => {
            let quotas = &broker.metadata.current().client_quotas;
            let found = quotas.iter().filter(|(entity, _)| matches(&filter, request.strict, entity));
            let entries = Some(found.map(|(entity, limits)| to_entry(entity, limits)).collect());
            DescribeClientQuotasResponse {
                entries,
                error_message: Some(Str::default()),
                ..Default::default()
            }
        }
        Err((code, message)) => DescribeClientQuotasResponse {
            error_code: code.code(),
            error_message: Some(Str::from(message)).filter(|message| !message.is_empty()),
            entries: None,
            ..Default::default()
        },
    })
}

fn filter_of(request: &DescribeClientQuotasRequest) -> Result<BTreeMap<Str, NameFilter>, Refusal> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let mut filter = BTreeMap::new();
    for component in &request.components {
        let kind = &component.entity_type;
        if kind.is_empty() {
            return invalid("Invalid empty entity type.".to_owned());
        }
        if filter.contains_key(kind) {
            return invalid(format!("Entity type {kind} cannot appear more than once in the filter."));
        }
        if ![USER, CLIENT_ID, IP, TOPIC].contains(&kind.as_str()) {
            return Err((ErrorCode::UnsupportedVersion, format!("Unsupported entity type {kind}")));
        }
        let wanted = match (component.match_type, &component.match_) {
            (0, Some(name)) => NameFilter::Exactly(Some(name.clone())),
            (0, None) => {
                return invalid(
                    "Request specified MATCH_TYPE_EXACT, but set match string to null.".to_owned(),
                );
            }
            (1, None) => NameFilter::Exactly(None),
            (2, None) => NameFilter::Any,
            (1 | 2, Some(_)) => {
                let name =
                    if component.match_type == 1 { "MATCH_TYPE_DEFAULT" } else { "MATCH_TYPE_SPECIFIED" };
                return invalid(format!("Request specified {name}, but also specified a match string."));
            }
            (other, _) => return invalid(format!("Unknown match type {other}")),
        };
        filter.insert(kind.clone(), wanted);
    }
    if filter.contains_key(IP) && filter.len() > 1 {
        let message = "Invalid entity filter component combination. IP filter component should not be used with user or clientId \
                       filter component.";
        return invalid(message.to_owned());
    }
    Ok(filter)
}

/// A strict filter names all parts of an entity.
fn matches(filter: &BTreeMap<Str, NameFilter>, is_strict: bool, entity: &Entity) -> bool {
    let is_wanted = |(kind, wanted): (&Str, &NameFilter)| {
        entity.get(kind.as_str()).is_some_and(|name| match wanted {
            NameFilter::Exactly(wanted) => wanted == name,
            NameFilter::Any => true,
        })
    };
    filter.iter().all(is_wanted) && (!is_strict || entity.len() == filter.len())
}

fn to_entry(entity: &Entity, limits: &Limits) -> EntryData {
    let part = |(kind, name): (&Str, &Option<Str>)| EntityData {
        entity_type: kind.clone(),
        entity_name: name.clone(),
        ..Default::default()
    };
    let value =
        |(key, value): (&Str, &f64)| ValueData { key: key.clone(), value: *value, ..Default::default() };
    EntryData {
        entity: entity.iter().map(part).collect(),
        values: limits.iter().map(value).collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_finds_entities_by_name_by_default_or_by_type() {
        let entity = |parts: &[(&'static str, Option<&str>)]| -> Entity {
            parts.iter().map(|(kind, name)| (Str::from_static(kind), name.map(Str::from))).collect()
        };
        let (alice, both, of_all) = (
            entity(&[(USER, Some("alice"))]),
            entity(&[(USER, Some("alice")), (CLIENT_ID, Some("c"))]),
            entity(&[(USER, None)]),
        );
        let found = |wanted: NameFilter, is_strict| {
            let filter = BTreeMap::from([(Str::from_static(USER), wanted)]);
            [&alice, &both, &of_all].map(|entity| matches(&filter, is_strict, entity))
        };
        assert_eq!(found(NameFilter::Exactly(Some(Str::from("alice"))), false), [true, true, false]);
        assert_eq!(found(NameFilter::Exactly(Some(Str::from("alice"))), true), [true, false, false]);
        assert_eq!(found(NameFilter::Exactly(None), false), [false, false, true]);
        assert_eq!(found(NameFilter::Any, true), [true, false, true]);
    }
}
