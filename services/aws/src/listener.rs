//! Serves all APIs on `weir.aws.address`: authenticates the user, limits the memory of bodies, and routes the request.

pub(crate) mod cbor;
pub(crate) mod encoding;
mod signature;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::response::Response;
use axum::{Extension, Router};
use bytes::Bytes;
use gateway::Links;
use host::Host;
use prometheus::{IntCounterVec, IntGauge, Opts};
use security::console::{Authenticator, User as Visitor};
use serde_json::json;
use web::{Budget, Listener, ListenerOptions, Peer, Tls};
use wire::{LiveSecurity, Principal};

use self::encoding::{Arguments, Encoding};
use self::signature::Signature;
use crate::error::{ApiError, Kind, Result, unknown_operation};
use crate::request::{Api, Reply, Request};
use crate::store::Store;
use crate::streams::Streams;
use crate::user::User;
use crate::{firehose, kinesis, lambda, msk, scaling};

/// In the audit log, and in the prefix `listener.name.aws.`.
pub const LISTENER: &str = "AWS";
pub const CLIENT_ID: &str = security::AWS_CLIENT_ID;
/// 10 MiB of records take 14 MiB as JSON.
const PUT_BYTES_MAX: usize = 16 << 20;
const OTHER_BYTES_MAX: usize = 256 << 10;
/// With HTTP/1.1, each subscription is a connection, and all may come from one load balancer.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 2048;
const MESSAGE_BYTES_MAX: usize = 4096;
const DEFAULT_REGION: &str = "us-east-1";

pub struct ListenerConfig {
    /// Its threads serve only this listener.
    pub host: Host,
    pub address: String,
    pub tls: Option<LiveSecurity>,
    pub links: Arc<Links>,
    pub inter_broker_listener: String,
    pub authenticator: Authenticator,
    pub metrics: prometheus::Registry,
}

struct Site {
    store: Arc<Store>,
    config: ListenerConfig,
    streams: Arc<Streams>,
    requests: Budget,
    responses: IntCounterVec,
}

/// Opens the port, and returns the bound address.
pub fn serve(store: Arc<Store>, config: ListenerConfig) -> host::Task<std::io::Result<SocketAddr>> {
    config.host.clone().spawn("aws listener start", open(store, config))
}

async fn open(store: Arc<Store>, config: ListenerConfig) -> std::io::Result<SocketAddr> {
    const VALID: &str = "the names are valid, and a node has one such listener";
    let tls = config.tls.clone().map(|security| Tls {
        config: Box::new(move || security.tls()),
        is_optional: config.authenticator.services_stay_open,
    });
    let mut listener =
        Listener::bind(&config.host, &config.address, ListenerOptions { tls, has_http2: true }).await?;
    listener.connections_per_address_max = CONNECTIONS_PER_ADDRESS_MAX;
    let options =
        Opts::new("weir_aws_responses_total", "Responses of the AWS listener, by service and HTTP status.");
    let responses = IntCounterVec::new(options, &["service", "status"]).expect(VALID);
    let subscriptions =
        IntGauge::new("weir_aws_subscriptions", "Running SubscribeToShard calls.").expect(VALID);
    config.metrics.register(Box::new(responses.clone())).expect(VALID);
    config.metrics.register(Box::new(subscriptions.clone())).expect(VALID);
    let (host, memory_bytes) = (config.host.clone(), store.server.long("weir.aws.memory.bytes") as usize);
    let streams = Arc::new(Streams::new(&store, &config, memory_bytes, subscriptions));
    let site = Arc::new(Site { store, config, streams, requests: Budget::new(memory_bytes), responses });
    let respond = move |Extension(peer): Extension<Peer>, request: axum::extract::Request| {
        Arc::clone(&site).respond(peer, request)
    };
    listener.mounts().mount(Router::new().fallback(respond));
    let address = listener.local_addr();
    host.spawn("aws listener", listener.serve());
    Ok(address)
}

