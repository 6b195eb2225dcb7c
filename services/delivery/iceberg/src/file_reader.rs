//! Reads some columns of a Parquet file, one row group at a time.

use std::ops::Range;

use bytes::Bytes;
use rows::{Column, ParquetFooter, ParquetReader, Row};

use crate::manifest::DataFile;
use crate::storage::{Storage, missing};
use crate::table::{Table, unreadable};
use crate::{Error, share_thread};

/// One request reads this much of the end of a file, and so all of a small file.
const TAIL_BYTES: u64 = 256 << 10;

pub(crate) struct FileReader<'a> {
    source: Source<'a>,
    footer: ParquetFooter,
}

struct Source<'a> {
    storage: &'a Storage,
    file: &'a DataFile,
    tail: Bytes,
}

impl Source<'_> {
    async fn read(&self, range: Range<u64>) -> Result<Bytes, Error> {
        let path = &self.file.path;
        let size = self.file.size_bytes as u64;
        if range.start > range.end || range.end > size {
            return Err(unreadable(path, "it has another size than its manifest says"));
        }
        let tail_start = size - self.tail.len() as u64;
        if range.start >= tail_start {
            return Ok(self
                .tail
                .slice((range.start - tail_start) as usize..(range.end - tail_start) as usize));
        }
        self.storage.read_range(path, range).await?.ok_or_else(|| missing(path))
    }
}

impl<'a> FileReader<'a> {
    pub(crate) async fn open(storage: &'a Storage, file: &'a DataFile) -> Result<FileReader<'a>, Error> {
        if !file.is_parquet {
            return Err(unreadable(&file.path, "only Parquet is supported"));
        }
        let size = file.size_bytes as u64;
        let mut source = Source { storage, file, tail: Bytes::new() };
        source.tail = source.read(size.saturating_sub(TAIL_BYTES)..size).await?;
        let length = ParquetFooter::length(&source.tail).map_err(|why| unreadable(&file.path, why))?;
        let end = source.read(size.saturating_sub(length)..size).await?;
        let footer = ParquetFooter::parse(&end).map_err(|why| unreadable(&file.path, why))?;
        if (0..footer.groups()).map(|it| footer.group_rows(it)).fold(0, u64::saturating_add)
            != file.rows as u64
        {
            return Err(unreadable(&file.path, "it has another number of rows than its manifest says"));
        }
        Ok(FileReader { source, footer })
    }

    /// The number of each row group, and the positions of its rows.
    pub(crate) fn groups(&self) -> Vec<(usize, Range<i64>)> {
        let mut end = 0;
        let next = |group| {
            let start = end;
            end += self.footer.group_rows(group) as i64;
            (group, start..end)
        };
        (0..self.footer.groups()).map(next).collect()
    }

    pub(crate) async fn scan_group(
        &self,
        (group, positions): (usize, Range<i64>),
        columns: &[Column],
        mut visit: impl FnMut(i64, Row<'_>) -> Result<(), rows::RowError>,
    ) -> Result<(), Error> {
        let path = &self.source.file.path;
        let mut pieces = Vec::new();
        for range in self.footer.ranges(group, columns).map_err(|why| unreadable(path, why))? {
            pieces.push((range.start, self.source.read(range).await?));
        }
        let mut reader = ParquetReader::of_group(&self.footer, group, columns, pieces)
            .map_err(|why| unreadable(path, why))?;
        for position in positions {
            let row = reader.next_row().map_err(|why| unreadable(path, why))?;
            let row = row.ok_or_else(|| unreadable(path, "a row is missing"))?;
            visit(position, row).map_err(|why| unreadable(path, why))?;
            share_thread(position).await;
        }
        Ok(())
    }
}

impl Table {
    /// Visits each row of a file with its position.
    pub(crate) async fn scan(
        &self,
        file: &DataFile,
        columns: &[Column],
        mut visit: impl FnMut(i64, Row<'_>) -> Result<(), rows::RowError>,
    ) -> Result<(), Error> {
        let reader = FileReader::open(&self.storage, file).await?;
        for group in reader.groups() {
            reader.scan_group(group, columns, &mut visit).await?;
        }
        Ok(())
    }
}
