//! The stores of deliveries: refusals, granted roles and the check of keys.

use wire::client::AwsCredentialSource;

use super::mock::{error, header};
use super::*;

fn open_with_access(access: DeliveryAccess, mock: &Mock, keys: &[(&str, &str)]) -> Bucket {
    let endpoint = format!("http://127.0.0.1:{}", mock.port);
    let variables = keys.iter().copied().chain([("AWS_ENDPOINT_URL", endpoint.as_str())]);
    let credentials = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let checks = DeliveryChecks { url: &|_| Ok(()), endpoint: &|_| Ok(()) };
    access.open("s3://logs", &credentials, checks, &host::real::host()).unwrap()
}

#[tokio::test]
async fn a_delivery_learns_whether_a_person_must_act() {
    let mock = Mock::start(Service::S3).await;
    let bucket = open_with_access(DeliveryAccess::default(), &mock, &KEYS);
    for (status, code, is_refusal) in [
        (403, "InvalidAccessKeyId", true),
        (404, "NoSuchBucket", true),
        (400, "RequestTimeout", false),
        (503, "SlowDown", false),
    ] {
        mock.intercept(move |_| Some(error(status, code)));
        let error = bucket.get("a").await.unwrap_err();
        assert_eq!(matches!(error, StoreError::Refused(_)), is_refusal, "{error}");
    }
}

#[tokio::test]
async fn a_granted_role_signs_the_requests() {
    let mock = Mock::start(Service::S3).await;
    let source = AwsCredentialSource(Arc::new(|_, role| {
        let keys = sigv4::AwsCredentials {
            key_id: role["awsRoleArn"].clone(),
            secret: SECRET.to_owned(),
            session_token: None,
        };
        Box::pin(std::future::ready(Ok((keys, None))))
    }));
    let role = [("awsRoleArn".to_owned(), "writer".to_owned())].into();
    let aws = Some(GrantedAws { host: host::real::host(), source, role });
    let bucket = open_with_access(DeliveryAccess { aws, ..Default::default() }, &mock, &KEYS);
    bucket.put("a", "1".into(), Condition::Always).await.unwrap();
    assert!(header(&mock.state().requests[0], "authorization").unwrap().contains("Credential=writer/"));
}

#[tokio::test]
async fn no_request_is_sent_for_a_key_that_fails_its_check() {
    let mock = Mock::start(Service::S3).await;
    let check = |key: &str| Err(StoreError::Refused(key.to_owned()));
    let access = DeliveryAccess { check_key: Some(Arc::new(check)), ..Default::default() };
    let bucket = open_with_access(access, &mock, &KEYS);
    assert!(bucket.put("a", "1".into(), Condition::Always).await.is_err());
    assert!(bucket.get("a").await.is_err() && bucket.upload("a").await.is_err());
    assert!(bucket.delete(&["a".to_owned()]).await.is_err());
    assert!(mock.state().requests.is_empty());
}
