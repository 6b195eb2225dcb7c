//! Reads a schema file. The result does not depend on its encoding or its line endings.

use std::path::Path;

use admin::registry::{Definition, RegistryClient};
use protocol::text_file;
use schemas::Format;
use schemas::json::{self, Comments, Value};
use schemas::limits::SCHEMA_BYTES_MAX;

use super::Failure;
use crate::cli::SchemaFileArgs;
use crate::user_files::{self, name};

/// UTF-16 needs up to twice as many bytes.
const FILE_BYTES_MAX: usize = 2 * SCHEMA_BYTES_MAX + 2;

/// The schema of the file with its references, whose versions are numbers.
pub(super) async fn definition(
    client: &RegistryClient,
    args: &SchemaFileArgs,
) -> Result<Definition, Failure> {
    let text = read(&args.file)?;
    let format = args.schema_format.map_or_else(|| format_of(&args.file, &text), Ok)?;
    if format != Format::Protobuf {
        // Other registries do not report the line.
        json::parse(&text, Comments::Allowed).map_err(|error| format!("{}: {error}", name(&args.file)))?;
    }
    let references = client.pin(&args.references, &args.subject).await?;
    Ok(Definition { references, ..Definition::new(format, text) })
}

pub(crate) fn read(path: &Path) -> Result<String, String> {
    let failed = |why: &dyn std::fmt::Display| format!("{}: {why}", name(path));
    let too_large = || failed(&format!("a schema has at most {} MiB", SCHEMA_BYTES_MAX >> 20));
    let bytes = user_files::read(path, FILE_BYTES_MAX).map_err(|error| failed(&error))?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(too_large());
    }
    if bytes.starts_with(b"Obj\x01") {
        return Err(failed(
            &"this is an Avro data file; give the file of its schema, usually with the extension .avsc",
        ));
    }
    let decoded = text_file::decode(&bytes).map_err(|error| failed(&error))?;
    let text = text_file::lines(decoded.trim_end_matches(text_file::is_blank)).collect::<Vec<_>>().join("\n");
    match text.len() {
        0 => Err(failed(&"the file is empty")),
        1..=SCHEMA_BYTES_MAX => Ok(text),
        _ => Err(too_large()),
    }
}

pub(crate) fn format_of(path: &Path, text: &str) -> Result<Format, String> {
    let extension = path.extension().map(|extension| extension.to_string_lossy().to_ascii_lowercase());
    let is_avro =
        |json: Value| matches!(json.get("type").and_then(Value::as_str), Some("record" | "enum" | "fixed"));
    match extension.as_deref() {
        Some("avsc" | "avro") => Ok(Format::Avro),
        Some("proto") => Ok(Format::Protobuf),
        // JSON Schema has none of these types.
        Some("json") if json::parse(text, Comments::Allowed).is_ok_and(is_avro) => Ok(Format::Avro),
        Some("json") => Ok(Format::Json),
        _ => Err(format!("the format of {} is unknown; add --format avro, protobuf or json", name(path))),
    }
}