impl Site {
    async fn respond(self: Arc<Self>, peer: Peer, request: axum::extract::Request) -> Response {
        let (head, body) = request.into_parts();
        let (api, operation) = Api::of(&head);
        let encoding = Encoding::of(&head.headers);
        let mut response = Response::builder().header("x-amzn-requestid", self.store.new_uuid());
        let own_type = if api.is_rest() { "application/json" } else { encoding.content_type() };
        let (status, content_type, body) = match Box::pin(self.reply(&peer, (api, operation), head, body))
            .await
        {
            Ok(Reply::Value(status, value)) => (status, own_type, encoding.encode(value).into()),
            Ok(Reply::Encoded(bytes)) => (200, own_type, bytes.into()),
            Ok(Reply::Other(content_type, body)) => {
                // One slow subscription must not end the others of its connection.
                response = response.extension(web::StallLimit(kinesis::SUBSCRIPTION_LIFETIME * 2));
                (200, content_type, body)
            }
            Err(ApiError { kind, message }) => {
                let ((status, name), message) =
                    (kind.status_and_type(api), &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)]);
                tracing::debug!(address = %peer.address, service = api.service(), error = name, why = ?message, "a request has failed");
                response = response.header("x-amzn-errortype", name);
                match api {
                    Api::Sts => (status, "text/xml", xml_error(name, message).into()),
                    _ => (
                        status,
                        own_type,
                        encoding.encode(json!({"__type": name, "message": message})).into(),
                    ),
                }
            }
        };
        let response = response
            .status(status)
            .header("content-type", content_type)
            .body(body)
            .expect("the headers are valid");
        self.responses.with_label_values(&[api.service(), response.status().as_str()]).inc();
        response
    }

    async fn reply(
        &self,
        peer: &Peer,
        (api, operation): (Api, String),
        head: Parts,
        body: Body,
    ) -> Result<Reply> {
        let is_put = operation.starts_with("PutRecord");
        let (principal, body) = self
            .authenticate(peer, api, &head, body, if is_put { PUT_BYTES_MAX } else { OTHER_BYTES_MAX })
            .await?;
        let is_name = |it: &&str| {
            (1..=40).contains(&it.len())
                && it.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let region = Signature::read(&head)
            .map(|it| it.scope.region)
            .filter(is_name)
            .unwrap_or(DEFAULT_REGION)
            .to_owned();
        let encoding = Encoding::of(&head.headers);
        let arguments = match (api, encoding, operation.as_str()) {
            (Api::Sts, ..) => Arguments::of_form(&body),
            (Api::Kinesis, Encoding::Json, "PutRecords") => {
                kinesis::usual_put::read(&body).map_or_else(|| encoding.decode(&body), Ok)?
            }
            _ => encoding.decode(&body)?,
        };
        let moves_records =
            is_put || ["GetRecords", "GetShardIterator", "SubscribeToShard"].contains(&operation.as_str());
        let key_id = Signature::read(&head)
            .filter(|_| principal != Principal::ANONYMOUS)
            .map(|it| it.scope.key_id.to_owned());
        let user = User {
            store: Arc::clone(&self.store),
            principal,
            address: peer.address,
            listener: LISTENER.to_owned(),
            operation,
            only_validates: false,
        };
        let request = Request {
            user,
            links: Arc::clone(&self.config.links),
            streams: Arc::clone(&self.streams),
            head,
            region,
            key_id,
            encoding,
            arguments,
        };
        if api == Api::Kinesis {
            request.user.check_kinesis()?;
        }
        match api {
            Api::Kinesis if moves_records => kinesis::move_records(request).await,
            Api::Firehose if is_put => Ok(Reply::Value(200, firehose::put(request).await?)),
            // A client that disconnects must not leave half of a change.
            _ => {
                match self.config.host.spawn_isolated("aws request", Box::pin(administer(api, request))).await
                {
                    Ok(reply) => reply,
                    Err(_) => Kind::Unavailable.fail("The request has failed; see the log of the broker"),
                }
            }
        }
    }

    /// The body of a request that fails without it is read too, because many clients see no response before.
    async fn authenticate(
        &self,
        peer: &Peer,
        api: Api,
        head: &Parts,
        body: Body,
        bytes_max: usize,
    ) -> Result<(Principal, Bytes)> {
        let audited = |error: ApiError| {
            self.store
                .audit_log
                .iter()
                .for_each(|log| log.http_authentication_failed(LISTENER, peer.address, &error.message));
            error
        };
        let claim = match self.config.authenticator.identify(None, &[]).user {
            _ if !self.store.broker.is_ready() => Kind::Unavailable
                .fail("This node is starting or stopping, or its cluster waits for a restore"),
            Some(Visitor::Anonymous) => self.check_anonymous(peer, head).map(|()| None),
            _ => match signature::claim(&self.store, api, head) {
                Err(_) if self.config.authenticator.services_stay_open => {
                    self.check_anonymous(peer, head).map(|()| None)
                }
                claim => claim.map(Some).map_err(audited),
            },
        };
        let body = self
            .requests
            .receive(self.config.host.clock(), body, if claim.is_ok() { bytes_max } else { 0 })
            .await;
        let (claim, body) = (claim?, body?);
        Ok((
            claim.map_or(Ok(Principal::ANONYMOUS), |claim| claim.verify(head, &body)).map_err(audited)?,
            body,
        ))
    }

    fn check_anonymous(&self, peer: &Peer, head: &Parts) -> Result<()> {
        let (server, denied) = (&self.store.server, Kind::Named(403, "AccessDeniedException"));
        if !peer.address.to_canonical().is_loopback() && !server.bool("weir.aws.anonymous.remote.enable") {
            denied.fail("A cluster without authentication serves only loopback, unless weir.aws.anonymous.remote.enable=true")
        } else if web::is_from_foreign_page(head) {
            denied.fail("The AWS listener does not accept requests from web pages")
        } else if !web::has_known_host(&head.headers, &server.list("weir.aws.hosts")) {
            denied.fail("The AWS listener does not know this host name; add it to weir.aws.hosts")
        } else {
            Ok(())
        }
    }
}

