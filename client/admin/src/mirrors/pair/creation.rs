//! Creates and ends a pair.

use std::collections::BTreeMap;

use metadata::pair::calls::{Call, Change, Creation, Failure, Report, Step};
use metadata::pair::{Pair, SAVED_TOPIC_PREFIX};
use protocol::CollectMap;

use super::progress::Progress;
use super::side::Side;
use crate::wait_limit::WaitLimit;
use crate::{AdminError, Client};

/// Unlike the target of a migration, a standby gets everything by default.
const DEFAULTS: [(&str, &str); 4] =
    [("sync.acls", "true"), ("sync.client.quotas", "true"), ("groups.exclude", ""), ("topics.exclude", "")];

/// The mirror of a new pair. Not `Debug`, because its settings contain secrets.
#[derive(Clone)]
pub struct Link {
    pub name: String,
    /// The settings of the mirror in the standby.
    pub to_primary: BTreeMap<String, String>,
    /// Those in the primary.
    pub to_standby: BTreeMap<String, String>,
}

impl Link {
    /// The request to the cluster `own`, which becomes the standby if the state of a primary is given.
    fn creation(&self, own: &Report, other: &Report, primary: Option<Pair>) -> Change {
        let given = if primary.is_some() { &self.to_primary } else { &self.to_standby };
        let defaults = DEFAULTS.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut settings: BTreeMap<String, String> = defaults.chain(given.clone()).collect_map();
        if let Some(topics) = settings.get_mut("topics") {
            // Both clusters keep the saved records, whichever topics the user selects.
            topics.push_str(&format!(",{SAVED_TOPIC_PREFIX}[0-9]+"));
        }
        let creation =
            Creation { mirror: self.name.clone(), partner: other.cluster.clone(), primary, settings };
        let step = Step::Create(creation);
        Change { cluster: own.cluster.clone(), pair_version: 0, step, only_validates: false }
    }
}

/// Returns notes. A repetition completes an interrupted creation.
pub async fn create(standby: &Client, primary: &Client, link: Link) -> Result<Vec<String>, AdminError> {
    let here = Side::own(standby);
    let there = Side::own(primary);
    let own = here.status().await?;
    let other = there.status().await.map_err(|error| error.context(|why| format!("the primary: {why}")))?;
    here.send(Change { only_validates: true, ..link.creation(&own, &other, Some(Pair::default())) }).await?;
    let founded =
        there.send(Change { only_validates: standby.is_dry_run, ..link.creation(&other, &own, None) });
    let founded = founded.await?.pair;
    if standby.is_dry_run {
        return Ok(Vec::new());
    }
    let founded = founded.ok_or(Failure::Outdated)?;
    let joined = Box::pin(join(here, link.creation(&own, &other, Some(founded.clone())), own.pair.is_none()));
    if let Err(error) = joined.await {
        if other.pair.is_none() {
            // If this fails too, the primary works as with a dead standby.
            let _ = there.send(Change::of(&founded, Step::Dissolve)).await;
        }
        return Err(error);
    }
    let mut notes =
        Vec::from_iter(own.pair.map(|_| "the pair exists already, and keeps its settings".to_owned()));
    if let Err(error) = Box::pin(await_link(there, &founded)).await {
        notes.push(format!(
            "the primary cannot reach the standby yet, so it would not learn of a fail-over: {error}. Correct its \
             link with `weir config set mirror {}` in the primary; for another CA, set ssl.truststore.certificates \
             to the text of its certificate",
            link.name
        ));
    }
    Ok(notes)
}

/// Creates the standby. A new one is removed again if its brokers cannot reach the primary.
async fn join(here: Side<'_>, creation: Change, is_new: bool) -> Result<(), AdminError> {
    let pair = here.send(creation).await?.pair.ok_or(Failure::Outdated)?;
    let linked = await_link(here, &pair).await;
    if linked.is_err() && is_new {
        here.send(Change::of(&pair, Step::Dissolve)).await?;
    }
    linked
}

async fn await_link(side: Side<'_>, pair: &Pair) -> Result<(), AdminError> {
    let deadline = WaitLimit { timeout: Some(side.client.timeout) }.deadline(side.client.host.clock().now());
    let failure = |it: &Progress| it.link_failure.as_ref().map(Failure::to_string);
    side.until(Call::Progress, pair, &deadline, failure).await.map(drop)
}

/// Ends the pair in this cluster, and in the partner if it responds. Returns notes.
pub async fn dissolve(client: &Client, name: &str) -> Result<Vec<String>, AdminError> {
    let here = Side::own(client);
    let there = Side::partner(client);
    let own = here.pair(name).await?;
    here.validate(&own, Step::Dissolve).await?;
    let change =
        |pair: &Pair| Change { only_validates: client.is_dry_run, ..Change::of(pair, Step::Dissolve) };
    let mut notes = vec!["the standby keeps its topics read-only and its deliveries paused".to_owned()];
    match there.status().await {
        Ok(report) => {
            if let Ok(other) = report.partner_of(&own) {
                there.send(change(other)).await?;
            }
        }
        Err(error) => notes.push(format!("delete the mirror in cluster {} too: {error}", own.partner)),
    }
    here.send(change(&own)).await?;
    Ok(notes)
}
