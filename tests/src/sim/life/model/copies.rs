//! What a fail-over may lose. A record that the standby lacks must be saved, unless the former primary may have removed it.

use protocol::Uuid;

use super::{Contents, PartitionModel, Record, TopicModel};
use crate::sim::life::Saved;

impl TopicModel {
    /// The model of a copy of the present topic.
    pub(in crate::sim::life) fn of_copy(&self, id: Uuid) -> TopicModel {
        let own = self.partitions.iter().filter(|((of, _), _)| Some(*of) == self.id);
        let partitions = own.map(|((_, index), partition)| ((id, *index), partition.clone())).collect();
        TopicModel { id: Some(id), partitions, ..self.clone() }
    }

    pub(in crate::sim::life) fn doubt_deletions(&mut self) {
        for ((_, index), partition) in &mut self.partitions {
            let start = self.doubtful_starts.entry(*index).or_default();
            *start = std::mem::take(&mut partition.deleted_to).max(*start);
        }
    }

    /// Records an acknowledgement of the cluster `site`.
    pub(in crate::sim::life) fn acknowledge(
        &mut self,
        site: usize,
        (id, index): (Uuid, i32),
        records: impl IntoIterator<Item = (i64, Record)>,
    ) {
        let is_lost = self.lost.is_some_and(|(lost, _)| lost == site);
        let partition = self.partition(id, index);
        for (offset, record) in records {
            if is_lost {
                partition.lack(offset, record)
            } else {
                partition.acknowledged.push((offset, record))
            }
        }
    }

    pub(in crate::sim::life) fn lose_site(&mut self, site: usize) {
        self.lost = Some((site, self.id.expect("no operation is under way")));
    }

    /// The standby may have an earlier topic of this name, fewer partitions, and earlier start offsets.
    pub(in crate::sim::life) fn continue_with(&mut self, standby: Option<&(Uuid, Vec<Contents>)>) {
        self.doubt_deletions();
        self.id = standby.map(|(id, _)| *id);
        self.partition_count = standby.map_or(0, |(_, all)| all.len() as i32);
        for ((id, index), partition) in &mut self.partitions {
            let contents = standby.filter(|(of, _)| of == id).and_then(|(_, all)| all.get(*index as usize));
            for (offset, record) in std::mem::take(&mut partition.acknowledged) {
                match contents.and_then(|it| it.records.get(&offset)) == Some(&record) {
                    true => partition.acknowledged.push((offset, record)),
                    false => partition.lack(offset, record),
                }
            }
        }
    }

    pub(in crate::sim::life) fn check_uncopied(
        &mut self,
        is_saved: impl Fn((Uuid, i32, i64), &Record) -> bool,
    ) -> Result<usize, String> {
        let (_, lost_id) = self.lost.take().expect("a primary was lost");
        let mut count = 0;
        for ((id, index), partition) in self.partitions.iter().filter(|((id, _), _)| *id == lost_id) {
            let deletable_to = self.doubtful_starts.get(index).copied().unwrap_or(0);
            for (offset, record) in &partition.uncopied {
                let is_saved = is_saved((*id, *index, *offset), record);
                let may_be_gone = *offset < deletable_to
                    || partition.late.contains(offset)
                    || self.may_be_compacted
                        && (partition.may_be_replaced(*offset, record) || self.may_be_committed(record));
                if !is_saved && !may_be_gone {
                    return Err(format!("lost and not saved: {record:?} at {offset} of partition {index}"));
                }
                count += usize::from(is_saved);
            }
        }
        Ok(count)
    }

    /// Makes the acknowledged records doubtful that were saved, and returns their number.
    pub(in crate::sim::life) fn excuse_saved(&mut self, saved: &Saved) -> usize {
        let mut count = 0;
        for ((id, index), partition) in &mut self.partitions {
            let is_saved = |(offset, record): &mut (i64, Record)| {
                saved.get(&(*id, *index, *offset)).is_some_and(|keys| keys.contains(&record.key))
            };
            for (_, record) in partition.acknowledged.extract_if(.., is_saved) {
                partition.doubtful.push(record);
                count += 1;
            }
        }
        count
    }

    /// Whether another transaction has requested to commit a value of this key. It may have got no response.
    fn may_be_committed(&self, record: &Record) -> bool {
        let beginning = format!("{}#", record.key);
        self.committable
            .iter()
            .any(|value| value.starts_with(&beginning) && record.value.as_ref() != Some(value))
    }
}

impl PartitionModel {
    /// It still explains why compaction has removed an earlier record of its key.
    fn lack(&mut self, offset: i64, record: Record) {
        self.doubtful.push(record.clone());
        self.uncopied.push((offset, record));
    }

    fn may_be_replaced(&self, offset: i64, record: &Record) -> bool {
        let has_key = |other: &Record| other.key == record.key;
        let earlier = self.uncopied.iter().filter(|(at, other)| *at <= offset && has_key(other)).count();
        record.value.is_none()
            || self.acknowledged.iter().any(|(at, other)| *at > offset && has_key(other))
            || self.doubtful.iter().filter(|other| has_key(other)).count() > earlier
    }
}
