//! The checked copy of `meta.properties`, from which a start repairs that file. Kafka's format has no checksum.
//!
//! **Invariant:** a file counts as damaged only if it is incomplete, or if it
//! differs from the copy in one bit or a small part of the directory id, and the copy names this node.

use std::path::Path;

use host::Fs;

use super::{META, MetaProperties};
use crate::log_dirs::LogDirError;

/// A line with the CRC-32C, and the bytes of the file.
const COPY: &str = "meta.properties.copy";

impl MetaProperties {
    /// Copies the file of a directory that this node has accepted. A failure only costs the repair.
    pub fn keep_copy(fs: &Fs, dir: &Path) {
        let Ok(bytes) = fs.read_to_end(&dir.join(META)) else { return };
        if read_copy(fs, dir).as_ref() != Some(&bytes)
            && fs.atomic_write(&dir.join(COPY), &[checksum_line(&bytes), bytes].concat()).is_err()
        {
            // An outdated copy could bring a former directory id back.
            let _ = fs.remove_file(&dir.join(COPY));
        }
    }

    /// Replaces a damaged file with its copy. If that is impossible, reading the file reports the damage.
    pub fn repair(fs: &Fs, dir: &Path, node_id: i32) {
        if let Ok(found) = fs.read_to_end(&dir.join(META)) {
            restore_if(fs, dir, node_id, |copy| is_damaged(dir, &found, copy));
        }
    }

    /// Restores a missing file. Operators remove it to format a directory again, so this is only for a node that could
    /// not start otherwise. An emptied directory must not get its id back, which would vouch for its former records.
    pub fn restore(fs: &Fs, dir: &Path, node_id: i32) {
        let has_logs = || {
            fs.list(dir)
                .unwrap_or_default()
                .iter()
                .any(|name| name.contains('-') && fs.is_dir(&dir.join(name)))
        };
        restore_if(fs, dir, node_id, |_| !fs.exists(&dir.join(META)) && has_logs());
    }
}

fn checksum_line(bytes: &[u8]) -> Vec<u8> {
    format!("#{:08x}\n", crc32c::crc32c(bytes)).into_bytes()
}

fn read_copy(fs: &Fs, dir: &Path) -> Option<Vec<u8>> {
    let mut line = fs.read_to_end(&dir.join(COPY)).ok()?;
    let bytes = line.split_off(line.iter().position(|byte| *byte == b'\n')? + 1);
    (line == checksum_line(&bytes)).then_some(bytes)
}

fn restore_if(fs: &Fs, dir: &Path, node_id: i32, is_needed: impl Fn(&[u8]) -> bool) {
    let path = dir.join(META);
    if let Some(copy) = read_copy(fs, dir)
        && MetaProperties::parse(dir, &copy).is_ok_and(|meta| meta.node_id == node_id)
        && is_needed(&copy)
        && fs.atomic_write(&path, &copy).is_ok()
    {
        tracing::warn!(file = %path.display(), "restored a damaged or missing file from its copy; check the disk");
    }
}

fn is_damaged(dir: &Path, found: &[u8], copy: &[u8]) -> bool {
    let changed_bits: u32 = found.iter().zip(copy).map(|(a, b)| (a ^ b).count_ones()).sum();
    let has_one_changed_bit = found.len() == copy.len() && changed_bits == 1;
    match MetaProperties::parse(dir, found) {
        Ok(meta) => {
            // A directory id that is replaced on purpose is random, and differs in about 64 bits.
            let has_similar_id = |known: MetaProperties| {
                (1..=24).contains(&(known.directory_id.0 ^ meta.directory_id.0).count_ones())
            };
            has_one_changed_bit
                || found.len() < copy.len() && changed_bits == 0
                || MetaProperties::parse(dir, copy).is_ok_and(has_similar_id)
        }
        // The next release may write version 3, which differs from both known versions in one bit.
        Err(LogDirError::Version { found, .. }) => {
            has_one_changed_bit && found != "3" || found.parse::<u32>().is_err()
        }
        Err(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "version=1\ncluster.id=one\ndirectory.id=AAAAAAAAAAAAAAAAAAAABw\nnode.id=12\n";

    #[test]
    fn each_changed_bit_and_each_cut_is_damage_but_an_edit_is_not() {
        let is_damaged = |found: &[u8]| is_damaged(Path::new("/d"), found, TEXT.as_bytes());
        for bit in 0..8 * TEXT.len() {
            let mut found = TEXT.as_bytes().to_vec();
            assert!(is_damaged(&found[..bit / 8]), "cut at byte {}", bit / 8);
            found[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(is_damaged(&found), !found.starts_with(b"version=3"), "bit {bit}");
        }
        assert!(is_damaged(TEXT.replace("=AA", "=xy").as_bytes()));
        for (old, new) in
            [("", ""), ("AAAA", "q7Zk"), ("one", "two"), ("n=1", "n=2"), ("n=1", "n=4"), ("\n", "\r\n")]
        {
            assert!(!is_damaged(TEXT.replace(old, new).as_bytes()), "{new}");
        }
    }
}
