//! Why a client cannot continue its SASL exchange.

#[derive(Debug, thiserror::Error)]
pub(super) enum ProofError {
    #[error("{0}")]
    Rejected(String),
    #[error(transparent)]
    AwsSource(#[from] crate::BoxError),
    #[error("the challenge is not valid UTF-8")]
    NotText,
    #[error("the challenge has no {0}")]
    NoField(&'static str),
    #[error("the challenge has an invalid nonce")]
    Nonce,
    #[error("the salt is not valid base64")]
    Salt,
    #[error("the iteration count is invalid")]
    Iterations,
    #[error(
        "the server's signature is invalid: the server does not know the password and may be an impostor"
    )]
    Signature,
    #[error(
        "there are no AWS credentials: put awsAccessKeyId and awsSecretAccessKey into sasl.jaas.config, or \
         let mirrors use those of the brokers with weir.mirror.aws.credentials.enable=true"
    )]
    NoAwsCredentials,
}
