//! Starts the background tasks of a broker and gives each the components that it needs.
//!
//! A panic in a task of `spawn` ends the process. A task of `keep_running` is restarted.
//!
//! Each task runs in a span with its name. Spans have the level debug, so they do not change the default log lines.

use std::sync::Arc;
use std::time::Duration;

use broker::clients::listeners;
use coordination::share_state::pruning;
use coordination::transactions::hanging;
use host::{Background, Task};
use metadata::{Changes, Image};
use mirrors::{self, MirrorContext};
use protocol::bounds;
use replica::cluster::past_removals::PastRemovals;
use replica::cluster::{advertised, controller_link};
use replica::replication::leaderless_logs::LeaderlessLogs;
use replica::replication::peers::Peers;
use replica::replication::{follower_checks, stalls};
use security::{NodeCertificates, NodeSecurity, SecurityRefresh};
use tracing::instrument::{Instrument, Instrumented};
use wire::{Bound, BoxFuture, ConnectionQuotas};

use super::BrokerServer;
use crate::backups::{self, BackupContext};
use crate::delivery_offsets;
use crate::maintenance::log_dir_moves::{self, MoveContext};
use crate::maintenance::repair::Repairer;
use crate::maintenance::{
    checkpoints, expected_time, log_cleaner, producer_expiry, released_dirs, retention, space_check,
    storage_autoscaling, timed_flushes, traffic_windows,
};
use crate::monitoring::audit_topic::{self, AuditContext};
use crate::monitoring::collect::{BrokerSources, Sources};
use crate::monitoring::{http, internal_topics, open_transactions, overridden_settings, problems};
use crate::tiering;

type BoxedTask = BoxFuture<'static, ()>;

impl BrokerServer {
    pub(super) fn start_tasks(
        self: &Arc<Self>,
        bound: Vec<Bound>,
        http: Option<http::Bound>,
        quotas: Arc<ConnectionQuotas>,
        security: NodeSecurity,
    ) {
        let certificates = security.certificates();
        self.start_cluster_tasks();
        self.start_listener_tasks(bound, quotas, security);
        self.start_replication_tasks();
        self.start_maintenance_tasks();
        self.start_monitoring_tasks(certificates.clone());
        self.keep_running("mirrors", async |b| mirrors::run(&b.mirrors, b.mirror_context()).await);
        if self.replicas.remote.is_some() {
            self.keep_running("schemas backup", async |b| {
                backups::enable_schemas_backup(&b.logs, &b.link).await
            });
            self.keep_running("backups", async |b| {
                b.ready().await;
                let store = b.replicas.remote.as_ref().expect("the store is set at the start");
                let (logs, groups, auto_creation) = (&b.logs, &b.groups, &b.auto_creation);
                let (bucket, layout) = (&store.bucket, &store.layout);
                let copied = backups::Copied::default();
                backups::run(&BackupContext { logs, groups, auto_creation, bucket, layout, store, copied })
                    .await;
            });
        }
        if let Some(http) = http {
            self.spawn("http", http.serve(self.host.clone(), self.metric_sources(certificates)));
        }
    }

