//! Metrics of local replicas, and kafka_exporter's metrics of the partitions that this broker leads.

use std::sync::Arc;

use metrics::MetricsText;
use metrics::exposition::{Pages, ReaderGone};
use metrics::names::{self, Name};
use protocol::Str;
use replica::partition::{Measure, Partition, Role};

use super::BrokerSources;

/// A snapshot of a partition for one scrape.
struct Row {
    topic: Str,
    index: i32,
    measure: Measure,
    min_isr: usize,
    is_reassigning: bool,
    /// As in Kafka, the replicas that a reassignment adds do not count as missing.
    adding: usize,
    is_preferred: bool,
}

impl Row {
    fn is_led(&self) -> bool {
        self.measure.role == Role::Leader
    }

    fn is_under_replicated(&self) -> bool {
        self.is_led() && self.measure.isr + self.adding < self.measure.replicas
    }

    fn is_under_min_isr(&self) -> bool {
        self.is_led() && self.measure.isr < self.min_isr
    }

    fn is_at_min_isr(&self) -> bool {
        self.is_led() && self.measure.isr == self.min_isr
    }
}

type Value = fn(&Row) -> f64;

/// Reported for every replica.
const OF_REPLICAS: [(&Name, Value); 4] = [
    (&names::LOG_START_OFFSET, |row| row.measure.offsets.log_start.0 as f64),
    (&names::LOG_END_OFFSET, |row| row.measure.offsets.log_end.0 as f64),
    (&names::LOG_SEGMENTS, |row| row.measure.log.segments as f64),
    (&names::LOG_SIZE, |row| row.measure.log.size_bytes as f64),
];

/// Reported by the leader.
const OF_LEADERS: [(&Name, Value); 13] = [
    (&names::IS_UNDER_REPLICATED, |row| f64::from(u8::from(row.is_under_replicated()))),
    (&names::IS_UNDER_MIN_ISR, |row| f64::from(u8::from(row.is_under_min_isr()))),
    (&names::IS_AT_MIN_ISR, |row| f64::from(u8::from(row.is_at_min_isr()))),
    (&names::ISR_COUNT, |row| row.measure.isr as f64),
    (&names::REPLICAS_COUNT, |row| row.measure.replicas as f64),
    (&names::LAST_STABLE_LAG, |row| {
        (row.measure.offsets.high_watermark.0 - row.measure.offsets.last_stable.0) as f64
    }),
    (&names::EXPORTER_CURRENT_OFFSET, |row| row.measure.offsets.high_watermark.0 as f64),
    (&names::EXPORTER_OLDEST_OFFSET, |row| row.measure.offsets.log_start.0 as f64),
    (&names::EXPORTER_ISR, |row| row.measure.isr as f64),
    (&names::EXPORTER_REPLICAS, |row| row.measure.replicas as f64),
    (&names::EXPORTER_IS_PREFERRED, |row| f64::from(u8::from(row.is_preferred))),
    (&names::EXPORTER_IS_UNDER_REPLICATED, |row| f64::from(u8::from(row.is_under_replicated()))),
    // The value is this broker's id, which is filled in below.
    (&names::EXPORTER_LEADER, |_| f64::NAN),
];

pub(super) async fn write(sources: &BrokerSources, pages: &mut Pages) -> Result<(), ReaderGone> {
    let rows = rows(sources, pages).await?;
    write_sums(sources, &rows, &mut pages.fixed);
    for (name, value) in OF_REPLICAS {
        write_family(pages, name, rows.iter(), value).await?;
    }
    let leader = f64::from(sources.logs.config.node_id);
    for (name, value) in OF_LEADERS {
        let value = |row: &Row| Some(value(row)).filter(|value| !value.is_nan()).unwrap_or(leader);
        write_family(pages, name, rows.iter().filter(|row| row.is_led()), value).await?;
    }
    Ok(())
}

async fn write_family<'a>(
    pages: &mut Pages,
    name: &Name,
    rows: impl Iterator<Item = &'a Row>,
    value: impl Fn(&Row) -> f64,
) -> Result<(), ReaderGone> {
    pages.family(name);
    for row in rows {
        pages.sample(&[("partition", &row.index.to_string()), ("topic", &row.topic)], value(row));
        pages.turn().await?;
    }
    Ok(())
}

