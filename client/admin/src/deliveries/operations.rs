//! Changes to deliveries. Each reads the definition, stores a change to that version, and starts again if the version
//! has changed meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
pub use metadata::deliveries::{DEAD_LETTER_TOPIC, TASKS};
use metadata::deliveries::{
    DEFAULTS, DISMISS, OLD_DEFAULTS, OWNER, PAUSED, PENDING, RESEND, RESET, RESTORED, SECRET_PREFIX, SKIP,
    STATE, TASKS_MAX, TO, TOPIC, TOPIC_PATTERN, check_name, group_of,
};
use protocol::{CollectMap, ErrorCode};

use super::{Changes, Description, State, TaskDescription, Trial, is_outdated, store, try_out};
use crate::position::{Position, STORED_FORMS};
use crate::service::{self, CompareSecrets, Secret};
use crate::wait_limit::WaitLimit;
use crate::{AdminError, Client, ErrorKind, groups, moment, offsets, transactions};

pub const FROM: &str = "from";

const ATTEMPTS_MAX: u32 = 10;
/// Grows with each attempt, because the dispatcher may be behind the controller.
const RETRY_WAIT: Duration = Duration::from_millis(50);
/// How many earlier entries of `skip` stay, because their tasks may not have reached them.
const FORMER_SKIPS_MAX: usize = 100;
const FENCE_WAIT: Duration = Duration::from_secs(5);
const USUAL_WAIT: Duration = Duration::from_secs(60);

/// A change that a user requests. Not `Debug`, because it contains secrets.
pub enum Change {
    Create(Changes),
    /// Changes only these settings. With `resets`, the delivery also starts again at `from`.
    Alter {
        changes: Changes,
        resets: bool,
    },
    /// Creates the delivery, or makes these its only settings. It neither resets nor resumes an existing one.
    Apply(Changes),
    Pause,
    Resume,
    Reset {
        from: String,
    },
    Resend,
    CancelResend,
    /// Marks the waiting dead letters as handled.
    Dismiss,
    /// Makes dead letters of records at which the delivery has stopped. They are given by their positions.
    Skip(Vec<String>),
}

/// A change that the controller has accepted.
#[derive(Default)]
pub struct Stored {
    /// None if the delivery is new.
    pub before: Option<Description>,
    /// False if the delivery already was as requested.
    pub is_changed: bool,
    /// The failure of the destination's test, if it was accepted.
    pub destination_error: Option<String>,
    /// The stored records before `from`, if the change starts there.
    pub skipped_records: u64,
}

impl Description {
    /// Empty if it is not set.
    pub fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }

    /// Its topic or its pattern.
    pub fn source(&self) -> &str {
        self.settings.get(TOPIC).map_or(self.setting(TOPIC_PATTERN), String::as_str)
    }

    /// The release whose defaults it has.
    pub fn defaults(&self) -> &str {
        self.settings.get(DEFAULTS).map_or(OLD_DEFAULTS, String::as_str)
    }

    /// Whether a user has paused it. Its state may be a worse one.
    pub fn is_paused(&self) -> bool {
        self.setting(PAUSED).trim().eq_ignore_ascii_case("true")
    }

    pub fn dead_letter_topic(&self) -> String {
        match self.setting(DEAD_LETTER_TOPIC) {
            "" => default_dead_letter_topic(&self.name),
            topic => topic.to_owned(),
        }
    }

    /// The settings that say what it does, without secrets. `Change::Apply` keeps the others.
    pub fn definition(&self) -> BTreeMap<&str, &str> {
        let all = self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        all.filter(|(name, _)| ![PAUSED, DEFAULTS, SKIP].contains(name) && !STATE.contains(name))
            .collect_map()
    }

    /// Whether it delivers nothing until a person acts.
    pub fn is_stuck(&self) -> bool {
        matches!(self.state, State::Stopped | State::Waiting)
    }

    fn is_pending(&self, work: &str) -> bool {
        self.pending.as_deref() == Some(work)
    }
}

pub fn default_dead_letter_topic(name: &str) -> String {
    format!("{name}.dead-letters")
}

/// The topic in which a delivery with a transform keeps the results of its open batches.
pub fn transformed_topic(name: &str) -> String {
    format!("{name}.transformed")
}

/// The group whose offsets a value of `from` selects.
pub fn group_in(from: &str) -> Option<&str> {
    from.strip_prefix("group:").filter(|group| !group.is_empty())
}

/// The group with the offsets in the dead-letter topic.
pub fn resend_group_of(name: &str) -> String {
    format!("{}.{RESEND}", group_of(name))
}

