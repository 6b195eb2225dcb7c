//! Ends the access to files for an owner whose directory is removed.
//!
//! Files are addressed by path, and a new owner may get the same path. Jobs of the former owner may still be waiting
//! or running at that time.

use std::io;
use std::sync::{Arc, PoisonError, RwLock};

use crate::DiskGone;

/// The permission to use paths, for the jobs of [`Disk::with_access`](crate::Disk::with_access). Cloning shares it.
#[derive(Clone, Debug, Default)]
pub struct FileAccess {
    is_revoked: Arc<RwLock<bool>>,
}

impl FileAccess {
    /// Makes all later operations on paths fail with [`DiskGone`]. Open files stay usable.
    ///
    /// It waits for the operations that have begun, so call it in a disk job.
    pub fn revoke(&self) {
        *self.is_revoked.write().unwrap_or_else(PoisonError::into_inner) = true;
    }

    pub(crate) fn unless_revoked<T>(&self, operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let is_revoked = self.is_revoked.read().unwrap_or_else(PoisonError::into_inner);
        if *is_revoked { Err(io::Error::other(DiskGone)) } else { operation() }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use super::*;
    use crate::{Fs, Lane, OpenMode};

    async fn check_revocation(host: crate::Host, dir: &Path) {
        let access = FileAccess::default();
        let shared = host.disk(dir);
        let disk = shared.with_access(access.clone());
        let path = dir.join("file");
        let create = move |fs: &Fs| fs.open(&path, OpenMode::Create).map(drop);
        let in_running_job = create.clone();
        let revoked_meanwhile = disk.run_in_background(move |fs| {
            in_running_job(fs).expect("it still has access");
            access.revoke();
            in_running_job(fs)
        });
        let results = [
            revoked_meanwhile.await,
            disk.run(create.clone()).await,
            disk.run_in(&Lane::default(), create.clone()).await,
            disk.read(create.clone()).await,
            disk.run_each(1, vec![create.clone()], |fs, job| job(fs)).await.map(|mut all| all.remove(0)),
        ];
        for result in results {
            assert!(crate::is_transient(&result.unwrap().unwrap_err()), "the disk has not failed");
        }
        shared.run(create).await.unwrap().expect("other owners keep their access");
    }

    #[test]
    fn no_job_of_a_simulated_disk_uses_a_path_after_the_revocation() {
        let world = crate::sim::World::new(1);
        let check = check_revocation(world.node("a").host(), Path::new("/"));
        world.block_on(Duration::from_secs(60), check).expect("it ends");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn no_job_of_a_real_disk_uses_a_path_after_the_revocation() {
        let dir = tempfile::tempdir().unwrap();
        check_revocation(crate::real::host(), dir.path()).await;
    }
}
