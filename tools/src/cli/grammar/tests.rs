//! Walks the whole tree of commands.

use admin::position::Position;

use super::*;
use crate::cli::tests::commands;
use crate::cli::values;

/// The last words of the commands that only read, or only serve. All others need `--dry-run`.
const READING: &str = "list describe lag offsets wait versions check diff history plan verify find-hanging export \
    drill health quorum log-dirs size balancer dump-metadata random-uuid consume completions server worker";

fn parsed(line: &str) -> Result<String, String> {
    let words = ["weir"].into_iter().chain(line.split_whitespace()).map(OsString::from);
    parse(words).map(|cli| format!("{cli:?}")).map_err(|error| error.to_string())
}

fn option<'a>(command: &'a Command, spelling: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|it| match spelling.strip_prefix("--") {
        Some(long) => it.get_long() == Some(long) || it.get_all_aliases().unwrap_or_default().contains(&long),
        None => it.get_short() == spelling.chars().nth(1),
    })
}

fn accepts(argument: &Arg, value: &str) -> bool {
    let alone = Command::new("weir").arg(Arg::new("value").value_parser(argument.get_value_parser().clone()));
    alone.try_get_matches_from(["weir", value]).is_ok()
}

#[test]
fn every_noun_shows_the_regular_verbs_or_gives_a_tip() {
    command().debug_assert();
    for (name, noun) in commands().into_iter().filter(|(name, it)| name != "weir" && it.has_subcommands()) {
        for (verb, synonyms) in VERBS {
            let Some(found) = noun.find_subcommand(verb) else {
                assert!(check_verb(noun.get_name(), verb).is_err(), "`{name} {verb}` is missing");
                continue;
            };
            assert!(
                found.get_name() == verb || found.get_visible_aliases().any(|it| it == verb),
                "{name} {verb}"
            );
            for synonym in synonyms {
                assert_eq!(noun.find_subcommand(synonym).unwrap().get_name(), found.get_name(), "{name}");
            }
        }
    }
    assert!(parsed("partition add t").unwrap_err().contains("weir topic alter"));
}

#[test]
fn every_change_has_a_dry_run_that_excludes_execute() {
    for (name, command) in commands() {
        let reads =
            READING.split(' ').any(|word| word == command.get_name()) || name == "weir delivery import";
        if reads && name != "weir partition verify" || command.has_subcommands() {
            continue;
        }
        let dry_run = option(&command, "--dry-run").unwrap_or_else(|| panic!("`{name}` lacks --dry-run"));
        assert!(dry_run.get_long() == Some("dry-run") && !dry_run.is_hide_set(), "{name}");
        let error = command.clone().try_get_matches_from(["weir", "--dry-run", "--execute"]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ArgumentConflict, "{name}");
    }
}

#[test]
fn options_of_one_kind_accept_the_same_forms() {
    for (name, command) in commands() {
        for argument in command.get_arguments().filter(|it| it.get_action().takes_values()) {
            let kind = argument.get_value_names().map_or("", |names| names[0].as_str());
            let long = argument.get_long().unwrap_or_default();
            let forms: &[&str] = match kind {
                "DURATION" => &["90s", "1h30m", "PT5M", "2 minutes", "5000ms"],
                "SIZE" => &["64MiB", "1.5GB"],
                "RATE" => &["64MiB", "400Mbit/s"],
                "POSITION" => &["beginning", "last:10", "1h", "2026-11-24", "group:g"],
                "SECONDS" | "BYTES" | "MS" | "WHEN" => panic!("`{name} --{long}` has a unit of its own"),
                _ => &[],
            };
            assert!(forms.iter().all(|form| accepts(argument, form)), "{name} --{long}");
            assert!(long != "from" || kind == "POSITION", "{name} --from");
            assert!(long != "output" || kind == "FORMAT", "{name} --output");
            assert!(long != "topic" || argument.get_short() == Some('t'), "{name} --topic");
            assert!(!long.ends_with("-bytes") || kind == "SIZE", "{name} --{long}");
        }
    }
}

