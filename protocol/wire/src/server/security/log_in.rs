//! The SASL state machine of a connection: authentication, and re-authentication before the session expires (KIP-368).
//!
//! ```text
//!   Begun ─ SaslHandshake ─► Exchanging ─ SaslAuthenticate ... ─► Known ─ SaslHandshake ─► Exchanging ─► Known, the same one
//!     '─ ApiVersions           '─ whole frames after SaslHandshake 0     '─ everything else, until it has expired
//! ```
//! **Invariant:** requests other than ApiVersions are dispatched only in the state `Known`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Instant};
use protocol::access::Principal;
use protocol::header::{RequestHeader, RequestPrefix};
use protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use protocol::schema::Field;
use protocol::scram::ScramMechanism;
use protocol::value::{self, Value};
use protocol::{ApiKey, Decoder, Encoder, ErrorCode, Message, Request, Str};

use super::scram::Challenged;
use super::token_keys::TokenKeys;
use super::tokens::{self, TokenRules};
use super::{Credentials, iam, plain, scram};
use crate::BoxFuture;
use crate::reply::{Addressed, Body, Encoded, framed, start_frame};
use crate::server::security::handshake_error::HandshakeError;

/// The number of random 64-bit words in a SCRAM nonce.
const NONCE_WORDS: usize = 3;
/// Longer lifetimes are treated as unlimited, because clients store them as 64-bit nanoseconds.
const SESSION_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// The supported SASL mechanisms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mechanism {
    Plain,
    Scram(ScramMechanism),
    OAuthBearer,
    AwsMskIam,
}

impl Mechanism {
    pub(super) const ALL: [Mechanism; 5] = [
        Mechanism::Plain,
        Mechanism::Scram(ScramMechanism::Sha256),
        Mechanism::Scram(ScramMechanism::Sha512),
        Mechanism::OAuthBearer,
        Mechanism::AwsMskIam,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(mechanism) => mechanism.name(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
            Mechanism::AwsMskIam => crate::security::iam::IAM_MECHANISM,
        }
    }
}

/// The SASL configuration of a listener.
pub(super) struct Sasl {
    /// Each with its session lifetime (`connections.max.reauth.ms`), or None if that is unlimited.
    pub(super) mechanisms: Vec<(Mechanism, Option<Duration>)>,
    pub(super) users: plain::Users,
    pub(super) token_rules: TokenRules,
    pub(super) token_keys: TokenKeys,
    pub(super) credentials: Arc<dyn Credentials>,
    /// `connection.failed.authentication.delay.ms`, which slows down password guessing.
    pub(super) failure_delay: Duration,
    /// `sasl.server.max.receive.size`
    pub(super) receive_bytes_max: usize,
}

impl Sasl {
    /// Unlike a JWT, the token of AWS's signers has no dot.
    fn check_token(&self, host: &Host, message: &[u8]) -> Result<Proof, Refusal> {
        let has_iam = self.mechanisms.iter().any(|(mechanism, _)| *mechanism == Mechanism::AwsMskIam);
        match str::from_utf8(message)
            .ok()
            .and_then(tokens::token_in)
            .filter(|it| has_iam && !it.contains('.'))
        {
            Some(token) => iam::check_token(&*self.credentials, host.clock().wall_ms(), token),
            None => tokens::check(&self.token_rules, &self.token_keys, host.clock().latest_ms(), message),
        }
    }
}

/// An authenticated principal and the expiry of its credential.
#[derive(Debug)]
pub(super) struct Proof {
    pub(super) principal: Principal,
    pub(super) expires_ms: Option<i64>,
    /// Whether the credential is a delegation token.
    pub(super) is_by_token: bool,
}

/// The reason for a failed authentication.
#[derive(Debug)]
pub(super) struct Refusal {
    /// The message for the client. None selects the generic message for invalid credentials.
    pub(super) client_message: Option<&'static str>,
    /// The reason for the log.
    pub(super) why: String,
}

