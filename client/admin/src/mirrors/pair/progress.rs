//! The reports of all brokers of a cluster, and their comparison with the other cluster.

use std::collections::BTreeMap;

use metadata::pair::Pair;
use metadata::pair::calls::{Cut, Failure, Report, TopicEnds};
use protocol::Str;
use wire::client::NamedPartition;

use crate::AdminError;
use crate::mirrors::loss::Uncopied;

#[derive(Default)]
pub(super) struct Progress {
    pub(super) obstacle: Option<String>,
    pub(super) link_failure: Option<Failure>,
    pub(super) notes: Vec<String>,
    /// By topic id.
    pub(super) topics: BTreeMap<String, TopicEnds>,
    partitions: usize,
}

impl Progress {
    /// Fails unless all reports belong to the state `pair`.
    pub(super) fn of(pair: &Pair, reports: Vec<Report>) -> Result<Progress, AdminError> {
        let versions: Vec<i64> =
            reports.iter().map(|it| it.pair.as_ref().map_or(0, |it| it.version)).collect();
        if versions.iter().any(|version| *version > pair.version) {
            return Err(Failure::Outdated.into());
        }
        if versions.iter().min() != Some(&pair.version) {
            return Err(Failure::Unavailable("a broker has not received the last change".to_owned()).into());
        }
        let mut all = Progress::default();
        for report in reports {
            all.obstacle = all.obstacle.or(report.obstacle);
            all.link_failure = all.link_failure.or(report.link_failure);
            all.notes.extend(report.notes);
            all.partitions = all.partitions.max(report.partitions);
            for (id, topic) in report.ends {
                let known = all.topics.entry(id).or_insert_with(|| topic.clone());
                known.waiting.extend(topic.waiting);
                keep_highest(&mut known.ends, topic.ends);
                keep_highest(&mut known.starts, topic.starts);
            }
        }
        Ok(all)
    }

    pub(super) fn offline(&self) -> Option<String> {
        let reported: usize = self.topics.values().map(|topic| topic.ends.len()).sum();
        (reported < self.partitions)
            .then(|| format!("{} partition(s) have no leader", self.partitions - reported))
    }

    /// Why the work of the phase is not complete in the whole cluster.
    pub(super) fn unfinished(&self) -> Option<String> {
        self.obstacle.clone().or_else(|| self.offline())
    }

    /// Why the cuts are not all done. Only a leader cuts, so no broker reports an obstacle for a partition without one.
    pub(super) fn uncut(&self, cuts: &[Cut]) -> Option<String> {
        let is_done = |cut: &Cut| {
            let mut ends = self
                .topics
                .values()
                .filter(|it| it.name == cut.topic)
                .filter_map(|it| it.ends.get(&cut.partition));
            ends.any(|end| *end < cut.end)
        };
        let waiting = cuts.iter().find(|cut| !is_done(cut));
        self.obstacle
            .clone()
            .or_else(|| waiting.map(|it| format!("{}-{} is not cut yet", it.topic, it.partition)))
    }

    /// Why a copy of this standby is not known to follow the primary.
    pub(super) fn waiting(&self) -> Option<String> {
        self.topics.values().find_map(|topic| topic.waiting.values().next().cloned())
    }

    pub(super) fn copies(&self) -> Vec<NamedPartition> {
        let mut partitions = Vec::new();
        for topic in self.topics.values().filter(|topic| topic.is_copy) {
            let name = Str::from(topic.name.as_str());
            partitions.extend(topic.ends.keys().map(|index| (name.clone(), *index)));
        }
        partitions.sort();
        partitions
    }

    pub(super) fn difference(&self, primary: &Progress, is_enough: fn(&i64, &i64) -> bool) -> Option<String> {
        self.unfinished().or_else(|| self.topic_difference(primary, is_enough))
    }

    /// The first partition of the primary that this standby does not copy, whose two ends `is_enough` rejects, or whose
    /// copy still has deleted records.
    pub(super) fn topic_difference(
        &self,
        primary: &Progress,
        is_enough: fn(&i64, &i64) -> bool,
    ) -> Option<String> {
        primary.topics.iter().find_map(|(id, source)| {
            let name = &source.name;
            match self.topics.get(id).filter(|topic| topic.is_copy) {
                Some(copy) if source.is_paired && copy.is_paired => difference(copy, source, is_enough),
                Some(_) => Some(format!(
                    "topic {name} is copied, but the settings topics and topics.exclude do not select it in both \
                     clusters"
                )),
                None => source.is_paired.then(|| format!("topic {name} is not copied")),
            }
        })
    }

