//! Configurations: properties files with numbered revisions, of which one is applied to the cluster.

use std::collections::{BTreeMap, BTreeSet};

use protocol::text_file;
use serde::{Deserialize, Serialize};

use crate::configs::{Entity, EntityKind, SET, alterable, effects, set_or_delete};
use crate::service::{
    self, ApplyRevision, DeleteConfiguration, ListConfigurations, ReadRevision, StoreRevision,
};
use crate::{AdminError, Client, ErrorKind};

pub const FILE_BYTES_MAX: usize = 24_000;
/// A plan names at most this many topics.
pub const PLAN_TOPICS_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionId {
    pub name: String,
    pub number: i64,
}

impl std::fmt::Display for RevisionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.name, self.number)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    pub id: RevisionId,
    pub created_ms: i64,
    pub user: String,
    pub description: String,
}

/// None stands for a setting that is not set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingChange {
    pub name: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

/// One time at which a revision was applied. None stands for a cluster without a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Application {
    pub time_ms: i64,
    pub user: String,
    pub before: Option<RevisionId>,
    pub after: Option<RevisionId>,
    pub changes: Vec<SettingChange>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// By name and number.
    pub revisions: Vec<Revision>,
    /// The latest comes last.
    pub history: Vec<Application>,
}

/// What applying a revision does.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Plan {
    /// With the values that are in effect.
    pub changes: Vec<SettingChange>,
    pub notes: Vec<String>,
    /// The new values of the first topics whose rules for deleting records change, and the number of all such topics.
    pub topics: BTreeMap<String, BTreeMap<String, String>>,
    pub topic_count: usize,
    /// Differs for other changes.
    pub token: String,
}

impl Catalog {
    pub fn applied(&self) -> Option<&RevisionId> {
        self.history.last()?.after.as_ref()
    }

    /// Reads `NAME:NUMBER`, or `NAME` for the latest revision.
    pub fn find(&self, text: &str) -> Result<RevisionId, AdminError> {
        let mut ids = self.revisions.iter().map(|revision| &revision.id);
        ids.rfind(|id| id.name == text || id.to_string() == text).cloned().ok_or_else(|| {
            AdminError::new(ErrorKind::NotFound, format!("there is no revision {text:?}"))
                .with_advice("; see `weir configuration list`")
        })
    }

    /// What was applied before the last application.
    pub fn previous(&self) -> Result<Option<RevisionId>, AdminError> {
        let last = self.history.iter().rfind(|it| it.before != it.after);
        let last = last.ok_or_else(|| AdminError::new(ErrorKind::NotFound, "no revision was applied yet"))?;
        match &last.before {
            Some(id) if !self.revisions.iter().any(|it| it.id == *id && it.created_ms <= last.time_ms) => {
                Err(AdminError::new(ErrorKind::NotFound, format!("the previous revision, {id}, was deleted")))
            }
            before => Ok(before.clone()),
        }
    }
}

pub async fn catalog(client: &Client) -> Result<Catalog, AdminError> {
    service::send(client, &ListConfigurations).await
}

pub async fn file(client: &Client, id: &RevisionId) -> Result<Vec<u8>, AdminError> {
    service::send(client, &ReadRevision(id.clone())).await
}

pub fn text_of(file: &[u8]) -> String {
    text_file::decode(file).unwrap_or_else(|_| text_file::from_latin_1(file)).into_owned()
}

pub fn check_size(file: &[u8]) -> Result<(), AdminError> {
    let error =
        || AdminError::new(ErrorKind::Invalid, format!("a revision can have at most {FILE_BYTES_MAX} bytes"));
    (file.len() <= FILE_BYTES_MAX).then_some(()).ok_or_else(error)
}

/// Also creates the configuration. Returns the number of the revision, and notes.
pub async fn store(
    client: &Client,
    name: &str,
    description: &str,
    file: Vec<u8>,
) -> Result<(i64, Vec<String>), AdminError> {
    check_size(&file)?;
    service::send(client, &StoreRevision { name: name.to_owned(), description: description.to_owned(), file })
        .await
}

pub async fn delete(client: &Client, name: &str) -> Result<(), AdminError> {
    service::send(client, &DeleteConfiguration { name: name.to_owned() }).await
}

pub async fn compare(
    client: &Client,
    before: &RevisionId,
    after: &RevisionId,
) -> Result<Vec<SettingChange>, AdminError> {
    let settings = |file: Vec<u8>| -> BTreeMap<String, String> {
        let properties = protocol::properties::read(&file).unwrap_or_default();
        properties.into_iter().map(|it| (it.name, it.value.trim().to_owned())).collect()
    };
    let (before, after) = (settings(file(client, before).await?), settings(file(client, after).await?));
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let change = |name: &String| SettingChange {
        name: name.clone(),
        before: before.get(name).cloned(),
        after: after.get(name).cloned(),
    };
    Ok(names.into_iter().map(change).filter(|it| it.before != it.after).collect())
}

/// Changes nothing. The notes include the records that would be deleted. None plans the removal of the applied revision.
pub async fn plan(client: &Client, revision: Option<&RevisionId>) -> Result<Plan, AdminError> {
    let mut plan = service::send(client, &ApplyRevision { revision: revision.cloned(), token: None }).await?;
    let change = |it: &SettingChange| set_or_delete(&it.name, it.after.as_deref());
    let mut parts =
        vec![(EntityKind::Broker, "default", plan.changes.iter().map(change).collect::<Vec<_>>())];
    for (topic, values) in &plan.topics {
        parts.push((
            EntityKind::Topic,
            topic,
            values.iter().map(|(name, value)| alterable(name, SET, Some(value))).collect(),
        ));
    }
    for (kind, name, changes) in parts {
        let entity = Entity { kind, name: name.to_owned() };
        for note in Box::pin(effects::of_change(client, &entity, &changes)).await {
            plan.notes.push(if kind == EntityKind::Topic { format!("{entity}: {note}") } else { note });
        }
    }
    if let others @ 1.. = plan.topic_count.saturating_sub(plan.topics.len()) {
        plan.notes.push(format!("may delete records in {others} further topics, which were not examined"));
    }
    Ok(plan)
}

/// Fails if the plan with this token is no longer current.
pub async fn apply(client: &Client, revision: Option<&RevisionId>, token: &str) -> Result<Plan, AdminError> {
    service::send(client, &ApplyRevision { revision: revision.cloned(), token: Some(token.to_owned()) }).await
}
