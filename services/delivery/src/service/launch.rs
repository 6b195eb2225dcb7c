//! Turns stored settings into what a task needs: the owner's connections, the credentials and the destination.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use admin::Client;
use admin::deliveries::Trial;
use bucket::Bucket;
use host::Host;
use metadata::deliveries::{Delivery, OWNER, OWNER_ADDRESS, PENDING, RESEND, RESET, RESTORED, STATE};
use protocol::CollectMap;
use wire::Principal;
use wire::client::AwsCredentialSource;

use super::grant::{Grant, GrantError};
use super::messages::{Audit, Check, Needs};
use super::refusal::refused_resource;
use super::schema_sources;
use crate::allowed::{AllowError, AllowedDestinations};
use crate::definition::{CREDENTIALS, Definition};
use crate::destination::{Context, Pools, StoreError};
use crate::function::{self, transform::Transform};
use crate::options::SettingError;
use crate::task::{self, Task, TaskError, topics};

/// An object store that a destination wants to open.
pub struct StoreRequest<'a> {
    pub url: &'a str,
    /// With the names of the cloud's environment variables.
    pub credentials: &'a BTreeMap<String, String>,
    pub allowed: &'a AllowedDestinations,
    /// The operator has granted the credentials of this process.
    pub has_node_credentials: bool,
    pub pools: &'a Pools,
}

