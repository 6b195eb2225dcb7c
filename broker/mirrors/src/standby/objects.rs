//! Makes the objects of a standby equal to those of its primary.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use metadata::acls::Authorizer;
use metadata::pair::calls::Failure;
use metadata::pair::objects::calls::{Export, Import, Imported, ObjectCall, ObjectChange, Origin, reply_in};
use metadata::pair::objects::comparison::Comparison;
use metadata::pair::objects::notes::{self, Note};
use metadata::pair::objects::{self, Key, Kind};
use metadata::pair::taken_over::TakenOver;
use protocol::CollectMap;
use protocol::access::{Operation, Permission, ResourceType};
use protocol::bounds;
use protocol::messages::EnvelopeRequest;
use security::console;

use super::limits::{explicit_rules, services};
use super::{Standby, deleted_topics, own_state};
use crate::MirrorContext;
use crate::copying::{Copying, LastExport};
use crate::error::SyncError;
use crate::topics::create_offsets_topic;

const IMPORT_OBJECTS_MAX: usize = 500;
const IMPORT_BYTES_MAX: usize = bounds::CONTROLLER_PROPOSAL_BYTES_MAX / 4;
/// Replacing a topic, or creating a large one, takes several rounds.
const ROUNDS_MAX: usize = 8;

/// A paused standby still serves reads, so it must learn of revoked access.
const COPIED_IN_A_PAUSE: [Kind; 3] = [Kind::User, Kind::AccessKey, Kind::Acl];

/// One pass. The notes then name the objects that are missing.
pub(super) async fn copy(copying: &Copying, standby: &Standby) -> Result<(), SyncError> {
    let context = &*copying.context;
    let mut last = standby.objects.lock().await;
    let promotion = own_state(context)?.promotion;
    let response =
        copying.source.call_any(&ObjectCall::Export { known_digest: last.digest }.request(), true).await?;
    let export: Export = standby.accept(copying, reply_in(&response))?;
    if let Some(content) = export.content {
        *last = LastExport { digest: Some(export.digest), content };
    }
    let importer = Importer { context, promotion, origin: Some(export.origin) };
    let image = context.metadata.applied();
    if notes::is_new_standby(&image) {
        Importer { origin: None, ..importer }.store_notes(&own_objects(context, &image)).await?;
        importer.send(Import::default()).await?;
    }
    let mut refused = BTreeMap::new();
    create_offsets_topic(copying, &image, &mut refused).await?;
    let mut missing: BTreeMap<Key, String> =
        refused.into_iter().map(|(name, why)| (Key::new(Kind::Topic, &name), why)).collect_map();
    let is_due = |key: &Key| !copying.mirror.is_paused || COPIED_IN_A_PAUSE.contains(&key.kind);
    missing.extend(notes::missing(&image).filter(|(key, _)| !is_due(key)));
    for _ in 0..ROUNDS_MAX {
        let image = context.metadata.applied();
        let services = services(context, &image);
        let comparison =
            Comparison { image: &image, mirror: &copying.mirror, services, primary: &last.content };
        let mut changes = comparison.changes();
        changes.retain(|change| is_due(&change.key));
        missing.extend(deleted_topics::lost(context, &comparison, &changes).await);
        changes.retain(|change| !missing.contains_key(&change.key));
        if changes.is_empty() {
            missing.extend(comparison.withheld());
            return Ok(importer.store_notes(&comparison.note_changes(&missing)).await?);
        }
        deleted_topics::prepare(context, &image, &mut changes).await;
        missing.extend(importer.store(&changes).await?);
    }
    Err(SyncError::ObjectsRemain)
}

