//! Table metadata of format version 2, and the updates of the REST protocol. Unknown fields are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rows::{Column, RowError, Type};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value as Json, json};

use crate::Error;
use crate::guesses::{self, Guesses};
use crate::partition::{FIRST_FIELD_ID, PartitionBy, Spec, TimeTypes};
use crate::schema::{Schema, check_names};

pub(crate) const MAIN: &str = "main";
/// The property that marks the tables that Weir has created.
pub(crate) const CREATED: &str = "weir.created";
/// The property with the names of the key's columns, in a table without identifier fields.
const KEY: &str = "weir.key";
/// The property with `Schema::twins`.
pub(crate) const TWINS: &str = "weir.twins";
const DELETES_OLD_METADATA: &str = "write.metadata.delete-after-commit.enabled";

/// A schema stays text, because its tree takes about twenty times the memory.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Box<RawValue>")]
pub(crate) struct StoredSchema {
    pub(crate) id: i32,
    pub(crate) text: Arc<RawValue>,
}

impl TryFrom<Box<RawValue>> for StoredSchema {
    type Error = serde_json::Error;

    fn try_from(text: Box<RawValue>) -> Result<StoredSchema, serde_json::Error> {
        Ok(StoredSchema { id: serde_json::from_str::<Numbers>(text.get())?.schema_id, text: text.into() })
    }
}

impl Serialize for StoredSchema {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        RawValue::serialize(&self.text, serializer)
    }
}

/// Reads a number of a large object without building its tree.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Numbers {
    schema_id: i32,
    format_version: i32,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    #[serde(default)]
    pub(crate) summary: BTreeMap<String, String>,
    #[serde(flatten)]
    pub(crate) other: Map<String, Json>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Metadata {
    pub(crate) table_uuid: String,
    pub(crate) location: String,
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    pub(crate) last_column_id: i32,
    pub(crate) current_schema_id: i32,
    pub(crate) schemas: Vec<StoredSchema>,
    pub(crate) default_spec_id: i32,
    partition_specs: Vec<Json>,
    #[serde(default)]
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    current_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) snapshots: Vec<Snapshot>,
    #[serde(default)]
    pub(crate) refs: BTreeMap<String, Json>,
    #[serde(default)]
    snapshot_log: Vec<Json>,
    #[serde(default)]
    pub(crate) metadata_log: Vec<Json>,
    #[serde(flatten)]
    other: Map<String, Json>,
    /// N of `vN.metadata.json`, for a table without a catalog.
    #[serde(skip)]
    pub(crate) version: u64,
}

/// A table that does not exist yet.
pub struct NewTable<'a> {
    pub columns: Vec<Column>,
    /// The names of the columns that identify a row.
    pub key: Vec<String>,
    /// Whether the schema names the key. Otherwise a property does.
    pub has_identifier_fields: bool,
    pub properties: &'a BTreeMap<String, String>,
    pub partition_by: &'a PartitionBy,
    /// What `PartitionBy::check_row` has found.
    pub time_types: TimeTypes,
    pub guesses: Guesses,
}

impl NewTable<'_> {
    /// What a catalog would make of it.
    pub fn preview(self) -> Result<Metadata, Error> {
        Metadata::create(&self.request()?, "", 0, 0)
    }

    /// The body of the REST request, without the name.
    pub(crate) fn request(mut self) -> Result<Json, Error> {
        for name in &self.key {
            match self.columns.iter_mut().find(|column| column.name == *name) {
                Some(Column { kind: kind @ Type::Json, .. }) => *kind = Type::String,
                Some(_) => {}
                None => self.columns.push(Column::new(name, Type::String)),
            }
        }
        self.partition_by.adapt(&mut self.columns, &self.time_types);
        check_names(&self.columns)
            .map_err(|error| Error::Refused(format!("cannot create the table: {error}")))?;
        let mut schema = Schema::default().with_columns(self.columns);
        schema.key_ids =
            schema.columns.iter().filter(|it| self.key.contains(&it.name)).filter_map(|it| it.id).collect();
        schema.required.extend(&schema.key_ids);
        let mut properties = json!({
            "format-version": "2", DELETES_OLD_METADATA: "true", CREATED: "true",
            "write.parquet.compression-codec": "zstd",
        });
        for (name, value) in self.properties {
            properties[name] = value.as_str().into();
        }
        if !self.guesses.columns.is_empty() {
            properties[guesses::PROPERTY] = self.guesses.text(0, 0).into();
        }
        if !self.has_identifier_fields && !self.key.is_empty() {
            schema.key_ids.clear();
            properties[KEY] = json!(self.key).to_string().into();
        }
        Ok(json!({
            "schema": schema.to_json(0),
            "partition-spec": self.partition_by.to_json(&schema.columns)?,
            "properties": properties,
        }))
    }
}

