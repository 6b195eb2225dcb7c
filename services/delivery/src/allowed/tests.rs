//! Which URLs a list allows.

use super::*;

fn assert_rule(entries: &[&str], allowed: &[&str], denied: &[&str]) {
    let list = AllowedDestinations::parse(entries).unwrap();
    for url in allowed {
        assert_eq!(list.check(url), Ok(()), "{url}");
    }
    for url in denied {
        assert!(list.check(url).is_err(), "{url}");
    }
}

#[test]
fn the_default_allows_nothing() {
    assert_rule(&[""], &[], &["s3://lake", "file:///", "http://127.0.0.1:1", ""]);
}

#[test]
fn a_prefix_matches_whole_names_and_segments() {
    assert_rule(
        &["s3://lake/raw/", "gs://lake", "file:///data/out"],
        &["s3://lake/raw", "S3A://lake/raw/a/", "iceberg+s3://lake/raw/a=x%2F..%2Fy", "gs://lake/a+b"],
        &["s3://lake", "s3://lake/raw2", "s3://lake/RAW", "s3://LAKE/raw", "gs://lake2", "az://lake/raw"],
    );
    assert_rule(
        &["file:///data/out"],
        &["file:///data/out/", "iceberg+file:///data/out/a b"],
        &["file:///data/output", "file://data/out", "file://host/data/out", "file:///data/%6Fut"],
    );
}

#[test]
fn a_server_matches_by_scheme_host_and_port() {
    assert_rule(
        &["https://Api.example/in", "postgres://db.example", "http://[0::2]:81"],
        &["HTTPS://API.example:443/in?a=/../b", "postgresql://db.example:5432/a", "http://[::2]:81/a"],
        &[
            "http://api.example/in",
            "https://api.example:444/in",
            "https://api.example:+443/in",
            "https://api.example.other.example/in",
            "https://api.example?/in",
            "https://api%2Eexample/in",
            "postgres://db.example,other.example/a",
            "postgres://db.example/a?host=other.example",
            "redshift://db.example:5432/a",
            "http://[::2]",
        ],
    );
}

#[test]
fn a_path_cannot_leave_its_prefix() {
    for prefix in ["https://api.example/in", "s3://lake/in", "file:///in"] {
        for rest in ["..", "a/../..", ".", "%2e%2E", ".%2e/a", "%252e%252e", "/a", "..\\a", "a#", ".\t."] {
            assert_rule(&[prefix], &[&format!("{prefix}/..a")], &[&format!("{prefix}/{rest}")]);
        }
    }
    let prefix = "https://api.example/in";
    for rest in ["..%2Fa", "a%5c..%5c..", "..;a/b", "..%00", "%252525252e%252525252e"] {
        assert_rule(&[prefix], &[&format!("{prefix}/a%2Fb%1Fc")], &[&format!("{prefix}/{rest}")]);
    }
}

#[test]
fn credentials_are_rejected_and_not_repeated() {
    let list = AllowedDestinations::parse(&["https://api.example", "s3://lake"]).unwrap();
    for url in [
        "https://api.example:hunter2@other.example",
        "https://user:hunter2@api.example",
        "https://api.example\\hunter2@other.example",
        "https://user:hunter2/x@api.example",
        "https://other.example/?key=hunter2",
        "s3://key:hunter2@lake",
    ] {
        assert!(!list.check(url).unwrap_err().to_string().contains("hunter2"), "{url}");
        assert!(!AllowedDestinations::parse(&[url]).unwrap_err().to_string().contains("hunter2"), "{url}");
    }
}

#[test]
fn loopback_allows_local_servers_on_any_port() {
    assert_rule(
        &[LOOPBACK],
        &["http://127.0.0.1:9/a", "splunk+https://LOCALHOST", "postgres://[0::1]:7/a", "http://127.1.2.3"],
        &["http://127.0.0.1.example", "http://localhost.example", "http://0127.0.0.1", "s3://localhost"],
    );
    assert_rule(&[LOOPBACK], &[], &["http://192.0.2.1", "http://127.0.0.1@a.example", "file:///a"]);
}

