//! The rules that all commands share: dry runs, verbs, and the places of global options.

use std::collections::VecDeque;
use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, CommandFactory, FromArgMatches};

use super::Cli;

/// The id of [`dry_run`].
const ONLY_CHECKS: &str = "only_checks";
/// They may precede the noun. Each has a value.
const GLOBAL_OPTIONS: [&str; 9] = [
    "-b",
    "--bootstrap-server",
    "--bootstrap",
    "--command-config",
    "--profile",
    "--registry",
    "--timeout",
    "-o",
    "--output",
];
/// The regular verbs, and the words of other tools for them.
const VERBS: [(&str, &[&str]); 4] =
    [("list", &["ls"]), ("describe", &["get", "show"]), ("create", &["add"]), ("delete", &["remove", "rm"])];
/// The regular verbs that have no meaning for a noun, and what the user may want instead.
const TIPS: [(&str, &[&str], &str); 12] = [
    ("partition", &["create"], "`weir topic alter TOPIC --partitions COUNT` adds partitions"),
    ("partition", &["delete"], "a topic cannot lose partitions; `weir topic delete-records` empties one"),
    ("broker", &["create"], "a broker joins the cluster when you start it with `weir server`"),
    ("group", &["create"], "its first consumer creates a group, and so does `weir group reset-offsets`"),
    ("transaction", &["create"], "only a producer can begin a transaction"),
    (
        "function",
        &["delete"],
        "stop `weir function run` and use `weir group delete`, or `weir delivery delete`",
    ),
    (
        "cluster",
        &["list", "create", "delete"],
        "`weir server` starts a cluster, and `weir profile` names clusters",
    ),
    (
        "features",
        &["create", "delete"],
        "`weir cluster features set NAME=LEVEL` enables or disables a feature",
    ),
    (
        "audit",
        &["list", "describe", "create", "delete"],
        "nodes write the audit log; see `weir audit verify`",
    ),
    ("security", &["list", "describe", "delete"], "it only writes files; see `weir user` and `weir acl`"),
    ("storage", &["delete"], "`weir storage stray delete` deletes the logs that brokers have set aside"),
    ("stray", &["create"], "only brokers set logs aside"),
];

/// `--dry-run` for a command that acts by default. It sets `Client::is_dry_run`, which the command must honour.
pub(super) fn dry_run() -> Arg {
    let help = "Only check the change and show it";
    Arg::new(ONLY_CHECKS)
        .long("dry-run")
        .action(ArgAction::SetTrue)
        .help(help)
        .display_order(super::AFTER_OWN_OPTIONS - 2)
}

// `--dry-run` for a command that acts only with `--execute`. A doc comment would become the command's description.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct DryRunByDefault {
    /// Only show the change (the default)
    #[arg(long, conflicts_with = "execute")]
    pub dry_run: bool,
}

/// The whole tree of commands.
pub fn command() -> Command {
    with_shared_spellings(Cli::command())
}

fn with_shared_spellings(mut command: Command) -> Command {
    for (verb, synonyms) in VERBS {
        let Some(name) = command.find_subcommand(verb).map(|it| it.get_name().to_owned()) else { continue };
        let free: Vec<&str> =
            synonyms.iter().copied().filter(|it| command.find_subcommand(it).is_none()).collect();
        command = command.mut_subcommands(|it| if it.get_name() == name { it.aliases(&free) } else { it });
    }
    let id_of =
        |long| command.get_arguments().find(|it| it.get_long() == Some(long)).map(|it| it.get_id().clone());
    if let (Some(dry_run), None) = (id_of("dry-run"), id_of("execute")) {
        let execute = Arg::new("execute").long("execute").action(ArgAction::SetTrue).conflicts_with(dry_run);
        command = command.arg(execute.help("Make the change (the default)").hide(true));
    }
    command
        .mut_args(|it| if it.get_long() == Some("topic") { it.short('t') } else { it })
        .mut_args(|it| if is_position(&it) { it.allow_hyphen_values(true) } else { it })
        .mut_subcommands(with_shared_spellings)
}

/// An age may be written as `-1h`.
fn is_position(argument: &Arg) -> bool {
    argument.get_value_names().is_some_and(|names| names.iter().any(|name| name.as_str() == "POSITION"))
}

fn without_variables(command: Command) -> Command {
    command.mut_args(|argument| argument.env(None)).mut_subcommands(without_variables)
}