fn highest_id(json: &Json) -> i64 {
    match json {
        Json::Array(items) => items.iter().map(highest_id).max(),
        Json::Object(members) => members
            .iter()
            .map(|(name, value)| match name.as_str() {
                "id" | "element-id" | "key-id" | "value-id" => value.as_i64().unwrap_or(0),
                _ => highest_id(value),
            })
            .max(),
        _ => None,
    }
    .unwrap_or(0)
}

fn invalid(error: impl std::fmt::Display) -> Error {
    Error::Refused(format!("the table's metadata is not valid: {error}"))
}

impl Metadata {
    pub fn parse(json: &[u8]) -> Result<Metadata, Error> {
        let version = serde_json::from_slice::<Numbers>(json).map_err(invalid)?.format_version;
        if version != 2 {
            return Err(Error::Refused(format!(
                "the table has format version {version}, but only 2 is supported"
            )));
        }
        let mut metadata: Metadata = serde_json::from_slice(json).map_err(invalid)?;
        metadata.current_snapshot_id.take_if(|id| *id == -1);
        if metadata.current_snapshot_id.is_some() && metadata.current().is_none() {
            return Err(invalid("its current snapshot is missing"));
        }
        if metadata.last_sequence_number == i64::MAX || !(0..1 << 30).contains(&metadata.last_column_id) {
            return Err(invalid("a counter is out of range"));
        }
        Ok(metadata)
    }

