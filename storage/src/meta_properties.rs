//! The file `meta.properties`, which names the cluster and the node that own a log dir.

mod copy;

use std::io;
use std::path::Path;

use host::Fs;
use protocol::{ClusterId, Uuid, properties};

use crate::log_dirs::LogDirError;

const META: &str = "meta.properties";

/// The content of `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    pub cluster_id: String,
    pub node_id: i32,
    pub directory_id: Uuid,
}

impl MetaProperties {
    /// None if the file does not exist.
    ///
    /// # Errors
    /// `Damaged`, `Version`, `Io`.
    pub fn read(fs: &Fs, dir: &Path) -> Result<Option<MetaProperties>, LogDirError> {
        let path = dir.join(META);
        if !fs.exists(&path) {
            return Ok(None);
        }
        let bytes =
            fs.read_to_end(&path).map_err(|source| LogDirError::Io { dir: dir.to_owned(), source })?;
        MetaProperties::parse(dir, &bytes).map(Some)
    }

    fn parse(dir: &Path, bytes: &[u8]) -> Result<MetaProperties, LogDirError> {
        let path = dir.join(META);
        // Treat a file that is not text as empty.
        let read = properties::read(bytes).unwrap_or_default();
        let find = |name: &str| {
            let found = read.iter().rfind(|property| property.name == name);
            found.map(|property| property.value.trim())
        };
        let damaged = |name| LogDirError::Damaged { file: path.clone(), name };
        let value = |name: &'static str| find(name).filter(|value| !value.is_empty()).ok_or(damaged(name));
        let version = value("version")?;
        if !["1", "2"].contains(&version) {
            return Err(LogDirError::Version { file: path.clone(), found: version.to_owned() });
        }
        Ok(MetaProperties {
            cluster_id: value("cluster.id")?.to_owned(),
            node_id: value("node.id")?.parse().map_err(|_| damaged("node.id"))?,
            directory_id: value("directory.id")?.parse().map_err(|_| damaged("directory.id"))?,
        })
    }

    /// Checks that the directory belongs to this node and cluster.
    ///
    /// # Errors
    /// `OtherNode`, `OtherCluster`.
    pub fn check(&self, dir: &Path, cluster_id: &str, node_id: i32) -> Result<(), LogDirError> {
        let dir = || dir.to_owned();
        if self.node_id != node_id {
            return Err(LogDirError::OtherNode { dir: dir(), found: self.node_id, expected: node_id });
        }
        if !ClusterId::from(cluster_id).is(&self.cluster_id) {
            let found = self.cluster_id.clone();
            let expected = cluster_id.to_owned();
            return Err(LogDirError::OtherCluster { dir: dir(), found, expected });
        }
        Ok(())
    }

    /// # Errors
    /// When writing fails.
    pub fn write(&self, fs: &Fs, dir: &Path) -> io::Result<()> {
        self.write_version(fs, dir, 1)
    }

    /// Version 2 has the same fields. It marks a directory whose logs may lack records that are in tiered storage.
    pub(crate) fn write_version(&self, fs: &Fs, dir: &Path, version: u8) -> io::Result<()> {
        let MetaProperties { cluster_id, node_id, directory_id } = self;
        let cluster_id = properties::line("cluster.id", cluster_id);
        let text = format!("version={version}\n{cluster_id}node.id={node_id}\ndirectory.id={directory_id}\n");
        fs.atomic_write(&dir.join(META), text.as_bytes())?;
        MetaProperties::keep_copy(fs, dir);
        Ok(())
    }
}
