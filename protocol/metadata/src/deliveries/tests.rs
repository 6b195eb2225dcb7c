//! Who owns a delivery after a change, and which changes need its secrets again.

use super::*;

fn author(name: &'static str) -> Author {
    Author {
        principal: Principal::user(Str::from_static(name)),
        address: IpAddr::from([10, 0, 0, 1]),
        is_administrator: name == "admin",
        is_by_token: name == "token",
        now_ms: 1000,
    }
}

/// `name=value` sets, and `name` deletes.
fn change(present: &Values, user: &'static str, changes: &[&str]) -> Result<Values, String> {
    let parse = |text: &&str| match text.split_once('=') {
        Some((name, value)) => (Str::from(name), Some(Str::from(value))),
        None => (Str::from(*text), None),
    };
    decide_change("d", present, &changes.iter().map(parse).collect(), &author(user))
}

fn created() -> Values {
    let new = change(&Values::new(), "alice", &["topic=t", "to=http://a", "secret.token=x"]).unwrap();
    assert_eq!((&*new[OWNER], &*new[PENDING], &*new[VERSION]), ("User:alice", RESET, "1000"));
    change(&new, "alice", &[PENDING]).unwrap()
}

#[test]
fn an_operator_keeps_the_owner_and_the_secrets() {
    for setting in ["paused=true", "interval=5s", "pending=reset", "pending=resend", "to=http://a"] {
        let values = change(&created(), "bob", &[setting]).unwrap();
        assert_eq!(
            (&*values[OWNER], &*values["secret.token"], &*values[VERSION]),
            ("User:alice", "x", "1002")
        );
    }
}

#[test]
fn a_user_who_redefines_a_delivery_owns_it_and_gives_the_secrets_again() {
    for setting in [
        "to=http://b",
        "jq=.a",
        "dead.letter.topic=mine",
        "credentials=c",
        "secret.other=y",
        "owner=User:bob",
    ] {
        let error = change(&created(), "bob", &[setting]).unwrap_err();
        assert!(error.ends_with("secret.token"), "{setting}: {error}");
        assert_eq!(change(&created(), "bob", &[setting, "secret.token"]).unwrap()[OWNER], *"User:bob");
    }
    assert_eq!(change(&created(), "bob", &["secret.token=x"]).unwrap()[OWNER], *"User:bob");
}

#[test]
fn the_owner_gives_the_secrets_again_only_if_their_receiver_may_change() {
    assert!(change(&created(), "alice", &["jq=.a", "secret.other=y"]).is_ok());
    assert!(change(&created(), "alice", &["to=http://b"]).is_err());
    assert!(change(&created(), "alice", &["aws.endpoint.url=http://b"]).is_err());
}

#[test]
fn only_an_administrator_names_another_owner() {
    let with = |user, owner| change(&Values::new(), user, &["topic=t", "to=http://a", owner]);
    assert!(with("bob", "owner=User:alice").unwrap_err().contains("Alter on the cluster"));
    assert_eq!(with("admin", "owner=User:alice").unwrap()[OWNER], *"User:alice");
    assert!(with("admin", "owner=Node:self").is_err());
    assert!(with("token", "jq=.").unwrap_err().contains("delegation token"));
    assert!(change(&created(), "bob", &["owner.address=10.0.0.2"]).is_err());
    assert_eq!(change(&created(), "bob", &[OWNER, "secret.token"]).unwrap()[OWNER], *"User:bob");
}

#[test]
fn a_change_of_another_version_is_refused() {
    let error = |present: &Values, version| change(present, "alice", &["paused=true", version]).unwrap_err();
    assert!(error(&created(), "previous.version=0").contains("already exists"));
    assert!(error(&created(), "previous.version=1000").contains("has just changed"));
    assert!(error(&Values::new(), "previous.version=1000").contains("does not exist"));
    assert!(change(&created(), "alice", &["previous.version=1001"]).is_ok());
}

#[test]
fn other_offsets_need_a_reset_but_a_restored_delivery_keeps_its_own() {
    assert!(change(&created(), "alice", &["tasks=2"]).unwrap_err().contains("must be reset"));
    assert!(change(&created(), "alice", &["tasks=2", "pending=reset"]).is_ok());
    let restored = change(&Values::new(), "admin", &["topic=t", "to=http://a", "restored=true"]).unwrap();
    assert!(!restored.contains_key(PENDING));
}

#[test]
fn a_url_with_a_password_is_refused_and_not_repeated() {
    let error = change(&Values::new(), "alice", &["topic=t", "to=postgres://u:s3cret@db/x"]).unwrap_err();
    assert!(error.contains("password") && !error.contains("s3cret"));
}

#[test]
fn only_deleting_both_ends_deletes_the_delivery() {
    assert_eq!(change(&created(), "bob", &[TOPIC, TO]), Ok(Values::new()));
    assert!(change(&created(), "bob", &[TO]).unwrap_err().contains("required"));
}
