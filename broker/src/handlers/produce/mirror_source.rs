//! Passes a batch for a copy to the source of its mirror, if the mirror allows that.

use std::sync::Arc;

use mirrors::SourceProducer;
use protocol::ErrorCode;
use protocol::messages::produce_request::PartitionProduceData;
use replica::partition::{AppendRequest, Partition};
use settings::topic_settings::TopicSettings;
use settings::write_policy::CopyEnd;

use super::admission::admit_to_log;
use super::verification::Refusal;
use super::waiting::LaterAppend;
use super::{Produce, is_transactional, records};

impl Produce<'_> {
    /// None if the batch stays in this cluster.
    #[inline]
    pub(super) fn source_for(
        &self,
        settings: &TopicSettings,
        data: &PartitionProduceData,
    ) -> Option<Arc<SourceProducer>> {
        let mirror = settings.writes.mirror.as_ref()?;
        let may_forward = settings.writes.copy_end != CopyEnd::Returned
            && data.expected_offset == -1
            && !is_transactional(&records(data)?);
        may_forward.then(|| self.broker.mirrors.producer(mirror))?
    }

    pub(super) async fn forward(
        &self,
        source: &SourceProducer,
        partition: &Arc<Partition>,
        data: &PartitionProduceData,
        request: AppendRequest,
    ) -> Result<LaterAppend, Refusal> {
        // The batch will be copied back.
        admit_to_log(self.broker, partition, &request)?;
        let records = records(data).expect("the batch was admitted");
        source
            .forward(partition, records, self.timeout_ms)
            .await
            .map_err(|_| (ErrorCode::NotLeaderOrFollower, None))
    }
}
