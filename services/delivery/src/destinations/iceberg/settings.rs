//! The URL and the settings of an Iceberg destination.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use iceberg::{Authentication, Environment, Maintenance, PartitionBy, RestSettings, Schema, Table};
use rows::{Column, Growth, Type};
use sigv4::{AwsCredentials, Signer};
use web::UrlParts;

use crate::changes::{Changes, Mode};
use crate::destination::{Context, Failure};
use crate::destinations::objects;
use crate::options::{Options, SettingError};

const ON: [(&str, bool); 2] = [("true", true), ("false", false)];
const SNAPSHOT_AGE_MS: u64 = 24 * 3_600_000;
const SNAPSHOTS: u64 = 500;

pub(super) struct Settings {
    pub(super) changes: Changes,
    pub(super) partition_by: PartitionBy,
    pub(super) growth: Growth,
    pub(super) maintenance: Option<Maintenance>,
    creates_table: bool,
}

impl Settings {
    pub(super) fn new(options: &mut Options) -> Result<Settings, SettingError> {
        let partition_by = PartitionBy::parse(&options.text("partition.by").unwrap_or_default());
        let mut maintenance = None;
        if options.choice("maintenance", &ON)? {
            let age_ms = options.number("snapshots.age.ms")?.unwrap_or(SNAPSHOT_AGE_MS);
            let count = options.limit("snapshots.max", 1, 10_000)?.unwrap_or(SNAPSHOTS);
            let snapshot_age_ms_max = i64::try_from(age_ms).unwrap_or(i64::MAX);
            maintenance = Some(Maintenance { snapshot_age_ms_max, snapshots_max: count as usize });
        }
        Ok(Settings {
            changes: Changes::new(options)?,
            partition_by: partition_by
                .map_err(|why| SettingError::invalid("partition.by", format!("is not valid: {why}")))?,
            growth: options
                .choice("schema.evolution", &[("true", Growth::AddAndWiden), ("false", Growth::None)])?,
            maintenance,
            creates_table: options.choice("table.create", &ON)?,
        })
    }

    pub(super) fn check_creation(&self) -> Result<(), Failure> {
        let missing =
            || Failure::Refused("the table does not exist: create it, or set table.create=true".to_owned());
        self.creates_table.then_some(()).ok_or_else(missing)
    }

    /// The columns of `key.fields`, or else the table's identifier fields. Empty for appends.
    pub(super) fn key_columns(&self, schema: &Schema) -> Result<Vec<Column>, Failure> {
        if self.changes.mode() == Mode::Append {
            return Ok(Vec::new());
        }
        let names = self.changes.key_fields();
        let is_key = |column: &&Column| match names {
            [] => column.id.is_some_and(|id| schema.key_ids.contains(&id)),
            _ => names.contains(&column.name),
        };
        let is_plain =
            |it: &&Column| !matches!(it.kind, Type::Json | Type::List(_) | Type::Map(_) | Type::Struct(_));
        let columns: Vec<_> = schema.columns.iter().filter(is_key).filter(is_plain).cloned().collect();
        if columns.is_empty()
            || columns.len() != if names.is_empty() { schema.key_ids.len() } else { names.len() }
        {
            return Err(Failure::Refused(
                "the table has no usable key: set key.fields to columns of the table that are not nested"
                    .to_owned(),
            ));
        }
        Ok(columns)
    }
}

/// The keys of the catalog replace those of the delivery. The delivery's other settings apply where the catalog has none.
fn store_credentials(
    own: &BTreeMap<String, String>,
    vended: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut all = own.clone();
    if !vended.is_empty() {
        all.retain(|name, _| !["AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].contains(&name.as_str()));
        all.extend(vended.clone());
    }
    all
}

pub(super) fn table(url: &str, options: &mut Options, context: &Context) -> Result<Table, SettingError> {
    let url = url.strip_prefix("iceberg+").ok_or(SettingError::Url("the URL must start with iceberg+"))?;
    context.allowed.check(url)?;
    let allowed = Arc::clone(&context.allowed);
    let (own, open_bucket) = (objects::credentials(options), Arc::clone(&context.open_bucket));
    let environment = Environment {
        host: context.host.clone(),
        check: Arc::new(move |url| allowed.check(url).map_err(|why| why.to_string())),
        open_bucket: Arc::new(move |url, vended| {
            open_bucket(url, &store_credentials(&own, vended)).map_err(|why| why.to_string())
        }),
    };
    match UrlParts::of(url).map(|url| (url.scheme, url.query)) {
        Some(("s3" | "gs" | "az" | "file", _)) => return Ok(Table::at(environment, url)),
        Some(("http" | "https", None)) => {}
        _ => {
            return Err(SettingError::Url(
                "iceberg+ must be followed by an http, https, s3, gs, az or file URL without parameters",
            ));
        }
    }
    let mut namespace: Vec<_> = options.required("table")?.split('.').map(str::to_owned).collect();
    let is_name = |it: &String| !it.is_empty() && !it.contains(|c: char| c.is_control() || c == '/');
    let is_valid = namespace.len() > 1 && namespace.iter().all(is_name);
    let table = namespace
        .pop()
        .filter(|_| is_valid)
        .ok_or(SettingError::invalid("table", "must have the form NAMESPACE.TABLE"))?;
    let settings = RestSettings {
        url: url.to_owned(),
        warehouse: options.text("catalog.warehouse"),
        namespace,
        table,
        authentication: authentication(options, context)?,
        uses_vended_credentials: options.choice("catalog.vended.credentials", &ON)?,
        client: web::ClientOptions {
            tls: context.tls.clone(),
            idle_connections_max: 1,
            idle_timeout: Duration::from_secs(4),
            ..Default::default()
        },
    };
    Ok(Table::in_catalog(environment, settings))
}

fn authentication(options: &mut Options, context: &Context) -> Result<Authentication, SettingError> {
    let names = ["secret.catalog.token", "catalog.client.id", "catalog.aws.access.key.id"];
    Ok(match names.map(|name| options.text(name)) {
        [None, None, None] => Authentication::None,
        [Some(token), None, None] => Authentication::Token(token),
        [None, Some(id), None] => {
            let url = options.text("catalog.oauth.url");
            url.iter().try_for_each(|url| context.allowed.check(url))?;
            let scope = options.text("catalog.oauth.scope").unwrap_or_else(|| "catalog".to_owned());
            Authentication::Client {
                id,
                secret: options.required("secret.catalog.client.secret")?,
                scope,
                url,
            }
        }
        [None, None, Some(id)] => Authentication::Aws(Signer {
            keys: AwsCredentials {
                key_id: id,
                secret: options.required("secret.catalog.aws.access.key")?,
                session_token: options.text("secret.catalog.aws.session.token"),
            },
            region: options.required("catalog.aws.region")?,
            service: options.choice("catalog.aws.service", &[("glue", "glue"), ("s3tables", "s3tables")])?,
        }),
        _ => return Err(SettingError::conflict(format!("set only one of {}", names.join(", ")))),
    })
}
