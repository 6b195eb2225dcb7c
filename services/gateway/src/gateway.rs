//! The broker that authenticates visitors and receives all requests that any broker can handle.
//!
//! It is the broker of this process. A controller uses the broker that responds first, until that one fails.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use host::Mutex;
use protocol::messages::EnvelopeRequest;
use security::console::{self, Call, Identity, SessionToken};
use serde::de::DeserializeOwned;
use wire::Principal;
use wire::client::{Node, Target};

use crate::links::{Links, envelope};
use crate::{GatewayError, ImageSource};

/// Filters in `WEIR_LOG` name this target.
const LOG_TARGET: &str = "console::cluster::gateway";
/// How long a new session may take to reach the metadata of all brokers.
const NEW_SESSION_MS: u64 = 3000;
const NEW_SESSION_POLL: Duration = Duration::from_millis(50);
/// A log-in may wait for the provider's keys and for a controller.
const LOG_IN_WAIT: Duration = Duration::from_secs(30);
const NO_BROKER: &str = "No broker is available. If brokers are running, set `inter.broker.listener.name` and the \
                         security settings of that listener on this controller.";

pub struct Gateway {
    links: Arc<Links>,
    image: ImageSource,
    wait: Duration,
    current: Mutex<Option<Node>>,
}

/// What a broker knows about the sender of a request.
pub struct Visitor {
    pub identity: Identity,
    /// The address of that broker.
    pub broker: String,
}

impl Gateway {
    /// `wait` limits how long a call waits for a broker that hangs.
    pub fn new(links: Arc<Links>, image: ImageSource, wait: Duration) -> Gateway {
        Gateway { links, image, wait, current: Mutex::default() }
    }

    /// Finds the user of a session or of a chain of client certificates.
    pub async fn identify(
        &self,
        address: IpAddr,
        session: Option<SessionToken>,
        certificates: Vec<Vec<u8>>,
    ) -> Result<Visitor, GatewayError> {
        let issued_ms = session.as_ref().and_then(SessionToken::issued_ms);
        let call = Call::Identify { session, certificates };
        let envelope = envelope(Principal::ANONYMOUS, address, &call)?;
        let clock = self.links.host.clock();
        loop {
            let visitor = self.identify_at_any(&envelope).await?;
            let is_new =
                issued_ms.is_some_and(|issued_ms| issued_ms.abs_diff(clock.wall_ms()) < NEW_SESSION_MS);
            if visitor.identity.user.is_some() || !is_new {
                return Ok(visitor);
            }
            clock.sleep(NEW_SESSION_POLL).await;
        }
    }

    /// Sends a log-in or log-out on its own connection, because its wait would delay all responses after it.
    pub async fn call<T: DeserializeOwned>(
        &self,
        address: IpAddr,
        visitor: &Visitor,
        call: &Call,
    ) -> Result<T, GatewayError> {
        if matches!(call, Call::LogIn(_)) && !self.links.is_confidential(&visitor.broker) {
            return Err(GatewayError::Denied(
                "This controller reaches the brokers without TLS. Log in on a broker.".to_owned(),
            ));
        }
        let envelope = envelope(Principal::ANONYMOUS, address, call)?;
        send(&self.node(&visitor.broker, LOG_IN_WAIT), &envelope).await
    }

    async fn identify_at_any(&self, envelope: &EnvelopeRequest) -> Result<Visitor, GatewayError> {
        let current = || self.current.lock();
        let addresses = self.links.bootstrap_addresses(&(self.image)());
        let known = current().clone().filter(|node| addresses.iter().any(|address| address == node.name()));
        if let Some(node) = known
            && let Ok((visitor, _)) = identify_at(node, envelope).await
        {
            return Ok(visitor);
        }
        let attempts: Vec<_> =
            addresses.iter().map(|it| Box::pin(identify_at(self.node(it, self.wait), envelope))).collect();
        if attempts.is_empty() {
            return Err(GatewayError::Unavailable(NO_BROKER));
        }
        let ((visitor, node), _) = select_ok(attempts).await?;
        *current() = Some(node);
        Ok(visitor)
    }

    fn node(&self, address: &str, wait: Duration) -> Node {
        Node::new(&self.links.host, Target::address(address), self.links.options(None, wait))
    }
}

async fn identify_at(node: Node, envelope: &EnvelopeRequest) -> Result<(Visitor, Node), GatewayError> {
    let identity = send(&node, envelope).await?;
    Ok((Visitor { identity, broker: node.name().to_owned() }, node))
}

async fn send<T: DeserializeOwned>(node: &Node, envelope: &EnvelopeRequest) -> Result<T, GatewayError> {
    let response = async { node.session().await?.call_unadvertised(0, envelope).await }.await;
    // The visitor is not authenticated, so only the log gets addresses and reasons.
    let response = response.inspect_err(
        |error| tracing::debug!(target: LOG_TARGET, %error, "the console cannot reach a broker"),
    );
    let result: Option<Result<T, String>> = response.ok().and_then(|it| console::decode(&it.response_data?));
    let unavailable =
        "No broker responds to this node. It may still be starting or waiting for the controllers.";
    result.ok_or(GatewayError::Unavailable(unavailable))?.map_err(GatewayError::Denied)
}
