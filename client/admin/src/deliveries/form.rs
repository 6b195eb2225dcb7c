//! Describes the settings of each kind of destination, for a form. The crate `delivery` derives it from its tables.

#[derive(Clone, Copy, Debug)]
pub struct DestinationKind {
    /// For links.
    pub id: &'static str,
    pub summary: &'static str,
    /// The setting `to` starts with one of them.
    pub url_prefixes: &'static [&'static str],
    pub example_url: &'static str,
    /// The settings that most deliveries of this kind need.
    pub usual_settings: &'static [&'static str],
}

#[derive(Clone, Debug)]
pub struct DestinationForm {
    pub title: &'static str,
    pub kind: DestinationKind,
    /// Each name appears once, and the fields of a group are adjacent.
    pub fields: Vec<SettingField>,
}

#[derive(Clone, Debug, Default)]
pub struct SettingField {
    pub name: String,
    pub group: &'static str,
    pub default: Option<&'static str>,
    /// Markdown.
    pub meaning: &'static str,
    pub input: Input,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Input {
    #[default]
    Text,
    Json,
    /// With its range, such as `1 to 10`.
    Number(String),
    Duration(String),
    Choice(Vec<&'static str>),
}
