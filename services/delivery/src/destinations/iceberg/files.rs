//! The data files of one batch.

use futures_util::future::try_join_all;
use iceberg::{Content, DataFile, Metadata, Partition, Table};
use rows::{ParquetFile, ParquetWriter};

pub(super) const FILE_BYTES_MAX: usize = 128 << 20;
const WAITING_BYTES_MAX: usize = 4 << 20;

/// Stores small files at the same time, so that many partitions do not delay a batch.
pub(super) struct Files<'a> {
    table: &'a Table,
    base: &'a Metadata,
    waiting: Vec<(Partition, ParquetFile)>,
    stored: Vec<DataFile>,
}

impl<'a> Files<'a> {
    pub(super) fn new(table: &'a Table, base: &'a Metadata) -> Files<'a> {
        Files { table, base, waiting: Vec::new(), stored: Vec::new() }
    }

    pub(super) async fn add(
        &mut self,
        partition: Partition,
        writer: ParquetWriter,
    ) -> Result<(), iceberg::Error> {
        // A writer that has failed counts no rows, and only `finish` reports that.
        let file = writer.finish()?;
        if file.rows > 0 {
            self.waiting.push((partition, file));
        }
        let bytes: usize = self.waiting.iter().map(|(_, file)| file.bytes.len()).sum();
        if self.waiting.len() == Table::WRITES_MAX || bytes >= WAITING_BYTES_MAX {
            self.store().await?;
        }
        Ok(())
    }

    async fn store(&mut self) -> Result<(), iceberg::Error> {
        let Files { table, base, .. } = *self;
        let mut writes = Vec::new();
        for (partition, file) in self.waiting.drain(..) {
            writes.push(async move { table.write(base, Content::Data, &partition, file).await });
        }
        self.stored.extend(try_join_all(writes).await?);
        Ok(())
    }

    pub(super) async fn finish(mut self) -> Result<Vec<DataFile>, iceberg::Error> {
        self.store().await.map(|()| self.stored)
    }
}
