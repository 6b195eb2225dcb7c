//! Tasks, their roles, and the three lists in which messages and records carry them.

use std::collections::BTreeMap;

use protocol::Str;

/// The most tasks of one topology. It bounds the time that an assignment takes.
pub(super) const TASKS_MAX: usize = 50_000;

/// One partition of the input topics of a subtopology.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskId {
    pub(crate) subtopology: Str,
    pub(crate) partition: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Processes the input.
    Active,
    /// Keeps a copy of the task's stores for a fail-over.
    Standby,
    /// Builds a copy of the task's stores in order to become active.
    Warmup,
}

/// The order of the lists.
const ROLES: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];

/// The tasks of one member.
pub(crate) type Tasks = BTreeMap<TaskId, Role>;

/// Reads the lists of active, standby and warm-up tasks. A task in several lists gets the role of the first.
pub(crate) fn from_lists<T>(lists: [&Vec<T>; 3], fields: fn(&T) -> (&Str, &Vec<i32>)) -> Tasks {
    let mut tasks = Tasks::new();
    for (role, list) in ROLES.into_iter().zip(lists) {
        for (subtopology, partitions) in list.iter().map(fields) {
            let subtopology = subtopology.detached();
            for &partition in partitions {
                tasks.entry(TaskId { subtopology: subtopology.clone(), partition }).or_insert(role);
            }
        }
    }
    tasks
}

/// Builds the lists of active, standby and warm-up tasks, with one element for each subtopology.
pub(crate) fn to_lists<T>(tasks: &Tasks, element: fn(Str, Vec<i32>) -> T) -> [Vec<T>; 3] {
    ROLES.map(|role| {
        let ids: Vec<&TaskId> = with_role(tasks, role).collect();
        ids.chunk_by(|a, b| a.subtopology == b.subtopology)
            .map(|run| element(run[0].subtopology.clone(), run.iter().map(|id| id.partition).collect()))
            .collect()
    })
}

pub(crate) fn with_role(tasks: &Tasks, role: Role) -> impl Iterator<Item = &TaskId> {
    tasks.iter().filter(move |(_, held)| **held == role).map(|(id, _)| id)
}

/// Whether the task is in the set, and active there if `role` is. Clients treat standby and warm-up tasks alike.
pub(super) fn covers(tasks: &Tasks, id: &TaskId, role: Role) -> bool {
    tasks.get(id).is_some_and(|held| role != Role::Active || *held == Role::Active)
}
