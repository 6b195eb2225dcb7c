//! The checkpoint files of a log dir: one offset for each log, and a checksum.
//!
//!     0
//!     4
//!     orders 0 1200
//!     orders 1 7
//!     #id 0 7310575183467351141  a part of the id of each topic, because an older file can be about a deleted one
//!     #crc32c 0 2871033906       of the lines above, each with its newline
//!
//! The last lines look like entries of partitions that cannot exist. So Kafka and earlier releases read the file, and
//! drop those lines when they write it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use host::Fs;
use protocol::Uuid;

use crate::checkpoint;

const CHECKSUM: &str = "#crc32c";
const TOPIC_ID: &str = "#id";

/// The content of one file. A missing or damaged file has no offsets.
#[derive(Debug, Default)]
pub(crate) struct OffsetCheckpoint {
    pub(crate) offsets: BTreeMap<(String, i32), i64>,
    /// The file is valid, but has no checksum.
    pub(crate) is_foreign: bool,
    /// Empty if the topics are not known.
    short_ids: BTreeSet<i64>,
}

fn short_id(topic_id: Uuid) -> i64 {
    topic_id.0 as i64 & i64::MAX
}

fn checksum(lines: impl Iterator<Item = impl AsRef<str>>) -> u32 {
    lines.fold(0, |crc, line| {
        crc32c::crc32c_append(crc32c::crc32c_append(crc, line.as_ref().as_bytes()), b"\n")
    })
}

impl OffsetCheckpoint {
    pub(crate) fn read(fs: &Fs, path: &Path) -> io::Result<OffsetCheckpoint> {
        let entry = |words: &[&str]| {
            let [topic, partition, offset] = words else { return None };
            Some((((*topic).to_owned(), partition.parse::<i32>().ok()?), offset.parse::<i64>().ok()?))
        };
        let Some(mut entries) = checkpoint::read_valid(fs, path, entry)? else {
            return Ok(OffsetCheckpoint::default());
        };
        let stored = entries.pop_if(|((topic, _), _)| topic == CHECKSUM).map(|(_, stored)| stored);
        let lines =
            entries.iter().map(|((topic, partition), offset)| format!("{topic} {partition} {offset}"));
        if stored.is_some_and(|stored| stored != i64::from(checksum(lines))) {
            checkpoint::warn_of_damage(path, fs.read_to_end(path)?.len());
            return Ok(OffsetCheckpoint::default());
        }
        let short_ids =
            entries.extract_if(.., |((topic, _), _)| topic == TOPIC_ID).map(|(_, id)| id).collect();
        Ok(OffsetCheckpoint {
            offsets: entries.into_iter().collect(),
            is_foreign: stored.is_none(),
            short_ids,
        })
    }

    /// The offset of a log. 0 if the file has none, or only that of another topic with its name.
    pub(crate) fn get(&self, log: &(String, i32), topic_id: Option<Uuid>) -> i64 {
        let is_other =
            topic_id.is_some_and(|id| !self.short_ids.is_empty() && !self.short_ids.contains(&short_id(id)));
        self.offsets.get(log).copied().filter(|_| !is_other).unwrap_or(0)
    }

    /// Each line has a topic, a partition and an offset.
    pub(crate) fn write(
        fs: &Fs,
        path: &Path,
        mut lines: Vec<String>,
        topic_ids: &BTreeSet<Uuid>,
    ) -> io::Result<()> {
        lines.extend(
            topic_ids.iter().enumerate().map(|(at, id)| format!("{TOPIC_ID} {at} {}", short_id(*id))),
        );
        lines.push(format!("{CHECKSUM} 0 {}", checksum(lines.iter())));
        checkpoint::write(fs, path, &lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_changed_bit_yields_a_wrong_offset() {
        let world = host::sim::World::new(1);
        let disk = world.host().disk(Path::new("/d"));
        let job = |fs: &Fs| {
            let path = Path::new("/d/checkpoint");
            fs.create_dir_all(Path::new("/d")).expect("created");
            OffsetCheckpoint::write(
                fs,
                path,
                vec!["orders 0 1100".into(), "t 1 7".into()],
                &[Uuid(1), Uuid(2)].into(),
            )
            .expect("written");
            let written = OffsetCheckpoint::read(fs, path).expect("read");
            assert_eq!((written.offsets.len(), written.is_foreign), (2, false));
            assert_eq!([1, 3].map(|id| written.get(&("orders".into(), 0), Some(Uuid(id)))), [1100, 0]);
            let bytes = fs.read_to_end(path).expect("read");
            for bit in 0..bytes.len() * 8 {
                let mut changed = bytes.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                fs.atomic_write(path, &changed).expect("written");
                let read = OffsetCheckpoint::read(fs, path).expect("read");
                for (log, offset) in &written.offsets {
                    assert!(read.offsets.get(log).is_none_or(|read| read == offset), "bit {bit}: {read:?}");
                }
            }
        };
        let run = async move { disk.run_slow(job).await.expect("the disk runs") };
        world.block_on(std::time::Duration::from_secs(3600), run).expect("it ends");
    }
}
