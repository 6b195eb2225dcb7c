//! The cut-over turns mirrored topics into ordinary, writable topics.
//!
//! ```text
//! fenced     with --deny-writes: the source denies writes                   fence.rs
//! still      the end offsets of the source stop changing                    not with forward.produce=true
//! copied     records and group offsets have caught up
//! held       with both options: local producers wait, then the source is fenced
//! frozen     brokers copy the rest and stop; the command checks the source  producers wait from here ...
//! ended      brokers abort open transactions, if there are any
//! released   one request detaches all topics from the mirror                ... to here
//! ```
//!
//! The source stays authoritative until the checks have passed. Markers are written only afterwards, because a copy
//! with its own markers cannot follow the source any more. The command can be repeated after any failure. It changes
//! the source only with --deny-writes.

use std::collections::BTreeSet;
use std::time::Duration;

use host::Instant;
use metadata::Mirror;
use metadata::mirrors::{END_FROZEN, TOPIC_END, TOPIC_MIRROR};
use protocol::{ApiKey, ErrorCode, Str};
use wire::client::NamedPartition;

use super::comparison::{self, Scope, Sides};
use super::groups::{self, ComparedGroups};
use super::transactions::{self, Producers};
use super::{
    Ends, all_known, fence, known, last_records, loss, lost_markers, mirror, offsets, set_topics, source,
    topic_changes,
};
use crate::client::Client;
use crate::configs::{self, EntityKind};
use crate::permissions::{self, Operation};
use crate::wait_limit::{Deadline, WaitLimit};
use crate::{AdminError, ErrorKind};

/// Limits how long producers are blocked while brokers apply the change.
const HELD_WITHIN: Duration = Duration::from_secs(30);
const STILL_SECONDS: u64 = 5;
/// Writes that were in flight when the source was fenced complete within this time.
const STILL_FENCED_SECONDS: u64 = 1;
/// Transactional producers that still write after this many rounds of `settle` make the cutover fail.
const SETTLE_ROUNDS_MAX: usize = 3;

/// The options of `weir mirror cutover`.
#[derive(Default)]
pub struct Options {
    /// The name of the mirror.
    pub name: String,
    /// None if the source cluster is lost.
    pub source: Option<Client>,
    /// Empty for all topics of the mirror.
    pub topics: Vec<String>,
    pub deny_writes: bool,
    pub still_seconds: Option<u64>,
    pub without_groups: bool,
    /// Cut over even if a difference of the clusters puts records, durability or access at risk.
    pub accepts_differences: bool,
}

pub struct Outcome {
    /// How long local producers were blocked.
    pub waited_ms: u64,
    pub topics: BTreeSet<Str>,
    pub ends: Ends,
    pub notes: Vec<String>,
}

/// Topics that are cut over together.
struct Cutover<'a> {
    client: &'a Client,
    options: &'a Options,
    deadline: Deadline,
    /// None if the source cluster is lost.
    source: Option<(Client, Mirror)>,
    partitions: Vec<NamedPartition>,
    topics: BTreeSet<Str>,
    /// The state that the copied group offsets belong to. None if it is unknown.
    producers: Option<Producers>,
    /// The topics that get a fence. Their operator has not denied writes at the source.
    fenced: BTreeSet<Str>,
    /// Whether the mirror has no other copies.
    is_all: bool,
    notes: Vec<String>,
}

