//! Tests what survives a clean shutdown and a process crash.

use ::metadata::Record;
use host::sim::{CrashKind, Node};
use protocol::messages::RemoveTopicRecord;

use super::*;

/// Starts a controller and the first incarnation of a broker.
async fn first_life(controller: Host, node: Node, driver: Host) -> Rig {
    let (controller, handle) = TestController::start(&controller).await;
    let controllers = super::controllers(&handle);
    life(controller, controllers, node, driver).await
}

/// Starts the broker on the files of its earlier incarnations.
async fn life(
    controller: Arc<TestController>,
    controllers: ControllerEndpoints,
    node: Node,
    host: Host,
) -> Rig {
    let broker = BrokerServer::start(&node.host(), config(&[]), controllers.clone()).await.unwrap();
    broker.ready().await;
    Rig { controller, broker, controllers, node, host }
}

/// Runs two incarnations of a broker. The first always ends with a process crash.
pub(super) fn two_lives<F, G>(
    first: impl FnOnce(Rig) -> F + Send + 'static,
    second: impl FnOnce(Rig) -> G + Send + 'static,
) where
    F: Future<Output = Rig> + Send + 'static,
    G: Future<Output = ()> + Send + 'static,
{
    let world = World::new(7);
    let (controller_node, node, driver) = (world.node("controller"), world.node("broker"), world.host());
    let (now, again) = (node.clone(), node.clone());
    let run = async move { first(first_life(controller_node.host(), now, driver).await).await };
    let Rig { controller, controllers, host, .. } = world.block_on(LIMIT, run).unwrap();
    node.crash(CrashKind::Process);
    node.restart();
    let run = async move { second(life(controller, controllers, again, host).await).await };
    world.block_on(LIMIT, run).unwrap();
}

fn lives_again(is_clean: bool) {
    let first = async move |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        for value in ["a", "b"] {
            assert_eq!(rig.produce("t", -1, batch(&[value]).to_bytes()).await.error_code, 0);
        }
        if is_clean {
            rig.broker.stop().await;
        }
        rig
    };
    two_lives(first, async move |rig: Rig| {
        let former = rig.broker.link.identity.previous_broker_epoch;
        assert_eq!(former >= 0, is_clean, "only a stop in order tells its epoch");
        let data = rig.fetch(&fetch_request("t", 0)).await;
        assert_eq!(records(&data), [(0, "a".to_owned()), (1, "b".to_owned())]);
        assert_eq!(rig.produce("t", -1, batch(&["c"]).to_bytes()).await.base_offset, 2);
    });
}

#[test]
fn acknowledged_records_survive_a_clean_shutdown() {
    lives_again(true);
}

#[test]
fn acknowledged_records_survive_a_crash_of_the_process() {
    lives_again(false);
}

#[test]
fn deleted_records_stay_deleted_after_a_crash() {
    let first = async move |rig: Rig| {
        rig.topic("t", &[1], &[]).await;
        assert_eq!(rig.produce("t", -1, batch(&["a"]).to_bytes()).await.error_code, 0);
        assert_eq!(rig.produce("t", -1, batch(&["b"]).to_bytes()).await.error_code, 0);
        rig.delete_records("t", 1).await;
        rig
    };
    two_lives(first, async move |rig: Rig| {
        let deleted = rig.fetch(&fetch_request("t", 0)).await;
        assert_eq!(code(deleted.error_code), ErrorCode::OffsetOutOfRange);
        assert_eq!(records(&rig.fetch(&fetch_request("t", 1)).await), [(1, "b".to_owned())]);
    });
}

/// After cluster maintenance, a broker may start before the controllers, give up and restart. A controller may have
/// registered the first attempt. The broker must reuse that incarnation id, or the controller would assume that it has
/// lost records.
#[test]
fn a_start_without_a_controller_leaves_clean_logs_clean() {
    let world = World::new(7);
    let (controller_node, node, driver) = (world.node("controller"), world.node("broker"), world.host());
    let (first, again, third) = (node.clone(), node.clone(), node.clone());
    let controller_host = controller_node.host();
    let controllers = world
        .block_on(LIMIT, async move {
            let rig = first_life(controller_host, first, driver).await;
            rig.topic("t", &[1], &[]).await;
            rig.broker.stop().await;
            rig.controllers
        })
        .unwrap();
    controller_node.crash(CrashKind::Process);
    node.crash(CrashKind::Process);
    node.restart();
    let unreachable = controllers.clone();
    let first_incarnation = world
        .block_on(LIMIT, async move {
            let broker = BrokerServer::start(&again.host(), config(&[]), unreachable).await.unwrap();
            again.host().clock().sleep(Duration::from_secs(6)).await;
            let read = |fs: &host::Fs| fs.read_to_end("/data/replication-offset-checkpoint".as_ref());
            let checkpoint = again.host().disk("/data".as_ref()).run(read).await.unwrap().unwrap();
            assert!(
                String::from_utf8_lossy(&checkpoint).contains("\nt 0 0\n"),
                "it keeps the entries of unopened logs"
            );
            broker.stop().await;
            broker.link.identity.incarnation_id
        })
        .unwrap();
    node.crash(CrashKind::Process);
    node.restart();
    let response = async move {
        let broker = BrokerServer::start(&third.host(), config(&[]), controllers).await.unwrap();
        (broker.link.identity.previous_broker_epoch, broker.link.identity.incarnation_id)
    };
    let (previous_epoch, incarnation) = world.block_on(LIMIT, response).unwrap();
    assert!(previous_epoch >= 0 && incarnation == first_incarnation, "{previous_epoch} {incarnation}");
}

