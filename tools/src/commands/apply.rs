//! `weir apply`: makes the cluster match a file.
//!
//! ```text
//!   compare ─► let the cluster validate each change ─► store the claims ─► make the changes ─► release old claims
//! ```
//! A dry run ends after the validation, which is the same code as the changes.

mod access;
mod claims;
mod deliveries;
mod schemas;
mod topics;

use std::collections::BTreeSet;
use std::path::Path;

use admin::Client;
use admin::claims::Object;

use self::access::AccessChanges;
use self::claims::Ownership;
use self::deliveries::DeliveryChanges;
use self::schemas::SchemaChanges;
use self::topics::TopicChanges;
use crate::cli::ApplyOptions;
use crate::cluster_file::{ClusterFile, Fault};
use crate::commands::schema::connection::Settings;
use crate::output::{Output, printable};

/// What the comparison has found.
struct Differences {
    output: Output,
    /// The declared objects that the cluster has.
    existing: BTreeSet<Object>,
    /// The changes that are omitted, with the reasons. The command makes the others, and fails.
    refusals: Vec<String>,
}

impl Differences {
    fn add(&mut self, change: &str, object: &Object, detail: impl Into<String>) {
        let (kind, name) = kind_and_name(object);
        self.output.row(vec![change.into(), kind.into(), name.into(), detail.into().into()]);
    }

    fn note(&mut self, text: &str) {
        self.output.note(printable(text));
    }
}

fn kind_and_name(object: &Object) -> (&'static str, String) {
    match object {
        Object::Topic(name) => ("topic", name.clone()),
        Object::Group(name) => ("group", name.clone()),
        Object::User(name) => ("user", name.clone()),
        Object::Schema(name) => ("schema", name.clone()),
        Object::Delivery(name) => ("delivery", name.clone()),
        Object::Acl { .. } => ("acl", object.acl().as_ref().map(admin::acls::in_short).unwrap_or_default()),
        Object::Quota { entity, name } => {
            let part = |(kind, name): (&String, &Option<String>)| {
                format!("{kind} {}", name.as_deref().unwrap_or(crate::cluster_file::DEFAULT_ENTITY))
            };
            ("quota", format!("{name} of {}", Vec::from_iter(entity.iter().map(part)).join(" and ")))
        }
    }
}

struct Plan {
    ownership: Ownership,
    topics: TopicChanges,
    access: AccessChanges,
    schemas: SchemaChanges,
    deliveries: DeliveryChanges,
}

pub async fn run(
    client: Client,
    registry: Settings,
    path: &Path,
    options: ApplyOptions,
) -> Result<Output, String> {
    apply(&client, &registry, &ClusterFile::read(path)?, options).await.map_err(|fault| fault.message(path))
}

pub(crate) async fn apply(
    client: &Client,
    registry: &Settings,
    file: &ClusterFile,
    options: ApplyOptions,
) -> Result<Output, Fault> {
    let output = Output::new(&["change", "type", "name", "detail"]);
    let mut found = Differences { output, existing: BTreeSet::new(), refusals: Vec::new() };
    if file.sections.is_empty() {
        found.note("the file declares nothing, so nothing was changed");
        return Ok(found.output);
    }
    let validated = async {
        let plan = Box::pin(Plan::new(client, registry, file, options, &mut found)).await?;
        Box::pin(plan.carry_out(&client.clone().with_dry_run(true))).await.map(|failures| (plan, failures))
    };
    let (plan, mut failures) = validated.await.map_err(|fault: Fault| fault.and("nothing was changed"))?;
    if !client.is_dry_run {
        let done = Box::pin(plan.carry_out(client)).await;
        failures = done
            .map_err(|fault| fault.and("other changes may have been made, and --dry-run shows the rest"))?;
    }
    failures.append(&mut found.refusals);
    if found.output.is_empty() && failures.is_empty() {
        found.note("the cluster matches the file");
    }
    failures.iter().for_each(|why| found.output.failure(printable(why)));
    Ok(found.output)
}

impl Plan {
    async fn new(
        client: &Client,
        registry: &Settings,
        file: &ClusterFile,
        options: ApplyOptions,
        found: &mut Differences,
    ) -> Result<Plan, Fault> {
        let mut ownership = Ownership::new(file, admin::claims::read(client).await?, options)?;
        let topics = Box::pin(TopicChanges::new(client, file, found)).await?;
        let access = Box::pin(AccessChanges::new(client, file, &mut ownership, options, found)).await?;
        let schemas = Box::pin(SchemaChanges::new(client, registry, file, found)).await?;
        let deliveries = Box::pin(DeliveryChanges::new(client, file, found)).await?;
        ownership.claim(file, options, found);
        Ok(Plan { ownership, topics, access, schemas, deliveries })
    }

    /// Returns the failures of deliveries. They come last, so that no destination delays a revocation.
    async fn carry_out(&self, client: &Client) -> Result<Vec<String>, Fault> {
        // Claims come first, so that an interrupted run still knows what it has created.
        admin::claims::change(client, &self.ownership.claimed).await?;
        self.topics.carry_out(client).await?;
        self.access.carry_out(client).await?;
        admin::claims::change(client, &self.ownership.released).await?;
        self.schemas.carry_out(client.is_dry_run).await?;
        let needs_others = self.topics.creates_any() || self.access.grants_any();
        self.deliveries.carry_out(client, needs_others).await
    }
}
