//! A node's security state: listeners, connections to other nodes, and the authorizer. Reloaded while the node runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use host::Host;
use metadata::acls::Authorizer as Rules;
use protocol::CollectMap;
use protocol::config::SecurityProtocol;
use tokio::sync::{mpsc, oneshot};
use wire::client::ClientSecurity;
use wire::{
    AllowAll, Authorizer, BoxFuture, ListenerSecurity, LiveSecurity, SecurityError, TokenKeys,
    provider_access,
};

use crate::acl_authorizer::{AclAuthorizer, rules};
use crate::cluster_users::ClusterUsers;
use crate::key_fetcher::{KeyFetcher, keys_url};
use crate::node_certificates::NodeCertificates;
use crate::saved_stores::SavedStores;
use crate::settings::{PLAIN_JAAS, apply_valid, fingerprint, of_client, of_layers, of_listener};
use crate::settings_trial::SettingsTrial;
use crate::{LocalConfigs, Metadata, TextFetcher};

/// The interval between checks for changed settings and files.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The capacity of the refresh queue. Further requests would have no additional effect.
const REFRESHES_MAX: usize = 16;

/// Invalid security settings, with a message for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsecured {
    #[error("listener {listener}: {error}")]
    Listener { listener: String, error: SecurityError },
    #[error("invalid security configuration for connections to other nodes on {listener}: {error}")]
    Link { listener: String, error: SecurityError },
    #[error("{0}")]
    Authorizer(String),
    #[error("nodes with this certificate could not work together on listener {listener}: {why}")]
    OwnCertificate { listener: String, why: String },
}

struct Listener {
    name: String,
    protocol: SecurityProtocol,
    live: LiveSecurity,
    token_keys: TokenKeys,
    seen: Vec<u8>,
    /// The settings in effect.
    applied: BTreeMap<String, String>,
}

struct Link {
    listener: String,
    protocol: SecurityProtocol,
    mechanism_setting: &'static str,
    security: ClientSecurity,
    seen: Vec<u8>,
    /// The settings in effect.
    applied: BTreeMap<String, String>,
}

/// A node's static settings and the dynamic configs that override them.
#[derive(Clone)]
pub(crate) struct NodeSettings {
    pub(crate) node_id: i32,
    pub(crate) properties: Arc<BTreeMap<String, String>>,
    pub(crate) metadata: Arc<dyn Metadata>,
}

impl NodeSettings {
    /// The effective settings of a listener.
    pub(crate) fn of_listener(&self, name: &str, protocol: SecurityProtocol) -> BTreeMap<String, String> {
        of_listener(&self.properties, &self.metadata.configs(), self.node_id, (name, protocol))
    }

    /// Builds the first configuration of a listener, and returns it with its settings.
    fn build_first<T>(
        &self,
        (name, protocol): (&str, SecurityProtocol),
        build: impl Fn(&BTreeMap<String, String>) -> Result<T, SecurityError>,
    ) -> Result<(T, BTreeMap<String, String>), SecurityError> {
        let settings = self.of_listener(name, protocol);
        match build(&settings) {
            Ok(built) => Ok((built, settings)),
            Err(error) => {
                let saved = SavedStores::of(&self.properties, name).instead_of_missing(&settings);
                saved.and_then(|saved| Some((build(&saved).ok()?, saved))).ok_or(error)
            }
        }
    }

    fn save_stores(&self, (name, protocol): (&str, SecurityProtocol), applied: &BTreeMap<String, String>) {
        if matches!(protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl) {
            let of_file = of_layers(&self.properties, [None, None], (name, protocol));
            SavedStores::of(&self.properties, name).save(applied, &of_file);
        }
    }
}

/// Makes a running `NodeSecurity` apply new settings immediately.
#[derive(Clone, Debug)]
pub struct SecurityRefresh(mpsc::Sender<oneshot::Sender<()>>);

impl SecurityRefresh {
    /// Waits until the current settings are applied or the node stops. Cancellation is safe.
    pub async fn refresh(&self) {
        let (done, is_done) = oneshot::channel();
        if self.0.send(done).await.is_ok() {
            // An error means that the node is stopping.
            let _ = is_done.await;
        }
    }

    /// Requests a refresh without waiting for it.
    pub fn request(&self) {
        // If the queue is full, a refresh is already pending.
        let _ = self.0.try_send(oneshot::channel().0);
    }
}

pub struct NodeSecurity {
    host: Host,
    settings: NodeSettings,
    trial: SettingsTrial,
    fetcher: Option<TextFetcher>,
    users: Arc<ClusterUsers>,
    listeners: Vec<Listener>,
    links: Vec<Link>,
    certificates: NodeCertificates,
    refresh: SecurityRefresh,
    refreshes: mpsc::Receiver<oneshot::Sender<()>>,
}

