//! `weir controller force-quorum`: makes a stopped controller the only voter after the others were lost.

use host::Host;
use metadata::features::KRAFT_VERSION;
use node::recovery::StoppedNode;

use crate::cli::ServerArgs;
use crate::output::Output;
use crate::server::read_plan;

pub(super) async fn run(host: &Host, server: &ServerArgs, execute: bool) -> Result<Output, String> {
    let plan = read_plan(server)?;
    let forced = StoppedNode::open(host, &plan).await?.force_quorum(execute).await?;
    let age = forced.changed_ms.map(|changed_ms| (host.clock().wall_ms() - changed_ms).max(0) / 1000);
    let facts = vec![
        ("voter", plan.node_id().into()),
        ("dropped_voters", forced.dropped_voters.into()),
        ("metadata_end_offset", forced.image.end_offset.into()),
        ("last_change_seconds_ago", age.into()),
        ("topics", forced.image.topics.len().into()),
        ("forced", execute.into()),
    ];
    let mut output = Output::about("risks", facts, &["partition", "may_lose"]);
    for (partition, risk) in forced.risks {
        output.row(vec![partition.into(), risk.into()]);
    }
    output.note(
        "Changes of the metadata that only the dropped voters have are lost: topics, settings, users and ACLs. If \
         several controllers have survived, use the one with the highest metadata_end_offset.",
    );
    output.note(
        "An earlier, shorter retention may apply again and delete records. To check the settings first, start the \
         brokers with log.initial.task.delay.ms=3600000.",
    );
    output.note(match (execute, forced.image.features.level(KRAFT_VERSION)) {
        (false, _) => "Nothing was changed. Stop all nodes, and add --execute to make this node the only voter.",
        (true, 0) => {
            "Start this node. Format the other controllers again before you start them; they become voters \
             when they have caught up."
        }
        (true, _) => {
            "Start this node. Format the other controllers again with --no-initial-controllers before you start \
             them, and add them with `weir controller add`."
        }
    });
    Ok(output)
}
