//! What a batch would do to the table.

use iceberg::Table;
use rows::{Column, Type};

use super::creation::{self, EarlyDeletes, Start};
use super::selection::{Selection, Target};
use super::settings::Settings;
use crate::batch::Batch;
use crate::changes::Change;
use crate::destination::{Failure, Forecast, ForecastColumn};

pub(super) async fn forecast(
    settings: &Settings,
    table: &mut Table,
    batch: &Batch,
) -> Result<Forecast, Failure> {
    let (existing, base) = match table.load().await? {
        Some(base) => (base.schema()?.columns, base),
        None => match creation::start(settings, batch, false).await? {
            Start::Table(new) => (Vec::new(), new.preview()?),
            Start::Nothing(rejections, _) => return Ok(Forecast { rejections, ..Forecast::default() }),
        },
    };
    let target = Target { stops: false, ..Target::new(settings, batch, &base)? };
    let indexes: Vec<_> = (0..batch.records.len()).collect();
    // Only placeholders need the keys, which take long to read from a large table.
    if indexes
        .iter()
        .any(|at| matches!(target.change(*at), Ok(Change::Upsert { unchanged, .. }) if !unchanged.is_empty()))
    {
        table.index_keys(&base, &target.key_columns).await?;
    }
    let selection = Selection::new(&target, table, &EarlyDeletes::new(), &indexes).await;
    let column = |it: &Column| ForecastColumn {
        name: it.name.clone(),
        kind: type_name(&it.kind),
        is_changed: !existing.contains(it),
    };
    Ok(Forecast {
        columns: selection.schema.columns.iter().map(column).collect(),
        notes: notes(&target, &selection),
        rejections: super::note::in_order(selection.rejections),
    })
}

fn notes(target: &Target<'_>, selection: &Selection) -> Vec<String> {
    let replaced = selection.replaced_columns(target).into_iter();
    let mut notes: Vec<_> =
        replaced.map(|name| format!("the table would be rewritten to change the type of {name:?}")).collect();
    let has_limit = target
        .settings
        .maintenance
        .is_none_or(|it| it.snapshots_max.is_some() || it.snapshot_age_ms_max.is_some());
    if !target.base.is_own() && !target.base.is_managed() && !has_limit {
        notes.push("Weir has not created this table, so it expires snapshots only with snapshots.max or snapshots.age.ms".to_owned());
    }
    notes
}

fn type_name(kind: &Type) -> String {
    let child = |it: &Column| match kind {
        Type::Struct(_) => format!("{}: {}", it.name, type_name(&it.kind)),
        _ => type_name(&it.kind),
    };
    match kind.children() {
        [] => kind.to_string(),
        children => format!("{kind}<{}>", children.iter().map(child).collect::<Vec<_>>().join(", ")),
    }
}
