//! `weir broker`: list, describe, drain, unregister, wait.

use std::collections::BTreeSet;

use admin::client::{Client, check_code, to_message};
use admin::cluster_state::{ClusterState, registered, share};
use admin::log_dirs::log_dirs_of;
use admin::permissions::{Operation, check_cluster};
use admin::quorum::describe_quorum;
use admin::wait_limit::WaitLimit;
use protocol::messages::UnregisterBrokerRequest;
use serde_json::Value;

use super::cluster::{LOG_DIR_COLUMNS, newest_version, sums, versions_of};
use crate::cli::{BrokerCommand, BrokerIds};
use crate::output::Output;
use crate::progress::Progress;

pub(crate) mod drain;
pub mod wait;

/// Runs the command and returns its output.
pub async fn run(client: Client, wait_limit: WaitLimit, command: BrokerCommand) -> Result<Output, String> {
    match command {
        BrokerCommand::List => list(&client).await,
        BrokerCommand::Describe { id } => describe(&client, id).await,
        BrokerCommand::Drain(args) => drain::run(&client, wait_limit, &args).await,
        BrokerCommand::Unregister { brokers, force } => unregister(&client, &brokers, force).await,
        BrokerCommand::Wait { id } => {
            let clock = client.host.clock();
            let mut progress = Progress::new(clock, format!("broker {id}, replicas in sync"), None);
            let begun = clock.now();
            let in_sync =
                wait::until_in_sync(&client, id, &wait_limit.deadline(begun), &mut progress).await?;
            let mut output = Output::new(&["broker", "replicas", "in_sync", "seconds"]);
            let seconds = (clock.now() - begun).as_millis() as f64 / 1000.0;
            output.row(vec![id.into(), in_sync.into(), in_sync.into(), seconds.into()]);
            Ok(output)
        }
    }
}

async fn list(client: &Client) -> Result<Output, String> {
    let state = ClusterState::read(client, None, None).await?;
    let columns = ["broker", "address", "rack", "fenced", "leaders", "replicas", "out_of_sync"];
    let mut output = Output::new(&columns);
    for (id, broker) in &state.brokers {
        let share = share(&state, *id);
        output.row(vec![
            (*id).into(),
            broker.address().into(),
            broker.rack.clone().into(),
            broker.is_fenced.into(),
            share.leaders.into(),
            share.replicas.into(),
            share.out_of_sync.into(),
        ]);
    }
    Ok(output)
}

async fn describe(client: &Client, id: i32) -> Result<Output, String> {
    let state = ClusterState::read(client, None, None).await?;
    let broker = registered(&state, id)?;
    let share = share(&state, id);
    let roles = roles(client, id).await;
    let mut facts = vec![
        ("broker", id.into()),
        ("address", broker.address().into()),
        ("rack", broker.rack.clone().into()),
        ("fenced", broker.is_fenced.into()),
        ("roles", roles.as_ref().ok().cloned().into()),
        ("leaders", share.leaders.into()),
        ("preferred_leaders", share.preferred_leaders.into()),
        ("replicas", share.replicas.into()),
        ("out_of_sync", share.out_of_sync.into()),
    ];
    let newest = match broker.is_fenced {
        true => Value::Null,
        false => newest_version(&versions_of(client, id).await?),
    };
    facts.push(("newest_version", newest));
    let mut output = Output::about("log_dirs", facts, LOG_DIR_COLUMNS);
    if let Err(why) = roles {
        output.note(format!("cannot determine whether the broker is also a controller: {why}"));
    }
    if broker.is_fenced {
        output.note(format!("broker {id} is fenced: it is down or still starting"));
        return Ok(output);
    }
    for dir in log_dirs_of(client, id).await? {
        output.row(sums(id, &dir));
    }
    Ok(output)
}

/// The roles of the node. Fails without an active controller.
async fn roles(client: &Client, id: i32) -> Result<Vec<&'static str>, String> {
    let response = client.aside(describe_quorum(client)).await?;
    let quorum = response.topics.iter().flat_map(|t| &t.partitions).next();
    let votes = quorum.is_some_and(|q| q.current_voters.iter().any(|voter| voter.replica_id == id));
    let is_active = quorum.is_some_and(|q| q.leader_id == id);
    let controller = votes.then_some(if is_active { "active controller" } else { "controller" });
    Ok(["broker"].into_iter().chain(controller).collect())
}

