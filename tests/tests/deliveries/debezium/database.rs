//! A PostgreSQL server with logical decoding. The user `weir` needs no password for the database `postgres`.

use std::process::Command;

use tests::process::{free_port, root, runtimes};

const PRELUDE: &str = include_str!("../../../../services/delivery/tests/postgres_programs.sh");

/// Installs the software if it is missing, and returns its path.
pub(crate) fn software(name: &str) -> Option<String> {
    let found = Command::new(root().join("services/delivery/tests/software.sh")).arg(name).output().unwrap();
    if !found.status.success() {
        assert!(std::env::var_os("CI").is_none(), "{found:?}");
        eprintln!("SKIPPED: {name} cannot be installed");
        return None;
    }
    Some(String::from_utf8(found.stdout).unwrap().trim().to_owned())
}

pub(crate) struct Database {
    pub(crate) port: u16,
    programs: String,
    directory: tempfile::TempDir,
}

impl Database {
    pub(crate) fn start() -> Option<Database> {
        let programs = software("postgres")?;
        let database = Database { port: free_port(), programs, directory: tempfile::tempdir().unwrap() };
        let script = format!(
            "run initdb -N -U weir -A trust -E UTF8 --no-locale data
             run pg_ctl -D data -l log -o \"-F -c jit=off -c wal_level=logical -c TimeZone=GMT -p {} -h 127.0.0.1 -k ''\" start",
            database.port
        );
        runtimes::run(database.shell(&script), b"");
        Some(database)
    }

    pub(crate) fn url(&self) -> String {
        format!("postgres://weir@127.0.0.1:{}/postgres", self.port)
    }

    /// A line for each row, with `|` between its fields.
    pub(crate) fn sql(&self, statements: &str) -> String {
        let command = self.shell(&format!("run psql -XqAt -v ON_ERROR_STOP=1 {}", self.url()));
        runtimes::run(command, statements.as_bytes()).trim().to_owned()
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("{PRELUDE}\n{script}"), &self.programs]).current_dir(&self.directory);
        command
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = self.shell("run pg_ctl -D data -m immediate stop").output();
    }
}
