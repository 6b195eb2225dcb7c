//! Decides which objects a file owns, and which have left it.

use std::collections::BTreeMap;

use admin::claims::{Claim, ClaimChange, Claims, Object};
use protocol::CollectMap;

use super::{Differences, kind_and_name};
use crate::cli::ApplyOptions;
use crate::cluster_file::{ClusterFile, Fault};

/// The start of the names of the chart's files. After a fail-over or a restore, a cluster has the claims of another one.
const OF_A_CHART: &str = "chart/";

pub(super) struct Ownership {
    /// That of the user who applies the file.
    pub(super) principal: String,
    before: BTreeMap<Object, Claim>,
    pub(super) claimed: Vec<ClaimChange>,
    /// The objects that have left the file.
    pub(super) released: Vec<ClaimChange>,
}

impl Ownership {
    /// Fails if another file declares one of the objects.
    pub(super) fn new(file: &ClusterFile, claims: Claims, options: ApplyOptions) -> Result<Ownership, Fault> {
        let (declared, before) = (file.objects(), claims.all.into_iter().collect_map());
        let mut released = Vec::new();
        for (object, claim) in &before {
            let is_own = claim.file == file.name;
            let follows = [&claim.file, &file.name].iter().all(|name| name.starts_with(OF_A_CHART));
            match declared.get(object) {
                Some(place) if !is_own && !follows && !options.adopt => {
                    let ((kind, name), other) = (kind_and_name(object), &claim.file);
                    let advice = "remove it from one of them, or take it over with --adopt";
                    return Err(Fault::at(
                        place.line,
                        format!("the file {other} also declares the {kind} {name}; {advice}"),
                    ));
                }
                None if is_own && file.sections.contains(&claim.section) => {
                    released.push(ClaimChange {
                        object: object.clone(),
                        before: Some(claim.clone()),
                        after: None,
                    });
                }
                _ => {}
            }
        }
        Ok(Ownership { principal: claims.principal, before, claimed: Vec::new(), released })
    }

    /// The objects that have left the file, each with whether the file owns it.
    pub(super) fn leaving(&self) -> impl Iterator<Item = (&Object, bool)> {
        self.released.iter().map(|it| (&it.object, it.before.as_ref().is_some_and(|claim| claim.is_owned)))
    }

    pub(super) fn claim(&mut self, file: &ClusterFile, options: ApplyOptions, found: &mut Differences) {
        for (object, place) in file.objects() {
            let before = self.before.get(&object).cloned();
            let (exists, was_owned) =
                (found.existing.contains(&object), before.as_ref().is_some_and(|it| it.is_owned));
            let is_owned = was_owned || !exists || options.adopt;
            let after = Claim { file: file.name.clone(), section: place.value.to_owned(), is_owned };
            match &before {
                Some(claim) if *claim == after => continue,
                Some(claim) if claim.file != file.name => {
                    found.add("adopt", &object, format!("from {}", claim.file))
                }
                _ if exists && is_owned && !was_owned => found.add("adopt", &object, ""),
                _ => {}
            }
            self.claimed.push(ClaimChange { object, before, after: Some(after) });
        }
    }
}
