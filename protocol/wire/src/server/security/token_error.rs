//! Why an OAuth token is rejected.

use serde_json::Value;

#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    #[error("its key {0} is unknown")]
    UnknownKey(String),
    #[error("its signature is wrong")]
    Signature,
    #[error("it is not in base64")]
    NotBase64,
    #[error("its parts are not JSON")]
    NotJson,
    #[error("it is not a signed token (JWS)")]
    NotSigned,
    #[error("it has no {0}")]
    NoClaim(String),
    #[error("it has expired")]
    Expired,
    #[error("it is not valid yet")]
    NotYetValid,
    #[error("its issuer is {0}, not sasl.oauthbearer.expected.issuer")]
    Issuer(Value),
    #[error("its audience is {0}, which sasl.oauthbearer.expected.audience does not name")]
    Audience(Value),
    #[error("the listener does not accept OAUTHBEARER")]
    NotEnabled,
    #[error("{0}")]
    Refused(String),
}