    fn start_cluster_tasks(self: &Arc<Self>) {
        let (link, metadata) = (&self.link, &self.metadata);
        let followers = (
            Arc::clone(&self.replicas),
            Arc::clone(&self.groups),
            Arc::clone(&self.transactions),
            Arc::clone(&self.share_state.coordinator),
        );
        let apply = move |before: Arc<Image>, image: Arc<Image>, changes: Changes, removals: PastRemovals| {
            let (replicas, groups, transactions, share_coordinator) = followers.clone();
            async move {
                replicas.apply(&before, &image, &changes, &removals).await;
                groups.follow(&before, &image, &changes);
                transactions.update_shards(&before, &image, &changes);
                share_coordinator.update_shards(&before, &image, &changes);
            }
        };
        let replicas = Arc::clone(&self.replicas);
        let postponed = move || replicas.postponed.take_due();
        let follower = controller_link::follow(link.clone(), metadata.clone(), apply, postponed);
        self.spawn("metadata follower", follower);
        let registration_timeout_ms = self.config.server.int("initial.broker.registration.timeout.ms");
        let mut leaderless_logs = LeaderlessLogs::new(Arc::clone(&self.replicas));
        let heartbeats = controller_link::beat(
            Arc::clone(link),
            Arc::clone(metadata),
            Arc::clone(&self.log_dirs),
            Arc::clone(&self.client_quotas),
            move |image: &Image| leaderless_logs.report(image),
            self.config.heartbeat_interval,
            Duration::from_millis(u64::from(registration_timeout_ms.unsigned_abs())),
        );
        self.spawn("heartbeat", heartbeats);
        // The controller must learn of a failed or cordoned log directory immediately, to move leaders and place replicas.
        self.keep_running("log dir changes", async |b| {
            loop {
                b.log_dirs.changed.notified().await;
                b.link.beat_now();
            }
        });
        let assignments = Arc::clone(&self.replicas.directory_assignments);
        self.spawn("directory assignments", assignments.run(self.host.clone(), Arc::clone(link)));
    }

    fn start_listener_tasks(
        self: &Arc<Self>,
        bound: Vec<Bound>,
        quotas: Arc<ConnectionQuotas>,
        security: NodeSecurity,
    ) {
        self.spawn("serve", serve(Arc::clone(self), bound, security.refresher()));
        let refresher = security.refresher();
        let unread = security::UnreadSettings::new(self.config.node_id, self.config.properties());
        let apply = move |image: &Image| {
            refresher.request();
            unread.log(&image.configs);
        };
        self.spawn("security settings", self.follow_configs(apply));
        self.spawn("security", security.keep());
        let config = Arc::clone(&self.config);
        let set_limits =
            move |image: &Image| quotas.set_limits(listeners::limits(image, &config.server, config.node_id));
        self.spawn("connection limits", self.follow_configs(set_limits));
        self.keep_running("advertised listeners", async |b| {
            b.ready().await;
            advertised::check(&b.host, &b.endpoints).await;
        });
    }

    fn start_replication_tasks(self: &Arc<Self>) {
        let host = &self.host;
        self.spawn("isr changes", Arc::clone(&self.isr_changes).run(host.clone(), Arc::clone(&self.link)));
        let b = Arc::clone(self);
        self.spawn("isr shrink", async move {
            follower_checks::run(&b.logs, &b.link, &b.isr_changes, &b.lifecycle).await
        });
        // Producers wait for this task, so it does not run in the background.
        let parcels = Arc::clone(&self.parcels).run(broker::handlers::produce::appender(&self.broker));
        self.abort_at_stop(host.spawn("parcels", parcels));
        self.keep_running("parcel deletion", async |b| b.parcels.delete_objects().await);
        self.keep_running("stalled log dirs", async |b| {
            b.ready().await;
            stalls::run(&b.logs, &b.link, &Peers::new(&b.logs, b.link_security.clone())).await;
        });
        self.keep_running("moved strays", async |b| {
            b.ready().await;
            replica::replication::obsolete_strays::run(
                &b.logs,
                &Peers::new(&b.logs, b.link_security.clone()),
            )
            .await;
        });
        self.keep_running("replication quotas", |b| {
            let (quotas, config) = (Arc::clone(&b.replication_quotas), Arc::clone(&b.config));
            b.follow_configs(move |image| quotas.set_limits(image, &config.server, config.node_id))
        });
    }

