//! StreamsGroupTopologyDescriptionUpdate (key 93, KIP-1331): a member sends the processor graph of its topology.

use std::sync::Arc;

use broker::Broker;
use coordination::group_coordinator::{GroupError, accepted};
use coordinator::{StreamsDescription, StreamsOperation};
use protocol::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest as Request,
    StreamsGroupTopologyDescriptionUpdateResponse as Response,
};
use wire::{Context, Operation, Reply};

pub async fn handle(broker: Arc<Broker>, cx: Context, request: Request) -> Reply<Response> {
    let group = request.group_id.clone();
    let description = match check(&broker, &cx, request) {
        Ok(description) => description,
        Err(error) => return Reply::Now(refused(error)),
    };
    let pending = broker
        .groups
        .submit_streams(&group, |ticket| StreamsOperation::StoreDescription(description, ticket));
    Reply::later(async move { accepted(pending).await.map_or_else(refused, |()| Response::default()) })
}

fn check(broker: &Broker, cx: &Context, request: Request) -> Result<StreamsDescription, GroupError> {
    broker.groups.check_streams_access(cx, Operation::Read, &request.group_id)?;
    Ok(StreamsDescription::new(request)?)
}

fn refused(GroupError { error_code, error_message }: GroupError) -> Response {
    Response { error_code, error_message, ..Default::default() }
}
