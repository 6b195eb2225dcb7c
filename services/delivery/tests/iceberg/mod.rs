//! The Iceberg destination: in the simulation, with a mock of a catalog, and with real readers and servers.

mod catalog;
mod changes;
mod columns;
mod fitting;
mod inference;
mod lake;
mod maintenance;
mod readers;
mod tables;

use std::sync::Arc;
use std::time::Duration;

use bucket::sim::SimStore;
use delivery::allowed::AllowedDestinations;
use delivery::batch::Batch;
use delivery::destination::{Context, Destination, Rejection};
use delivery::options::Options;
use host::sim::World;

/// The root of the simulated store.
const LOCATION: &str = "s3://lake/t";

fn open(url: &str, settings: &[(&str, &str)], context: &Context) -> Box<dyn Destination> {
    let mut options = Options::new(settings.iter().copied());
    let destination = delivery::destinations::iceberg::open(url, &mut options, context).unwrap();
    options.finish().unwrap();
    destination
}

/// The test gets the host of the simulated machine `catalog` in its context.
fn simulate<F: Future<Output = ()> + Send + 'static>(seed: u64, test: impl FnOnce(SimStore, Context) -> F) {
    let (world, store) = (World::new(seed), SimStore::new(seed));
    let host = world.node("catalog").host();
    let bucket = store.bucket(&host);
    let context = Context {
        host: host.clone(),
        name: "test".to_owned(),
        allowed: Arc::new(AllowedDestinations::parse(&[LOCATION, "http://catalog/api"]).unwrap()),
        tls: None,
        pools: Arc::default(),
        open_bucket: Arc::new(move |url, _| {
            assert_eq!(url, LOCATION);
            Ok(bucket.clone())
        }),
    };
    world
        .block_on(Duration::from_secs(30 * 86_400), host.spawn("test", test(store, context)))
        .unwrap()
        .unwrap();
}

/// Repeats the batch after failures, as the runner does.
async fn deliver(destination: &mut dyn Destination, batch: &Batch) -> Vec<Rejection> {
    for _ in 0..100 {
        if let Ok(rejections) = destination.write(batch).await {
            return rejections;
        }
    }
    destination.write(batch).await.unwrap()
}

fn indexes(rejections: &[Rejection]) -> Vec<usize> {
    rejections.iter().map(|it| it.index).collect()
}

fn environment(context: &Context) -> iceberg::Environment {
    let (host, open_bucket) = (context.host.clone(), Arc::clone(&context.open_bucket));
    iceberg::Environment {
        host,
        check: Arc::new(|_| Ok(())),
        open_bucket: Arc::new(move |url, keys| open_bucket(url, keys).map_err(|why| why.to_string())),
    }
}

/// These fields of each row as JSON, sorted.
async fn rows_of(mut table: iceberg::Table, names: &[&str]) -> Vec<String> {
    let metadata = table.load().await.unwrap().unwrap();
    let line = |row: &rows::Row<'_>| {
        names.iter().map(|name| rows::field(row, name).unwrap().to_json()).collect::<Vec<_>>().join(" ")
    };
    let mut lines: Vec<_> = table.all_rows(&metadata).await.unwrap().iter().map(line).collect();
    lines.sort();
    lines
}
