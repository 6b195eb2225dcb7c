//! Log cleaner metrics.

use std::sync::atomic::Ordering::Relaxed;

use metrics::{MetricsText, names};

use super::BrokerSources;

pub(super) fn write(sources: &BrokerSources, text: &mut MetricsText) {
    let last = &sources.log_cleaner.last;
    for (name, value) in [
        (&names::CLEANER_RECOPY, &last.recopy_percent),
        (&names::CLEANER_BUFFER, &last.buffer_percent),
        (&names::CLEANER_TIME, &last.seconds),
        (&names::CLEANER_DELAY, &last.overdue_seconds),
        (&names::CLEANER_DIRTY, &last.dirty_percent),
    ] {
        text.single(name, value.load(Relaxed) as f64);
    }
    text.single(&names::CLEANER_IDLE, last.idle_ms(sources.logs.host.clock().now()) as f64);
    let uncleanable = sources.log_cleaner.uncleanable().clone();
    let mut by_dir = |name: &names::Name, of: &dyn Fn(u64) -> u64| {
        text.family(name);
        for dir in sources.logs.log_dirs.all() {
            let path = dir.files.path();
            let here = uncleanable.values().filter(|log| log.log_dir == path);
            let sum: u64 = here.map(|log| of(log.bytes)).sum();
            text.sample(&[("logDirectory", &path.to_string_lossy())], sum as f64);
        }
    };
    by_dir(&names::UNCLEANABLE_PARTITIONS, &|_| 1);
    by_dir(&names::UNCLEANABLE_BYTES, &|bytes| bytes);
}
