//! Finds the version of a subject that has the schema of a request.

use std::cell::OnceCell;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use schemas::{Format, Origin, Schema};

use crate::catalog::{Catalog, Version, Wanted};
use crate::content::{Content, Extras, Reference, StoredSchema};
use crate::contract::{Merge, Metadata, RuleSet, VERSION_PROPERTY};
use crate::parser::{Parser, no_reference};
use crate::settings::{Config, Mode};
use crate::{RegistryError, subject};

/// The fingerprint of a stored schema that cannot be parsed.
const UNPARSABLE: u64 = 1;

/// A schema as a client has sent it.
#[derive(Clone, Debug)]
pub(crate) struct Submission {
    pub(crate) format: Format,
    pub(crate) text: String,
    pub(crate) extras: Extras,
    pub(crate) id: Option<i32>,
    /// -1 asks for a new version unless the latest one has this schema.
    pub(crate) version: Option<i32>,
    pub(crate) normalize: bool,
    /// Skips the check of compatibility.
    pub(crate) is_forced: bool,
}

/// Everything in the catalog on which the slow part of a decision depends.
#[derive(PartialEq)]
pub(crate) struct Basis {
    pub(crate) subject: String,
    pub(crate) mode: Mode,
    pub(crate) config: Config,
    pub(crate) versions: Vec<Version>,
    /// The version for each reference of the submission.
    pub(crate) referenced: Vec<Option<Version>>,
}

impl Basis {
    pub(crate) fn of(catalog: &Catalog, subject: &str, submission: &Submission) -> Basis {
        let find = |reference: &Reference| {
            let target = subject::qualify(subject::split(subject).0, &reference.subject);
            let found = match reference.version {
                -1 => catalog.version(&target, Wanted::Latest, false),
                number => catalog.version(&target, Wanted::Number(number), true),
            };
            found.ok().cloned()
        };
        Basis {
            subject: subject.to_owned(),
            mode: catalog.mode(subject),
            config: catalog.config(subject),
            versions: catalog.versions(subject).to_vec(),
            referenced: submission.extras.references.iter().map(find).collect(),
        }
    }

    /// Oldest first.
    pub(crate) fn live(&self) -> impl DoubleEndedIterator<Item = &Version> + Clone {
        self.versions.iter().filter(|version| !version.is_deleted)
    }