    fn start_maintenance_tasks(self: &Arc<Self>) {
        self.keep_running("checkpoints", async |b| {
            // Before the logs are open, it would write empty files.
            b.ready().await;
            checkpoints::run(&b.logs).await;
        });
        self.keep_running("timed flushes", async |b| timed_flushes::run(&b.logs).await);
        self.keep_running("traffic windows", async |b| traffic_windows::run(&b.logs).await);
        self.keep_running("expected time", async |b| expected_time::run(b.host.clock(), &b.log_dirs).await);
        self.keep_running("log cleanup", async |b| retention::run(&b.logs).await);
        self.keep_running("delivery offsets", async |b| {
            delivery_offsets::run(&b.logs, &b.groups, b.link_security.clone()).await;
        });
        self.keep_running("tiered storage", async |b| {
            b.ready().await;
            tiering::run(&b.logs, &b.link, b.link_security.clone()).await;
        });
        self.keep_running("producer expiry", async |b| producer_expiry::run(&b.logs).await);
        self.keep_running("free space check", async |b| space_check::run(&b.logs).await);
        self.keep_running("hanging transactions", async |b| {
            hanging::run(&b.marker_writer, &b.transactions, b.link_security.clone()).await;
        });
        self.keep_running("share state pruning", async |b| pruning::run(&b.share_state.coordinator).await);
        self.keep_running("log cleaner", async |b| {
            log_cleaner::run(&b.logs, &b.log_cleaner, &b.log_dir_moves, &b.mirrors).await;
        });
        self.keep_running("scrub", async |b| {
            b.ready().await;
            crate::maintenance::scrub::run(&b.logs, b.link_security.clone()).await;
        });
        self.keep_running("repairs", async |b| {
            Repairer::new(&b.logs, &b.link, &b.log_cleaner, b.link_security.clone()).run().await;
        });
        self.keep_running("storage autoscaling", async |b| {
            let peers = Peers::new(&b.logs, b.link_security.clone());
            storage_autoscaling::run(&b.logs, &peers, &b.log_dir_moves, &b.storage_autoscaling).await;
        });
        self.keep_running("log dir moves", async |b| {
            b.ready().await;
            let (moves, throttle) = (&b.log_dir_moves, &b.replication_quotas.log_dir_moves);
            let context = MoveContext { logs: &b.logs, moves, cleaner: &b.log_cleaner, throttle };
            log_dir_moves::run(&context).await;
        });
        self.keep_running("stray logs", async |b| {
            b.ready().await;
            b.log_dirs.count_strays(b.host.clock(), || b.metadata.current()).await;
        });
        self.keep_running("released log dirs", async |b| {
            b.ready().await;
            released_dirs::run(&b.logs, &b.log_dir_moves, &b.link).await;
        });
    }

    fn start_monitoring_tasks(self: &Arc<Self>, certificates: NodeCertificates) {
        self.spawn("metrics", Arc::clone(&self.metrics).run());
        self.keep_running("group lag", async |b| b.group_lag.run().await);
        self.keep_running("history", async |b| {
            b.ready().await;
            b.history.run(&b.broker_sources()).await;
        });
        // A broker that cannot become ready has problems too.
        self.keep_running("problems", move |b| {
            let certificates = certificates.clone();
            async move { problems::run(&b.broker_sources(), &b.link, &certificates, b.history.interval).await }
        });
        self.keep_running("open transactions", async |b| open_transactions::watch(&b.logs).await);
        self.keep_running("internal topics", async |b| {
            internal_topics::watch(b.host.clock(), &b.config, &b.metadata).await;
        });
        self.keep_running("overridden settings", async |b| {
            b.ready().await;
            overridden_settings::run(b.host.clock(), &b.config, &b.metadata, &b.log_dirs).await;
        });
        self.keep_running("audit topic", async |b| {
            b.ready().await;
            let context = AuditContext {
                host: &b.host,
                config: &b.config,
                metadata: &b.metadata,
                link: &b.link,
                advertised: &b.endpoints,
                security: b.link_security.as_ref(),
            };
            audit_topic::run(&context).await;
        });
    }

