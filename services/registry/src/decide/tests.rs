//! Applies decisions through their records, as a node does, and compares the catalog with that of a compacted log.

use std::collections::BTreeMap;
use std::time::Duration;

use schemas::Format;

use super::matching::{Basis, Submission};
use super::*;
use crate::cache::ParsedCache;
use crate::catalog::Wanted;
use crate::content::{Extras, Reference};
use crate::parser::Parser;
use crate::records;
use crate::settings::Mode;
use crate::topic::{SharedState, records_of};

type Record = (Vec<u8>, Option<String>);

#[derive(Default)]
struct Log {
    state: SharedState,
    /// A compacted record leaves None, so that offsets stay.
    records: Vec<Option<Record>>,
}

impl Log {
    fn append(&mut self, key: &[u8], value: Option<&str>) {
        let offset = self.records.len() as i64;
        let bytes = value.map(str::as_bytes);
        let reserved = || {
            records::reserved_id(key, bytes).map(|change| records::Decoded { change, other_spelling: None })
        };
        if let Some(decoded) = records::decode(offset, key, bytes).unwrap_or_else(|_| reserved()) {
            self.state.write().catalog.apply(decoded, 0);
        }
        self.records.push(Some((key.to_vec(), value.map(str::to_owned))));
    }

    fn commit<T>(&mut self, decide: impl FnOnce(&Catalog) -> Decision<T>) -> Result<T, u32> {
        let (changes, result) = decide(&self.state.read().catalog).map_err(|error| error.code)?;
        let records = records_of(&self.state.read().catalog, &changes);
        records.iter().for_each(|(key, value)| self.append(key, value.as_deref()));
        Ok(result)
    }

    /// Returns the id and the version.
    fn register(&mut self, subject: &str, submission: &Submission) -> Result<(i32, i32), u32> {
        let clock = host::sim::World::new(1).host().clock().clone();
        let deadline = clock.now() + Duration::from_secs(1);
        let parser = Parser { state: self.state.clone(), cache: ParsedCache::new(1 << 20), clock, deadline };
        let basis = Basis::of(&self.state.read().catalog, subject, submission);
        let prepared = registration::prepare(&parser, &basis, submission).map_err(|error| error.code)?;
        self.commit(|catalog| registration::decide(catalog, subject, &prepared)).map(|it| (it.id, it.version))
    }

    /// The log that a new node reads after compaction has removed the tombstones.
    fn compacted(&self) -> Log {
        let last: BTreeMap<_, _> =
            self.records.iter().enumerate().filter_map(|(at, it)| Some((&it.as_ref()?.0, at))).collect();
        let mut log = Log::default();
        for (at, record) in self.records.iter().enumerate() {
            match record {
                Some((key, Some(value))) if last[key] == at => log.append(key, Some(value)),
                _ => log.records.push(None),
            }
        }
        log
    }

    fn contents(&self) -> Vec<(String, i32, i32, bool)> {
        let state = self.state.read();
        let versions =
            state.catalog.subjects().flat_map(|(name, versions)| versions.iter().map(move |it| (name, it)));
        versions.map(|(name, it)| (name.to_string(), it.number, it.schema.id, it.is_deleted)).collect()
    }
}

fn avro(text: &str) -> Submission {
    let text = text.to_owned();
    let extras = Extras::default();
    Submission {
        format: Format::Avro,
        text,
        extras,
        id: None,
        version: None,
        normalize: false,
        is_forced: false,
    }
}

fn documented(doc: u64) -> Submission {
    avro(&format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[]}}"#))
}

