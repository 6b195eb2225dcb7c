//! Single sign-on with OpenID Connect: the authorization code flow with PKCE (RFC 7636).
//!
//! The console only obtains the token. A broker verifies it as it does for SASL/OAUTHBEARER. A cookie holds the state
//! between the two steps, so they can reach different nodes.

use aws_lc_rs::digest;
use axum::http::request::Builder;
use axum::http::{Request, header};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use gateway::Visitor;
use security::console::Secret;
use serde_json::Value;

use crate::config::WEAK_CERTIFICATES;
use crate::http::cookies::Cookie;
use crate::http::incoming::Incoming;
use crate::http::response;
use crate::problem::{Outcome, Problem};
use crate::url::{self, Url, encoded};

pub(crate) const BEGIN: &str = "/login/oidc";
pub(crate) const CALLBACK: &str = "/login/oidc/callback";
pub(crate) const END: &str = "/login/oidc/end";
/// A longer return path would not fit into the cookie.
const NEXT_BYTES_MAX: usize = 1000;

pub(super) fn is_offered(request: &Incoming, visitor: &Visitor) -> bool {
    visitor.identity.accepts_tokens && setting(request, "client.id").is_some()
}

/// Sends the browser to the provider.
pub(super) async fn begin(request: &Incoming, visitor: &Visitor, next: &str) -> Outcome {
    let random = || format!("{:032x}", request.console.host.entropy().u128());
    let (state, verifier) = (random(), random() + &random());
    let provider = super::in_lane(request, Provider::discover(request, visitor)).await?;
    let endpoint = provider.endpoint("authorization_endpoint")?;
    let mut url = Url::new(endpoint)
        .with("response_type", "code")
        .with("client_id", setting(request, "client.id").unwrap_or_default())
        .with("scope", setting(request, "scope").unwrap_or_default())
        .with("redirect_uri", redirect_uri(request))
        .with("state", &state)
        .with("code_challenge", URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, verifier.as_bytes())))
        .with("code_challenge_method", "S256");
    if request.cookie(Cookie::SignedOut).is_some() {
        // Otherwise the provider's session would restore the previous user without a question.
        url = url.with("prompt", "login");
    }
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
        let why = format!("{} {}", parameter("error"), parameter("error_description"));
        return Err(Problem::denied(format!("The identity provider refused the sign-on: {}", why.trim())));
    }
    let tokens = redeem(request, visitor, parameter("code"), verifier);
    let response = super::open_session(request, visitor, tokens, next).await?;
    Ok(request.without_cookie(request.without_cookie(response, Cookie::SignOn), Cookie::SignedOut))
}

/// Sends the browser to the provider's log-out page.
pub(super) async fn end(request: &Incoming, visitor: &Visitor) -> Outcome {
    const NAME: &str = "end_session_endpoint";
    let provider = super::in_lane(request, Provider::discover(request, visitor)).await?;
    if provider.document.get(NAME).is_none() {
        return Err(Problem::not_found(
            "The identity provider has no log-out page. The next sign-on asks for an account.",
        ));
    }
    let url = Url::new(provider.endpoint(NAME)?)
        .with("client_id", setting(request, "client.id").unwrap_or_default());
    Ok(response::redirect(&url.to_string()))
}

/// Exchanges the authorization code for tokens.
async fn redeem(
    request: &Incoming,
    visitor: &Visitor,
    code: &str,
    verifier: &str,
) -> Result<Vec<Secret>, Problem> {
    let provider = Provider::discover(request, visitor).await?;
    let (client_id, redirect_uri) =
        (setting(request, "client.id").unwrap_or_default(), redirect_uri(request));
    let secret = setting(request, "client.secret");
    let mut fields = vec![
        ("grant_type", "authorization_code"),
        ("code", code),
        ("code_verifier", verifier),
        ("redirect_uri", redirect_uri.as_str()),
    ];
    let mut post = Request::post(provider.endpoint("token_endpoint")?)
        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    // A request may identify the client in only one way (RFC 6749, section 2.3).
    match secret.as_deref() {
        Some(secret) if provider.accepts_basic() => {
            let credentials = STANDARD.encode(format!("{}:{}", encoded(&client_id), encoded(secret)));
            post = post.header(header::AUTHORIZATION, format!("Basic {credentials}"));
        }
        Some(secret) => fields.extend([("client_id", client_id.as_str()), ("client_secret", secret)]),
        None => fields.push(("client_id", client_id.as_str())),
    }
    let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let response = call(request, post, form).await.map_err(failed)?;
    let properties = request.console.config.properties.iter();
    let audiences = properties.filter(|(name, _)| name.ends_with("sasl.oauthbearer.expected.audience"));
    let audiences: Vec<&str> = audiences.flat_map(|(_, list)| list.split(',').map(str::trim)).collect();
    match signed_tokens(&response, &audiences) {
        tokens if tokens.is_empty() => Err(failed("it returned no signed token".to_owned())),
        tokens => Ok(tokens.into_iter().map(|token| Secret::Token(token.to_owned())).collect()),
    }
}

