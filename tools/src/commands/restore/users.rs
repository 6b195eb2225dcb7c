//! Restores the SCRAM credentials of users. Users that the new cluster has already are kept.

use std::collections::BTreeSet;
use std::path::Path;

use admin::client::Client;
use admin::{Remarks, users};
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::{Str, text_file};
use tiered::backup::{Access, BackupKey, SavedUser};

use super::report;

/// The users that the key decrypts. Notes why the others do not come back.
pub(super) fn decrypt(
    access: &Access,
    key: Option<&BackupKey>,
    remarks: &mut Remarks,
) -> Result<Vec<SavedUser>, String> {
    let remedy = match (&access.users, key) {
        (Some(text), Some(key)) => {
            return key.decrypt(text).ok_or_else(|| {
                "the key does not decrypt the users in the backup: --key-file must contain the value that \
                 weir.remote.backup.key had on the brokers of the source at that time"
                    .to_owned()
            });
        }
        (Some(_), None) => "run the command again with --key-file",
        (None, _) => "its brokers had no weir.remote.backup.key, so create them again",
    };
    if access.user_count > 0 {
        remarks.note(format!("the users of the source ({}) do not come back; {remedy}", access.user_count));
    }
    Ok(Vec::new())
}

pub(super) fn read_key(path: &Path, lineage: &str) -> Result<BackupKey, String> {
    let failed = |error: &dyn std::fmt::Display| format!("--key-file {}: {error}", path.display());
    #[allow(clippy::disallowed_methods)] // A command reads the operator's file.
    let bytes = std::fs::read(path).map_err(|error| failed(&error))?;
    Ok(BackupKey::new(text_file::trim(&text_file::decode(&bytes).map_err(|error| failed(&error))?), lineage))
}

pub(super) fn count(saved: &[SavedUser]) -> usize {
    saved.iter().map(|user| &user.name).collect::<BTreeSet<_>>().len()
}

pub(super) async fn restore(
    client: &Client,
    saved: &[SavedUser],
    remarks: &mut Remarks,
) -> Result<(), String> {
    if saved.is_empty() {
        return Ok(());
    }
    let listed = users::list(client).await?;
    // A user with only one of the saved mechanisms may have a new password, which the other one must not undermine.
    let kept: BTreeSet<&str> = listed.iter().map(|user| user.user.as_str()).collect();
    let names: BTreeSet<&str> =
        saved.iter().map(|user| user.name.as_str()).filter(|name| kept.contains(name)).collect();
    if !names.is_empty() {
        let names = report::some_of(names);
        remarks.note(format!("these users exist already and keep their passwords: {names}"));
    }
    let credential = |user: &SavedUser| ScramCredentialUpsertion {
        name: Str::from(user.name.as_str()),
        mechanism: user.mechanism,
        iterations: user.iterations,
        salt: user.salt.clone().into(),
        stored_key: user.stored_key.clone().into(),
        server_key: user.server_key.clone().into(),
        ..Default::default()
    };
    let mut new: Vec<_> =
        saved.iter().filter(|user| !kept.contains(user.name.as_str())).map(credential).collect();
    // The credentials of a user are adjacent, so that an interruption leaves at most one user incomplete.
    new.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(users::set(client, new).await?)
}
