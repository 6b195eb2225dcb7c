//! Switches contexts to the mode IMPORT and back.
//!
//! The previous mode is stored in the registry, as the mode of the subject `MARKER`. A later run can therefore restore it
//! after a crash. IMPORT as the marker's mode means that the context had no mode of its own.

use std::collections::BTreeSet;

use admin::registry::{RegistryClient, RegistryError};

const MARKER: &str = "__weir_import";
pub(super) const IMPORT: &str = "IMPORT";

fn scope(context: &str) -> Option<&str> {
    Some(context).filter(|context| !context.is_empty())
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
