//! `weir controller`: lists, adds and removes voters of the quorum (KIP-853), and unregisters former controllers.

use std::collections::BTreeMap;

use admin::AdminError;
use admin::client::{Client, check_code};
use admin::configs::{EntityKind, alter_request};
use admin::permissions::{self, Operation};
use admin::quorum::{describe_quorum, metadata_log};
use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::describe_quorum_response::{Listener as Listening, ReplicaState};
use protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest, UnregisterControllerRequest};
use protocol::{Request, Str, Uuid};

use crate::cli::ControllerCommand;
use crate::output::Output;

mod force_quorum;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: ControllerCommand) -> Result<Output, String> {
    match command {
        ControllerCommand::List => list(&client, None).await,
        ControllerCommand::Describe { id } => list(&client, id).await,
        ControllerCommand::Add { id, directory_id, address, no_wait } => {
            add(&client, id, directory_id, address, !no_wait).await
        }
        ControllerCommand::Remove { id, directory_id } => remove(&client, id, directory_id).await,
        ControllerCommand::ForceQuorum { server, execute, .. } => {
            force_quorum::run(&client.host, &server, execute && !server.check).await
        }
        ControllerCommand::Unregister { id } => unregister(&client, id).await,
    }
}

/// The quorum as the active controller describes it.
struct Quorum {
    leader: i32,
    end_offset: i64,
    voters: Vec<ReplicaState>,
    observers: Vec<ReplicaState>,
    listeners: BTreeMap<i32, Vec<Listening>>,
}

impl Quorum {
    async fn describe(client: &Client) -> Result<Quorum, String> {
        let response = describe_quorum(client).await?;
        let partition = metadata_log(&response)?.clone();
        let listeners = response.nodes.into_iter().map(|node| (node.node_id, node.listeners)).collect();
        Ok(Quorum {
            leader: partition.leader_id,
            end_offset: partition.high_watermark,
            voters: partition.current_voters,
            observers: partition.observers,
            listeners,
        })
    }

    fn listeners(&self, node: i32) -> &[Listening] {
        self.listeners.get(&node).map_or(&[], Vec::as_slice)
    }

    /// Observers that are controllers report listeners; brokers do not.
    fn controllers(&self) -> impl Iterator<Item = (&ReplicaState, &'static str)> {
        let role = |voter: &ReplicaState| if voter.replica_id == self.leader { "leader" } else { "follower" };
        let voters = self.voters.iter().map(move |voter| (voter, role(voter)));
        let observers =
            self.observers.iter().filter(|observer| !self.listeners(observer.replica_id).is_empty());
        voters.chain(observers.map(|observer| (observer, "observer")))
    }
}

async fn list(client: &Client, only: Option<i32>) -> Result<Output, String> {
    let quorum = Quorum::describe(client).await?;
    let facts = vec![("leader", quorum.leader.into()), ("voters", quorum.voters.len().into())];
    let columns = ["node", "votes", "role", "address", "directory_id", "lag"];
    let mut output = Output::about("controllers", facts, &columns);
    for (replica, role) in quorum.controllers().filter(|(it, _)| only.is_none_or(|id| id == it.replica_id)) {
        let addresses = quorum.listeners(replica.replica_id).iter().map(|l| format!("{}:{}", l.host, l.port));
        // Voters of a static quorum have no directory id.
        let directory = Some(replica.replica_directory_id).filter(|id| *id != Uuid::ZERO);
        output.row(vec![
            replica.replica_id.into(),
            (role != "observer").into(),
            role.into(),
            addresses.collect::<Vec<_>>().into(),
            directory.map(|id| id.to_string()).into(),
            (quorum.end_offset - replica.log_end_offset).max(0).into(),
        ]);
    }
    match only.filter(|_| output.is_empty()) {
        Some(id) => Err(format!("no controller has node id {id}; see `weir controller list`")),
        None => Ok(output),
    }
}

/// These requests cannot be validated, so a dry run checks the permission and returns an empty response.
async fn change<R: Request<Response: Default>>(
    client: &Client,
    request: &R,
) -> Result<R::Response, AdminError> {
    if client.is_dry_run {
        return permissions::check_cluster(client, Operation::Alter).await.map(|()| R::Response::default());
    }
    client.call(request).await
}

async fn unregister(client: &Client, id: i32) -> Result<Output, String> {
    let what = format!("controller {id} was not unregistered");
    if Quorum::describe(client).await?.voters.iter().any(|voter| voter.replica_id == id) {
        return Err(format!("{what}: it is a voter; run `weir controller remove {id}` and stop it first"));
    }
    let response =
        change(client, &UnregisterControllerRequest { controller_id: id, ..Default::default() }).await?;
    check_code(&what, response.error_code, response.error_message.as_ref())?;
    if client.is_dry_run && is_unknown_node(client, id).await? {
        return Err(format!("{what}: it is not registered"));
    }
    let mut output = Output::single(&[("node", id.into()), ("unregistered", true.into())]);
    if client.is_dry_run && admin::cluster_state::brokers(client).await?.contains_key(&id) {
        output.note(format!(
            "node {id} is a broker, and a dry run cannot check that it is also a controller; to remove a broker, \
             use `weir broker delete {id}`"
        ));
    }
    Ok(output)
}

