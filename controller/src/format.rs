//! Opens and formats the metadata directory.
//!
//! ```text
//!   meta.properties             version, cluster.id, node.id, directory.id (Kafka's format)
//!   controller.started          marks that a store was created in this directory
//!   .lock                       held by a running Weir or Kafka node; by its broker if this is also a log dir
//!   bootstrap.checkpoint        the initial users, if given when formatting (Kafka's format)
//!   __cluster_metadata-0/
//!     .lock                     held while the controller runs
//!     weir/                     the key-value store: Raft log, vote, snapshots
//!     0...0-0...0.checkpoint    the initial voters (Kafka's format); Kafka 4.4 also stores the initial users here
//! ```
//!
//! **Invariant:** a directory without meta.properties is formatted automatically only if this node is the only voter or
//! the cluster id is configured. A directory is rejected if it belongs to another node or cluster, or contains a Kafka
//! controller's log. It is also rejected if only its store is missing: under the old directory id, the node could
//! contradict its earlier votes and acknowledgements.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{Fs, LockGuard};
use metadata::Record;
use protocol::ids::METADATA_TOPIC;
use protocol::properties;
use protocol::{ClusterId, Uuid};
use storage::{COPY_FROM_KAFKA, LogDirError, MetaProperties};

use crate::kv::{self, Kv, KvKind};
use crate::raft::batches;
use crate::raft::types::{Membership, RaftId, Voter};

/// The format version of meta.properties.
const VERSION: &str = "1";
pub(crate) const STARTED: &str = "controller.started";
/// The same file name as in Kafka.
const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// Kafka's file name for the checkpoint of an empty log.
pub(crate) const FIRST_CHECKPOINT: &str = "00000000000000000000-0000000000.checkpoint";

/// Why a metadata directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{0} is in use by another process; stop the Weir or Kafka node that uses it")]
    InUse(PathBuf),
    #[error("{path} has {name}={found}, but the configuration has {expected}")]
    Foreign { path: PathBuf, name: &'static str, found: String, expected: String },
    #[error(
        "{path} has no valid {name}; restore the original value: `weir controller list` shows directory.id, \
         and meta.properties of any other node contains cluster.id"
    )]
    Property { path: PathBuf, name: &'static str },
    #[error(transparent)]
    Version(LogDirError),
    #[error(
        "{0} is not formatted and this node is not the only voter; set cluster.id or run `weir storage format`"
    )]
    NotFormatted(PathBuf),
    #[error("cannot read the initial controllers from {path}: {why}")]
    FirstVoters { path: PathBuf, why: String },
    #[error("cannot read the bootstrap metadata from {path}: {why}")]
    FirstRecords { path: PathBuf, why: String },
    #[error(
        "{0} is missing, so this node has lost its metadata log and its recorded vote. Remove meta.properties \
         and controller.started too, and format the directory again, so that the node joins with a new \
         directory id. If the other voters have no majority, run `weir controller force-quorum` on a controller that has \
         the metadata. If no controller has the metadata, run `weir storage rebuild-metadata` instead"
    )]
    StoreMissing(PathBuf),
    #[error(
        "{path} is damaged ({source}); this node must not vote without its metadata log and its recorded \
         vote. If the other controllers have a majority, remove {path}, meta.properties and \
         controller.started, and format the directory again, so that the node joins with a new directory id. \
         Otherwise run `weir controller force-quorum` on a controller with intact metadata, or \
         `weir storage rebuild-metadata` if there is none"
    )]
    StoreDamaged { path: PathBuf, source: io::Error },
    #[error("{0} contains the metadata log of Apache Kafka; {COPY_FROM_KAFKA}")]
    KafkaLog(PathBuf),
}

/// The parameters for opening or formatting a directory.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub metadata_dir: PathBuf,
    pub node_id: i32,
    pub cluster_id: Option<ClusterId>,
    /// This node is the only voter, so it may generate a cluster id.
    pub is_sole_voter: bool,
    pub kv: KvKind,
    /// False if this node's broker already locks the directory as one of its log directories.
    pub locks_metadata_dir: bool,
    /// Used if the directory is formatted now.
    pub new_cluster_id: Uuid,
    pub new_directory_id: Uuid,
}

/// An open metadata directory. Dropping it releases the locks.
pub struct Opened {
    pub cluster_id: ClusterId,
    pub directory_id: Uuid,
    /// The initial voters that the directory was formatted with, if any.
    pub first_voters: Option<BTreeMap<RaftId, Voter>>,
    /// The initial records, used if this node creates the metadata log.
    pub first_records: Vec<Record>,
    pub kv: Arc<dyn Kv>,
    pub locks: Vec<LockGuard>,
}

