//! What the comparisons of this replica with its other copies have found.

#[derive(Debug, Default)]
pub(crate) struct Comparisons {}
