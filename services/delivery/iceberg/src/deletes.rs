//! Files of position deletes.

use std::collections::{BTreeMap, BTreeSet};

use rows::{Column, Compression, ParquetWriter, Row, RowError, Type, Value};

use crate::Error;
use crate::manifest::{Content, DataFile};
use crate::metadata::Metadata;
use crate::partition::Partition;
use crate::table::Table;

const PATH_ID: i32 = 2_147_483_546;
const POSITION_ID: i32 = 2_147_483_545;

/// The deleted rows of each data file.
pub(crate) type Positions = BTreeMap<String, BTreeSet<i64>>;

fn columns() -> [Column; 2] {
    let column = |name: &str, kind, id| Column { id: Some(id), ..Column::new(name, kind) };
    [column("file_path", Type::String, PATH_ID), column("pos", Type::Long, POSITION_ID)]
}

fn add_position(row: &Row<'_>, positions: &mut Positions) -> Result<(), RowError> {
    let [(_, Value::String(path)), (_, Value::Long(position))] = &row[..] else {
        return Err(RowError("a path or a position is missing".to_owned()));
    };
    match positions.get_mut(&**path) {
        Some(known) => drop(known.insert(*position)),
        None => drop(positions.insert(path.to_string(), [*position].into())),
    }
    Ok(())
}

impl Table {
    /// Skips the files that are not position deletes.
    pub(crate) async fn read_deletes(&self, files: &[&DataFile]) -> Result<Positions, Error> {
        let mut positions = Positions::new();
        for file in files {
            if file.content == Content::PositionDeletes {
                self.scan(file, &columns(), |_, row| add_position(&row, &mut positions)).await?;
            }
        }
        Ok(positions)
    }

    /// All rows of a small table, for tests and simulations. It ignores equality deletes.
    pub async fn all_rows(&mut self, metadata: &Metadata) -> Result<Vec<Row<'static>>, Error> {
        let files = self.live_files(metadata).await?;
        let schema = metadata.schema()?;
        let mut deleted = self.read_deletes(&Vec::from_iter(&files)).await?;
        let mut all = Vec::new();
        for file in &files {
            if file.content == Content::Data {
                let deleted = deleted.remove(&file.path).unwrap_or_default();
                self.scan(file, &schema.columns, |position, row| {
                    all.extend((!deleted.contains(&position)).then(|| rows::owned_row(row)));
                    Ok(())
                })
                .await?;
            }
        }
        Ok(all)
    }

    /// All data files of `positions` are in this partition.
    pub(crate) async fn write_deletes(
        &self,
        base: &Metadata,
        partition: &Partition,
        positions: &Positions,
    ) -> Result<DataFile, Error> {
        let mut writer = ParquetWriter::new(&columns(), Compression::Zstd).require(&[PATH_ID, POSITION_ID]);
        for (path, positions) in positions {
            for position in positions {
                let row = vec![
                    ("file_path".into(), Value::String(path.into())),
                    ("pos".into(), Value::Long(*position)),
                ];
                writer
                    .push(&row)
                    .map_err(|error| Error::Refused(format!("cannot write a delete file: {error}")))?;
            }
        }
        self.write(base, Content::PositionDeletes, partition, writer.finish()?).await
    }
}
