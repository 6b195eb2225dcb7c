//! Switches contexts to the mode IMPORT and back.
//!
//! The previous mode is stored in the registry, as the mode of the subject `MARKER`. A later run can therefore restore it
//! after a crash. IMPORT as the marker's mode means that the context had no mode of its own.

use std::collections::BTreeSet;

use admin::registry::{RegistryClient, RegistryError};

use super::plan::Conflict;

const MARKER: &str = "__weir_import";
const IMPORT: &str = "IMPORT";

fn scope(context: &str) -> Option<&str> {
    Some(context).filter(|context| !context.is_empty())
}

/// A subject's own mode has precedence over that of its context.
pub(super) async fn locked_subjects(
    client: &RegistryClient,
    subjects: BTreeSet<&str>,
) -> Result<Vec<Conflict>, RegistryError> {
    let mut conflicts = Vec::new();
    for subject in subjects {
        if let Some(mode) = client.own_mode(Some(subject)).await?.filter(|mode| mode != IMPORT) {
            let reason =
                format!("it has the mode {mode} in the target; remove that with `weir schema mode --reset`");
            conflicts.push(Conflict { subject: subject.to_owned(), version: None, reason });
        }
    }
    Ok(conflicts)
}

pub(super) async fn start(client: &RegistryClient, contexts: BTreeSet<&str>) -> Result<(), RegistryError> {
    for context in contexts {
        let own = client.own_mode(scope(context)).await?;
        if own.as_deref() != Some(IMPORT) {
            client
                .set_mode(Some(&format!("{context}{MARKER}")), own.as_deref().unwrap_or(IMPORT), true)
                .await?;
            client.set_mode(scope(context), IMPORT, true).await?;
        }
    }
    Ok(())
}

/// A mode that an operator has set in the meantime stays.
pub(super) async fn restore(
    client: &RegistryClient,
    contexts: &BTreeSet<String>,
) -> Result<(), RegistryError> {
    for context in contexts {
        let marker = format!("{context}{MARKER}");
        let Some(previous) = client.own_mode(Some(&marker)).await? else { continue };
        if client.own_mode(scope(context)).await?.as_deref() == Some(IMPORT) {
            match (previous.as_str(), scope(context)) {
                (IMPORT, Some(context)) => client.delete_mode(context).await?,
                (IMPORT, None) => client.set_mode(None, "READWRITE", false).await?,
                (previous, scope) => client.set_mode(scope, previous, false).await?,
            }
        }
        client.delete_mode(&marker).await?;
    }
    Ok(())
}
