//! Checks that only `storage/src/deletion` can delete records.

use super::{production_files, read, root, without_tests};

const CALLS: [&str; 3] = ["remove_file(", "remove_dir_all(", "set_len("];
const CRATES: [&str; 3] = ["storage/src/", "broker/", "node/src/"];

/// The other calls that remove or shorten files: their number in a file, and why they delete no records.
const OTHER_FILES: &[(&str, usize, &str)] = &[
    ("broker/replica/src/partition/relocation.rs", 1, "files that `deletion` has renamed"),
    ("broker/replica/src/replication/deleted_files.rs", 1, "files that `deletion` has renamed"),
    ("storage/src/append_times.rs", 1, "its own file"),
    ("storage/src/clean_shutdown.rs", 1, "its own file"),
    ("storage/src/cleaner.rs", 2, "unfinished output"),
    ("storage/src/index_file.rs", 2, "an index"),
    ("storage/src/log.rs", 3, "producer snapshots"),
    ("storage/src/log/clean.rs", 1, "unfinished output"),
    ("storage/src/log/gaps.rs", 2, "an unfinished copy"),
    ("storage/src/log/landmarks.rs", 2, "its own files"),
    ("storage/src/log/open.rs", 1, "producer snapshots"),
    ("storage/src/log/open/load.rs", 1, "temporary files"),
    (
        "storage/src/log/open/losses.rs",
        2,
        "indexes without a segment, and an empty segment that it has just created",
    ),
    ("storage/src/log/open/swaps.rs", 2, "unfinished output"),
    ("storage/src/log/records.rs", 1, "its own file"),
    ("storage/src/log/repair.rs", 4, "an unfinished copy, and the damaged bytes of deleted segments"),
    ("storage/src/log/tiered.rs", 5, "its marks, and an unfinished download"),
    ("storage/src/log/truncate.rs", 1, "its mark"),
    ("storage/src/log/unflushed.rs", 1, "its own files"),
    ("storage/src/log_dirs/strays.rs", 1, "a mark"),
    ("storage/src/meta_properties/copy.rs", 1, "its own file"),
    ("storage/src/move_mark.rs", 1, "its own file"),
    ("storage/src/partition_metadata.rs", 3, "its own files"),
    ("storage/src/producer_snapshot.rs", 1, "its own file"),
    ("storage/src/segment.rs", 4, "a new file, space beyond the last batch, and a write that has failed"),
    ("storage/src/segment/replace.rs", 2, "an unfinished copy"),
    ("storage/src/leader_epochs.rs", 2, "its own files"),
    ("storage/src/txn_index.rs", 3, "an index"),
];

#[test]
fn only_the_deletion_module_deletes_records() {
    let mut faults = Vec::new();
    for file in production_files().iter().filter(|file| CRATES.iter().any(|start| file.starts_with(start))) {
        let text = read(&root().join(file));
        let is_call = |(_, line): &(usize, &str)| CALLS.iter().any(|call| line.contains(call));
        let found = without_tests(&text).into_iter().filter(is_call).count();
        let listed = OTHER_FILES.iter().find(|(name, ..)| name == file).map_or(0, |(_, count, _)| *count);
        if found != listed && !file.starts_with("storage/src/deletion") {
            faults
                .push(format!("{file} removes or shortens files in {found} places, and {listed} are listed"));
        }
    }
    assert!(
        faults.is_empty(),
        "delete records through `storage::Authority`, and list other files here: {faults:#?}"
    );
}
