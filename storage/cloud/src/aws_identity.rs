//! The AWS credentials of this process for services other than S3, from the sources that AWS's SDKs use.

use std::sync::Arc;

use async_trait::async_trait;
use object_store::aws::{AmazonS3Builder, AwsCredential, AwsCredentialProvider};
use protocol::text_file;
use sigv4::AwsCredentials;
use wire::client::{AwsCredentialSource, IamOptions};

use crate::client::{AWS_CREDENTIALS, RETRY, configured, options};
use crate::credentials::Lasting;
use crate::failure::{Cause, Failure};
use crate::location::Endpoint;
use crate::transport::Transport;
use crate::variables::Variables;

/// Reads files again for each use, and renews temporary credentials before they expire.
#[derive(Default)]
pub struct AwsIdentity {
    issuer: std::sync::OnceLock<Result<AwsCredentialProvider, String>>,
}

fn key_in(variables: &Variables) -> Option<AwsCredentials> {
    let get = |name: &str| variables.get(name).map(str::to_owned);
    Some(AwsCredentials {
        key_id: get("AWS_ACCESS_KEY_ID")?,
        secret: get("AWS_SECRET_ACCESS_KEY")?,
        session_token: get("AWS_SESSION_TOKEN"),
    })
}

/// The profile in the file with the credentials, and in that with the configuration.
fn read_profile(environment: &Variables, name: &str) -> [Variables; 2] {
    [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")].map(|(variable, file)| {
        let path = environment
            .get(variable)
            .map(Into::into)
            .or_else(|| Some(std::env::home_dir()?.join(".aws").join(file)));
        let bytes = path.and_then(|path| std::fs::read(path).ok()).unwrap_or_default();
        Variables::parse(&text_file::decode(&bytes).unwrap_or_default(), name)
    })
}

impl AwsIdentity {
    /// Also returns the configured region. A `profile` takes precedence over the environment.
    pub async fn find(
        &self,
        host: &host::Host,
        profile: Option<&str>,
    ) -> Result<(AwsCredentials, Option<String>), String> {
        let environment = Variables::of_process();
        let named = profile.or(environment.get("AWS_PROFILE"));
        let files = read_profile(&environment, named.unwrap_or("default"));
        let region = environment
            .first(&["AWS_REGION", "AWS_DEFAULT_REGION"])
            .or(files[1].get("REGION"))
            .map(str::to_owned);
        let has_web_identity = profile.is_none() && environment.has_all(AWS_CREDENTIALS[1].0);
        // Such a profile means another identity than its own key, and than the machine's.
        let is_indirect = files.iter().any(|it| {
            it.first(&["ROLE_ARN", "SSO_SESSION", "SSO_START_URL", "CREDENTIAL_PROCESS"]).is_some()
        });
        let stored = || files.iter().find_map(key_in).filter(|_| !has_web_identity && !is_indirect);
        if let Some(key) = key_in(&environment).filter(|_| profile.is_none()).or_else(stored) {
            return Ok((key, region));
        }
        if profile.is_some() || is_indirect && !has_web_identity {
            return Err(format!(
                "the AWS profile {:?} is not just an access key; for SSO or a role, use `aws configure export-credentials` or awsRoleArn",
                named.unwrap_or("default")
            ));
        }
        let issuer = self
            .issuer
            .get_or_init(|| issuer(host, &environment, region.as_deref().unwrap_or("us-east-1")))
            .clone()?;
        // The library's error can quote a token.
        let issued = issuer.get_credential().await.map_err(|error| {
            format!(
                "cannot get AWS credentials: {}",
                Failure::of(&error).map_or("the response is not valid".to_owned(), ToString::to_string)
            )
        })?;
        Ok((
            AwsCredentials {
                key_id: issued.key_id.clone(),
                secret: issued.secret_key.clone(),
                session_token: issued.token.clone(),
            },
            region,
        ))
    }
}

/// The library gives access to its providers only through a store. No request goes to that store.
fn issuer(host: &host::Host, environment: &Variables, region: &str) -> Result<AwsCredentialProvider, String> {
    let names = match AWS_CREDENTIALS[1..].iter().find(|kind| environment.has_all(kind.0)) {
        Some((required, optional, _)) => [*required, *optional].concat(),
        None if environment.get("AWS_CONTAINER_CREDENTIALS_FULL_URI").is_some() => {
            return Err("AWS_CONTAINER_CREDENTIALS_FULL_URI needs a token file; use `aws configure export-credentials`".to_owned());
        }
        None if environment
            .get("AWS_EC2_METADATA_DISABLED")
            .is_some_and(|it| it.eq_ignore_ascii_case("true")) =>
        {
            return Err("there are no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE".to_owned());
        }
        None => Vec::new(),
    };
    let unused = Endpoint::parse("https://unused.invalid", "")?;
    let transport = Transport::new(host, unused, environment.get("AWS_CA_BUNDLE"), false, environment)?;
    let mut builder = AmazonS3Builder::new().with_bucket_name("unused").with_region(region).with_retry(RETRY);
    for (key, value) in configured(environment, &names)? {
        builder = builder.with_config(key, value);
    }
    let store = builder.with_client_options(options()).with_http_connector(transport.clone()).build();
    Ok(Lasting::provider(
        store.map_err(|_| "the AWS variables are not valid")?.credentials().clone(),
        &transport,
    ))
}

/// The identity of the process, or a role, that the operator has granted to a delivery.
#[derive(Clone)]
pub struct GrantedAws {
    pub host: host::Host,
    pub source: AwsCredentialSource,
    /// Empty for the identity of the process.
    pub role: IamOptions,
}

impl GrantedAws {
    pub(crate) fn is_role(&self) -> bool {
        !self.role.is_empty()
    }
}

impl std::fmt::Debug for GrantedAws {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GrantedAws").finish_non_exhaustive()
    }
}

#[async_trait]
impl object_store::CredentialProvider for GrantedAws {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let (keys, _) = (self.source.0)(self.host.clone(), self.role.clone()).await.map_err(|why| {
            let failure =
                Failure { credential_service: None, proxy: None, cause: Cause::Identity(why.to_string()) };
            object_store::Error::Generic { store: "S3", source: Box::new(failure) }
        })?;
        Ok(Arc::new(AwsCredential {
            key_id: keys.key_id,
            secret_key: keys.secret,
            token: keys.session_token,
        }))
    }
}