/// What a reset to `from` does to the records, as a sentence.
pub fn reset_effect(from: &str) -> Result<String, AdminError> {
    const REPEATED: &str = "are delivered again, so the destination may have them twice";
    match from {
        "latest" => Ok("Records that have not been delivered yet are skipped.".to_owned()),
        "earliest" => Ok(format!("All records in the topic {REPEATED}.")),
        _ if group_in(from).is_some() => Ok(format!(
            "Records after the group's offsets {REPEATED}. Undelivered records before them are skipped."
        )),
        _ if Position::by_offset(from).is_some() => {
            Ok(format!("Records from this offset on {REPEATED}. Undelivered records before it are skipped."))
        }
        time if moment::time_ms(time).is_ok_and(|ms| ms >= 0) => {
            Ok(format!("Records since {time} {REPEATED}. Undelivered records before that time are skipped."))
        }
        _ => Err(invalid(format!("from is {from:?}, but must be {STORED_FORMS}"))),
    }
}

/// Like `super::describe`, with advice for users.
pub async fn describe(client: &Client, name: &str) -> Result<Description, AdminError> {
    find(client, name).await?.ok_or_else(|| not_found(name))
}

async fn find(client: &Client, name: &str) -> Result<Option<Description>, AdminError> {
    check_name(name).map_err(invalid)?;
    match super::describe(client, name).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Tests a change and decodes up to `rows` records. It stores nothing.
pub async fn preview(client: &Client, name: &str, change: &Change, rows: usize) -> Result<Trial, AdminError> {
    let attempt = |before: Option<Description>| async move {
        let changes = decide(name, before.as_ref(), change)?;
        try_out(client, name, version_of(before.as_ref()), &changes, rows).await
    };
    with_newest_definition(client, name, attempt).await
}

/// Stores a change. A new definition is tested first. With `force`, its destination may fail the test, and its topic
/// and permissions may be missing.
pub async fn change(client: &Client, name: &str, change: &Change, force: bool) -> Result<Stored, AdminError> {
    with_newest_definition(client, name, |before| change_once(client, name, before, change, force)).await
}

/// Passes the definition to `attempt`, and repeats a refused attempt if the definition has changed meanwhile.
async fn with_newest_definition<T, F: Future<Output = Result<T, AdminError>>>(
    client: &Client,
    name: &str,
    attempt: impl Fn(Option<Description>) -> F,
) -> Result<T, AdminError> {
    let mut attempts = 0;
    loop {
        let before = find(client, name).await?;
        let version = version_of(before.as_ref());
        let result = attempt(before).await;
        attempts += 1;
        let is_refused = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Invalid);
        if !is_refused || attempts >= ATTEMPTS_MAX || !Box::pin(is_outdated(client, name, version)).await {
            return result;
        }
        client.host.clock().sleep(RETRY_WAIT * attempts).await;
    }
}

async fn change_once(
    client: &Client,
    name: &str,
    before: Option<Description>,
    change: &Change,
    force: bool,
) -> Result<Stored, AdminError> {
    let version = version_of(before.as_ref());
    let changes = decide(name, before.as_ref(), change)?;
    if changes.is_empty() {
        return Ok(Stored { before, ..Stored::default() });
    }
    if let (Change::Reset { from }, Some(present)) = (change, &before) {
        Box::pin(check_start(client, present, from)).await?;
    }
    // The other changes must also work while the destination hangs or no worker runs.
    let Trial { destination_error, skipped_records, .. } = match change {
        Change::Create(_) | Change::Alter { .. } | Change::Apply(_) | Change::Resend => {
            match try_out(client, name, version, &changes, 0).await {
                Err(error) if force && awaits_other_objects(&error.to_string()) => {
                    Trial { destination_error: Some(error.to_string()), ..Trial::default() }
                }
                trial => trial?,
            }
        }
        _ => Trial::default(),
    };
    if let Some(why) = destination_error.as_ref().filter(|_| !force) {
        let error = invalid(format!("the destination failed its test, so nothing was changed: {why}"));
        return Err(match change {
            Change::Resend => error,
            _ => error.with_advice("; correct the settings, or add --force to store them anyway"),
        });
    }
    store(client, name, version, &changes).await.map_err(|error| match error.code() {
        // The usual advice for this code is about `weir config`.
        Some(ErrorCode::InvalidConfig) => invalid(error.to_string()),
        _ => error,
    })?;
    Ok(Stored { before, is_changed: true, destination_error, skipped_records })
}

