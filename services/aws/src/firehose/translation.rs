//! Translates a stream to the settings of a delivery.
//!
//! **Invariant:** each option that is switched on is translated, gets a note, is documented as having no effect, or is
//! rejected by name.

use super::description::{Definition, Destination, Product};
use crate::deliveries::{Managed, Settings};
use crate::error::{Kind, Result};
use crate::request::Request;

const PREFIX_RULES: &str = "prefix.rules";

pub(super) struct Translation<'a> {
    pub(super) request: &'a Request,
    pub(super) destination: &'a Destination,
    /// A stream from before `weir.version` 3 keeps its paths and its inferred columns, also when it is updated.
    pub(super) has_old_layout: bool,
    pub(super) has_formats_3: bool,
    pub(super) settings: Settings,
}

pub(super) fn last_part(arn: &str) -> &str {
    arn.rsplit(['/', ':']).next().unwrap_or_default()
}

pub(super) fn translate(
    request: &Request,
    definition: &Definition,
    stored: Option<&Managed>,
) -> Result<Settings> {
    let has_formats_3 = request.image().features.has_weir_formats_3();
    let has_old_layout = stored.map_or(!has_formats_3, |it| {
        !it.delivery.value(PREFIX_RULES).trim().eq_ignore_ascii_case("firehose")
    });
    let destination = &*definition.destination;
    let mut translation =
        Translation { request, destination, has_old_layout, has_formats_3, settings: Settings::default() };
    translation.settings.set(PREFIX_RULES, if has_old_layout { "" } else { "firehose" });
    translation.add_processors()?;
    translation.add_error_output()?;
    translation.add_backup()?;
    match &destination.product {
        Product::Objects(own) => translation.add_objects(own),
        Product::Http(own) => translation.add_http(own),
        Product::Search(own) => translation.add_search(own),
        Product::Splunk(own) => translation.add_splunk(own),
        Product::Redshift(own) => translation.add_redshift(own),
        Product::Iceberg(own) => translation.add_iceberg(own),
    }?;
    translation.add_timing()?;
    translation.add_retries()?;
    translation.add_credentials()?;
    translation.add_source(definition)?;
    translation.note_services_of_aws();
    Ok(translation.settings)
}

impl Translation<'_> {
    /// What the operator has entered for a name. `form` describes the value.
    pub(super) fn require_entry(&self, member: &str, name: &str, form: &str) -> Result<String> {
        self.request.look_up("weir.aws.destinations", name)?.ok_or_else(|| {
            Kind::Invalid.error(format!(
                "{member} has no {form}; an operator must add {name}={form} to weir.aws.destinations"
            ))
        })
    }

    fn is_table(&self) -> bool {
        matches!(self.destination.product, Product::Redshift(_) | Product::Iceberg(_))
    }

    fn add_timing(&mut self) -> Result<()> {
        let Destination { product, common, bucket, .. } = self.destination;
        let hints = if matches!(product, Product::Redshift(_)) { &bucket.hints } else { &common.hints };
        self.settings.set("interval", &format!("{}s", hints.interval_s.within(0..=900)?.max(1)));
        self.settings.set("batch.bytes", &(hints.size_mib.within(1..=128)? << 20));
        Ok(())
    }

    /// A bucket is retried without end, because it also has the error output.
    fn add_retries(&mut self) -> Result<()> {
        let Destination { product, common, .. } = self.destination;
        let retries = match product {
            Product::Objects(own) => &own.partitioning.retries,
            _ => &common.retries,
        };
        let duration_s = retries.duration_s.given().map(|it| it.within(0..=7200)).transpose()?;
        if !self.has_formats_3 {
            if duration_s.is_some() {
                self.settings.note("RetryOptions has no effect: the stream retries without end");
            }
            return Ok(());
        }
        let time = format!("{}s", duration_s.unwrap_or(300));
        if !matches!(product, Product::Objects(_)) {
            self.settings.set("error.retry.time", &time);
        }
        if !self.settings.get("transform").is_empty() {
            self.settings.set("transform.retry.time", &time);
        }
        Ok(())
    }

    fn add_credentials(&mut self) -> Result<()> {
        let Destination { common, bucket, .. } = self.destination;
        let role = last_part(if common.role.is_empty() { &bucket.role } else { &common.role }.text(512)?);
        let credentials = self.request.look_up("weir.aws.roles", role)?.unwrap_or_default();
        if *common.secrets_manager.is_on {
            if credentials.is_empty() {
                return Kind::Invalid.fail(format!(
                    "Weir cannot read the secret of SecretsManagerConfiguration; an operator must put it into granted \
                     credentials, and add {role}=CREDENTIALS to weir.aws.roles"
                ));
            }
            self.settings.note(
                "SecretsManagerConfiguration has no effect: the granted credentials must have the secret",
            );
        }
        self.settings.set("credentials", &credentials);
        Ok(())
    }

    fn add_source(&mut self, definition: &Definition) -> Result<()> {
        let stream_arn = definition.source.stream_arn.as_str();
        if !stream_arn.is_empty() && !self.is_table() {
            self.settings.set("kpl.unpack", "true");
        }
        if !self.settings.get("transform").is_empty() {
            self.settings.set("transform.stream.arn", stream_arn);
            self.settings
                .set("transform.delivery.arn", &super::arn_of(self.request, super::name_in(self.request)?));
            self.settings.set("transform.event", if definition.kind == super::MSK { "msk" } else { "" });
        }
        Ok(())
    }

    fn note_services_of_aws(&mut self) {
        let Destination { common, bucket, backup, network, .. } = self.destination;
        if [&common.logging, &bucket.logging, &backup.logging].iter().any(|it| *it.is_on) {
            self.settings
                .note("CloudWatchLoggingOptions has no effect: `weir delivery describe` shows errors");
        }
        if network.given().is_some() {
            self.settings.note("VpcConfiguration has no effect: Weir connects from its own network");
        }
    }
}
