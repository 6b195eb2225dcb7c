//! The index on files that only other programs write.

use std::sync::Arc;

use bucket::sim::SimStore;

use super::*;
use crate::avro::Datum;
use crate::{Commit, Environment, NewTable};

fn row(id: i64, text: &str) -> Row<'_> {
    vec![("id".into(), Value::Long(id)), ("text".into(), Value::String(text.into()))]
}

fn with_table<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Table) -> F + Send + 'static) {
    let world = host::sim::World::new(1);
    let host = world.node("writer").host();
    let bucket = SimStore::new(1).bucket(&host);
    let environment = Environment {
        host: host.clone(),
        check: Arc::new(|_| Ok(())),
        open_bucket: Arc::new(move |_, _| Ok(bucket.clone())),
    };
    let task = host.spawn("test", async move {
        let mut table = Table::at(environment, "s3://lake/t");
        table.load().await.unwrap();
        let new = NewTable {
            guesses: crate::Guesses::default(),
            columns: vec![Column::new("id", Type::Long), Column::new("text", Type::String)],
            key: Vec::new(),
            has_identifier_fields: false,
            properties: &BTreeMap::new(),
            partition_by: &Default::default(),
            time_types: BTreeMap::new(),
        };
        table.create(new).await.unwrap();
        test(table).await;
    });
    world.block_on(std::time::Duration::from_secs(3600), task).unwrap().unwrap();
}

/// Commits files of one row. A file with the id of a column deletes by that column.
async fn commit(table: &mut Table, files: &[(Option<i64>, Row<'_>)]) {
    let base = table.load().await.unwrap().unwrap();
    let schema = base.schema().unwrap();
    let partition = Partition { spec_id: 0, values: Datum::Record(Vec::new()) };
    let mut added = Vec::new();
    for (column, row) in files {
        let mut writer = schema.writer();
        writer.push(row).unwrap();
        let mut file =
            table.write(&base, crate::Content::Data, &partition, writer.finish().unwrap()).await.unwrap();
        if let Some(id) = column {
            file.content = Content::EqualityDeletes;
            file.details = vec![(101, Datum::text("PARQUET")), (135, Datum::Array(vec![Datum::Long(*id)]))];
        }
        added.push(file);
    }
    let commit = Commit { added: added.iter().collect(), ..Commit::new("other", &schema) };
    assert_eq!(table.commit(&base, commit).await, Ok(true));
}

async fn current_rows(table: &mut Table) -> Vec<Row<'static>> {
    let base = table.load().await.unwrap().unwrap();
    let columns = base.schema().unwrap().columns;
    table.index_keys(&base, &columns[..1]).await.unwrap();
    let mut places: BTreeSet<_> = table.keys().filter_map(|key| table.place_of(key)).collect();
    table.take_rows(&mut places, &columns, usize::MAX).await.unwrap().into_values().collect()
}

#[test]
fn equality_deletes_hide_only_older_rows() {
    with_table(|mut table| async move {
        commit(&mut table, &[(None, row(1, "old")), (None, row(2, "b")), (None, row(3, "c"))]).await;
        commit(&mut table, &[(Some(1), row(1, "")), (None, row(1, "new"))]).await;
        commit(&mut table, &[(Some(1), row(2, "")), (Some(2), row(0, "c"))]).await;
        assert_eq!(current_rows(&mut table).await, [row(1, "new")]);
        assert_eq!(table.keys().count(), 1);
        let base = table.load().await.unwrap().unwrap();
        assert_eq!(base.current().unwrap().summary["total-equality-deletes"], "3");
    });
}

#[test]
fn the_newest_of_several_rows_with_a_key_counts() {
    with_table(|mut table| async move {
        for text in ["a", "b", "c", "d"] {
            commit(&mut table, &[(None, row(1, text))]).await;
        }
        assert_eq!(current_rows(&mut table).await, [row(1, "d")]);
    });
}
