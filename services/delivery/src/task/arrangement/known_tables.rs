//! The tables that the fields of a lane have named. The ledger has them, so that the limit for their number rejects the
//! same records after a restart, and wherever a batch ends.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};

use crate::task::ledger::digest;

/// For each table.
const CHARACTERS: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::task) struct KnownTables {
    /// A digest of the settings. The count starts again if they change.
    settings: u64,
    digests: String,
}

impl KnownTables {
    pub(super) fn for_settings(&self, text: &str) -> KnownTables {
        let settings = digest(text.as_bytes());
        KnownTables {
            settings,
            digests: if settings == self.settings { self.digests.clone() } else { String::new() },
        }
    }

    /// False if the table is new, and there are already `count_max`.
    pub(in crate::task) fn admit(&mut self, fields: &[String], count_max: usize) -> bool {
        let own = STANDARD_NO_PAD.encode(digest(fields.join("/").as_bytes()).to_be_bytes());
        let own = &own[..CHARACTERS];
        if self.digests.as_bytes().chunks(CHARACTERS).any(|known| known == own.as_bytes()) {
            return true;
        }
        let has_room = self.digests.len() < count_max * CHARACTERS;
        self.digests.extend(has_room.then_some(own));
        has_room
    }
}
