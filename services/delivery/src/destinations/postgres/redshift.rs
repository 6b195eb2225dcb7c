//! Loads rows into Redshift, whose `COPY` reads only from objects.
//!
//! Redshift has no savepoints, so a row that the server rejects fails the transaction. The search for such rows takes a
//! transaction for each attempt, so the delivery first checks what it can.

use bucket::{Bucket, Condition, StoreError};
use bytes::Bytes;
use host::Host;
use protocol::batch::{Compression, compress};
use rows::RowError;
use serde_json::json;

use super::connection::QueryError;
use super::load::Load;
use super::settings::{IAM_ROLE, STAGING_REGION, STAGING_URL};
use super::types::text;
use crate::batch::share_thread;
use crate::changes::Change;
use crate::destination::{Context, Failure, Rejection};
use crate::destinations::objects;
use crate::destinations::tables::cell::{Cell, Kind};
use crate::destinations::tables::field_error;
use crate::destinations::tables::search::Search;
use crate::options::{Options, SettingError};

/// Redshift's limit.
const ROW_BYTES_MAX: usize = 4_000_000;
/// Before compression. Redshift reads several objects in parallel.
const OBJECT_BYTES_MAX: usize = 16 << 20;

pub(super) struct Staging {
    host: Host,
    bucket: Bucket,
    url: String,
    /// The clauses of `COPY` for the role and the region.
    access: String,
}

/// `COPY` takes no parameters, so its texts are limited to characters that need no escape.
fn literal(setting: &str, text: &str) -> Result<String, SettingError> {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/+=,@".contains(c));
    is_plain
        .then(|| format!("'{text}'"))
        .ok_or_else(|| SettingError::invalid(setting, "may contain only letters, digits and -_.:/+=,@"))
}

fn unavailable(error: StoreError) -> Failure {
    Failure::Unavailable(format!("cannot use staging.url: {error}"))
}

impl Staging {
    pub(super) fn new(options: &mut Options, context: &Context) -> Result<Staging, SettingError> {
        let url = options.get(&STAGING_URL)?.trim_end_matches('/').to_owned();
        context.allowed.check(&url)?;
        literal("staging.url", &url)?;
        if !url.starts_with("s3://") {
            return Err(SettingError::invalid("staging.url", "must start with s3://"));
        }
        let role = options.find(&IAM_ROLE)?.map(|role| literal("iam.role", &role)).transpose()?;
        let mut access = format!("IAM_ROLE {}", role.as_deref().unwrap_or("default"));
        if let Some(region) = options.find(&STAGING_REGION)? {
            access += &format!(" REGION {}", literal("staging.region", &region)?);
        }
        let bucket = (context.open_bucket)(&url, &objects::credentials(options))?;
        Ok(Staging { host: context.host.clone(), bucket, url, access })
    }

    pub(super) async fn test(&self) -> Result<(), Failure> {
        let key = format!("test-{:016x}", self.host.entropy().u64());
        self.bucket.put(&key, Bytes::new(), Condition::Always).await.map_err(unavailable)?;
        self.bucket.delete(&[key]).await.map_err(unavailable)
    }

    /// Returns the rows that the server rejects. It stores nothing, and must be called outside of a transaction.
    pub(super) async fn search(&self, load: &Load<'_>, indexes: &[usize]) -> Result<Vec<Rejection>, Failure> {
        // If an empty object fails too, no row is the cause.
        self.try_rows(load, &[]).await?;
        let mut search = Search::new(indexes.len(), indexes.len());
        let mut rejections = Vec::new();
        while let Some(range) =
            search.range().filter(|_| rejections.is_empty() || !load.batch.stops_at_rejection)
        {
            match self.try_rows(load, &indexes[range.clone()]).await {
                Ok(()) => search.succeeded(&range),
                Err(QueryError { reason, failure }) => {
                    let reason = reason.ok_or(failure)?;
                    rejections
                        .extend(search.failed(&range).map(|at| Rejection { index: indexes[at], reason }));
                }
            }
        }
        Ok(rejections)
    }

    async fn try_rows(&self, load: &Load<'_>, indexes: &[usize]) -> Result<(), QueryError> {
        load.connection.begin().await.map_err(Failure::from)?;
        let result = self.load(load, indexes).await;
        load.connection.run("ROLLBACK").await.map_err(Failure::from)?;
        result
    }

