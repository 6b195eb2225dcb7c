//! Checks the newest backup of a compacted log. After any damage, its leader copies the whole log again.

use std::sync::Arc;
use std::time::Duration;

use replica::partition::Role;
use tiered::backup::Generation;
use tiered::{Flaw, FlawKind, PartitionKeys, RemoteLog, RemoteStore, Scope};

use super::bucket::{REPLACE_BYTES_PER_MS, REPLACE_WAIT, finding};
use super::{Comparison, Stop};

impl Comparison<'_> {
    pub(super) async fn check_backup(&mut self) -> Result<(), Stop> {
        let (logs, partition) = (self.logs, self.partition);
        let backup = logs.settings(partition, &logs.metadata.current()).backup;
        let copies = partition.role() == Role::Leader && backup.is_some_and(|backup| !backup.is_restored);
        let Some(store) = logs.replicas.remote.as_ref().filter(|_| copies) else { return Ok(()) };
        let completed = partition.backup_dir();
        let mut all = partition.generations(&store.layout).list(&store.bucket).await?;
        all.retain(|one| one.manifest.is_some());
        if let Some(dir) = completed.filter(|dir| all.iter().all(|one| one.keys.dir != *dir)) {
            all.push(Generation { keys: PartitionKeys { dir }, leader_epoch: 0, manifest: None });
        }
        all.retain(|one| !one.is_set_aside());
        let Some(newest) = all.into_iter().max_by_key(Generation::begun_ms) else { return Ok(()) };
        let Some(flaw) = self.first_flaw(store, &newest).await? else { return Ok(()) };
        logging::warn!( topic = %partition.topic, partition = partition.id.partition, object = flaw.key, "an object of a backup is damaged; copying the log again");
        let damage = partition.backup_damage();
        damage.send_replace(true);
        let limit =
            REPLACE_WAIT + Duration::from_millis(partition.measure().log.size_bytes / REPLACE_BYTES_PER_MS);
        // Cancellation is safe: the copy continues.
        let is_repaired = logs
            .host
            .clock()
            .timeout(limit, damage.subscribe().wait_for(|is_damaged| !is_damaged))
            .await
            .is_ok();
        self.report.findings.push(finding(&flaw, is_repaired));
        Ok(())
    }

    async fn first_flaw(
        &mut self,
        store: &Arc<RemoteStore>,
        generation: &Generation,
    ) -> Result<Option<Flaw>, Stop> {
        let Some(manifest) = generation.intact() else {
            let log = self.partition.offsets();
            let offsets = Vec::from([log.log_start.0..log.log_end.0; 1]);
            return Ok(Some(Flaw { kind: FlawKind::Index, key: generation.keys.manifest(), offsets }));
        };
        let remote = RemoteLog::at(store, generation.keys.clone(), Arc::default());
        for segment in &manifest.segments {
            // Compaction has changed the log since, so only the checksums count.
            let scope = Scope {
                downloaded: segment.base_offset..segment.end_offset,
                compared: 0..0,
                compacted_to: i64::MAX,
            };
            if let Some(flaw) = remote.verify(segment, &scope, &self.partition.as_replica()).await? {
                return Ok(Some(flaw));
            }
            self.pause(segment.size_bytes).await?;
        }
        Ok(remote.verify_pieces(manifest).await?)
    }
}
