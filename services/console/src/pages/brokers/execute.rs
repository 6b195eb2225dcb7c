//! Executes the plan that the user has seen. Its form carries the moves, so any node can execute it.
//!
//! The controller performs the moves. A job waits for them, and then clears the throttle and elects the new leaders.

use std::time::Duration;

use admin::cluster_state::{self, ClusterState};
use admin::reassignments::log_dirs::{self, Placed};
use admin::reassignments::throttle::Throttle;
use admin::reassignments::{self, Assignment};
use admin::{AdminError, Client, Remarks, balance};
use wire::client::NamedPartition;

use crate::jobs;
use crate::prelude::*;

pub(super) const SUBJECT: &str = "replicas";
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The job ends if the controllers do not respond for this long. The moves continue.
const SILENT_MAX: Duration = Duration::from_secs(300);

/// The replicas of a partition when the plan was made, and its new replicas.
pub(super) struct Change {
    pub(super) before: Vec<i32>,
    pub(super) after: Vec<i32>,
}

struct Execution {
    state: ClusterState,
    moves: Assignment,
    placed: Vec<Placed>,
    leaving: Option<i32>,
    bytes_per_second: Option<u64>,
}

/// `orders:0:1,2:1,3` for each partition.
pub(super) fn encode(changes: &[(NamedPartition, Change)]) -> String {
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let words = changes
        .iter()
        .map(|((topic, index), c)| format!("{topic}:{index}:{}:{}", ids(&c.before), ids(&c.after)));
    words.collect::<Vec<_>>().join(" ")
}

/// Returns None if the text is invalid, or if a partition has changed since the plan was made.
fn decode(text: &str, state: &ClusterState) -> Option<Assignment> {
    let ids = |text: &str| text.split(',').map(|id| id.parse().ok()).collect::<Option<Vec<i32>>>();
    let entry = |word: &str| {
        let [topic, index, before, after] = word.split(':').collect::<Vec<_>>()[..] else { return None };
        let partition = state.partition(topic, index.parse().ok()?)?;
        (partition.target_replicas() == ids(before)?).then_some((partition.key(), ids(after)?))
    };
    text.split_whitespace().map(entry).collect()
}

/// As JSON, because the path of a directory can be any text.
pub(super) fn encode_disks(placed: &[Placed]) -> String {
    let entry =
        |it: &Placed| serde_json::json!([it.key.0.as_str(), it.key.1, it.broker, it.log_dir.as_str()]);
    placed.iter().map(entry).collect::<serde_json::Value>().to_string()
}

fn decode_disks(text: &str) -> Option<Vec<Placed>> {
    let placed = |(topic, index, broker, log_dir): (String, i32, i32, String)| Placed {
        key: (topic.into(), index),
        broker,
        log_dir: log_dir.into(),
    };
    // A node of an earlier release sends no such field.
    let entries: Vec<_> = if text.is_empty() { Vec::new() } else { serde_json::from_str(text).ok()? };
    Some(entries.into_iter().map(placed).collect())
}

pub(super) async fn start(visit: Visit) -> Outcome {
    let bytes_per_second = visit.parsed::<f64>("throttle")?.map(|megabytes| (megabytes * 1e6) as u64);
    if bytes_per_second == Some(0) {
        return Err(Problem::invalid("The limit must be greater than 0."));
    }
    let mut state = ClusterState::without_configs(visit.client(), None).await?;
    state.add_moves(visit.client()).await?;
    let outdated =
        || Problem::invalid("Nothing was moved, because partitions have changed. Open the plan again.");
    let moves = decode(visit.param("changes"), &state).ok_or_else(outdated)?;
    reassignments::refuse_down(&state, &moves).map_err(Problem::invalid)?;
    let placed = decode_disks(visit.param("disks")).ok_or_else(outdated)?;
    let shrinks = |(topic, index): &NamedPartition, new: &[i32]| {
        state.partition(topic, *index).is_some_and(|it| new.len() < it.target_replicas().len())
    };
    if let Some(((topic, _), _)) = moves.iter().find(|(key, new)| shrinks(key, new)) {
        visit.confirm(topic)?;
    }
    let execution = Execution { state, moves, placed, leaving: visit.parsed("broker")?, bytes_per_second };
    let title = match (execution.leaving, visit.param("topic")) {
        (Some(id), _) => format!("The drain of broker {id}"),
        (None, "") => "The rebalance".to_owned(),
        // Other users can see the title, so it does not name the topic.
        (None, _) => "The change of the replication factor".to_owned(),
    };
    jobs::start(&visit, SUBJECT, title, |visit| async move { execution.run(visit.client()).await })?;
    visit.redirect(visit.url("/brokers"))
}

impl Execution {
    async fn run(&self, client: &Client) -> Result<Remarks, String> {
        let throttle = Throttle::new(&self.state, &self.moves);
        let mut remarks = Remarks::default();
        if let Err(why) = self.move_replicas(client, &throttle, &mut remarks).await {
            remarks.failure(why);
        }
        // A plan that continues an interrupted one also clears the throttle of that plan.
        if self.bytes_per_second.is_some() || self.state.partitions.iter().any(|p| p.is_moving()) {
            throttle.end(client, false, &mut remarks).await;
        }
        if remarks.failures.is_empty() {
            balance::elect_leaders(client, &self.moves, &mut remarks).await;
            balance::check_drained(client, self.leaving.as_slice(), &mut remarks).await?;
        }
        Ok(remarks)
    }

    async fn move_replicas(
        &self,
        client: &Client,
        throttle: &Throttle,
        remarks: &mut Remarks,
    ) -> Result<(), String> {
        if let Some(bytes_per_second) = self.bytes_per_second {
            throttle.set(client, &self.state, bytes_per_second).await?;
        }
        log_dirs::assign(client, &self.placed).await?;
        let refused = reassignments::redirect(client, &self.state, &self.moves).await?;
        if let Some(id) = self.leaving {
            remarks.notes.extend(balance::cordon(client, id).await.err().map(String::from));
        }
        self.wait(client).await?;
        if !self.placed.is_empty() {
            remarks.notes.push(
                "Moves between the disks of a broker continue; see `weir cluster log-dirs`.".to_owned(),
            );
        }
        if let Some(why) = refused.values().next().map(AdminError::full_message) {
            return Err(format!("{} moves were rejected, for example {why}", refused.len()));
        }
        let now = reassignments::seen(client, &self.moves, &Default::default()).await?;
        let differs = |(topic, index): &NamedPartition, new: &[i32]| {
            now.partition(topic, *index).is_some_and(|p| p.replicas != new)
        };
        match self.moves.iter().filter(|(key, new)| differs(key, new)).count() {
            0 => Ok(()),
            count => Err(format!("{count} of {} moves were cancelled or replaced", self.moves.len())),
        }
    }

    async fn wait(&self, client: &Client) -> Result<(), String> {
        let clock = client.host.clock();
        let mut responded = clock.now();
        loop {
            match cluster_state::reassignments(client).await {
                Ok(running) if self.moves.iter().any(|(key, _)| running.contains_key(key)) => {
                    responded = clock.now()
                }
                Ok(_) => return Ok(()),
                Err(why) if clock.now() - responded > SILENT_MAX => return Err(why.into()),
                Err(_) => {}
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }
}
