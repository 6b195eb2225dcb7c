//! Tests how a running node applies changed passwords, tokens and signing keys.

use std::sync::atomic::{AtomicU32, Ordering};

use host::Mutex;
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

/// Builds dynamic configs.
#[derive(Default)]
pub(crate) struct Cluster(Mutex<Image>);

impl Cluster {
    fn image(&self) -> Image {
        self.0.lock().clone()
    }

    pub(crate) fn set(&self, name: &str, value: &str) {
        let resource = ConfigResource::broker(1);
        let record = Record::from(ConfigRecord {
            resource_type: resource.kind.0,
            resource_name: resource.name,
            name: Str::from(name),
            value: Some(Str::from(value)),
            ..Default::default()
        });
        let image = self.image().with(&[record]);
        *self.0.lock() = image;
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
fn a_password_that_the_cluster_has_replaced_is_rejected_after_a_refresh() {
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
    let live = security.listener("OUT", SecurityProtocol::SaslPlaintext).expect("valid").expect("secured");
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
    *cluster.0.lock() = image;
    let users = ClusterUsers { host, metadata: cluster, secret_key: Some("key".to_owned()) };
    assert!(users.delegation_token("id").is_some());
    world.run_for(2 * HOUR);
    assert!(users.delegation_token("id").is_none());
    node.set_skew_ms(-10 * 3_600_000);
    assert!(users.delegation_token("id").is_none());
}

#[test]
fn a_missing_token_key_is_fetched_immediately_with_a_rate_limit() {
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
    let requests = async move {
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
    world.block_on(LIMIT, requests).expect("in time");
}

#[test]
fn a_truststore_for_the_identity_provider_that_cannot_be_read_is_rejected() {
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
