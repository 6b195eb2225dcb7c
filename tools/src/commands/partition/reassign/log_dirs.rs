//! Follows and cancels the moves of a plan between log directories. The rollback file that Kafka's tool prints has a
//! directory for every replica.

use admin::client::Client;
use admin::cluster_state;
use admin::reassignments::log_dirs::{Placed, assign, by_broker};
use admin::wait_limit::WaitLimit;
use protocol::Str;
use protocol::messages::DescribeLogDirsResponse;

use crate::output::Output;
use crate::progress::Progress;

/// The location of a replica, as reported by its broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Place {
    /// None if the replica does not exist yet.
    log_dir: Option<Str>,
    moves_to: Option<Str>,
}

/// Pairs each replica of a plan with its current location.
async fn places<'a>(client: &Client, wanted: &'a [Placed]) -> Result<Vec<(&'a Placed, Place)>, String> {
    let mut found = Vec::new();
    for (broker, wanted) in by_broker(wanted) {
        let response =
            cluster_state::log_dirs_with(client, broker, wanted.iter().map(|placed| &placed.key)).await?;
        found.extend(wanted.into_iter().map(|placed| (placed, place(&response, placed))));
    }
    Ok(found)
}

fn place(response: &DescribeLogDirsResponse, wanted: &Placed) -> Place {
    let mut place = Place::default();
    for dir in &response.results {
        let of_topic = dir.topics.iter().filter(|topic| topic.name == wanted.key.0);
        for p in of_topic.flat_map(|topic| &topic.partitions).filter(|p| p.partition_index == wanted.key.1) {
            let which = if p.is_future_key { &mut place.moves_to } else { &mut place.log_dir };
            *which = Some(dir.log_dir.clone());
        }
    }
    place
}

/// Counts the existing replicas that are not in their planned directory.
pub(super) async fn count_moves(client: &Client, wanted: &[Placed]) -> Result<usize, String> {
    let places = places(client, wanted).await?;
    let would_move = |(placed, place): &&(&Placed, Place)| {
        place.log_dir.as_ref().is_some_and(|log_dir| !is_planned(log_dir, placed))
    };
    Ok(places.iter().filter(would_move).count())
}

/// Reports which replicas are in their target directories, optionally after waiting. Returns whether any are still
/// moving.
pub(super) async fn follow(
    client: &Client,
    wait_limit: WaitLimit,
    wanted: &[Placed],
    wait: bool,
    output: &mut Output,
) -> Result<bool, String> {
    if wanted.is_empty() {
        return Ok(false);
    }
    let clock = client.host.clock();
    let deadline = wait_limit.deadline_if_set(clock.now());
    let mut progress = Progress::new(clock, "replicas in their log directories", None);
    let places = loop {
        let begun = clock.now();
        let places = places(client, wanted).await?;
        let moving = places.iter().filter(|(_, place)| place.moves_to.is_some()).count();
        if moving == 0 || !wait || !deadline.pause(clock, clock.now() - begun).await {
            break places;
        }
        let (done, of) = ((wanted.len() - moving) as u64, wanted.len() as u64);
        progress.set(done, of, format!("{moving} still moving"));
    };
    drop(progress);
    report(&places, output);
    Ok(places.iter().any(|(_, place)| place.moves_to.is_some()))
}

/// Brokers report absolute paths. A plan may have the relative path of `log.dirs`.
fn is_planned(log_dir: &str, placed: &Placed) -> bool {
    std::path::Path::new(log_dir).ends_with(placed.log_dir.trim_start_matches("./"))
}

fn report(places: &[(&Placed, Place)], output: &mut Output) {
    let mut there = 0;
    for (placed, place) in places {
        let what = format!("the replica of {}-{} on broker {}", placed.key.0, placed.key.1, placed.broker);
        match place {
            Place { moves_to: Some(to), .. } => output.note(format!("{what} is still moving to {to}")),
            Place { log_dir: Some(log_dir), .. } if is_planned(log_dir, placed) => there += 1,
            Place { log_dir: Some(log_dir), .. } => output.failure(format!(
                "{what} is in {log_dir} instead of {} and is not moving: the plan was not executed, was \
                 cancelled or failed; check the broker's log",
                placed.log_dir
            )),
            Place { log_dir: None, .. } => {}
        }
    }
    if there > 0 {
        output.note(format!("{there} of {} replicas are in the log directories of the plan", places.len()));
    }
}

/// Cancels running moves and returns their number.
pub(super) async fn cancel(client: &Client, wanted: &[Placed]) -> Result<usize, String> {
    let moving = places(client, wanted).await?.into_iter().filter(|(_, place)| place.moves_to.is_some());
    let back: Vec<Placed> = moving
        .filter_map(|(placed, place)| Some(Placed { log_dir: place.log_dir?, ..placed.clone() }))
        .collect();
    if !client.is_dry_run {
        assign(client, &back).await?;
    }
    Ok(back.len())
}
