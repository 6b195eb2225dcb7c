//! Follows the manual through a migration, a fail-over and a restore. The commands and the ACLs are its own lines, and
//! librdkafka keeps running meanwhile.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Instant, SystemTime};

use tests::kafka::CommandOutput;
use tests::process::{Node, root, runtimes, weir_binary};
use tests::secured::Secured;
use tests::wait::{LONG_WAIT, ensure};

use super::application::Application;
use super::await_progress;
use super::sites::{PASSWORD, Sites, USER};

const MIGRATION: &str = "guides/migration.md";
const STANDBY: &str = "guides/standby.md";
const RESTORE: &str = "operating/restore.md";
const TOPIC: &str = "orders";

fn page(name: &str) -> String {
    std::fs::read_to_string(root().join("docs").join(name)).unwrap()
}

/// The last line of a page that begins with these words. The first steps come earlier.
fn line(name: &str, beginning: &str) -> String {
    let text = page(name);
    let found = text.lines().map(str::trim).rfind(|line| line.starts_with(beginning));
    found.unwrap_or_else(|| panic!("{name} has no line `{beginning}`")).to_owned()
}

/// A user's terminal, in the directory of a cluster.
struct Terminal<'a> {
    cluster: &'a Secured,
    config: String,
}

impl Terminal<'_> {
    fn of<'a>(sites: &'a Sites, site: usize, user: &str) -> Terminal<'a> {
        Terminal { cluster: &sites.clusters[site], config: sites.client_file(site, user) }
    }

    fn attempt(&self, line: &str) -> CommandOutput {
        let address = Node::bootstrap_of(&self.cluster.nodes);
        let binary = weir_binary().canonicalize().unwrap();
        let path = format!("{}:{}", binary.parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut bash = Command::new("bash");
        bash.args(["-c", &line.replace("west:9092", &address)]).current_dir(&self.cluster.dir);
        bash.env("PATH", path).env("WEIR_BOOTSTRAP", address).env("WEIR_COMMAND_CONFIG", &self.config);
        runtimes::output(bash, b"")
    }

    /// Returns standard error. No comparison may have lacked a permission.
    fn run(&self, line: &str) -> String {
        let output = self.attempt(line);
        assert!(output.code == 0 && !output.err.contains("not compared"), "{line}\n{output:#?}");
        output.err
    }

    fn repeat(&self, line: &str) {
        LONG_WAIT.every_ms(500).until(line, || {
            let output = self.attempt(line);
            ensure(output.code == 0, format!("{output:#?}"))
        });
    }

    fn save(&self, file: &str, text: &str) {
        std::fs::write(self.cluster.dir.join(file), text).unwrap();
    }
}

/// Creates a user with exactly the ACLs that the pages grant to it.
fn create_user(sites: &Sites, site: usize, user: &str, pages: &[&str]) {
    sites.clusters[site].set_user(user, PASSWORD);
    let text: String = pages.iter().copied().map(page).collect();
    let beginning = format!("weir acl add --allow-principal User:{user} ");
    let grants: Vec<&str> = text.lines().filter(|line| line.starts_with(&beginning)).collect();
    assert!(!grants.is_empty(), "{pages:?} grant nothing to {user}");
    for grant in grants {
        let command = grant.split(" #").next().unwrap().trim_end();
        sites.admin(site, &command["weir ".len()..].replace('\'', ""));
    }
}

/// The settings with which a user reaches a cluster, and its address.
fn link_settings(sites: &Sites, site: usize, user: &str) -> String {
    let access = std::fs::read_to_string(sites.client_file(site, user)).unwrap();
    format!("{access}bootstrap.servers={}\n", Node::bootstrap_of(&sites.clusters[site].nodes))
}

fn start_application(sites: &Sites) -> [Application; 1] {
    let applications = [Application::join(sites, "librdkafka", TOPIC, &["classic"])];
    await_progress(&applications, "the start", Instant::now());
    applications
}

