//! Volume metrics of log dirs: free space, time until full, and resizes.

use metrics::MetricsText;
use metrics::names::{self, Name};

use super::BrokerSources;
use crate::maintenance::storage_autoscaling::VolumeState;

type Family = (&'static Name, fn(&VolumeState) -> Option<f64>);

pub(super) fn write(sources: &BrokerSources, text: &mut MetricsText) {
    let usable = sources.logs.log_dirs.all().filter(|dir| dir.is_usable());
    let volumes: Vec<_> = usable
        .map(|dir| {
            let path = dir.files.path();
            (path.to_string_lossy().into_owned(), sources.storage_autoscaling.of(path))
        })
        .collect();
    let families: [Family; 7] = [
        (&names::LOG_DIR_SIZE, |state| Some(state.room?.size_bytes as f64)),
        (&names::LOG_DIR_FREE, |state| Some(state.room?.free_bytes as f64)),
        (&names::LOG_DIR_INODES, |state| Some(state.room.filter(|it| it.inodes > 0)?.inodes as f64)),
        (&names::LOG_DIR_FREE_INODES, |state| {
            Some(state.room.filter(|it| it.inodes > 0)?.free_inodes as f64)
        }),
        (&names::LOG_DIR_FULL_SECONDS, |state| {
            Some(state.full_in_ms().map_or(f64::INFINITY, |ms| ms as f64 / 1e3))
        }),
        (&names::LOG_DIR_GROWTHS, |state| Some(state.growths as f64)),
        (&names::LOG_DIR_CANNOT_GROW, |state| Some(f64::from(u8::from(state.obstacle.is_some())))),
    ];
    for (name, value) in families {
        text.family(name);
        for (path, state) in &volumes {
            if let Some(value) = value(state) {
                text.sample(&[("logDirectory", path)], value);
            }
        }
    }
}