    /// The records must have passed `check`.
    pub(super) async fn load(&self, load: &Load<'_>, indexes: &[usize]) -> Result<(), QueryError> {
        let mut keys = Vec::new();
        let result = self.copy(load, indexes, &mut keys).await;
        if let Err(error) = self.bucket.delete(&keys).await {
            tracing::warn!(%error, "cannot delete the objects that a delivery staged for Redshift");
        }
        result
    }

    async fn copy(
        &self,
        load: &Load<'_>,
        indexes: &[usize],
        keys: &mut Vec<String>,
    ) -> Result<(), QueryError> {
        let plan = &load.batch.plan;
        // Each attempt has its own objects, so that a former owner cannot replace or delete them.
        let attempt = self.host.entropy().u64();
        let prefix = format!("{}-{}-{}-{attempt:016x}", plan.delivery_id, plan.task, plan.number);
        let mut rest = indexes.iter();
        while keys.is_empty() || !rest.as_slice().is_empty() {
            let mut lines = Vec::new();
            while lines.len() < OBJECT_BYTES_MAX
                && let Some(&index) = rest.next()
            {
                share_thread(index).await;
                lines.extend(line(load, index)?);
            }
            self.put(
                format!("{prefix}-{}.json.gz", keys.len()),
                compress(Compression::Gzip, Some(1), &lines),
                keys,
            )
            .await?;
        }
        let (url, table, access) = (&self.url, &load.catalog.table, &self.access);
        let entries: Vec<_> =
            keys.iter().map(|key| json!({"url": format!("{url}/{key}"), "mandatory": true})).collect();
        self.put(format!("{prefix}.manifest"), json!({"entries": entries}).to_string().into(), keys).await?;
        let statement = format!(
            "COPY {table} FROM '{url}/{prefix}.manifest' {access} MANIFEST FORMAT AS JSON 'auto' GZIP \
             DATEFORMAT 'auto' TIMEFORMAT 'auto' COMPUPDATE OFF"
        );
        load.connection.run(&statement).await
    }

    async fn put(&self, key: String, bytes: Vec<u8>, keys: &mut Vec<String>) -> Result<(), QueryError> {
        keys.push(key.clone());
        let written = self.bucket.put(&key, bytes.into(), Condition::Always).await;
        written.map(drop).map_err(|error| unavailable(error).into())
    }
}

/// The records that the server is certain to reject.
pub(super) async fn check(load: &Load<'_>, indexes: &[usize]) -> Vec<Rejection> {
    let mut rejections = Vec::new();
    for &index in indexes {
        share_thread(index).await;
        rejections.extend(line(load, index).err().map(|RowError(reason)| Rejection { index, reason }));
    }
    rejections
}

/// A record as a JSON object with the names of the columns.
fn line(load: &Load<'_>, index: usize) -> Result<Vec<u8>, RowError> {
    let Load { catalog, batch, .. } = *load;
    let record = &batch.records[index];
    let (change, _) = load.table.change(catalog, &catalog.rules, &*batch.decoder, record)?;
    let Change::Append { row, .. } = &change else { return Ok(Vec::new()) };
    let mut line = vec![b'{'];
    let cells = load.table.cells(catalog, &catalog.rules, row, batch.decoder.has_schema(record))?;
    for (column, cell) in load.table.columns.iter().zip(cells) {
        let (kind, is_required) = match &column.kind {
            Kind::Nullable(kind) => (&**kind, false),
            kind => (kind, !column.has_default),
        };
        let Some(cell) = cell else {
            if is_required {
                return Err(field_error(&column.name, "is missing, but its column is NOT NULL"));
            }
            continue;
        };
        let is_bare = *kind == Kind::Json || matches!(cell, Cell::Boolean(_) | Cell::Integer(_));
        line.extend((line.len() > 1).then_some(b','));
        rows::write_string(&column.name, &mut line);
        line.push(b':');
        match text(cell) {
            None => line.extend(b"null"),
            Some(text) if text.contains('\0') => return Err(field_error(&column.name, "contains NUL")),
            Some(text) if column.sql_type.starts_with("character(") && !text.is_ascii() => {
                return Err(field_error(&column.name, "is not ASCII, but its column is CHAR"));
            }
            Some(text) if is_bare => line.extend(text.bytes()),
            Some(text) if matches!(kind, Kind::Bytes { .. }) => rows::write_string(&text[2..], &mut line),
            Some(text) => rows::write_string(&text, &mut line),
        }
    }
    line.extend(b"}\n");
    let fits = line.len() <= ROW_BYTES_MAX;
    fits.then_some(line)
        .ok_or_else(|| RowError("the row is larger than 4 MB, which is Redshift's limit".to_owned()))
}
