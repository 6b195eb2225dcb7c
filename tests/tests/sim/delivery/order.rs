//! The changes of an ordered topic arrive in their order, despite small batches, rejections and faults.

use delivery::batch::Batch;
use delivery::destination::{Destination, Failure, Rejection};
use futures_util::future::BoxFuture;

use super::*;

const CHANGES: u64 = 240;

#[derive(Default)]
struct Arrivals {
    numbers: Vec<u64>,
    rejected: BTreeSet<u64>,
}

/// It rejects some records once.
struct Table(watch::Sender<Arrivals>);

impl Destination for Table {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        let mut rejections = Vec::new();
        self.0.send_modify(|arrivals| {
            for (index, record) in batch.records.iter().enumerate() {
                let value: serde_json::Value =
                    serde_json::from_slice(record.value.as_ref().unwrap()).unwrap();
                let number = value["n"].as_u64().unwrap();
                if number.is_multiple_of(23) && arrivals.rejected.insert(number) {
                    rejections.push(Rejection { index, reason: "not yet".to_owned() });
                    return;
                }
                if !arrivals.numbers.contains(&number) {
                    arrivals.numbers.push(number);
                }
            }
        });
        Box::pin(async { Ok(rejections) })
    }
}

#[test]
fn sim_no_change_passes_an_older_one_of_another_partition() {
    for seed in seeds::selected(2) {
        let cluster = prepare(seed, Layout { controllers: 1, brokers: 3, ..Layout::default() });
        let world = &cluster.world;
        let values: Vec<_> = (0..CHANGES).map(|number| format!(r#"{{"id":1,"n":{number}}}"#)).collect();
        produce_to(&cluster, &[("t", 2), ("t", 2), ("t", 0), ("t", 2), ("t", 1)], &values, true);
        let arrivals = watch::Sender::<Arrivals>::default();
        let start = |host: Host| {
            let settings =
                [("defaults", "0.3"), ("mode", "upsert"), ("key.fields", "id"), ("order.field", "n")];
            let kafka = connect(&cluster, &host, impatient());
            let task = Task::new(kafka, definition_with(&settings), Box::new(Table(arrivals.clone())));
            drop(host.spawn("delivery", task.run()));
        };
        for fault in FAULTS {
            let machine = world.node(&format!("{fault:?}"));
            start(machine.host());
            world.run_for(Duration::from_millis(world.random() % 4000));
            strike(&cluster, fault, &machine);
        }
        world.run_for(Duration::from_secs(10));
        start(world.host());
        world.run_for(Duration::from_secs(90));
        assert_eq!(arrivals.borrow().numbers, Vec::from_iter(0..CHANGES), "seed {seed}");
    }
}