/// The directory whose disk queue the metadata log uses: its fsyncs do not wait behind those of partitions.
pub fn log_dir(metadata_dir: &Path) -> PathBuf {
    metadata_dir.join(format!("{METADATA_TOPIC}-0"))
}

/// Raft's log, vote and snapshots.
pub fn store_dir(metadata_dir: &Path) -> PathBuf {
    log_dir(metadata_dir).join("weir")
}

/// Fails if Apache Kafka has written this directory. It changes nothing.
pub fn refuse_kafka_data(fs: &Fs, metadata_dir: &Path, kind: KvKind) -> Result<(), Error> {
    if let Err(error) = MetaProperties::read(fs, metadata_dir)
        && matches!(&error, LogDirError::Version { found, .. } if found == "0")
        && !kv::is_made(fs, &store_dir(metadata_dir), kind)
    {
        return Err(Error::Version(error));
    }
    let dir = log_dir(metadata_dir);
    let is_log =
        |name: &String| (name.ends_with(".log") || name.ends_with(".checkpoint")) && name != FIRST_CHECKPOINT;
    let has_log = match fs.list(&dir) {
        Ok(names) => names.iter().any(is_log),
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        Err(source) => return Err(Error::Io { path: dir, source }),
    };
    if has_log && !kv::is_made(fs, &store_dir(metadata_dir), kind) {
        return Err(Error::KafkaLog(dir));
    }
    Ok(())
}

/// Opens the directory, and formats it if that is allowed. Runs inside a disk job.
pub fn open(fs: &Fs, wanted: &Wanted) -> Result<Opened, Error> {
    let dir = log_dir(&wanted.metadata_dir);
    let store = store_dir(&wanted.metadata_dir);
    let io = |path: &Path| {
        let path = path.to_owned();
        move |source| Error::Io { path, source }
    };
    kv::create_dir_durably(fs, &dir).map_err(io(&dir))?;
    let lock = |dir: &Path| {
        fs.lock(&dir.join(".lock")).map_err(|source| match source.kind() {
            io::ErrorKind::WouldBlock => Error::InUse(wanted.metadata_dir.clone()),
            _ => Error::Io { path: dir.to_owned(), source },
        })
    };
    let mut locks = vec![lock(&dir)?];
    if wanted.locks_metadata_dir {
        locks.push(lock(&wanted.metadata_dir)?);
    }
    let is_made = kv::is_made(fs, &store, wanted.kv);
    refuse_kafka_data(fs, &wanted.metadata_dir, wanted.kv)?;
    MetaProperties::repair(fs, &wanted.metadata_dir, wanted.node_id);
    if is_made {
        MetaProperties::restore(fs, &wanted.metadata_dir, wanted.node_id);
    }
    let (cluster_id, directory_id) = identity(fs, wanted, is_made)?;
    if !is_made && fs.exists(&wanted.metadata_dir.join(STARTED)) {
        return Err(Error::StoreMissing(store));
    }
    fs.adjust_ballast(&wanted.metadata_dir);
    MetaProperties::keep_copy(fs, &wanted.metadata_dir);
    let kv = kv::open(fs, &store, wanted.kv).map_err(|source| match source.kind() {
        io::ErrorKind::InvalidData => Error::StoreDamaged { path: store.clone(), source },
        _ => Error::Io { path: store.clone(), source },
    })?;
    let has_entries = || kv.scan(fs, &[], &[u8::MAX]).is_ok_and(|entries| !entries.is_empty());
    let checkpoint = dir.join(FIRST_CHECKPOINT);
    let bootstrap = wanted.metadata_dir.join(BOOTSTRAP);
    let read = first_voters(fs, &checkpoint);
    let users_file = if read.is_err() || fs.exists(&bootstrap) { bootstrap } else { checkpoint };
    let first_voters = match read {
        Err(Error::FirstVoters { path, why }) if has_entries() => {
            tracing::warn!(
                file = %path.display(), why,
                "ignoring a damaged checkpoint of the initial controllers; the quorum already exists"
            );
            Some(BTreeMap::new())
        }
        read => read?,
    };
    let first_records = match first_records(fs, &users_file) {
        Err(Error::FirstRecords { path, why }) if has_entries() => {
            tracing::warn!(file = %path.display(), why, "ignoring damaged bootstrap metadata; the quorum already exists");
            Vec::new()
        }
        read => read?,
    };
    Ok(Opened { cluster_id, directory_id, first_voters, first_records, kv, locks })
}

