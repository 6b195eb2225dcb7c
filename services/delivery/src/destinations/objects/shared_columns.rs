//! The columns that all Parquet files of a delivery have in common, unless its topics have directories of their own. An
//! object beside the files stores them.
//!
//! **Invariant:** a file is written only after its columns are stored. A stored column keeps its type, unless the user
//! declares another, so a repeated batch has the same rows and rejections.

use bucket::{Bucket, Condition, Object, StoreError};
use rows::{Column, Columns, Declarations, Fitting, Growth, RowError, Rules, Type};
use serde::{Deserialize, Serialize};

use super::store::failure;
use crate::batch::{Batch, Record, share_thread};
use crate::destination::Failure;
use crate::destinations::payload::{Payload, derived_id, documents};

#[derive(Serialize, Deserialize)]
struct Document {
    /// The delivery has files from before this document, in which integers have the type long.
    keeps_integers: bool,
    columns: Vec<StoredColumn>,
    #[serde(default)]
    twins: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct StoredColumn {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    children: Vec<StoredColumn>,
}

impl StoredColumn {
    fn of(column: &Column) -> StoredColumn {
        let children = column.kind.children().iter().map(StoredColumn::of).collect();
        StoredColumn { name: column.name.clone(), kind: column.kind.to_string(), children }
    }

    fn to_column(&self) -> Option<Column> {
        let mut children = self.children.iter().map(StoredColumn::to_column).collect::<Option<Vec<_>>>()?;
        let kind = match &*self.kind {
            "list" => Type::List(Box::new(children.pop()?)),
            "map" => Type::Map(Box::new(children.try_into().ok()?)),
            "struct" => Type::Struct(children),
            other => Declarations::parse(&format!("column:{other}")).ok()?.columns(&[]).pop()?.kind,
        };
        Some(Column::new(&self.name, kind))
    }
}

#[derive(Default)]
pub(super) struct SharedColumns {
    /// With their declared types.
    pub(super) columns: Vec<Column>,
    /// See `Columns::twins`.
    pub(super) twins: Vec<String>,
    keeps_integers: bool,
    key: String,
    /// As it was loaded.
    object: Option<Object>,
}

impl SharedColumns {
    /// `name` is that of the delivery in its keys. See `Options::topic_directory`.
    pub(super) async fn load(
        bucket: &Bucket,
        name: &str,
        topic_directory: Option<&str>,
        batch: &Batch,
        declarations: &Declarations,
    ) -> Result<SharedColumns, Failure> {
        let directory = topic_directory.unwrap_or(&batch.plan.topic);
        // Readers skip names that start with an underscore.
        let key = format!("_weir-columns-{name}-{:016x}", derived_id(0, directory.as_bytes()) as u64);
        let Some(object) = bucket.get(&key).await.map_err(failure)? else {
            return Ok(SharedColumns {
                key,
                keeps_integers: batch.plan.number > 0,
                ..SharedColumns::default()
            });
        };
        let unreadable =
            || Failure::Refused(format!("cannot read the columns in the object {key}; restore or delete it"));
        let Document { keeps_integers, columns, twins } =
            serde_json::from_slice(&object.bytes).map_err(|_| unreadable())?;
        let columns: Vec<_> =
            columns.iter().map(StoredColumn::to_column).collect::<Option<_>>().ok_or_else(unreadable)?;
        let columns = declarations.retype(&columns);
        Ok(SharedColumns { columns, twins, keeps_integers, key, object: Some(object) })
    }

    /// Adds the columns that the batch needs.
    pub(super) async fn grow(&mut self, batch: &Batch, payload: &Payload, fitting: &Fitting) {
        // A column takes other values once it is fixed, so a further pass may need the overflow column.
        loop {
            let mut drafts = Columns::existing(&self.columns, Growth::Add);
            let mut columns = self.columns.clone();
            for (index, record) in batch.records.iter().enumerate() {
                share_thread(index).await;
                if self.add(&mut drafts, &mut columns, (batch, record), payload, fitting).is_err() {
                    for part in documents(record).iter().flatten() {
                        let _ = self.add(&mut drafts, &mut columns, (batch, part), payload, fitting);
                    }
                }
            }
            if !self.keeps_integers {
                drafts.prefer_doubles(payload.added_fields());
            }
            if std::mem::replace(&mut self.columns, drafts.to_vec()) == self.columns {
                return;
            }
        }
    }

    /// False if another task has changed them since they were loaded.
    pub(super) async fn store(&mut self, bucket: &Bucket) -> Result<bool, Failure> {
        let columns = self.columns.iter().map(StoredColumn::of).collect();
        let document = Document { keeps_integers: self.keeps_integers, columns, twins: self.twins.clone() };
        let text = serde_json::json!(document).to_string();
        let condition = match self.object.take() {
            Some(object) if object.bytes == text => return Ok(true),
            Some(object) => Condition::Unchanged(object.version),
            None => Condition::Absent,
        };
        match bucket.put(&self.key, text.into(), condition).await {
            Err(StoreError::Changed(_)) => Ok(false),
            result => result.map(|_| true).map_err(failure),
        }
    }

    /// `settled` has the columns whose types are final.
    fn add(
        &mut self,
        drafts: &mut Columns,
        settled: &mut Vec<Column>,
        (batch, record): (&Batch, &Record),
        payload: &Payload,
        fitting: &Fitting,
    ) -> Result<(), RowError> {
        let Some((mut row, schema)) = payload.row(batch, record)? else { return Ok(()) };
        let has_schema = batch.decoder.has_schema(record);
        rows::keep_forms(&mut row, schema.unwrap_or_default(), settled, &[]);
        let rules = Rules { twins: &self.twins, ..payload.rules(fitting, has_schema) };
        if drafts.fit(&mut row, schema, &rules)? && has_schema {
            // The first version of a schema decides, wherever the batch ends.
            drafts.settle();
            drafts.review_guesses(|_, _| None);
            *settled = drafts.to_vec();
        }
        self.twins.extend_from_slice(drafts.twins());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_keep_their_stored_form() {
        let columns = Declarations::parse("a.b[]:decimal(9,2), a.m:map<int,binary>").unwrap().columns(&[]);
        let text = r#"{"name":"a","type":"struct","children":[{"name":"b","type":"list","children":[{"name":"element","type":"decimal(9, 2)"}]},{"name":"m","type":"map","children":[{"name":"key","type":"int"},{"name":"value","type":"binary"}]}]}"#;
        assert_eq!(serde_json::to_string(&StoredColumn::of(&columns[0])).unwrap(), text);
        assert_eq!(serde_json::from_str::<StoredColumn>(text).unwrap().to_column().as_ref(), columns.first());
    }
}
