//! Runs a function as a member of a consumer group.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::functions::stored::Entry;
use client::consumer::commit_before_joining;
use protocol::{Str, Uuid};
use tokio::sync::watch;
use wire::client::{EARLIEST, LATEST};

use super::Runner;
use super::tracks::Tracks;
use crate::function::Function;
use crate::function::pass::until_stopped;
use crate::task::source::{Source, offsets_at};
use crate::task::{TaskError, describe};

/// Where the partitions of a topic start if the group has no offset for them.
struct Starts {
    topic_id: Uuid,
    offsets: BTreeMap<i32, i64>,
}

impl Runner {
    /// Fails if a person must act before the first record, or if the last commit fails.
    pub(in crate::task) async fn run_in_group(
        mut self,
        function: Arc<Function>,
        mut stops: watch::Receiver<bool>,
    ) -> Result<(), TaskError> {
        let mut starts = None;
        let mut is_first = true;
        while let Err(error) = Box::pin(self.join(&function, &mut starts, stops.clone())).await {
            if *stops.borrow()
                || std::mem::take(&mut is_first)
                    && matches!(error, TaskError::Stopped(_))
                    && self.task.status.borrow().records == 0
            {
                return Err(error);
            }
            tokio::select! {
                biased;
                () = until_stopped(&mut stops) => break,
                _ = self.wait_after(error) => {}
            }
        }
        Ok(())
    }

    /// One membership. After an error, the next one starts at the committed offsets.
    async fn join(
        &mut self,
        function: &Arc<Function>,
        known: &mut Option<Starts>,
        stops: watch::Receiver<bool>,
    ) -> Result<(), TaskError> {
        let (topic_id, partitions) = describe(&self.task.kafka, &self.input.topic).await?;
        let starts = match known.take() {
            Some(starts) if starts.topic_id == topic_id => starts,
            // All records of a topic that was created again are new.
            Some(_) => Starts { topic_id, offsets: BTreeMap::new() },
            None => self.find_starts(topic_id, partitions).await?,
        };
        let group = Some((self.input.group.as_str(), function.is_transactional));
        let mut source =
            Source::of_tracks(&self.task.kafka, &self.task.definition, (topic_id, partitions), group);
        let result =
            Tracks::new(self, Arc::clone(function), &mut source, Some(&known.insert(starts).offsets))
                .run(stops)
                .await;
        source.close().await;
        result
    }

    /// `latest` and offsets apply only to a group that has never read the topic. Otherwise a partition without an
    /// offset was added later, and its records must not be skipped.
    async fn find_starts(&mut self, topic_id: Uuid, partitions: i32) -> Result<Starts, TaskError> {
        let kafka = &self.task.kafka;
        let group = self.input.group.as_str().into();
        let topic = Str::from(self.input.topic.as_str());
        let committed = kafka.cluster.confirmed_offsets(&group).await?;
        let missing: Vec<i32> =
            (0..partitions).filter(|it| !committed.contains_key(&(topic.clone(), *it))).collect();
        let is_new = missing.len() == partitions as usize;
        let from =
            Some(self.task.definition.from).filter(|from| is_new || *from != LATEST).unwrap_or(EARLIEST);
        let mut offsets = offsets_at(kafka, &topic, missing.into_iter(), from).await?;
        let by_offset = self.task.definition.from_offset.as_ref().filter(|_| is_new);
        if let Some(position) = by_offset {
            let ends = offsets_at(kafka, &topic, 0..partitions, LATEST).await?;
            offsets.iter_mut().for_each(|(index, at)| *at = position.between(*at, ends[index]));
        }
        if from == LATEST || by_offset.is_some() {
            let positions = offsets
                .iter()
                .map(|(index, offset)| ((topic.clone(), *index), Entry::default().with_offset(*offset)))
                .collect();
            // It fails if the group has members. Each of them then commits the start of the partitions that it gets.
            let _ = commit_before_joining(kafka, &group, topic_id, &positions).await;
        }
        Ok(Starts { topic_id, offsets })
    }
}
