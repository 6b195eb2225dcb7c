//! The leader epochs of the copied records, which show where an unclean leader election has changed the source log.

pub(super) use ::client::consumer::{Divergence, Epochs};
