//! The target assignment: the tasks that each member should have at the group epoch.

use std::collections::BTreeMap;

use metadata::Image;
use protocol::messages::{GroupValue, StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMetadataValue};
use protocol::{CollectMap, Str};

use super::assignor::{Claim, Process, Task, Thread, assign};
use super::records::target_value;
use super::topology::inputs;
use super::{Key, Member, Role, StreamsGroup, StreamsSettings, TaskId, Tasks, Topology};
use crate::groups::timing::Timing;
use crate::groups::turn::Turn;

/// The shortest time between two assignments, for each full thousand of members and tasks. A large group therefore
/// takes a bounded share of its shard's time, whatever its `streams.assignment.interval.ms` is.
const INTERVAL_MS_PER_THOUSAND: usize = 50;

/// The members of one process.
type Threads<'a> = Vec<(&'a Str, &'a Member)>;

impl StreamsGroup {
    pub(super) fn needs_target(&self) -> bool {
        self.metadata.epoch > self.target_epoch
    }

    pub(super) fn target_role(&self, member: &Str, task: &TaskId) -> Option<Role> {
        self.target.get(member)?.get(task).copied()
    }

    pub(super) fn may_assign(&self, turn: &Turn<'_>, settings: &StreamsSettings) -> bool {
        let shortest_ms = (self.members.len() + self.layout.task_total) / 1_000 * INTERVAL_MS_PER_THOUSAND;
        let assignment_interval_ms = settings.timing.assignment_interval_ms.max(shortest_ms as i32);
        let timing = Timing { assignment_interval_ms, ..settings.timing };
        !self.is_in_initial_delay && !timing.delays_assignment(turn.now, self.target_timestamp_ms)
    }

    /// Whether the next assignment can end a warm-up of the member.
    pub(super) fn has_finished_warmup(&self, id: &Str, settings: &StreamsSettings) -> bool {
        let progress = &self.members[id].progress;
        let mut running = progress.warmups().filter(|task| self.target_role(id, task) == Some(Role::Warmup));
        running.any(|task| {
            settings.replicas.warmups_max == 0 || progress.is_caught_up(task, settings.acceptable_lag)
        })
    }

    /// Increments the group epoch if members, topics or settings have changed, and assigns the tasks if that is due.
    pub(super) fn update_target(&mut self, turn: &mut Turn<'_>, have_members_changed: bool) {
        self.follow_topics(turn);
        let (Some(topology), Some(metadata_hash)) = (self.topology.clone(), self.layout_hash) else { return };
        let settings = self.settings(turn);
        let validated_topology_epoch = if self.layout.is_ready() { topology.epoch } else { -1 };
        if have_members_changed
            || self.metadata.metadata_hash != metadata_hash
            || self.metadata.validated_topology_epoch != validated_topology_epoch
            || self.metadata.last_assignment_configs.as_ref() != Some(&settings.assignment_configs)
        {
            let metadata = StreamsGroupMetadataValue {
                metadata_hash,
                validated_topology_epoch,
                last_assignment_configs: Some(settings.assignment_configs.clone()),
                ..self.metadata.clone()
            };
            self.bump_epoch(turn, metadata);
        }
        if self.needs_target() && self.may_assign(turn, &settings) {
            for (id, tasks) in self.compute_target(turn, &topology, &settings) {
                if self.target.get(&id) != Some(&tasks) {
                    self.write(turn, Key::Target(&id), Some(target_value(&tasks)));
                }
            }
            self.write_target_epoch(turn, turn.now.wall_ms);
        }
    }

    pub(super) fn bump_epoch(&mut self, turn: &mut Turn<'_>, metadata: StreamsGroupMetadataValue) {
        self.write_metadata(turn, StreamsGroupMetadataValue { epoch: metadata.epoch + 1, ..metadata });
    }

    pub(super) fn write_metadata(&mut self, turn: &mut Turn<'_>, mut metadata: StreamsGroupMetadataValue) {
        metadata.empty_since = if self.is_empty() { turn.now.wall_ms } else { -1 };
        self.write(turn, Key::Group, Some(GroupValue::StreamsGroupMetadata(metadata)));
    }

