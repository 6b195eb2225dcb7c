//! Translates the options for a bucket: prefixes, compression, the error output and the backup.

use metadata::deliveries::TO;

use super::arguments::{Bucket, Objects};
use super::description::{Destination, Product};
use super::member::Member;
use super::translation::Translation;
use crate::deliveries::bucket_url;
use crate::error::{Kind, Result};

const HOUR: &str = "!{timestamp:yyyy/MM/dd/HH}/";
const ERROR_TYPE: &str = "!{error}";
const COMPRESSIONS: [(&str, &str); 5] = [
    ("UNCOMPRESSED", ""),
    ("GZIP", "gzip"),
    ("ZIP", "zip"),
    ("Snappy", "snappy"),
    ("HADOOP_SNAPPY", "hadoop-snappy"),
];

/// Decides which expressions a prefix may have.
#[derive(Clone, Copy)]
enum Content {
    Data,
    Errors,
    Backup,
}

/// Empty without encryption.
fn kms_key<'a>(bucket: &'a Bucket, url: &str) -> Result<&'a str> {
    match bucket.encryption.0.kms.given() {
        None => Ok(""),
        Some(kms) if url.starts_with("s3://") => kms.key.text(512),
        Some(_) => Kind::Invalid.fail("KMSEncryptionConfig needs a bucket in S3"),
    }
}

impl Translation<'_> {
    pub(super) fn bucket_url(&self, bucket: &Bucket) -> Result<String> {
        bucket.arn.check(|arn| bucket_url(self.request, arn))
    }

    pub(super) fn add_objects(&mut self, own: &Objects) -> Result<()> {
        let bucket = &self.destination.bucket;
        let by_query = bucket.prefix.contains("!{partitionKeyFromQuery:");
        let by_lambda = bucket.prefix.contains("!{partitionKeyFromLambda:");
        if (by_query || by_lambda) != *own.partitioning.is_on {
            return Kind::Invalid.fail(
                "Prefix must have a partition key if DynamicPartitioningConfiguration is enabled, and only then",
            );
        }
        if by_query == self.settings.get("prefix.jq").is_empty()
            || by_lambda && self.settings.get("transform").is_empty()
        {
            return Kind::Invalid.fail(
                "partitionKeyFromQuery and MetadataExtraction need each other, and partitionKeyFromLambda needs Lambda",
            );
        }
        let url = self.bucket_url(bucket)?;
        let prefix = self.prefix_of(bucket, Content::Data)?;
        let settings = &mut self.settings;
        settings.set(TO, &url);
        settings.set("prefix", &prefix);
        settings.set("file.extension", own.extension.optional_text(128)?);
        settings.set("time.zone", own.time_zone.optional_text(50)?);
        if *own.conversion.is_on {
            bucket.compression.meaning(&COMPRESSIONS[..1])?;
            return self.add_conversion(&own.conversion);
        }
        settings.set("format", "raw");
        settings.set("compression", bucket.compression.meaning(&COMPRESSIONS)?);
        settings.set("schemas", if by_query { "" } else { "none" });
        if settings.get("delimiter").is_empty() {
            settings.set("delimiter", "none");
        }
        Ok(())
    }

    /// Also takes the settings of the bucket itself.
    pub(super) fn add_error_output(&mut self) -> Result<()> {
        let bucket = &self.destination.bucket;
        let url = self.bucket_url(bucket)?;
        let key = kms_key(bucket, &url)?;
        self.add_store("error.output", &url);
        self.settings.set("aws.server.side.encryption", if key.is_empty() { "" } else { "aws:kms" });
        self.settings.set("aws.sse.kms.key.id", key);
        if bucket.error_prefix.is_empty() && bucket.prefix.contains("!{") {
            return Kind::Invalid.fail("ErrorOutputPrefix is required if Prefix has expressions");
        }
        self.add_error_prefix(if bucket.error_prefix.is_empty() {
            &bucket.prefix
        } else {
            &bucket.error_prefix
        })
    }

    pub(super) fn add_error_prefix(&mut self, prefix: &Member<String>) -> Result<()> {
        let mut prefix = self.expressions(prefix, Content::Errors)?;
        if !prefix.contains("!{") {
            prefix += &format!("{ERROR_TYPE}/{HOUR}");
        }
        self.settings.set("error.prefix", &prefix);
        Ok(())
    }

    pub(super) fn add_backup(&mut self) -> Result<()> {
        let Destination { product, common, bucket, backup, .. } = self.destination;
        let [of_failed, of_all] = product.backup_modes();
        if !common.backup_mode.meaning(&[(of_failed, false), (of_all, true)])? {
            return Ok(());
        }
        let bucket =
            if matches!(product, Product::Objects(_) | Product::Redshift(_)) { backup } else { bucket };
        let url = self.bucket_url(bucket.given().ok_or_else(|| bucket.violation("not be null"))?)?;
        let prefix = self.prefix_of(bucket, Content::Backup)?;
        self.add_store("backup.output", &url);
        self.settings.set("backup.prefix", &prefix);
        self.settings.set("backup.compression", bucket.compression.meaning(&COMPRESSIONS)?);
        self.settings.set("backup.aws.sse.kms.key.id", kms_key(bucket, &url)?);
        Ok(())
    }

    fn add_store(&mut self, setting: &str, url: &str) {
        self.settings.set(setting, url);
        if url.starts_with("s3://") {
            self.settings.set("aws.region", &self.request.region);
        }
    }

    fn prefix_of(&mut self, bucket: &Bucket, content: Content) -> Result<String> {
        let has_own_layout = ["!{timestamp:", "!{partitionKey"].iter().any(|it| bucket.prefix.contains(it));
        Ok(self.expressions(&bucket.prefix, content)? + if has_own_layout { "" } else { HOUR })
    }

    /// Rewrites the expressions of Firehose as those of deliveries.
    fn expressions(&mut self, prefix: &Member<String>, content: Content) -> Result<String> {
        if prefix.starts_with('/') {
            self.settings.note(format!("{} loses the slash at its start", prefix.name));
        }
        let mut pieces = prefix.optional_text(1024)?.split("!{");
        let mut result = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (expression, after) = piece.split_once('}').unwrap_or_default();
            result += &match (expression.split_once(':').unwrap_or_default(), content) {
                (("timestamp", _), _) => format!("!{{{expression}}}"),
                (("firehose", "random-string"), _) => "!{random}".to_owned(),
                (("firehose", "error-output-type"), Content::Errors) => ERROR_TYPE.to_owned(),
                (("partitionKeyFromQuery", key), Content::Data) => format!("!{{field:\"{key}\"}}"),
                (("partitionKeyFromLambda", key), Content::Data) => format!("!{{header:weir.key.{key}}}"),
                _ => {
                    return Kind::Invalid
                        .fail(format!("{} must not have the expression !{{{piece}", prefix.name));
                }
            };
            result += after;
        }
        Ok(result)
    }
}
