//! The settings of a delivery as text. Each part takes those that it knows, and any other is an error.

use std::collections::BTreeMap;

/// Not `Debug`, because it contains secrets.
#[derive(Clone, Default)]
pub struct Options(BTreeMap<String, String>);

impl Options {
    pub fn new<K: Into<String>, V: Into<String>>(values: impl IntoIterator<Item = (K, V)>) -> Options {
        Options(values.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
    }

    /// Sets these values, whether or not they are set.
    pub fn replace(&mut self, values: &BTreeMap<String, String>) {
        self.0.extend(values.clone());
    }

    /// An empty value counts as not set.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).filter(|value| !value.is_empty())
    }

    pub fn required(&mut self, name: &str) -> Result<String, String> {
        self.text(name).ok_or_else(|| format!("the setting {name} is required"))
    }

    /// The first choice is the default.
    pub fn choice<T: Copy>(&mut self, name: &str, choices: &[(&str, T)]) -> Result<T, String> {
        let Some(value) = self.text(name) else { return Ok(choices[0].1) };
        let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(value.trim()));
        found.map(|(_, choice)| *choice).ok_or_else(|| {
            let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
            format!("{name} is {value:?}, but must be one of {}", words.join(", "))
        })
    }

    pub fn number(&mut self, name: &str) -> Result<Option<u64>, String> {
        let parse = |value: String| {
            value.trim().parse().map_err(|_| format!("{name} is {value:?}, but must be a whole number"))
        };
        self.text(name).map(parse).transpose()
    }

    /// Fails if a setting was not taken, because it would have no effect.
    pub fn finish(self) -> Result<(), String> {
        self.0.keys().next().map_or(Ok(()), |name| Err(format!("this destination has no setting {name}")))
    }
}