impl NodeSecurity {
    /// `properties`: all of `server.properties`.
    pub fn new(
        host: &Host,
        node_id: i32,
        properties: BTreeMap<String, String>,
        metadata: Arc<dyn Metadata>,
        fetcher: Option<TextFetcher>,
    ) -> NodeSecurity {
        let secret_key = properties.get("delegation.token.secret.key").filter(|key| !key.is_empty()).cloned();
        let users =
            Arc::new(ClusterUsers { host: host.clone(), metadata: Arc::clone(&metadata), secret_key });
        let (refresh, refreshes) = mpsc::channel(REFRESHES_MAX);
        let settings = NodeSettings { node_id, properties: Arc::new(properties), metadata };
        NodeSecurity {
            host: host.clone(),
            trial: SettingsTrial::new(settings.clone()),
            settings,
            fetcher,
            users,
            listeners: Vec::new(),
            links: Vec::new(),
            certificates: NodeCertificates::default(),
            refresh: SecurityRefresh(refresh),
            refreshes,
        }
    }

    /// The certificates of all listeners and links, including those added later.
    pub fn certificates(&self) -> NodeCertificates {
        self.certificates.clone()
    }

    /// Registers certificates in a set shared with another component of the node.
    pub fn share_certificates(&mut self, certificates: NodeCertificates) {
        self.certificates = certificates;
    }

    /// The security configuration of a listener that was added before.
    pub fn of_listener(&self, name: &str) -> Option<LiveSecurity> {
        self.listeners.iter().find(|listener| listener.name == name).map(|listener| listener.live.clone())
    }

    /// Tries changes for all listeners and links, including those added later.
    pub fn local_configs(&self) -> LocalConfigs {
        LocalConfigs(self.trial.clone())
    }

    /// A handle for callers that know when settings change.
    pub fn refresher(&self) -> SecurityRefresh {
        self.refresh.clone()
    }