async fn administer(api: Api, request: Request) -> Result<Reply> {
    // The user's last change may have passed another broker. Without a controller, the known state is the best one.
    let _ = request.user.store.catch_up().await;
    let (status, value) = match api {
        Api::Kinesis => (200, Box::pin(kinesis::serve(&request)).await?),
        Api::Firehose => (200, Box::pin(firehose::serve(&request)).await?),
        Api::Scaling => (200, Box::pin(scaling::serve(&request)).await?),
        Api::Lambda => Box::pin(lambda::serve(&request)).await?,
        Api::Msk => Box::pin(msk::serve(&request)).await?,
        Api::Sts => return caller_identity(&request),
    };
    Ok(Reply::Value(status, value))
}

/// Terraform and KPL start with this call.
fn caller_identity(request: &Request) -> Result<Reply> {
    if request.get("Action").json != "GetCallerIdentity" {
        return Err(unknown_operation("of this request; of STS, it has only GetCallerIdentity"));
    }
    let (account, name) = (request.account(), sigv4::escape(request.user.principal.name.as_str()));
    let xml = format!(
        "<GetCallerIdentityResponse><GetCallerIdentityResult><Arn>arn:aws:iam::{account}:user/{name}</Arn><UserId>{name}</UserId>\
         <Account>{account}</Account></GetCallerIdentityResult></GetCallerIdentityResponse>"
    );
    Ok(Reply::Other("text/xml", xml.into()))
}

fn xml_error(name: &str, message: &str) -> String {
    let message = message.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    format!("<ErrorResponse><Error><Code>{name}</Code><Message>{message}</Message></Error></ErrorResponse>")
}
