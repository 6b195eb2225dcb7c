//! The client side of Amazon MSK's IAM authentication.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::Host;
use sigv4::{ALGORITHM, AwsCredentials, Scope, format_time};

use super::proof_error::ProofError;
use crate::BoxFuture;
use crate::security::iam::{
    IAM_ACTION, IAM_EXPIRY_SECONDS_MAX, IAM_MECHANISM, IAM_SERVICE, IAM_VERSION, connect_request,
};

/// The options of the login module.
pub type IamOptions = BTreeMap<String, String>;
/// With the configured region, if there is one.
pub type FoundCredentials = Result<(AwsCredentials, Option<String>), crate::BoxError>;
type Find = dyn Fn(Host, IamOptions) -> BoxFuture<'static, FoundCredentials> + Send + Sync;

/// Finds the credentials of this process. It is called for each authentication.
#[derive(Clone)]
pub struct AwsCredentialSource(pub Arc<Find>);

impl std::fmt::Debug for AwsCredentialSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AwsCredentialSource")
    }
}

#[derive(Clone)]
pub(super) struct IamLogin {
    pub(super) options: IamOptions,
    pub(super) source: Option<AwsCredentialSource>,
}

/// A listener that accepts AWS's tokens also accepts `AWS_MSK_IAM`, so one mechanism serves both forms of the settings.
pub(super) fn select_mechanism(settings: &mut BTreeMap<String, String>) {
    let is_of_aws = |name: &&str| {
        settings.get(*name).is_some_and(|it| it.trim().starts_with("software.amazon.msk.auth.iam."))
    };
    let handlers = ["sasl.login.callback.handler.class", "sasl.client.callback.handler.class"];
    let uses_iam =
        settings.get("sasl.mechanism").is_some_and(|it| ["OAUTHBEARER", IAM_MECHANISM].contains(&it.trim()));
    if uses_iam && handlers.iter().any(is_of_aws) {
        settings.retain(|name, _| !handlers.contains(&name.as_str()));
        settings.insert("sasl.mechanism".to_owned(), IAM_MECHANISM.to_owned());
    }
}

/// The key in the options that start with `prefix`.
pub fn key_in_options(options: &IamOptions, prefix: &str) -> Option<AwsCredentials> {
    let get = |name: &str| options.get(&format!("{prefix}{name}")).cloned();
    Some(AwsCredentials {
        key_id: get("AccessKeyId")?,
        secret: get("SecretAccessKey")?,
        session_token: get("SessionToken"),
    })
}

/// As in `b-1.name.abc.c2.kafka.eu-west-1.amazonaws.com`.
fn region_in(host_name: &str) -> Option<&str> {
    let (before, _) = host_name.split_once(".amazonaws.com").or(host_name.split_once(".api.aws"))?;
    let mut labels = before.rsplit('.');
    labels.next().filter(|_| labels.next().is_some_and(|service| service.starts_with("kafka")))
}

impl IamLogin {
    /// `address` is that of the broker.
    pub(super) async fn message(&self, host: &Host, address: &str) -> Result<Vec<u8>, ProofError> {
        let given = key_in_options(&self.options, "aws").filter(|_| !self.options.contains_key("awsRoleArn"));
        let (keys, configured) = match (given, &self.source) {
            (Some(keys), _) => (keys, None),
            (None, Some(source)) => (source.0)(host.clone(), self.options.clone()).await?,
            (None, None) => {
                return Err(ProofError::NoAwsCredentials);
            }
        };
        let name = address.rsplit_once(':').map_or(address, |(name, _)| name);
        let region =
            self.options.get("awsRegion").map(String::as_str).or(region_in(name)).or(configured.as_deref());
        Ok(iam_message(&keys, name, region.unwrap_or("us-east-1"), host.clock().wall_ms()))
    }
}

pub fn iam_message(keys: &AwsCredentials, host_name: &str, region: &str, now_ms: i64) -> Vec<u8> {
    let scope = Scope { key_id: &keys.key_id, time: &format_time(now_ms), region, service: IAM_SERVICE };
    let fields = [
        ("version", IAM_VERSION),
        ("host", host_name),
        ("user-agent", "weir"),
        ("action", IAM_ACTION),
        ("x-amz-algorithm", ALGORITHM),
        ("x-amz-credential", &scope.credential()),
        ("x-amz-date", scope.time),
        ("x-amz-expires", &IAM_EXPIRY_SECONDS_MAX.to_string()),
        ("x-amz-signedheaders", "host"),
    ];
    let token = keys.session_token.as_deref().map(|token| ("x-amz-security-token", token));
    let mut fields: BTreeMap<_, _> =
        fields.into_iter().chain(token).map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    fields.insert("x-amz-signature".to_owned(), scope.sign(&keys.secret, &connect_request(&fields)));
    serde_json::to_vec(&fields).expect("the keys are strings")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_an_msk_broker_has_a_region() {
        assert_eq!(region_in("b-1.a.x1.c2.kafka.eu-west-1.amazonaws.com"), Some("eu-west-1"));
        assert_eq!(region_in("boot-x.c1.kafka-serverless.cn-north-1.amazonaws.com.cn"), Some("cn-north-1"));
        assert_eq!([region_in("localhost"), region_in("ec2-1.compute-1.amazonaws.com")], [None; 2]);
    }
}