impl Refusal {
    pub(super) fn because(why: String) -> Refusal {
        Refusal { client_message: None, why }
    }

    pub(super) fn malformed(mechanism: &str) -> Refusal {
        Refusal::because(format!("malformed {mechanism} message"))
    }

    pub(super) fn wrong(user: &str) -> Refusal {
        Refusal::because(format!("wrong password or unknown user {user:?}"))
    }

    pub(super) fn with_client_message(user: &str, client_message: &'static str) -> Refusal {
        Refusal { client_message: Some(client_message), ..Refusal::wrong(user) }
    }

    pub(super) fn another_id(user: &str) -> Refusal {
        let client_message =
            "Authentication failed: Client requested an authorization id that is different from username";
        Refusal {
            client_message: Some(client_message),
            why: format!("{user:?} requested a different authorization id"),
        }
    }
}

enum Step {
    Begun,
    /// `is_framed`: tokens arrive in SaslAuthenticate requests, which is the case from SaslHandshake version 1.
    Exchanging {
        mechanism: Mechanism,
        exchange: Exchange,
        is_framed: bool,
    },
    Known,
}

enum Exchange {
    /// The first message is awaited.
    New,
    Scram(Box<Challenged>),
    /// The token was rejected, and the client must acknowledge the error.
    Refused(Refusal),
}

/// The state of a mechanism after a message.
enum Turn {
    Continue { exchange: Exchange, response: Vec<u8> },
    Done { proof: Proof, response: Vec<u8> },
}

/// The SASL state of one connection.
pub(in crate::server) struct LogIn {
    sasl: Arc<Sasl>,
    step: Step,
    /// The principal and mechanism of the first authentication. Re-authentication does not change them.
    known: Option<(Arc<Principal>, Mechanism)>,
    ends: Option<Instant>,
    is_by_token: bool,
}

/// The action to take for a frame.
pub(in crate::server) enum Gate {
    /// Dispatch it as a normal request.
    Open,
    /// The response to a frame that was part of the authentication.
    Respond(ApiKey, i16, Encoded),
    /// Close the connection, after sending the response if there is one.
    Refuse { response: Option<(ApiKey, i16, Encoded)>, delay: Duration, why: String },
}

impl LogIn {
    pub(super) fn new(sasl: Arc<Sasl>) -> LogIn {
        LogIn { sasl, step: Step::Begun, known: None, ends: None, is_by_token: false }
    }

    /// None until the client has authenticated.
    pub(in crate::server) fn principal(&self) -> Option<&Arc<Principal>> {
        self.known.as_ref().map(|(principal, _)| principal)
    }

    /// Whether the last frame completed an authentication.
    pub(in crate::server) fn is_done(&self) -> bool {
        matches!(self.step, Step::Known)
    }

    pub(in crate::server) fn is_by_token(&self) -> bool {
        self.is_by_token
    }

    /// The frame size limit for unauthenticated clients. None after authentication.
    pub(in crate::server) fn frame_bytes_max(&self) -> Option<usize> {
        self.known.is_none().then_some(self.sasl.receive_bytes_max)
    }

