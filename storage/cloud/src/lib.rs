//! The real object stores: S3 and compatible stores, Google Cloud Storage, Azure Blob Storage, and a directory.
//!
//! **Invariant:** no error, log line or `Debug` output contains credentials. A store that cannot be found never looks
//! like an empty store.
// Simulations use another store, so this crate uses the machine directly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod aws_identity;
mod budget;
mod client;
mod credentials;
mod delivery;
mod directory;
mod failure;
mod location;
mod multipart;
mod probe;
mod progress;
mod remote;
mod responses;
mod retry;
mod threads;
mod transport;
mod variables;

use std::sync::Arc;

use bucket::{Bucket, ObjectStore, StoreError};
use host::Host;

pub use crate::aws_identity::{AwsIdentity, GrantedAws};
use crate::budget::Budget;
use crate::client::Inputs;
pub use crate::delivery::{DeliveryAccess, DeliveryChecks, SharedClients, open_for_delivery};
use crate::directory::Directory;
use crate::location::Location;
use crate::remote::Remote;
use crate::threads::Threads;
use crate::variables::Variables;

/// The stores' own objects in the root begin with this. Listings leave them out.
const OWN_PREFIX: &str = ".weir-";
/// An object that was replaced by hand must not exhaust the memory.
const WHOLE_OBJECT_BYTES_MAX: u64 = 1 << 30;

/// The settings `weir.remote.storage.*`. An empty text means that the setting is not set.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoreSettings {
    pub url: String,
    pub endpoint: String,
    pub region: String,
    pub credentials_file: String,
    pub uses_instance_metadata: bool,
}

impl std::fmt::Debug for StoreSettings {
    /// Until `open` has checked them, the values may contain credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreSettings").finish_non_exhaustive()
    }
}

/// Who uses the store. It decides which settings the errors name, and how long requests are repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    Broker,
    Command,
    Delivery,
}

/// Checks the settings and reads the credentials. It sends no request and does not access a `file://` directory.
/// `takes_weak` is `weir.ssl.weak.certificates.enable`.
pub fn open_for_broker(
    settings: &StoreSettings,
    takes_weak: bool,
    upload_memory_bytes: u64,
    host: &Host,
) -> Result<Bucket, String> {
    let budget = Budget::new(upload_memory_bytes);
    open_with(settings, takes_weak, Variables::of_process(), Caller::Broker, budget, host)
}

/// The same for a command. Errors name its options, and every request outlasts throttling, because a command has no
/// next round.
pub fn open(settings: &StoreSettings, takes_weak: bool, host: &Host) -> Result<Bucket, String> {
    open_with(settings, takes_weak, Variables::of_process(), Caller::Command, Budget::default(), host)
}

/// Checks what it can without credentials, for a machine that does not have them yet.
pub fn check_without_credentials(settings: &StoreSettings) -> Result<(), String> {
    Location::parse(&settings.url)?;
    if !settings.endpoint.is_empty() {
        location::Endpoint::parse(&settings.endpoint, "weir.remote.storage.endpoint")?;
    }
    Ok(())
}

fn open_with(
    settings: &StoreSettings,
    takes_weak: bool,
    environment: Variables,
    caller: Caller,
    budget: Budget,
    host: &Host,
) -> Result<Bucket, String> {
    let entropy = host.entropy().clone();
    let store: Arc<dyn ObjectStore> = match Location::parse(&settings.url)? {
        Location::Directory(root) => {
            Arc::new(Directory::new(root, None, Arc::new(Threads::for_files()?), entropy))
        }
        Location::Bucket(location) => {
            let threads = Arc::new(Threads::for_requests()?);
            let inputs = Inputs {
                host: threads.host(),
                settings: settings.clone(),
                location,
                environment,
                caller,
                takes_weak,
                shared_transport: None,
                granted: None,
            };
            Arc::new(Remote::new(inputs, threads, budget, entropy)?)
        }
    };
    Ok(Bucket::new(store, host.clock().clone()))
}

fn incomplete(key: &str) -> StoreError {
    StoreError::Failed(format!("the upload of {key} cannot continue, because an earlier write failed"))
}

#[cfg(test)]
mod tests;
