//! Operations that take time: growing the volumes, and rebooting a broker. No task follows them; the next request that looks
//! at one stores its end.

use admin::cluster_state::{self, ClusterState, PartitionState};
use admin::restarts;
use admin::service::{self, Reboot, reply_in};
use futures_util::future::join_all;
use metadata::Image;
use metadata::balancer::{MODE, Mode};
use metadata::config_layers::TopicConfigs;
use metadata::documents::{Fields, Transaction};
use protocol::calendar::in_utc;
use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use serde_json::{Value, json};
use wire::Operation;

use super::{cluster_arn, cluster_path};
use crate::error::{Kind, Result};
use crate::operation_log::{Entry, OperationLog, Work};
use crate::request::{Api, Request};
use crate::store::set;

const GIB: i64 = 1 << 30;
const DURATION_MS_MAX: i64 = 3_600_000;

pub(super) fn arn_of(request: &Request, id: &str) -> String {
    request.arn(Api::Msk, &format!("cluster-operation/{}/{id}", cluster_path(request)))
}

pub(super) fn receipt(request: &Request, id: &str) -> Value {
    json!({"clusterArn": cluster_arn(request), "clusterOperationArn": arn_of(request, id)})
}

pub(crate) struct Progress {
    pub(super) entries: Vec<Entry>,
    /// With their brokers.
    volumes: Vec<(i32, DescribeLogDirsResult)>,
}

/// A file system is smaller than its volume. The brokers allow the same difference.
fn has_size(volume: &DescribeLogDirsResult, gib: i64) -> bool {
    volume.total_bytes >= gib * GIB - (gib * GIB / 16).max(GIB / 4)
}

impl Progress {
    pub(crate) async fn read(request: &Request) -> Result<Progress> {
        request.user.check_cluster(Operation::Describe)?;
        let (client, image) = (&request.client()?, request.image());
        let ids: Vec<i32> =
            client.metadata(Some(&[])).await?.brokers.iter().map(|broker| broker.node_id).collect();
        let query = &DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
        let calls: Vec<_> =
            ids.iter().map(|id| client.aside(Box::pin(client.call_broker(*id, query)))).collect();
        let responses = ids.into_iter().zip(join_all(calls).await);
        let volumes = responses
            .flat_map(|(id, it)| it.unwrap_or_default().results.into_iter().map(move |dir| (id, dir)));
        let mut progress = Progress {
            entries: Vec::new(),
            volumes: volumes.filter(|(_, dir)| dir.total_bytes > 0).collect(),
        };
        for (_, mut entry) in OperationLog::read(&image).entries() {
            if entry.ended_ms.is_none()
                && let Some(result) = progress.decide_end(&image, &entry, request.now_ms() - entry.started_ms)
            {
                (entry.ended_ms, entry.error) = (Some(request.now_ms()), result.err());
                // The next request tries again.
                let _ = store_end(request, &entry.id, entry.error.as_deref()).await;
            }
            progress.entries.push(entry);
        }
        Ok(progress)
    }

    pub(crate) fn check_growth(&self) -> Result<()> {
        self.volumes.iter().find(|(_, dir)| dir.growth_target_percent < 0).map_or(Ok(()), |(broker, _)| {
            Kind::Invalid.fail(format!(
                "Broker {broker} cannot grow its volume; set weir.storage.autoscaling.command or .claim"
            ))
        })
    }

    /// That of the smallest volume.
    pub(super) fn volume_gib(&self) -> Option<i64> {
        let (_, smallest) = self.volumes.iter().min_by_key(|(_, dir)| dir.total_bytes)?;
        let requested = self
            .entries
            .iter()
            .filter_map(|entry| if let Work::Grow { gib } = entry.work { Some(gib) } else { None });
        requested.filter(|gib| has_size(smallest, *gib)).chain([(smallest.total_bytes + GIB - 1) / GIB]).max()
    }

    /// None while the operation runs.
    fn decide_end(
        &self,
        image: &Image,
        entry: &Entry,
        age_ms: i64,
    ) -> Option<std::result::Result<(), String>> {
        let is_done = match entry.work {
            Work::Configure(_) | Work::Rebalance(_) => true,
            Work::Reboot { broker, epoch } => {
                let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
                image.cluster.broker(broker).is_some_and(|it| it.epoch != epoch && it.is_active())
                    && partitions.all(|it| it.isr.contains(&broker) || !it.replicas.contains(&broker))
            }
            Work::Grow { gib } => {
                let small: Vec<_> = self.volumes.iter().filter(|(_, dir)| !has_size(dir, gib)).collect();
                let mut attempts =
                    small.iter().flat_map(|(_, dir)| &dir.growths).filter(|it| it.began_ms_ago <= age_ms);
                if let Some(failed) = attempts.rfind(|it| !it.failure.is_empty()) {
                    return Some(Err(failed.failure.to_string()));
                }
                small.is_empty()
                    && image
                        .cluster
                        .brokers()
                        .all(|broker| self.volumes.iter().any(|(id, _)| *id == broker.id))
            }
        };
        is_done.then_some(Ok(())).or_else(|| {
            (age_ms > DURATION_MS_MAX).then(|| Err("The operation has not ended within an hour".to_owned()))
        })
    }

