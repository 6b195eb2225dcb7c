//! Changes to deliveries. Each reads the definition, stores a change to that version, and starts again if the version
//! has changed meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use metadata::deliveries::{
    OWNER, PAUSED, PENDING, RESEND, RESET, RESTORED, SECRET_PREFIX, STATE, TASKS_MAX, TO, TOPIC, check_name,
    group_of,
};
use protocol::ErrorCode;

use super::{Changes, Description, State, Trial, store, try_out};
use crate::wait_limit::WaitLimit;
use crate::{AdminError, Client, ErrorKind, groups, moment, transactions};

pub const FROM: &str = "from";
pub const TASKS: &str = "tasks";
pub const DEAD_LETTER_TOPIC: &str = "dead.letter.topic";

const ATTEMPTS_MAX: u32 = 10;
/// Grows with each attempt, because the dispatcher may be behind the controller.
const RETRY_WAIT: Duration = Duration::from_millis(50);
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
}

/// A change that the controller has accepted.
pub struct Stored {
    /// None if the delivery is new.
    pub before: Option<Description>,
    /// False if the delivery already was as requested.
    pub is_changed: bool,
    /// The failure of the destination's test, if it was accepted.
    pub destination_error: Option<String>,
}

impl Description {
    /// Empty if it is not set.
    pub fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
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

    /// The settings that say what it does, without secrets.
    pub fn definition(&self) -> BTreeMap<&str, &str> {
        let all = self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        all.filter(|(name, _)| *name != PAUSED && !STATE.contains(name)).collect()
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
        time if moment::time_ms(time).is_ok_and(|ms| ms >= 0) => {
            Ok(format!("Records since {time} {REPEATED}. Undelivered records before that time are skipped."))
        }
        _ => Err(invalid(format!(
            "from is {from:?}, but must be earliest, latest or a time such as 2026-11-24T10:00:00Z, or group:NAME"
        ))),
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
    let mut attempt = 0;
    loop {
        let before = find(client, name).await?;
        let changes = decide(name, before.as_ref(), change)?;
        match try_out(client, name, version_of(before.as_ref()), &changes, rows).await {
            Err(error) => wait_for_retry(client, &mut attempt, error).await?,
            trial => return trial,
        }
    }
}

/// Stores a change. A new definition is tested first. With `force`, its destination may fail the test.
pub async fn change(client: &Client, name: &str, change: &Change, force: bool) -> Result<Stored, AdminError> {
    let mut attempt = 0;
    loop {
        match change_once(client, name, change, force).await {
            Err(error) => wait_for_retry(client, &mut attempt, error).await?,
            stored => return stored,
        }
    }
}

async fn change_once(
    client: &Client,
    name: &str,
    change: &Change,
    force: bool,
) -> Result<Stored, AdminError> {
    let before = find(client, name).await?;
    let (version, changes) = (version_of(before.as_ref()), decide(name, before.as_ref(), change)?);
    if changes.is_empty() {
        return Ok(Stored { before, is_changed: false, destination_error: None });
    }
    // The other changes must also work while the destination hangs or no worker runs.
    let destination_error = match change {
        Change::Create(_) | Change::Alter { .. } | Change::Apply(_) | Change::Resend => {
            try_out(client, name, version, &changes, 0).await?.destination_error
        }
        _ => None,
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
    Ok(Stored { before, is_changed: true, destination_error })
}

/// Returns the error, unless it says that the definition is no longer the one that was read.
async fn wait_for_retry(client: &Client, attempt: &mut u32, error: AdminError) -> Result<(), AdminError> {
    let message = error.to_string();
    let is_outdated = error.kind() == ErrorKind::Invalid
        && !message.starts_with("the destination")
        && ["has just changed; try again", "already exists"].iter().any(|end| message.ends_with(end));
    *attempt += 1;
    if !is_outdated || *attempt >= ATTEMPTS_MAX {
        return Err(error);
    }
    client.host.clock().sleep(RETRY_WAIT * *attempt).await;
    Ok(())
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
        Change::CancelResend if present.is_pending(RESEND) => [delete(PENDING)].into(),
        Change::CancelResend => Changes::new(),
    })
}

/// The settings of a whole definition that have a value.
fn complete(settings: &Changes) -> Result<Changes, AdminError> {
    let mut settings = settings.clone();
    settings.retain(|_, value| value.is_some());
    match [TOPIC, TO].into_iter().find(|name| !settings.contains_key(*name)) {
        Some(name) => Err(invalid(format!("the setting {name} is required"))
            .with_advice(&format!("; give it with --{name} or in --file"))),
        None => Ok(settings),
    }
}

fn decide_alter(present: &Description, requested: &Changes, resets: bool) -> Result<Changes, AdminError> {
    // The controller would delete the delivery if both were deleted.
    if let Some(name) = [TOPIC, TO].into_iter().find(|name| requested.get(*name) == Some(&None)) {
        return Err(invalid(format!("the setting {name} is required, and cannot be deleted")));
    }
    let mut changes = requested.clone();
    changes.retain(|name, value| differs(present, name, value.as_deref()));
    if resets {
        changes.insert(PENDING.to_owned(), Some(RESET.to_owned()));
    } else if let Some(setting) = [TOPIC, TASKS].into_iter().find(|name| changes.contains_key(*name)) {
        let name = &present.name;
        let message =
            format!("a change of {setting} needs a reset of the delivery {name}, so nothing was changed");
        return Err(AdminError::new(ErrorKind::Conflict, message).with_advice(&format!(
            "; run `weir delivery alter {name} --{setting} ... --reset --from earliest|latest|TIME`"
        )));
    }
    // A change without an owner would make its author the owner.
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

/// A secret cannot be read, so a new value always differs.
fn differs(present: &Description, name: &str, value: Option<&str>) -> bool {
    let old = present.settings.get(name).map(String::as_str);
    match name {
        OWNER => value.is_some_and(|owner| owner != present.owner),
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
    wait_until_done(client, limit, name, stored, RESET).await
}

/// Waits until the dead letters have been sent again, or until the delivery is stuck.
pub async fn wait_until_resent(
    client: &Client,
    limit: WaitLimit,
    name: &str,
    stored: &Stored,
) -> Result<Description, AdminError> {
    wait_until_done(client, limit, name, stored, RESEND).await
}

async fn wait_until_done(
    client: &Client,
    limit: WaitLimit,
    name: &str,
    stored: &Stored,
    work: &str,
) -> Result<Description, AdminError> {
    let is_done = |it: &Description| it.is_stuck() || (!it.is_pending(work) && it.state != State::Starting);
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
    ids.extend(delivery.is_pending(RESEND).then(|| format!("{}.0", resend_group_of(&delivery.name))));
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
