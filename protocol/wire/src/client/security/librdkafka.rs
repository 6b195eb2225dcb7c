//! Translates the connection settings of librdkafka, which kcat and Confluent's clients use, into those of Java.

use std::collections::BTreeMap;

use crate::security::read_small_file;
use crate::security::settings::{SecurityError, refused};

const TRUSTED: &str = "ssl.truststore.certificates";
const TRUSTSTORE: &str = "ssl.truststore.location";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const KEY: &str = "ssl.keystore.key";
const CA: &str = "ssl.ca.location";

/// Replaces the names of librdkafka. If both clients' names are set, Java's apply.
///
/// # Errors
/// If a file of certificates or keys cannot be read.
pub fn with_java_names(settings: &mut BTreeMap<String, String>) -> Result<(), SecurityError> {
    let mut take = |name: &str| settings.remove(name).filter(|value| !value.trim().is_empty());
    let mut found: Vec<(&str, Option<String>)> = vec![
        ("bootstrap.servers", take("metadata.broker.list")),
        ("sasl.mechanism", take("sasl.mechanisms")),
        ("sasl.jaas.config", take("sasl.username").zip(take("sasl.password")).map(jaas)),
    ];
    let (trusted, ca) = (take("ssl.ca.pem"), take(CA).filter(|path| path != "probe"));
    let own = [
        (CHAIN, "ssl.certificate.pem", "ssl.certificate.location"),
        (KEY, "ssl.key.pem", "ssl.key.location"),
    ];
    let own = own.map(|(java, text, path)| (java, take(text), take(path), path));
    let has = |name: &str| settings.get(name).is_some_and(|value| !value.trim().is_empty());
    let has_tls = settings.get("security.protocol").is_some_and(|it| it.to_ascii_uppercase().contains("SSL"));
    if has_tls && !has(TRUSTED) && !has(TRUSTSTORE) {
        found.push((TRUSTED, trusted.map(Ok).or_else(|| Some(authorities(&ca?))).transpose()?));
    }
    if has_tls && !has(KEY) && !has("ssl.keystore.location") {
        for (java, text, path, name) in own {
            found.push((java, text.map(Ok).or_else(|| Some(read(name, &path?))).transpose()?));
        }
    }
    found.retain(|(name, _)| !has(name));
    settings.extend(found.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    Ok(())
}

fn jaas((user, password): (String, String)) -> String {
    let quoted = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    format!("LoginModule required username=\"{}\" password=\"{}\";", quoted(&user), quoted(&password))
}

fn read(name: &'static str, path: &str) -> Result<String, SecurityError> {
    let bytes = read_small_file(path.trim()).map_err(|why| refused(name, why))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The text of a file, or of all files of a directory.
#[allow(clippy::disallowed_methods)] // The user's files.
fn authorities(path: &str) -> Result<String, SecurityError> {
    let Ok(entries) = std::fs::read_dir(path) else { return read(CA, path) };
    let files = entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file());
    let mut texts: Vec<String> = files.filter_map(|path| read(CA, path.to_str()?).ok()).collect();
    texts.sort();
    texts.dedup();
    Ok(texts.join("\n"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods)]

    use super::*;
    use crate::security::jaas::Jaas;

    fn translated(settings: &[(&str, &str)]) -> Result<BTreeMap<String, String>, SecurityError> {
        let mut map =
            settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        with_java_names(&mut map).map(|()| map)
    }

    #[test]
    fn credentials_keep_every_character() {
        let password = r#"a "b" \n; c"#;
        let given = [("sasl.mechanisms", "PLAIN"), ("sasl.username", "ann"), ("sasl.password", password)];
        let settings = translated(&given).expect("valid");
        let options = Jaas::parse(&settings["sasl.jaas.config"]).expect("valid").options;
        assert_eq!([&options["username"], &options["password"]], ["ann", password]);
        assert_eq!((settings["sasl.mechanism"].as_str(), settings.len()), ("PLAIN", 2));
    }

    #[test]
    fn files_are_read_unless_a_java_setting_overrides_them() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file.pem").display().to_string();
        std::fs::write(&path, "text").expect("written");
        let (tls, dir) = (("security.protocol", "ssl"), dir.path().display().to_string());
        let given = [tls, (CA, &dir), ("ssl.key.location", &path), ("ssl.certificate.pem", "own")];
        let settings = translated(&given).expect("valid");
        assert_eq!([&settings[TRUSTED], &settings[KEY], &settings[CHAIN]], ["text", "text", "own"]);
        assert!(translated(&[tls, (CA, "/nowhere")]).is_err_and(|error| error.name == CA));
        assert_eq!(
            translated(&[tls, (CA, "/nowhere"), (TRUSTSTORE, "/a")]).expect("valid").get(TRUSTED),
            None
        );
    }
}
