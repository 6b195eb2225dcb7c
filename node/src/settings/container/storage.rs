//! The data directory, the cluster id and the quorum of a container. Kafka's images format a node at its first start.

use std::path::{Path, PathBuf};

use super::setup::{Setup, exists};
use crate::settings::container::error::ContainerError;
use crate::settings::{FirstStart, read_file};

/// `WEIR_LOG_DIRS` in Weir's image.
const IMAGE_DIR: &str = "/var/lib/weir";
/// The data directories of Confluent's and Bitnami's images.
const USUAL_DIRS: [&str; 2] = ["/var/lib/kafka/data", "/bitnami/kafka/data"];
/// Directories that exist without a volume.
const SYSTEM_DIRS: [&str; 5] = ["/", "/tmp", "/var", "/var/lib", "/usr"];
/// The id that Apache's image uses without `CLUSTER_ID`.
const APACHE_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

pub(super) fn translate(setup: &mut Setup<'_>) -> Result<(), ContainerError> {
    let mut dirs = setup.list("log.dirs", setup.value("log.dir").unwrap_or("weir-data"));
    dirs.extend(setup.value("metadata.log.dir").map(str::to_owned));
    let stored_id = dirs.iter().find_map(|dir| stored_cluster_id(setup, dir));
    if stored_id.is_none() {
        setup.settings.first_start = Some(FirstStart::default());
    }
    if let Some(why) = would_split(setup) {
        match stored_id {
            Some(_) => setup.note(why),
            None => return Err(ContainerError::SeparateClusters(why)),
        }
    }
    let obstacle = set_cluster_id(setup, stored_id.as_deref()).err();
    if let Some(first) = &mut setup.settings.first_start {
        first.obstacle = obstacle.map(|why| why.to_string());
    }
    Ok(())
}

fn locate(setup: &Setup<'_>, dir: &str) -> PathBuf {
    if dir.starts_with('/') { setup.path(dir) } else { PathBuf::from(dir) }
}

/// None if the directory is not formatted.
fn stored_cluster_id(setup: &Setup<'_>, dir: &str) -> Option<String> {
    let file = locate(setup, dir).join("meta.properties");
    let id = read_file(&file).unwrap_or_default().into_iter().find(|property| property.name == "cluster.id");
    exists(&file).then(|| id.map(|property| property.value).unwrap_or_default())
}

/// The default of Weir's image must not keep the data off a mounted volume.
/// `of_kafka` is `log.dirs` as a config file or a variable of a Kafka image sets it.
pub(super) fn use_mounted_volume(setup: &mut Setup<'_>, of_kafka: Option<&str>) {
    if setup.value("log.dirs") != Some(IMAGE_DIR)
        || !setup.is_from("log.dirs", "WEIR_")
        || of_kafka == Some(IMAGE_DIR)
    {
        return;
    }
    let is_mounted = |dirs: &&str| {
        dirs.split(',').all(|dir| {
            let mut above =
                Path::new(dir.trim()).ancestors().filter_map(Path::to_str).filter(|it| !it.is_empty());
            above.any(|it| !SYSTEM_DIRS.contains(&it) && exists(&locate(setup, it)))
        })
    };
    let mounted = match of_kafka {
        Some(dirs) => Some(dirs).filter(is_mounted),
        None => USUAL_DIRS.into_iter().find(is_mounted),
    };
    match (mounted, of_kafka) {
        (Some(dirs), _) if stored_cluster_id(setup, IMAGE_DIR).is_none() => {
            setup.settings.set("log.dirs", dirs, Some("the mounted volume".to_owned()));
        }
        (Some(dirs), _) => {
            setup.note(format!("{dirs} is not used, because {IMAGE_DIR} has the data of this node"))
        }
        (None, Some(dirs)) => {
            setup.note(format!("the data is in {IMAGE_DIR}, because no volume is mounted at {dirs}"))
        }
        (None, None) => {}
    }
}

/// Explains why each node with these variables would become a cluster of its own.
fn would_split(setup: &Setup<'_>) -> Option<String> {
    let has_quorum = setup.value(VOTERS).or(setup.value(BOOTSTRAP_SERVERS)).is_some();
    let mut zookeeper =
        ["KAFKA_ZOOKEEPER_CONNECT", "KAFKA_CFG_ZOOKEEPER_CONNECT", "WEIR_ZOOKEEPER_CONNECT"].into_iter();
    if let Some(variable) = zookeeper.find(|name| !has_quorum && setup.variable(name).is_some()) {
        return Some(format!(
            "{variable} is set, but Weir does not use ZooKeeper, so each broker would be a separate cluster. For a \
             single node, remove the variable. For a cluster, give every node the same cluster.id (CLUSTER_ID) and \
             controller.quorum.voters (KAFKA_CONTROLLER_QUORUM_VOTERS=1@host1:9093,...), and set process.roles and a \
             CONTROLLER listener"
        ));
    }
    let has_id = setup.value("node.id").or(setup.value("broker.id")).is_some();
    let commands = [
        ("KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND", VOTERS, has_quorum),
        ("KAFKA_NODE_ID_COMMAND", "node.id", has_id),
        ("KAFKA_BROKER_ID_COMMAND", "node.id", has_id),
    ];
    let (variable, name, _) =
        commands.into_iter().find(|(name, _, is_set)| !is_set && setup.variable(name).is_some())?;
    Some(format!("{variable} is not supported, because the image has no shell: set {name} instead"))
}

fn set_cluster_id(setup: &mut Setup<'_>, stored_id: Option<&str>) -> Result<(), ContainerError> {
    let variables = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];
    let given = variables.into_iter().find_map(|name| Some((name, setup.variable(name)?.trim())));
    let initial_controllers =
        setup.variable("KAFKA_INITIAL_CONTROLLERS").filter(|_| setup.value(VOTERS).is_none());
    if let Some(stored_id) = stored_id {
        if let Some((variable, _)) = given.filter(|(_, id)| *id != stored_id) {
            setup.note(format!("{variable} is ignored: this node is formatted for the cluster {stored_id}"));
        }
        return Ok(());
    }
    if let Some(first) = &mut setup.settings.first_start {
        first.initial_controllers = initial_controllers.map(str::to_owned);
    }
    let is_of_kafka = setup.is_from(VOTERS, "KAFKA_") || setup.is_from(BOOTSTRAP_SERVERS, "KAFKA_");
    let is_dynamic = setup.value(VOTERS).is_none() && setup.value(BOOTSTRAP_SERVERS).is_some();
    if setup.value("cluster.id").is_some() {
        return Ok(());
    }
    let joins = setup.value("controller.quorum.auto.join.enable") == Some("true");
    if is_of_kafka && is_dynamic && setup.has_role("controller") && initial_controllers.is_none() && !joins {
        return Err(ContainerError::NoVoters);
    }
    let needs_id = is_of_kafka && (is_dynamic || !super::is_alone(&setup.settings.values));
    // Clusters with the same id would share their directory in a bucket.
    let has_default = !super::is_bitnami(setup) && setup.value("weir.remote.storage.url").is_none();
    match given {
        Some((variable, id)) => setup.fill_in("cluster.id", id, variable),
        None if needs_id && has_default => {
            setup
                .note(format!("CLUSTER_ID is not set; using {APACHE_CLUSTER_ID}, like Apache Kafka's image"));
            setup.fill_in("cluster.id", APACHE_CLUSTER_ID, "CLUSTER_ID");
        }
        None if needs_id => {
            return Err(ContainerError::NoClusterId);
        }
        None => {}
    }
    Ok(())
}