/// Parses a command line, which starts with the name of the program.
pub fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let root = command();
    let words = in_regular_order(&root, words.into_iter().collect())?;
    let mut matches = root.try_get_matches_from(&words)?;
    // The variables of one cluster must not mix with the profile of another.
    if is_typed(&matches, "profile") || matches.subcommand_matches("profile").is_some() {
        matches = without_variables(command()).try_get_matches_from(&words)?;
    }
    let mut cli = Cli::from_arg_matches(&matches)?;
    if let Some(target) = cli.command.target_mut() {
        target.is_dry_run = is_typed(&matches, ONLY_CHECKS);
        if target.profile.as_ref().is_some_and(|name| !name.is_empty()) && !is_typed(&matches, "profile") {
            if is_typed(&matches, "bootstrap") || is_typed(&matches, "command_config") {
                target.profile = None;
            } else if target.bootstrap.is_some() || target.command_config.is_some() {
                let message =
                    "WEIR_PROFILE is set together with WEIR_BOOTSTRAP or WEIR_COMMAND_CONFIG; unset one\n";
                return Err(clap::Error::raw(ErrorKind::ArgumentConflict, message));
            }
        }
    }
    Ok(cli)
}

fn is_typed(matches: &ArgMatches, id: &str) -> bool {
    let is_here =
        matches.ids().any(|it| it == id) && matches.value_source(id) == Some(ValueSource::CommandLine);
    is_here || matches.subcommand().is_some_and(|(_, below)| is_typed(below, id))
}

/// Moves global options behind the noun, and `--dry-run` and `--execute` behind the verb, where clap expects them.
fn in_regular_order(root: &Command, mut rest: VecDeque<OsString>) -> Result<Vec<OsString>, clap::Error> {
    let mut words = Vec::from_iter(rest.pop_front());
    let mut globals = Vec::new();
    let mut switches = Vec::new();
    let mut path = Vec::new();
    let mut command = root;
    while let Some(word) = rest.front().and_then(|word| word.to_str()).filter(|_| command.has_subcommands()) {
        if path == ["topic"] && ["produce", "consume"].contains(&word) {
            command = root;
            path.clear();
        }
        if let Some(count) = words_of_global_option(word) {
            globals.extend(rest.drain(..count.min(rest.len())));
        } else if ["--dry-run", "--execute"].contains(&word) {
            switches.extend(rest.pop_front());
        } else if let Some(child) = command.find_subcommand(word) {
            command = child;
            path.push(child.get_name());
            rest.pop_front();
        } else {
            check_verb(command.get_name(), word)?;
            break;
        }
    }
    if path == ["function", "run"] {
        rename_output(&mut rest);
    }
    if matches!(path[..], ["topic", ..] | ["produce" | "consume"])
        && command.get_arguments().all(|it| it.get_long() != Some("topic"))
    {
        drop_topic_option(&mut rest);
    }
    if let Some((noun, verbs)) = path.split_first() {
        words.push(noun.into());
        words.extend(globals.into_iter().chain(verbs.iter().map(OsString::from)).chain(switches));
    }
    words.extend(rest);
    Ok(words)
}

/// 1 if the word includes the value, and 2 if the value follows.
fn words_of_global_option(word: &str) -> Option<usize> {
    GLOBAL_OPTIONS.into_iter().find_map(|option| match word.strip_prefix(option)? {
        "" => Some(2),
        value => (value.starts_with('=') || !option.starts_with("--")).then_some(1),
    })
}

fn check_verb(noun: &str, word: &str) -> Result<(), clap::Error> {
    let verb = VERBS.iter().find(|(_, synonyms)| synonyms.contains(&word)).map_or(word, |(verb, _)| *verb);
    match TIPS.iter().find(|(name, verbs, _)| *name == noun && verbs.contains(&verb)) {
        Some((_, _, tip)) => {
            let message = format!("'{noun}' has no subcommand '{word}'\n\n  tip: {tip}\n");
            Err(clap::Error::raw(ErrorKind::InvalidSubcommand, message))
        }
        None => Ok(()),
    }
}

/// Kafka's tools name the topic with `--topic`, where these commands have an argument.
fn drop_topic_option(options: &mut VecDeque<OsString>) {
    options.retain(|word| word != "--topic");
    for word in options {
        if let Some(name) = word.to_str().and_then(|word| word.strip_prefix("--topic=")) {
            *word = name.into();
        }
    }
}

/// After `function run`, `--output` names a topic, as in release 0.2.0. The handler's arguments follow `--`.
fn rename_output(options: &mut VecDeque<OsString>) {
    for word in options.iter_mut().take_while(|word| **word != "--") {
        let rest = word.to_str().and_then(|word| word.strip_prefix("--output"));
        if let Some(rest) = rest.filter(|rest| rest.is_empty() || rest.starts_with('=')) {
            *word = format!("--output-topic{rest}").into();
        }
    }
}

#[cfg(test)]
mod tests;