    /// The security configuration of a listener, or None if it needs none.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn listener(
        &mut self,
        name: &str,
        protocol: SecurityProtocol,
    ) -> Result<Option<LiveSecurity>, Unsecured> {
        if protocol == SecurityProtocol::Plaintext {
            return Ok(None);
        }
        let token_keys = TokenKeys::default();
        let refused = |error| Unsecured::Listener { listener: name.to_owned(), error };
        let built = self.settings.build_first((name, protocol), |settings| {
            ListenerSecurity::of(settings, protocol, self.users.clone(), &token_keys)
        });
        let (security, settings) = built.map_err(refused)?;
        let live = LiveSecurity::new(security);
        self.trial.add_listener(name, protocol);
        self.certificates.add_listener(name, &live);
        if let Some(url) = keys_url(&settings) {
            provider_access(&settings, url).map_err(refused)?;
        }
        self.listeners.push(Listener {
            name: name.to_owned(),
            protocol,
            live: live.clone(),
            token_keys,
            seen: fingerprint(&self.settings.of_listener(name, protocol)),
            applied: settings,
        });
        Ok(Some(live))
    }

    /// The security configuration for connecting to this listener on other nodes, or None if it needs none.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn link(
        &mut self,
        listener: &str,
        protocol: SecurityProtocol,
        mechanism_setting: &'static str,
    ) -> Result<Option<ClientSecurity>, Unsecured> {
        let for_client = |settings| of_client(settings, protocol, mechanism_setting);
        let built = self
            .settings
            .build_first((listener, protocol), |settings| ClientSecurity::of(&for_client(settings.clone())));
        let (security, settings) =
            built.map_err(|error| Unsecured::Link { listener: listener.to_owned(), error })?;
        if let Some(security) = &security {
            self.trial.set_link((listener, protocol), mechanism_setting, &settings);
            self.certificates.add_link(listener, security);
            self.links.push(Link {
                listener: listener.to_owned(),
                protocol,
                mechanism_setting,
                security: security.clone(),
                seen: fingerprint(&for_client(self.settings.of_listener(listener, protocol))),
                applied: for_client(settings),
            });
        }
        Ok(security)
    }

    /// The authorizer for the listeners of this node's broker.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn authorizer(&self) -> Result<Arc<dyn Authorizer>, Unsecured> {
        self.new_authorizer(false)
    }

    /// Like `authorizer`, for the listeners of a controller.
    pub fn controller_authorizer(&self) -> Result<Arc<dyn Authorizer>, Unsecured> {
        self.new_authorizer(true)
    }

    fn new_authorizer(&self, is_of_controller: bool) -> Result<Arc<dyn Authorizer>, Unsecured> {
        let metadata = Arc::clone(&self.settings.metadata);
        let audit_topic = self.settings.properties.get("weir.audit.topic").map(|name| name.trim().to_owned());
        match rules(&self.settings.properties).map_err(Unsecured::Authorizer)? {
            Rules::None => Ok(Arc::new(AllowAll)),
            rules => Ok(Arc::new(AclAuthorizer { rules, metadata, is_of_controller, audit_topic })),
        }
    }

    /// Applies changes to settings and files until the node stops.
    pub async fn keep(mut self) {
        if self.listeners.is_empty() && self.links.is_empty() {
            return;
        }
        let mut fetching: Vec<BoxFuture<'static, ()>> = self.key_fetchers();
        let fetching = std::future::poll_fn(move |cx| {
            fetching.retain_mut(|fetcher| fetcher.as_mut().poll(cx).is_pending());
            Poll::<()>::Pending
        });
        let renewing = async {
            let (mut requested, mut is_first): (Option<oneshot::Sender<()>>, _) = (None, true);
            loop {
                let has_changed = self.renew_listeners() | self.renew_links();
                if std::mem::take(&mut is_first) || has_changed {
                    self.save_stores();
                }
                self.certificates.warn_of_expiry(&self.host);
                if let Some(done) = requested {
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                }
                // None means a time-out. The queue never closes, because `self` holds a sender.
                requested = self
                    .host
                    .clock()
                    .timeout(REFRESH_INTERVAL, self.refreshes.recv())
                    .await
                    .unwrap_or_default();
            }
        };
        // Cancellation is safe: neither future completes.
        tokio::select! {
            biased;
            () = renewing => {}
            () = fetching => {}
        }
    }

    fn key_fetchers(&self) -> Vec<BoxFuture<'static, ()>> {
        let with_log_in = self.listeners.iter().filter(|listener| {
            matches!(listener.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
        });
        let fetcher = |listener: &Listener| KeyFetcher {
            clock: self.host.clock().clone(),
            settings: self.settings.clone(),
            listener: listener.name.clone(),
            protocol: listener.protocol,
            fetcher: self.fetcher.clone(),
            keys: listener.token_keys.clone(),
        };
        with_log_in.map(|listener| Box::pin(fetcher(listener).run()) as BoxFuture<'static, ()>).collect()
    }

    fn save_stores(&self) {
        let of_links = self.links.iter().map(|it| (it.listener.as_str(), (it.protocol, &it.applied)));
        let of_listeners = self.listeners.iter().map(|it| (it.name.as_str(), (it.protocol, &it.applied)));
        for (name, (protocol, applied)) in of_links.chain(of_listeners).collect_map() {
            self.settings.save_stores((name, protocol), applied);
        }
    }

    /// Returns whether a setting or a file has changed.
    fn renew_listeners(&mut self) -> bool {
        let mut has_changed = false;
        for at in 0..self.listeners.len() {
            let Listener { name, protocol, .. } = &self.listeners[at];
            let settings = self.settings.of_listener(name, *protocol);
            let users = self.users.clone();
            let seen = fingerprint(&settings);
            let listener = &mut self.listeners[at];
            if listener.seen == seen {
                continue;
            }
            (listener.seen, has_changed) = (seen, true);
            let name = &listener.name;
            let protocol = listener.protocol;
            let keys = &listener.token_keys;
            let (security, error) = apply_valid(&mut listener.applied, &settings, |settings| {
                let built = ListenerSecurity::of(settings, protocol, users.clone(), keys)
                    .map_err(|it| it.to_string())?;
                self.trial.check_own_handshake(name, settings).map(|()| built)
            });
            if let Some(mut security) = security {
                // The previous users were replaced, even if their replacement is invalid.
                if listener.applied.get(PLAIN_JAAS) != settings.get(PLAIN_JAAS) {
                    security.remove_plain_users();
                }
                listener.live.set(security);
            }
            match error {
                None => {
                    tracing::info!(
                        listener = listener.name,
                        "reloaded the listener's security configuration; it applies to new connections"
                    );
                }
                Some(error) => {
                    tracing::warn!(
                        listener = listener.name, %error,
                        "cannot apply a security setting of the listener; correct or delete it"
                    )
                }
            }
        }
        has_changed
    }

    /// Runs after `renew_listeners`, which compares new certificates with those of the links.
    fn renew_links(&mut self) -> bool {
        let mut has_changed = false;
        for at in 0..self.links.len() {
            let link = &self.links[at];
            let settings = of_client(
                self.settings.of_listener(&link.listener, link.protocol),
                link.protocol,
                link.mechanism_setting,
            );
            let seen = fingerprint(&settings);
            let link = &mut self.links[at];
            if link.seen == seen {
                continue;
            }
            (link.seen, has_changed) = (seen, true);
            let (security, error) = apply_valid(&mut link.applied, &settings, |settings| {
                let built = ClientSecurity::of(settings).map_err(|error| error.to_string())?;
                self.trial.check_own_handshake(&link.listener, settings).map(|()| built)
            });
            if let Some(security) = security.flatten() {
                link.security.renew(&security);
                self.trial.set_link((&link.listener, link.protocol), link.mechanism_setting, &link.applied);
            }
            if let Some(error) = error {
                tracing::warn!(
                    listener = link.listener, %error,
                    "cannot apply a security setting for connections to other nodes; correct or delete it"
                );
            }
        }
        has_changed
    }
}

#[cfg(test)]
pub(crate) mod tests;
