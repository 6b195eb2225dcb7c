//! Builds the command line that resumes a failed rolling restart, with the original options and the remaining nodes.

use std::borrow::Cow;
use std::time::Duration;

use crate::cli::{RollingRestartArgs, Target};
use crate::output::Format;

pub(super) fn command(target: &Target, args: &RollingRestartArgs, left: &[i32]) -> String {
    let config = target.command_config.as_ref().map(|path| path.to_string_lossy());
    let options = [
        ("-b", target.bootstrap.clone()),
        ("--command-config", config.map(Cow::into_owned)),
        ("-o", (target.format == Format::Json).then(|| "json".to_owned())),
        ("--timeout", target.timeout.map(duration)),
        ("--command", args.command.clone()),
        ("--pause", Some(duration(args.pause))),
    ];
    let mut words = vec!["weir cluster rolling-restart".to_owned()];
    words.extend(options.into_iter().filter_map(|(name, value)| Some(format!("{name} {}", quoted(&value?)))));
    words.extend(args.force.then(|| "--force".to_owned()));
    words.extend(left.iter().map(|id| format!("--node {id}")));
    words.join(" ")
}

fn duration(value: Duration) -> String {
    if value.subsec_millis() == 0 { value.as_secs().to_string() } else { format!("{}ms", value.as_millis()) }
}

/// Quotes text as one shell word.
fn quoted(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._:-/,@=".contains(c);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.into(),
        false => format!("'{}'", text.replace('\'', r"'\''")).into(),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, ClusterCommand, Command};

    #[test]
    fn the_command_to_resume_keeps_the_options() {
        let words =
            ["-b", "h:1,h:2", "--timeout", "50", "-c", "ssh {host} 'true'", "--pause", "9", "--force"];
        let cli =
            Cli::parse_from([&["weir", "cluster", "rolling-restart", "--node", "1"], &words[..]].concat());
        let Command::Cluster(args) = cli.command else { panic!("{:?}", cli.command) };
        let ClusterCommand::RollingRestart(restart) = args.command else { panic!("{:?}", args.command) };
        let expected = r"weir cluster rolling-restart -b h:1,h:2 --timeout 50 --command 'ssh {host} '\''true'\''' --pause 9 --force --node 3 --node 2";
        assert_eq!(command(&args.target, &restart, &[3, 2]), expected);
    }
}