/// The notes for the objects that a cluster has when it becomes a standby.
fn own_objects(context: &MirrorContext, image: &Image) -> Vec<(Key, Option<Note>)> {
    let operations = [Operation::All, Operation::Alter, Operation::ClusterAction].map(Operation::code);
    let granted = image.acls.iter().map(|(_, acl)| acl).filter(|acl| {
        acl.resource_type == ResourceType::Cluster.code()
            && acl.permission_type == Permission::Allow.code()
            && operations.contains(&acl.operation)
    });
    let mut administrators: BTreeSet<_> = granted.map(|acl| acl.principal.clone()).collect();
    let is_open = administrators.is_empty() && context.config.server.bool("allow.everyone.if.no.acl.found");
    match explicit_rules(context) {
        Authorizer::Standard { super_users, .. } if !is_open => administrators.extend(super_users),
        _ => administrators.extend([protocol::Str::from_static("User:*")]),
    }
    let is_administrator =
        |user: &str| [user, "*"].iter().any(|it| administrators.contains(format!("User:{it}").as_str()));
    let note = |key: &Key| match key.kind {
        Kind::Topic | Kind::Stream => None,
        Kind::User if is_administrator(&key.name) => Some(Note::Separate),
        _ => Some(Note::Own),
    };
    objects::of(image).keys().map(|key| (key.clone(), note(key))).collect()
}

/// Sends changes to the controller, and waits until this broker has applied them.
#[derive(Clone, Copy)]
pub(crate) struct Importer<'a> {
    pub(crate) context: &'a MirrorContext,
    pub(crate) promotion: u32,
    pub(crate) origin: Option<Origin>,
}

impl Importer<'_> {
    /// Returns the refused objects, with the reasons.
    pub(super) async fn store(&self, mut changes: &[ObjectChange]) -> Result<Vec<(Key, String)>, Failure> {
        let mut refused = Vec::new();
        while !changes.is_empty() {
            let some = changes[..fitting(changes)].to_vec();
            let imported = self.send(Import { changes: some, ..Import::default() }).await?;
            refused.extend(imported.refused);
            changes = &changes[imported.handled.clamp(1, changes.len())..];
        }
        Ok(refused)
    }

    async fn store_notes(&self, notes: &[(Key, Option<Note>)]) -> Result<(), Failure> {
        for some in notes.chunks(IMPORT_OBJECTS_MAX) {
            self.send(Import { notes: some.to_vec(), ..Import::default() }).await?;
        }
        Ok(())
    }

    pub(crate) async fn store_ends(&self, ends: &[(String, TakenOver)]) -> Result<(), Failure> {
        for some in ends.chunks(IMPORT_OBJECTS_MAX) {
            self.send(Import { taken_over: some.to_vec(), ..Import::default() }).await?;
        }
        Ok(())
    }

    async fn send(&self, content: Import) -> Result<Imported, Failure> {
        let clock = self.context.host.clock();
        let deadline = clock.now() + bounds::CONTROLLER_OPERATION_TIMEOUT;
        let request_data = console::encode(&Import {
            standby_promotion: self.promotion,
            origin: self.origin,
            now_ms: clock.latest_ms(),
            ..content
        });
        let envelope = EnvelopeRequest { request_data, ..Default::default() };
        let response = Box::pin(self.context.link.forward(&envelope, deadline)).await;
        let response = response.map_err(|error| Failure::Unavailable(error.to_string()))?;
        let imported: Imported = console::decode(&response).unwrap_or(Err(Failure::Unsupported))?;
        match self.context.metadata.wait_for(clock, deadline, |it| it.end_offset >= imported.end_offset).await
        {
            true => Ok(imported),
            false => {
                Err(Failure::Unavailable("the broker has not applied the copied objects yet".to_owned()))
            }
        }
    }
}

/// The number of changes for one request. Each field becomes a record that repeats the name of its object.
fn fitting(changes: &[ObjectChange]) -> usize {
    let mut bytes = 0;
    let fits = |change: &&ObjectChange| {
        for (name, value) in &change.fields {
            bytes += change.key.name.len() + name.len() + value.as_ref().map_or(0, String::len);
        }
        bytes <= IMPORT_BYTES_MAX
    };
    changes.iter().take(IMPORT_OBJECTS_MAX).take_while(fits).count().max(1)
}
