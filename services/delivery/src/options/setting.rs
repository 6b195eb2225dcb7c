//! Declares settings in typed tables. The checks, the digest of a plan and the reference page follow from them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use admin::deliveries::form::Input;

use super::SettingError;

/// What a change of a setting means for a batch that is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It decides what a batch becomes.
    Output,
    /// It decides only when or how a batch is sent.
    Operation,
    /// Like `Operation`. Granted credentials may also have it if the destination does not.
    Credential,
}

pub struct Setting<K: ?Sized> {
    pub name: &'static str,
    pub effect: Effect,
    /// As a user would write it.
    pub default: Option<&'static str>,
    /// Markdown for the reference page.
    pub meaning: &'static str,
    pub kind: K,
}

pub type Table = &'static [&'static Setting<dyn Form>];

/// Declares a constant for each setting, and the table of them all.
macro_rules! settings {
    ($table:ident; $($id:ident: $type:ty = $kind:expr, $name:literal $(= $default:literal)?, $effect:ident, $meaning:literal;)*) => {
        $(pub(crate) const $id: $crate::options::Setting<$type> = $crate::options::Setting {
            name: $name,
            effect: $crate::options::Effect::$effect,
            default: [$(Some($default),)? None][0],
            meaning: $meaning,
            kind: $kind,
        };)*
        pub(crate) const $table: $crate::options::Table = &[$(&$id),*];
    };
}
pub(crate) use settings;

/// Describes the values of a setting to users.
pub trait Form: Sync {
    fn input(&self) -> Input;

    fn values(&self) -> String {
        match self.input() {
            Input::Text => "text".to_owned(),
            Input::Json => "JSON object of strings".to_owned(),
            Input::Number(range) | Input::Duration(range) => range,
            Input::Choice(words) => words.join(", "),
        }
    }
}

pub trait Kind: Form {
    type Value;

    fn parse(&self, name: &str, text: String) -> Result<Self::Value, SettingError>;

    /// The value of a setting that is not set and has no default. None makes it required.
    fn absent(&self) -> Option<Self::Value> {
        None
    }
}

pub struct Text;
pub struct Flag;
pub struct Number(pub RangeInclusive<u64>);
/// A duration with a unit, and its range in seconds.
pub struct Seconds(pub RangeInclusive<u64>);
pub struct Choice<T: 'static>(pub &'static [(&'static str, T)]);
/// A JSON object of texts.
pub struct Pairs;

const FLAG: Choice<bool> = Choice(&[("false", false), ("true", true)]);

impl Form for Text {
    fn input(&self) -> Input {
        Input::Text
    }
}

impl Kind for Text {
    type Value = String;

    fn parse(&self, _: &str, text: String) -> Result<String, SettingError> {
        Ok(text)
    }
}

impl Form for Flag {
    fn input(&self) -> Input {
        FLAG.input()
    }
}

impl Kind for Flag {
    type Value = bool;

    fn parse(&self, name: &str, text: String) -> Result<bool, SettingError> {
        FLAG.parse(name, text)
    }

    fn absent(&self) -> Option<bool> {
        Some(false)
    }
}

impl Form for Number {
    fn input(&self) -> Input {
        Input::Number(match self.0.end() {
            &u64::MAX => format!("{} or more", self.0.start()),
            max => format!("{} to {max}", self.0.start()),
        })
    }
}

impl Kind for Number {
    type Value = u64;

    fn parse(&self, name: &str, text: String) -> Result<u64, SettingError> {
        let value = text.trim().parse().map_err(|_| SettingError::value(name, &text, "be a whole number"))?;
        if self.0.contains(&value) {
            return Ok(value);
        }
        Err(SettingError::OutOfRange {
            name: name.to_owned(),
            value,
            min: *self.0.start(),
            max: *self.0.end(),
        })
    }
}

impl Form for Seconds {
    fn input(&self) -> Input {
        Input::Duration(format!("{}s to {}s", self.0.start(), self.0.end()))
    }
}

impl Kind for Seconds {
    type Value = Duration;

    /// A number without a unit is in seconds, as in AWS's settings.
    fn parse(&self, name: &str, text: String) -> Result<Duration, SettingError> {
        let text = text.trim();
        let with_unit = |text: &str| u64::try_from(admin::moment::duration_ms(text).ok()?).ok();
        let ms = match text.strip_suffix("ms") {
            Some(number) => number.parse().ok(),
            None => with_unit(text).or_else(|| with_unit(&format!("{text}s"))),
        };
        let range = Duration::from_secs(*self.0.start())..=Duration::from_secs(*self.0.end());
        let duration = ms.map(Duration::from_millis).filter(|it| range.contains(it));
        duration.ok_or_else(|| SettingError::value(name, text, format!("be from {}", self.values())))
    }
}

impl<T: Sync> Form for Choice<T> {
    fn input(&self) -> Input {
        Input::Choice(self.0.iter().map(|(word, _)| *word).collect())
    }
}

impl<T: Copy + Sync> Kind for Choice<T> {
    type Value = T;

    fn parse(&self, name: &str, text: String) -> Result<T, SettingError> {
        match self.0.iter().find(|(word, _)| word.eq_ignore_ascii_case(text.trim())) {
            Some((_, choice)) => Ok(*choice),
            None => Err(SettingError::value(name, text, format!("be one of {}", self.values()))),
        }
    }
}

impl Form for Pairs {
    fn input(&self) -> Input {
        Input::Json
    }
}

impl Kind for Pairs {
    type Value = BTreeMap<String, String>;

    fn parse(&self, name: &str, text: String) -> Result<Self::Value, SettingError> {
        serde_json::from_str(&text)
            .map_err(|_| SettingError::invalid(name, "must be a JSON object whose values are strings"))
    }

    fn absent(&self) -> Option<Self::Value> {
        Some(BTreeMap::new())
    }
}