    pub(crate) fn mirror_context(&self) -> Arc<MirrorContext> {
        Arc::new(MirrorContext {
            host: self.host.clone(),
            config: Arc::clone(&self.config),
            metadata: Arc::clone(&self.metadata),
            log_dirs: Arc::clone(&self.log_dirs),
            replicas: Arc::clone(&self.replicas),
            link: Arc::clone(&self.link),
            groups: Arc::clone(&self.groups),
            group_lag: Arc::clone(&self.group_lag),
            client_quotas: Arc::clone(&self.client_quotas),
            link_security: self.link_security.clone(),
        })
    }

    pub(crate) fn metric_sources(&self, certificates: NodeCertificates) -> Sources {
        Sources {
            broker: Some(Arc::new(self.broker_sources())),
            quorum: Arc::clone(&self.quorum),
            certificates,
            registry: self.metrics.registry.clone(),
        }
    }

    pub(crate) fn broker_sources(&self) -> BrokerSources {
        BrokerSources {
            logs: self.logs.clone(),
            advertised: self.endpoints.clone(),
            lifecycle: Arc::clone(&self.lifecycle),
            metrics: Arc::clone(&self.metrics),
            telemetry: Arc::clone(&self.telemetry),
            share_partitions: Arc::clone(&self.share_partitions),
            fetch_sessions: Arc::clone(&self.fetch_sessions),
            log_cleaner: Arc::clone(&self.log_cleaner),
            storage_autoscaling: Arc::clone(&self.storage_autoscaling),
            group_lag: Arc::clone(&self.group_lag),
            mirrors: Arc::clone(&self.mirrors),
            problems: Arc::clone(&self.problems),
            service_problems: Arc::clone(&self.service_problems),
        }
    }

    /// Calls `apply` now and after every change of dynamic settings or quotas.
    fn follow_configs<F: Fn(&Image)>(&self, apply: F) -> impl Future<Output = ()> + use<F> {
        let (metadata, clock) = (Arc::clone(&self.metadata), self.host.clock().clone());
        async move { metadata.follow_configs(&clock, apply).await }
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.abort_at_stop(self.host.spawn(name, self.in_background(name, Box::pin(task))));
    }

    fn keep_running<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        name: &'static str,
        run: impl Fn(Arc<BrokerServer>) -> F + Send + 'static,
    ) {
        let broker = Arc::clone(self);
        let make = move || broker.in_background(name, Box::pin(run(Arc::clone(&broker))));
        self.abort_at_stop(self.host.spawn_restarting(name, make));
    }

    fn in_background(&self, name: &'static str, task: BoxedTask) -> Background<Instrumented<BoxedTask>> {
        self.host.background(task.instrument(logging::debug_span!("task", task = name)))
    }

    fn abort_at_stop(&self, task: Task<()>) {
        self.tasks.lock().push(task);
    }
}

/// The servers hold the broker, and the broker holds them. This breaks the cycle when the tasks of a node are dropped.
struct ServerGuard(Arc<BrokerServer>);

impl Drop for ServerGuard {
    fn drop(&mut self) {
        self.0.lifecycle.set_servers(Vec::new());
    }
}

/// Waits until this broker is unfenced, then accepts connections.
async fn serve(broker: Arc<BrokerServer>, bound: Vec<Bound>, security: SecurityRefresh) {
    loop {
        let clock = broker.host.clock();
        let again = clock.now() + bounds::METADATA_FETCH_WAIT;
        // The broker epoch may arrive after the image that contains it, so the check is repeated.
        if broker.metadata.wait_for(clock, again, |image| broker.lifecycle.is_unfenced(image)).await {
            break;
        }
    }
    // The config file may contain a password that a dynamic setting has replaced.
    security.refresh().await;
    let service = Arc::clone(&broker.apis.table).with(Arc::clone(&broker.broker));
    broker.lifecycle.set_servers(bound.into_iter().map(|bound| bound.serve(Arc::clone(&service))).collect());
    logging::info!( node = broker.config.node_id, listeners = ?broker.addresses, "serving");
    let _guard = ServerGuard(broker);
    std::future::pending::<()>().await;
}
