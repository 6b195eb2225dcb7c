//! A connection through `host`, on which each request has a time-out and each error is classified.

use std::collections::VecDeque;
use std::error::Error as _;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, SinkExt};
use host::{Chunk, Host, Stream};
use hyper::Uri;
use rows::RowError;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::{DbError, Severity, SqlState};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, NoTls, Row};
use tokio_rustls::TlsConnector;

use super::types::Product;
use super::{settings, tls};
use crate::background::Background;
use crate::destination::{Context, Failure};
use crate::options::{Options, SettingError};

/// The server's own time-out comes first, because its error says more.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(1);
const BUFFER_BYTES: usize = 64 << 10;
const MESSAGE_CHARS_MAX: usize = 400;
/// The starts of the codes with which the server says that a later attempt may succeed.
const OUTAGES: [&str; 7] = ["08", "25", "40", "53", "55P03", "57", "58"];
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// Not `Debug`, because it contains the password.
pub(super) struct Server {
    pub(super) product: Product,
    host: Host,
    config: Config,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    address: String,
    password: Option<String>,
    timeout: Duration,
}

#[derive(Debug)]
pub(super) struct QueryError {
    /// Only if a row may be the cause.
    pub(super) reason: Option<String>,
    /// What the error means otherwise.
    pub(super) failure: Failure,
}

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Failure {
        error.failure
    }
}

impl From<Failure> for QueryError {
    fn from(failure: Failure) -> QueryError {
        QueryError { reason: None, failure }
    }
}

impl From<RowError> for QueryError {
    fn from(RowError(reason): RowError) -> QueryError {
        QueryError { failure: Failure::Refused(reason.clone()), reason: Some(reason) }
    }
}

pub(super) struct Connection {
    client: Client,
    pub(super) server: Arc<Server>,
    /// How long the next transactions wait for each lock.
    pub(super) lock_wait: Duration,
    /// A request has failed after `lock_wait`.
    pub(super) was_blocked: AtomicBool,
    _tasks: [Background<()>; 2],
}

impl Server {
    pub(super) fn new(url: &str, options: &mut Options, context: &Context) -> Result<Server, SettingError> {
        let rule =
            "the URL is not valid: use postgres://HOST[:PORT]/DATABASE or redshift://HOST[:PORT]/DATABASE";
        let invalid = || SettingError::Url(rule);
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let (product, default_port) = match uri.scheme_str().map(str::to_ascii_lowercase).as_deref() {
            Some("postgres" | "postgresql") => (Product::Postgres, 5432),
            Some("redshift") => (Product::Redshift, 5439),
            _ => return Err(invalid()),
        };
        let (name, path) = (uri.host().ok_or_else(invalid)?, uri.path().trim_matches('/'));
        let database = percent_encoding::percent_decode_str(path).decode_utf8().map_err(|_| invalid())?;
        // The server would shorten a long name, and connect to a database that may not be allowed.
        if database.is_empty() || database.len() > 63 || path.contains('/') || database.contains('\0') {
            return Err(invalid());
        }
        let timeout = Duration::from_millis(options.get(&settings::TIMEOUT_MS)?);
        let mut config = Config::new();
        // The library sees a stream that is already encrypted.
        config.ssl_mode(SslMode::Disable).application_name("weir");
        config.dbname(&*database).user(options.get(&settings::USER)?);
        let password = options.find(&settings::PASSWORD)?;
        if let Some(password) = &password {
            config.password(password);
        }
        let bare = name.trim_matches(['[', ']']);
        let is_loopback =
            bare.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok_and(|it| it.is_loopback());
        let tls = match tls::config(options, context, is_loopback)? {
            Some(tls) => Some((tls.into(), ServerName::try_from(bare.to_owned()).map_err(|_| invalid())?)),
            None => None,
        };
        let address = format!("{name}:{}", uri.port_u16().unwrap_or(default_port));
        Ok(Server { product, host: context.host.clone(), config, tls, address, password, timeout })
    }

    pub(super) async fn connect(self: &Arc<Self>) -> Result<Connection, Failure> {
        let connected = self.host.clock().timeout(self.timeout, Box::pin(self.handshake())).await;
        connected.unwrap_or_else(|_| Err(self.timed_out()))
    }

