//! Tests of the readers, and of what follows from the tables.

use super::*;

/// The settings of release 0.2.0 that its plans leave out, except secrets.
const WITHOUT_EFFECT_IN_0_2: &str = "from interval batch.bytes paused dead.letter.topic credentials user aws.access.key.id \
    aws.region aws.endpoint.url aws.virtual.hosted.style.request aws.checksum.algorithm aws.server.side.encryption \
    aws.sse.kms.key.id azure.storage.account.name azure.storage.endpoint azure.client.id azure.tenant.id \
    azure.authority.host google.base.url iam.role ssl.mode ssl.ca.pem catalog.aws.access.key.id catalog.aws.region \
    catalog.aws.service catalog.client.id catalog.oauth.url catalog.oauth.scope catalog.vended.credentials \
    schema.registry.url request.timeout.ms ack.timeout.ms maintenance snapshots.age.ms snapshots.max transform";
const WITH_EFFECT_IN_0_2: &str = "topic to tasks jq schemas kpl.unpack mode tombstones key.fields database table schema \
    error.output error.prefix error.type protocol format request.records.max request.bytes.max reject.statuses \
    source.arn attributes partition.by schema.evolution table.create catalog.warehouse prefix prefix.jq \
    file.extension time.zone delimiter compression index timestamp.field metadata.field progress.table staging.url \
    staging.region source sourcetype host acks on.failure event.source batch.size window parallel concurrency \
    filter retries record.age.max bisect partial.failures call.timeout";

fn setting<K>(kind: K) -> Setting<K> {
    Setting { name: "a", effect: Effect::Output, default: None, meaning: "", kind }
}

/// Another digest would repeat the records of a batch that is open during an upgrade.
#[test]
fn plans_count_the_same_settings_as_in_release_0_2() {
    let mut wrong = Vec::new();
    for (names, expected) in [(WITHOUT_EFFECT_IN_0_2, false), (WITH_EFFECT_IN_0_2, true)] {
        let is_declared = |name: &str| catalog::declarations().any(|it| it.name == name);
        wrong.extend(
            names.split(' ').filter(|name| !is_declared(name) || has_effect_on_output(name) != expected),
        );
    }
    assert!(wrong.is_empty(), "{wrong:?}");
    assert_eq!(
        ["secret.a", "transform.retries", "on.failure.aws.region"].map(has_effect_on_output),
        [false, false, true]
    );
}

#[test]
fn all_declarations_of_a_name_agree_on_its_effect() {
    let differing =
        catalog::declarations().filter(|it| (it.effect == Effect::Output) != has_effect_on_output(it.name));
    assert_eq!(differing.map(|it| it.name).collect::<Vec<_>>(), [""; 0]);
}

#[test]
#[allow(clippy::disallowed_methods)]
fn the_reference_page_of_deliveries_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/delivery-settings.md");
    if std::env::var_os("WEIR_WRITE").is_some() {
        std::fs::write(path, reference_page()).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == reference_page(), "run `make settings`");
}

#[test]
fn only_a_setting_that_was_taken_or_shared_is_known() {
    let number = Setting { default: Some("3"), ..setting(Number(1..=9)) };
    let mut options = Options::new([("a", "7"), ("defaults", "0.3")]);
    assert_eq!(options.peek(&number).unwrap(), Some(7));
    assert!(options.clone().finish().is_err());
    assert_eq!(options.share(&number).unwrap(), Some(7));
    assert!(options.clone().finish().is_ok());
    assert_eq!([options.get(&number).unwrap(), options.get(&number).unwrap()], [7, 3]);
    assert_eq!(options.find(&number).unwrap(), None);
    assert!(options.part("transform").has_new_defaults());
    assert!(Options::new([("defaults", "1")]).finish().is_err());
}

#[test]
fn a_new_delivery_cannot_contradict_its_grant() {
    let granted = Options::new([("table", "theirs"), ("secret.token", "x")]).values;
    let replaced = |defaults, name, value| {
        let mut options = Options::new([("defaults", defaults), (name, value)]);
        options.replace(&granted).ok().and(options.value("table").map(str::to_owned))
    };
    assert_eq!(replaced("0.3", "table", "mine"), None);
    assert_eq!(replaced("0.3", "secret.token", "x"), None);
    assert_eq!(replaced("0.3", "table", "theirs").as_deref(), Some("theirs"));
    assert_eq!(replaced("0.2", "table", "mine").as_deref(), Some("theirs"));
}

#[test]
fn errors_that_are_made_of_parts_keep_their_texts() {
    let options = || Options::new([("a", "7")]);
    let unclosed = SettingError::Template("prefix", crate::destinations::TemplateError::UnclosedExpression);
    for (error, text) in [
        (options().get(&setting(Flag)).unwrap_err(), r#"a is "7", but must be one of false, true"#),
        (options().get(&setting(Number(1..=2))).unwrap_err(), "a is 7, but must be from 1 to 2"),
        (options().get(&setting(Seconds(1..=2))).unwrap_err(), r#"a is "7", but must be from 1s to 2s"#),
        (Options::default().get(&setting(Text)).unwrap_err(), "the setting a is required"),
        (options().finish().unwrap_err().within("b"), "b: this destination has no setting a"),
        (SettingError::ErrorPrefix(unclosed.into()), "error.prefix has a !{ without }"),
    ] {
        assert_eq!(error.to_string(), text);
    }
}
