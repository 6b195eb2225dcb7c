//! What a standby stores about the objects in which it differs from its primary.

use std::collections::BTreeMap;

use protocol::Str;
use serde::{Deserialize, Serialize};

use super::{Key, from_json, to_json};
use crate::{ConfigResource, Image, ResourceType};

/// The config with the `Origin` of the last import. All other configs are notes, named after their keys.
pub const ORIGIN: &str = "origin";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Note {
    /// The standby had it before the pair existed, and keeps it although the primary lacks it.
    Own,
    /// An administrator that the standby had before. Each cluster keeps its password, which nodes and links may use.
    Separate,
    /// Why it is not copied. After a promotion, the former primary therefore keeps its own.
    Missing(String),
}

pub fn resource() -> ConfigResource {
    ConfigResource { kind: ResourceType::PAIR, name: Str::from_static("objects") }
}

pub fn all(image: &Image) -> BTreeMap<Key, Note> {
    let values = image.configs.values(&resource()).into_iter().flat_map(|values| values.iter());
    values.filter_map(|(key, note)| from_json(key).zip(from_json(note))).collect()
}

pub fn find(image: &Image, key: &Key) -> Option<Note> {
    from_json(image.configs.value(&resource(), &to_json(key))?)
}

/// The objects that are not copied, with the reasons.
pub fn missing(image: &Image) -> impl Iterator<Item = (Key, String)> {
    all(image).into_iter().filter_map(|(key, note)| match note {
        Note::Missing(why) => Some((key, why)),
        Note::Own | Note::Separate => None,
    })
}

/// Whether a standby has imported nothing yet, so that all its objects are its own.
pub fn is_new_standby(image: &Image) -> bool {
    image.configs.pair().is_some_and(|pair| pair.promotion == 1)
        && image.configs.value(&resource(), ORIGIN).is_none()
}
