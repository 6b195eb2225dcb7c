//! The destinations, one module for each, and their choice by URL.

use web::UrlParts;

pub mod clickhouse;
pub mod endpoint;
mod error_output;
pub mod http;
pub mod iceberg;
pub mod objects;
pub mod opensearch;
mod payload;
pub mod postgres;
mod requests;
pub mod splunk;
mod tables;
mod template;

pub(crate) use self::payload::guid;
pub use self::tables::NameError;
pub use self::template::TemplateError;
use crate::definition::Definition;
use crate::destination::{Context, Destination};
use crate::options::SettingError;

/// Checks the settings of the destination, and does no I/O. Errors do not repeat the URL, which may contain a password.
pub fn open(definition: &Definition, context: &Context) -> Result<Box<dyn Destination>, SettingError> {
    let scheme = UrlParts::of(&definition.to).map_or("", |url| url.scheme);
    let open = match scheme.split_once('+').unwrap_or(("", scheme)) {
        ("", "s3" | "gs" | "az" | "file") => objects::open,
        ("", "http" | "https") => http::open,
        ("", "postgres" | "postgresql" | "redshift") => postgres::open,
        ("iceberg", _) => iceberg::open,
        ("opensearch" | "elasticsearch", _) => opensearch::open,
        ("clickhouse", _) => clickhouse::open,
        ("splunk", _) => splunk::open,
        _ => {
            return Err(SettingError::Url(
                "to must start with s3://, gs://, az://, file://, http://, https://, postgres://, \
                        redshift://, iceberg+, opensearch+, elasticsearch+, clickhouse+, splunk+, lambda+ or function+",
            ));
        }
    };
    let mut options = definition.options.clone();
    let destination = open(&definition.to, &mut options, context)?;
    let destination =
        error_output::ErrorOutput::add(destination, &mut options, definition.options.clone(), context)?;
    options.finish()?;
    Ok(destination)
}