    async fn handshake(self: &Arc<Self>) -> Result<Connection, Failure> {
        let address = &self.address;
        let unreachable =
            |why: std::io::Error| Failure::Unavailable(format!("cannot reach {address}: {why}"));
        let stream = self.host.net().connect(address).await.map_err(unreachable)?;
        let (mut socket, other_end) = tokio::io::duplex(BUFFER_BYTES);
        let relay =
            Background::spawn(&self.host, "delivery-postgres-socket", Box::pin(relay(stream, other_end)));
        let Some((connector, name)) = &self.tls else { return self.authenticate(socket, relay).await };
        socket.write_all(&SSL_REQUEST).await.map_err(unreachable)?;
        if socket.read_u8().await.map_err(unreachable)? != b'S' {
            return Err(Failure::Refused(format!("{address} does not offer TLS: check ssl.mode")));
        }
        match connector.connect(name.clone(), socket).await {
            Ok(socket) => self.authenticate(Box::new(socket), relay).await,
            Err(why) if why.kind() == std::io::ErrorKind::InvalidData => Err(Failure::Refused(format!(
                "TLS with {address} failed ({why}): check ssl.ca.pem and ssl.mode"
            ))),
            Err(why) => Err(unreachable(why)),
        }
    }

    async fn authenticate(
        self: &Arc<Self>,
        socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        relay: Background<()>,
    ) -> Result<Connection, Failure> {
        let connected = self.config.connect_raw(socket, NoTls).await;
        let (client, driver) = connected.map_err(|error| self.classify(&error))?;
        // Each open request gets its own error.
        let driver = Background::spawn(&self.host, "delivery-postgres", Box::pin(driver.map(drop)));
        Ok(Connection {
            client,
            server: Arc::clone(self),
            lock_wait: self.timeout,
            was_blocked: false.into(),
            _tasks: [driver, relay],
        })
    }

    fn timed_out(&self) -> Failure {
        let (address, timeout_ms) = (&self.address, self.timeout.as_millis());
        Failure::Unavailable(format!("{address} did not respond within {timeout_ms} ms (request.timeout.ms)"))
    }

    fn excerpt(&self, text: &str) -> String {
        let text = self.password.as_ref().map_or_else(|| text.to_owned(), |it| text.replace(it, "[hidden]"));
        text.chars().take(MESSAGE_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
    }

    fn classify(&self, error: &tokio_postgres::Error) -> QueryError {
        let address = &self.address;
        let Some(response) = error.as_db_error() else {
            let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
            let text =
                format!("the connection to {address} failed: {}", self.excerpt(&format!("{error}{cause}")));
            let is_outage = error.is_closed() || error.source().is_some_and(|it| it.is::<std::io::Error>());
            return QueryError::from(if is_outage {
                Failure::Unavailable(text)
            } else {
                Failure::Refused(text)
            });
        };
        let code = response.code().code();
        let detail = response.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
        let message = self.excerpt(&format!("{}{detail}", response.message()));
        let text = format!("{message} (SQLSTATE {})", self.excerpt(code));
        if OUTAGES.iter().any(|start| code.starts_with(start)) {
            return Failure::Unavailable(format!("{address} is unavailable or busy: {text}")).into();
        }
        let failure = Failure::Refused(format!("{address} refused a request: {text}"));
        QueryError { reason: may_be_about_a_row(response).then_some(text), failure }
    }
}

/// Copies in both directions until the server closes the connection.
async fn relay(stream: Stream, pipe: DuplexStream) {
    let ((mut read, mut write), (mut from_client, mut to_client)) = (stream.split(), tokio::io::split(pipe));
    let receive = async {
        let mut buffer = BytesMut::with_capacity(BUFFER_BYTES);
        loop {
            read.readable().await?;
            if read.read_into(&mut buffer).await? == 0 {
                return std::io::Result::Ok(());
            }
            to_client.write_all(&buffer).await?;
            buffer.clear();
        }
    };
    let send = async {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(length @ 1..) = from_client.read(&mut buffer).await {
            let mut chunks = VecDeque::from([Chunk::Bytes(Bytes::copy_from_slice(&buffer[..length]))]);
            if write.write_chunks(&mut chunks).await.is_err() {
                break;
            }
        }
        // The server's last message may say why it has closed the connection.
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        _ = receive => {}
        () = send => {}
    }
}

/// A statement without rows does not reach damaged files, or the privileges that sequences and triggers need.
fn may_be_about_a_row(error: &DbError) -> bool {
    let is_about_the_database = match error.code().code() {
        "XX001" | "XX002" => true,
        "42501" => matches!(error.routine(), Some("aclcheck_error" | "nextval_internal")),
        _ => false,
    };
    !is_about_the_database && !matches!(error.parsed_severity(), Some(Severity::Fatal | Severity::Panic))
}

/// Null is empty.
fn fields(row: &Row) -> Vec<String> {
    (0..row.len()).map(|at| row.try_get::<_, Option<String>>(at).ok().flatten().unwrap_or_default()).collect()
}

impl Connection {
    pub(super) fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    pub(super) fn timeout_ms(&self) -> u128 {
        self.server.timeout.as_millis()
    }