#[test]
fn a_second_broker_on_the_same_directory_is_refused() {
    with_broker(&[], async |rig: Rig| {
        let second = BrokerServer::start(&rig.broker.host, config(&[]), rig.controllers.clone()).await;
        let error = second.expect_err("refused").to_string();
        assert!(error.contains("in use"), "{error}");
    });
}

#[test]
fn a_log_whose_topic_was_deleted_while_the_broker_was_down_is_deleted() {
    let world = World::new(7);
    let (controller_node, node, driver) = (world.node("controller"), world.node("broker"), world.host());
    let (first, again) = (node.clone(), node.clone());
    let (controller_host, driver_again) = (controller_node.host(), driver.clone());
    let (controller, controllers, id) = world
        .block_on(LIMIT, async move {
            let rig = first_life(controller_host, first, driver).await;
            let id = rig.topic("t", &[1], &[]).await;
            assert_eq!(rig.produce("t", -1, batch(&["of the first topic"]).to_bytes()).await.error_code, 0);
            (rig.controller, rig.controllers, id)
        })
        .unwrap();
    node.crash(CrashKind::Process);
    node.restart();
    world
        .block_on(LIMIT, async move {
            // A controller beside the broker has its own log there.
            let own = config(&[]).log_dirs[0].join("__cluster_metadata-0");
            again.host().disk(&own).run(move |fs| fs.create_dir_all(&own).unwrap()).await.unwrap();
            let removal = RemoveTopicRecord { topic_id: id, ..Default::default() };
            controller.append(vec![Record::from(removal)]);
            let rig = life(controller, controllers, again, driver_again).await;
            let dir = rig.broker.config.log_dirs[0].clone();
            let names = rig.broker.host.disk(&dir).run(move |fs| fs.list(&dir).unwrap()).await.unwrap();
            let logs: Vec<&String> = names.iter().filter(|name| name.starts_with("t-0")).collect();
            assert!(logs.len() == 1 && logs[0].ends_with("-delete"), "{names:?}");
            assert!(names.iter().any(|name| name == "__cluster_metadata-0"), "{names:?}");
            // A new topic with the same name starts empty.
            rig.topic("t", &[1], &[]).await;
            assert_eq!(rig.produce("t", -1, batch(&["of the second"]).to_bytes()).await.base_offset, 0);
        })
        .unwrap();
}

#[test]
fn unflushed_records_without_a_topic_id_are_set_aside_after_a_crash() {
    // A power failure can leave the file missing or empty.
    for (is_missing, has_mark) in [(true, false), (false, false), (false, true)] {
        let first = async move |rig: Rig| {
            let id = rig.topic("t", &[1], &[]).await;
            assert_eq!(rig.produce("t", -1, batch(&["of any topic t"]).to_bytes()).await.error_code, 0);
            let dir = rig.broker.config.log_dirs[0].clone();
            let path = dir.join("t-0/partition.metadata");
            let lose = move |fs: &host::Fs| match is_missing {
                true => fs.remove_file(&path),
                false => fs.atomic_write(&path, b""),
            };
            rig.broker.host.disk(&dir).run(lose).await.unwrap().unwrap();
            if !has_mark {
                let mark = dir.join(format!("t-0/{id}.topic-id"));
                rig.broker.host.disk(&dir).run(move |fs| fs.remove_file(&mark)).await.unwrap().unwrap();
            }
            rig
        };
        two_lives(first, async move |rig: Rig| {
            assert_eq!(records(&rig.fetch(&fetch_request("t", 0)).await).len(), usize::from(has_mark));
            let dir = rig.broker.config.log_dirs[0].clone();
            let names = rig.broker.host.disk(&dir).run(move |fs| fs.list(&dir).unwrap()).await.unwrap();
            assert_eq!(
                names.iter().filter(|name| name.ends_with("-stray")).count(),
                usize::from(!has_mark),
                "{names:?}"
            );
        });
    }
}

/// Checkpoints identify logs by name and are written periodically.
#[test]
fn a_recreated_topic_does_not_inherit_the_log_start() {
    let first = async |rig: Rig| {
        let id = rig.topic("t", &[1], &[]).await;
        for value in ["a", "b", "c"] {
            assert_eq!(rig.produce("t", -1, batch(&[value]).to_bytes()).await.error_code, 0);
        }
        rig.delete_records("t", 2).await;
        rig.sleep(61).await;
        rig.delete(id).await;
        rig.topic("t", &[1], &[]).await;
        assert_eq!(rig.produce("t", -1, batch(&["new"]).to_bytes()).await.base_offset, 0);
        rig
    };
    two_lives(first, async |rig: Rig| {
        assert_eq!(records(&rig.fetch(&fetch_request("t", 0)).await), [(0, "new".to_owned())]);
    });
}

#[test]
fn a_broker_stops_with_a_reason_when_the_controllers_have_lost_metadata() {
    with_broker(&[], async move |rig: Rig| {
        rig.controller.lose_records();
        let why = rig.broker.failed().await;
        assert!(why.contains("the controllers have lost metadata"), "{why}");
    });
}
