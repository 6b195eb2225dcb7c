//! Generates `docs/reference/commands.md` from the definitions of the command line.
//!
//! The test fails if the page is outdated. With `WEIR_WRITE=1` it rewrites the page.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

use std::fmt::Write as _;
use std::path::Path;

use clap::{Arg, ArgAction, Command};

const PAGE: &str = "docs/reference/commands.md";

const INTRODUCTION: &str = "\
# Commands

This page lists every `weir` command with its arguments and options. `weir COMMAND --help` prints the same
descriptions, and `weir --version` prints the version. See also the [rules of all commands](command-line.md),
the [settings](settings.md) of a node and the [index](../README.md) of the manual.

<!-- Generated from tools/src/cli by `make settings`. Do not edit. -->
";

fn page() -> String {
    let mut root = tools::cli::command();
    root.build();
    let common = common_options(&root);

    let mut page = INTRODUCTION.to_owned();
    write_subcommands(&mut page, "weir", &root);
    page.push_str("\n## Common options\n");
    page.push_str("The commands that connect to a cluster accept these options, in any place.\n");
    write_arguments(&mut page, &common);
    for command in subcommands(&root) {
        write_command(&mut page, "weir", command, &common);
    }
    page
}

/// The options of `cli::Target`, which the page lists only once.
fn common_options(root: &Command) -> Vec<&Arg> {
    let topic = root.find_subcommand("topic").unwrap();
    topic.get_arguments().filter(|argument| argument.is_global_set()).collect()
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|child| child.get_name() != "help" && !child.is_hide_set())
}

fn write_command(page: &mut String, parent: &str, command: &Command, common: &[&Arg]) {
    let name = format!("{parent} {}", command.get_name());
    let level = if parent == "weir" { "##" } else { "###" };
    let about = command.get_long_about().or(command.get_about()).unwrap();
    writeln!(page, "\n{level} {name}\n{}", sentences(&about.to_string())).unwrap();
    let aliases: Vec<&str> = command.get_visible_aliases().collect();
    if !aliases.is_empty() {
        writeln!(page, "\nAlias: {}.", code_list(&aliases)).unwrap();
    }
    if !command.is_subcommand_required_set() {
        let usage = command.clone().render_usage().to_string();
        let lines: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
        writeln!(page, "\n```text\n{}\n```", lines.join("\n")).unwrap();
    }

    let mut own: Vec<&Arg> = command.get_arguments().collect();
    own.retain(|argument| !argument.is_hide_set() && argument.get_id() != "help");
    own.retain(|argument| !(argument.is_global_set() && common.contains(argument)));
    own.sort_by_key(|argument| !argument.is_positional());
    write_arguments(page, &own);
    if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
        writeln!(page, "\n```text\n{}\n```", text.to_string().trim_end()).unwrap();
    }
    if parent == "weir" && command.get_arguments().any(|argument| argument.get_id() == "bootstrap") {
        page.push_str("\nThe [common options](#common-options) apply.\n");
    }

    write_subcommands(page, &name, command);
    for child in subcommands(command) {
        write_command(page, &name, child, common);
    }
}

fn write_subcommands(page: &mut String, name: &str, command: &Command) {
    if subcommands(command).next().is_some() {
        page.push_str("\n| command | description |\n|---|---|\n");
    }
    for child in subcommands(command) {
        let name = format!("{name} {}", child.get_name());
        let about = sentences(&child.get_about().unwrap().to_string());
        writeln!(page, "| [`{name}`](#{}) | {} |", name.replace(' ', "-"), cell(&about)).unwrap();
    }
}

fn write_arguments(page: &mut String, arguments: &[&Arg]) {
    if !arguments.is_empty() {
        page.push_str("\n| argument | description |\n|---|---|\n");
    }
    for argument in arguments {
        writeln!(page, "| `{}` | {} |", cell(&syntax(argument)), cell(&description(argument))).unwrap();
    }
}

fn syntax(argument: &Arg) -> String {
    match argument.get_short() {
        Some(short) if argument.get_long().is_some() => format!("-{short}, {argument}"),
        _ => argument.to_string(),
    }
}

fn description(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help()).unwrap();
    let mut text = sentences(&help.to_string());
    if matches!(argument.get_action(), ArgAction::Set | ArgAction::Append) {
        let mut values = Vec::new();
        for value in argument.get_possible_values().iter().filter(|value| !value.is_hide_set()) {
            values.push(match value.get_help() {
                Some(help) => format!("`{}` ({})", value.get_name(), escape(&help.to_string())),
                None => format!("`{}`", value.get_name()),
            });
        }
        if !values.is_empty() {
            write!(text, " Values: {}.", values.join(", ")).unwrap();
        }
        let defaults: Vec<_> = argument.get_default_values().iter().map(|v| v.to_string_lossy()).collect();
        if !defaults.is_empty() {
            write!(text, " Default: {}.", code_list(&defaults)).unwrap();
        }
    }
    if let Some(variable) = argument.get_env() {
        write!(text, " Environment variable: `{}`.", variable.display()).unwrap();
    }
    if let Some(aliases) = argument.get_visible_aliases().filter(|aliases| !aliases.is_empty()) {
        let aliases: Vec<String> = aliases.iter().map(|alias| format!("--{alias}")).collect();
        write!(text, " Alias: {}.", code_list(&aliases)).unwrap();
    }
    text
}

fn code_list(words: &[impl AsRef<str>]) -> String {
    let quoted: Vec<String> = words.iter().map(|word| format!("`{}`", word.as_ref())).collect();
    quoted.join(", ")
}

/// A help text as Markdown, with the final full stop that clap removes.
fn sentences(help: &str) -> String {
    let mut text = escape(help.trim());
    if !text.ends_with('.') {
        text.push('.');
    }
    text
}

/// Escapes the characters that Markdown would interpret, except between backticks.
fn escape(help: &str) -> String {
    let mut text = String::new();
    let mut in_code = false;
    for character in help.chars() {
        if character == '`' {
            in_code = !in_code;
        }
        if !in_code && "*<[\\".contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

/// A table cell has one line, and a bar would end it even between backticks.
fn cell(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

#[test]
fn the_command_reference_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE);
    let expected = page();
    if std::env::var_os("WEIR_WRITE").is_some() {
        std::fs::write(&path, &expected).unwrap();
    }
    let actual = std::fs::read_to_string(&path).unwrap_or_default();
    let difference = actual.lines().zip(expected.lines()).find(|(actual, expected)| actual != expected);
    assert!(
        actual == expected,
        "{PAGE} is out of date: run `make settings`. First difference: {difference:?}"
    );
}

#[test]
fn markdown_is_escaped_outside_of_code() {
    assert_eq!(sentences("ssl.*, <ID> or `a* <b>`"), "ssl.\\*, \\<ID> or `a* <b>`.");
    assert_eq!(cell("`a|b`\n\nc"), "`a\\|b` c");
}
