//! Tests of how options map to ACLs and filters, and of `--dry-run`.

use clap::Parser;
use metadata::acls::Authorizer;

use super::*;
use crate::cli::{Cli, Command};

fn change(line: &str) -> AclChangeArgs {
    let words = ["weir", "acl"].into_iter().chain(line.split_whitespace());
    match Cli::try_parse_from(words).expect(line).command {
        Command::Acl(args) => match args.command {
            AclCommand::Add(change) | AclCommand::Remove(change) => change,
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

fn summaries(entries: &[Acl]) -> Vec<String> {
    let operation = |acl: &Acl| Operation::from_code(acl.operation).map_or("?", Operation::name);
    entries.iter().map(|acl| format!("{} {} {}", acl.principal, operation(acl), acl.resource_name)).collect()
}

#[test]
fn roles_expand_to_the_same_acls_as_in_kafkas_tool() {
    let producer =
        entries(&change("add --allow-principal User:a --producer --idempotent --topic t")).expect("valid");
    let expected =
        ["User:a WRITE t", "User:a CREATE t", "User:a DESCRIBE t", "User:a IDEMPOTENT_WRITE kafka-cluster"];
    assert_eq!(summaries(&producer), expected);
    let consumer =
        entries(&change("add --allow-principal User:a --consumer --topic t --group g")).expect("valid");
    assert_eq!(summaries(&consumer), ["User:a READ t", "User:a DESCRIBE t", "User:a READ g"]);
    let all = entries(&change("add --deny-principal User:b --topic t")).expect("valid");
    assert_eq!(summaries(&all), ["User:b ALL t"]);
}

#[test]
fn invalid_options_are_rejected_with_advice() {
    for (line, word) in [
        ("add --allow-principal User:a", "--topic"),
        ("add --topic t", "--allow-principal"),
        ("add --allow-principal a --topic t", "User:a"),
        ("add --allow-principal User:a --topic t --operation Fly", "READ"),
        ("add --allow-principal User:a --group t --operation Write", "does not apply to a GROUP"),
        ("add --allow-principal User:a --topic t --allow-host example.org", "10.0.0.0/8"),
        ("add --allow-principal User:a --topic t --resource-pattern-type any", "prefixed"),
    ] {
        let why = entries(&change(line)).expect_err(line);
        assert!(why.contains(word), "{line}: {why}");
    }
}

#[test]
fn a_trailing_wildcard_gets_a_hint() {
    assert!(
        star_hint("orders*")
            .is_some_and(|hint| hint.ends_with("name orders and add --resource-pattern-type prefixed"))
    );
    assert_eq!((star_hint("*"), star_hint("orders")), (None, None));
}

#[test]
fn a_dry_run_shows_the_affected_principals() {
    let rules = Authorizer::Standard { super_users: vec![Str::from("User:root")], allow_if_no_entry: true };
    let new = entries(&change("add --allow-principal User:a --operation Read --topic t")).expect("valid");
    let output = effects::show(&rules, Vec::new(), new.into_iter().collect()).expect("shown");
    let mut text = Vec::new();
    output.write(crate::output::Format::Json, &mut text).expect("into memory");
    let rows: Vec<BTreeMap<String, String>> = serde_json::from_slice(&text).expect("JSON");
    let of = |principal: &str, operation: &str| {
        let row = rows.iter().find(|row| row["principal"] == principal && row["operation"] == operation);
        row.map(|row| row["change"].as_str())
    };
    assert_eq!(of("User:<anybody else>", "READ"), Some("loses"), "the first entry shuts everybody else out");
    assert_eq!((of("User:a", "READ"), of("User:a", "WRITE")), (None, Some("loses")));
}

#[test]
fn pasted_names_are_trimmed() {
    let words = ["weir", "acl", "add", "--allow-principal", "User:ann ", "--operation", " Read"];
    let more = ["--topic", " orders\n", "--allow-host", " 10.0.0.1 "];
    let Command::Acl(parsed) = Cli::try_parse_from(words.into_iter().chain(more)).expect("valid").command
    else {
        panic!("it is `weir acl`")
    };
    let AclCommand::Add(typed) = parsed.command else { panic!("it is `add`") };
    let new = entries(&typed.clone().trimmed()).expect("valid");
    assert_eq!(
        (summaries(&new), new[0].host.as_str()),
        (vec!["User:ann READ orders".to_owned()], "10.0.0.1")
    );

    let removes = |before: &[Acl]| {
        let mut typed = typed.clone();
        typed.operations.clear();
        typed.allow_hosts.clear();
        let filters = removed_of(before, typed).expect("valid");
        before
            .iter()
            .filter(|acl| filters.iter().any(|filter| matches(filter, acl)))
            .cloned()
            .collect::<Vec<_>>()
    };
    let made_by_an_earlier_release =
        Acl { principal: Str::from("User:ann "), resource_name: Str::from(" orders\n"), ..new[0].clone() };
    assert_eq!(removes(&new), new);
    let both = [new[0].clone(), made_by_an_earlier_release.clone()];
    assert_eq!(removes(&both), [made_by_an_earlier_release], "what is written exactly so goes first");
}

#[test]
fn remove_filters_only_by_the_given_options() {
    let filters = removed(&change("remove --topic t")).expect("valid");
    assert_eq!((filters.len(), filters[0].operation, filters[0].permission_type), (1, acls::ANY, acls::ANY));
    let filters =
        removed(&change("remove --topic t --allow-principal User:a --operation Read")).expect("valid");
    let filter = &filters[0];
    assert_eq!(filter.principal_filter.as_deref(), Some("User:a"));
    assert_eq!((filter.operation, filter.host_filter.as_deref()), (Operation::Read.code(), None));
}

#[test]
fn the_role_of_a_delivery_covers_only_that_delivery_and_can_be_removed() {
    let options = "--allow-principal User:a --delivery d --topic t";
    let added = entries(&change(&format!("add {options}"))).expect("valid");
    let prefixed = added.iter().filter(|acl| acl.pattern_type == PatternType::Prefixed.code());
    assert_eq!(summaries(&prefixed.cloned().collect::<Vec<_>>()), ["User:a WRITE weir.delivery.d."]);
    let all = summaries(&added);
    for right in
        ["READ t", "WRITE d.dead-letters", "ALTER_CONFIGS weir.delivery.d", "READ weir.delivery.d.resend"]
    {
        assert!(all.contains(&format!("User:a {right}")), "{right}: {all:?}");
    }
    assert!(!all.contains(&"User:a WRITE t".to_owned()));
    let filters = removed(&change(&format!("remove {options}"))).expect("valid");
    assert!(added.iter().all(|acl| filters.iter().any(|filter| matches(filter, acl))));
    let other = entries(&change("add --allow-principal User:a --topic t --operation Write")).expect("valid");
    assert!(!filters.iter().any(|filter| matches(filter, &other[0])));
}
