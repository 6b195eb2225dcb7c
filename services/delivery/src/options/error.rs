//! Why the settings of a delivery are rejected.

use admin::registry::RegistryError;

use crate::allowed::AllowError;
use crate::destination::StoreError;
use crate::destinations::{NameError, TemplateError};
use crate::function::FilterError;

/// The texts contain no secrets.
#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    #[error("the setting {0} is required")]
    Missing(String),
    #[error("this destination has no setting {0}")]
    Unknown(String),
    #[error("{name} is {value:?}, but must {rule}")]
    Value { name: String, value: String, rule: String },
    /// For a value that may be secret or long.
    #[error("{name} {rule}")]
    Invalid { name: String, rule: String },
    /// Each setting is valid, but their combination is not.
    #[error("{0}")]
    Conflict(String),
    /// The URL does not have the form that its destination needs.
    #[error("{0}")]
    Url(&'static str),
    /// The cluster rejects this name of a delivery or a topic.
    #[error("{0}")]
    Name(String),
    #[error("{0:?} cannot be the name of a schema or a table: {1}")]
    TableName(String, NameError),
    #[error("{0} {1}")]
    Template(&'static str, TemplateError),
    #[error("filter {0}")]
    Filter(#[from] FilterError),
    #[error("the handler's command is missing")]
    NoCommand,
    #[error("this machine has no trusted certificates: set ssl.ca.pem")]
    NoTrustedCertificates,
    #[error(transparent)]
    NotAllowed(#[from] AllowError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    /// In this setting, or in one that starts with its name.
    #[error("{0}: {1}")]
    Within(&'static str, Box<SettingError>),
    #[error("error.{0}")]
    ErrorPrefix(Box<SettingError>),
}

impl SettingError {
    pub(crate) fn value(name: &str, value: impl Into<String>, rule: impl Into<String>) -> Self {
        Self::Value { name: name.to_owned(), value: value.into(), rule: rule.into() }
    }

    pub(crate) fn invalid(name: &str, rule: impl Into<String>) -> Self {
        Self::Invalid { name: name.to_owned(), rule: rule.into() }
    }

    pub(crate) fn conflict(rule: impl Into<String>) -> Self {
        Self::Conflict(rule.into())
    }

    pub(crate) fn within(self, name: &'static str) -> Self {
        Self::Within(name, Box::new(self))
    }
}
