//! The subjects and schemas of the registry.

use crate::prelude::*;

pub(crate) fn routes() -> Vec<Route> {
    Vec::new()
}
