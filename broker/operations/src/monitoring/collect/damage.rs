//! Metrics of damaged records and stray logs, by log dir.

use std::sync::atomic::Ordering::Relaxed;

use metrics::{MetricsText, names};

use super::BrokerSources;

pub(super) fn write(sources: &BrokerSources, text: &mut MetricsText) {
    let replicas = &sources.logs.replicas;
    let mut damaged = replicas.all();
    damaged.retain(|partition| !partition.damage().is_empty() || partition.open_findings() > 0);
    let values = |path: &std::path::Path| {
        let here = damaged.iter().filter(|partition| partition.place().log_dir == path);
        let differing = here.clone().map(|partition| partition.open_findings() as u64).sum();
        let (ranges, dir) =
            (here.map(|partition| partition.damage().len() as u64).sum(), replicas.damage.of(path));
        [
            ranges,
            dir.found.load(Relaxed),
            dir.repaired.load(Relaxed),
            dir.scrubbed_bytes.load(Relaxed),
            differing,
        ]
    };
    let dirs: Vec<_> =
        sources.logs.log_dirs.all().map(|dir| (dir.files.path(), values(dir.files.path()))).collect();
    let families = [
        &names::DAMAGED_RANGES,
        &names::DAMAGE_FOUND,
        &names::DAMAGE_REPAIRED,
        &names::SCRUBBED_BYTES,
        &names::DIFFERING_RANGES,
    ];
    for (at, name) in families.into_iter().enumerate() {
        text.family(name);
        for (path, values) in &dirs {
            text.sample(&[("logDirectory", &path.to_string_lossy())], values[at] as f64);
        }
    }
    for (at, name) in [&names::STRAY_LOGS, &names::STRAY_BYTES].into_iter().enumerate() {
        text.family(name);
        for dir in sources.logs.log_dirs.all() {
            let value = [dir.strays.logs(), dir.strays.bytes()][at];
            text.sample(&[("logDirectory", &dir.files.path().to_string_lossy())], value as f64);
        }
    }
}
