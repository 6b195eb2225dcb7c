//! `weir group reset-offsets`: computes new offsets and, with `--execute`, commits them.

use admin::client::Client;
use admin::groups::GroupType;
use admin::groups::describe::{Described, describe};
use admin::groups::reset::{self, Move, Moves, Place};
use admin::{moment, ownership};

use super::every_name;
use crate::cli::ResetArgs;
use crate::output::Output;
use crate::progress::Progress;

fn place(args: &ResetArgs, now_ms: i64) -> Result<Place, String> {
    Ok(match args {
        ResetArgs { to_earliest: true, .. } => Place::Earliest,
        ResetArgs { to_latest: true, .. } => Place::Latest,
        ResetArgs { to_offset: Some(offset), .. } => Place::Offset(*offset),
        ResetArgs { shift_by: Some(count), .. } => Place::Shift(*count),
        ResetArgs { to_datetime: Some(text), .. } => Place::Time(moment::time_ms(text)?),
        ResetArgs { by_duration: Some(ms), .. } => Place::Time(now_ms.saturating_sub(*ms)),
        _ => Place::Current,
    })
}

/// Shows the new offsets of the given groups, and commits them with `--execute`.
pub(super) async fn run(client: &Client, args: ResetArgs) -> Result<Output, String> {
    let place = place(&args, client.host.clock().wall_ms())?;
    let names = if args.all_groups { every_name(client, None).await? } else { args.names.clone() };
    let mut output = Output::new(&["group", "topic", "partition", "current_offset", "new_offset"]);
    let clock = client.host.clock();
    let mut progress = Progress::new(clock, "groups", Some(names.len() as u64));
    let ownership = ownership::read(client, &[]).await?;
    for name in &names {
        let moved = match ownership.check_group(name) {
            Ok(()) => one_group(client, name, place, &args, &mut output).await,
            Err(why) if args.all_groups => {
                output.note(format!("skipped: {why}"));
                Ok(Moves::new())
            }
            Err(why) => Err(why.into()),
        };
        progress.add(1);
        match moved {
            Ok(moved) => {
                for (key, Move { current, new, .. }) in moved {
                    let row = [
                        name.as_str().into(),
                        key.0.as_str().into(),
                        key.1.into(),
                        current.into(),
                        new.into(),
                    ];
                    output.row(row.to_vec());
                }
            }
            Err(why) => output.failure(why),
        }
    }
    if !args.execute {
        output.note("nothing was changed; add --execute to reset the offsets");
    }
    Ok(output)
}

async fn one_group(
    client: &Client,
    name: &str,
    place: Place,
    args: &ResetArgs,
    output: &mut Output,
) -> Result<Moves, String> {
    // A group that does not exist is accepted, so that offsets can be set before its first member joins.
    let kind = if args.share { GroupType::Share } else { GroupType::Classic };
    let new_group = || Described { name: name.to_owned(), kind, ..Described::default() };
    let group = describe(client, name).await?.unwrap_or_else(new_group);
    if args.share && group.kind != kind {
        return Err(format!("group {name} is a {} group; omit --share", group.kind.name()));
    }
    let (mut moves, omitted) = reset::plan(client, &group, &args.topics, place).await?;
    if let Some(position) = &args.to {
        let partitions: Vec<_> = moves.keys().cloned().collect();
        let offsets = Box::pin(position.offsets(client, &partitions)).await?;
        output.remarks.notes.extend(position.warning(client, &partitions).await);
        for (partition, moved) in &mut moves {
            moved.new = offsets[partition].min(moved.end).max(moved.begin);
        }
    }
    if !omitted.is_empty() {
        let names: Vec<&str> = omitted.iter().map(|name| name.as_str()).collect();
        output.note(format!(
            "group {name}: the repartition topics of Kafka Streams are not reset ({}); --topic selects one. The stores \
             keep their content",
            names.join(", ")
        ));
    }
    if args.execute {
        let new = moves.iter().map(|(partition, moved)| (partition.clone(), moved.new)).collect();
        reset::apply(client, &group, new).await?;
    }
    Ok(moves)
}
