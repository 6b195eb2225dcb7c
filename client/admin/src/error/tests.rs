//! Tests of the kinds, codes and texts of errors.

use std::time::Duration;

use protocol::ApiKey;

use super::*;
use crate::client::{Client, ClientConfig, topic_and_partitions};
use crate::cluster_state::{self, ClusterState};
use crate::groups::Listing;
use crate::{acls, groups, mirrors, moment, quotas};

fn refused(code: ErrorCode) -> AdminError {
    check_about("topic t", "topic t was not created", code.code(), Some(&Str::from("No."))).unwrap_err()
}

#[test]
fn an_error_code_gives_the_kind_and_whether_a_retry_can_help() {
    for (code, kind, is_retriable) in [
        (ErrorCode::TopicAuthorizationFailed, ErrorKind::Forbidden, false),
        (ErrorCode::TopicAlreadyExists, ErrorKind::AlreadyExists, false),
        (ErrorCode::ThrottlingQuotaExceeded, ErrorKind::Throttled, true),
        (ErrorCode::NotController, ErrorKind::Unavailable, true),
        (ErrorCode::InvalidConfig, ErrorKind::Invalid, false),
    ] {
        let error = refused(code);
        assert_eq!((error.kind(), error.is_retriable()), (kind, is_retriable), "{code}");
        assert_eq!((error.code(), error.resource()), (Some(code), Some("topic t")));
    }
    assert_eq!(check("anything", ErrorCode::None.code(), None), Ok(()));
}

#[test]
fn an_error_of_the_client_keeps_its_kind_and_code() {
    let code = ErrorCode::NotLeaderOrFollower;
    let error = AdminError::from(ClusterError::check(|| "t-0".into(), code.code(), None).unwrap_err());
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, Some(code)));
    assert_eq!((error.resource(), error.is_retriable()), (Some("t-0"), true));

    let error = AdminError::from(CallError::Untrusted { peer: "b:9092".into(), reason: "expired".into() });
    assert_eq!((error.kind(), error.code(), error.is_retriable()), (ErrorKind::Unauthenticated, None, false));

    let error = AdminError::from(ClientError::local(ErrorKind::TooLarge, "t-1", "too large"));
    assert_eq!((error.kind(), error.resource()), (ErrorKind::TooLarge, Some("t-1")));
    assert_eq!(error.to_string(), "too large");
}

#[test]
fn only_the_full_message_names_options_of_the_command() {
    let cases: [(AdminError, &str, &str); 4] = [
        (
            CallError::unreachable("b:9092", "refused").into(),
            "cannot connect to b:9092 (refused)",
            "; check that the broker is running and that -b is correct",
        ),
        (
            CallError::TimedOut { peer: "b:9092".into(), key: ApiKey::Metadata }.into(),
            "b:9092 did not answer Metadata in time",
            "; increase --timeout to wait longer",
        ),
        (ClusterError::NoBootstrap.into(), "no bootstrap broker given", "; use -b host:port"),
        (
            refused(ErrorCode::RequestTimedOut),
            "topic t may not have been created: REQUEST_TIMED_OUT: No",
            ": the operation may still complete; check the result, or increase --timeout. A majority of the \
             controllers must be up",
        ),
    ];
    for (error, message, advice) in cases {
        assert_eq!(error.to_string(), message);
        assert_eq!(String::from(error), format!("{message}{advice}"));
    }
}

#[test]
fn context_keeps_the_code_and_the_place_of_the_advice() {
    let error = refused(ErrorCode::TopicAlreadyExists).context(|why| format!("cannot restore ({why})"));
    let error = error.followed_by("; the cleanup failed: ", &ClusterError::NoBootstrap.into());
    assert_eq!((error.kind(), error.code()), (ErrorKind::AlreadyExists, Some(ErrorCode::TopicAlreadyExists)));
    assert_eq!(error.resource(), Some("topic t"));
    assert_eq!(
        error.to_string(),
        "cannot restore (topic t was not created: TOPIC_ALREADY_EXISTS: No); the cleanup failed: no bootstrap \
         broker given"
    );
    assert_eq!(
        error.full_message(),
        "cannot restore (topic t was not created: TOPIC_ALREADY_EXISTS: No: `weir topic describe` shows it); the \
         cleanup failed: no bootstrap broker given; use -b host:port"
    );
}

#[test]
fn invalid_input_has_no_code_and_is_not_retriable() {
    for error in [
        acls::principal_of("ann").unwrap_err(),
        acls::operation_of("sing").unwrap_err(),
        quotas::parse_change("producer_byte_rate").unwrap_err(),
        moment::time_ms("noon").unwrap_err(),
        moment::duration_ms("long").unwrap_err(),
        topic_and_partitions("orders:x").unwrap_err(),
    ] {
        assert_eq!(
            (error.kind(), error.code(), error.is_retriable()),
            (ErrorKind::Invalid, None, false),
            "{error}"
        );
    }
}

#[test]
fn a_missing_resource_is_named() {
    for (error, resource) in [
        (groups::not_found("g"), "group g"),
        (cluster_state::registered(&ClusterState::default(), 7).unwrap_err(), "broker 7"),
        (mirrors::Known::default().partitions("m", &["t".to_owned()]).unwrap_err(), "topic t"),
    ] {
        assert_eq!((error.kind(), error.resource()), (ErrorKind::NotFound, Some(resource)));
    }
}

#[test]
fn an_incomplete_listing_fails_with_the_code_of_its_broker() {
    let missing = vec![refused(ErrorCode::CoordinatorLoadInProgress)];
    let error = Listing { groups: Vec::new(), missing }.complete().unwrap_err();
    assert_eq!((error.code(), error.is_retriable()), (Some(ErrorCode::CoordinatorLoadInProgress), true));
}

#[test]
fn a_cluster_that_is_down_is_unavailable() {
    let world = host::sim::World::new(1);
    let config = ClientConfig {
        bootstrap: vec!["127.0.0.1:9092".to_owned()],
        client_id: "test".to_owned(),
        timeout: Duration::from_secs(5),
        connect_timeout: Duration::from_secs(1),
        security: None,
    };
    let host = world.host();
    let work = async move { crate::users::list(&Client::new(host, &config, false)).await };
    let error = world.block_on(Duration::from_secs(60), work).expect("it ends").unwrap_err();
    assert_eq!((error.kind(), error.code(), error.is_retriable()), (ErrorKind::Unavailable, None, true));
}
