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

/// Describes the values of a setting to users, without their type.
pub trait Form: Sync {
    fn form(&self) -> Input;

    fn values(&self) -> String {
        match self.form() {
            Input::Text => "text".to_owned(),
            Input::Json => "JSON object of strings".to_owned(),
            Input::Number(range) | Input::Duration(range) => range,
            Input::Choice(words) => words.join(", "),
        }
    }
}

impl<K: Kind> Form for K {
    fn form(&self) -> Input {
        self.input()
    }
}

pub trait Kind: Sync {
    type Value;

    fn input(&self) -> Input;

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

impl Kind for Text {
    type Value = String;

    fn input(&self) -> Input {
        Input::Text
    }

    fn parse(&self, _: &str, text: String) -> Result<String, SettingError> {
        Ok(text)
    }
}

impl Kind for Flag {
    type Value = bool;

    fn input(&self) -> Input {
        FLAG.input()
    }

    fn parse(&self, name: &str, text: String) -> Result<bool, SettingError> {
        FLAG.parse(name, text)
    }

    fn absent(&self) -> Option<bool> {
        Some(false)
    }
}

impl Kind for Number {
    type Value = u64;

    fn input(&self) -> Input {
        Input::Number(match self.0.end() {
            &u64::MAX => format!("{} or more", self.0.start()),
            max => format!("{} to {max}", self.0.start()),
        })
    }

    fn parse(&self, name: &str, text: String) -> Result<u64, SettingError> {
        let value = text.trim().parse().map_err(|_| SettingError::value(name, &text, "be a whole number"))?;
        let (min, max) = (self.0.start(), self.0.end());
        let outside = || SettingError::invalid(name, format!("is {value}, but must be from {min} to {max}"));
        self.0.contains(&value).then_some(value).ok_or_else(outside)
    }
}

impl Kind for Seconds {
    type Value = Duration;

    fn input(&self) -> Input {
        Input::Duration(format!("{}s to {}s", self.0.start(), self.0.end()))
    }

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

impl<T: Copy + Sync> Kind for Choice<T> {
    type Value = T;

    fn input(&self) -> Input {
        Input::Choice(self.0.iter().map(|(word, _)| *word).collect())
    }

    fn parse(&self, name: &str, text: String) -> Result<T, SettingError> {
        match self.0.iter().find(|(word, _)| word.eq_ignore_ascii_case(text.trim())) {
            Some((_, choice)) => Ok(*choice),
            None => Err(SettingError::value(name, text, format!("be one of {}", self.values()))),
        }
    }
}

impl Kind for Pairs {
    type Value = BTreeMap<String, String>;

    fn input(&self) -> Input {
        Input::Json
    }

    fn parse(&self, name: &str, text: String) -> Result<Self::Value, SettingError> {
        serde_json::from_str(&text)
            .map_err(|_| SettingError::invalid(name, "must be a JSON object whose values are strings"))
    }

    fn absent(&self) -> Option<Self::Value> {
        Some(BTreeMap::new())
    }
}
