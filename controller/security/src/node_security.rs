//! A node's security state: listeners, connections to other nodes, and the authorizer. Reloaded while the node runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use host::Host;
use metadata::acls::Authorizer as Rules;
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
use crate::settings::{PLAIN_JAAS, apply_valid, fingerprint, of_client, of_listener};
use crate::{Metadata, TextFetcher};

/// The interval between checks for changed settings and files.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_secs(10);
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
        NodeSecurity {
            host: host.clone(),
            settings: NodeSettings { node_id, properties: Arc::new(properties), metadata },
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
        let (settings, token_keys) = (self.settings.of_listener(name, protocol), TokenKeys::default());
        let refused = |error| Unsecured::Listener { listener: name.to_owned(), error };
        let security = ListenerSecurity::of(&settings, protocol, self.users.clone(), &token_keys);
        let live = LiveSecurity::new(security.map_err(refused)?);
        self.certificates.add_listener(name, &live);
        if let Some(url) = keys_url(&settings) {
            provider_access(&settings, url).map_err(refused)?;
        }
        self.listeners.push(Listener {
            name: name.to_owned(),
            protocol,
            live: live.clone(),
            token_keys,
            seen: fingerprint(&settings),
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
        let settings = of_client(self.settings.of_listener(listener, protocol), protocol, mechanism_setting);
        let security = ClientSecurity::of(&settings);
        let security = security.map_err(|error| Unsecured::Link { listener: listener.to_owned(), error })?;
        if let Some(security) = &security {
            self.certificates.add_link(listener, security);
            self.links.push(Link {
                listener: listener.to_owned(),
                protocol,
                mechanism_setting,
                security: security.clone(),
                seen: fingerprint(&settings),
                applied: settings,
            });
        }
        Ok(security)
    }

    /// This node's authorizer.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn authorizer(&self) -> Result<Arc<dyn Authorizer>, Unsecured> {
        match rules(&self.settings.properties).map_err(Unsecured::Authorizer)? {
            Rules::None => Ok(Arc::new(AllowAll)),
            rules => Ok(Arc::new(AclAuthorizer { rules, metadata: Arc::clone(&self.settings.metadata) })),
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
            let mut requested: Option<oneshot::Sender<()>> = None;
            loop {
                self.renew_listeners();
                self.renew_links();
                self.certificates.tell(&self.host);
                if let Some(done) = requested {
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                }
                // None means a time-out. The queue never closes, because `self` holds a sender.
                requested =
                    self.host.clock().timeout(LOOK_INTERVAL, self.refreshes.recv()).await.unwrap_or_default();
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

    fn renew_listeners(&mut self) {
        for at in 0..self.listeners.len() {
            let Listener { name, protocol, .. } = &self.listeners[at];
            let settings = self.settings.of_listener(name, *protocol);
            let (users, seen) = (self.users.clone(), fingerprint(&settings));
            let listener = &mut self.listeners[at];
            if listener.seen == seen {
                continue;
            }
            listener.seen = seen;
            let (protocol, keys) = (listener.protocol, &listener.token_keys);
            let (security, error) = apply_valid(&mut listener.applied, &settings, |settings| {
                ListenerSecurity::of(settings, protocol, users.clone(), keys)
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
    }

    fn renew_links(&mut self) {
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
            link.seen = seen;
            let (security, error) = apply_valid(&mut link.applied, &settings, ClientSecurity::of);
            if let Some(security) = security.flatten() {
                link.security.renew(&security);
            }
            if let Some(error) = error {
                tracing::warn!(
                    listener = link.listener, %error,
                    "cannot apply a security setting for connections to other nodes; correct or delete it"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicU32, Ordering};

    use host::sim::World;
    use metadata::{Acls, ConfigResource, Configs, DelegationTokens, Image, Record, ScramCredentials};
    use protocol::Str;
    use protocol::messages::api_versions_response::ApiVersion;
    use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, ConfigRecord, DelegationTokenRecord};
    use wire::client::{Node, NodeOptions, Target};
    use wire::{Api, Context, Credentials as _, Reply, Server, ServerConfig, Table};

    use super::*;

    const ADDRESS: &str = "server:9092";
    const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
    const LIMIT: Duration = Duration::from_secs(3600);

    /// What a cluster has set.
    #[derive(Default)]
    struct Cluster(Mutex<Image>);

    impl Cluster {
        fn image(&self) -> Image {
            self.0.lock().expect("no code that holds this lock panics").clone()
        }

        fn set(&self, name: &str, value: &str) {
            let resource = ConfigResource::broker(1);
            let record = Record::from(ConfigRecord {
                resource_type: resource.kind.0,
                resource_name: resource.name,
                name: Str::from(name),
                value: Some(Str::from(value)),
                ..Default::default()
            });
            let image = self.image().with(&[record]);
            *self.0.lock().expect("no code that holds this lock panics") = image;
        }
    }

    impl Metadata for Cluster {
        fn acls(&self) -> Arc<Acls> {
            self.image().acls
        }

        fn scram(&self) -> Arc<ScramCredentials> {
            self.image().scram
        }

        fn delegation_tokens(&self) -> Arc<DelegationTokens> {
            self.image().delegation_tokens
        }

        fn configs(&self) -> Arc<Configs> {
            self.image().configs
        }
    }

    fn settings<const N: usize>(settings: [(&str, &str); N]) -> BTreeMap<String, String> {
        settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    async fn api_versions(_: Arc<()>, _: Context, _: ApiVersionsRequest) -> Reply<ApiVersionsResponse> {
        let own = ApiVersion { api_key: 18, min_version: 0, max_version: 4 };
        ApiVersionsResponse { api_keys: vec![own], ..Default::default() }.into()
    }

    const JAAS: &str = "listener.name.out.plain.sasl.jaas.config";

    #[test]
    fn a_password_that_the_cluster_has_replaced_is_refused_after_a_refresh() {
        assert_eq!(accepted_passwords(&[]), (false, true));
    }

    #[test]
    fn invalid_stored_settings_do_not_restore_a_replaced_password() {
        const CLASS: (&str, &str) = ("principal.builder.class", "com.example.X");
        assert_eq!(accepted_passwords(&[CLASS]), (false, true));
        assert_eq!(accepted_passwords(&[CLASS, ("sasl.enabled.mechanisms", "PLAIN,GSSAPI")]), (false, true));
    }

    #[test]
    fn an_invalid_stored_list_of_users_does_not_restore_the_users_of_the_file() {
        assert_eq!(accepted_passwords(&[(JAAS, "invalid")]), (false, false));
    }

    /// Starts a node with the file's password, then loads a new password and `stored` together, as after a restart.
    /// Returns whether the old and the new password are accepted.
    fn accepted_passwords(stored: &'static [(&'static str, &'static str)]) -> (bool, bool) {
        const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
        let (world, cluster) = (World::new(1), Arc::new(Cluster::default()));
        let host = world.node("server").host();
        let users = |password: &str| format!("{MODULE} required user_ann=\"{password}\";");
        let of_file = settings([("sasl.enabled.mechanisms", "PLAIN"), (JAAS, &users("old"))]);
        let mut security = NodeSecurity::new(&host, 1, of_file, cluster.clone(), None);
        let live =
            security.listener("OUT", SecurityProtocol::SaslPlaintext).expect("valid").expect("secured");
        let (client, refresh) = (world.host(), security.refresher());
        let is_let_in = move |password: &'static str| {
            let jaas = format!("m required username=\"ann\" password=\"{password}\";");
            let security = ClientSecurity::of(&settings([
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism", "PLAIN"),
                ("sasl.jaas.config", &jaas),
            ]));
            let options = NodeOptions { security: security.expect("valid"), ..Default::default() };
            let node = Node::new(&client, Target::address(ADDRESS), options);
            async move { node.session().await.is_ok() }
        };
        let serving = async move {
            host.spawn("security", security.keep());
            let config = ServerConfig {
                protocol: SecurityProtocol::SaslPlaintext,
                security: Some(live),
                ..ServerConfig::new("OUT", ADDRESS)
            };
            let service = Arc::new(Table::new([Api::new(api_versions)])).with(Arc::new(()));
            Server::start(&host, config, service).await.expect("the address is free");
            assert!(is_let_in("old").await && !is_let_in("new").await);
            cluster.set(JAAS, &users("new"));
            for (name, value) in stored {
                cluster.set(name, value);
            }
            refresh.refresh().await;
            (is_let_in("old").await, is_let_in("new").await)
        };
        world.block_on(LIMIT, serving).expect("in time")
    }

    #[test]
    fn a_delegation_token_stays_expired_when_the_clock_is_set_back() {
        const HOUR: Duration = Duration::from_secs(3600);
        let (world, cluster) = (World::new(1), Arc::new(Cluster::default()));
        let node = world.node("server");
        let host = node.host();
        // A running node has its time confirmed.
        host.clock().believe();
        let ends_ms = host.clock().wall_ms() + 3_600_000;
        let record = DelegationTokenRecord {
            owner: Str::from("User:ann"),
            token_id: Str::from("id"),
            max_timestamp: ends_ms,
            expiration_timestamp: ends_ms,
            ..Default::default()
        };
        let image = cluster.image().with(&[Record::from(record)]);
        *cluster.0.lock().expect("no code that holds this lock panics") = image;
        let users = ClusterUsers { host, metadata: cluster, secret_key: Some("key".to_owned()) };
        assert!(users.delegation_token("id").is_some());
        world.run_for(2 * HOUR);
        assert!(users.delegation_token("id").is_none());
        node.set_skew_ms(-10 * 3_600_000);
        assert!(users.delegation_token("id").is_none());
    }

    #[test]
    fn keys_of_tokens_are_fetched_at_once_when_one_is_missing_and_not_too_often() {
        let world = World::new(1);
        let (host, fetches) = (world.host(), Arc::<AtomicU32>::default());
        let counted = Arc::clone(&fetches);
        let fetcher = TextFetcher(Arc::new(move |url: String, _| {
            assert_eq!(url, "http://provider/keys");
            counted.fetch_add(1, Ordering::SeqCst);
            Box::pin(async { Ok(r#"{"keys":[{"kty":"RSA","kid":"a","n":"AQAB","e":"AQAB"}]}"#.to_owned()) })
        }));
        let of_file = settings([
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            (JWKS_URL, "http://provider/keys"),
            ("sasl.oauthbearer.expected.audience", "weir"),
            ("sasl.oauthbearer.expected.issuer", "provider"),
        ]);
        let mut security = NodeSecurity::new(&host, 1, of_file, Arc::new(Cluster::default()), Some(fetcher));
        security.listener("OUT", SecurityProtocol::SaslPlaintext).expect("valid");
        let keys = security.listeners[0].token_keys.clone();
        let asking = async move {
            let sleep = async |ms| host.clock().sleep(Duration::from_millis(ms)).await;
            host.spawn("security", security.keep());
            sleep(3000).await;
            assert_eq!(fetches.load(Ordering::SeqCst), 1, "they are fetched at the start");
            keys.request();
            sleep(10).await;
            assert_eq!(fetches.load(Ordering::SeqCst), 2, "a missing key cannot wait");
            for _ in 0..1000 {
                keys.request();
                sleep(10).await;
            }
            assert!((3..=8).contains(&fetches.load(Ordering::SeqCst)), "{fetches:?} in ten seconds");
        };
        world.block_on(LIMIT, asking).expect("in time");
    }

    #[test]
    fn a_truststore_for_the_identity_provider_that_cannot_be_read_is_refused() {
        let jaas = "m required ssl.truststore.location=\"/nowhere.pem\";";
        let of_file = settings([
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            (JWKS_URL, "https://provider/keys"),
            ("sasl.oauthbearer.expected.audience", "weir"),
            ("sasl.oauthbearer.expected.issuer", "provider"),
            ("listener.name.out.oauthbearer.sasl.jaas.config", jaas),
        ]);
        let world = World::new(1);
        let mut security = NodeSecurity::new(&world.host(), 1, of_file, Arc::new(Cluster::default()), None);
        let refused = security.listener("OUT", SecurityProtocol::SaslPlaintext).map(drop);
        assert!(refused.is_err_and(|error| error.to_string().contains("/nowhere.pem")));
    }
}
