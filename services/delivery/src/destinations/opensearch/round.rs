//! Turns steps into actions, with what the server has stored for their keys.
//!
//! **Invariant:** no step of a round reads a document that another one changes. The server may reject any of them.

use std::collections::{BTreeMap, BTreeSet};

use hyper::Method;
use protocol::CollectMap;
use rows::RowError;
use serde_json::{Value as Json, json};

use super::bulk::Action;
use super::documents::{Operation, Step, Target};
use super::positions::{Entries, Positions};
use super::server::{DENIED, Document, Server};
use crate::changes::KeyAction;
use crate::destination::Failure;
use crate::destinations::keyed::{Age, Mark, Marks, without_stored_value};

/// How often a round is planned while other tasks change its keys.
const ATTEMPTS_MAX: usize = 8;
const PAGE_DOCUMENTS: usize = 2000;
/// The server's default limit.
const HITS_MAX: usize = 10_000;
const SCROLL_TIMEOUT: &str = "5m";

#[derive(Default)]
pub(super) struct Round {
    pub(super) actions: Vec<Action>,
    /// They delete documents under former routings, after the action of their record has succeeded.
    pub(super) cleanups: Vec<Action>,
    pub(super) rejections: Vec<(usize, RowError)>,
    /// The last truncate of each index when the round was planned.
    pub(super) truncates: BTreeMap<Target, Option<Mark>>,
}

/// How many of the first steps can be one round. 0 if the first is a truncate.
pub(super) fn length(steps: &[Step]) -> usize {
    let mut changed = BTreeSet::new();
    let mut reserved = BTreeSet::new();
    for (at, step) in steps.iter().enumerate().filter(|(_, step)| step.operation != Operation::Create) {
        let is_blocked =
            step.source().is_some_and(|it| changed.contains(it)) || reserved.contains(&step.target);
        if is_blocked || step.operation == Operation::Truncate {
            return at;
        }
        changed.insert(&step.target);
        reserved.extend(step.source());
    }
    steps.len()
}