    /// Adds the metadata and the rules of the latest version and of the config.
    pub(crate) fn inherit(&self, extras: &Extras) -> Extras {
        let config = &self.config;
        let latest = self.live().next_back().map(|it| it.schema.content.extras());
        let metadata = extras.metadata.as_ref().or_else(|| latest?.metadata.as_ref());
        let rule_set = extras.rule_set.as_ref().or_else(|| latest?.rule_set.as_ref());
        Extras {
            references: extras.references.clone(),
            metadata: Metadata::of_layers([
                config.default_metadata.as_ref(),
                metadata,
                config.override_metadata.as_ref(),
            ]),
            rule_set: RuleSet::of_layers([
                config.default_rule_set.as_ref(),
                rule_set,
                config.override_rule_set.as_ref(),
            ]),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Likeness {
    /// By the rules of Confluent's registry.
    Equivalent,
    /// Equal except for details that do not change the meaning of a record.
    Similar,
}

/// A parsed submission.
pub(crate) struct Candidate {
    pub(crate) content: Content,
    pub(crate) parsed: Schema,
    is_normalized: bool,
    /// A Protobuf descriptor has lost the comments and custom options of its file.
    is_descriptor: bool,
    fingerprint: OnceCell<u64>,
}

impl Candidate {
    pub(crate) fn parse(
        parser: &Parser,
        basis: &Basis,
        submission: &Submission,
        origin: Origin,
    ) -> Result<Candidate, RegistryError> {
        let Submission { format, text, .. } = submission;
        let mut extras = submission.extras.clone();
        for (reference, found) in extras.references.iter_mut().zip(&basis.referenced) {
            reference.version = found.as_ref().ok_or_else(|| no_reference(reference))?.number;
        }
        let context = subject::split(&basis.subject).0;
        let (mut parsed, _) = parser.parse(*format, text, (context, &extras.references), origin)?;
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
        let is_descriptor = *format == Format::Protobuf && text.trim().bytes().all(is_base64);
        let is_imported = basis.mode == Mode::Import && submission.id.is_some();
        let is_normalized = !is_imported && (submission.normalize || basis.config.normalize == Some(true));
        let content = if is_normalized {
            let normalized = parsed.normalized_text();
            (parsed, _) =
                parser.parse(*format, &normalized, (context, &extras.references), Origin::Stored)?;
            extras.references.sort();
            extras.references.dedup();
            Content::new(*format, &normalized, extras)
        } else if is_imported && !is_descriptor {
            // Another registry has printed this text, and the GUID depends on it.
            Content::new(*format, text, extras)
        } else {
            Content::new(*format, parsed.stored_text(), extras)
        };
        Ok(Candidate { content, parsed, is_normalized, is_descriptor, fingerprint: OnceCell::new() })
    }

    /// The newest of `versions` that a registration returns instead of adding one.
    pub(crate) fn find<'a>(
        &self,
        parser: &Parser,
        basis: &Basis,
        submission: &Submission,
        versions: impl DoubleEndedIterator<Item = &'a Version> + Clone,
    ) -> Result<Option<&'a Version>, RegistryError> {
        let own = self.content.extras();
        let inherited = basis.inherit(own);
        let contracts = match basis.mode {
            Mode::Import => vec![own],
            // A version without the config's metadata and rules must not keep producers from getting them.
            _ if basis.config.has_contract() => vec![&inherited],
            _ if submission.version.is_some() => vec![own],
            _ => vec![own, &inherited],
        };
        self.search(parser, &contracts, Likeness::Equivalent, versions)
    }

    /// The newest of `versions` that has this schema, as it was sent or with what it would inherit. If there is none, a
    /// descriptor also finds its file, and a normalized schema its original.
    pub(crate) fn look_up<'a>(
        &self,
        parser: &Parser,
        basis: &Basis,
        versions: impl DoubleEndedIterator<Item = &'a Version> + Clone,
    ) -> Result<Option<&'a Version>, RegistryError> {
        let own = self.content.extras();
        let contracts = [own, &basis.inherit(own)];
        match self.search(parser, &contracts, Likeness::Equivalent, versions.clone())? {
            None => self.search(parser, &contracts, Likeness::Similar, versions),
            found => Ok(found),
        }
    }

    /// Prefers an earlier contract, and then an identical text.
    fn search<'a>(
        &self,
        parser: &Parser,
        contracts: &[&Extras],
        likeness: Likeness,
        versions: impl DoubleEndedIterator<Item = &'a Version> + Clone,
    ) -> Result<Option<&'a Version>, RegistryError> {
        let versions = versions.rev().filter(|version| version.schema.format() == self.content.format);
        for contract in contracts {
            let is_identical = |it: &&Version| {
                it.schema.content.text == self.content.text && it.schema.content.extras() == *contract
            };
            if let Some(found) = versions.clone().find(is_identical) {
                return Ok(Some(found));
            }
            for version in versions.clone().filter(|version| has_same_contract(contract, version)) {
                if self.is_like(parser, &version.schema, likeness)? {
                    return Ok(Some(version));
                }
            }
        }
        Ok(None)
    }

    /// Compares parsed forms, because other registries print the same schema differently.
    fn is_like(
        &self,
        parser: &Parser,
        stored: &Arc<StoredSchema>,
        likeness: Likeness,
    ) -> Result<bool, RegistryError> {
        let allows_similar = likeness == Likeness::Similar;
        let own = &self.content.extras().references;
        let other = &stored.content.extras().references;
        // A generated class has its referenced types inline.
        let is_inlined = own.is_empty() && !other.is_empty();
        let has_same_references =
            is_inlined || own == other || allows_similar && sorted(own) == sorted(other);
        let own_fingerprint = || *self.fingerprint.get_or_init(|| hash(&self.parsed.lookup_text()));
        if !has_same_references || fingerprint(parser, stored)? != own_fingerprint() {
            return Ok(false);
        }
        let parsed = parser.stored(stored)?;
        // Confluent's normalized texts keep a `json_name` that Weir's drop.
        let has_json_names = stored.format() == Format::Protobuf && stored.text().contains("json_name");
        let is_like =
            if allows_similar && (self.is_descriptor || is_inlined && stored.format() == Format::Avro) {
                parsed.lookup_text() == self.parsed.lookup_text()
            } else if self.is_normalized && (allows_similar || has_json_names) {
                parsed.normalized_text() == *self.content.text
            } else {
                parsed.is_equivalent(&self.parsed)
            };
        Ok(is_like && parsed.has_same_indexes(&self.parsed))
    }
}

fn sorted(references: &[Reference]) -> Vec<&Reference> {
    let mut sorted: Vec<_> = references.iter().collect();
    sorted.sort();
    sorted
}

/// Compares metadata and rules. The version in the metadata must only agree if the client has sent one.
fn has_same_contract(wanted: &Extras, version: &Version) -> bool {
    let split = |metadata: &Option<Metadata>| {
        let mut metadata = metadata.clone().unwrap_or_default();
        (metadata.properties.remove(VERSION_PROPERTY).and_then(|it| it.parse::<i32>().ok()), metadata)
    };
    let stored = version.schema.content.extras();
    let (number, metadata) = split(&wanted.metadata);
    let (stored_number, stored_metadata) = split(&stored.metadata);
    wanted.rule_set == stored.rule_set
        && metadata == stored_metadata
        && number.is_none_or(|number| number == stored_number.unwrap_or(version.number))
}

/// A hash of the look-up text. It is kept, so that a registration need not parse all versions again.
fn fingerprint(parser: &Parser, stored: &Arc<StoredSchema>) -> Result<u64, RegistryError> {
    let known = stored.fingerprint.load(Ordering::Relaxed);
    if known != 0 {
        return Ok(known);
    }
    let computed = match parser.stored(stored) {
        Ok(parsed) => hash(&parsed.lookup_text()),
        Err(error) if error.is_retriable() => return Err(error),
        Err(_) => return Ok(UNPARSABLE),
    };
    stored.fingerprint.store(computed, Ordering::Relaxed);
    Ok(computed)
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(text.as_bytes());
    hasher.finish().max(UNPARSABLE + 1)
}