    /// The offsets that this standby lacks in each partition, including the topics of which it has no copy.
    pub(super) fn uncopied(&self, primary: &Progress) -> Uncopied {
        let mut uncopied = Uncopied::new();
        for (id, source) in primary.topics.iter().filter(|(_, source)| source.is_paired) {
            for (index, end) in &source.ends {
                let own = self.topics.get(id).and_then(|copy| copy.ends.get(index)).copied().unwrap_or(0);
                uncopied.insert((Str::from(source.name.as_str()), *index), own..*end);
            }
        }
        uncopied
    }

    /// The offsets of the primary that this standby lacks.
    pub(super) fn lag(&self, primary: &Progress) -> i64 {
        let both = primary.topics.iter().filter_map(|(id, source)| Some((self.topics.get(id)?, source)));
        let lags = both.flat_map(|(copy, source)| {
            source.ends.iter().map(move |(index, end)| (end - copy.ends.get(index).unwrap_or(&0)).max(0))
        });
        lags.fold(0, i64::saturating_add)
    }
}

/// A replaced leader may report a partition too.
fn keep_highest(known: &mut BTreeMap<i32, i64>, reported: BTreeMap<i32, i64>) {
    for (index, offset) in reported {
        known.entry(index).and_modify(|other| *other = offset.max(*other)).or_insert(offset);
    }
}

fn difference(copy: &TopicEnds, source: &TopicEnds, is_enough: fn(&i64, &i64) -> bool) -> Option<String> {
    source.ends.iter().find_map(|(index, end)| {
        let why = match (copy.ends.get(index), copy.waiting.get(index)) {
            (None, _) => "it is not copied".to_owned(),
            (_, Some(why)) => why.clone(),
            (Some(own), _) if is_enough(own, end) => {
                let starts = copy.starts.get(index).zip(source.starts.get(index));
                let (own, start) = starts.filter(|(own, start)| own < start)?;
                format!("it starts at offset {own}, and in the primary at {start}")
            }
            (Some(own), _) => format!("it ends at offset {own}, and in the primary at {end}"),
        };
        Some(format!("{}-{index}: {why}", source.name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(id: &str, ends: &[(i32, i64)]) -> Report {
        let ends = ends.iter().copied().collect();
        let topic =
            TopicEnds { name: "t".into(), is_paired: true, is_copy: true, ends, ..TopicEnds::default() };
        Report { partitions: 2, ends: [(id.to_owned(), topic)].into(), ..Report::default() }
    }

    #[test]
    fn a_standby_is_equal_only_with_every_partition_of_the_same_topic_compared() {
        let of = |reports| Progress::of(&Pair::default(), reports).unwrap();
        let primary = of(vec![report("a", &[(0, 5)]), report("a", &[(0, 3), (1, 7)])]);
        let found = |standby| of(vec![standby]).difference(&primary, i64::eq);
        assert_eq!(found(report("a", &[(0, 5), (1, 7)])), None);
        assert!(found(report("a", &[(0, 3), (1, 7)])).unwrap().contains("offset 3"));
        assert!(found(report("a", &[(0, 5)])).unwrap().contains("no leader"));
        assert!(found(report("b", &[(0, 5), (1, 7)])).unwrap().contains("not copied"));
        let mut waiting = report("a", &[(0, 5), (1, 7)]);
        waiting.ends.get_mut("a").unwrap().waiting.insert(1, "denied".into());
        assert_eq!(found(waiting).unwrap(), "t-1: denied");
    }

    #[test]
    fn a_standby_is_equal_only_without_the_records_that_the_primary_has_deleted() {
        let with_start = |start: Option<i64>| {
            let mut reports = vec![report("a", &[(0, 5)]), report("a", &[(1, 7)])];
            reports[1].ends.get_mut("a").unwrap().starts.extend(start.map(|start| (1, start)));
            Progress::of(&Pair::default(), reports).unwrap()
        };
        let found = |standby, primary| with_start(standby).difference(&with_start(primary), i64::eq);
        assert_eq!(found(Some(2), Some(4)).unwrap(), "t-1: it starts at offset 2, and in the primary at 4");
        for (standby, primary) in [(Some(4), Some(4)), (Some(6), Some(4)), (None, Some(4)), (Some(2), None)] {
            assert_eq!(found(standby, primary), None, "{standby:?} and {primary:?}");
        }
    }

    #[test]
    fn a_cut_is_done_only_when_a_leader_reports_the_shorter_log() {
        let cuts = [Cut { topic: "t".to_owned(), partition: 1, from: 5, end: 9, commits: Vec::new() }];
        let is_done = |ends: &[(i32, i64)]| {
            let topic = TopicEnds {
                name: "t".to_owned(),
                ends: ends.iter().copied().collect(),
                ..TopicEnds::default()
            };
            Progress { topics: [("id".to_owned(), topic)].into(), ..Progress::default() }
                .uncut(&cuts)
                .is_none()
        };
        assert_eq!([is_done(&[(0, 5)]), is_done(&[(1, 9)]), is_done(&[(1, 5)])], [false, false, true]);
    }
}