    /// The expansions that brokers have decided themselves since their start.
    fn automatic(&self, now_ms: i64) -> Vec<(String, Entry)> {
        let mut all = Vec::new();
        for (broker, dir) in &self.volumes {
            for (at, growth) in
                dir.growths.iter().enumerate().filter(|(_, it)| !it.reason.contains("minimum"))
            {
                let id =
                    sigv4::sha256(format!("{broker} {} {at} {}", dir.log_dir, growth.to_bytes).as_bytes());
                let (started_ms, error) = (
                    now_ms - growth.began_ms_ago,
                    (!growth.failure.is_empty()).then(|| growth.failure.to_string()),
                );
                let ended_ms = (error.is_some() || dir.total_bytes > growth.from_bytes).then_some(started_ms);
                all.push((
                    broker.to_string(),
                    Entry {
                        id: crate::store::uuid(&id),
                        work: Work::Grow { gib: growth.to_bytes / GIB },
                        started_ms,
                        ended_ms,
                        error,
                    },
                ));
            }
        }
        all
    }
}

async fn store_end(request: &Request, id: &str, error: Option<&str>) -> Result<()> {
    let decide = &mut |image: &Image| {
        let log = OperationLog::read(image);
        let open = log.entries().into_iter().filter(|(_, entry)| entry.id == id && entry.ended_ms.is_none());
        let ended = |(field, entry): (String, Entry)| {
            set(
                field,
                json!(Entry { ended_ms: Some(request.now_ms()), error: error.map(str::to_owned), ..entry }),
            )
        };
        Ok(log.0.change(open.map(ended).collect()))
    };
    request.user.store.update(decide).await
}

/// It has the members of both versions of the API.
fn entry_json(request: &Request, broker: &str, entry: &Entry) -> Value {
    let (kind, prefix, target) = match &entry.work {
        Work::Configure(revision) => {
            let info = revision.as_ref().map(
                |(resource, number)| json!({"arn": request.arn(Api::Msk, resource), "revision": number}),
            );
            ("UPDATE_CLUSTER_CONFIGURATION", "UPDATE", json!({"configurationInfo": info}))
        }
        Work::Grow { gib } => (
            "UPDATE_BROKER_STORAGE",
            "UPDATE",
            json!({"brokerEBSVolumeInfo": [{"kafkaBrokerNodeId": broker, "volumeSizeGB": gib}]}),
        ),
        Work::Rebalance(status) => {
            ("UPDATE_REBALANCING", "UPDATE", json!({"rebalancing": {"status": status}}))
        }
        Work::Reboot { .. } => ("REBOOT_NODE", "REBOOT", json!({})),
    };
    let state =
        entry.ended_ms.map_or("IN_PROGRESS", |_| if entry.error.is_some() { "FAILED" } else { "COMPLETE" });
    json!({
        "operationArn": arn_of(request, &entry.id),
        "clusterArn": cluster_arn(request),
        "clusterType": "PROVISIONED",
        "operationType": kind,
        "operationState": format!("{prefix}_{state}"),
        "creationTime": in_utc(entry.started_ms),
        "startTime": in_utc(entry.started_ms),
        "endTime": entry.ended_ms.map(in_utc),
        "errorInfo": entry.error.as_ref().map(|why| json!({"errorCode": "OperationFailed", "errorString": why})),
        "targetClusterInfo": target,
        "provisioned": {"targetClusterInfo": target},
    })
}

/// The latest comes first.
pub(super) async fn list(request: &Request) -> Result<Vec<Value>> {
    let progress = Progress::read(request).await?;
    let mut all = progress.automatic(request.now_ms());
    all.extend(progress.entries.into_iter().map(|entry| ("ALL".to_owned(), entry)));
    all.sort_by_key(|(_, entry)| entry.started_ms);
    Ok(all.iter().rev().map(|(broker, entry)| entry_json(request, broker, entry)).collect())
}

pub(super) async fn describe(request: &Request, arn: &str) -> Result<Value> {
    let own = arn_of(request, arn.rsplit('/').next().unwrap_or_default());
    let found = list(request).await?.into_iter().find(|it| it["operationArn"] == own);
    Ok(
        json!({"clusterOperationInfo": found.ok_or_else(|| Kind::NotFound.error("The operation does not exist"))?}),
    )
}

/// Returns the id of the operation.
async fn start(request: &Request, version: &str, work: Work, defaults: Fields) -> Result<String> {
    let id = request.user.store.new_uuid();
    let decide = &mut |image: &Image| {
        let log = OperationLog::read(image);
        log.check_version(version)?;
        Ok(Transaction {
            defaults: defaults.clone(),
            ..log.0.change(log.add(&id, work.clone(), request.now_ms()))
        })
    };
    request.user.update(json!(work), decide).await?;
    Ok(id)
}