pub async fn run(client: &Client, wait_limit: WaitLimit, options: Options) -> Result<Outcome, AdminError> {
    // A wrong address fails here. Afterwards, the cut-over waits for brokers that restart.
    client.metadata(Some(&[])).await?;
    let client = &client.reconnecting();
    super::pair::check_ordinary(client, &options.name).await?;
    let options = Options { source: options.source.as_ref().map(Client::reconnecting), ..options };
    let clock = client.host.clock();
    let mut cutover = Cutover::new(client, &options, wait_limit.deadline(clock.now())).await?;
    let is_decided = !client.is_dry_run && cutover.is_decided().await?;
    if !is_decided {
        let compared = Box::pin(cutover.compare()).await;
        compared.map_err(|error| error.context(|why| format!("nothing was cut over: {why}")))?;
    }
    if client.is_dry_run {
        return cutover.preview().await;
    }
    let checked = if is_decided { Ok(clock.now()) } else { cutover.stop_copying().await };
    let begun = match checked {
        Ok(begun) => begun,
        Err(error) => {
            let error = error.context(|why| format!("nothing was cut over, and mirroring continues: {why}"));
            return Err(match cutover.undo().await {
                Ok(()) => error,
                Err(undo) => {
                    error.followed_by("; run the command again, because the cleanup failed: ", &undo)
                }
            });
        }
    };
    let unfinished = |why: &str| {
        format!("the cut-over is not finished, and mirroring has stopped; run the command again: {why}")
    };
    let ends = cutover.end_transactions().await.map_err(|error| error.context(unfinished))?;
    set_topics(client, &cutover.topics, &[(TOPIC_MIRROR, None), (TOPIC_END, None)]).await?;
    let waited_ms = u64::try_from((clock.now() - begun).as_millis()).unwrap_or(u64::MAX);
    if options.source.is_none() {
        cutover.notes.push(loss::leave_source(client, &options.name, &cutover.topics, cutover.is_all).await);
    }
    cutover
        .notes
        .push("these topics are now writable in this cluster: switch their clients to it".to_owned());
    Ok(Outcome { waited_ms, topics: cutover.topics, ends, notes: cutover.notes })
}

