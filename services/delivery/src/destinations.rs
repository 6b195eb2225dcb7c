//! The destinations, one module for each, and their choice by URL.

use web::UrlParts;

pub mod clickhouse;
pub mod endpoint;
pub(crate) mod error_output;
pub mod http;
pub mod iceberg;
mod keyed;
pub mod objects;
pub mod opensearch;
mod payload;
pub mod postgres;
mod rejections;
mod requests;
mod routes;
pub mod splunk;
mod tables;
mod template;

pub(crate) use self::payload::guid;
pub use self::routes::Routes;
pub(crate) use self::routes::{Fields, SETTINGS as ROUTE_SETTINGS};
pub use self::tables::NameError;
pub use self::template::TemplateError;
use crate::definition::Definition;
use crate::destination::{Context, Destination};
use crate::options::{Options, SettingError};

/// Checks the settings of the destination, and does no I/O. Errors do not repeat the URL, which may contain a password.
pub fn open(definition: &Definition, context: &Context) -> Result<Box<dyn Destination>, SettingError> {
    match Routes::new(definition, context)? {
        Some(routes) => routes.into_destination(),
        None => open_one(&definition.to, definition.options.clone(), context),
    }
}

fn open_one(to: &str, all: Options, context: &Context) -> Result<Box<dyn Destination>, SettingError> {
    let scheme = UrlParts::of(to).map_or("", |url| url.scheme);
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
    let mut options = all.clone();
    let destination = open(to, &mut options, context)?;
    let destination = error_output::ErrorOutput::add(destination, &mut options, all, context)?;
    options.finish()?;
    Ok(destination)
}
