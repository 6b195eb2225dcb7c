//! Whether this broker is starting, serving clients, cut off or stopping.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use host::{Instant, Mutex};
use metadata::Image;
use tokio::sync::watch;
use wire::ServerHandle;

use crate::cluster::controller_link::ControllerLink;
use crate::cluster::metadata_cache::MetadataCache;

/// The start and the shutdown write it; probes, metrics and tasks that wait for the start read it.
pub struct Lifecycle {
    link: Arc<ControllerLink>,
    metadata: Arc<MetadataCache>,
    /// Empty until the listeners accept connections.
    servers: watch::Sender<Vec<ServerHandle>>,
    is_stopping: AtomicBool,
    /// Set while the broker is cut off: the time of the last response of a controller.
    cut_off_since: Mutex<Option<Instant>>,
}

impl Lifecycle {
    pub fn new(link: Arc<ControllerLink>, metadata: Arc<MetadataCache>) -> Lifecycle {
        Lifecycle {
            link,
            metadata,
            servers: watch::Sender::default(),
            is_stopping: AtomicBool::new(false),
            cut_off_since: Mutex::default(),
        }
    }

    /// Waits until the listeners accept connections.
    pub async fn ready(&self) {
        // This cannot fail: `self` holds the sender.
        let _ = self.servers.subscribe().wait_for(|servers| !servers.is_empty()).await;
    }

    pub fn is_ready(&self) -> bool {
        let is_serving = !self.servers.borrow().is_empty() && !self.is_cut_off();
        is_serving && !self.is_stopping() && self.is_unfenced(&self.metadata.applied())
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// Whether this broker has lost both the controllers and its followers. The next response of a controller ends that.
    pub fn is_cut_off(&self) -> bool {
        self.cut_off_since.lock().is_some_and(|since| since == self.link.responded_at())
    }

    /// A broker that becomes cut off closes its connections, so that the clients request new metadata.
    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        let was_cut_off = self.is_cut_off();
        *self.cut_off_since.lock() = is_cut_off.then(|| self.link.responded_at());
        if is_cut_off && !was_cut_off {
            logging::warn!(
                "this broker has no contact with an active controller or its followers; sending its clients to other brokers"
            );
            self.servers().iter().for_each(ServerHandle::disconnect_all);
        }
    }

    /// Whether `image` shows the current registration of this broker as unfenced.
    pub fn is_unfenced(&self, image: &Image) -> bool {
        let (node_id, epoch) = self.link.registration();
        image.cluster.broker(node_id).is_some_and(|own| own.epoch == epoch && !own.fenced)
    }

    /// Kafka's `BrokerState`: 1 is starting, 3 is running, 6 is in controlled shutdown.
    pub fn state(&self) -> u8 {
        match (self.is_stopping(), self.servers.borrow().is_empty()) {
            (true, _) => 6,
            (false, true) => 1,
            (false, false) => 3,
        }
    }

    pub fn servers(&self) -> Vec<ServerHandle> {
        self.servers.borrow().clone()
    }

    pub fn set_servers(&self, servers: Vec<ServerHandle>) {
        self.servers.send_replace(servers);
    }

    /// Returns false if the shutdown has already begun.
    pub fn begin_stop(&self) -> bool {
        !self.is_stopping.swap(true, Ordering::SeqCst)
    }
}