/// Writes a marker that the directory has a store. The store does not depend on it, so it may be written later.
///
/// # Errors
/// Disk errors.
pub fn note_store(fs: &Fs, metadata_dir: &Path) -> io::Result<()> {
    let note = metadata_dir.join(STARTED);
    if fs.exists(&note) { Ok(()) } else { fs.atomic_write(&note, b"") }
}

fn first_voters(fs: &Fs, path: &Path) -> Result<Option<BTreeMap<RaftId, Voter>>, Error> {
    if !fs.exists(path) {
        return Ok(None);
    }
    let bytes = fs.read_to_end(path).map_err(|source| Error::Io { path: path.to_owned(), source })?;
    let voters = batches::first_voters(&bytes.into());
    let bad = |e: batches::Error| Error::FirstVoters { path: path.to_owned(), why: e.to_string() };
    voters.map_err(bad)
}

fn first_records(fs: &Fs, path: &Path) -> Result<Vec<Record>, Error> {
    if !fs.exists(path) {
        return Ok(Vec::new());
    }
    let bytes = fs.read_to_end(path).map_err(|source| Error::Io { path: path.to_owned(), source })?;
    let bad = |e: batches::Error| Error::FirstRecords { path: path.to_owned(), why: e.to_string() };
    let mut records = batches::records_of(&bytes.into()).map_err(bad)?;
    // Use this release's feature levels: a file written by Kafka has the levels of that Kafka release.
    records.retain(|record| !matches!(record, Record::FeatureLevel(_)));
    Ok(records)
}

/// Writes a new cluster's initial records, other than feature levels, to a directory.
///
/// # Errors
/// Disk errors.
pub fn write_first_records(
    fs: &Fs,
    metadata_dir: &Path,
    records: &[Record],
    timestamp_ms: i64,
) -> io::Result<()> {
    kv::create_dir_durably(fs, metadata_dir)?;
    fs.atomic_write(&metadata_dir.join(BOOTSTRAP), &batches::of_records(records, timestamp_ms))
}

/// Writes the initial voters to a directory. A node among them takes part in initializing the quorum at start-up.
///
/// # Errors
/// Disk errors.
pub fn write_first_voters(
    fs: &Fs,
    metadata_dir: &Path,
    voters: &BTreeMap<RaftId, Voter>,
    timestamp_ms: i64,
) -> io::Result<()> {
    let members = Membership::new(vec![voters.keys().copied().collect()], voters.clone());
    let members = members.expect("every voter has a node, and the caller passes at least one");
    let dir = log_dir(metadata_dir);
    kv::create_dir_durably(fs, &dir)?;
    fs.atomic_write(&dir.join(FIRST_CHECKPOINT), &batches::first_checkpoint(&members, timestamp_ms))?;
    // Sync both directory entries too: a node that lost them in a power failure would start as an observer.
    for above in dir.ancestors().skip(1).take(2).filter(|above| !above.as_os_str().is_empty()) {
        fs.sync_dir(above)?;
    }
    Ok(())
}

/// Reads the cluster id and directory id from meta.properties. A missing file is created only if there is no store,
/// because a store is tied to the ids that it was created with.
pub(crate) fn identity(fs: &Fs, wanted: &Wanted, has_store: bool) -> Result<(ClusterId, Uuid), Error> {
    let path = wanted.metadata_dir.join("meta.properties");
    let io = |source| Error::Io { path: path.clone(), source };
    if !fs.exists(&path) && !has_store {
        let cluster_id = match &wanted.cluster_id {
            Some(id) => id.clone(),
            None if wanted.is_sole_voter => wanted.new_cluster_id.into(),
            None => return Err(Error::NotFormatted(wanted.metadata_dir.clone())),
        };
        let text = meta_properties(wanted.node_id, &cluster_id, wanted.new_directory_id);
        fs.atomic_write(&path, text.as_bytes()).map_err(io)?;
        return Ok((cluster_id, wanted.new_directory_id));
    }
    let MetaProperties { cluster_id, node_id, directory_id } =
        match MetaProperties::read(fs, &wanted.metadata_dir) {
            Ok(Some(found)) => found,
            Ok(None) => return Err(Error::Property { path, name: "version" }),
            Err(LogDirError::Damaged { name, .. }) => return Err(Error::Property { path, name }),
            Err(error @ LogDirError::Version { .. }) => return Err(Error::Version(error)),
            Err(error) => return Err(io(io::Error::other(error))),
        };
    let cluster_id = ClusterId::from(cluster_id.as_str());
    let foreign = |name, found, expected| Error::Foreign { path, name, found, expected };
    if node_id != wanted.node_id {
        return Err(foreign("node.id", node_id.to_string(), wanted.node_id.to_string()));
    }
    match &wanted.cluster_id {
        Some(expected) if *expected != cluster_id => {
            Err(foreign("cluster.id", cluster_id.to_string(), expected.to_string()))
        }
        _ => Ok((cluster_id, directory_id)),
    }
}