    /// If the frame contains a signed token, returns a future that waits for its key. The identity provider may have
    /// used a new key that must be fetched first.
    pub(in crate::server) fn key_to_wait_for(
        &self,
        host: &Host,
        frame: &Bytes,
    ) -> Option<BoxFuture<'static, ()>> {
        let Step::Exchanging { mechanism: Mechanism::OAuthBearer, exchange: Exchange::New, is_framed } =
            self.step
        else {
            return None;
        };
        let sasl = &self.sasl;
        // Such a listener has no identity provider.
        if sasl.token_rules.takes_unsigned {
            return None;
        }
        let message = if is_framed {
            let prefix = RequestPrefix::peek(frame).ok()?;
            let is_token = prefix.key == ApiKey::SaslAuthenticate.code();
            let (request, _) =
                is_token.then(|| read::<SaslAuthenticateRequest>(frame, prefix.version).ok())??;
            request.auth_bytes
        } else {
            frame.clone()
        };
        let key_id = tokens::key_id(&message)?;
        Some(Box::pin(sasl.token_keys.clone().wait_for(host.clock().clone(), key_id)))
    }

    /// Processes a frame before it is dispatched.
    pub(in crate::server) fn take(&mut self, host: &Host, frame: &Bytes) -> Gate {
        if let Step::Exchanging { is_framed: false, .. } = self.step {
            return self.take_bare_token(host, frame);
        }
        // The dispatcher rejects a frame that is too short, with a specific message.
        let Ok(prefix) = RequestPrefix::peek(frame) else { return Gate::Open };
        let key = ApiKey::from_code(prefix.key);
        let name = key.map_or("an unknown request", ApiKey::name);
        match (&self.step, key) {
            (Step::Known, Some(ApiKey::SaslHandshake)) if self.ends.is_some() => {
                self.take_handshake(frame, prefix.version)
            }
            (Step::Known, _) if self.ends.is_some_and(|ends| host.clock().now() >= ends) => {
                self.refuse(format!("received {name} after the SASL session expired"))
            }
            (Step::Known, _) => Gate::Open,
            (Step::Begun, Some(ApiKey::ApiVersions)) => Gate::Open,
            (Step::Begun, Some(ApiKey::SaslHandshake)) => self.take_handshake(frame, prefix.version),
            (Step::Exchanging { .. }, Some(ApiKey::SaslAuthenticate)) => {
                self.take_token(host, frame, prefix.version)
            }
            (Step::Begun, _) => {
                self.refuse(format!("received {name} before authentication; check that the client uses SASL"))
            }
            (Step::Exchanging { .. }, _) => Gate::Refuse {
                response: key.and_then(|key| illegal_state(key, &prefix)),
                delay: self.sasl.failure_delay,
                why: format!("received {name} during the SASL exchange"),
            },
        }
    }

    /// Closes the connection without a response, as Kafka does.
    fn refuse(&self, why: String) -> Gate {
        Gate::Refuse { response: None, delay: Duration::ZERO, why }
    }

    fn take_handshake(&mut self, frame: &Bytes, version: i16) -> Gate {
        let (request, to) = match read::<SaslHandshakeRequest>(frame, version) {
            Ok(read) => read,
            Err(why) => return self.refuse(why.to_string()),
        };
        let offered = &self.sasl.mechanisms;
        let mechanisms = offered.iter().map(|(mechanism, _)| Str::from_static(mechanism.name())).collect();
        let found = offered.iter().map(|(mechanism, _)| *mechanism).find(|m| request.mechanism == *m.name());
        let is_other = |mechanism| self.known.as_ref().is_some_and(|(_, before)| *before != mechanism);
        let error = if found.is_some() { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
        let response = to.of(&SaslHandshakeResponse { error_code: error.code(), mechanisms });
        match found {
            Some(mechanism) if is_other(mechanism) => self.refuse(format!(
                "the client tried to re-authenticate with a different mechanism, {}",
                mechanism.name()
            )),
            Some(mechanism) => {
                self.step = Step::Exchanging { mechanism, exchange: Exchange::New, is_framed: version > 0 };
                Gate::Respond(ApiKey::SaslHandshake, version, response)
            }
            None => {
                let why = format!("the mechanism {:?} is not in sasl.enabled.mechanisms", request.mechanism);
                let response = Some((ApiKey::SaslHandshake, version, response));
                Gate::Refuse { response, delay: self.sasl.failure_delay, why }
            }
        }
    }

    fn take_token(&mut self, host: &Host, frame: &Bytes, version: i16) -> Gate {
        let (request, to) = match read::<SaslAuthenticateRequest>(frame, version) {
            Ok(read) => read,
            Err(why) => return self.refuse(why.to_string()),
        };
        let (body, refusal) = match self.exchange(host, &request.auth_bytes) {
            Ok((auth_bytes, lifetime)) => {
                let lifetime_ms = lifetime.map_or(0, |lifetime| lifetime.as_millis());
                let session_lifetime_ms = i64::try_from(lifetime_ms).unwrap_or(i64::MAX);
                (SaslAuthenticateResponse { auth_bytes, session_lifetime_ms, ..Default::default() }, None)
            }
            Err((mechanism, refusal)) => {
                let general = || {
                    let again = if self.known.is_some() { "re-authentication" } else { "authentication" };
                    format!(
                        "Authentication failed during {again} due to invalid credentials with SASL mechanism {}",
                        mechanism.name()
                    )
                };
                let error_message =
                    Some(refusal.client_message.map_or_else(|| Str::from(general()), Str::from_static));
                let error_code = ErrorCode::SaslAuthenticationFailed.code();
                (
                    SaslAuthenticateResponse { error_code, error_message, ..Default::default() },
                    Some((mechanism, refusal)),
                )
            }
        };
        let response = to.of(&body);
        match refusal {
            None => Gate::Respond(ApiKey::SaslAuthenticate, version, response),
            Some((mechanism, refusal)) => Gate::Refuse {
                response: Some((ApiKey::SaslAuthenticate, version, response)),
                delay: self.sasl.failure_delay,
                why: format!("{} authentication failed: {}", mechanism.name(), refusal.why),
            },
        }
    }

    /// After SaslHandshake 0, tokens and their responses are bare frames, which cannot carry an error.
    fn take_bare_token(&mut self, host: &Host, frame: &Bytes) -> Gate {
        match self.exchange(host, frame) {
            Ok((token, _)) => {
                let mut frame = start_frame();
                frame.raw(&token);
                Gate::Respond(ApiKey::SaslAuthenticate, 0, framed(frame))
            }
            Err((mechanism, refusal)) => {
                let why = format!("{} authentication failed: {}", mechanism.name(), refusal.why);
                Gate::Refuse { response: None, delay: self.sasl.failure_delay, why }
            }
        }
    }

    /// Processes one message of the mechanism. Returns the response and, on completion, the session lifetime.
    fn exchange(
        &mut self,
        host: &Host,
        message: &[u8],
    ) -> Result<(Bytes, Option<Duration>), (Mechanism, Refusal)> {
        let Step::Exchanging { mechanism, exchange, is_framed } =
            std::mem::replace(&mut self.step, Step::Begun)
        else {
            unreachable!("only an exchange takes tokens");
        };
        let turn = self.turn(host, mechanism, exchange, message).map_err(|refusal| (mechanism, refusal))?;
        let (proof, response) = match turn {
            Turn::Continue { exchange, response } => {
                self.step = Step::Exchanging { mechanism, exchange, is_framed };
                return Ok((response.into(), None));
            }
            Turn::Done { proof, response } => (proof, response),
        };
        if !proof.principal.is_of_client() {
            // Earlier releases made delegation tokens for owners of any type.
            let why = format!("the principal {} is reserved for nodes", proof.principal);
            return Err((mechanism, Refusal::because(why)));
        }
        if let Some((principal, _)) = &self.known
            && **principal != proof.principal
        {
            let why = format!("{principal} tried to re-authenticate as {}", proof.principal);
            return Err((mechanism, Refusal::because(why)));
        }
        let clock = host.clock();
        // Clients take a lifetime of 0 for no limit.
        let of_proof = proof
            .expires_ms
            .map(|ms| Duration::from_millis(ms.saturating_sub(clock.latest_ms()).max(1) as u64));
        let of_listener =
            self.sasl.mechanisms.iter().find(|(one, _)| *one == mechanism).and_then(|(_, longest)| *longest);
        let lifetime = [of_proof, of_listener].into_iter().flatten().min().filter(|time| *time < SESSION_MAX);
        self.ends = lifetime.map(|lifetime| clock.now() + lifetime);
        self.is_by_token = proof.is_by_token;
        let principal = self.known.take().map_or_else(|| Arc::new(proof.principal), |(same, _)| same);
        self.known = Some((principal, mechanism));
        self.step = Step::Known;
        Ok((response.into(), lifetime))
    }

    fn turn(
        &self,
        host: &Host,
        mechanism: Mechanism,
        exchange: Exchange,
        message: &[u8],
    ) -> Result<Turn, Refusal> {
        let sasl = &self.sasl;
        match (mechanism, exchange) {
            // The client acknowledges the error. Authentication fails regardless of the content.
            (_, Exchange::Refused(refusal)) => Err(refusal),
            (_, Exchange::Scram(challenged)) => {
                let (proof, response) = challenged.check(message)?;
                Ok(Turn::Done { proof, response })
            }
            (Mechanism::Plain, Exchange::New) => {
                let proof = plain::check(&sasl.users, message)?;
                Ok(Turn::Done { proof, response: Vec::new() })
            }
            (Mechanism::Scram(mechanism), Exchange::New) => {
                let nonce: String =
                    (0..NONCE_WORDS).map(|_| format!("{:016x}", host.entropy().u64())).collect();
                let (challenged, response) =
                    scram::challenge(mechanism, &*sasl.credentials, message, &nonce)?;
                Ok(Turn::Continue { exchange: Exchange::Scram(Box::new(challenged)), response })
            }
            (Mechanism::AwsMskIam, Exchange::New) => {
                let proof = iam::check_message(&*sasl.credentials, host.clock().wall_ms(), message)?;
                Ok(Turn::Done { proof, response: iam::response(host.entropy().u64()) })
            }
            (Mechanism::OAuthBearer, Exchange::New) => match sasl.check_token(host, message) {
                Ok(proof) => Ok(Turn::Done { proof, response: Vec::new() }),
                Err(refusal) => {
                    let response = tokens::INVALID_TOKEN.to_vec();
                    Ok(Turn::Continue { exchange: Exchange::Refused(refusal), response })
                }
            },
        }
    }
}

