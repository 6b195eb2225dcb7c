//! Tests the sources of credentials. Every service that issues them is a mock on loopback.

use std::path::Path;

use tokio::net::{TcpListener, TcpStream};

use super::mock::{error, header, respond};
use super::*;

fn write(dir: &Path, name: &str, text: &str) -> String {
    std::fs::write(dir.join(name), text).unwrap();
    dir.join(name).display().to_string()
}

/// A header of the request that a read sends.
async fn sent(bucket: &Bucket, mock: &Mock, name: &str) -> String {
    assert!(bucket.get("a").await.unwrap().is_none());
    header(mock.state().requests.last().unwrap(), name).unwrap_or_default().to_owned()
}

/// Puts TLS in front of a mock. Returns the URL and the file with the self-signed certificate.
pub(super) async fn behind_tls(mock: &Mock, dir: &Path) -> (String, String) {
    // `openssl req -x509` marks a certificate as a CA, and Kafka's clients accept it from a server.
    let mut params =
        rcgen::CertificateParams::new(["127.0.0.1", "store.invalid"].map(str::to_owned)).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate().unwrap();
    let (own, key) = (params.self_signed(&key).unwrap(), key.serialize_der().try_into().unwrap());
    let config =
        rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("TLS 1.3 is supported")
            .with_no_client_auth();
    let config = config.with_single_cert(vec![own.der().clone()], key).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, port) = (format!("https://{}", listener.local_addr().unwrap()), mock.port);
    tokio::spawn(async move {
        loop {
            let Ok(mut client) = acceptor.accept(listener.accept().await.unwrap().0).await else { continue };
            let mut server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    (url, write(dir, "ca.pem", &own.pem()))
}

/// It only opens the stores, which sends no request.
#[tokio::test]
async fn the_instance_metadata_service_needs_its_setting() {
    let incomplete = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_CLIENT_ID", "id"),
        ("AWS_ROLE_ARN", "role"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:1"),
    ];
    for url in ["s3://logs", "gs://logs", "az://logs"] {
        let why = open_in(&settings(url, 1), &incomplete).unwrap_err();
        assert!(why.starts_with("there are no credentials") && why.contains("instance.metadata.enable=true"));
    }
    for url in ["s3://logs", "az://logs"] {
        open_in(&StoreSettings { uses_instance_metadata: true, ..settings(url, 1) }, &incomplete).unwrap();
    }
}

#[tokio::test]
async fn malformed_credentials_are_rejected_without_their_text() {
    let dir = tempfile::tempdir().unwrap();
    for (url, text, expected) in [
        ("s3://logs", SECRET.to_owned(), "has no credentials"),
        ("s3://logs", format!("aws_secret_access_key={SECRET}"), "incomplete"),
        (
            "s3://logs",
            format!("aws_access_key_id=a\u{7}{SECRET}\naws_secret_access_key=b"),
            "invalid character",
        ),
        ("gs://logs", format!("\"{SECRET}\""), "JSON key"),
        ("az://logs", format!("AZURE_STORAGE_ACCOUNT=a\nAZURE_STORAGE_ACCOUNT_KEY={SECRET}!"), "malformed"),
        ("az://logs", format!("AZURE_STORAGE_ACCOUNT_KEY={SECRET}"), "AZURE_STORAGE_ACCOUNT_NAME"),
    ] {
        let credentials_file = write(dir.path(), "credentials", &text);
        let settings = StoreSettings { credentials_file, uses_instance_metadata: true, ..settings(url, 1) };
        let why = open_in(&settings, &KEYS).unwrap_err();
        assert!(why.contains(expected) && !why.contains(SECRET), "{why}");
    }
    let settings = StoreSettings { credentials_file: SECRET.to_owned(), ..settings("s3://logs", 1) };
    let why = open_in(&settings, &KEYS).unwrap_err();
    assert!(why.starts_with("cannot read the file") && !format!("{why} {settings:?}").contains(SECRET));
}

#[tokio::test]
async fn a_credentials_file_replaces_the_environment_and_is_read_again() {
    let (mock, dir) = (Mock::start(Service::S3).await, tempfile::tempdir().unwrap());
    let file = |id| format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {SECRET}\n");
    let credentials_file = write(dir.path(), "credentials", &file("first"));
    let settings =
        StoreSettings { credentials_file, region: "eu-west-1".into(), ..settings("s3://logs", mock.port) };
    let bucket = open_in(&settings, &[KEYS[0], KEYS[1], ("AWS_SESSION_TOKEN", "other")]).unwrap();
    let signature = sent(&bucket, &mock, "authorization").await;
    assert!(signature.contains("Credential=first/") && signature.contains("/eu-west-1/s3/"), "{signature}");
    assert_eq!(sent(&bucket, &mock, "x-amz-security-token").await, "");
    for text in [file("second"), "half a file".to_owned()] {
        write(dir.path(), "credentials", &text);
        assert!(sent(&bucket, &mock, "authorization").await.contains("Credential=second/"));
    }
}

#[tokio::test]
async fn a_private_authority_must_be_trusted() {
    let (mock, dir) = (Mock::start(Service::S3).await, tempfile::tempdir().unwrap());
    let (endpoint, ca) = behind_tls(&mock, dir.path()).await;
    let settings = StoreSettings { endpoint, ..settings("s3://logs", 0) };
    let sentence = failure(open_in(&settings, &KEYS).unwrap().get("a").await);
    assert!(sentence.contains("is not trusted") && sentence.contains("AWS_CA_BUNDLE"), "{sentence}");
    check_conditions(&open_in(&settings, &[KEYS[0], KEYS[1], ("AWS_CA_BUNDLE", &ca)]).unwrap()).await;
}

#[tokio::test]
async fn a_web_identity_is_exchanged_only_over_tls() {
    let (mock, sts) = (Mock::start(Service::S3).await, Mock::start(Service::S3).await);
    let dir = tempfile::tempdir().unwrap();
    let ((secure, ca), token) = (behind_tls(&sts, dir.path()).await, write(dir.path(), "token", SECRET));
    let open = |url: &str| {
        let environment = [
            ("AWS_ROLE_ARN", "role"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", &token),
            ("AWS_ENDPOINT_URL_STS", url),
            ("AWS_CA_BUNDLE", &ca),
        ];
        open_in(&settings("s3://logs", mock.port), &environment).unwrap()
    };
    assert!(
        failure(open(&format!("http://127.0.0.1:{}", sts.port)).get("a").await).contains("must use https")
    );
    assert!(sts.state().requests.is_empty());

    sts.intercept(|_| Some(error(400, "InvalidIdentityToken")));
    let sentence = failure(open(&secure).get("a").await);
    assert!(
        sentence.starts_with("cannot get credentials") && sentence.contains("AWS_ROLE_ARN"),
        "{sentence}"
    );

    let issued = "<R><AssumeRoleWithWebIdentityResult><Credentials><SessionToken>session</SessionToken>\
        <SecretAccessKey>s</SecretAccessKey><AccessKeyId>id</AccessKeyId><Expiration>2999-01-01T00:00:00Z</Expiration>\
        </Credentials></AssumeRoleWithWebIdentityResult></R>";
    sts.intercept(move |it| it.uri.query()?.contains(SECRET).then(|| respond(200, &[], issued)));
    assert_eq!(sent(&open(&secure), &mock, "x-amz-security-token").await, "session");
}

#[tokio::test]
async fn a_pod_identity_comes_from_its_agent() {
    let (mock, agent) = (Mock::start(Service::S3).await, Mock::start(Service::S3).await);
    let dir = tempfile::tempdir().unwrap();
    let (url, token) = (format!("http://127.0.0.1:{}/v1", agent.port), write(dir.path(), "token", SECRET));
    let environment = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token),
    ];
    let bucket = open_in(&settings("s3://logs", mock.port), &environment).unwrap();
    agent.intercept(|_| Some(error(404, "NoSuchKey")));
    assert!(failure(bucket.get("a").await).starts_with("cannot get credentials"));
    let issued =
        r#"{"AccessKeyId":"id","SecretAccessKey":"s","Token":"pod","Expiration":"2999-01-01T00:00:00Z"}"#;
    agent.intercept(move |it| (header(it, "authorization")? == SECRET).then(|| respond(200, &[], issued)));
    assert_eq!(sent(&bucket, &mock, "x-amz-security-token").await, "pod");
}

#[tokio::test]
async fn credentials_stay_in_use_until_they_expire_while_their_service_fails() {
    let dir = tempfile::tempdir().unwrap();
    for (seconds_left, is_valid) in [(240, true), (-1, false)] {
        let (mock, agent) = (Mock::start(Service::S3).await, Mock::start(Service::S3).await);
        let (url, token) =
            (format!("http://127.0.0.1:{}/v1", agent.port), write(dir.path(), "token", SECRET));
        let environment = [
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.as_str()),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token),
        ];
        let issue = |token: &str| {
            let expiry = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(seconds_left);
            let expiry = expiry.to_string();
            let issued = format!(
                r#"{{"AccessKeyId":"a","SecretAccessKey":"s","Token":"{token}","Expiration":"{expiry}"}}"#
            );
            agent.intercept(move |_| Some(respond(200, &[], issued.clone())));
        };
        let bucket = open_in(&settings("s3://logs", mock.port), &environment).unwrap();
        issue("first");
        assert_eq!(sent(&bucket, &mock, "x-amz-security-token").await, "first");
        agent.intercept(|_| Some(error(503, "ServiceUnavailable")));
        if !is_valid {
            assert!(failure(bucket.get("a").await).starts_with("cannot get credentials"));
            continue;
        }
        // One renewal has four attempts.
        while agent.state().requests.len() < 10 {
            assert_eq!(sent(&bucket, &mock, "x-amz-security-token").await, "first");
        }
        issue("second");
        let renewed = async { while sent(&bucket, &mock, "x-amz-security-token").await != "second" {} };
        tokio::time::timeout(std::time::Duration::from_secs(30), renewed).await.unwrap();
    }
}

