//! The checkpoint files of a log dir: one offset for each log, and a checksum.
//!
//!     0
//!     3
//!     orders 0 1200
//!     orders 1 7
//!     #crc32c 0 2871033906       of the lines above, each with its newline
//!
//! The checksum looks like the entry of a partition that cannot exist. So Kafka and earlier releases read the file, and
//! drop the checksum when they write it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use host::Fs;

use crate::checkpoint;

const CHECKSUM: &str = "#crc32c";

/// The content of one file. A missing or damaged file has no offsets.
#[derive(Debug, Default)]
pub(crate) struct OffsetCheckpoint {
    pub(crate) offsets: BTreeMap<(String, i32), i64>,
    /// The file is valid, but has no checksum.
    pub(crate) is_foreign: bool,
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
        Ok(OffsetCheckpoint { offsets: entries.into_iter().collect(), is_foreign: stored.is_none() })
    }

    /// Each line has a topic, a partition and an offset.
    pub(crate) fn write(fs: &Fs, path: &Path, mut lines: Vec<String>) -> io::Result<()> {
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
            OffsetCheckpoint::write(fs, path, vec!["orders 0 1100".into(), "t 1 7".into()]).expect("written");
            let written = OffsetCheckpoint::read(fs, path).expect("read");
            assert_eq!((written.offsets.len(), written.is_foreign), (2, false));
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