#[test]
fn the_runbook_of_a_migration_moves_an_application_and_rolls_it_back() {
    if !runtimes::have("librdkafka") {
        return;
    }
    let sites = Sites::start_apart(&[]);
    create_user(&sites, 0, "mirror", &[MIGRATION]);
    create_user(&sites, 1, "operator", &[MIGRATION]);
    let terminal = Terminal::of(&sites, 1, "operator");
    terminal.save("old.properties", &link_settings(&sites, 0, "mirror"));
    sites.create_topic(TOPIC);
    let [mut application] = start_application(&sites);
    for command in ["plan", "create --from", "describe", "verify old"] {
        terminal.run(&line(MIGRATION, &format!("weir mirror {command}")));
    }
    sites.clusters[1].set_user(USER, PASSWORD);
    application.finish(&sites, 0, &BTreeSet::new());
    drop(application);
    terminal.run(&line(MIGRATION, "weir mirror cutover old"));
    sites.await_offsets(1, "orders-classic", |row| row["lag"] == 0);
    let copied = sites.records(1, TOPIC);
    assert_eq!(copied, sites.records(0, TOPIC));

    sites.switch_name_to(1);
    drop(start_application(&sites));
    // The killed consumer stays a member at the source until its session ends.
    LONG_WAIT.every_ms(500).until("the group at the source is empty", || {
        let groups = sites.admin(0, "group list");
        ensure(groups.lines().any(|it| it.contains("orders-classic") && it.contains("Empty")), groups)
    });
    terminal.run(&line(MIGRATION, "weir mirror rollback old"));
    let returned = sites.records(0, TOPIC);
    assert!(returned.len() > copied.len() && returned == sites.records(1, TOPIC));
}

#[test]
fn the_runbook_of_a_pair_leads_through_a_failover_and_back() {
    if !runtimes::have("librdkafka") {
        return;
    }
    let mut sites = Sites::start_apart(&[]);
    let command = |name: &str| line(STANDBY, &format!("weir -b west:9092 mirror {name}"));
    create_user(&sites, 0, "link", &[STANDBY]);
    (0..2).for_each(|site| create_user(&sites, site, "operator", &[STANDBY]));
    sites.create_topic(TOPIC);
    let mut applications = start_application(&sites);
    let west = Terminal::of(&sites, 1, "operator");
    west.save("east.properties", &link_settings(&sites, 0, "link"));
    west.run(&command("create"));
    west.repeat(&command("drill"));
    sites.await_copied_offsets("orders-classic");
    west.run(&command("verify"));

    sites.lose_first_cluster(&applications);
    Terminal::of(&sites, 1, "operator").run("weir mirror failover dr");
    Terminal::of(&sites, 1, "operator").run(&command("failover"));
    sites.switch_name_to(1);
    await_progress(&applications, "the fail-over", Instant::now());
    Node::launch_all(&mut sites.clusters[0].nodes);
    let [east, west] = [0, 1].map(|site| Terminal::of(&sites, site, "operator"));
    west.run(&command("rejoin"));
    east.run(&command("switchover"));
    await_progress(&applications, "the switchover", Instant::now());
    let saved = sites.saved_values(0, TOPIC);
    applications[0].finish(&sites, 0, &saved);

    let count = sites.records(0, TOPIC).len();
    for command in ["dr  ", "dr --records", "dr --execute"] {
        east.run(&line(STANDBY, &format!("weir mirror replay {command}")));
    }
    assert!(!saved.is_empty() && sites.records(0, TOPIC).len() == count + saved.len());
}

#[test]
fn the_runbook_of_a_restore_brings_back_the_records_and_the_access_of_an_application() {
    if !runtimes::have("librdkafka") {
        return;
    }
    let (bucket, key) = (tempfile::tempdir().unwrap(), "k".repeat(32));
    let mut sites = Sites::start_apart(&[
        "remote.log.storage.system.enable=true",
        &format!("weir.remote.storage.url=file://{}", bucket.path().display()),
        &format!("weir.remote.backup.key={key}"),
        "weir.remote.copy.max.delay.ms=2000",
        "weir.remote.backup.interval.ms=500",
        "remote.log.manager.task.interval.ms=200",
    ]);
    sites.admin(1, "config set broker default weir.remote.restore.pending=true");
    (0..2).for_each(|site| create_user(&sites, site, "operator", &[RESTORE]));
    sites.create_topic(TOPIC);
    let lost = Terminal::of(&sites, 0, "operator");
    lost.run(&line(RESTORE, "weir config set topic orders"));
    let applications = start_application(&sites);
    let written = sites.records(0, TOPIC);
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let time = protocol::calendar::in_utc(now_ms + 1000);
    lost.repeat(&format!("weir cluster restore --dry-run --own --time {time}"));
    lost.run(&line(RESTORE, "weir cluster restore --dry-run --own"));

    sites.clusters[0].nodes.iter_mut().for_each(Node::kill);
    sites.switch_name_to(1);
    let new = Terminal::of(&sites, 1, "operator");
    new.save("backup.key", &format!("{key}\n"));
    new.run(&line(RESTORE, "weir cluster restore --time latest"));
    await_progress(&applications, "the restore", Instant::now());
    let restored = sites.records(1, TOPIC);
    assert!(!written.is_empty() && written.iter().all(|record| restored.contains(record)));
}