#[tokio::test]
async fn a_command_names_its_own_options() {
    let why = open_as(Caller::Command, &settings("s3://logs", 1), &[]).unwrap_err();
    assert!(why.contains("--credentials-file") && why.contains("--instance-metadata"), "{why}");
    let with_file = StoreSettings { credentials_file: "/missing".to_owned(), ..settings("s3://logs", 1) };
    let unreadable = open_as(Caller::Command, &with_file, &[]).unwrap_err();
    assert!(unreadable.contains("--credentials-file") && !(why + &unreadable).contains("weir.remote"));
}

#[tokio::test]
async fn an_azure_workload_identity_becomes_a_bearer_token() {
    let (mock, authority) = (Mock::start(Service::Azure).await, Mock::start(Service::Azure).await);
    let dir = tempfile::tempdir().unwrap();
    let environment = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_CLIENT_ID", "client"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_FEDERATED_TOKEN_FILE", &write(dir.path(), "token", SECRET)),
        ("AZURE_AUTHORITY_HOST", &format!("http://127.0.0.1:{}/", authority.port)),
    ];
    authority.intercept(|_| Some(respond(200, &[], r#"{"access_token": "issued", "expires_in": 3600}"#)));
    let bucket = open_in(&settings("az://logs", mock.port), &environment).unwrap();
    assert_eq!(sent(&bucket, &mock, "authorization").await, "Bearer issued");
}

#[tokio::test]
async fn a_credentials_file_may_be_saved_in_any_common_way() {
    let dir = tempfile::tempdir().unwrap();
    let text = |end: &str| format!("\u{feff}AWS_ACCESS_KEY_ID=id{end}AWS_SECRET_ACCESS_KEY=key{end}");
    let utf_16: Vec<u8> = text("\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text("\n").into_bytes(), text("\r\n").into_bytes(), text("\r").into_bytes(), utf_16] {
        let path = dir.path().join("credentials");
        std::fs::write(&path, bytes).unwrap();
        let credentials_file = path.display().to_string();
        open_in(&StoreSettings { credentials_file, ..settings("s3://logs", 1) }, &[]).unwrap();
    }
}
