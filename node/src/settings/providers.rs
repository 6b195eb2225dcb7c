//! Config providers: `${env:ZONE}`, `${file:/etc/weir/secrets.properties:password}`,
//! `${directory:/run/secrets:password}`.
//!
//! As in Kafka, `config.providers` lists the providers and `config.providers.NAME.class` selects the type of each.
//! Kafka leaves a variable unchanged if its provider cannot resolve it. Weir fails to start, because such text is not a
//! useful value for any setting.

use std::collections::BTreeMap;
use std::path::Path;

use super::read_file;

const PROVIDERS: &str = "config.providers";

#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    #[error("cannot read {path}: {error}")]
    Unreadable { path: std::path::PathBuf, error: std::io::Error },
    #[error(transparent)]
    File(#[from] super::Error),
    #[error("{name}: {why}")]
    InSetting { name: String, why: Box<ProviderError> },
    #[error("{setting} must be set, because {PROVIDERS} lists {name}")]
    NoClass { setting: String, name: String },
    #[error("{setting}: Java classes cannot be loaded; the supported providers are {known}")]
    UnknownClass { setting: String, known: String },
    #[error("environment variable {0:?} is not set")]
    NoVariable(String),
    #[error("{path} has no property {key:?}")]
    NoProperty { path: String, key: String },
}

#[derive(Clone, Copy, Debug)]
enum Provider {
    Env,
    File,
    Directory,
}

/// The fully qualified class names of Kafka's providers.
const CLASSES: &[(&str, Provider)] = &[
    ("org.apache.kafka.common.config.provider.EnvVarConfigProvider", Provider::Env),
    ("org.apache.kafka.common.config.provider.FileConfigProvider", Provider::File),
    ("org.apache.kafka.common.config.provider.DirectoryConfigProvider", Provider::Directory),
];

/// Replaces variables with their values.
pub fn resolve(values: &mut BTreeMap<String, String>) -> Result<(), ProviderError> {
    let providers = named(values)?;
    if providers.is_empty() {
        return Ok(());
    }
    for (name, value) in values.iter_mut().filter(|(_, value)| value.contains("${")) {
        *value = replaced(value, &providers)
            .map_err(|why| ProviderError::InSetting { name: name.clone(), why: Box::new(why) })?;
    }
    Ok(())
}

/// Returns the providers by name, and removes their class settings from `values`.
fn named(values: &mut BTreeMap<String, String>) -> Result<BTreeMap<String, Provider>, ProviderError> {
    let list = values.get(PROVIDERS).cloned().unwrap_or_default();
    let mut named = BTreeMap::new();
    for name in list.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let setting = format!("{PROVIDERS}.{name}.class");
        let class = values
            .remove(&setting)
            .ok_or_else(|| ProviderError::NoClass { setting: setting.clone(), name: name.to_owned() })?;
        let Some((_, provider)) = CLASSES.iter().find(|(known, _)| *known == class) else {
            let known: Vec<&str> = CLASSES.iter().map(|(known, _)| *known).collect();
            return Err(ProviderError::UnknownClass { setting, known: known.join(", ") });
        };
        named.insert(name.to_owned(), *provider);
    }
    Ok(named)
}

fn replaced(value: &str, providers: &BTreeMap<String, Provider>) -> Result<String, ProviderError> {
    let (mut text, mut rest) = (String::new(), value);
    while let Some((before, variable, after)) = next_variable(rest) {
        text.push_str(before);
        // As in Kafka, any colons after the path belong to the key.
        let (provider, words) = variable.split_once(':').unwrap_or((variable, ""));
        match providers.get(provider) {
            Some(provider) => text.push_str(&provider.value(words)?),
            None => text.push_str(&format!("${{{variable}}}")),
        }
        rest = after;
    }
    Ok(text + rest)
}

/// Splits text into the parts before, inside and after the first `${...}`.
fn next_variable(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once("${")?;
    let (variable, after) = rest.split_once('}')?;
    Some((before, variable, after))
}

impl Provider {
    fn value(self, words: &str) -> Result<String, ProviderError> {
        let (path, key) = words.split_once(':').unwrap_or(("", words));
        match self {
            Provider::Env => std::env::var(key).map_err(|_| ProviderError::NoVariable(key.to_owned())),
            Provider::File => {
                let properties = read_file(Path::new(path))?;
                let found = properties.into_iter().rev().find(|property| property.name == key);
                found
                    .map(|property| property.value)
                    .ok_or_else(|| ProviderError::NoProperty { path: path.to_owned(), key: key.to_owned() })
            }
            Provider::Directory => read_secret(&Path::new(path).join(key)),
        }
    }
}

/// Reads a file with one value and strips the trailing line ending that editors add.
#[allow(clippy::disallowed_methods)] // Runs before the `Host` exists.
fn read_secret(path: &Path) -> Result<String, ProviderError> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| ProviderError::Unreadable { path: path.to_owned(), error })?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods)]
    use super::*;

    fn resolved(pairs: &[(&str, &str)]) -> Result<BTreeMap<String, String>, String> {
        let mut values: BTreeMap<String, String> =
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        resolve(&mut values).map(|()| values).map_err(|why| why.to_string())
    }

    const ENV: [(&str, &str); 2] = [
        ("config.providers", "env"),
        ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
    ];

    #[test]
    fn a_value_may_come_from_the_environment_a_file_or_a_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("a.properties"), "one = 1:2\n").expect("written");
        std::fs::write(dir.path().join("secret"), "two\r\n").expect("written");
        let at = dir.path().display();
        let (file, directory) = (format!("x${{f:{at}/a.properties:one}}y"), format!("${{d:{at}:secret}}"));
        let values = resolved(&[
            ("config.providers", "env, f,d"),
            ENV[1],
            ("config.providers.f.class", "org.apache.kafka.common.config.provider.FileConfigProvider"),
            ("config.providers.d.class", "org.apache.kafka.common.config.provider.DirectoryConfigProvider"),
            ("log.dirs", "${env:PATH}/a,${env:PATH}"),
            ("broker.rack", &file),
            ("cluster.id", &directory),
            ("node.id", "${other:1}"),
        ]);
        let (values, path) = (values.expect("all are there"), std::env::var("PATH").expect("set"));
        assert_eq!(values["log.dirs"], format!("{path}/a,{path}"));
        assert_eq!((&*values["broker.rack"], &*values["cluster.id"]), ("x1:2y", "two"));
        assert_eq!(values["node.id"], "${other:1}", "nobody provides it");
        assert!(
            !values.contains_key("config.providers.env.class"),
            "it is no setting that is left to warn of"
        );
    }

    #[test]
    fn missing_values_and_providers_are_reported() {
        let missing = resolved(&[ENV[0], ENV[1], ("broker.rack", "${env:NO_SUCH}")]).expect_err("refused");
        assert!(missing.contains("broker.rack") && missing.contains("NO_SUCH"), "{missing}");
        let no_class = resolved(&ENV[..1]).expect_err("refused");
        assert!(no_class.contains("config.providers.env.class must be set"), "{no_class}");
        let foreign =
            resolved(&[ENV[0], ("config.providers.env.class", "com.example.Vault")]).expect_err("refused");
        assert!(
            foreign.contains("cannot be loaded") && foreign.contains("EnvVarConfigProvider"),
            "{foreign}"
        );
        assert_eq!(resolved(&[("a", "${env:NO_SUCH}")]).expect("no provider")["a"], "${env:NO_SUCH}");
    }
}
