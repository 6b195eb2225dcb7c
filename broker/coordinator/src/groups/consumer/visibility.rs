//! Limits a subscription by regular expression to the topics on which the member has DESCRIBE permission.
//!
//! The assignor and the reconciliation see only those topics. Members with the same expression may have different
//! permissions, so each member has its own filter. The filter is not in the log. Permissions can change at any time, so
//! each heartbeat compares the current ACLs with those that the filter was built from.

use std::collections::BTreeSet;
use std::sync::Arc;

use metadata::Acls;
use protocol::Str;

use super::{ConsumerGroup, Member};
use crate::groups::request::ClientRights;
use crate::groups::turn::Turn;

/// The topics that an expression matches and a member may not describe.
#[derive(Clone, Debug)]
pub(super) struct HiddenTopics {
    /// None: the member has sent no heartbeat since the group was loaded.
    rights: Option<ClientRights>,
    acls: Arc<Acls>,
    /// The topics that matched at that time.
    matching: Arc<BTreeSet<Str>>,
    names: BTreeSet<Str>,
}

impl HiddenTopics {
    /// `former` avoids repeating the check for topics that were checked with the same permissions.
    fn new(
        rights: &ClientRights,
        acls: &Arc<Acls>,
        matching: &Arc<BTreeSet<Str>>,
        former: Option<&HiddenTopics>,
    ) -> HiddenTopics {
        let former = former.filter(|former| former.has(rights, acls));
        let is_hidden = |topic: &&Str| match former {
            Some(former) if former.matching.contains(*topic) => former.names.contains(*topic),
            _ => !rights.may_describe(acls, topic),
        };
        let names = matching.iter().filter(is_hidden).cloned().collect();
        let rights = Some(rights.clone());
        let acls = Arc::clone(acls);
        let matching = Arc::clone(matching);
        HiddenTopics { rights, acls, matching, names }
    }

    fn has(&self, rights: &ClientRights, acls: &Arc<Acls>) -> bool {
        Arc::ptr_eq(&self.acls, acls) && self.rights.as_ref() == Some(rights)
    }

    pub(super) fn contains(&self, topic: &str) -> bool {
        self.names.contains(topic)
    }
}

impl ConsumerGroup {
    /// Checks the permissions of a member at its heartbeat. `rights` is None if the cluster has no authorizer. Returns
    /// true if its visible topics differ from those that the target assignment was computed for.
    pub(super) fn check_rights(
        &mut self,
        turn: &Turn<'_>,
        member: &Member,
        rights: Option<&ClientRights>,
    ) -> bool {
        let former = self.hidden_topics.remove(&member.id);
        let resolved = member.regex().and_then(|regex| self.regexes.get(regex));
        let (Some(rights), Some(resolved)) = (rights, resolved) else {
            return former.is_some_and(|former| !former.names.is_empty());
        };
        let acls = &turn.image.acls;
        let is_current = |former: &HiddenTopics| {
            former.has(rights, acls) && Arc::ptr_eq(&former.matching, &resolved.topics)
        };
        let (hidden, is_changed) = match former {
            Some(former) if is_current(&former) => (former, false),
            Some(former) => {
                let hidden = HiddenTopics::new(rights, acls, &resolved.topics, Some(&former));
                let is_changed = former.names != hidden.names;
                (hidden, is_changed)
            }
            None => {
                let hidden = HiddenTopics::new(rights, acls, &resolved.topics, None);
                let is_changed = hidden.names.iter().any(|name| self.is_in_target(turn, &member.id, name));
                (hidden, is_changed)
            }
        };
        self.hidden_topics.insert(member.id.clone(), hidden);
        is_changed
    }

    fn is_in_target(&self, turn: &Turn<'_>, member: &Str, topic: &str) -> bool {
        let topic = turn.image.topics.id(topic);
        let target = self.target.get(member);
        topic.is_some_and(|topic| target.is_some_and(|target| target.contains_key(&topic)))
    }

    /// Updates the topic filters of all members before a new target assignment is computed.
    pub(super) fn check_rights_of_all(&mut self, turn: &Turn<'_>) {
        if !self.has_authorizer {
            return;
        }
        let acls = &turn.image.acls;
        for (id, member) in &self.members {
            let Some(resolved) = member.regex().and_then(|regex| self.regexes.get(regex)) else { continue };
            let matching = &resolved.topics;
            let former = self.hidden_topics.get(id);
            let hidden = match former.and_then(|former| former.rights.as_ref()) {
                Some(rights) => HiddenTopics::new(rights, acls, matching, former),
                // The member's principal is unknown until its next heartbeat. It keeps its topics and gets no new ones.
                None => {
                    let names = matching.iter().filter(|name| !self.is_in_target(turn, id, name));
                    let names = names.cloned().collect();
                    let (acls, matching) = (Arc::clone(acls), Arc::clone(matching));
                    HiddenTopics { rights: None, acls, matching, names }
                }
            };
            self.hidden_topics.insert(id.clone(), hidden);
        }
    }
}