/// Whether the settings are valid, but the topic or an ACL of the owner is missing. Workers report both only as text.
fn awaits_other_objects(failure: &str) -> bool {
    (failure.starts_with("the topic ") && failure.ends_with(" does not exist"))
        || failure.starts_with("the owner ")
}

/// A stored reset cannot be cancelled, so a mistyped position would stop the delivery. What the user may not see, and
/// the topics of a pattern, are left to the tasks.
async fn check_start(client: &Client, present: &Description, from: &str) -> Result<(), AdminError> {
    let Ok(position @ (Position::Offset(_) | Position::Group(_))) = from.parse::<Position>() else {
        return Ok(());
    };
    let topics = match present.settings.get(TOPIC) {
        Some(topic) => client.topics(std::slice::from_ref(topic)).await.unwrap_or_default(),
        None => Vec::new(),
    };
    position.absence(client, &offsets::partitions_of(&topics)).await.map_or(Ok(()), |why| Err(invalid(why)))
}

/// The settings to store. Empty if there is nothing to do.
fn decide(name: &str, present: Option<&Description>, change: &Change) -> Result<Changes, AdminError> {
    let set = |name: &str, value: &str| (name.to_owned(), Some(value.to_owned()));
    let delete = |name: &str| (name.to_owned(), None);
    let Some(present) = present else {
        let (Change::Create(settings) | Change::Apply(settings)) = change else {
            return Err(not_found(name));
        };
        return complete(settings);
    };
    Ok(match change {
        Change::Create(_) => {
            return Err(AdminError::new(
                ErrorKind::AlreadyExists,
                format!("the delivery {name} already exists"),
            )
            .with_advice("; change it with `weir delivery alter`"));
        }
        Change::Alter { changes, resets } => decide_alter(present, changes, *resets)?,
        Change::Apply(settings) => decide_apply(present, settings)?,
        Change::Pause if present.is_paused() => Changes::new(),
        Change::Pause => [set(PAUSED, "true")].into(),
        Change::Resume if !present.is_paused() && present.restored.is_none() => Changes::new(),
        Change::Resume => [delete(PAUSED), delete(RESTORED)].into(),
        Change::Reset { from } => {
            reset_effect(from).map(|_| [set(FROM, from), set(PENDING, RESET)].into())?
        }
        Change::Resend if present.is_paused() => {
            let message = format!("the delivery {name} is paused; resume it to send dead letters again");
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        Change::Resend if present.is_pending(RESEND) => Changes::new(),
        Change::Resend => [set(PENDING, RESEND)].into(),
        Change::Dismiss if present.is_pending(RESEND) => {
            let message =
                format!("the delivery {name} is sending its dead letters again; wait, or cancel that");
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        Change::Dismiss => [set(PENDING, DISMISS)].into(),
        Change::Skip(positions) => [set(SKIP, &decide_skip(present, positions)?)].into(),
        Change::CancelResend if present.is_pending(RESEND) || present.is_pending(DISMISS) => {
            [delete(PENDING)].into()
        }
        Change::CancelResend => Changes::new(),
    })
}

/// The new value of `skip`. A position is listed once for each request, because a new topic uses it again.
fn decide_skip(present: &Description, positions: &[String]) -> Result<String, AdminError> {
    let stopped: Vec<String> = present.stopped_records.iter().map(|it| it.position()).collect();
    let unknown = positions.iter().find(|it| !stopped.contains(it));
    if positions.is_empty() || unknown.is_some() {
        let name = &present.name;
        let record = unknown.map_or("a record", String::as_str);
        return Err(AdminError::new(
            ErrorKind::Conflict,
            format!("the delivery {name} has not stopped at {record}"),
        )
        .with_advice(&format!("; see `weir delivery describe {name}`")));
    }
    let mut all: Vec<&str> = positions.iter().map(String::as_str).collect();
    let former = present.setting(SKIP).split(',').filter(|it| !it.is_empty());
    all.extend(former.take(FORMER_SKIPS_MAX));
    Ok(all.join(","))
}

/// The settings of a whole definition that have a value.
fn complete(settings: &Changes) -> Result<Changes, AdminError> {
    let mut settings = settings.clone();
    settings.retain(|_, value| value.is_some());
    let source = if settings.contains_key(TOPIC_PATTERN) { TOPIC_PATTERN } else { TOPIC };
    match [source, TO].into_iter().find(|name| !settings.contains_key(*name)) {
        Some(name) => Err(invalid(format!("the setting {name} is required"))
            .with_advice(&format!("; give it with --{name} or in --file"))),
        None => Ok(settings),
    }
}

fn decide_alter(present: &Description, requested: &Changes, resets: bool) -> Result<Changes, AdminError> {
    let mut changes = requested.clone();
    let sets = |name: &str| requested.get(name).is_some_and(Option::is_some);
    for (given, replaced) in [(TOPIC, TOPIC_PATTERN), (TOPIC_PATTERN, TOPIC)] {
        if sets(given) {
            changes.entry(replaced.to_owned()).or_default();
        }
    }
    // The controller would delete the delivery if both were deleted.
    let source = if sets(TOPIC_PATTERN) { TOPIC_PATTERN } else { TOPIC };
    if let Some(name) = [source, TO, DEFAULTS].into_iter().find(|name| requested.get(*name) == Some(&None)) {
        return Err(invalid(format!("the setting {name} is required, and cannot be deleted")));
    }
    changes.retain(|name, value| differs(present, name, value.as_deref()));
    if resets {
        changes.insert(PENDING.to_owned(), Some(RESET.to_owned()));
    } else if changes.contains_key(TOPIC) {
        let name = &present.name;
        let option = source.replace('.', "-");
        let message =
            format!("a change of topic needs a reset of the delivery {name}, so nothing was changed");
        return Err(AdminError::new(ErrorKind::Conflict, message).with_advice(&format!(
            "; run `weir delivery alter {name} --{option} ... --reset --from earliest|latest|TIME`"
        )));
    }
    // A change without an owner could make its author the owner.
    if let Some(owner) = requested.get(OWNER).filter(|owner| owner.is_some() && !changes.is_empty()) {
        changes.insert(OWNER.to_owned(), owner.clone());
    }
    Ok(changes)
}

fn decide_apply(present: &Description, settings: &Changes) -> Result<Changes, AdminError> {
    let names = present.definition().into_keys().chain(present.secrets.iter().map(String::as_str));
    let mut changes: Changes = names.map(|name| (name.to_owned(), None)).collect();
    changes.extend(complete(settings)?);
    changes.remove(FROM);
    changes.retain(|name, value| {
        name != PAUSED || value.as_ref().is_some_and(|it| it.eq_ignore_ascii_case("true"))
    });
    decide_alter(present, &changes, false)
}

/// The names of the settings that `Change::Apply` would change. Unlike that, it compares secrets too.
pub async fn differences(
    client: &Client,
    present: &Description,
    settings: &Changes,
) -> Result<Vec<String>, AdminError> {
    let mut names = Vec::new();
    for (name, value) in decide_apply(present, settings)? {
        let is_same = match value {
            Some(value) if name.starts_with(SECRET_PREFIX) => {
                let secret = Secret::OfDelivery { delivery: present.name.clone(), name: name.clone(), value };
                service::send(client, &CompareSecrets { secrets: vec![secret] }).await? == [true]
            }
            value => !differs(present, &name, value.as_deref()),
        };
        names.extend((!is_same).then_some(name));
    }
    Ok(names)
}

/// A secret cannot be read, so a new value always differs.
fn differs(present: &Description, name: &str, value: Option<&str>) -> bool {
    let old = present.settings.get(name).map(String::as_str);
    match name {
        OWNER => value.is_some_and(|owner| owner != present.owner),
        DEFAULTS => value.unwrap_or(OLD_DEFAULTS) != present.defaults(),
        TASKS => value.unwrap_or("1") != old.unwrap_or("1"),
        _ if name.starts_with(SECRET_PREFIX) => {
            value.is_some() || present.secrets.iter().any(|it| it == name)
        }
        _ => value != old,
    }
}

/// Waits until the dispatcher has the change, so that the next description shows it.
pub async fn wait_until_known(client: &Client, name: &str, stored: &Stored) -> Result<(), AdminError> {
    let limit = WaitLimit { timeout: Some(client.timeout) };
    poll(client, limit, name, |found| found.is_some_and(|found| stored.is_in(found))).await.map(drop)
}

/// Waits until the tasks run with the change, or until the delivery is stuck.
pub async fn wait_until_started(
    client: &Client,
    limit: WaitLimit,
    name: &str,
    stored: &Stored,
) -> Result<Description, AdminError> {
    let limit = WaitLimit { timeout: limit.timeout.or(Some(USUAL_WAIT)) };
    wait_until_done(client, limit, name, stored, &[RESET]).await
}

/// Waits until the dead letters have been sent again or dismissed, or until the delivery is stuck.
pub async fn wait_until_resent(
    client: &Client,
    limit: WaitLimit,
    name: &str,
    stored: &Stored,
) -> Result<Description, AdminError> {
    wait_until_done(client, limit, name, stored, &[RESEND, DISMISS]).await
}

async fn wait_until_done(
    client: &Client,
    limit: WaitLimit,
    name: &str,
    stored: &Stored,
    work: &[&str],
) -> Result<Description, AdminError> {
    if client.is_dry_run {
        return describe(client, name).await;
    }
    // The work has its own job, which can finish while a task has stopped at a record.
    let is_blocked = |task: &TaskDescription| {
        work.contains(&task.name.as_str()) && matches!(task.state, State::Stopped | State::Waiting)
    };
    let is_done = |it: &Description| match work.iter().any(|work| it.is_pending(work)) {
        true => it.tasks.iter().any(is_blocked),
        false => it.state != State::Starting,
    };
    let is_over = |found: Option<&Description>| match found {
        Some(found) => stored.is_in(found) && is_done(found),
        None => stored.before.is_some(),
    };
    poll(client, limit, name, is_over).await?.ok_or_else(|| not_found(name))
}

impl Stored {
    fn is_in(&self, description: &Description) -> bool {
        !self.is_changed || description.version > version_of(self.before.as_ref())
    }
}

/// Reads the delivery until `is_over`. The dispatcher may fail meanwhile.
async fn poll(
    client: &Client,
    limit: WaitLimit,
    name: &str,
    is_over: impl Fn(Option<&Description>) -> bool,
) -> Result<Option<Description>, AdminError> {
    let clock = client.host.clock();
    let deadline = limit.deadline(clock.now());
    loop {
        let begun = clock.now();
        let status = match find(client, name).await {
            Ok(found) if is_over(found.as_ref()) => return Ok(found),
            Ok(Some(Description { state, error: Some(why), .. })) => format!("it is {}: {why}", state.name()),
            Ok(Some(Description { pending: Some(work), .. })) => format!("its {work} has not ended"),
            Ok(Some(Description { state: State::Starting, .. })) => "it is still starting".to_owned(),
            Ok(_) => "the dispatcher has not received the change".to_owned(),
            Err(error) if error.is_retriable() => error.to_string(),
            Err(error) => return Err(error),
        };
        if !deadline.pause(clock, clock.now() - begun).await {
            let seconds = deadline.limit.as_secs();
            let message =
                format!("the change of the delivery {name} is stored, but after {seconds} s {status}");
            return Err(AdminError::new(ErrorKind::TimedOut, message)
                .with_advice(&format!("; `weir delivery describe {name}` shows its progress")));
        }
    }
}

/// Deletes a delivery and its groups. Returns its last description, and a note for each group that remains.
pub async fn delete(client: &Client, name: &str) -> Result<(Description, Vec<String>), AdminError> {
    let before = describe(client, name).await?;
    store(client, name, before.version, &[TOPIC, TO].map(|name| (name.to_owned(), None)).into()).await?;
    if client.is_dry_run {
        return Ok((before, Vec::new()));
    }
    poll(client, WaitLimit { timeout: Some(client.timeout) }, name, |found| found.is_none()).await?;
    fence_tasks(client, &before).await;
    let mut notes = Vec::new();
    for group in [group_of(name), resend_group_of(name)] {
        match groups::delete(client, &group).await {
            Err(error) if error.code() != Some(ErrorCode::GroupIdNotFound) => {
                notes.push(format!("the offsets in group {group} stay until they expire: {error}"));
            }
            _ => {}
        }
    }
    Ok((before, notes))
}

/// A task may have been stopped during a commit, which would create its group again. Errors are ignored: a task may
/// never have run, and a remaining group expires.
async fn fence_tasks(client: &Client, delivery: &Description) {
    let tasks = delivery.setting(TASKS).trim().parse().unwrap_or(1).clamp(1, TASKS_MAX);
    let mut ids: Vec<_> = (0..tasks).map(|task| format!("{}.{task}", group_of(&delivery.name))).collect();
    let reads_letters = delivery.is_pending(RESEND) || delivery.is_pending(DISMISS);
    ids.extend(reads_letters.then(|| format!("{}.0", resend_group_of(&delivery.name))));
    let fences: Vec<_> = ids.iter().map(|id| transactions::fence(client, id)).collect();
    let _ = client.host.clock().timeout(FENCE_WAIT, join_all(fences)).await;
}

fn version_of(description: Option<&Description>) -> u64 {
    description.map_or(0, |description| description.version)
}

fn invalid(message: String) -> AdminError {
    AdminError::new(ErrorKind::Invalid, message)
}

fn not_found(name: &str) -> AdminError {
    AdminError::new(ErrorKind::NotFound, format!("the delivery {name} does not exist"))
        .with_advice("; see `weir delivery list`")
}