/// No request lists the registered controllers, but the validation of an empty change of settings looks the node up.
async fn is_unknown_node(client: &Client, id: i32) -> Result<bool, AdminError> {
    let mut request = alter_request(EntityKind::Broker, [(Str::from(id.to_string()), Vec::new())]);
    request.validate_only = true;
    let results = client.call(&request).await?.responses;
    // Kafka's brokers use the same error code for every id but their own.
    Ok(results
        .iter()
        .any(|it| it.error_message.as_ref().is_some_and(|why| why.starts_with("No node with id"))))
}

fn parsed(directory_id: Option<String>) -> Result<Option<Uuid>, String> {
    let parsed = directory_id.map(|text| text.parse::<Uuid>());
    parsed
        .transpose()
        .map_err(|e| format!("--directory-id: {e}; `weir storage info` shows a node's directory id"))
}

/// The directory id of the one replica with a node id.
fn directory_of(replicas: &[ReplicaState], id: i32, what: &str) -> Result<Uuid, String> {
    let found: Vec<Uuid> =
        replicas.iter().filter(|r| r.replica_id == id).map(|r| r.replica_directory_id).collect();
    match found[..] {
        [Uuid::ZERO] => Err(format!(
            "node {id} is in a static quorum (controller.quorum.voters); run `weir cluster features set kraft.version=1` to allow voter changes"
        )),
        [directory] => Ok(directory),
        [] => Err(format!("no {what} has node id {id}; see `weir controller list`")),
        _ => Err(format!("node {id} has several directory ids; select one with --directory-id")),
    }
}

async fn add(
    client: &Client,
    id: i32,
    directory_id: Option<String>,
    address: Option<String>,
    ack_when_committed: bool,
) -> Result<Output, String> {
    let quorum = Quorum::describe(client).await?;
    if quorum.voters.iter().any(|voter| voter.replica_id == id) {
        return Err(format!(
            "controller {id} is already a voter (DUPLICATE_VOTER). With a new disk, it votes again as soon as it has \
             caught up; `weir controller list` shows its directory id"
        ));
    }
    let directory = match parsed(directory_id)? {
        Some(directory) => directory,
        None => directory_of(&quorum.observers, id, "observer")?,
    };
    let listeners: Vec<Listener> = match &address {
        Some(address) => {
            let (host, port) = address.rsplit_once(':').ok_or("--address: host:port is expected")?;
            let port = port.parse::<u16>().map_err(|_| "--address: host:port is expected")?;
            let host = Str::from(host.trim_start_matches('[').trim_end_matches(']'));
            // Use the listener name of the existing voters, by which they connect to each other.
            let name = quorum.listeners(quorum.leader).first().map(|listener| listener.name.clone());
            let name = name.ok_or("the quorum does not report its listener names")?;
            vec![Listener { name, host, port, ..Default::default() }]
        }
        None => {
            let known = quorum.listeners(id).iter();
            known
                .map(|l| Listener {
                    name: l.name.clone(),
                    host: l.host.clone(),
                    port: l.port,
                    ..Default::default()
                })
                .collect()
        }
    };
    if listeners.is_empty() {
        return Err(format!("the address of controller {id} is unknown; use --address"));
    }
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: client.timeout_ms(),
        voter_id: id,
        voter_directory_id: directory,
        listeners,
        ack_when_committed,
        ..Default::default()
    };
    let response = change(client, &request).await?;
    check_code(&format!("controller {id}"), response.error_code, response.error_message.as_ref())?;
    Ok(Output::single(&[("added", id.into()), ("directory_id", directory.to_string().into())]))
}

async fn remove(client: &Client, id: i32, directory_id: Option<String>) -> Result<Output, String> {
    let directory = match parsed(directory_id)? {
        Some(directory) => directory,
        None => directory_of(&Quorum::describe(client).await?.voters, id, "voter")?,
    };
    if client.is_dry_run && Quorum::describe(client).await?.voters.len() == 1 {
        return Err("the quorum has only one voter, which cannot be removed".to_owned());
    }
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id,
        voter_directory_id: directory,
        ..Default::default()
    };
    let response = change(client, &request).await?;
    check_code(&format!("controller {id}"), response.error_code, response.error_message.as_ref())?;
    Ok(Output::single(&[("removed", id.into()), ("directory_id", directory.to_string().into())]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(replica_id: i32, directory: u128) -> ReplicaState {
        ReplicaState { replica_id, replica_directory_id: Uuid(directory), ..Default::default() }
    }

    #[test]
    fn a_directory_is_found_by_the_node_unless_there_are_none_or_several() {
        let replicas = [replica(1, 11), replica(2, 12), replica(2, 13), replica(3, 0)];
        assert_eq!(directory_of(&replicas, 1, "voter"), Ok(Uuid(11)));
        let refused = |id| directory_of(&replicas, id, "voter").expect_err("refused");
        assert!(refused(2).contains("--directory-id"), "{}", refused(2));
        assert!(refused(3).contains("kraft.version"), "{}", refused(3));
        assert!(refused(4).contains("weir controller list"), "{}", refused(4));
    }
}
