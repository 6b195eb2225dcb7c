//! Logs users of the web console in and out, for the console of this node or of a controller.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use host::{Host, Mutex};
use protocol::messages::EnvelopeRequest;
use replica::cluster::controller_link::{ControllerLink, ForwardError};
use replica::cluster::metadata_cache::MetadataCache;
use replica::replication::local_logs::LocalLogs;
use security::console::{self, Authenticator, Identity, LogIn, Session, SessionChange, SessionToken};
use security::{AuditLog, NodeSecurity};

/// Long enough for the election of another controller.
const STORE_WAIT: Duration = Duration::from_secs(8);
const LOCAL_SESSIONS_MAX: usize = 256;

#[derive(Debug, thiserror::Error)]
pub(crate) enum LogInError {
    /// Only the logs get this reason.
    #[error("{0}")]
    Credentials(String),
    #[error("The cluster did not accept these credentials.")]
    Rejected,
}

pub struct ConsoleUsers {
    host: Host,
    pub(crate) authenticator: Authenticator,
    metadata: Arc<MetadataCache>,
    link: Arc<ControllerLink>,
    audit_log: Option<Arc<AuditLog>>,
    /// Sessions that no controller could store, with their ids. Operators need the console most during an outage.
    local: Mutex<VecDeque<(String, Session)>>,
}

impl ConsoleUsers {
    pub fn new(logs: &LocalLogs, link: &Arc<ControllerLink>, security: &NodeSecurity) -> ConsoleUsers {
        let config = &logs.config;
        let for_clients = config.listeners.iter().filter(|it| it.name != config.inter_broker_listener);
        ConsoleUsers {
            host: logs.host.clone(),
            authenticator: Authenticator {
                clock: logs.host.clock().clone(),
                for_clients: for_clients
                    .filter_map(|listener| security.of_listener(&listener.name))
                    .collect(),
                for_brokers: security.of_listener(&config.inter_broker_listener),
                services_stay_open: config.server.bool("weir.services.anonymous.enable"),
            },
            metadata: Arc::clone(&logs.metadata),
            link: Arc::clone(link),
            audit_log: config.audit_log.clone(),
            local: Mutex::default(),
        }
    }

    pub(crate) fn identify(&self, token: Option<&SessionToken>, certificates: &[Vec<u8>]) -> Identity {
        let session = token.map(SessionToken::id).and_then(|id| {
            let local = || self.local.lock().iter().find(|(other, _)| *other == id).map(|(_, it)| it.clone());
            Session::find(&self.metadata.current().configs, &id).or_else(local)
        });
        self.authenticator.identify(token.zip(session), certificates)
    }

    pub(crate) async fn log_in(&self, request: &LogIn, address: IpAddr) -> Result<SessionToken, LogInError> {
        let opened = self.open_session(request).await.map_err(|why| why.to_string());
        if let Some(audit_log) = &self.audit_log {
            let result = opened.as_ref().map(|(_, user)| user.as_str()).map_err(String::as_str);
            audit_log.console_log_in(address, result);
        }
        opened.map(|(token, _)| token).map_err(|why| {
            logging::warn!( %address, why, "failed log-in to the console");
            LogInError::Rejected
        })
    }

    /// Returns the token and the name of the user.
    async fn open_session(&self, request: &LogIn) -> Result<(SessionToken, String), LogInError> {
        let token = SessionToken::new(&self.host);
        let session = self.authenticator.log_in(request, &token).await.map_err(LogInError::Credentials)?;
        let Err(error) = self.store(token.id(), Some(session.clone())).await else {
            return Ok((token, session.user));
        };
        logging::warn!( %error, "cannot store a console session; it is valid only on this node");
        // The controller may still store the first session. With the same token, a log-out would end only one copy.
        let token = SessionToken::new(&self.host);
        let session = self.authenticator.log_in(request, &token).await.map_err(LogInError::Credentials)?;
        let mut local = self.local.lock();
        local.push_front((token.id(), session.clone()));
        local.truncate(LOCAL_SESSIONS_MAX);
        Ok((token, session.user))
    }

    pub(crate) async fn log_out(&self, token: &SessionToken) -> Result<(), ForwardError> {
        let id = token.id();
        if self.local.lock().iter().any(|(other, _)| *other == id) {
            self.local.lock().retain(|(other, _)| *other != id);
            return Ok(());
        }
        // This broker's metadata may not have the session yet, so only the controller knows whether it exists.
        self.store(id, None).await
    }

    /// Sends a change to the active controller, and waits until this broker has seen it.
    async fn store(&self, id: String, session: Option<Session>) -> Result<(), ForwardError> {
        let change = SessionChange { id, session };
        let clock = self.host.clock();
        let deadline = clock.now() + STORE_WAIT;
        let envelope = EnvelopeRequest { request_data: console::encode(&change), ..Default::default() };
        self.link.forward(&envelope, deadline).await?;
        self.metadata
            .wait_for(clock, deadline, |it| Session::find(&it.configs, &change.id) == change.session)
            .await;
        Ok(())
    }
}