pub(super) async fn grow(request: &Request) -> Result<Value> {
    request.user.check_cluster(Operation::AlterConfigs)?;
    let (version, all) =
        (request.get("currentVersion").any_text()?, crate::input::Input::of(&request.arguments.json));
    OperationLog::read(&request.image()).check_version(version)?;
    let target = request.get("targetBrokerEBSVolumeInfo").items(0..=1)?.pop().unwrap_or(all);
    target.reject_others("currentVersion kafkaBrokerNodeId volumeSizeGB")?;
    target.get("kafkaBrokerNodeId").supported(&["All", "ALL", "all"])?;
    let (gib, progress) = (target.get("volumeSizeGB").number(1..=1 << 24)?, Progress::read(request).await?);
    progress.check_growth()?;
    if progress.volumes.iter().any(|(_, dir)| gib * GIB > dir.growth_max_bytes) {
        return Kind::Invalid.fail("volumeSizeGB is above weir.storage.autoscaling.max.bytes, which is the MaxCapacity of the storage policy");
    }
    if progress.volumes.iter().all(|(_, dir)| has_size(dir, gib)) {
        return Kind::Invalid.fail("volumeSizeGB must exceed the size of the volumes by at least 7 %");
    }
    let defaults = [set("weir.storage.autoscaling.min.bytes", gib * GIB)].into();
    Ok(receipt(request, &start(request, version, Work::Grow { gib }, defaults).await?))
}

pub(super) fn balancer_mode(request: &Request, image: &Image) -> Mode {
    Mode::of(image, &request.user.store.layers(image).value(MODE).to_string())
}

/// As in MSK, a cluster whose rebalancing is paused still heals.
pub(super) async fn update_rebalancing(request: &Request) -> Result<Value> {
    request.user.check_cluster(Operation::AlterConfigs)?;
    let version = request.get("currentVersion").any_text()?;
    let status = request.get("rebalancing").get("status").any_text()?;
    let mode = match status {
        "ACTIVE" => Mode::Balance,
        "PAUSED" => balancer_mode(request, &request.image()).min(Mode::Heal),
        _ => return Kind::Invalid.fail("rebalancing.status must be ACTIVE or PAUSED"),
    };
    let work = Work::Rebalance(status.to_owned());
    Ok(receipt(request, &start(request, version, work, [set(MODE, mode.name())].into()).await?))
}

/// From the image, because the user may not see all topics.
fn partitions_of(request: &Request, image: &Image) -> Vec<PartitionState> {
    let (store, mut all) = (&request.user.store, Vec::new());
    for topic in image.topics.iter() {
        let min_isr = TopicConfigs::new(image, &store.server, store.node_id, &topic.name)
            .value("min.insync.replicas")
            .to_string()
            .parse()
            .unwrap_or(1);
        all.extend(topic.partitions.iter().map(|(index, it)| PartitionState {
            topic: topic.name.clone(),
            index: *index,
            replicas: it.replicas.clone(),
            isr: it.isr.clone(),
            min_isr,
            ..PartitionState::default()
        }));
    }
    all
}

pub(super) async fn reboot(request: &Request) -> Result<Value> {
    request.user.check_cluster(Operation::Alter)?;
    let (image, given) = (request.image(), request.get("brokerIds").items(1..=1)?[0].any_text()?);
    let broker = given.parse().ok().and_then(|id| image.cluster.broker(id)).filter(|it| it.is_active());
    let broker = broker.ok_or_else(|| Kind::Invalid.error("brokerIds does not name a running broker"))?;
    if Progress::read(request)
        .await?
        .entries
        .iter()
        .any(|it| matches!(it.work, Work::Reboot { .. }) && it.ended_ms.is_none())
    {
        return Kind::Invalid.fail("Another broker is still rebooting");
    }
    let client = request.client()?;
    let state = ClusterState {
        brokers: cluster_state::brokers(&client).await?,
        partitions: partitions_of(request, &request.image()),
    };
    let nodes = restarts::read(&client, &state.brokers).await.map_err(|why| Kind::Unavailable.error(why))?;
    if let Some(danger) = restarts::dangers(&nodes, &state, broker.id).first() {
        return Kind::Invalid.fail(format!(
            "`weir cluster rolling-restart` would not stop broker {} either: {danger}",
            broker.id
        ));
    }
    client.metadata(Some(&[])).await?;
    let work = Work::Reboot { broker: broker.id, epoch: broker.epoch };
    let id = start(request, &OperationLog::read(&image).version(), work, Fields::new()).await?;
    if let Err(error) =
        client.call_broker(broker.id, &service::request(&Reboot)).await.and_then(|it| reply_in(&Reboot, &it))
    {
        store_end(request, &id, Some(&error.to_string())).await?;
    }
    Ok(receipt(request, &id))
}
