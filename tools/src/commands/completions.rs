//! `weir completions`: prints shell completion scripts.

use std::io::Write;

use clap_complete::Shell;

/// Prints the script.
pub fn write(shell: Shell) -> Result<(), String> {
    crate::output::check_write(std::io::stdout().write_all(&script(shell)).as_ref().err())
}

fn script(shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut crate::cli::command(), "weir", &mut script);
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shell_completes_commands_and_options() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = String::from_utf8(script(shell)).expect("text");
            for word in ["reset-offsets", "dump-metadata", "bootstrap-server", "to-datetime"] {
                assert!(script.contains(word), "{shell}: {word}");
            }
        }
    }
}
