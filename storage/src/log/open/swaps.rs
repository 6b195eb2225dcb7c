//! Completes a compaction of Weir or Kafka that a crash interrupted, like Kafka's `LogLoader`.
//!
//! ```text
//!   00000.log.swap   01200.log  02377.log      the new segment is complete, so segments below its end are obsolete
//!   00000.log                   02377.log      they are deleted, and the new segment is renamed
//! ```
//! `.cleaned` files are unfinished output of Kafka. A `.swap` file at or after their offsets is part of an interrupted
//! segment split, and the original segment still exists.

use std::io;
use std::path::Path;

use host::{Fs, OpenMode};

use super::losses::INDEX_SUFFIXES;
use crate::cleaner::{CLEANING_DIR, cleaning_dir};
use crate::deletion::segments;
use crate::log::clean::{SUFFIXES, SWAP};
use crate::scan::{self, SCAN_BYTES};
use crate::segment::file_name;

/// The offset in a segment's file name.
fn offset_of(name: &str) -> Option<i64> {
    name.split('.').next()?.parse().ok()
}

/// Completes an interrupted compaction. Returns the resulting listing of the log's directory.
pub(super) fn finish(fs: &Fs, dir: &Path) -> io::Result<Vec<String>> {
    let names = fs.list(dir)?;
    let is_left = |name: &String| {
        name == CLEANING_DIR || [".cleaned", SWAP].iter().any(|suffix| name.ends_with(suffix))
    };
    if !names.iter().any(is_left) {
        return Ok(names);
    }
    let remove = |name: &String| fs.remove_file(&dir.join(name));
    let of_kafka = || names.iter().filter(|name| name.ends_with(".cleaned"));
    let first_unfinished = of_kafka().filter_map(|name| offset_of(name)).min().unwrap_or(i64::MAX);
    let is_half = |name: &&String| offset_of(name).is_none_or(|offset| offset >= first_unfinished);
    let (halves, whole): (Vec<&String>, Vec<&String>) =
        names.iter().filter(|name| name.ends_with(SWAP)).partition(is_half);
    halves.into_iter().chain(of_kafka()).try_for_each(remove)?;

    let log_swap = format!(".log{SWAP}");
    for log in whole.iter().filter(|name| name.ends_with(&log_swap)) {
        let Some(base_offset) = offset_of(log) else { continue };
        fetch_indexes(fs, dir, base_offset)?;
        // No checksum covers the base offset of a batch. Compaction never includes the active segment.
        let active =
            names.iter().filter(|name| name.ends_with(".log")).filter_map(|name| offset_of(name)).max();
        let compacted =
            names.iter().filter(|name| name.ends_with(".compacted")).filter_map(|name| offset_of(name));
        let limits = compacted.chain(active).filter(|limit| *limit > base_offset);
        let end = limits.fold(end_of(fs, &dir.join(log), base_offset)?, i64::min);
        let is_replaced = |name: &&String| {
            let is_of_segment = SUFFIXES
                .iter()
                .any(|suffix| name.strip_suffix(suffix).is_some_and(|base| base.ends_with('.')));
            is_of_segment
                && offset_of(name).is_some_and(|o| o == base_offset || (base_offset..end).contains(&o))
        };
        segments::remove_replaced(fs, dir, names.iter().filter(is_replaced))?;
        remove_indexes_of_emptied(fs, dir, base_offset)?;
    }
    for name in fs.list(dir)? {
        if let Some(to) = name.strip_suffix(SWAP) {
            fs.rename(&dir.join(&name), &dir.join(to))?;
        }
    }
    let unfinished = cleaning_dir(dir);
    if fs.is_dir(&unfinished) {
        fs.remove_dir_all(&unfinished)?;
    }
    fs.list(dir)
}

/// Removes the indexes of the deleted sources after the last record of a new segment. They would look like a loss.
fn remove_indexes_of_emptied(fs: &Fs, dir: &Path, base_offset: i64) -> io::Result<()> {
    let mut names = fs.list(dir)?;
    names.retain(|name| offset_of(name) > Some(base_offset));
    let next = names.iter().filter(|name| name.ends_with(".log")).filter_map(|name| offset_of(name)).min();
    let is_left = |name: &&String| {
        name.split_once('.').is_some_and(|(base, suffix)| {
            INDEX_SUFFIXES.contains(&suffix)
                && offset_of(name) < next
                && names.contains(&format!("{base}.log.deleted"))
        })
    };
    segments::remove_replaced(fs, dir, names.iter().filter(is_left))
}

/// Moves the new segment's indexes if the process died after moving only its `.log` file.
fn fetch_indexes(fs: &Fs, dir: &Path, base_offset: i64) -> io::Result<()> {
    for name in SUFFIXES[1..].iter().map(|suffix| file_name(base_offset, suffix)) {
        let left = cleaning_dir(dir).join(&name);
        if fs.exists(&left) {
            fs.rename(&left, &dir.join(format!("{name}{SWAP}")))?;
        }
    }
    Ok(())
}

/// The offset after a segment's last batch.
fn end_of(fs: &Fs, log: &Path, base_offset: i64) -> io::Result<i64> {
    let file = fs.open(log, OpenMode::Read)?;
    let mut end = base_offset;
    scan::headers(&file, 0, file.len()?, SCAN_BYTES, |located| {
        end = located.header.next_offset().0;
        true
    })?;
    Ok(end)
}