/// The selected broker ids, without duplicates.
fn meant(brokers: &BrokerIds, state: &ClusterState) -> Vec<i32> {
    let from = brokers.all_from.into_iter().flat_map(|from| state.brokers.range(from..)).map(|(id, _)| *id);
    let ids: BTreeSet<i32> = brokers.ids.iter().copied().chain(from).collect();
    ids.into_iter().collect()
}

async fn unregister(client: &Client, brokers: &BrokerIds, force: bool) -> Result<Output, String> {
    let state = ClusterState::read(client, None, None).await?;
    let ids = meant(brokers, &state);
    if !force {
        ids.iter().try_for_each(|id| refuse_in_use(&state, *id))?;
    }
    let mut output = Output::new(&["broker", "unregistered"]);
    for id in ids {
        if client.is_dry_run {
            registered(&state, id)?;
            check_cluster(client, Operation::Alter).await?;
        } else {
            unregister_one(client, id).await?;
        }
        output.row(vec![id.into(), (!client.is_dry_run).into()]);
        if state.replicas_of(id).next().is_some() {
            output.note(format!(
                "broker {id} still has replicas; `weir broker drain {id} --execute` replaces them"
            ));
        }
    }
    Ok(output)
}

pub(crate) async fn unregister_one(client: &Client, id: i32) -> Result<(), String> {
    let request = UnregisterBrokerRequest { broker_id: id, ..Default::default() };
    let response = client.cluster.call_any(&request, false).await.map_err(to_message)?;
    check_code(
        &format!("broker {id} was not unregistered"),
        response.error_code,
        response.error_message.as_ref(),
    )
}

/// A live broker would register again or keep running unregistered. Replicas on a removed broker never recover.
fn refuse_in_use(state: &ClusterState, id: i32) -> Result<(), String> {
    if !registered(state, id)?.is_fenced {
        return Err(format!("broker {id} is alive: stop it first, or use --force"));
    }
    let held: Vec<_> = state.replicas_of(id).collect();
    let Some(first) = held.first() else { return Ok(()) };
    Err(format!(
        "broker {id} still has {} replicas (e.g. {first}): replace them with `weir broker drain {id} --execute`, \
         which also works for a broker that is lost. With --force, their partitions stay under-replicated",
        held.len()
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use protocol::Str;

    use super::*;
    use admin::cluster_state::{BrokerState, PartitionState, Share};

    fn state(is_fenced: bool, replicas: &[i32]) -> ClusterState {
        let broker = BrokerState { host: "h".to_owned(), port: 9092, rack: None, is_fenced };
        let partition = PartitionState {
            topic: Str::from_static("t"),
            leader: Some(2),
            replicas: replicas.to_vec(),
            isr: vec![2],
            ..Default::default()
        };
        ClusterState { brokers: BTreeMap::from([(1, broker)]), partitions: vec![partition] }
    }

    #[test]
    fn a_broker_is_unregistered_only_when_it_is_down_and_has_no_replicas() {
        assert_eq!(refuse_in_use(&state(true, &[2]), 1), Ok(()));
        let alive = refuse_in_use(&state(false, &[2]), 1).expect_err("refused");
        assert!(alive.contains("alive") && alive.contains("stop it first"), "{alive}");
        let holds = refuse_in_use(&state(true, &[2, 1]), 1).expect_err("refused");
        assert!(holds.contains("t-0") && holds.contains("weir broker drain 1 --execute"), "{holds}");
        let unknown = refuse_in_use(&state(true, &[2]), 7).expect_err("refused");
        assert!(unknown.contains("weir broker list"), "{unknown}");
    }

    #[test]
    fn brokers_are_named_one_by_one_or_from_an_id_on() {
        let mut state = state(false, &[1]);
        let broker = state.brokers[&1].clone();
        state.brokers.extend([(5, broker.clone()), (7, broker)]);
        let named = |ids: &[i32], all_from| meant(&BrokerIds { ids: ids.to_vec(), all_from }, &state);
        assert_eq!((named(&[7, 1, 7], None), named(&[1], Some(5))), (vec![1, 7], vec![1, 5, 7]));
        assert_eq!(named(&[], Some(8)), [0i32; 0]);
    }

    #[test]
    fn the_share_of_a_broker_is_counted() {
        let expected = Share { leaders: 0, preferred_leaders: 1, replicas: 1, out_of_sync: 1 };
        assert_eq!(share(&state(false, &[1, 2]), 1), expected);
        assert_eq!(share(&state(false, &[2]), 1), Share::default());
    }
}