/// The tokens to try: the access token, which Kafka clients send, and then the ID token. A token for another audience
/// comes last, because each attempt that fails is logged.
fn signed_tokens<'a>(response: &'a Value, audiences: &[&str]) -> Vec<&'a str> {
    let is_for_brokers = |token: &str| {
        let payload = token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
        let claims: Value = serde_json::from_slice(&payload.unwrap_or_default()).unwrap_or_default();
        let named = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        named.iter().filter_map(Value::as_str).any(|audience| audiences.contains(&audience))
    };
    let all = ["access_token", "id_token"].into_iter().filter_map(|name| response[name].as_str());
    let mut signed: Vec<&str> = all.filter(|token| token.split('.').count() == 3).collect();
    signed.sort_by_key(|token| !is_for_brokers(token));
    signed
}

/// The provider's discovery document.
struct Provider {
    issuer: String,
    document: Value,
}

impl Provider {
    async fn discover(request: &Incoming, visitor: &Visitor) -> Result<Provider, Problem> {
        let issuer = setting(request, "issuer.url").or_else(|| visitor.identity.token_issuer.clone());
        let issuer = issuer.filter(|_| is_offered(request, visitor));
        let issuer = issuer.ok_or_else(|| Problem::not_found("Single sign-on is not configured."))?;
        let get = Request::get(format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')));
        let document = call(request, get, String::new()).await.map_err(failed)?;
        Ok(Provider { issuer, document })
    }

    fn endpoint(&self, name: &str) -> Result<String, Problem> {
        let is_as_secure = |url: &&str| url.starts_with("https://") || self.issuer.starts_with("http://");
        let url = self.document[name].as_str().filter(is_as_secure).map(str::to_owned);
        url.ok_or_else(|| failed(format!("its discovery document has no {name} with HTTPS")))
    }

    /// False if the provider takes the client secret only in the body.
    fn accepts_basic(&self) -> bool {
        let methods = self.document["token_endpoint_auth_methods_supported"].as_array();
        let has = |method: &str| methods.is_some_and(|all| all.iter().any(|one| one == method));
        has("client_secret_basic") || !has("client_secret_post")
    }
}

async fn call(request: &Incoming, outgoing: Builder, body: String) -> Result<Value, String> {
    const JAAS: &str = "oauthbearer.sasl.jaas.config";
    let outgoing = outgoing.header(header::ACCEPT, "application/json").body(body.into());
    let outgoing = outgoing.map_err(|error| format!("invalid URL: {error}"))?;
    let url = outgoing.uri().to_string();
    // The same truststore as for the provider's signing keys.
    let jaas = request.console.config.properties.iter().filter(|(name, _)| name.ends_with(JAAS));
    let weak =
        (WEAK_CERTIFICATES.to_owned(), request.console.config.server.bool(WEAK_CERTIFICATES).to_string());
    let settings = jaas.map(|(_, options)| (JAAS.to_owned(), options.clone())).chain([weak]).collect();
    let trust = wire::provider_access(&settings, &url).map_err(|error| error.to_string())?;
    let (status, body) = (request.console.http_client)(outgoing, trust).await?;
    let json: Value = serde_json::from_slice(&body).unwrap_or_default();
    let description = json.get("error_description").map(|text| format!(", {text}")).unwrap_or_default();
    if status.is_success() {
        Ok(json)
    } else {
        Err(format!("{url} returned {status}: {}{description}", json["error"]))
    }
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_token_for_the_brokers_is_tried_first() {
        let token = |audience: Value| {
            format!("a.{}.b", URL_SAFE_NO_PAD.encode(json!({ "aud": audience }).to_string()))
        };
        let (access, id) = (token(json!("graph")), token(json!(["console"])));
        let both = json!({ "access_token": access, "id_token": id });
        assert_eq!(signed_tokens(&both, &["kafka", "console"]), [&id, &access]);
        assert_eq!(signed_tokens(&both, &["graph", "console"]), [&access, &id]);
        assert_eq!(signed_tokens(&both, &[]), [&access, &id]);
        assert_eq!(signed_tokens(&json!({ "access_token": "opaque", "id_token": id }), &[]), [&id]);
    }

    #[test]
    fn the_secret_is_in_the_body_only_if_the_provider_demands_it() {
        let accepts_basic = |methods: Value| {
            Provider {
                issuer: String::new(),
                document: json!({ "token_endpoint_auth_methods_supported": methods }),
            }
            .accepts_basic()
        };
        assert!(
            accepts_basic(Value::Null) && accepts_basic(json!(["client_secret_post", "client_secret_basic"]))
        );
        assert!(!accepts_basic(json!(["client_secret_post"])));
    }
}
