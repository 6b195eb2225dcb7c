//! Why the variables and files of a container cannot be translated into settings.

use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum ContainerError {
    #[error("{0}")]
    SeparateClusters(String),
    #[error("the listener {listener} needs a user: set {variable}, which has no default")]
    NoUser { listener: String, variable: &'static str },
    #[error("KAFKA_CLIENT_PASSWORDS must have one password for each user of KAFKA_CLIENT_USERS")]
    PasswordCount,
    #[error("{origin}: {path}: {why}")]
    JaasSyntax { origin: String, path: PathBuf, why: &'static str },
    #[error("{file}: the system property {name} is not defined: add -D{name}=VALUE to KAFKA_OPTS")]
    NoProperty { file: String, name: String },
    #[error("a listener uses TLS: mount {key_store} in {dir}, or set ssl.keystore.location")]
    NoKeyStore { key_store: String, dir: &'static str },
    #[error("{variable}={wanted} conflicts with {name}={given}: remove one of them")]
    Conflict { variable: String, wanted: String, name: String, given: String },
    #[error("{origin}: cannot read {path}: {error}")]
    Unreadable { origin: String, path: PathBuf, error: std::io::Error },
    #[error(
        "a new controller needs the initial voters: set controller.quorum.voters instead of controller.quorum.bootstrap.servers, set \
         KAFKA_INITIAL_CONTROLLERS=ID@HOST:PORT:DIRECTORY_ID,... or run `weir storage format`"
    )]
    NoVoters,
    #[error("set CLUSTER_ID to the same value on all nodes; `weir storage random-uuid` generates one")]
    NoClusterId,
}
