//! What the jobs of deliveries get from their process: threads, connections for owners, and object stores.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bucket::Bucket;
use cloud::{DeliveryAccess, DeliveryChecks, GrantedAws, SharedClients};
use delivery::destination::StoreError;
use delivery::identity::GrantedIdentity;
use delivery::service::{Equipment, EquipmentError, StoreRequest};
use gateway::{Bootstrap, Links};
use host::Host;
use metadata::Image;
use security::DELIVERY_CLIENT_ID;
use wire::client::{ClientSecurity, ServiceTrust};

use crate::services::threads::Threads;

/// How long a worker waits for a dispatcher that hangs.
pub(super) const POLL_WAIT: Duration = Duration::from_secs(4);
/// How long a task retries a request before its status shows an error.
const BROKER_WAIT: Duration = Duration::from_secs(15);

pub(super) struct Workplace {
    pub(super) bootstrap: Bootstrap,
    pub(super) security: Option<ClientSecurity>,
    pub(super) threads: usize,
    pub(super) has_low_priority: bool,
    /// `weir.ssl.weak.certificates.enable`
    pub(super) takes_weak: bool,
    /// The destination of `weir server --dev`. Others must exist, because a missing one may be an unmounted volume.
    pub(super) created_dir: Option<PathBuf>,
    pub(super) credentials_dir: Option<PathBuf>,
}

impl Workplace {
    /// Starts the threads. They end with the equipment.
    #[allow(clippy::disallowed_methods)] // Deliveries in a node are not simulated.
    pub(super) fn equip(&self) -> Result<Equipment, EquipmentError> {
        // After an error, the delivery reports the missing directory.
        let _ = self.created_dir.as_ref().map(std::fs::create_dir);
        let (threads, host) = Threads::start("weir-delivery", self.threads, self.has_low_priority)
            .map_err(|e| EquipmentError::Threads(e.to_string()))?;
        let links =
            Arc::new(Links::new(&host, DELIVERY_CLIENT_ID, self.bootstrap.clone(), self.security.clone()));
        let (store_host, takes_weak) = (host.clone(), self.takes_weak);
        Ok(Equipment {
            host,
            connect: Box::new(move |user, address| {
                let _kept = &threads;
                links
                    .user_client((user, address), &Image::default(), BROKER_WAIT)
                    .map_err(|it| EquipmentError::Connect(it.to_string()))
            }),
            open_store: Box::new(move |request| open_store(&request, takes_weak, &store_host)),
            tls: ServiceTrust { file: None, with_system: true, takes_weak }.client_config().ok(),
            credentials_dir: self.credentials_dir.clone(),
            aws: Some(crate::aws_credentials::of_process()),
        })
    }
}

fn open_store(request: &StoreRequest<'_>, takes_weak: bool, host: &Host) -> Result<Bucket, StoreError> {
    let StoreRequest { url, credentials, allowed, has_node_credentials, pools } = *request;
    let is_encryption =
        |name: &String| ["AWS_SERVER_SIDE_ENCRYPTION", "AWS_SSE_KMS_KEY_ID"].contains(&name.as_str());
    let is_place = |name: &String| ["AWS_REGION", "AZURE_STORAGE_ACCOUNT_NAME"].contains(&name.as_str());
    // A catalog may give a table credentials of its own. Those of the node never go to an endpoint of the delivery.
    let has_process_variables = has_node_credentials
        && credentials.keys().all(|name| is_place(name) || is_encryption(name))
        && !url.get(..5).is_some_and(|it| it.eq_ignore_ascii_case("file:"));
    if has_process_variables && credentials.keys().any(is_encryption) {
        return Err(StoreError::Encryption);
    }
    let aws = GrantedIdentity::of(pools)
        .filter(|it| {
            has_process_variables || !it.role.is_empty() && !credentials.contains_key("AWS_ACCESS_KEY_ID")
        })
        .map(|GrantedIdentity { source, role }| GrantedAws { host: host.clone(), source, role });
    let list = pools.share("stores", allowed.clone());
    let root = url.to_owned();
    let check_key = move |key: &str| {
        list.check_below(&root, &[key]).map_err(|why| bucket::StoreError::Refused(why.to_string()))
    };
    let access = DeliveryAccess {
        takes_weak,
        clients: pools.share("stores", SharedClients::default()),
        has_process_variables,
        aws,
        check_key: Some(Arc::new(check_key)),
    };
    let checks = DeliveryChecks {
        url: &|url| allowed.check(url).map_err(|why| why.to_string()),
        endpoint: &|url| allowed.check_endpoint(url).map_err(|why| why.to_string()),
    };
    access.open(url, credentials, checks, host).map_err(StoreError::Open)
}