impl<'a> Cutover<'a> {
    /// Finds the mirrored partitions and checks that no topic or partition of the source is missing.
    async fn new(
        client: &'a Client,
        options: &'a Options,
        deadline: Deadline,
    ) -> Result<Cutover<'a>, AdminError> {
        let (mut source, mut notes) = (None, Vec::new());
        let known = match &options.source {
            None => all_known(client, &deadline).await?,
            Some(cluster) => {
                let mirror = mirror(client, &options.name).await?;
                let (known, not_copied) =
                    source::compare(client, cluster, &mirror, &options.topics, &deadline).await?;
                // Topics that are not mirrored fail below with a more specific error.
                if let (Some(why), Ok(_)) =
                    (not_copied.missing.first(), known.partitions(&options.name, &options.topics))
                {
                    let name = &options.name;
                    let advice = format!(
                        ". See `weir mirror describe {name}` for the cause, or use --topic to cut over individual topics"
                    );
                    let error = AdminError::new(ErrorKind::Conflict, format!("nothing was cut over: {why}"));
                    return Err(error.about(format!("mirror {name}")).with_advice(&advice));
                }
                notes = not_copied.clashes;
                source = Some((cluster.clone(), mirror));
                known
            }
        };
        let partitions = known.partitions(&options.name, &options.topics)?;
        let topics: BTreeSet<Str> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
        let fenced = match source.as_ref().filter(|_| options.deny_writes) {
            Some((source, _)) => &topics - &fence::find(client, source).await?.by_operator,
            None => BTreeSet::new(),
        };
        if source.is_none() {
            notes =
                loss::of_partitions(client, &known, &options.name, &partitions, loss::Uncopied::new()).await;
        }
        let is_all = known.partitions(&options.name, &[])? == partitions;
        Ok(Cutover {
            client,
            is_all,
            options,
            deadline,
            source,
            partitions,
            topics,
            producers: None,
            fenced,
            notes,
        })
    }

    /// Fails if clients would lose something by the move. The cut-over waits for the groups later.
    async fn compare(&mut self) -> Result<(), AdminError> {
        let Some((source, mirror)) = &self.source else { return Ok(()) };
        self.check_topics(source).await?;
        match last_records::differences(self.client, source, &self.partitions).await {
            Ok(None) => {}
            Ok(Some((topic, why))) => return Err(cannot_catch_up(&topic, why)),
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                self.notes
                    .push("no records were compared, because the user may not read the topics".to_owned());
            }
            Err(error) => return Err(error),
        }
        let scope = Scope { topics: &self.topics, has_contents: true, groups: None };
        let found = comparison::of_copies(self.client, source, scope, Some(mirror)).await?;
        let risks = found.failures(Sides::MIRROR);
        if !risks.is_empty() && !self.options.accepts_differences {
            let advice = format!("; {}", comparison::remedy(&found, Some(mirror)));
            return Err(AdminError::new(ErrorKind::Conflict, risks.join("; ")).with_advice(&advice));
        }
        self.notes.extend(risks);
        self.notes.extend(found.notes(Sides::MIRROR));
        Ok(())
    }

    /// Fails if the source no longer has the topic of a copy, which then cannot catch up.
    async fn check_topics(&self, source: &Client) -> Result<(), AdminError> {
        let recreated = source::recreated(self.client, &source.metadata(None).await?.topics).await?;
        let unknown = source::remove_unknown(source, &mut self.partitions.clone()).await?;
        let (topic, why) = match (recreated.intersection(&self.topics).next(), unknown.first_key_value()) {
            (Some(topic), _) => (topic, format!("topic {topic} was deleted and created again at the source")),
            (None, Some((topic, why))) => (topic, format!("topic {topic}: {why}")),
            (None, None) => return Ok(()),
        };
        Err(cannot_catch_up(topic, why))
    }

    /// The result of a dry run, which waits for nothing.
    async fn preview(mut self) -> Result<Outcome, AdminError> {
        for topic in &self.topics {
            permissions::check_topic(self.client, topic, Operation::AlterConfigs).await?;
        }
        let ends = offsets(self.client, &self.partitions).await?;
        if let Some((source, _)) = &self.source {
            let copies = known(self.client).await?.copies;
            let mut own = self.partitions.iter().filter_map(|key| copies.get_key_value(key));
            if let Some(((topic, index), copy)) = own.find(|(_, copy)| *copy.state == *"diverged") {
                let why = format!("{topic}-{index} is not copied any more: {}", copy.obstacle);
                return Err(cannot_catch_up(topic, why));
            }
            let there = offsets(source, &self.partitions).await?;
            let left = there.iter().map(|(key, end)| (end - ends[key]).max(0)).fold(0, i64::saturating_add);
            self.notes.push(format!("the source has {left} record(s) that are not copied yet"));
            let now = self.deadline.at_most(Duration::ZERO, self.client.host.clock().now());
            let ComparedGroups { notes, obstacles } = self.await_groups(&now, Duration::ZERO).await?;
            self.notes.extend(notes);
            self.notes.extend(obstacles.iter().map(|why| format!("the cut-over would wait, because {why}")));
        }
        Ok(Outcome { waited_ms: 0, topics: self.topics, ends, notes: self.notes })
    }

    /// Whether an earlier run has passed all checks and failed afterwards.
    async fn is_decided(&self) -> Result<bool, AdminError> {
        for topic in &self.topics {
            let set = configs::set_values(self.client, EntityKind::Topic, topic).await?;
            if set.get(TOPIC_END).and_then(Option::as_deref) != Some("now") {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Performs the steps that can be undone. Returns the time from which local producers are blocked.
    async fn stop_copying(&mut self) -> Result<Instant, AdminError> {
        let can_freeze = self.can_freeze().await?;
        let begun = self.prepare().await?;
        match (can_freeze, self.source.is_some()) {
            (true, true) => self.set_end("freezing", "frozen").await?,
            (true, false) => self.set_end(END_FROZEN, "frozen").await?,
            (false, true) => self.set_end("complete", "ended").await?,
            (false, false) => self.set_end("now", "ended").await?,
        }
        // In this order: a commit that has completed before the first check has moved an end offset.
        if can_freeze {
            self.check_transactions().await?;
        }
        self.check_complete().await?;
        Ok(begun)
    }

    /// Releases without transactions cannot freeze a copy. Their brokers abort its open transactions immediately, and
    /// their controllers reject the setting.
    async fn can_freeze(&self) -> Result<bool, AdminError> {
        if !transactions::supports(self.client, ApiKey::EndTxn).await? {
            return Ok(false);
        }
        let mut request = topic_changes(&self.topics, &[(TOPIC_END, Some("freezing"))]);
        request.validate_only = true;
        let response = self.client.cluster.call_any(&request, true).await?;
        Ok(response.responses.iter().all(|topic| topic.error_code != ErrorCode::InvalidConfig.code()))
    }

    async fn set_end(&self, end: &str, state: &str) -> Result<(), AdminError> {
        set_topics(self.client, &self.topics, &[(TOPIC_END, Some(end))]).await?;
        reached(self.client, &self.partitions, state, &self.deadline).await
    }

    /// Waits until the mirror has caught up, and fences the source. Returns the time from which local producers are
    /// blocked.
    async fn prepare(&mut self) -> Result<Instant, AdminError> {
        let clock = self.client.host.clock();
        let Some((source, mirror)) = &self.source else { return Ok(clock.now()) };
        let usual = if self.options.deny_writes { STILL_FENCED_SECONDS } else { STILL_SECONDS };
        let seconds = Duration::from_secs(self.options.still_seconds.unwrap_or(usual));
        if self.options.deny_writes && !mirror.forwards_produce {
            // A second run recognizes the fence by this value.
            set_topics(self.client, &self.topics, &[(TOPIC_END, Some("waiting"))]).await?;
            fence::put_up(source, &self.fenced).await?;
        }
        let ends = match mirror.forwards_produce {
            true => offsets(source, &self.partitions).await?,
            false => still(source, &self.partitions, seconds, &self.deadline).await?,
        };
        copied(self.client, &ends, &self.deadline).await?;
        let mut notes = Vec::new();
        let is_fenced = self.options.deny_writes && !mirror.forwards_produce;
        let mut producers = self.settle(source, is_fenced, &mut notes).await?;
        // The cut-over continues if that wait ends without a reset, and needs time for its other steps.
        let reset_wait = self.deadline.remaining(clock.now()) / 2;
        notes.extend(self.await_groups(&self.deadline, reset_wait).await?.into_notes()?);
        let begun = clock.now();
        if self.options.deny_writes && mirror.forwards_produce {
            // Hold local producers first, because the fence would also deny their forwarded records.
            set_topics(self.client, &self.topics, &[(TOPIC_END, Some("waiting"))]).await?;
            reached(
                self.client,
                &self.partitions,
                "held",
                &WaitLimit { timeout: Some(HELD_WITHIN) }.deadline(begun),
            )
            .await?;
            fence::put_up(source, &self.fenced).await?;
            clock.sleep(seconds).await;
            let before = std::mem::replace(&mut producers, self.settle(source, true, &mut notes).await?);
            let has_changed = producers
                .as_ref()
                .zip(before)
                .is_some_and(|(now, before)| !now.written_since(&before).is_empty());
            if has_changed {
                self.await_groups(&self.deadline, Duration::ZERO).await?.into_notes()?;
            }
        }
        self.producers = producers;
        self.notes.extend(notes);
        Ok(begun)
    }

    async fn await_groups(
        &self,
        deadline: &Deadline,
        reset_wait: Duration,
    ) -> Result<ComparedGroups, AdminError> {
        match self.source.as_ref().filter(|_| !self.options.without_groups) {
            Some((source, mirror)) => {
                groups::await_copied(self.client, source, mirror, &self.topics, deadline, reset_wait).await
            }
            None => Ok(ComparedGroups::default()),
        }
    }

    /// Waits until the source has completed the transactions that are ending, and their markers are copied. The ACL of
    /// a fenced source does not prevent a commit, so its open transactions are aborted first.
    async fn settle(
        &self,
        source: &Client,
        is_fenced: bool,
        notes: &mut Vec<String>,
    ) -> Result<Option<Producers>, AdminError> {
        let mut settled = Producers::default();
        for round in 0..SETTLE_ROUNDS_MAX {
            let Some(producers) = Producers::read(self.client, &self.partitions).await? else {
                return Ok(None);
            };
            if producers.written_since(&settled).is_empty() {
                break;
            }
            if is_fenced && round == 0 {
                notes.extend(producers.abort_open(source).await?);
            }
            producers.await_markers(source, &self.deadline).await?;
            copied(self.client, &offsets(source, &self.partitions).await?, &self.deadline).await?;
            settled = producers;
        }
        Ok(Some(settled))
    }

    /// Checks that the frozen copies match the copied group offsets, and that their open transactions may be aborted.
    async fn check_transactions(&mut self) -> Result<(), AdminError> {
        let before =
            std::mem::replace(&mut self.producers, Producers::read(self.client, &self.partitions).await?);
        let Some(producers) = &self.producers else {
            let note =
                "transactions were not checked, because the user may not read the topics in this cluster";
            self.notes.push(note.to_owned());
            return Ok(());
        };
        let Some(((source, _), before)) = self.source.as_ref().zip(before) else { return Ok(()) };
        if let Some(why) = still_written(&producers.written_since(&before)) {
            return Err(AdminError::new(ErrorKind::Conflict, why));
        }
        let names = producers.check_undecided(source).await?;
        if !names.is_empty() {
            self.notes.push(format!(
                "open transactions were aborted in this cluster, and their producers must not commit them at the source: {}",
                transactions::some_of(names)
            ));
        }
        Ok(())
    }

    /// Ends the open transactions, which cannot be undone. Returns the end offsets.
    async fn end_transactions(&mut self) -> Result<Ends, AdminError> {
        if let (None, Some(producers)) = (&self.source, &self.producers) {
            let ends = offsets(self.client, &self.partitions).await?;
            self.notes.extend(lost_markers::complete(self.client, producers, &ends).await?);
        }
        if self.producers.as_ref().is_none_or(|producers| producers.open().next().is_some()) {
            self.set_end("now", "ended").await?;
        }
        offsets(self.client, &self.partitions).await
    }

    /// Checks for records, partitions or topics that the source got at the last moment.
    async fn check_complete(&self) -> Result<(), AdminError> {
        let Some((source, mirror)) = &self.source else { return Ok(()) };
        let ends = offsets(self.client, &self.partitions).await?;
        if let Some(why) = left_behind(&ends, &offsets(source, &self.partitions).await?) {
            return Err(AdminError::new(ErrorKind::Conflict, why));
        }
        self.check_topics(source).await?;
        let there = source.metadata(None).await?.topics;
        let count = |topic: &Str| self.partitions.iter().filter(|(of, _)| of == topic).count();
        let is_larger = |topic: &&protocol::messages::metadata_response::MetadataResponseTopic| {
            let name = topic.name.as_ref().filter(|name| self.topics.contains(*name));
            source::is_wanted(mirror, topic) && name.is_some_and(|name| topic.partitions.len() > count(name))
        };
        match there.iter().find(is_larger) {
            Some(topic) => {
                let name = topic.name.as_deref().unwrap_or_default();
                Err(AdminError::new(
                    ErrorKind::Conflict,
                    format!("partitions were added to topic {name} at the source: run the command again"),
                )
                .about(format!("topic {name}")))
            }
            None => Ok(()),
        }
    }

    /// Removes the fence first, because forwarding of produce requests to the source resumes afterwards.
    async fn undo(&self) -> Result<(), AdminError> {
        if let (true, Some((source, _))) = (self.options.deny_writes, &self.source) {
            fence::take_away(self.client, source, &self.fenced).await?;
            // Wait for the ACL change to reach all source brokers.
            self.client.host.clock().sleep(Duration::from_secs(STILL_FENCED_SECONDS)).await;
        }
        set_topics(self.client, &self.topics, &[(TOPIC_END, None)]).await
    }
}

/// The error for a copy that cannot continue the log of its source.
fn cannot_catch_up(topic: &Str, why: String) -> AdminError {
    let advice = format!(
        "; delete the copy and the offsets of its groups, or keep it with --source-is-lost --topic {topic} in place of \
         --from, and check these offsets. If the source has the topic, on.divergence=restart copies it again"
    );
    AdminError::new(ErrorKind::Conflict, why).about(format!("topic {topic}")).with_advice(&advice)
}

/// An error message for topics that have more records at the source than in this cluster.
fn left_behind(here: &Ends, there: &Ends) -> Option<String> {
    let more = there.iter().filter(|(key, end)| here.get(*key).is_none_or(|here| here < end));
    still_written(&more.map(|((topic, _), _)| topic).collect())
}

/// An error message for topics whose end offsets have changed.
pub fn moved(before: &Ends, now: &Ends) -> Option<String> {
    let moved = before.iter().filter(|(key, end)| now.get(*key) != Some(*end));
    still_written(&moved.map(|((topic, _), _)| topic).collect())
}

fn still_written(topics: &BTreeSet<&Str>) -> Option<String> {
    let names: Vec<&str> = topics.iter().take(5).map(|topic| topic.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "{} topics still receive writes at the source ({}): stop their producers",
            topics.len(),
            names.join(", ")
        )
    })
}

