//! The credentials for a REST catalog.

/// Not `Debug`, because it contains secrets.
pub enum Authentication {
    None,
    Token(String),
    /// OAuth2 with client credentials. Without a URL, the catalog issues the tokens.
    Client {
        id: String,
        secret: String,
        scope: String,
        url: Option<String>,
    },
    Aws(sigv4::Signer),
}

impl Authentication {
    pub(super) fn secrets(&self) -> Vec<&String> {
        match self {
            Authentication::None => Vec::new(),
            Authentication::Token(secret) | Authentication::Client { secret, .. } => vec![secret],
            Authentication::Aws(signer) => signer.keys.secrets().collect(),
        }
    }
}
