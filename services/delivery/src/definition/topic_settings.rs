//! The settings that a delivery with a pattern has for one of its topics, such as `column.types.shop.carts`.

use std::collections::BTreeMap;

use crate::changes::{Changes, KEY_FIELDS, Mode};
use crate::decoding;
use crate::fitting::COLUMN_TYPES;
use crate::options::{Options, SettingError};

#[derive(Clone)]
pub(crate) struct TopicSettings {
    /// They replace the values for all topics.
    pub(crate) values: Vec<(&'static str, String)>,
    pub(crate) decoding: decoding::Settings,
    /// None for appends.
    pub(crate) changes: Option<Changes>,
}

/// The setting and the topic that a name consists of.
fn split(name: &str) -> Option<(&'static str, &str)> {
    [COLUMN_TYPES.name, KEY_FIELDS.name]
        .into_iter()
        .find_map(|setting| Some((setting, name.strip_prefix(setting)?.strip_prefix('.')?)))
}

/// Takes them from `options`, which must still have the settings for decoding. The result is by topic.
pub(super) fn take(
    options: &mut Options,
    is_selected: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, TopicSettings>, SettingError> {
    let mut by_topic: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (name, value) in options.take_if(|name| split(name).is_some()) {
        let Some((setting, topic)) = split(&name).filter(|(_, topic)| is_selected(topic)) else {
            return Err(SettingError::invalid(&name, "must end with a topic that topic.pattern matches"));
        };
        by_topic.entry(topic.to_owned()).or_default().push((setting, value));
    }
    let mut all = BTreeMap::new();
    for (topic, values) in by_topic {
        let settings = read(options.clone(), values).map_err(|why| why.within("the setting of a topic"))?;
        all.insert(topic, settings);
    }
    Ok(all)
}

fn read(mut options: Options, values: Vec<(&'static str, String)>) -> Result<TopicSettings, SettingError> {
    values.iter().for_each(|(name, value)| options.set(name, value));
    let decoding = decoding::Settings::new(&mut options)?;
    let has_key = options.contains(KEY_FIELDS.name) || super::is_keyed(&options);
    let changes = has_key.then(|| Changes::new(&mut options)).transpose()?;
    Ok(TopicSettings { values, decoding, changes: changes.filter(|it| it.mode() != Mode::Append) })
}