/// Kafka's response to an unexpected request during authentication. None if the response has no top-level error code.
fn illegal_state(key: ApiKey, request: &RequestPrefix) -> Option<(ApiKey, i16, Encoded)> {
    let (version, correlation_id) = (request.version, request.correlation_id);
    let is_error = |field: &Field| field.name == "ErrorCode" && field.versions.contains(version);
    let response = value::of_key(key, "response").filter(|_| key.known_versions().contains(&version))?;
    let fields = &response.root().fields;
    fields.iter().find(|field| is_error(field))?;
    let error_code = ErrorCode::IllegalSaslState.code();
    let value = |field| {
        if is_error(field) { Value::Int(error_code.into()) } else { value::default_of(response, field) }
    };
    let response_value =
        Value::Struct(fields.iter().map(|field| (field.name.as_str(), value(field))).collect());
    let mut body = Encoder::new();
    value::encode(response, &response_value, &mut body, version).ok()?;
    Some((key, version, Addressed { key, version, correlation_id }.body(Body::from(body))))
}

/// The API key, version and correlation id for a response.
struct To(Addressed);

impl To {
    fn of<T: Message>(&self, response: &T) -> Encoded {
        self.0.message(response).expect("every version carries what is filled in")
    }
}

/// Decodes an authentication request and checks its version.
fn read<R: Request>(frame: &Bytes, version: i16) -> Result<(R, To), HandshakeError> {
    let key = R::KEY;
    if !key.stable_versions().contains(&version) {
        return Err(HandshakeError::Version { key, version });
    }
    let mut input = Decoder::for_request(frame.clone());
    let header = RequestHeader::decode(&mut input, key, version);
    let read = header.and_then(|header| Ok((header, R::decode(&mut input, version)?)));
    let (header, request) = read.map_err(|error| HandshakeError::Request { key, error })?;
    Ok((request, To(Addressed { key, version, correlation_id: header.correlation_id })))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use host::sim::World;
    use protocol::Encoder;
    use protocol::config::SecurityProtocol;

    use super::*;
    use crate::{ListenerSecurity, NoCredentials};

    const MODULE: &str = "org.apache.kafka.common.security";

    fn listener() -> ListenerSecurity {
        let jaas = format!("{MODULE}.plain.PlainLoginModule required user_alice=\"secret\";");
        let validator = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
        let settings = [
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"),
            ("plain.sasl.jaas.config", &jaas),
            ("oauthbearer.sasl.server.callback.handler.class", validator),
        ];
        let settings: BTreeMap<String, String> =
            settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let (protocol, users) = (SecurityProtocol::SaslPlaintext, Arc::new(NoCredentials));
        ListenerSecurity::of(&settings, protocol, users, &TokenKeys::default()).expect("they can be used")
    }

    fn frame<R: Request>(version: i16, request: &R) -> Bytes {
        let mut out = Encoder::new();
        let header = RequestHeader { key: R::KEY, version, correlation_id: 1, client_id: None };
        header.encode(&mut out).expect("encoded");
        request.encode(&mut out, version).expect("encoded");
        out.into_bytes().expect("in memory")
    }

    /// Every variant of the text with one byte changed or removed, and every prefix.
    fn spoiled(text: &[u8]) -> impl Iterator<Item = Vec<u8>> + '_ {
        (0..text.len()).flat_map(move |at| {
            let with = |byte: u8| [&text[..at], &[byte], &text[at + 1..]].concat();
            let changed = [0, 1, b',', b'=', b'A', 0x7f, 0x80, 0xff].map(with);
            changed.into_iter().chain([text[..at].to_vec(), [&text[..at], &text[at + 1..]].concat()])
        })
    }

    #[test]
    fn any_unauthenticated_input_gets_a_response_or_is_rejected() {
        let (world, listener) = (World::new(1), listener());
        let host = world.host();
        // "alg" is none: {"alg":"none"} . {"sub":"alice","exp":99999999999}
        let token =
            b"n,,\x01auth=Bearer eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbGljZSIsImV4cCI6OTk5OTk5OTk5OTl9.\x01\x01";
        let mut let_in = 0;
        for (mechanism, first, second) in [
            ("PLAIN", &b"\0alice\0secret"[..], &b""[..]),
            ("SCRAM-SHA-256", b"n,a=alice,n=alice,r=abcdef", b"c=biws,r=abcdef,p=AAAA"),
            ("SCRAM-SHA-512", b"n,,n=alice,r=abcdef,tokenauth=true", b"c=biws,r=abcdef,p=AAAA"),
            ("OAUTHBEARER", token, b"\x01"),
        ] {
            for version in [0, 1] {
                let handshake = frame(version, &SaslHandshakeRequest { mechanism: mechanism.into() });
                let wrap = |text: &[u8]| match version {
                    0 => Bytes::copy_from_slice(text),
                    _ => {
                        let auth_bytes = Bytes::copy_from_slice(text);
                        frame(2, &SaslAuthenticateRequest { auth_bytes })
                    }
                };
                let firsts = spoiled(first).map(|spoiled| [wrap(&spoiled), wrap(second)]);
                let seconds = spoiled(second).map(|spoiled| [wrap(first), wrap(&spoiled)]);
                let whole = wrap(first);
                let frames = spoiled(&whole).map(|spoiled| [Bytes::from(spoiled), wrap(second)]);
                for messages in firsts.chain(seconds).chain(frames) {
                    let mut log_in = listener.log_in().expect("it wants one");
                    assert!(matches!(log_in.take(&host, &handshake), Gate::Respond(..)));
                    for message in messages {
                        match log_in.take(&host, &message) {
                            Gate::Respond(..) => {}
                            Gate::Refuse { .. } => break,
                            // A frame that is too short for a request is rejected with its own message.
                            Gate::Open => {
                                assert!(log_in.principal().is_some() || message.len() < 8, "{mechanism}");
                                break;
                            }
                        }
                    }
                    let_in += usize::from(log_in.principal().is_some());
                }
            }
        }
        assert!(let_in > 0, "a changed correlation id is none of the log-in's business");
    }
}
