//! The reference to a secret in a file of `weir apply`.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host::Host;

use super::Fault;
use super::yaml::Node;
use crate::cli::object_name;
use crate::commands::delivery::settings::read_text;

pub(crate) struct Secret {
    line: usize,
    source: Source,
}

enum Source {
    File(PathBuf),
    Variable(String),
    Kubernetes { secret: String, key: String },
}

impl Secret {
    /// `dir` is the start of a relative path.
    pub(super) fn parse(what: &str, node: &Node, dir: &Path) -> Result<Secret, Fault> {
        let forms = "{file: PATH}, {env: VARIABLE} or {secret: NAME, key: KEY}";
        let wrong = || node.fault(format!("{what} must be {forms}, never the secret itself"));
        if !node.is_map() {
            return Err(wrong());
        }
        let source = match node.fields(what, ["file", "env", "secret", "key"])? {
            [Some(file), None, None, None] => Source::File(dir.join(file.text("file")?)),
            [None, Some(variable), None, None] => Source::Variable(variable.text("env")?.to_owned()),
            [None, None, Some(secret), Some(key)] => Source::Kubernetes {
                secret: object_name(secret.text("secret")?).map_err(|why| secret.fault(why))?,
                key: key.text("key")?.to_owned(),
            },
            _ => return Err(wrong()),
        };
        Ok(Secret { line: node.line, source })
    }

    /// Without its last line ending.
    #[allow(clippy::disallowed_methods)] // Reads the user's environment.
    pub(crate) async fn read(&self, host: &Host) -> Result<String, Fault> {
        let (place, text) = match &self.source {
            Source::File(path) => {
                (format!("the file {}", path.display()), read_text(&path.to_string_lossy()))
            }
            Source::Variable(name) => {
                (format!("the variable {name}"), std::env::var(name).map_err(|_| "it is not set".to_owned()))
            }
            Source::Kubernetes { secret, key } => {
                (format!("the key {key} of the Secret {secret}"), of_kubernetes(host, secret, key).await)
            }
        };
        let text = text.map_err(|why| Fault::at(self.line, format!("cannot read {place}: {why}")))?;
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err(Fault::at(self.line, format!("{place} is empty"))),
            value => Ok(value.replace("\r\n", "\n")),
        }
    }
}

async fn of_kubernetes(host: &Host, secret: &str, key: &str) -> Result<String, String> {
    let found = node::find_object(host, "secrets", secret).await.map_err(|error| error.to_string())?;
    let found = found.ok_or("the Secret does not exist")?;
    let encoded = found["data"][key].as_str().ok_or("the Secret has no such key")?;
    let bytes = STANDARD.decode(encoded).map_err(|_| "it is not base64")?;
    let text = protocol::text_file::decode(&bytes).map_err(|_| "it is not text")?;
    Ok(text.into_owned())
}
