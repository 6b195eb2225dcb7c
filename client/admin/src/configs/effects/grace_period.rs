//! Warns about a change that shortens the time for which deleted data stays in the bucket.

use protocol::messages::describe_configs_response::DescribeConfigsSynonym;
use protocol::messages::incremental_alter_configs_request::AlterableConfig;

use super::estimates::in_time;
use crate::client::Client;
use crate::configs::{DELETE, Entity, EntityKind, describe_configs};
use crate::error::check_about;
use crate::words::format_duration;
use crate::{AdminError, ErrorKind};

const NAME: &str = "weir.remote.deleted.retention.ms";
const DATA: &str = "deleted topics, expired segments and earlier backups";

/// Kafka's `ConfigSource`. A lower number takes precedence.
const OF_ONE_BROKER: i8 = 2;
const OF_ALL_BROKERS: i8 = 3;

/// None if no broker gets a shorter period, or if the change is invalid.
pub(super) async fn note(client: &Client, entity: &Entity, changes: &[AlterableConfig]) -> Option<String> {
    let change = changes.iter().find(|change| change.name == *NAME)?;
    let given_ms = match change.config_operation {
        DELETE => None,
        _ => Some(change.value.as_deref()?.trim().parse::<i64>().ok().filter(|ms| *ms >= 0)?),
    };
    match in_time(client, shortened_ms(client, entity, given_ms)).await {
        Ok(after_ms) => after_ms.map(|ms| {
            let time = format_duration(ms);
            format!("deletes {DATA} from the bucket after {time}, also existing ones; they cannot be restored then")
        }),
        Err(error) => {
            let why = error.full_message();
            Some(format!("may delete {DATA} from the bucket; the effect of this change is unknown: {why}"))
        }
    }
}

/// The shortest new period among the brokers whose period decreases. Only a broker itself reports its static value.
async fn shortened_ms(
    client: &Client,
    entity: &Entity,
    given_ms: Option<i64>,
) -> Result<Option<i64>, AdminError> {
    let brokers = client.metadata(Some(&[])).await?.brokers;
    let (source, names) = match entity.is_all_brokers() {
        true => (OF_ALL_BROKERS, brokers.iter().map(|broker| broker.node_id.to_string()).collect()),
        false => (OF_ONE_BROKER, vec![entity.name.clone()]),
    };
    let mut shortened = Vec::new();
    for name in names {
        let broker = Entity { kind: EntityKind::Broker, name };
        let mut result = describe_configs(client, &broker, &[NAME]).await?.pop().unwrap_or_default();
        check_about(
            &broker.to_string(),
            "cannot read the settings",
            result.error_code,
            result.error_message.as_ref(),
        )?;
        let values = result.configs.pop().unwrap_or_default().synonyms;
        let (before_ms, after_ms) = periods_ms(&values, source, given_ms).ok_or_else(|| {
            AdminError::new(
                ErrorKind::Unsupported,
                format!("{broker} does not report the value that will apply"),
            )
        })?;
        shortened.extend((after_ms < before_ms).then_some(after_ms));
    }
    Ok(shortened.into_iter().min())
}

/// The period before and after the value of `source` is replaced or deleted.
fn periods_ms(values: &[DescribeConfigsSynonym], source: i8, given_ms: Option<i64>) -> Option<(i64, i64)> {
    let all =
        values.iter().filter_map(|it| Some((it.source, it.value.as_deref()?.trim().parse::<i64>().ok()?)));
    let after = all.clone().filter(|(of, _)| *of != source).chain(given_ms.map(|ms| (source, ms)));
    Some((all.min()?.1, after.min()?.1))
}
