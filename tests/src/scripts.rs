//! Turns the scripts of a suite in another language into tests, so that each can be selected, timed and run in parallel.

use crate::process::root;

/// Defines a test for each name, which calls `$run` with that name. One more test fails if a file that matches the
/// pattern is not listed.
#[macro_export]
macro_rules! script_tests {
    ($run:ident, $pattern:literal, [$($name:ident),* $(,)?]) => {
        $(
            #[test]
            fn $name() {
                $run(stringify!($name));
            }
        )*

        #[test]
        fn every_script_is_listed() {
            assert_eq!($crate::scripts::names($pattern), [$(stringify!($name)),*]);
        }
    };
}

/// The sorted texts that the `*` of a pattern such as `tests/aws/short_*.py` stands for.
pub fn names(pattern: &str) -> Vec<String> {
    let (dir, file) = pattern.rsplit_once('/').expect("the pattern has a directory");
    let (prefix, suffix) = file.split_once('*').expect("the pattern has a star");
    let entries = std::fs::read_dir(root().join(dir)).expect("the directory exists");
    let files = entries.flatten().map(|entry| entry.file_name());
    let mut names: Vec<String> = files
        .filter_map(|file| Some(file.to_str()?.strip_prefix(prefix)?.strip_suffix(suffix)?.to_owned()))
        .collect();
    names.sort();
    names
}
