//! Single sign-on with OpenID Connect: the authorization code flow with PKCE (RFC 7636).
//!
//! The console only obtains the token. A broker verifies it as it does for SASL/OAUTHBEARER. A cookie holds the state
//! between the two steps, so they can reach different nodes.

use aws_lc_rs::digest;
use axum::http::request::Builder;
use axum::http::{Request, header};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use security::console::Secret;
use serde_json::Value;

use crate::cluster::gateway::Visitor;
use crate::http::cookies::Cookie;
use crate::http::incoming::Incoming;
use crate::http::response;
use crate::problem::{Outcome, Problem};
use crate::url::{self, Url, encoded};

pub(crate) const BEGIN: &str = "/login/oidc";
pub(crate) const CALLBACK: &str = "/login/oidc/callback";
/// A longer return path would not fit into the cookie.
const NEXT_BYTES_MAX: usize = 1000;

pub(super) fn is_offered(request: &Incoming, visitor: &Visitor) -> bool {
    visitor.identity.accepts_tokens && setting(request, "client.id").is_some()
}

/// Sends the browser to the provider.
pub(super) async fn begin(request: &Incoming, visitor: &Visitor, next: &str) -> Outcome {
    let random = || format!("{:032x}", request.console.host.entropy().u128());
    let (state, verifier) = (random(), random() + &random());
    let endpoint = super::in_lane(request, endpoint(request, visitor, "authorization_endpoint")).await?;
    let url = Url::new(endpoint)
        .with("response_type", "code")
        .with("client_id", setting(request, "client.id").unwrap_or_default())
        .with("scope", setting(request, "scope").unwrap_or_default())
        .with("redirect_uri", redirect_uri(request))
        .with("state", &state)
        .with("code_challenge", URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, verifier.as_bytes())))
        .with("code_challenge_method", "S256");
    let cookie = format!("{state}.{verifier}.{}", if next.len() > NEXT_BYTES_MAX { "" } else { next });
    Ok(request.with_cookie(response::redirect(&url.to_string()), Cookie::SignOn, &cookie))
}

/// Handles the browser's return from the provider.
pub(super) async fn finish(request: &Incoming, visitor: &Visitor) -> Outcome {
    let cookie = request.cookie(Cookie::SignOn).unwrap_or_default();
    let parameter = |name| url::value(&request.query, name);
    let (verifier, next) = match cookie.splitn(3, '.').collect::<Vec<_>>()[..] {
        [state, verifier, next] if security::is_same_secret(parameter("state"), state) => (verifier, next),
        _ => {
            return Err(Problem::denied(
                "This sign-on has expired or did not start in this browser. Try again.",
            ));
        }
    };
    if parameter("code").is_empty() {
        return Err(Problem::denied(format!(
            "The identity provider refused the sign-on: {}",
            parameter("error")
        )));
    }
    let token = redeem(request, visitor, parameter("code"), verifier);
    let response = super::open_session(request, visitor, token, next).await?;
    Ok(request.without_cookie(response, Cookie::SignOn))
}

/// Exchanges the authorization code for a token.
async fn redeem(
    request: &Incoming,
    visitor: &Visitor,
    code: &str,
    verifier: &str,
) -> Result<Secret, Problem> {
    let client_id = setting(request, "client.id").unwrap_or_default();
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("grant_type", "authorization_code")
        .append_pair("code", code)
        .append_pair("code_verifier", verifier)
        .append_pair("client_id", &client_id)
        .append_pair("redirect_uri", &redirect_uri(request))
        .finish();
    let mut post = Request::post(endpoint(request, visitor, "token_endpoint").await?)
        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    if let Some(secret) = setting(request, "client.secret") {
        let credentials = STANDARD.encode(format!("{}:{}", encoded(&client_id), encoded(&secret)));
        post = post.header(header::AUTHORIZATION, format!("Basic {credentials}"));
    }
    let tokens = call(request, post, form).await.map_err(failed)?;
    // Kafka clients send the access token. Where that is opaque, they send the ID token.
    let mut candidates = ["access_token", "id_token"].into_iter().filter_map(|name| tokens[name].as_str());
    let signed = candidates.find(|token| token.split('.').count() == 3);
    Ok(Secret::Token(signed.ok_or_else(|| failed("it returned no signed token".to_owned()))?.to_owned()))
}

/// Looks up a URL in the provider's discovery document.
async fn endpoint(request: &Incoming, visitor: &Visitor, name: &str) -> Result<String, Problem> {
    let issuer = setting(request, "issuer.url").or_else(|| visitor.identity.token_issuer.clone());
    let issuer = issuer.filter(|_| is_offered(request, visitor));
    let issuer = issuer.ok_or_else(|| Problem::not_found("Single sign-on is not configured."))?;
    let get = Request::get(format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')));
    let document = call(request, get, String::new()).await.map_err(failed)?;
    let is_as_secure = |url: &&str| url.starts_with("https://") || issuer.starts_with("http://");
    let url = document[name].as_str().filter(is_as_secure).map(str::to_owned);
    url.ok_or_else(|| failed(format!("its discovery document has no {name} with HTTPS")))
}

async fn call(request: &Incoming, outgoing: Builder, body: String) -> Result<Value, String> {
    const JAAS: &str = "oauthbearer.sasl.jaas.config";
    let outgoing = outgoing.header(header::ACCEPT, "application/json").body(body.into());
    let outgoing = outgoing.map_err(|error| format!("invalid URL: {error}"))?;
    let url = outgoing.uri().to_string();
    // The same truststore as for the provider's signing keys.
    let jaas = request.console.config.properties.iter().filter(|(name, _)| name.ends_with(JAAS));
    let settings = jaas.map(|(_, options)| (JAAS.to_owned(), options.clone())).collect();
    let trust = wire::provider_access(&settings, &url).map_err(|error| error.to_string())?;
    let (status, body) = (request.console.http_client)(outgoing, trust).await?;
    let json: Value = serde_json::from_slice(&body).unwrap_or_default();
    if status.is_success() { Ok(json) } else { Err(format!("{url} returned {status}: {}", json["error"])) }
}

fn failed(why: String) -> Problem {
    tracing::warn!(why, "a request to the identity provider failed; check weir.console.oidc.*");
    Problem::unavailable("A request to the identity provider failed. The node's log has the reason.")
}

fn redirect_uri(request: &Incoming) -> String {
    format!("{}{}", request.source.origin(), request.url(CALLBACK))
}

fn setting(request: &Incoming, name: &str) -> Option<String> {
    let value = request.console.config.server.opt_string(&format!("weir.console.oidc.{name}"));
    value.filter(|value| !value.is_empty())
}
