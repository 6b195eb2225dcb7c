//! Leaves out the settings of schema validation that this cluster would reject, so that the mirror still copies the topic.

use std::collections::{BTreeMap, BTreeSet};

use metadata::schema_validation::{has_registry, is_on, settings, switches};
use metadata::{ConfigResource, Image};
use protocol::{Str, config};

/// The config overrides of a topic that the mirror copies.
pub(super) type TopicConfigs = BTreeMap<Str, Str>;

#[derive(Default)]
pub(super) struct ValidationFilter {
    /// The topics that had their warning.
    reported: BTreeSet<Str>,
}

impl ValidationFilter {
    /// If the source's settings cannot apply, replaces them with those that the copy has.
    pub(super) fn apply(&mut self, image: &Image, topic: &Str, wanted: &mut TopicConfigs) {
        let Some(advice) = obstacle(image, wanted) else { return };
        let is_lost = switches().any(|name| is_on(wanted, name));
        for name in settings() {
            match image.configs.value(&ConfigResource::topic(topic), name) {
                Some(own) => wanted.insert(Str::from_static(name), own.clone()),
                None => wanted.remove(name),
            };
        }
        if is_lost && self.reported.insert(topic.clone()) {
            logging::warn!(%topic, "not copying the settings of schema validation from the mirror source; {advice}");
        }
    }
}

fn obstacle(image: &Image, wanted: &TopicConfigs) -> Option<&'static str> {
    let is_invalid = |name: &str| {
        let setting = config::topic().get(name).zip(wanted.get(name));
        setting.is_some_and(|(definition, value)| definition.parse(value).is_err())
    };
    if !image.features.has_weir_formats_2() {
        Some("run `weir cluster features set weir.version=2`")
    } else if !has_registry(image) {
        Some("set weir.registry.address on a broker")
    } else {
        settings().any(is_invalid).then_some("the topic has a subject name strategy that Weir does not know")
    }
}
