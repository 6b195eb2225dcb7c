//! Reads and changes the quotas of users, client ids, IP addresses and topics.

use std::collections::BTreeMap;

use metadata::copying::{self, QuotaChanges, Quotas};
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::describe_client_quotas_response::EntryData as DescribedQuotas;
use protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use protocol::{CollectMap, Str};

use crate::claims::QuotaEntity;
use crate::client::Client;
use crate::error::check;
use crate::{AdminError, ErrorKind};

/// Parses `name=value`.
pub fn parse_change(text: &str) -> Result<OpData, AdminError> {
    let wrong = || {
        AdminError::new(
            ErrorKind::Invalid,
            format!("invalid quota {text:?}; expected e.g. producer_byte_rate=1000000"),
        )
    };
    let (key, value) = text.split_once('=').ok_or_else(wrong)?;
    let value = crate::units::setting(key.trim(), value)?;
    let value = value.trim().parse::<f64>().ok().filter(|value| value.is_finite() && *value >= 0.0);
    Ok(OpData { key: Str::from(key.trim()), value: value.ok_or_else(wrong)?, ..Default::default() })
}

/// The change that deletes a quota.
pub fn removal(name: &str) -> OpData {
    OpData { key: Str::from(name), remove: true, ..Default::default() }
}

pub async fn alter(client: &Client, entity: Vec<EntityData>, ops: Vec<OpData>) -> Result<(), AdminError> {
    let entry = EntryData { entity, ops, ..Default::default() };
    send(client, AlterClientQuotasRequest { entries: vec![entry], ..Default::default() }).await
}

pub async fn change(client: &Client, changes: &QuotaChanges) -> Result<(), AdminError> {
    for request in copying::quota_requests(changes) {
        send(client, request).await?;
    }
    Ok(())
}

async fn send(client: &Client, request: AlterClientQuotasRequest) -> Result<(), AdminError> {
    let request = AlterClientQuotasRequest { validate_only: client.is_dry_run, ..request };
    let response = client.call_controller(&request).await?;
    for entry in &response.entries {
        check("cannot change quotas", entry.error_code, entry.error_message.as_ref())?;
    }
    Ok(())
}

pub async fn describe(client: &Client) -> Result<Vec<DescribedQuotas>, AdminError> {
    let response = client.call(&DescribeClientQuotasRequest::default()).await?;
    check("cannot list quotas", response.error_code, response.error_message.as_ref())?;
    Ok(response.entries.unwrap_or_default())
}

pub async fn all(client: &Client) -> Result<Quotas, AdminError> {
    describe(client).await.map(copying::quotas_in)
}

/// The value of each quota.
pub async fn by_entity(client: &Client) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, AdminError> {
    let read = |entry: DescribedQuotas| {
        let parts = entry
            .entity
            .iter()
            .map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)));
        (parts.collect_map(), entry.values.iter().map(|it| (it.key.to_string(), it.value)).collect_map())
    };
    Ok(describe(client).await?.into_iter().map(read).collect_map())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_a_name_and_a_number() {
        let read = parse_change(" producer_byte_rate = 1e6").expect("read");
        assert_eq!((read.key.as_str(), read.value), ("producer_byte_rate", 1e6));
        for bad in ["producer_byte_rate", "a=b", "a=-1", "a=inf"] {
            assert!(parse_change(bad).is_err(), "{bad}");
        }
    }
}
