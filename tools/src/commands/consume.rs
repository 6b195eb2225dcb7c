//! `weir consume`: prints the records of a topic, alone or as a member of a consumer group or share group.
//!
//! Records are ordered within a partition, but not across partitions. A share group does not order them at all.

mod group;
mod member;
mod printer;
mod reader;
mod share;
mod share_session;

use admin::client::Client;
use admin::offsets::LATEST;
use tokio::sync::mpsc;

use self::member::{Member, Protocol};
use self::printer::Printer;
use self::reader::{BATCHES_AHEAD, Reader};
use crate::cli::ConsumeArgs;

/// Consumes until interrupted, or until `--max` or `--exit-at-end` applies.
pub async fn run(client: Client, args: ConsumeArgs) -> Result<(), String> {
    let topic = client.topic(&args.topic).await?;
    let mut partitions: Vec<i32> = topic.partitions.iter().map(|p| p.partition_index).collect();
    partitions.sort_unstable();
    let (name, protocol) = match (&args.group, &args.share) {
        (Some(name), _) => (name, Protocol::Consumer),
        (_, Some(name)) => (name, Protocol::Share),
        _ => return without_group(&client, &args, partitions).await,
    };
    // The member has its own connections, so that heartbeats do not wait behind fetches.
    let mut member = Member::new(client.reconnecting(), protocol, name, &topic);
    let client = client.reconnecting();
    let consumed = match protocol {
        Protocol::Consumer => group::run(&client, &args, &partitions, &mut member).await,
        Protocol::Share => share::run(&client, &args, &partitions, &mut member).await,
    };
    member.leave().await;
    consumed
}

async fn without_group(client: &Client, args: &ConsumeArgs, mut partitions: Vec<i32>) -> Result<(), String> {
    if let Some(one) = args.partition {
        if !partitions.contains(&one) {
            return Err(format!(
                "topic {0} has no partition {one}; see `weir topic describe {0}`",
                args.topic
            ));
        }
        partitions = vec![one];
    }
    let (sender, mut batches) = mpsc::channel(BATCHES_AHEAD);
    let mut expected = args.exit_at_end.then_some(0);
    for partition in partitions {
        let reader = Reader::new(client, args, partition);
        let from = reader.start(&args.from).await?;
        let until = if args.exit_at_end { Some(reader.offset_at(LATEST).await?) } else { None };
        expected = expected.zip(until).map(|(sum, until)| sum + until.saturating_sub(from).max(0) as u64);
        reader.spawn(from, until, sender.clone());
    }
    drop(sender);
    let mut printer = Printer::new(&client.host, args, expected);
    let mut result = Ok(());
    while printer.left() > 0 {
        match batches.recv().await {
            Some(Ok(batch)) => {
                for record in batch.records {
                    printer.print(batch.partition, &record);
                }
            }
            // The other partitions are still printed.
            Some(Err(why)) => result = result.and(Err(why)),
            None => return result,
        }
    }
    Ok(())
}