#[test]
fn an_entry_that_could_never_match_is_an_error() {
    for entry in ["lake", "https://", "https://*.example", "s3://lake/*", "iceberg+s3://lake", "ftp://a"] {
        let why = AllowedDestinations::parse(&["s3://a", entry]).unwrap_err().to_string();
        assert!(why.starts_with("entry 2 of weir.delivery.allowed.destinations "), "{why}");
    }
}

#[test]
fn an_endpoint_with_a_path_must_equal_an_entry() {
    let list = AllowedDestinations::parse(&["http://store/", "https://proxy/s3/", LOOPBACK]).unwrap();
    for url in ["http://store", "http://STORE:80/", "https://proxy/s3", "http://127.0.0.1:9"] {
        assert_eq!(list.check_endpoint(url), Ok(()), "{url}");
    }
    for url in ["http://store/a", "https://proxy/s3/a", "https://proxy", "http://127.0.0.1:9/a"] {
        assert!(list.check_endpoint(url).is_err(), "{url}");
    }
}

fn list_of(user: &str, entries: &[&str]) -> AllowedDestinations {
    AllowedDestinations::parse_for(entries, wire::Principal::parse(user).as_ref(), None).unwrap()
}

#[test]
fn a_bucket_may_have_a_wildcard() {
    assert_rule(
        &["s3://*--table-s3"],
        &["s3://a1--table-s3/data/x"],
        &["s3://a--table-s3x", "s3://a/--table-s3", "gs://a--table-s3", "s3://*--table-s3"],
    );
}

#[test]
fn an_open_entry_does_not_open_a_limited_one() {
    let entries = [
        "s3://*",
        "s3://lake/b",
        "s3://lake/b/ users=User:b; User:CN=c d%2CO=e",
        "s3://lake/b/ users=User:f",
        "s3://lake/b/public",
        "s3://lake/g users=User:b credentials=g",
    ];
    for (user, may_write) in
        [("User:a", false), ("User:b", true), ("User:CN=c d,O=e", true), ("User:f", true)]
    {
        let list = list_of(user, &entries);
        assert_eq!(list.check("iceberg+s3a://lake/b/t").is_ok(), may_write, "{user}");
        assert_eq!(list.check_below("s3://lake/", &["b/t/x"]).is_ok(), may_write, "{user}");
        assert!(list.check("s3://lake/b2").is_ok() && list.check("s3://lake/b/public/x").is_ok());
        assert!(list.check("s3://lake/g").is_err());
    }
}

#[test]
fn another_spelling_does_not_avoid_a_limit() {
    assert_rule(
        &[LOOPBACK, "http://127.0.0.1:9/n/b users=User:b", "postgres://localhost/b users=User:b"],
        &["http://127.0.0.1:9/n/a", "http://127.0.0.1:8/n/b"],
        &[
            "http://localhost:9/n/b",
            "http://127.0.0.1:9/N/%42",
            "http://127.0.0.1:9/n%2Fb",
            "http://127.0.0.1:9/n;x/b",
            "http://127.0.0.1:9/n/b%1Fc/t",
            "redshift://127.0.0.1:5432/b",
        ],
    );
    assert_rule(&[LOOPBACK, "loopback users=User:b"], &[], &["http://127.0.0.1:9"]);
}

#[test]
fn a_misspelled_limit_is_an_error() {
    for limit in
        ["users=", "users=bob", "user=User:bob", "Users=User:bob", "users = User:bob", "credentials="]
    {
        assert!(AllowedDestinations::parse(&[&format!("s3://lake/b {limit}")]).is_err(), "{limit}");
    }
}

#[test]
fn a_delivery_must_meet_each_limit_of_an_entry() {
    let owner = wire::Principal::parse("User:b");
    for (limits, expected) in [
        ("users=*", [true, true]),
        ("users=User:*", [true, true]),
        ("users=*;User:a", [false, false]),
        ("credentials=f;g", [false, true]),
        ("credentials=g users=User:b", [false, true]),
        ("users=User:a credentials=g", [false, false]),
        ("users=User:a users=User:b", [false, false]),
        ("users=User:b users=User:a", [false, false]),
    ] {
        let list =
            |grant| AllowedDestinations::parse_for(&[format!("s3://a {limits}")], owner.as_ref(), grant);
        assert_eq!(
            [None, Some("g")].map(|it| list(it).unwrap().check("s3://a").is_ok()),
            expected,
            "{limits}"
        );
    }
}