type Connect = dyn Fn(Principal, IpAddr) -> Result<Client, EquipmentError> + Send + Sync;
type OpenStore = dyn Fn(StoreRequest<'_>) -> Result<Bucket, StoreError> + Send + Sync;

/// What jobs need from their process.
pub struct Equipment {
    /// Its threads serve only deliveries.
    pub host: Host,
    /// A client with the permissions of a user at an address.
    pub connect: Box<Connect>,
    pub open_store: Box<OpenStore>,
    /// The trusted certificates of the machine.
    pub tls: Option<Arc<rustls::ClientConfig>>,
    pub credentials_dir: Option<PathBuf>,
    /// The identity of this process at AWS. Only a grant passes it to a delivery.
    pub aws: Option<AwsCredentialSource>,
}

/// Why the process cannot provide what a job needs.
#[derive(Debug, thiserror::Error)]
pub enum EquipmentError {
    #[error("cannot start the threads of deliveries: {0}")]
    Threads(String),
    /// It has no client for the owner.
    #[error("{0}")]
    Connect(String),
}

/// Why a delivery cannot start, or its trial has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LaunchError {
    #[error("the delivery has no owner")]
    NoOwner,
    #[error("{why} (with the granted credentials {name}, which have their own destinations)")]
    GrantedSetting { name: String, why: SettingError },
    #[error(transparent)]
    Setting(#[from] SettingError),
    #[error(transparent)]
    Allow(#[from] AllowError),
    #[error(transparent)]
    Grant(#[from] GrantError),
    #[error(transparent)]
    Equipment(#[from] EquipmentError),
    #[error(transparent)]
    Task(#[from] TaskError),
    #[error("an internal error occurred; see the worker's log")]
    Panicked,
}

/// What the delivery may do, which can be revoked while it runs.
pub(super) struct Access {
    pub(super) owner: Client,
    principal: Principal,
    needs: Needs,
    grant: Option<Grant>,
    /// It is paused after a restore, which may still have to create its dead-letter topic.
    is_restored: bool,
    equipment: Arc<Equipment>,
}

/// It does not contact the destination.
pub(super) async fn prepare(
    equipment: &Arc<Equipment>,
    delivery: &Delivery,
    allowed: &[String],
) -> Result<(Access, Task), LaunchError> {
    let owner = Principal::parse(delivery.value(OWNER)).zip(delivery.value(OWNER_ADDRESS).parse().ok());
    let (principal, address) = owner.ok_or(LaunchError::NoOwner)?;
    let owner = (equipment.connect)(principal.clone(), address)?;
    let result = Box::pin(open(equipment, delivery, allowed, principal, owner.clone())).await;
    let refused = result.as_ref().err().and_then(refused_resource);
    if let Some(resource) = refused {
        // The dispatcher of an earlier release does not know the call.
        let _ = admin::deliveries::call(&owner, &Audit { resource }).await;
    }
    result
}

async fn open(
    equipment: &Arc<Equipment>,
    delivery: &Delivery,
    allowed: &[String],
    principal: Principal,
    owner: Client,
) -> Result<(Access, Task), LaunchError> {
    let settings = delivery.values.iter().filter(|(name, _)| !STATE.contains(&name.as_str()));
    let settings = settings.map(|(name, value)| (name.to_string(), value.to_string())).collect_map();
    let mut definition = Definition::parse(&delivery.name, &settings)?;
    let (allowed, grant) = match definition.options.find(&CREDENTIALS)? {
        None => (AllowedDestinations::parse_for(allowed, Some(&principal), None)?, None),
        Some(name) => {
            let grant = Grant::read(equipment, &name, &principal).await?;
            definition.options.replace(&grant.settings)?;
            (grant.allowed(allowed)?, Some(grant))
        }
    };
    let schemas = schema_sources::open(&mut definition.options, &allowed, &owner)?;
    let context = context(equipment, &delivery.name, allowed, grant.as_ref());
    let opened = Transform::open(&mut definition.options, &context).and_then(|transform| {
        match function::is_url(&definition.to) {
            true => Ok((transform, function::open(&definition, &context, &owner, &schemas)?)),
            false => Ok((transform, crate::destinations::open(&definition, &context)?)),
        }
    });
    let (transform, destination) = opened.map_err(|why| match &grant {
        Some(grant) => LaunchError::GrantedSetting { name: grant.name.clone(), why },
        None => why.into(),
    })?;
    let needs = Needs {
        name: delivery.name.to_string(),
        topic: definition.topic.clone(),
        dead_letter_topic: definition.dead_letter_topic.clone(),
        has_transform: transform.is_some(),
        tasks: definition.tasks,
        pending: delivery.value(PENDING).to_owned(),
    };
    let is_restored =
        definition.is_paused && needs.pending.is_empty() && !delivery.value(RESTORED).is_empty();
    let task = Task {
        transform,
        schemas: Some(schemas),
        ..Task::new(task::connections(&owner), definition, destination)
    };
    let access = Access { owner, principal, needs, grant, is_restored, equipment: Arc::clone(equipment) };
    Ok((access, task))
}

/// Changes nothing.
pub(super) async fn try_out((access, task): (Access, Task), rows: usize) -> Result<Trial, LaunchError> {
    access.check_permissions().await?;
    if access.needs.pending == RESEND {
        task::check_resend(&task.definition)?;
    }
    Ok(Box::pin(task.try_out(rows, access.needs.pending == RESET)).await?)
}

fn context(
    equipment: &Arc<Equipment>,
    name: &str,
    allowed: AllowedDestinations,
    grant: Option<&Grant>,
) -> Context {
    let (allowed, has_node_credentials) =
        (Arc::new(allowed), grant.is_some_and(|it| it.has_node_credentials));
    let (shared, list) = (Arc::clone(equipment), Arc::clone(&allowed));
    let pools = Arc::<Pools>::default();
    if let Some(grant) = grant {
        grant.share_identity(equipment.aws.as_ref(), &pools);
    }
    let of_stores = Arc::clone(&pools);
    Context {
        pools,
        host: equipment.host.clone(),
        name: name.to_owned(),
        allowed,
        tls: equipment.tls.clone(),
        open_bucket: Arc::new(move |url, credentials| {
            (shared.open_store)(StoreRequest {
                url,
                credentials,
                allowed: &list,
                has_node_credentials,
                pools: &of_stores,
            })
        }),
    }
}

impl Access {
    pub(super) async fn check_permissions(&self) -> Result<(), TaskError> {
        let missing = admin::deliveries::call(&self.owner, &Check(self.needs.clone())).await?;
        match missing.is_empty() {
            true => Ok(()),
            false => {
                Err(TaskError::Stopped(format!("the owner {} lacks {}", self.principal, missing.join(", "))))
            }
        }
    }

    /// Whether the file of the granted credentials still has the same content.
    pub(super) async fn has_same_grant(&self) -> bool {
        let Some(grant) = &self.grant else { return true };
        Grant::read(&self.equipment, &grant.name, &self.principal).await.is_ok_and(|now| now == *grant)
    }

    pub(super) async fn create_topics(&self) -> Result<(), TaskError> {
        if self.is_restored {
            return Ok(());
        }
        for (name, configs) in self.needs.own_topics() {
            topics::create_if_missing(&self.owner, &name, configs).await?;
        }
        Ok(())
    }
}