    pub(super) fn write_target_epoch(&mut self, turn: &mut Turn<'_>, assignment_timestamp: i64) {
        let value = StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.metadata.epoch,
            assignment_timestamp,
            ..Default::default()
        };
        self.write(turn, Key::TargetEpoch, Some(GroupValue::StreamsGroupTargetAssignmentMetadata(value)));
    }

    fn compute_target(
        &self,
        turn: &Turn<'_>,
        topology: &Topology,
        settings: &StreamsSettings,
    ) -> BTreeMap<Str, Tasks> {
        let mut by_process: BTreeMap<&Str, Threads<'_>> = BTreeMap::new();
        for (id, member) in self.members.iter().filter(|(_, m)| m.metadata.topology_epoch >= topology.epoch) {
            by_process.entry(&member.metadata.process_id).or_default().push((id, member));
        }
        let mut threads: Vec<Threads<'_>> = by_process.into_values().collect();
        let (ids, mut tasks) = self.list_tasks(turn.image, topology);
        if turn.config.streams.forgets_task_owners {
            let shift = self.metadata.epoch as usize % threads.len().max(1);
            threads.rotate_left(shift);
        } else {
            self.add_claims(&threads, &ids, &mut tasks, settings.acceptable_lag);
        }
        let processes: Vec<Process<'_>> = threads.iter().map(|threads| process(threads, settings)).collect();
        let mut target: BTreeMap<Str, Tasks> =
            self.members.keys().map(|id| (id.clone(), Tasks::new())).collect_map();
        for (task, placement) in ids.iter().zip(assign(&processes, tasks, settings.replicas)) {
            for (Thread { process, index }, role) in placement {
                target.entry(threads[process][index].0.clone()).or_default().insert(task.clone(), role);
            }
        }
        target
    }

    /// All tasks, sorted by id. There are none while the layout has an obstacle.
    fn list_tasks<'a>(&self, image: &'a Image, topology: &Topology) -> (Vec<TaskId>, Vec<Task<'a>>) {
        let (mut ids, mut tasks) = (Vec::new(), Vec::new());
        for (subtopology, count) in topology.subtopologies.iter().zip(&self.layout.task_counts) {
            let is_stateful = !subtopology.state_changelog_topics.is_empty();
            let topics = inputs(subtopology).filter_map(|name| image.topics.by_name(name));
            let input = topics.max_by_key(|topic| topic.partition_count());
            for partition in 0..*count {
                let leader = input.and_then(|topic| image.cluster.broker(topic.partition(partition)?.leader));
                let rack = leader.and_then(|broker| broker.rack.as_deref());
                ids.push(TaskId { subtopology: subtopology.subtopology_id.clone(), partition });
                tasks.push(Task { partition, is_stateful, rack, claims: Vec::new() });
            }
        }
        (ids, tasks)
    }

    /// Gives the assignor the previous target, and the members that have the stores of each task.
    fn add_claims(
        &self,
        threads: &[Threads<'_>],
        ids: &[TaskId],
        tasks: &mut [Task<'_>],
        acceptable_lag: i64,
    ) {
        for (process, members) in threads.iter().enumerate() {
            for (index, (id, Member { assignment, progress, .. })) in members.iter().enumerate() {
                let thread = Thread { process, index };
                let target = self.target.get(*id).into_iter().flat_map(Tasks::keys);
                for task in target.chain(assignment.tasks.keys()).chain(progress.offsets.keys()) {
                    let Ok(position) = ids.binary_search(task) else { continue };
                    let claims = &mut tasks[position].claims;
                    if claims.last().is_none_or(|last| last.thread != thread) {
                        let store = progress.store(task, assignment.tasks.get(task).copied(), acceptable_lag);
                        claims.push(Claim { thread, role: self.target_role(id, task), store });
                    }
                }
            }
        }
    }
}

fn process<'a>(threads: &Threads<'a>, settings: &StreamsSettings) -> Process<'a> {
    let first = threads[0].1;
    let rack = first.metadata.rack_id.as_deref();
    let location = match settings.location_tags.as_slice() {
        [] => vec![rack],
        tags => tags.iter().map(|tag| first.tag(tag).map(Str::as_str)).collect(),
    };
    let reports_offsets = threads.iter().any(|(_, member)| member.progress.is_reported);
    Process { threads: threads.len(), rack, location, reports_offsets }
}