/// Waits until writes at the source have stopped.
async fn still(
    source: &Client,
    partitions: &[NamedPartition],
    still: Duration,
    deadline: &Deadline,
) -> Result<Ends, AdminError> {
    let clock = source.host.clock();
    let mut before = offsets(source, partitions).await?;
    loop {
        clock.sleep(still).await;
        let now = offsets(source, partitions).await?;
        let Some(why) = moved(&before, &now) else { return Ok(now) };
        before = now;
        if !deadline.pause(clock, Duration::ZERO).await {
            return Err(AdminError::new(ErrorKind::Conflict, why));
        }
    }
}

/// Waits until the mirrored partitions have reached `ends`.
async fn copied(client: &Client, ends: &Ends, deadline: &Deadline) -> Result<(), AdminError> {
    let partitions: Vec<NamedPartition> = ends.keys().cloned().collect();
    let clock = client.host.clock();
    loop {
        let begun = clock.now();
        let own = offsets(client, &partitions).await?;
        let behind = ends.iter().find(|(key, end)| own.get(*key).is_none_or(|own| own < *end));
        let Some(((topic, partition), end)) = behind else { return Ok(()) };
        if !deadline.pause(clock, clock.now() - begun).await {
            let message = format!("{topic}-{partition} is not copied up to offset {end} yet");
            return Err(AdminError::new(ErrorKind::TimedOut, message)
                .about(format!("{topic}-{partition}"))
                .with_advice("; see `weir mirror describe` for the cause"));
        }
    }
}

/// Waits until all partitions report `state`.
async fn reached(
    client: &Client,
    partitions: &[NamedPartition],
    state: &str,
    deadline: &Deadline,
) -> Result<(), AdminError> {
    let clock = client.host.clock();
    loop {
        let begun = clock.now();
        let known = known(client).await?;
        let is_there =
            |key: &&NamedPartition| known.copies.get(*key).is_some_and(|copy| *copy.state == *state);
        let Some(open) = partitions.iter().find(|key| !is_there(key)) else { return Ok(()) };
        if !deadline.pause(clock, clock.now() - begun).await {
            let obstacle = known.copies.get(open).map_or("", |copy| copy.obstacle.as_str());
            let why = if obstacle.is_empty() {
                "check whether the mirror is paused or the leader is down, or raise --timeout"
            } else {
                obstacle
            };
            let partition = format!("{}-{}", open.0, open.1);
            let message = format!("timed out waiting for mirroring of {partition} to stop: {why}");
            return Err(AdminError::new(ErrorKind::TimedOut, message).about(partition));
        }
    }
}