pub(crate) fn meta_properties(node_id: i32, cluster_id: &ClusterId, directory_id: Uuid) -> String {
    let cluster_id = properties::line("cluster.id", cluster_id.as_str());
    format!("#\n{cluster_id}directory.id={directory_id}\nnode.id={node_id}\nversion={VERSION}\n")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use host::sim::World;

    use super::*;

    /// Runs a test on the disk of a simulated machine.
    fn on_disk(test: impl FnOnce(&Fs, &Wanted) + Send + 'static) {
        let wanted = Wanted {
            metadata_dir: PathBuf::from("/data"),
            node_id: 1,
            cluster_id: Some(Uuid(77).into()),
            is_sole_voter: false,
            kv: KvKind::Journal,
            locks_metadata_dir: true,
            new_cluster_id: Uuid(1),
            new_directory_id: Uuid(2),
        };
        let world = World::new(1);
        let disk = world.node("a").host().disk(&log_dir(&wanted.metadata_dir));
        let run = async move { disk.run_slow(move |fs| test(fs, &wanted)).await };
        world.block_on(Duration::from_secs(60), run).expect("it ends").expect("a disk");
    }

    #[test]
    fn a_directory_that_has_lost_its_store_and_kept_its_id_is_rejected() {
        on_disk(|fs, wanted| {
            drop(open(fs, wanted).expect("a new directory"));
            drop(open(fs, wanted).expect("it is there"));
            note_store(fs, &wanted.metadata_dir).expect("written");
            fs.remove_file(&store_dir(&wanted.metadata_dir).join("kv.journal")).expect("removed");
            let refused = open(fs, wanted).map(drop);
            assert!(matches!(refused, Err(Error::StoreMissing(_))), "{refused:?}");
        });
    }

    #[test]
    fn a_damaged_small_file_is_reported_with_a_remedy_unless_it_is_obsolete() {
        on_disk(|fs, wanted| {
            drop(open(fs, wanted).expect("a new directory"));
            let first_voters = log_dir(&wanted.metadata_dir).join(FIRST_CHECKPOINT);
            fs.atomic_write(&first_voters, b"half a batch").expect("written");
            let refused = open(fs, wanted).map(drop);
            assert!(matches!(refused, Err(Error::FirstVoters { .. })), "{refused:?}");
            fs.remove_file(&first_voters).expect("removed");
            let opened = open(fs, wanted).expect("it is there");
            let mut vote = kv::Batch::default();
            vote.put(&b"v"[..], &b"a promise"[..]);
            opened.kv.write(fs, &vote, true).expect("written");
            drop(opened);
            for damaged in [&b""[..], b"half a batch"] {
                fs.atomic_write(&first_voters, damaged).expect("written");
                drop(open(fs, wanted).expect("the quorum is founded"));
            }
            let meta = wanted.metadata_dir.join("meta.properties");
            let intact = fs.read_to_end(&meta).expect("it is there");
            for damaged in [Some(&intact[..20]), None] {
                damaged
                    .map_or_else(|| fs.remove_file(&meta), |cut| fs.atomic_write(&meta, cut))
                    .expect("damaged");
                drop(open(fs, wanted).expect("the copy repairs it"));
                assert_eq!(fs.read_to_end(&meta).expect("it is there"), intact);
            }
            fs.atomic_write(&wanted.metadata_dir.join("meta.properties.copy"), &intact).expect("written");
            for damaged in [&b""[..], b"version=1\ncluster.id=", &[0xff; 40]] {
                fs.atomic_write(&wanted.metadata_dir.join("meta.properties"), damaged).expect("written");
                let refused = open(fs, wanted).map(drop).expect_err("its identity is unknown").to_string();
                assert!(refused.contains("/data/meta.properties has no valid"), "{refused}");
                assert!(refused.contains("weir controller list"), "{refused}");
            }
            fs.remove_file(&wanted.metadata_dir.join("meta.properties")).expect("removed");
            let refused = open(fs, wanted).map(drop);
            assert!(
                matches!(refused, Err(Error::Property { .. })),
                "a store is not given another id: {refused:?}"
            );
        });
    }
}
