//! `weir cluster reconcile`: the loop of the chart. It brings the release to the state of its values, and reports why
//! that state is not reached. The cluster does not depend on it.
//!
//! Its tasks are independent: a broker that cannot be drained does not delay the revocation of a user.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use admin::client::Client;
use admin::configs::{self, EntityKind};
use admin::mirrors::pair;
use admin::words::format_bytes;
use admin::{balance, ownership};
use metadata::pair::Phase;
use node::stateful_set::{Pod, StatefulSet};

use super::autoscale::{self, Limits, Step, find_set, read_set, until_signal};
use crate::cli::{MirrorCreateArgs, ReconcileArgs, RegistryOption, Target};
use crate::cluster_file::ClusterFile;
use crate::commands::schema::connection::Settings;
use crate::commands::{apply, mirror};
use crate::output::{Output, printable, tables};
use crate::progress::Progress;
use crate::user_files;

/// Annotations of the controllers' StatefulSet. Release 0.3 lacks the first.
pub(super) const RECONCILED: &str = "weir/reconciled";
pub(super) const PAIR_IS_CREATED: &str = "weir/pair-is-created";
const REACHED: &str = "the wanted state is reached";
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
const VOLUME_BYTES: &str = "weir.storage.autoscaling.min.bytes";
/// A file system is somewhat smaller than its volume.
const FILE_SYSTEM_PERCENT_MIN: u64 = 90;

/// One pass over all tasks. Each returns why it has not reached its state.
struct Pass<'a> {
    client: Client,
    registry: Settings,
    args: &'a ReconcileArgs,
    /// What it has done, for the log.
    events: Vec<String>,
}

pub(super) async fn run(client: &Client, target: &Target, args: &ReconcileArgs) -> Result<Output, String> {
    if args.status || client.is_dry_run {
        let status = match args.status {
            true => user_files::read_text(&args.status_file)
                .unwrap_or_else(|_| "the first check is running".to_owned()),
            false => Box::pin(reconcile(client, target, args)).await.join("\n"),
        };
        return if status.ends_with(REACHED) {
            Ok(Output::single(&[("status", status.into())]))
        } else {
            Err(status)
        };
    }
    let follow = async {
        let (mut progress, mut last) = (Progress::new(client.host.clock(), "release", None), Vec::new());
        loop {
            let mut lines = Box::pin(reconcile(client, target, args)).await;
            let status = lines.last().cloned().unwrap_or_default();
            lines.extend(user_files::write(&args.status_file, &status, false).err());
            lines.iter().filter(|line| !last.contains(*line)).for_each(|line| progress.say(line));
            last = lines;
            let wait = if status == REACHED { args.interval } else { args.interval.min(RETRY_INTERVAL) };
            client.host.clock().sleep(wait).await;
        }
    };
    until_signal(Box::pin(follow)).await.map(|()| Output::new(&[]))
}

/// Returns the lines for the log. The last one is the status.
async fn reconcile(first: &Client, target: &Target, args: &ReconcileArgs) -> Vec<String> {
    // The files are read each time, because the certificate is renewed.
    let (config, registry) = match crate::with_registry(target, &RegistryOption { url: None }) {
        Ok(settings) => settings,
        Err(why) => return vec![why],
    };
    let client =
        Client::new(first.host.clone(), &config, false).staying_in_zone(false).with_dry_run(first.is_dry_run);
    let mut pass = Pass { client, registry, args, events: Vec::new() };
    let results = [
        ("brokers", Box::pin(pass.scale()).await),
        ("pods", Box::pin(pass.roll()).await),
        ("volumes", Box::pin(pass.grow_volumes()).await),
        ("objects", Box::pin(pass.apply()).await),
    ];
    let reasons =
        Vec::from_iter(results.into_iter().filter_map(|(task, it)| Some(format!("{task}: {}", it.err()?))));
    let status = format!("the wanted state is not reached: {}", printable(&reasons.join("; ")));
    pass.events.push(if reasons.is_empty() { REACHED.to_owned() } else { status });
    pass.events
}