    /// The first metadata of a table, as a catalog makes it from a request to create one.
    pub fn create(request: &Json, location: &str, random: u128, now_ms: i64) -> Result<Metadata, Error> {
        let hex = format!("{random:032x}");
        let uuid =
            format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..]);
        let partition_fields = request["partition-spec"]["fields"].as_array().map_or(0, Vec::len);
        let mut properties = request["properties"].as_object().cloned().unwrap_or_default();
        properties.remove("format-version");
        let json = json!({
            "format-version": 2, "table-uuid": uuid, "location": location, "properties": properties,
            "last-sequence-number": 0, "last-updated-ms": now_ms,
            "last-column-id": highest_id(&request["schema"]), "current-schema-id": 0, "schemas": [request["schema"]],
            "default-spec-id": 0, "partition-specs": [request["partition-spec"]],
            "last-partition-id": FIRST_FIELD_ID - 1 + partition_fields as i32,
            "default-sort-order-id": 0, "sort-orders": [{"order-id": 0, "fields": []}],
        });
        Metadata::parse(json.to_string().as_bytes())
    }

    pub fn schema(&self) -> Result<Schema, Error> {
        let stored = self.schemas.iter().find(|it| it.id == self.current_schema_id);
        let text = stored.ok_or_else(|| invalid("its current schema is missing"))?.text.get();
        let mut schema = Schema::parse(&serde_json::from_str(text).map_err(invalid)?, self.last_column_id)?;
        schema.twins = self.parse_property(TWINS)?;
        Ok(schema)
    }

    /// Whether Weir has created the table. Release 0.2 set no mark, but its first schema has the offsets.
    pub fn is_own(&self) -> bool {
        match self.properties.get(CREATED) {
            Some(mark) => mark == "true",
            None => {
                self.properties.contains_key(DELETES_OLD_METADATA)
                    && self.schemas.iter().any(|it| it.id == 0 && it.text.get().contains("\"_kafka_offset\""))
            }
        }
    }

    /// S3 Tables maintains its tables itself, and lets no client list their files.
    pub fn is_managed(&self) -> bool {
        self.location.split('/').nth(2).is_some_and(|bucket| bucket.ends_with("--table-s3"))
    }

    /// A property that holds JSON. The default if the table lacks it.
    pub(crate) fn parse_property<T: Default + DeserializeOwned>(&self, name: &str) -> Result<T, Error> {
        let value = self.properties.get(name).map_or(Ok(T::default()), |text| serde_json::from_str(text));
        value.map_err(|_| Error::Refused(format!("the table's property {name} is not valid")))
    }

    /// The key of a table that was created without identifier fields.
    pub fn key_names(&self) -> Vec<String> {
        self.parse_property(KEY).unwrap_or_default()
    }

    fn partition_fields(&self) -> impl Iterator<Item = &Json> {
        self.partition_specs.iter().filter_map(|it| it["fields"].as_array()).flatten()
    }

    pub fn partition_names(&self) -> impl Iterator<Item = &str> {
        self.partition_fields().filter_map(|it| it["name"].as_str())
    }

    /// The columns that a partition spec or a sort order refers to. They must keep their ids.
    pub fn pinned_paths(&self, schema: &Schema) -> Vec<Vec<String>> {
        let orders = self.other.get("sort-orders").and_then(Json::as_array).into_iter().flatten();
        let fields = orders.filter_map(|it| it["fields"].as_array()).flatten().chain(self.partition_fields());
        fields.filter_map(|it| schema.find(it["source-id"].as_i64()? as i32)).map(|(path, _)| path).collect()
    }

    /// The spec for new rows.
    pub fn default_spec(&self, schema: &Schema) -> Result<Spec, Error> {
        self.spec(self.default_spec_id, schema)
    }

    pub(crate) fn spec(&self, id: i32, schema: &Schema) -> Result<Spec, Error> {
        let json = self.partition_specs.iter().find(|it| it["spec-id"] == id);
        Spec::parse(json.ok_or_else(|| invalid("a partition spec is missing"))?, schema)
    }

    /// Fails for a new column with the name of a partition field, which a catalog would reject or could not load.
    pub fn check_new_columns(&self, columns: &[Column]) -> Result<(), RowError> {
        let is_new =
            |name: &&str| columns.iter().any(|it| it.id.is_none() && it.name.eq_ignore_ascii_case(name));
        match self.partition_names().find(is_new) {
            Some(name) => Err(RowError(format!("the field name {name:?} is that of a partition field"))),
            None => Ok(()),
        }
    }

    /// Whether files that were written for one state of the table are valid in the other.
    pub fn has_layout_of(&self, other: &Metadata) -> bool {
        (&self.table_uuid, &self.location) == (&other.table_uuid, &other.location)
            && (self.current_schema_id, self.last_column_id)
                == (other.current_schema_id, other.last_column_id)
            && self.default_spec_id == other.default_spec_id
            && self.properties.get(TWINS) == other.properties.get(TWINS)
            && self.guesses().columns == other.guesses().columns
    }

    pub fn has_snapshot(&self) -> bool {
        self.current().is_some()
    }

    pub(crate) fn current(&self) -> Option<&Snapshot> {
        self.snapshots.iter().rfind(|it| Some(it.snapshot_id) == self.current_snapshot_id)
    }

    /// A snapshot and its ancestors that have not expired, newest first.
    pub(crate) fn ancestry(&self, mut id: Option<i64>) -> Vec<&Snapshot> {
        let mut by_id: BTreeMap<_, _> = self.snapshots.iter().map(|it| (it.snapshot_id, it)).collect();
        let next = || by_id.remove(&id?).inspect(|it| id = it.parent_snapshot_id);
        std::iter::from_fn(next).collect()
    }

    /// What must still hold when a commit that is based on this state arrives.
    pub(crate) fn requirements(&self) -> Vec<Json> {
        vec![
            json!({"type": "assert-table-uuid", "uuid": self.table_uuid}),
            json!({"type": "assert-ref-snapshot-id", "ref": MAIN, "snapshot-id": self.current_snapshot_id}),
            json!({"type": "assert-current-schema-id", "current-schema-id": self.current_schema_id}),
            json!({"type": "assert-last-assigned-field-id", "last-assigned-field-id": self.last_column_id}),
        ]
    }

    /// Applies the updates that this crate sends, as a catalog does.
    pub fn apply(&mut self, updates: &[Json], now_ms: i64) -> Result<(), Error> {
        self.last_updated_ms = self.last_updated_ms.max(now_ms);
        for update in updates {
            match update["action"].as_str().unwrap_or_default() {
                "add-schema" => {
                    self.last_column_id = self.last_column_id.max(highest_id(&update["schema"]) as i32);
                    self.schemas.push(
                        to_raw_value(&update["schema"]).and_then(StoredSchema::try_from).map_err(invalid)?,
                    );
                }
                "set-current-schema" => self.current_schema_id = self.schemas.last().map_or(0, |it| it.id),
                "remove-schemas" => {
                    let ids = BTreeSet::<i32>::deserialize(&update["schema-ids"]).map_err(invalid)?;
                    self.schemas.retain(|it| !ids.contains(&it.id));
                }
                "add-snapshot" => {
                    let snapshot = Snapshot::deserialize(&update["snapshot"]).map_err(invalid)?;
                    self.last_sequence_number = snapshot.sequence_number;
                    self.snapshots.push(snapshot);
                }
                "set-snapshot-ref" => {
                    let id = &update["snapshot-id"];
                    self.current_snapshot_id = id.as_i64();
                    self.refs.insert(MAIN.to_owned(), json!({"snapshot-id": id, "type": "branch"}));
                    self.snapshot_log.push(json!({"snapshot-id": id, "timestamp-ms": self.last_updated_ms}));
                }
                "set-properties" => {
                    self.properties.append(&mut BTreeMap::deserialize(&update["updates"]).map_err(invalid)?);
                }
                "remove-snapshots" => {
                    let ids = BTreeSet::<i64>::deserialize(&update["snapshot-ids"]).map_err(invalid)?;
                    self.snapshots.retain(|it| !ids.contains(&it.snapshot_id));
                    // A log with a hole would give the wrong snapshot for a time.
                    let is_removed =
                        |it: &Json| it["snapshot-id"].as_i64().is_some_and(|id| ids.contains(&id));
                    self.snapshot_log
                        .drain(..self.snapshot_log.iter().rposition(is_removed).map_or(0, |at| at + 1));
                }
                action => return Err(invalid(format!("the update {action:?} is unknown"))),
            }
        }
        Ok(())
    }
}
