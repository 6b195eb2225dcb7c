//! Who owns a delivery after a change, and which changes need its secrets again.

use super::*;

fn author(name: &'static str) -> Author {
    Author {
        principal: Principal::user(Str::from_static(name)),
        address: IpAddr::from([10, 0, 0, name.as_bytes()[1]]),
        is_administrator: name == "admin",
        is_by_token: name == "token",
        now_ms: 1000,
    }
}

/// `name=value` sets, and `name` deletes.
fn change(present: &Values, user: &'static str, changes: &[&str]) -> Result<Values, String> {
    change_at(3, present, user, changes)
}

fn change_at(level: u8, present: &Values, user: &'static str, changes: &[&str]) -> Result<Values, String> {
    let parse = |text: &&str| match text.split_once('=') {
        Some((name, value)) => (Str::from(name), Some(Str::from(value))),
        None => (Str::from(*text), None),
    };
    decide_change("d", present, &changes.iter().map(parse).collect(), &author(user), level >= 3)
}

fn created() -> Values {
    let new = change(&Values::new(), "alice", &["topic=t", "to=http://a", "secret.token=x"]).unwrap();
    assert_eq!((&*new[OWNER], &*new[PENDING], &*new[VERSION]), ("User:alice", RESET, "1000"));
    change(&new, "alice", &[PENDING]).unwrap()
}

#[test]
fn an_operator_keeps_the_owner_and_the_secrets() {
    for setting in [
        "paused=true",
        "interval=5s",
        "pending=reset",
        "pending=resend",
        "pending=dismiss",
        "skip=t:0:1",
        "tasks=2",
        "to=http://a",
    ] {
        let values = change(&created(), "bob", &[setting]).unwrap();
        assert_eq!(
            (&*values[OWNER], &*values["secret.token"], &*values[VERSION]),
            ("User:alice", "x", "1002")
        );
    }
}