#[test]
fn records_have_confluents_format() {
    let mut log = Log::default();
    assert_eq!(log.register(":.c:a", &avro(r#"{"type": "string"}"#)), Ok((1, 1)));
    log.commit(|catalog| scopes::set_mode(catalog, "", Mode::ReadOnly, false)).unwrap();
    let text =
        |(key, value): &Record| format!("{} {}", String::from_utf8_lossy(key), value.as_deref().unwrap());
    assert_eq!(
        log.records.iter().flatten().map(text).collect::<Vec<_>>(),
        [
            r#"{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"context":".c","tenant":"default"}"#,
            r#"{"keytype":"SCHEMA","subject":":.c:a","version":1,"magic":1} {"subject":":.c:a","version":1,"id":1,"schema":"\"string\"","deleted":false}"#,
            r#"{"keytype":"MODE","subject":null,"magic":0} {"mode":"READONLY"}"#,
        ]
    );
}

#[test]
fn a_version_with_an_old_key_stays_deleted_after_compaction() {
    let mut log = Log::default();
    let value = r#"{"subject":"a","version":1,"id":7,"schema":"\"int\""}"#;
    log.append(br#"{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}"#, Some(value));
    log.append(br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1,"seq":1,"node":0}"#, Some(value));
    for is_permanent in [false, true] {
        assert_eq!(log.commit(|catalog| deletion::delete_subject(catalog, "a", is_permanent)), Ok(vec![1]));
    }
    let mut log = log.compacted();
    assert_eq!(log.contents(), []);
    assert_eq!(log.register("a", &avro("\"int\"")), Ok((8, 1)));
}

#[test]
fn the_id_of_an_unreadable_record_is_not_given_again() {
    let mut log = Log::default();
    let key = br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#;
    log.append(key, Some(r#"{"id":5,"schemaType":"XML","schema":"<a/>"}"#));
    log.append(b"\xff", Some("{"));
    assert_eq!(log.register("b", &documented(1)), Ok((6, 1)));
}

#[test]
fn the_highest_id_and_version_only_end_registrations() {
    let mut log = Log::default();
    log.commit(|catalog| scopes::set_mode(catalog, "a", Mode::Import, false)).unwrap();
    let highest = Submission { id: Some(i32::MAX), version: Some(i32::MAX), ..documented(1) };
    assert_eq!(log.register("a", &highest), Ok((i32::MAX, i32::MAX)));
    log.commit(|catalog| scopes::delete_mode(catalog, "a", false)).unwrap();
    assert_eq!([log.register("a", &documented(2)), log.register("b", &documented(2))], [Err(42205); 2]);
    assert_eq!(log.register("b", &documented(1)), Ok((i32::MAX, 1)));
}

#[test]
fn stored_references_may_form_a_cycle() {
    let mut log = Log::default();
    for (id, subject, other) in [(1, "a", "b"), (2, "b", "a")] {
        let key = format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
        let references = format!(r#"[{{"name":"{other}","subject":"{other}","version":1}}]"#);
        log.append(
            key.as_bytes(),
            Some(&format!(r#"{{"id":{id},"schemaType":"JSON","references":{references},"schema":"{{}}"}}"#)),
        );
    }
    let mut submission = Submission { format: Format::Json, ..avro(r#"{"$ref":"a"}"#) };
    submission.extras.references.push(Reference { name: "a".into(), subject: "a".into(), version: -1 });
    assert_eq!(log.register("c", &submission), Ok((3, 1)));
}

#[test]
fn compaction_changes_neither_versions_nor_the_next_id() {
    for seed in 0..40 {
        let mut log = Log::default();
        let entropy = host::Entropy::seeded(seed);
        let mut texts = BTreeMap::new();
        for _ in 0..80 {
            let subject = ["a", "b", ":.c:a"][entropy.below(3) as usize];
            let doc = entropy.below(6);
            let is_permanent = entropy.below(2) == 0;
            let wanted = Wanted::Number(1 + entropy.below(4) as i32);
            match entropy.below(6) {
                0 => _ = log.commit(|catalog| deletion::delete_subject(catalog, subject, is_permanent)),
                1 | 2 => drop(
                    log.commit(|catalog| deletion::delete_version(catalog, subject, wanted, is_permanent)),
                ),
                _ => {
                    let (id, _) = log.register(subject, &documented(doc)).unwrap();
                    assert_eq!(
                        *texts.entry((subject.len(), id)).or_insert(doc),
                        doc,
                        "seed {seed}: id {id} is used again"
                    );
                }
            }
            let compacted = log.compacted();
            assert_eq!(compacted.contents(), log.contents(), "seed {seed}");
            assert_eq!(compacted.state.read().catalog.size_bytes(), log.state.read().catalog.size_bytes());
            log = if entropy.below(5) == 0 { compacted } else { log };
        }
    }
}
