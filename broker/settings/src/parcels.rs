//! The settings `weir.replication.bucket.*`, in parsed form.

use std::time::Duration;

use metadata::Image;
use metadata::config_layers::ConfigLayers;
use protocol::config::{Configs, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParcelSettings {
    pub window: Duration,
    pub parcel_bytes_max: usize,
    pub delivery_timeout: Duration,
    pub memory_bytes: usize,
    pub break_even_bytes: usize,
}

impl ParcelSettings {
    pub fn of(image: &Image, server: &Configs, node_id: i32) -> ParcelSettings {
        let layers = ConfigLayers::new(image, server, node_id);
        let number = |name: &str| match layers.value(name) {
            Value::Int(value) => u64::from(value.unsigned_abs()),
            Value::Long(value) => value.unsigned_abs(),
            other => panic!("{name} is not a number: {other:?}"),
        };
        ParcelSettings {
            window: Duration::from_millis(number("weir.replication.bucket.window.ms")),
            parcel_bytes_max: number("weir.replication.bucket.object.bytes") as usize,
            delivery_timeout: Duration::from_millis(number("weir.replication.bucket.timeout.ms")),
            memory_bytes: number("weir.replication.bucket.memory.bytes") as usize,
            break_even_bytes: number("weir.replication.bucket.break.even.bytes") as usize,
        }
    }
}
