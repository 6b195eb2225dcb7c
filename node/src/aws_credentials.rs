//! Finds the credentials for `AWS_MSK_IAM`, by the options of AWS's login module.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cloud::AwsIdentity;
use host::Host;
use hyper::{Request, Uri};
use sigv4::{AwsCredentials, Signer};
use wire::client::{AwsCredentialSource, FoundCredentials, IamOptions, ServiceTrust, key_in_options};

use crate::external;

/// STS issues them for an hour.
const ROLE_REUSE_TIME: Duration = Duration::from_secs(1800);
const STS_RETRY_WAITS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];

#[derive(Debug, thiserror::Error)]
enum RoleError {
    #[error(transparent)]
    Request(#[from] external::ExternalError),
    #[error("awsStsRegion must be a name such as eu-west-1")]
    Region,
    #[error("AWS_ENDPOINT_URL_STS is not a URL")]
    Endpoint,
    #[error("the credentials are not valid")]
    Credentials,
    #[error("STS has returned {status} {code}")]
    Refused { status: hyper::StatusCode, code: String },
}

#[derive(Default)]
struct Finder {
    identity: AwsIdentity,
    /// Assumed roles, with the end of their use in wall-clock time.
    roles: tokio::sync::Mutex<BTreeMap<IamOptions, (AwsCredentials, i64)>>,
}

/// It does nothing until a connection authenticates.
pub fn of_process() -> AwsCredentialSource {
    let finder = Arc::<Finder>::default();
    AwsCredentialSource(Arc::new(move |host, options| Box::pin(find(Arc::clone(&finder), host, options))))
}

async fn find(finder: Arc<Finder>, host: Host, options: IamOptions) -> FoundCredentials {
    let (keys, region) = match key_in_options(&options, "awsRole").or_else(|| key_in_options(&options, "aws"))
    {
        Some(keys) => (keys, None),
        None if options.keys().any(|name| name.contains("AccessKey")) => {
            return Err("a key in sasl.jaas.config needs both awsAccessKeyId and awsSecretAccessKey".into());
        }
        None => finder.identity.find(&host, options.get("awsProfileName").map(String::as_str)).await?,
    };
    let Some(role) = options.get("awsRoleArn") else { return Ok((keys, region)) };
    let (mut roles, now_ms) = (finder.roles.lock().await, host.clock().wall_ms());
    roles.retain(|_, (_, until_ms)| now_ms < *until_ms);
    let (of_sts, mut waits) = (
        options.get("awsStsRegion").or(region.as_ref()).map_or("us-east-1", String::as_str),
        STS_RETRY_WAITS.into_iter(),
    );
    while !roles.contains_key(&options) {
        match (assume_role(&host, &keys, of_sts, &options).await, waits.next()) {
            (Ok(assumed), _) => {
                drop(roles.insert(options.clone(), (assumed, now_ms + ROLE_REUSE_TIME.as_millis() as i64)))
            }
            (Err(_), Some(wait)) => host.clock().sleep(wait).await,
            (Err(why), None) => return Err(format!("cannot assume the role {role}: {why}").into()),
        }
    }
    Ok((roles[&options].0.clone(), region))
}

fn sts_url(region: &str) -> Result<Uri, RoleError> {
    if !region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return Err(RoleError::Region);
    }
    let given = ["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"].iter().find_map(|name| std::env::var(name).ok());
    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    let url = given.unwrap_or_else(|| format!("https://sts.{region}.amazonaws.com{suffix}"));
    url.parse().map_err(|_| RoleError::Endpoint)
}

async fn assume_role(
    host: &Host,
    keys: &AwsCredentials,
    region: &str,
    options: &IamOptions,
) -> Result<AwsCredentials, RoleError> {
    let option = |name: &str| options.get(name).map(sigv4::escape);
    let body = format!(
        "Action=AssumeRole&Version=2011-06-15&RoleArn={}&RoleSessionName={}{}",
        option("awsRoleArn").unwrap_or_default(),
        option("awsRoleSessionName").as_deref().unwrap_or("weir"),
        option("awsRoleExternalId").map(|id| format!("&ExternalId={id}")).unwrap_or_default(),
    );
    let url = sts_url(region)?;
    let signer = Signer { keys: keys.clone(), region: region.to_owned(), service: "sts" };
    let headers = vec![("content-type", "application/x-www-form-urlencoded".to_owned())];
    let headers = signer.sign("POST", &url, headers, body.as_bytes(), host.clock().wall_ms());
    let request =
        headers.into_iter().fold(Request::post(&url), |request, (name, value)| request.header(name, value));
    let request = request.body(Bytes::from(body)).map_err(|_| RoleError::Credentials)?;
    let bundle = std::env::var("AWS_CA_BUNDLE").ok();
    let tls =
        ServiceTrust { file: bundle.as_deref(), with_system: true, takes_weak: false }.client_config().ok();
    let (status, response) = external::exchange(host, tls, request).await?;
    let xml = String::from_utf8_lossy(&response);
    let element =
        |name: &str| Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.trim().to_owned());
    let issued = element("AccessKeyId").zip(element("SecretAccessKey"));
    let (key_id, secret) =
        issued.ok_or_else(|| RoleError::Refused { status, code: element("Code").unwrap_or_default() })?;
    Ok(AwsCredentials { key_id, secret, session_token: element("SessionToken") })
}
