//! The settings that decide which row a record becomes.

use std::sync::Arc;

use rows::{Column, ConnectType, Declarations, Expression, Mapping};

use super::framing::Framing;
use super::metadata_columns::MetadataColumns;
use super::null_structs::NullStructs;
use crate::changes::{self, Decimals, Mode};
use crate::destinations::objects::HAS_FIXED_COLUMNS;
use crate::options::{Choice, Flag, Options, Setting, SettingError, Table, Text, settings};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyFormat {
    #[default]
    Auto,
    Text,
    Integer,
}

settings! { SETTINGS;
    JQ: Text = Text, "jq", Output, "An [expression](delivery-rows.md#jq) that filters and changes values.";
    EXPAND: Flag = Flag, "jq.expand", Output,
        "Each output of the expression becomes a row. Otherwise a record with several is rejected. Default: `true` \
         with `defaults=0.3`.";
    NULL_STRUCTS: Choice<NullStructs> =
        Choice(&[("keep", NullStructs::Keep), ("fill", NullStructs::Fill), ("fill-nested", NullStructs::FillNested)]),
        "null.structs" = "keep", Output,
        "`fill` turns a null struct of a schema into a struct of nulls before jq, for `flatten_keys`. \
         `fill-nested` spares the outermost structs.";
    SCHEMAS: Choice<Framing> =
        Choice(&[("all", Framing::KeysAndValues), ("values", Framing::Values), ("none", Framing::None)]),
        "schemas" = "all", Output, "The parts of a record that may have a schema id. Other binary data can look like one.";
    SUBJECT: Text = Text, "schema.subject", Output,
        "The subject whose latest version gives [plain JSON its columns](destinations.md#schemas-for-plain-json). \
         It may contain `!{topic}`.";
    REGISTRY_URL: Text = Text, "schema.registry.url", Operation,
        "The URLs of another schema registry than the built-in one, with commas.";
    REGISTRY_USER: Text = Text, "secret.schema.registry.basic.auth.user.info", Credential,
        "`USER:PASSWORD` for that registry.";
    CONNECT_TYPES: Choice<Mapping> =
        Choice(&[("all", Mapping::All), ("kafka", Mapping::Kafka), ("basic", Mapping::Basic)]),
        "connect.types", Output,
        "Which [types of Kafka Connect and Debezium](destinations.md#cdc-types) are decoded. Default: `all` \
         with `defaults=0.3`, else `basic`.";
    KEY_FORMAT: Choice<KeyFormat> =
        Choice(&[("auto", KeyFormat::Auto), ("text", KeyFormat::Text), ("integer", KeyFormat::Integer)]),
        "key.format" = "auto", Output,
        "`auto` reads schema ids and JSON objects, `text` does not, and `integer` reads Java's binary integers.";
    METADATA: Text = Text, "metadata.columns", Output,
        "[Columns](destinations.md#metadata-columns) for the key, topic, partition, offset, timestamp \
         and headers.";
}

pub(crate) const TABLES: &[Table] = &[SETTINGS];

/// Each destination declares it with its own choices.
const FORMAT: Setting<Text> = Setting { name: "format", ..JQ };

/// The default decodes all formats, and changes no row. A clone is cheap.
#[derive(Clone, Default)]
pub struct Settings {
    pub framing: Framing,
    pub(super) key_format: KeyFormat,
    pub(super) mapping: Mapping,
    pub(super) subject: Option<String>,
    /// The destination converts rows to the columns of `subject`, so expressions get the plain values.
    pub(crate) has_fixed_columns: bool,
    pub(super) expression: Option<Arc<Expression>>,
    pub(super) expands: bool,
    /// False if nothing can change a placeholder, or if the expression names it and so handles it itself.
    pub(super) follows_placeholders: bool,
    pub(super) null_structs: NullStructs,
    pub(super) routes_by_field: bool,
    /// The members of Connect's envelope that the expression reads.
    pub(super) envelope_fields: Vec<&'static str>,
    pub(super) metadata: Arc<MetadataColumns>,
    pub(super) declarations: Arc<Declarations>,
    /// The columns of `declarations`.
    pub(super) declared: Arc<Vec<Column>>,
    pub(super) decimals: Decimals,
    pub(super) mode: Mode,
    pub(super) deleted_field: Option<String>,
}

impl Settings {
    /// Call it before the destination takes its settings.
    pub fn new(options: &mut Options) -> Result<Settings, SettingError> {
        let is_new = options.has_new_defaults();
        let mode = options.peek(&changes::MODE)?.unwrap_or_default();
        let text = options.find(&JQ)?;
        let expression = text.as_deref().map(Expression::compile).transpose();
        let expression =
            expression.map_err(|error| SettingError::invalid(JQ.name, format!("is invalid: {error}")))?;
        let is_read = |name: &&str| expression.as_ref().is_some_and(|it| it.reads_field(name));
        let metadata = options.find(&METADATA)?.map(|text| MetadataColumns::parse(&text)).transpose()?;
        let declarations = crate::fitting::declarations(options)?;
        let follows_placeholders = mode != Mode::Append
            && text.map_or(!declarations.is_empty(), |it| !it.contains(ConnectType::PLACEHOLDER));
        let mut settings = Settings {
            follows_placeholders,
            framing: options.get(&SCHEMAS)?,
            key_format: options.get(&KEY_FORMAT)?,
            mapping: options.find(&CONNECT_TYPES)?.unwrap_or(if is_new {
                Mapping::All
            } else {
                Mapping::Basic
            }),
            subject: options.find(&SUBJECT)?,
            has_fixed_columns: options.peek(&HAS_FIXED_COLUMNS)? == Some(true),
            expands: options.find(&EXPAND)?.unwrap_or(is_new)
                && expression.as_ref().is_some_and(Expression::may_have_several_outputs),
            null_structs: options.get(&NULL_STRUCTS)?,
            routes_by_field: ["table", "index"]
                .iter()
                .filter_map(|name| options.value(name))
                .any(|it| it.contains("!{field")),
            envelope_fields: ["schema", "payload"].into_iter().filter(is_read).collect(),
            expression: expression.map(|it| {
                Arc::new(it.keeping_fractions(is_new).following_placeholders(follows_placeholders))
            }),
            metadata: Arc::new(metadata.unwrap_or_default()),
            declared: Arc::new(declarations.columns(&[])),
            declarations: Arc::new(declarations),
            decimals: changes::decimals(options, mode)?,
            mode,
            deleted_field: changes::deleted_field(options, mode)?,
        };
        // The id of a key that nothing reads must not cost a request, or count as a change of the batch.
        let reads_keys =
            mode != Mode::Append || options.contains("metadata.field") || settings.metadata.reads_keys();
        if settings.framing == Framing::KeysAndValues
            && !(reads_keys && settings.key_format == KeyFormat::Auto)
        {
            settings.framing = Framing::Values;
        }
        let is_copied = settings.expression.is_none() && options.peek(&FORMAT)?.as_deref() == Some("raw");
        if is_copied && !settings.metadata.is_empty() {
            return Err(SettingError::conflict("format=raw cannot be combined with metadata.columns"));
        }
        Ok(settings)
    }

    /// For functions, which get the bytes of records.
    pub fn raw() -> Settings {
        Settings { framing: Framing::None, mapping: Mapping::Basic, ..Settings::default() }
    }

    pub(super) fn reads_connect_json(&self) -> bool {
        self.mapping != Mapping::Basic || self.mode != Mode::Append
    }
}
