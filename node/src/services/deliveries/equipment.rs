//! What the jobs of deliveries get from their process: threads, connections for owners, and object stores.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bucket::Bucket;
use cloud::StoreSettings;
use delivery::service::{Equipment, StoreRequest};
use gateway::{Bootstrap, Links};
use host::Host;
use metadata::Image;
use security::DELIVERY_CLIENT_ID;
use tokio::runtime::{Builder, Runtime};
use wire::client::{ClientSecurity, ServiceTrust};

/// How long a worker waits for a dispatcher that hangs.
pub(super) const POLL_WAIT: Duration = Duration::from_secs(4);
/// How long a task retries a request before its status shows an error.
const BROKER_WAIT: Duration = Duration::from_secs(15);
/// For files and DNS. They start on demand.
const BLOCKING_THREADS_MAX: usize = 16;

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

/// None only while it is dropped.
struct Threads(Option<Runtime>);

impl Drop for Threads {
    /// A runtime that is simply dropped waits for its threads, which an async caller must not do.
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Priorities are per thread only on Linux. Threads that a delivery starts inherit it.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::setpriority_process(None, 19);
}

impl Workplace {
    /// Starts the threads. They end with the equipment.
    #[allow(clippy::disallowed_methods)] // Deliveries in a node are not simulated.
    pub(super) fn equip(&self) -> Result<Equipment, String> {
        // After an error, the delivery reports the missing directory.
        let _ = self.created_dir.as_ref().map(std::fs::create_dir);
        let mut builder = Builder::new_multi_thread();
        builder
            .worker_threads(self.threads)
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .thread_name("weir-delivery");
        if self.has_low_priority {
            builder.on_thread_start(lower_priority);
        }
        let runtime = builder
            .enable_all()
            .build()
            .map_err(|e| format!("cannot start the threads of deliveries: {e}"))?;
        let host = {
            let _entered = runtime.enter();
            host::real::host()
        };
        let links =
            Arc::new(Links::new(&host, DELIVERY_CLIENT_ID, self.bootstrap.clone(), self.security.clone()));
        let (threads, store_host, takes_weak) = (Threads(Some(runtime)), host.clone(), self.takes_weak);
        Ok(Equipment {
            host,
            connect: Box::new(move |user, address| {
                let _kept = &threads;
                links
                    .user_client((user, address), &Image::default(), BROKER_WAIT)
                    .map_err(|it| it.to_string())
            }),
            open_store: Box::new(move |request| open_store(&request, takes_weak, &store_host)),
            tls: ServiceTrust { file: None, with_system: true, takes_weak }.client_config().ok(),
            credentials_dir: self.credentials_dir.clone(),
        })
    }
}

fn open_store(request: &StoreRequest<'_>, takes_weak: bool, host: &Host) -> Result<Bucket, String> {
    let StoreRequest { url, credentials, allowed, has_node_credentials } = *request;
    let check = |url: &str| allowed.check(url);
    // A catalog may give a table credentials of its own.
    let has_others = credentials.keys().any(|name| name != "AWS_REGION");
    if !has_node_credentials || has_others || url.get(..5).is_some_and(|it| it.eq_ignore_ascii_case("file:"))
    {
        return cloud::open_for_delivery(url, credentials, &check, takes_weak, host);
    }
    check(url)?;
    let region = credentials.get("AWS_REGION").cloned().unwrap_or_default();
    if !region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return Err("aws.region is not valid: use only letters, digits and hyphens".to_owned());
    }
    let url = ["s3a://", "s3n://"]
        .iter()
        .find_map(|it| url.strip_prefix(it))
        .map_or(url.to_owned(), |it| format!("s3://{it}"));
    cloud::open(&StoreSettings { url, region, ..StoreSettings::default() }, takes_weak, host)
}