impl Pass<'_> {
    async fn scale(&mut self) -> Result<(), String> {
        let ReconcileArgs { release, min, max, .. } = self.args;
        let (min, others) = (min.unwrap_or(1), if release.combined { release.controllers } else { 0 });
        let limits =
            Limits { min: min.into(), max: max.unwrap_or(min).max(min).into(), others: Some(others.into()) };
        let set = match find_set(&self.client, &release.broker_set()).await? {
            None if min <= others => return Ok(()),
            None => return Err(format!("the StatefulSet {} does not exist", release.broker_set())),
            Some(set) => set,
        };
        let round = autoscale::round(&self.client, &set, limits).await?;
        if !round.is_within_limits {
            return Err(round.step.to_string());
        }
        if limits.min < limits.max || !matches!(round.step, Step::Wait(_)) {
            self.events.push(round.step.to_string());
        }
        Ok(())
    }

    /// Kubernetes would update the two StatefulSets of a combined cluster at the same time, and stop two brokers. It
    /// therefore leaves the second one to this function.
    async fn roll(&mut self) -> Result<(), String> {
        let release = &self.args.release;
        let first = read_set(&self.client, &release.controller_set()).await?;
        let second = find_set(&self.client, &release.broker_set()).await?;
        if let Some(second) = second.as_ref().filter(|_| release.combined) {
            let mut pods = Vec::new();
            let count = self.args.canaries.map_or(usize::MAX, usize::from);
            for id in (second.first_id()..second.first_id() + second.replicas()).rev().take(count) {
                pods.push(second.pod(id).await.map_err(|error| error.to_string())?);
            }
            if let Some(id) = next_to_replace(&pods, first.is_available() && second.is_available()) {
                if !self.client.is_dry_run {
                    second.delete_pod(id).await.map_err(|error| error.to_string())?;
                }
                return Err(format!("replacing the pod of broker {id}"));
            }
            if pods.iter().any(|pod| pod.is_outdated) {
                return Err(format!("{} is updated when all other pods are available", second.name()));
            }
        }
        let waiting = [Some(first), second].into_iter().flatten().find(|set| !set.is_ready());
        waiting
            .as_ref()
            .map(StatefulSet::name)
            .map_or(Ok(()), |name| Err(format!("not all pods of {name} are updated and ready")))
    }

    async fn grow_volumes(&mut self) -> Result<(), String> {
        let (client, Some(wanted)) = (&self.client, self.args.volume_bytes) else { return Ok(()) };
        let present = configs::of_any_broker(client, VOLUME_BYTES).await?;
        if present.and_then(|text| text.parse::<u64>().ok()).is_none_or(|present| present < wanted) {
            configs::change(
                client,
                EntityKind::Broker,
                "default",
                &[(VOLUME_BYTES, Some(&wanted.to_string()))],
            )
            .await?;
            self.events.push(format!("growing the volumes to {}", format_bytes(wanted)));
        }
        let state = admin::cluster_state::ClusterState::without_configs(client, Some(&[])).await?;
        for (id, dirs) in balance::loads::read_dirs(client, &state).await.received {
            let is_small =
                |bytes: i64| u64::try_from(bytes).is_ok_and(|it| it < wanted / 100 * FILE_SYSTEM_PERCENT_MIN);
            if let Some(dir) = dirs.iter().find(|dir| is_small(dir.total_bytes)) {
                let why =
                    if dir.growth_obstacle.is_empty() { "it is still growing" } else { &dir.growth_obstacle };
                return Err(format!(
                    "the volume of broker {id} is smaller than {}: {why}",
                    format_bytes(wanted)
                ));
            }
        }
        Ok(())
    }

    /// Also creates the pair. A standby gets its objects from its primary.
    async fn apply(&mut self) -> Result<(), String> {
        if self.args.file.is_none() && self.args.standby.is_none() {
            return Ok(());
        }
        let file = self.args.file.as_deref().map(ClusterFile::read).transpose()?.unwrap_or_default();
        let phase = pair::status(&self.client).await?.pair.map(|pair| pair.phase);
        if self.args.standby.is_some() {
            let set = read_set(&self.client, &self.args.release.controller_set()).await?;
            if set.annotation(PAIR_IS_CREATED).is_none() {
                if phase.is_none() {
                    Box::pin(self.create_pair(file)).await?;
                }
                let marked =
                    if self.client.is_dry_run { Ok(()) } else { set.annotate(PAIR_IS_CREATED, "true").await };
                return marked.map_err(|error| error.to_string());
            }
        }
        if phase.is_none_or(|phase| phase == Phase::Primary) { self.apply_file(&file).await } else { Ok(()) }
    }

    async fn apply_file(&mut self, file: &ClusterFile) -> Result<(), String> {
        let Some(path) = &self.args.file else { return Ok(()) };
        let applied = Box::pin(apply::apply(&self.client, &self.registry, file, self.args.apply)).await;
        let output = applied.map_err(|fault| fault.message(path))?;
        self.events.extend((!output.is_empty()).then(|| tables(&output, &[]).trim_end().to_owned()));
        self.events.extend_from_slice(output.notes());
        output.failed()
    }

    async fn create_pair(&mut self, file: ClusterFile) -> Result<(), String> {
        let (topics, owners) =
            (self.client.metadata(None).await?.topics, ownership::read(&self.client, &[]).await?);
        let of_users = topics.iter().filter(|it| !it.is_internal).filter_map(|it| it.name.as_deref());
        if let Some(name) = of_users.into_iter().find(|name| owners.of_topic(name).is_none()) {
            let advice = "remove standby.secret, or run `weir mirror create --standby`";
            return Err(format!(
                "only a new cluster becomes a standby, and this one has the topic {name}; {advice}"
            ));
        }
        // The primary may need a user to reach this cluster.
        let ClusterFile { name, mut sections, users, acls, .. } = file;
        sections.retain(|section| ["users", "acls"].contains(&section.as_str()));
        self.apply_file(&ClusterFile { name, sections, users, acls, ..ClusterFile::default() }).await?;
        let args = MirrorCreateArgs {
            name: self.args.standby.clone(),
            from: self.args.primary_config.clone().unwrap_or_default(),
            back: self.args.standby_config.clone(),
            set: self.args.standby_settings.as_deref().map(read_settings).transpose()?.unwrap_or_default(),
            standby: true,
            topics: Vec::new(),
            exclude: Vec::new(),
            groups: Vec::new(),
        };
        let output = mirror::standby::create(&self.client, args).await?;
        self.events.push("this cluster is now a standby".to_owned());
        self.events.extend_from_slice(output.notes());
        Ok(())
    }
}

