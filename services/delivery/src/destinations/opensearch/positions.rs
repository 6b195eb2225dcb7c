//! The hidden index with the last change of each key, also of deleted keys, and the last truncate of each index.
//!
//! **Invariant:** an entry changes only if it has not changed since it was read, and before its document is written.
//! Concurrent tasks therefore agree on the versions of a key.

use std::collections::{BTreeMap, BTreeSet};

use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::bulk::{Action, Outcome};
use super::documents::Target;
use super::server::{DENIED, Document, NO_INDEX, Server, error_of};
use crate::destination::Failure;
use crate::destinations::keyed::Mark;
use crate::destinations::payload::derived_id;

const ROUTINGS_MAX: usize = 8;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Lets a user delete the entries of an index.
    index: String,
    pub(super) mark: Option<Mark>,
    pub(super) version: i64,
    /// Where the document may be. The last is the latest.
    pub(super) routings: Vec<String>,
    /// The sequence number and the primary term, if it is stored.
    #[serde(skip)]
    stored: Option<(i64, i64)>,
    #[serde(skip)]
    is_changed: bool,
}

pub(super) type Entries = BTreeMap<Target, Entry>;

impl Entry {
    pub(super) fn set(&mut self, mark: Mark, version: i64, routing: Option<&str>) {
        self.mark = Some(mark);
        self.version = version;
        self.is_changed = true;
        self.routings.retain(|it| Some(it.as_str()) != routing);
        self.routings.extend(routing.map(str::to_owned));
        self.routings.drain(..self.routings.len().saturating_sub(ROUTINGS_MAX));
    }
}

pub(super) struct Positions {
    pub(super) index: String,
}

impl Positions {
    fn place(&self, target: &Target) -> Target {
        let id = derived_id(0, format!("{}/{}", target.index, target.id).as_bytes());
        Target { index: self.index.clone(), id: format!("{id:032x}") }
    }

    fn with_advice(&self, failure: Failure) -> Failure {
        match failure {
            Failure::Refused(why) => Failure::Refused(format!(
                "cannot use the index {}: {why}; set positions.index to an index that the user may create, read and \
                 write, or set order.check=false",
                self.index
            )),
            failure => failure,
        }
    }

    async fn get(&self, server: &Server, targets: &BTreeSet<Target>) -> Result<Vec<Document>, Failure> {
        let places: Vec<_> = targets.iter().map(|it| self.place(it)).collect();
        let wanted: Vec<_> = places.iter().map(|it| (it, None)).collect();
        let documents = server.get(&wanted).await?;
        if documents.iter().any(|it| it.has_error(DENIED)) {
            return Err(self.with_advice(Failure::Refused("the server denied access".to_owned())));
        }
        Ok(documents)
    }

    pub(super) async fn test(&self, server: &Server) -> Result<(), Failure> {
        self.get(server, &[Target::default()].into()).await.map(drop)
    }

    /// One entry for each target. It creates the index if that is missing.
    pub(super) async fn read(&self, server: &Server, targets: BTreeSet<Target>) -> Result<Entries, Failure> {
        let documents = self.get(server, &targets).await?;
        if documents.iter().any(|it| it.has_error(NO_INDEX)) {
            self.create(server).await.map_err(|why| self.with_advice(why))?;
        }
        let mut entries = Entries::new();
        for (target, document) in targets.into_iter().zip(documents) {
            let mut entry = Entry { index: target.index.clone(), ..Entry::default() };
            if document.found {
                let read = document.source.and_then(|it| serde_json::from_str(it.get()).ok());
                entry = read
                    .ok_or_else(|| self.with_advice(Failure::Refused("an entry is not valid".to_owned())))?;
                entry.stored = Some((document.sequence, document.term));
            }
            entries.insert(target, entry);
        }
        Ok(entries)
    }

    async fn create(&self, server: &Server) -> Result<(), Failure> {
        let definition = json!({
            "settings": { "hidden": true, "auto_expand_replicas": "0-1", "default_pipeline": "_none" },
            "mappings": { "dynamic": false, "properties": { "index": { "type": "keyword" } } },
        });
        let response = server.send(Method::PUT, &format!("/{}", self.index), definition).await?;
        if response.status().is_success() || error_of(&response).kind == "resource_already_exists_exception" {
            return Ok(());
        }
        Err(server.endpoint.failure(&response))
    }

    /// False if another task has changed one of the entries. The others are stored.
    pub(super) async fn store(&self, server: &Server, entries: &Entries) -> Result<bool, Failure> {
        let mut actions = Vec::new();
        for (target, entry) in entries.iter().filter(|(_, entry)| entry.is_changed) {
            let (verb, condition) = match entry.stored {
                Some((sequence, term)) => {
                    ("index", format!(r#","if_seq_no":{sequence},"if_primary_term":{term}"#))
                }
                None => ("create", String::new()),
            };
            let document = serde_json::to_vec(entry).expect("it has only numbers and texts");
            actions.push(Action::new(verb, self.place(target), None, &condition, &document));
        }
        server.write_all(&mut actions).await.map_err(|why| self.with_advice(why))?;
        Ok(actions.iter().all(|it| it.outcome == Some(Outcome::Written)))
    }
}
