//! Lets a topic and its model continue in another cluster: in the copy of a mirror or a restore, or in a promoted standby.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use host::Mutex;
use protocol::Uuid;
use tokio::sync::OwnedMutexGuard;

use super::model::{Contents, Record};
use super::{Site, Topic};
use crate::sim::client::Client;
use crate::sim::connections::Endpoints;
use crate::sim::tiered::requests::Read;

/// The keys of the saved records of a pair, by topic id, partition and offset.
pub type Saved = BTreeMap<(Uuid, i32, i64), Vec<String>>;

impl Topic {
    /// Adds the other cluster of a pair, which has the same topic ids.
    pub fn with_partner(mut self, endpoints: Endpoints, client: &Client) -> Topic {
        self.sites.push(Site { endpoints, client: client.clone() });
        self
    }

    /// Points the bootstrap name to a cluster. Writers stay with their leaders until a request fails.
    pub fn switch_to(&self, site: usize) {
        self.site.store(site, Ordering::Relaxed);
    }

    /// Waits for the end of the present operation. No other one begins while the result exists.
    pub async fn pause_operations(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.turn).lock_owned().await
    }

    /// The copy of this topic, with its own model. The writers must have ended.
    pub async fn copy(&self, name: &'static str, endpoints: Endpoints, client: &Client) -> Topic {
        let id = loop {
            match client.topic(name).await.filter(|found| found.error_code == 0) {
                Some(found) => break found.topic_id,
                None => client.pause_up_to(300).await,
            }
        };
        let model = Arc::new(Mutex::new(self.model.lock().of_copy(id)));
        let sites = vec![Site { endpoints, client: client.clone() }];
        Topic { name, sites, site: Arc::default(), model, ..self.clone() }
    }

    /// A mirror keeps the records that the retention of its source might have deleted.
    pub fn allow_deleted_records(&self) {
        self.model.lock().doubt_deletions();
    }

    /// Continues with what a promoted standby has. The operations must be paused, and no client has written there yet.
    pub async fn fail_over(&self, site: usize) {
        self.model.lock().lose_site(self.site.load(Ordering::Relaxed));
        let there = Topic { site: Arc::new(site.into()), ..self.connect() };
        let found = loop {
            match there.read_leaders().await {
                Some(found) => break found,
                None => there.client().pause_up_to(300).await,
            }
        };
        self.model.lock().continue_with(found.as_ref());
        self.switch_to(site);
        if found.is_none() {
            self.create(&[]).await;
        }
    }

    /// None after a failure, and Some(None) if the topic does not exist.
    pub(super) async fn read_leaders(&self) -> Option<Option<(Uuid, Vec<Contents>)>> {
        let topic = self.client().topic(self.name).await?;
        if topic.error_code == protocol::ErrorCode::UnknownTopicOrPartition.code() {
            return Some(None);
        }
        let mut all = Vec::new();
        for partition in &topic.partitions {
            self.client().node(partition.leader_id)?;
            let read = Read { is_committed: true, ..Read::at(topic.topic_id, partition.partition_index, 0) };
            all.push(self.read(partition.leader_id, read).await.ok()?.0);
        }
        (topic.error_code == 0).then_some(Some((topic.topic_id, all)))
    }

    /// After a rejoin: returns how many acknowledged records it has saved, or the first one that it has lost.
    pub fn check_saved(&self, saved: &Saved) -> Result<usize, String> {
        let is_saved = |place: (Uuid, i32, i64), record: &Record| {
            saved.get(&place).is_some_and(|keys| keys.contains(&record.key))
        };
        self.model.lock().check_uncopied(is_saved).map_err(|fault| format!("{fault} ({})", self.name))
    }
}