/// Ordered by topic and partition.
async fn rows(sources: &BrokerSources, pages: &mut Pages) -> Result<Vec<Row>, ReaderGone> {
    let image = sources.logs.metadata.applied();
    let (server, node_id) = (&sources.logs.config.server, sources.logs.config.node_id);
    let mut rows = Vec::new();
    let row = |partition: Arc<Partition>| {
        let measure = partition.measure();
        let registered = image.topics.partition(partition.id.topic_id, partition.id.partition);
        let min_isr = partition.settings(&image, server, node_id).min_insync_replicas;
        Row {
            topic: partition.topic.clone(),
            index: partition.id.partition,
            // The ISR cannot be larger than the replica set.
            min_isr: min_isr.min(measure.replicas.max(1)),
            is_reassigning: registered.is_some_and(|registered| registered.is_reassigning()),
            adding: registered.map_or(0, |registered| registered.adding.len()),
            is_preferred: registered.is_some_and(|registered| registered.preferred_leader() == node_id),
            measure,
        }
    };
    for partition in sources.logs.replicas.all() {
        rows.push(row(partition));
        if rows.len() % 256 == 0 {
            pages.pause().await;
        }
    }
    rows.sort_by(|one, other| (&one.topic, one.index).cmp(&(&other.topic, other.index)));
    Ok(rows)
}

fn write_sums(sources: &BrokerSources, rows: &[Row], text: &mut MetricsText) {
    let count = |of: fn(&Row) -> bool| rows.iter().filter(|row| of(row)).count() as f64;
    text.single(&names::PARTITION_COUNT, rows.len() as f64);
    text.single(&names::LEADER_COUNT, count(Row::is_led));
    text.single(&names::UNDER_REPLICATED, count(Row::is_under_replicated));
    text.single(&names::UNDER_MIN_ISR, count(Row::is_under_min_isr));
    text.single(&names::AT_MIN_ISR, count(Row::is_at_min_isr));
    text.single(&names::REASSIGNING, count(|row| row.is_led() && row.is_reassigning));
    text.single(&names::PRODUCER_IDS, rows.iter().map(|row| row.measure.log.producers as f64).sum());
    let led = rows.iter().filter(|row| row.is_led());
    text.single(
        &names::OPEN_TRANSACTIONS,
        led.map(|row| row.measure.log.open_transactions).sum::<usize>() as f64,
    );
    text.family(&names::FETCHER_MAX_LAG);
    let lag_max = rows.iter().map(|row| row.measure.lag).max().unwrap_or(0);
    text.sample(&[("clientId", "Replica")], lag_max as f64);
    let opened = sources.logs.log_dirs.all().map(|dir| (dir.files.path(), dir.is_offline()));
    let unusable = sources.logs.log_dirs.unusable().iter().map(|path| (path.as_path(), true));
    let dirs: Vec<(&std::path::Path, bool)> = opened.chain(unusable).collect();
    let partitions = sources.logs.replicas.all();
    let is_offline =
        |partition: &&Arc<Partition>| sources.logs.log_dirs.is_offline(&partition.place().log_dir);
    let offline = partitions.iter().filter(is_offline).count();
    text.single(&names::OFFLINE_REPLICAS, offline as f64);
    text.single(&names::OFFLINE_LOG_DIRS, dirs.iter().filter(|(_, is_offline)| *is_offline).count() as f64);
    text.family(&names::LOG_DIR_OFFLINE);
    for (path, is_offline) in dirs {
        text.sample(&[("logDirectory", &path.to_string_lossy())], f64::from(u8::from(is_offline)));
    }
    text.family(&names::LOG_DIR_STALLED);
    for dir in sources.logs.log_dirs.all() {
        let is_stalled = f64::from(u8::from(dir.disk.is_stalled()));
        text.sample(&[("logDirectory", &dir.files.path().to_string_lossy())], is_stalled);
    }
}