fn versioned(version: i64) -> String {
    format!(r#","version":{version},"version_type":"external""#)
}

/// Plans rounds and truncates.
pub(super) struct Store {
    pub(super) server: Server,
    pub(super) positions: Option<Positions>,
    pub(super) has_routing: bool,
    /// The parameter of an action for the setting `pipeline`, or empty.
    pub(super) pipeline: String,
}

impl Store {
    /// Stores the positions of the steps. A repetition returns actions with the same effect.
    pub(super) async fn plan(&self, steps: &[Step], stops_at_rejection: bool) -> Result<Round, Failure> {
        for _ in 0..ATTEMPTS_MAX {
            let mut entries = self.entries(steps).await?;
            let sources = self.sources(steps, &entries).await?;
            let truncates = entries.iter().filter(|(target, _)| target.id.is_empty());
            let truncates = truncates.map(|(target, entry)| (target.clone(), entry.mark)).collect();
            let mut round = Round { truncates, ..Round::default() };
            for step in steps {
                if let Err(why) =
                    self.add(step, step.source().and_then(|it| sources.get(it)), &mut entries, &mut round)
                {
                    round.rejections.push((step.record, why));
                    if stops_at_rejection {
                        break;
                    }
                }
            }
            match &self.positions {
                Some(positions) if !positions.store(&self.server, &entries).await? => {}
                _ => return Ok(round),
            }
        }
        Err(Failure::Unavailable("other tasks keep changing the same documents".to_owned()))
    }

    /// Empty without `order.check`.
    async fn entries(&self, steps: &[Step]) -> Result<Entries, Failure> {
        let Some(positions) = &self.positions else { return Ok(Entries::new()) };
        let mut targets = BTreeSet::new();
        for step in steps {
            targets.extend([Target::whole(&step.target.index), step.target.clone()]);
            targets.extend(step.source().cloned());
        }
        let mut entries = positions.read(&self.server, targets).await?;
        if self.has_routing {
            self.find_routings(&mut entries).await?;
        }
        Ok(entries)
    }

    /// For documents that were written by another program, or before `routing.field` was set.
    async fn find_routings(&self, entries: &mut Entries) -> Result<(), Failure> {
        let mut unknown: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (target, _) in
            entries.iter().filter(|(target, it)| it.routings.is_empty() && !target.id.is_empty())
        {
            unknown.entry(target.index.clone()).or_default().push(target.id.clone());
        }
        for (index, ids) in unknown {
            let query = json!({ "size": HITS_MAX, "_source": false, "query": { "ids": { "values": ids } } });
            let path = format!("/{index}/_search?allow_partial_search_results=false");
            for hit in self.server.search(&path, query).await?.hits.hits {
                if let Some(entry) = entries.get_mut(&Target { index: index.clone(), id: hit.id.clone() }) {
                    entry.routings.push(hit.routing.unwrap_or(hit.id));
                }
            }
        }
        Ok(())
    }

    /// The stored documents that the steps need.
    async fn sources(
        &self,
        steps: &[Step],
        entries: &Entries,
    ) -> Result<BTreeMap<Target, Document>, Failure> {
        let mut wanted = Vec::new();
        for target in steps.iter().filter_map(Step::source) {
            let routings = entries.get(target).into_iter().flat_map(|entry| &entry.routings);
            wanted.extend(routings.map(|routing| (target, Some(routing.as_str()))));
            wanted.extend((!self.has_routing).then_some((target, None)));
        }
        let documents = self.server.get(&wanted).await?;
        let mut found: Vec<_> = wanted.iter().map(|(target, _)| (*target).clone()).zip(documents).collect();
        found.retain(|(_, it)| it.found || it.has_error(DENIED));
        found.sort_by_key(|(_, it)| it.version);
        Ok(found.into_iter().collect_map())
    }

    fn add(
        &self,
        step: &Step,
        source: Option<&Document>,
        entries: &mut Entries,
        round: &mut Round,
    ) -> Result<(), RowError> {
        let mark_of = |target: &Target| entries.get(target).and_then(|entry| entry.mark);
        let of_truncate = mark_of(&Target::whole(&step.target.index));
        let marks = |target| Marks { of_key: mark_of(target), of_truncate };
        let action = match &step.operation {
            Operation::Create | Operation::Replace | Operation::Truncate => KeyAction::Replace,
            Operation::Update { placeholders, .. } => {
                KeyAction::Update { has_row: source.is_some() || placeholders.is_empty() }
            }
            Operation::Copy { from } => step.mark.copy_from(marks(from), source.is_some()),
            Operation::Delete => KeyAction::Delete,
        };
        let Some((age, mark)) = step.mark.decide(action, marks(&step.target))? else { return Ok(()) };
        let entry = entries.get(&step.target);
        let stored_version = entry.map_or(0, |entry| entry.version);
        let version = match age {
            Age::Newer => step.version.max(stored_version.saturating_add(1)),
            Age::Same => stored_version,
            Age::Superseded | Age::Older => step.version.min(stored_version.saturating_sub(1)),
        };
        let completed = match (&step.operation, source) {
            (Operation::Update { placeholders, .. }, None) if !placeholders.is_empty() => {
                return Err(without_stored_value(&placeholders[0]));
            }
            (_, Some(Document { source: Some(stored), .. })) => Some(step.completed(stored.get())?),
            // The insert that follows a move needs the document only if it has placeholders.
            (Operation::Copy { .. }, _) => return Ok(()),
            (_, Some(_)) => {
                let why = "the record needs the stored document, but the user may not read it, or the index has no _source";
                return Err(RowError(why.to_owned()));
            }
            (_, None) => None,
        };
        let mut routing = step.routing.as_deref().or(source.and_then(|it| it.routing.as_deref()));
        // The id is the default routing, and an index may require an explicit one.
        routing = routing.or(self.has_routing.then_some(step.target.id.as_str()));
        let action = self.action(step, routing, version, completed.as_ref().unwrap_or(&step.document));
        self.server.limits.check(&action.lines)?;
        round.actions.push(action);
        // If both routings select the same shard, this is a version conflict.
        for former in entry.into_iter().flat_map(|it| &it.routings).filter(|it| Some(it.as_str()) != routing)
        {
            let delete = Action::new("delete", step.target.clone(), Some(former), &versioned(version), &[]);
            round.cleanups.push(delete.of_record(step.record));
        }
        if let Some(entry) = entries.get_mut(&step.target).filter(|_| age == Age::Newer) {
            entry.set(mark, version, routing);
        }
        Ok(())
    }

    pub(super) fn action(&self, step: &Step, routing: Option<&str>, version: i64, document: &[u8]) -> Action {
        let (verb, parameters) = match step.operation {
            Operation::Create => ("create", self.pipeline.clone()),
            Operation::Delete => ("delete", versioned(version)),
            Operation::Copy { .. } => ("index", versioned(version) + r#","pipeline":"_none""#),
            _ => ("index", versioned(version) + &self.pipeline),
        };
        Action::new(verb, step.target.clone(), routing, &parameters, document).of_record(step.record)
    }

    pub(super) async fn truncate(&self, step: &Step) -> Result<(), Failure> {
        // Its position is stored like that of a key. Its action only shows that it is not too old.
        if self.plan(std::slice::from_ref(step), false).await?.actions.is_empty() {
            return Ok(());
        }
        self.delete_older(&step.target.index, step.mark, step.version).await
    }

    /// Another task's truncate may have missed the documents that this task was writing.
    pub(super) async fn repeat_truncates(
        &self,
        seen: &BTreeMap<Target, Option<Mark>>,
    ) -> Result<(), Failure> {
        let Some(positions) = &self.positions else { return Ok(()) };
        let targets = seen.keys().cloned().collect();
        for (target, entry) in positions.read(&self.server, targets).await? {
            if let Some(mark) = entry.mark.filter(|_| seen[&target] != entry.mark) {
                self.delete_older(&target.index, mark, entry.version).await?;
            }
        }
        Ok(())
    }

    async fn delete_older(&self, index: &str, mark: Mark, version: i64) -> Result<(), Failure> {
        let server = &self.server;
        server.search(&format!("/{index}/_refresh"), Json::Null).await?;
        let path = format!("/{index}/_search?scroll={SCROLL_TIMEOUT}&allow_partial_search_results=false");
        let mut page =
            server.search(&path, json!({ "size": PAGE_DOCUMENTS, "_source": false, "sort": "_doc" })).await?;
        while !page.hits.hits.is_empty() {
            let mut steps = Vec::new();
            for Document { id, routing, .. } in page.hits.hits {
                let target = Target { index: index.to_owned(), id };
                steps.push(Step {
                    record: 0,
                    operation: Operation::Delete,
                    target,
                    routing,
                    document: Vec::new(),
                    mark,
                    version,
                });
            }
            server.write_all(&mut self.plan(&steps, false).await?.actions).await?;
            let next = json!({ "scroll": SCROLL_TIMEOUT, "scroll_id": page.scroll_id });
            page = server.search("/_search/scroll", next).await?;
        }
        if let Some(id) = page.scroll_id {
            server.send(Method::DELETE, "/_search/scroll", json!({ "scroll_id": id })).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::allowed::AllowedDestinations;
    use crate::destination::Context;
    use crate::destinations::endpoint::Endpoint;
    use crate::destinations::requests::Limits;
    use crate::options::Options;

    fn target(id: &str) -> Target {
        Target { index: "i".to_owned(), id: id.to_owned() }
    }

    fn step(offset: i64, id: &str, operation: Operation) -> Step {
        Step {
            record: offset as usize,
            operation,
            target: target(id),
            routing: None,
            document: b"{}".to_vec(),
            mark: Mark::at_offset(offset),
            version: 10,
        }
    }

    fn update() -> Operation {
        Operation::Update { placeholders: vec!["text".to_owned()], merges: false }
    }

    /// Adds the steps to one round. It sends no request.
    fn plan(steps: &[Step], entries: &mut Entries) -> Result<Round, RowError> {
        let world = host::sim::World::new(1);
        let context = Context {
            host: world.host(),
            name: "test".to_owned(),
            allowed: Arc::new(AllowedDestinations::parse(&["loopback"]).unwrap()),
            tls: None,
            pools: Default::default(),
            open_bucket: Arc::new(|_, _| panic!("it needs no bucket")),
        };
        let mut options = Options::new([("", ""); 0]);
        let server = Server {
            endpoint: Endpoint::open("http://127.0.0.1:1", &mut options, &context).unwrap(),
            clock: context.host.clock().clone(),
            limits: Limits::new(100, 1 << 20, &mut options).unwrap(),
            has_index_from_field: false,
        };
        let store = Store { server, positions: None, has_routing: false, pipeline: String::new() };
        let mut round = Round::default();
        for step in steps {
            entries.entry(step.target.clone()).or_default();
            store.add(step, None, entries, &mut round)?;
        }
        Ok(round)
    }

    fn parameters(actions: &[Action], verb: &str, name: &str) -> Vec<Json> {
        let first_lines = actions.iter().filter_map(|it| it.lines.split(|byte| *byte == b'\n').next());
        first_lines.map(|line| serde_json::from_slice::<Json>(line).unwrap()[verb][name].take()).collect()
    }

    #[test]
    fn a_round_ends_before_a_step_that_depends_on_an_earlier_one() {
        let replace = |id| step(0, id, Operation::Replace);
        assert_eq!(length(&[replace("a"), replace("a"), step(0, "b", update())]), 3);
        assert_eq!(length(&[replace("a"), replace("b"), step(0, "a", update())]), 2);
        assert_eq!(length(&[step(0, "b", Operation::Copy { from: target("a") }), replace("a")]), 1);
        assert_eq!(length(&[replace("a"), step(0, "", Operation::Truncate)]), 1);
        assert_eq!(length(&[step(0, "", Operation::Truncate), replace("a")]), 0);
    }

    #[test]
    fn versions_rise_with_each_change_and_not_with_a_repetition() {
        let steps = [0, 1, 2].map(|offset| step(offset, "a", Operation::Replace));
        let mut entries = Entries::new();
        for expected in [[10, 11, 12], [10, 10, 12]] {
            assert_eq!(
                parameters(&plan(&steps, &mut entries).unwrap().actions, "index", "version"),
                expected
            );
        }
    }

    #[test]
    fn a_change_from_before_a_truncate_is_skipped() {
        let mut entries = Entries::new();
        entries.entry(Target::whole("i")).or_default().mark = Some(Mark::at_offset(1));
        let steps = [step(0, "a", Operation::Replace), step(2, "b", Operation::Replace)];
        assert_eq!(parameters(&plan(&steps, &mut entries).unwrap().actions, "index", "_id"), ["b"]);
    }

    #[test]
    fn a_new_routing_deletes_the_document_under_the_former_one() {
        let steps = [(0, "east"), (1, "west")].map(|(offset, name)| Step {
            routing: Some(name.to_owned()),
            ..step(offset, "a", Operation::Replace)
        });
        let round = plan(&steps, &mut Entries::new()).unwrap();
        assert_eq!(parameters(&round.cleanups, "delete", "routing"), ["east"]);
    }

    #[test]
    fn a_placeholder_without_its_stored_document_is_rejected() {
        let result = plan(&[step(0, "a", update())], &mut Entries::new());
        assert!(matches!(result, Err(RowError(why)) if why.contains("text")));
    }
}