    async fn request<T>(
        &self,
        request: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, QueryError> {
        match self.server.host.clock().timeout(self.server.timeout + TIMEOUT_MARGIN, Box::pin(request)).await
        {
            Ok(result) => result.map_err(|error| {
                self.was_blocked
                    .store(error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE), Ordering::Relaxed);
                self.server.classify(&error)
            }),
            Err(_) => Err(QueryError::from(self.server.timed_out())),
        }
    }

    /// All settings end with the transaction, so that a pool may share the session.
    pub(super) async fn begin(&self) -> Result<(), QueryError> {
        let timeout_ms = self.timeout_ms();
        let lock_wait_ms = self.lock_wait.as_millis();
        self.run(&match self.server.product {
            Product::Redshift => format!("SET statement_timeout TO {timeout_ms}; BEGIN"),
            // A deferred constraint would fail the commit, where no row can be singled out.
            Product::Postgres => format!(
                "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = {timeout_ms}; \
                 SET LOCAL idle_in_transaction_session_timeout = {timeout_ms}; SET LOCAL extra_float_digits = 3; \
                 SET LOCAL lock_timeout = {lock_wait_ms}; SET LOCAL jit = off; SET CONSTRAINTS ALL IMMEDIATE; \
                 SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'"
            ),
        })
        .await
    }

    pub(super) async fn run(&self, statements: &str) -> Result<(), QueryError> {
        self.request(self.client.batch_execute(statements)).await
    }

    /// The statement must return only columns of type `text` or `varchar`.
    pub(super) async fn query(
        &self,
        statement: &str,
        texts: &[&str],
    ) -> Result<Vec<Vec<String>>, QueryError> {
        let parameters: Vec<_> = texts.iter().map(|text| (text as &(dyn ToSql + Sync), Type::TEXT)).collect();
        let rows = self.request(self.client.query_typed(statement, &parameters)).await?;
        Ok(rows.iter().map(fields).collect())
    }

    /// Like `query`, with arrays of texts as the parameters.
    pub(super) async fn query_arrays<T: ToSql + Sync>(
        &self,
        statement: &str,
        columns: &[Vec<Option<T>>],
    ) -> Result<Vec<Vec<String>>, QueryError> {
        let parameters: Vec<_> =
            columns.iter().map(|it| (it as &(dyn ToSql + Sync), Type::TEXT_ARRAY)).collect();
        Ok(self.request(self.client.query_typed(statement, &parameters)).await?.iter().map(fields).collect())
    }

    pub(super) async fn copy(&self, statement: &str, lines: Bytes) -> Result<(), QueryError> {
        // No row is the cause of an error at the start, after which the library closes the connection.
        let sink = self.request(self.client.copy_in::<_, Bytes>(statement)).await.map_err(Failure::from)?;
        self.request(async {
            let mut sink = pin!(sink);
            sink.send(lines).await?;
            sink.finish().await.map(drop)
        })
        .await
    }
}