/// Returns NAME=VALUE for each setting. An error never quotes the file, which can contain a password.
fn read_settings(path: &Path) -> Result<Vec<String>, String> {
    let settings: BTreeMap<String, String> = serde_json::from_str(&user_files::read_text(path)?)
        .map_err(|_| format!("{} is not a JSON object whose values are strings", user_files::name(path)))?;
    Ok(settings.iter().map(|(name, value)| format!("{name}={value}")).collect())
}

/// `pods` begins with the highest id. A pod that is not ready serves no client, and may need the update to start.
fn next_to_replace(pods: &[Pod], are_all_available: bool) -> Option<i32> {
    let mut outdated = pods.iter().filter(|pod| pod.is_outdated);
    let may_stop_one = are_all_available && pods.iter().all(|pod| pod.is_ready);
    outdated.find(|pod| may_stop_one || !pod.is_ready).map(|pod| pod.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ready_broker_is_replaced_only_while_all_others_are_available() {
        let pod = |id, is_outdated, is_ready| Pod { id, is_outdated, is_ready };
        let outdated = [pod(101, true, true), pod(100, true, true)];
        assert_eq!([true, false].map(|all| next_to_replace(&outdated, all)), [Some(101), None]);
        assert_eq!(next_to_replace(&[pod(101, false, false), outdated[1]], true), None);
        assert_eq!(next_to_replace(&[outdated[0], pod(100, true, false)], false), Some(100));
    }
}