#[test]
fn another_user_must_take_a_delivery_over_and_give_the_secrets_again() {
    for setting in
        ["to=http://b", "jq=.a", "dead.letter.topic=mine", "credentials=c", "secret.other=y", OWNER]
    {
        let error = change(&created(), "bob", &[setting, "secret.token=x"]).unwrap_err();
        assert!(error.contains("--owner User:bob"), "{setting}: {error}");
        let error = change(&created(), "bob", &[setting, "owner=User:bob"]).unwrap_err();
        assert!(error.ends_with("secret.token"), "{setting}: {error}");
        let taken = change(&created(), "bob", &[setting, "owner=User:bob", "secret.token"]).unwrap();
        assert_eq!(taken[OWNER], *"User:bob");
    }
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
    assert!(change(&created(), "alice", &["topic=u", "secret.token"]).unwrap_err().contains("must be reset"));
    assert!(change(&created(), "alice", &["topic=u", "secret.token", "pending=reset"]).is_ok());
    let restored = change(&Values::new(), "admin", &["topic=t", "to=http://a", "restored=true"]).unwrap();
    assert!(!restored.contains_key(PENDING) && !restored.contains_key(DEFAULTS));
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

#[test]
fn an_administrator_keeps_the_owner_and_its_address_unless_it_names_another() {
    let owner = |values: Values| [OWNER, OWNER_ADDRESS].map(|name| values[name].clone());
    for changes in [&["jq=.a"][..], &["to=http://b", "secret.token"], &["jq=.a", "owner=User:alice"]] {
        assert_eq!(owner(change(&created(), "admin", changes).unwrap()), owner(created()), "{changes:?}");
    }
    for setting in ["to=http://b", "owner=User:admin"] {
        assert!(change(&created(), "admin", &[setting]).unwrap_err().ends_with("secret.token"));
    }
    let taken = change(&created(), "admin", &["owner=User:admin", "secret.token"]).unwrap();
    assert_eq!(taken[OWNER], *"User:admin");
}

#[test]
fn new_defaults_and_formats_need_level_3() {
    assert_eq!(change(&created(), "alice", &[DEFAULTS]).unwrap()[DEFAULTS], *NEW_DEFAULTS);
    let old = change_at(2, &Values::new(), "alice", &["topic=t", "to=http://a"]).unwrap();
    let old = change(&old, "alice", &[PENDING, "jq=.a"]).unwrap();
    assert!(!old.contains_key(DEFAULTS));
    for setting in [
        "tasks=2",
        "skip=t:0:1",
        "pending=dismiss",
        "on.reject=stop",
        "column.types=a:json",
        "rounding=true",
        "from=7",
        "from=last:7",
        "table=!{field:a}",
        "defaults=0.3",
    ] {
        assert!(change_at(2, &old, "alice", &[setting]).unwrap_err().contains("weir.version=3"), "{setting}");
        assert!(change(&old, "alice", &[setting]).is_ok(), "{setting}");
    }
    assert!(change_at(2, &old, "alice", &["tasks=2", "pending=reset"]).is_ok());
}

#[test]
fn a_reset_forgets_the_skipped_records_and_cannot_be_replaced() {
    let skipping = change(&created(), "bob", &["skip=t:0:1"]).unwrap();
    let resetting = change(&skipping, "bob", &["pending=reset"]).unwrap();
    assert!(skipping.contains_key(SKIP) && !resetting.contains_key(SKIP));
    assert!(change(&resetting, "bob", &["pending=dismiss"]).unwrap_err().contains("a reset must end"));
}

#[test]
fn a_pattern_matches_whole_names_but_no_topic_of_the_cluster_or_of_a_delivery() {
    let shop = Selection::new("d", "", r"shop\.(\w+)", "").unwrap();
    assert_eq!(["shop.a", "my.shop.a", "shop.a.b"].map(|topic| shop.matches(topic)), [true, false, false]);
    assert_eq!(shop.group("shop.a", 1), Some("a"));
    let all = Selection::new("d", "", ".*", "bad").unwrap();
    for topic in ["__consumer_offsets", "_schemas", "bad", "other.dead-letters", "d.transformed"] {
        assert!(!all.matches(topic), "{topic}");
    }
    for source in [&["topic.pattern=("][..], &["topic.pattern=a", "topic=a"]] {
        let changes = [source, &["to=http://a"]].concat();
        assert!(change(&Values::new(), "alice", &changes).unwrap_err().contains("topic.pattern"));
    }
}

#[test]
fn a_pattern_leaves_out_topics_with_a_lookahead_or_a_lookbehind() {
    for pattern in [r"(?!.*\.(audit|log)$)shop\.(.*)", r"shop\.(.*)(?<!\.audit|\.log)"] {
        let shop = Selection::new("d", "", pattern, "").unwrap();
        let topics = ["shop.orders", "shop.audits", "shop.audit", "shop.log", "orders"];
        assert_eq!(topics.map(|it| shop.matches(it)), [true, true, false, false, false], "{pattern}");
        assert_eq!((shop.groups(), shop.group("shop.orders", 1)), (1, Some("orders")));
    }
    assert!(Selection::new("d", "", r"shop\.(?!audit).*", "").is_err());
}

#[test]
fn settings_that_release_0_3_rejects_need_level_4() {
    let check = |level, present: &Values, settings: &[&str]| {
        let mut features = Features::default();
        features.set(&Str::from_static(crate::features::WEIR_VERSION), level);
        check_formats_4(&features, present, &change(present, "alice", settings).unwrap())
    };
    let old = change(&Values::new(), "alice", &["topic.pattern=a.*", "to=http://a"]).unwrap();
    for setting in [
        "nested.values=json",
        "column.types.a=n:double",
        "key.fields.a=id",
        "key.check=record",
        "topic.pattern=(?!ab).*",
        "topic.pattern=.*(?<!b)",
    ] {
        assert_eq!(check(3, &old, &[setting]), Err(NeedsFormats4(setting.to_owned())));
        assert_eq!(check(4, &old, &[setting]), Ok(()));
        assert_eq!(check(3, &change(&old, "alice", &[setting]).unwrap(), &["paused=true"]), Ok(()));
    }
    let released = ["column.types=n:double", "key.fields=id", "key.check=true", r"topic.pattern=\Qa.\E(.*)"];
    assert_eq!(check(3, &old, &released), Ok(()));
}
