//! Tries documents on an empty, hidden copy of their index. The server cannot check a mapping without a write.

use std::collections::{BTreeMap, BTreeSet};

use hyper::Method;
use serde_json::{Value as Json, json};

use super::OpenSearch;
use super::bulk::Action;
use super::documents::{Edit, Operation, Step, Target};
use super::forms::Forms;
use super::server::has_pipeline;
use crate::batch::{Batch, share_thread};
use crate::destination::{Failure, Forecast, ForecastColumn, Rejection};
use crate::destinations::keyed::Versions;

const INDEXES_MAX: usize = 3;
/// The settings that a mapping can depend on.
const COPIED_SETTINGS: [&str; 6] =
    ["analysis", "knn", "mapping", "max_ngram_diff", "max_shingle_diff", "similarity"];

/// The path and the type of each field.
fn fields(mapping: &Json, prefix: &str) -> BTreeSet<(String, String)> {
    let mut all = BTreeSet::new();
    for (name, field) in mapping["properties"].as_object().into_iter().flatten() {
        all.extend(field["type"].as_str().map(|kind| (format!("{prefix}{name}"), kind.to_owned())));
        all.extend(fields(field, &format!("{prefix}{name}.")));
    }
    all
}

impl OpenSearch {
    pub(super) async fn forecast(&self, batch: &Batch) -> Result<Forecast, Failure> {
        let mut forecast = Forecast::default();
        let mut forms = Forms::default();
        let mut by_index: BTreeMap<String, Vec<Step>> = BTreeMap::new();
        for index in 0..batch.records.len() {
            share_thread(index).await;
            let mut edit = self.documents.edit(batch, index);
            if let Ok(edit) = &mut edit
                && edit.has_union()
                && self.store.pipeline.is_empty()
            {
                forms.apply(&self.store.server, edit).await?;
            }
            match edit.and_then(|edit| self.document(batch, edit)) {
                Ok(Some(step)) => by_index.entry(step.target.index.clone()).or_default().push(step),
                Ok(None) => {}
                Err(why) => forecast.rejections.push(Rejection { index, reason: why.0 }),
            }
        }
        if by_index.len() > INDEXES_MAX {
            forecast.notes.push(format!("only {INDEXES_MAX} of {} indexes were checked", by_index.len()));
        }
        for (index, steps) in by_index.iter().take(INDEXES_MAX) {
            match self.try_documents(index, steps, &mut forecast).await {
                Err(Failure::Refused(why)) => {
                    forecast.notes.push(format!("the mapping of {index} was not checked: {why}"))
                }
                result => result?,
            }
        }
        forecast.rejections.sort_by_key(|it| it.index);
        forecast.columns.sort_by(|a, b| a.name.cmp(&b.name));
        forecast.columns.dedup();
        Ok(forecast)
    }

    fn document(&self, batch: &Batch, edit: Edit<'_>) -> Result<Option<Step>, rows::RowError> {
        let last = self.documents.steps(batch, edit, &mut Versions::default())?.pop();
        let Some(step) = last.filter(|it| !matches!(it.operation, Operation::Delete | Operation::Truncate))
        else {
            return Ok(None);
        };
        let action = self.store.action(&step, step.routing.as_deref(), step.version, &step.document);
        self.store.server.limits.check(&action.lines)?;
        Ok(Some(step))
    }

    async fn try_documents(
        &self,
        index: &str,
        steps: &[Step],
        forecast: &mut Forecast,
    ) -> Result<(), Failure> {
        let server = &self.store.server;
        let definition = server.definition(index).await?;
        let original = &definition["settings"]["index"];
        if !self.store.pipeline.is_empty() || has_pipeline(&definition) {
            return Err(Failure::Refused("its ingest pipeline could write to other indexes".to_owned()));
        }
        let mut settings = json!({ "hidden": true, "number_of_replicas": 0, "default_pipeline": "_none" });
        for name in COPIED_SETTINGS.into_iter().filter(|name| !original[name].is_null()) {
            settings[name] = original[name].clone();
        }
        let mut mappings = definition["mappings"].as_object().cloned().unwrap_or_default();
        mappings.remove("_data_stream_timestamp");
        // The name does not start like the original's, whose template could add the copy to an alias.
        let copy = format!("weir-check-{:x}", self.host.entropy().u128());
        let path = format!("/{copy}");
        server.call(Method::PUT, &path, json!({ "settings": settings, "mappings": mappings })).await?;
        let mut actions = Vec::new();
        for step in steps {
            let target = Target { index: copy.clone(), id: step.target.id.clone() };
            actions.push(
                Action::new("index", target, step.routing.as_deref(), "", &step.document)
                    .of_record(step.record),
            );
        }
        let written = server.write(&mut actions).await;
        let result = server.definition(&copy).await;
        server.call(Method::DELETE, &path, Json::Null).await?;
        written?;
        let before = fields(&definition["mappings"], "");
        for field in fields(&result?["mappings"], "") {
            forecast.columns.push(ForecastColumn {
                is_changed: !before.contains(&field),
                name: field.0,
                kind: field.1,
            });
        }
        let rejection =
            |it: &Action| Some(Rejection { index: it.record, reason: it.rejection()?.replace(&copy, index) });
        forecast.rejections.extend(actions.iter().filter_map(rejection));
        Ok(())
    }
}
