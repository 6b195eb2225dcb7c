//! Decides which worker runs which job.

use std::collections::BTreeMap;

use super::messages::Job;

/// The worker of each job that has one.
pub(super) type Places = BTreeMap<Job, u64>;

#[derive(Clone, Copy)]
struct Load {
    jobs: usize,
    free_bytes: u64,
}

impl Load {
    /// False if the job does not fit.
    fn take(&mut self, bytes: u64) -> bool {
        let Some(free_bytes) = self.free_bytes.checked_sub(bytes) else { return false };
        *self = Load { jobs: self.jobs + 1, free_bytes };
        true
    }
}

/// `jobs` and `workers` have their memory in bytes. A job keeps its `former` place, unless another worker has room and
/// at least two jobs less.
pub(super) fn decide_places(
    jobs: &BTreeMap<Job, u64>,
    workers: &BTreeMap<u64, u64>,
    former: &Places,
) -> Places {
    let mut loads: BTreeMap<u64, Load> =
        workers.iter().map(|(id, bytes)| (*id, Load { jobs: 0, free_bytes: *bytes })).collect();
    let mut places = Places::new();
    for (job, bytes) in jobs {
        let kept = former.get(job).filter(|id| loads.get_mut(id).is_some_and(|load| load.take(*bytes)));
        places.extend(kept.map(|id| (job.clone(), *id)));
    }
    let (kept, new): (Vec<_>, Vec<_>) = jobs.iter().partition(|(job, _)| places.contains_key(*job));
    for (job, bytes) in new.into_iter().chain(kept) {
        let with_room = loads.iter().filter(|(_, load)| load.free_bytes >= *bytes);
        let Some((&best, &least)) = with_room.min_by_key(|(_, load)| load.jobs) else { continue };
        if let Some(load) = places.get(job).and_then(|id| loads.get_mut(id)) {
            if load.jobs < least.jobs + 2 {
                continue;
            }
            *load = Load { jobs: load.jobs - 1, free_bytes: load.free_bytes + bytes };
        }
        loads.entry(best).and_modify(|load| assert!(load.take(*bytes), "it has room"));
        places.insert(job.clone(), best);
    }
    places
}

#[cfg(test)]
mod tests {
    use super::super::messages::Role;
    use super::*;

    fn jobs(count: u32) -> BTreeMap<Job, u64> {
        (0..count).map(|index| (Job { delivery: "d".to_owned(), role: Role::Task(index) }, 10)).collect()
    }

    fn count(places: &Places, worker: u64) -> usize {
        places.values().filter(|id| **id == worker).count()
    }

    fn moved(before: &Places, after: &Places) -> usize {
        before.iter().filter(|(job, id)| after.get(*job) != Some(*id)).count()
    }

    #[test]
    fn jobs_spread_evenly_and_few_move() {
        let two = decide_places(&jobs(12), &[(1, 999), (2, 999)].into(), &Places::new());
        assert_eq!([count(&two, 1), count(&two, 2)], [6, 6]);
        let workers = [(1, 999), (2, 999), (3, 999)].into();
        let three = decide_places(&jobs(12), &workers, &two);
        assert_eq!(([1, 2, 3].map(|id| count(&three, id)), moved(&two, &three)), ([4, 4, 4], 4));
        assert_eq!(decide_places(&jobs(12), &workers, &three), three);
        let after_failure = decide_places(&jobs(12), &[(2, 999), (3, 999)].into(), &three);
        assert_eq!((after_failure.len(), moved(&three, &after_failure)), (12, 4));
    }

    #[test]
    fn a_job_waits_if_no_worker_has_memory_for_it() {
        let places = decide_places(&jobs(5), &[(1, 19), (2, 30)].into(), &Places::new());
        assert_eq!([count(&places, 1), count(&places, 2)], [1, 3]);
        assert_eq!(decide_places(&jobs(5), &[(1, 19), (2, 30)].into(), &places), places);
        assert!(decide_places(&jobs(5), &BTreeMap::new(), &places).is_empty());
    }
}