#[test]
fn global_options_may_precede_every_command_that_connects() {
    let root = command();
    for (name, command) in commands().into_iter().filter(|(_, it)| !it.has_subcommands()) {
        let path = &name["weir ".len()..];
        if ["server", "security", "completions"].iter().any(|noun| path.starts_with(noun)) {
            continue;
        }
        assert!(
            GLOBAL_OPTIONS.iter().all(|it| *it == "--registry" || option(&command, it).is_some()),
            "{name}"
        );
        let line = format!("weir -b h:1 -ojson --profile=p --timeout 5s {path} --help");
        let words = in_regular_order(&root, line.split(' ').map(OsString::from).collect()).unwrap();
        let help = root.clone().try_get_matches_from(words).unwrap_err();
        assert!(help.kind() == ErrorKind::DisplayHelp && help.to_string().contains(&name), "{help}");
    }
}

#[test]
fn every_command_and_option_of_release_0_2_0_remains() {
    let mut root = command();
    root.build();
    for line in include_str!("release-0.2.0.txt").lines().skip(1) {
        let (path, items) = line.split_once(':').unwrap();
        let command = path.split(' ').fold(&root, |above, word| above.find_subcommand(word).expect(path));
        let mut positionals = command.get_positionals();
        let mut known = Vec::new();
        for item in items.split_whitespace() {
            if item.contains("ARG") {
                known.push(
                    positionals.next().filter(|it| item == "ARG" || !it.is_required_set()).expect(line),
                );
                continue;
            }
            let item = if path == "function run" && item == "--output=" { "--output-topic=" } else { item };
            let (names, old) = item.split_once('=').unwrap_or((item, ""));
            let found: Vec<&Arg> = names.split(',').map(|name| option(command, name).expect(line)).collect();
            assert!(found.iter().all(|it| *it == found[0]), "{path} {item}");
            assert_eq!(found[0].get_action().takes_values(), item.contains('='), "{path} {item}");
            let new = found[0].get_default_values().first().and_then(|it| it.to_str()).unwrap_or_default();
            let is_same =
                values::size(old) == values::size(new) || values::duration(old) == values::duration(new);
            assert!(!item.contains('=') || old == new || is_same, "{path} {item}: {new}");
            known.push(found[0]);
        }
        assert!(command.get_arguments().all(|it| !it.is_required_set() || known.contains(&it)), "{path}");
    }
}

#[test]
fn other_spellings_mean_the_same_as_the_regular_ones() {
    for (other, regular) in [
        ("acl add --topic t", "acl create -t t"),
        ("acl remove --topic t", "acl delete -t t"),
        ("broker unregister 1", "broker delete 1"),
        ("controller add 1", "controller create 1"),
        ("controller remove 1", "controller delete 1"),
        ("configuration store c f", "configuration create c f"),
        ("configuration show c", "configuration describe c"),
        ("schema register s f", "schema create s f"),
        ("schema show s --registry u", "--registry u schema describe s"),
        ("storage info", "storage describe"),
        ("storage logs", "storage list"),
        ("storage stray --broker 1 discard n", "storage stray delete n --broker 1"),
        ("token expire h", "token delete h"),
        ("config get topic t", "config describe topic t"),
        ("mirror cutover m --from f --still 2", "mirror cutover m --source-config f --still 2s"),
        ("cluster restore --from u", "cluster restore --bucket u"),
        ("cluster rolling-restart --pause 60", "cluster rolling-restart --pause 1m"),
        ("cluster rebalance --execute --throttle 1024", "--execute cluster rebalance --throttle 1KiB/s"),
        ("partition reassign t --generate", "partition reassign t --dry-run"),
        ("group reset-offsets g -t t --by-duration 90M", "group reset-offsets g -t t --by-duration 5400s"),
        ("topic -b a:1 list -b topic:1 --timeout 60", "-b topic:1 --timeout 1m topic ls"),
        ("topic delete t", "topic rm t --execute"),
        ("--dry-run topic delete t", "topic delete t --dry-run"),
        ("topic -b h:1 consume t -f beginning", "consume t --from earliest -b h:1"),
        ("consume --topic t --topic=u", "consume t u"),
        ("topic create --topic t --partitions 2", "topic create t -p 2"),
        ("topic produce t -k :", "produce t --key-separator :"),
        ("function run f --topic t --output json -- h", "function run f -t t --output-topic json -- h"),
    ] {
        assert_eq!(parsed(other).unwrap(), parsed(regular).unwrap(), "{other}");
    }
    assert!(parsed("function run f -t t -- h --output x").unwrap().contains("\"--output\""));
    assert!(parsed("consume t --from 5").unwrap().contains(&format!("{:?}", Position::Offset(5))));
    assert!(parsed("topic delete t --dry-run").unwrap().contains("is_dry_run: true"));
}
