//! The settings of PostgreSQL and Redshift.

use super::step::Missing;
use super::tls::SslMode;
use crate::options::{Choice, Number, Options, SettingError, Text, settings};

const MISSING_CHOICES: &[(&str, Missing)] =
    &[("auto", Missing::Auto), ("keep", Missing::Keep), ("null", Missing::Null)];
const SSL_MODES: &[(&str, SslMode)] = &[
    ("verify-full", SslMode::VerifyFull),
    ("verify-ca", SslMode::VerifyCa),
    ("require", SslMode::Require),
    ("disable", SslMode::Disable),
];

settings! { SETTINGS;
    TABLE: Text = Text, "table", Output,
        "Required. The table or view, in its exact case. Without `schema`, it may be `SCHEMA.TABLE`.";
    SCHEMA: Text = Text, "schema" = "public", Output, "The schema of the table. It must exist.";
    USER: Text = Text, "user", Credential, "Required. `weir delivery` also takes it from `postgres://USER@HOST/DATABASE`.";
    PASSWORD: Text = Text, "secret.password", Credential, "The user's password.";
    MISSING: Choice<Missing> = Choice(MISSING_CHOICES), "missing.fields" = "auto", Output,
        "What an upsert does to a column without a default if the record lacks its field. `auto` sets only the columns \
         that Weir has added to null. With `defaults=0.2`, the default is `null`.";
    PROGRESS_TABLE: Text = Text, "progress.table" = "weir_deliveries", Output,
        "The table in `schema` with the last batch of each task.";
    POSITIONS_TABLE: Text = Text, "positions.table" = "weir_positions", Output,
        "The table in `schema` with the position of each key, for `order.check`.";
    SSL_MODE: Choice<SslMode> = Choice(SSL_MODES), "ssl.mode" = "verify-full", Operation,
        "As in PostgreSQL's clients. On loopback without `ssl.ca.pem`, the default is `disable`.";
    SSL_CA: Text = Text, "ssl.ca.pem", Operation, "The trusted certificates, instead of those of the machine.";
    TIMEOUT_MS: Number = Number(1..=3_600_000), "request.timeout.ms" = "180000", Operation,
        "The limit for each statement.";
    STAGING_URL: Text = Text, "staging.url", Output, "Required for Redshift: an `s3://` URL for the objects of `COPY`.";
    STAGING_REGION: Text = Text, "staging.region", Output, "For Redshift: the region of that bucket, if it differs.";
    IAM_ROLE: Text = Text, "iam.role", Operation, "For Redshift: the role of `COPY`, instead of the default role.";
}

/// The schema and the table.
pub(super) fn table_name(options: &mut Options) -> Result<[String; 2], SettingError> {
    let may_have_schema = options.has_new_defaults() && options.peek(&SCHEMA)?.is_none();
    let schema = options.get(&SCHEMA)?;
    let table = options.get(&TABLE)?;
    match table.split_once('.').filter(|_| may_have_schema) {
        None => Ok([schema, table]),
        Some((schema, name)) if !name.contains('.') => Ok([schema.to_owned(), name.to_owned()]),
        Some(_) => Err(SettingError::invalid(
            TABLE.name,
            "must be TABLE or SCHEMA.TABLE; for a name with dots, set schema",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dot_selects_the_schema_only_in_a_new_delivery_without_one() {
        let name = |defaults: &str, schema: &str, table: &str| {
            table_name(&mut Options::new([("defaults", defaults), ("schema", schema), ("table", table)]))
        };
        assert_eq!(name("0.3", "", "sales.orders").unwrap(), ["sales", "orders"]);
        assert_eq!(name("0.3", "own", "sales.orders").unwrap(), ["own", "sales.orders"]);
        assert_eq!(name("0.2", "", "sales.orders").unwrap(), ["public", "sales.orders"]);
        assert!(name("0.3", "", "shop.sales.orders").is_err());
    }
}
