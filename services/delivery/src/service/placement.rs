//! Decides which worker runs which job.

use std::collections::BTreeMap;

use super::messages::Job;

/// The worker of each job that has one.
pub(super) type Places = BTreeMap<Job, u64>;

/// The memory that a job reserves.
pub(super) struct Demand<'a> {
    pub(super) job: Job,
    pub(super) owner: &'a str,
    pub(super) bytes: u64,
}

#[derive(Default)]
struct Load<'a> {
    jobs: usize,
    free_bytes: u64,
    owner_bytes_max: u64,
    bytes_by_owner: BTreeMap<&'a str, u64>,
}

impl<'a> Load<'a> {
    fn has_room(&self, demand: &Demand<'a>) -> bool {
        let of_owner = self.bytes_by_owner.get(demand.owner).copied().unwrap_or(0);
        demand.bytes <= self.free_bytes.min(self.owner_bytes_max - of_owner)
    }

    /// False if the job does not fit.
    fn take(&mut self, demand: &Demand<'a>) -> bool {
        if !self.has_room(demand) {
            return false;
        }
        self.jobs += 1;
        self.free_bytes -= demand.bytes;
        *self.bytes_by_owner.entry(demand.owner).or_default() += demand.bytes;
        true
    }

    fn release(&mut self, demand: &Demand<'a>) {
        self.jobs -= 1;
        self.free_bytes += demand.bytes;
        *self.bytes_by_owner.entry(demand.owner).or_default() -= demand.bytes;
    }
}

/// `workers` have their memory in bytes. If that is not enough, the owner with the most memory loses places first.
pub(super) fn decide_places(
    demands: &[Demand<'_>],
    workers: &BTreeMap<u64, u64>,
    owner_bytes_max: Option<u64>,
    former: &Places,
) -> Places {
    let mut loads = BTreeMap::new();
    let mut total = Load::default();
    for (&id, &free_bytes) in workers {
        let owner_bytes_max = owner_bytes_max.unwrap_or(free_bytes);
        total.free_bytes = total.free_bytes.saturating_add(free_bytes);
        total.owner_bytes_max = total.owner_bytes_max.saturating_add(owner_bytes_max);
        loads.insert(id, Load { free_bytes, owner_bytes_max, ..Load::default() });
    }
    let possible = demands.iter().filter(|demand| loads.values().any(|load| load.has_room(demand)));
    let ordered = in_fair_order(possible.collect(), former);
    let (entitled, others): (Vec<_>, Vec<_>) = ordered.into_iter().partition(|demand| total.take(demand));
    let mut places = place(&entitled, &mut loads, former);
    places.extend(place(&others, &mut loads, former));
    places
}

/// Sorts by the memory that an owner has with each job. An owner's jobs that have a place come first.
fn in_fair_order<'d, 'a>(mut demands: Vec<&'d Demand<'a>>, former: &Places) -> Vec<&'d Demand<'a>> {
    demands.sort_by_key(|demand| (!former.contains_key(&demand.job), demand.bytes));
    let mut bytes_by_owner = BTreeMap::<&str, u64>::new();
    let mut ranked = Vec::new();
    for demand in demands {
        let bytes = bytes_by_owner.entry(demand.owner).or_default();
        *bytes = bytes.saturating_add(demand.bytes);
        ranked.push((*bytes, demand));
    }
    ranked.sort_by_key(|(bytes, _)| *bytes);
    ranked.into_iter().map(|(_, demand)| demand).collect()
}

/// A job keeps its `former` place, unless another worker has room and at least two jobs less.
fn place<'a>(demands: &[&Demand<'a>], loads: &mut BTreeMap<u64, Load<'a>>, former: &Places) -> Places {
    let mut places = Places::new();
    for demand in demands {
        let kept =
            former.get(&demand.job).filter(|id| loads.get_mut(id).is_some_and(|load| load.take(demand)));
        places.extend(kept.map(|id| (demand.job.clone(), *id)));
    }
    let (kept, new): (Vec<_>, Vec<_>) = demands.iter().copied().partition(|it| places.contains_key(&it.job));
    for demand in new.into_iter().chain(kept) {
        let with_room = loads.iter().filter(|(_, load)| load.has_room(demand));
        let Some((least_jobs, best)) = with_room.map(|(id, load)| (load.jobs, *id)).min() else { continue };
        if let Some(load) = places.get(&demand.job).and_then(|id| loads.get_mut(id)) {
            if load.jobs < least_jobs + 2 {
                continue;
            }
            load.release(demand);
        }
        loads.entry(best).and_modify(|load| assert!(load.take(demand), "it has room"));
        places.insert(demand.job.clone(), best);
    }
    places
}

#[cfg(test)]
mod tests {
    use super::super::messages::Role;
    use super::*;

    fn jobs_of(owner: &'static str, count: u32) -> impl Iterator<Item = Demand<'static>> {
        let job = move |index| Job { delivery: owner.to_owned(), role: Role::Task(index) };
        (0..count).map(move |index| Demand { job: job(index), owner, bytes: 10 })
    }

    fn jobs(count: u32) -> Vec<Demand<'static>> {
        jobs_of("a", count).collect()
    }

    fn count(places: &Places, worker: u64) -> usize {
        places.values().filter(|id| **id == worker).count()
    }

    fn moved(before: &Places, after: &Places) -> usize {
        before.iter().filter(|(job, id)| after.get(*job) != Some(*id)).count()
    }

    #[test]
    fn an_owner_cannot_keep_others_out_or_exceed_its_limit() {
        let workers = [(1, 100)].into();
        let both: Vec<_> = jobs_of("a", 20).chain(jobs_of("b", 2)).collect();
        let shares =
            |places: &Places| ["a", "b"].map(|name| places.keys().filter(|it| it.delivery == name).count());
        let full = decide_places(&jobs(20), &workers, None, &Places::new());
        for former in [full, Places::new()] {
            let places = decide_places(&both, &workers, None, &former);
            assert_eq!(shares(&places), [8, 2]);
            assert_eq!(decide_places(&both, &workers, None, &places), places);
            assert_eq!(shares(&decide_places(&both, &workers, Some(35), &former)), [3, 2]);
        }
    }

    #[test]
    fn jobs_spread_evenly_and_few_move() {
        let two = decide_places(&jobs(12), &[(1, 999), (2, 999)].into(), None, &Places::new());
        assert_eq!([count(&two, 1), count(&two, 2)], [6, 6]);
        let workers = [(1, 999), (2, 999), (3, 999)].into();
        let three = decide_places(&jobs(12), &workers, None, &two);
        assert_eq!(([1, 2, 3].map(|id| count(&three, id)), moved(&two, &three)), ([4, 4, 4], 4));
        assert_eq!(decide_places(&jobs(12), &workers, None, &three), three);
        let after_failure = decide_places(&jobs(12), &[(2, 999), (3, 999)].into(), None, &three);
        assert_eq!((after_failure.len(), moved(&three, &after_failure)), (12, 4));
    }

    #[test]
    fn a_job_waits_if_no_worker_has_memory_for_it() {
        let places = decide_places(&jobs(5), &[(1, 19), (2, 30)].into(), None, &Places::new());
        assert_eq!([count(&places, 1), count(&places, 2)], [1, 3]);
        assert_eq!(decide_places(&jobs(5), &[(1, 19), (2, 30)].into(), None, &places), places);
        assert!(decide_places(&jobs(5), &BTreeMap::new(), None, &places).is_empty());
    }
}
