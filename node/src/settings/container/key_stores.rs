//! The TLS variables of Kafka's images. Settings that the operator has given take precedence.

use super::setup::{Listener, Setup, exists, read_text};
use crate::settings::container::error::ContainerError;

/// Where the images of Apache and Confluent expect key stores, and the files with their passwords.
const SECRETS: &str = "/etc/kafka/secrets";
const BITNAMI_CERTIFICATES: [&str; 2] = ["/bitnami/kafka/config/certs", "/opt/bitnami/kafka/config/certs"];
const KEYS: [&str; 2] = ["ssl.keystore.location", "ssl.keystore.key"];
const TRUSTED: [&str; 2] = ["ssl.truststore.location", "ssl.truststore.certificates"];
const CLIENT_AUTH: &str = "ssl.client.auth";

pub(super) fn translate(setup: &mut Setup<'_>) -> Result<(), ContainerError> {
    if setup.listeners().iter().any(|listener| listener.has_tls()) {
        from_secrets(setup)?;
        from_bitnami(setup)?;
    }
    Ok(())
}

fn from_secrets(setup: &mut Setup<'_>) -> Result<(), ContainerError> {
    let checks_clients = setup.value(CLIENT_AUTH).is_some_and(|value| !value.eq_ignore_ascii_case("none"));
    for (variable, name) in [
        ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
        ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
        ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
        ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
        ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
    ] {
        let Some(file) = setup.variable(variable).filter(|_| setup.value(name).is_none()) else { continue };
        let path = setup.path(SECRETS).join(file);
        if name.contains("truststore") && !checks_clients && !exists(&path) {
            setup.note(format!("{variable} is ignored: {} does not exist", path.display()));
            continue;
        }
        let value =
            if name.ends_with("password") { read_text(&path, variable)? } else { path.display().to_string() };
        setup.fill_in(name, &value, variable);
    }
    Ok(())
}

fn from_bitnami(setup: &mut Setup<'_>) -> Result<(), ContainerError> {
    if !super::is_bitnami(setup) {
        return Ok(());
    }
    // Bitnami's image has no TLS defaults for a mounted server.properties.
    let is_of_variable = |name: &String| ["KAFKA_CFG_", "WEIR_"].iter().any(|it| setup.is_from(name, it));
    let keys: Vec<&String> = setup.settings.values.keys().filter(|name| is_one_of(name, KEYS)).collect();
    let (has_key, has_defaults) = (!keys.is_empty(), keys.is_empty() || keys.into_iter().any(is_of_variable));
    if has_defaults {
        mounted_stores(setup, has_key)?;
    }
    client_auth(setup, has_defaults)
}

/// Whether a setting is one of `names`, with or without the prefix of a listener.
fn is_one_of(name: &str, names: [&str; 2]) -> bool {
    names.iter().any(|end| name.ends_with(end))
}

/// Fills in the stores and passwords that the operator has not set.
fn mounted_stores(setup: &mut Setup<'_>, has_key: bool) -> Result<(), ContainerError> {
    const ORIGIN: &str = "KAFKA_TLS_TYPE";
    let is_pem = setup.variable(ORIGIN).is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"));
    let (kind, extension) = if is_pem { ("PEM", "pem") } else { ("JKS", "jks") };
    let dirs = BITNAMI_CERTIFICATES.map(|dir| setup.path(dir));
    let key_store = format!("kafka.keystore.{extension}");
    let key_dir = dirs.iter().find(|dir| exists(&dir.join(&key_store)));
    if key_dir.is_none() && !has_key {
        let dir = BITNAMI_CERTIFICATES[1];
        return Err(ContainerError::NoKeyStore { key_store, dir });
    }
    let is_set = |name: &str| setup.value(name).is_some();
    let lacks_key = |it: &Listener| !KEYS.iter().any(|name| is_set(name) || is_set(&it.setting(name)));
    let lacking: Vec<Listener> =
        setup.listeners().into_iter().filter(|it| it.has_tls() && lacks_key(it)).collect();
    let (mut of_key, mut settings) = (Vec::new(), Vec::new());
    if let Some(dir) = key_dir.filter(|_| !lacking.is_empty()) {
        of_key.push(("ssl.keystore.type", kind.to_owned()));
        if is_pem {
            of_key.push(("ssl.keystore.key", read_text(&dir.join("kafka.keystore.key"), ORIGIN)?));
            of_key.push(("ssl.keystore.certificate.chain", read_text(&dir.join(key_store), ORIGIN)?));
        } else {
            of_key.push(("ssl.keystore.location", dir.join(key_store).display().to_string()));
        }
    }
    let default = format!("kafka.truststore.{extension}");
    let named = setup.variable("KAFKA_TLS_TRUSTSTORE_FILE");
    let candidates = || key_dir.into_iter().chain(&dirs).map(|dir| dir.join(named.unwrap_or(&default)));
    // Validation reports a truststore that is needed but missing.
    let missing = || candidates().next().filter(|_| named.is_some() || !has_key);
    if let Some(path) = candidates().find(|path| exists(path)).or_else(missing)
        && !TRUSTED.into_iter().any(is_set)
    {
        settings.push(("ssl.truststore.type", kind.to_owned()));
        settings.push(("ssl.truststore.location", path.display().to_string()));
    }
    if let Some(password) = super::secret(setup, "KAFKA_CERTIFICATE_PASSWORD")? {
        // A key has the password of its key store by default.
        if is_pem || !is_set("ssl.keystore.password") {
            settings.push(("ssl.key.password", password.clone()));
        }
        let of_stores = ["ssl.keystore.password", "ssl.truststore.password"];
        settings.extend(of_stores.into_iter().filter(|_| !is_pem).map(|name| (name, password.clone())));
    }
    if has_key {
        // A general key in PEM would override the key store of another listener.
        for listener in &lacking {
            of_key.iter().for_each(|(name, value)| setup.fill_in(&listener.setting(name), value, ORIGIN));
        }
    } else {
        settings.extend(of_key);
    }
    for (name, value) in settings {
        setup.fill_in(name, &value, ORIGIN);
    }
    Ok(())
}

/// Bitnami's image requires client certificates by default, wherever the key store comes from.
fn client_auth(setup: &mut Setup<'_>, has_default: bool) -> Result<(), ContainerError> {
    const VARIABLE: &str = "KAFKA_TLS_CLIENT_AUTH";
    let listeners = setup.listeners().into_iter().filter(Listener::has_tls);
    let of_listeners = listeners
        .map(|it| (format!("KAFKA_TLS_{}_CLIENT_AUTH", it.name.to_uppercase()), it.setting(CLIENT_AUTH)));
    for (variable, name) in of_listeners.chain([(VARIABLE.to_owned(), CLIENT_AUTH.to_owned())]) {
        let Some(wanted) = setup.variable(&variable) else { continue };
        if let Some(given) = setup.value(&name).filter(|given| !given.eq_ignore_ascii_case(wanted)) {
            // In Bitnami's image, the variable overrides the setting.
            let why = ContainerError::Conflict {
                variable: variable.clone(),
                wanted: wanted.to_owned(),
                name: name.clone(),
                given: given.to_owned(),
            };
            if setup.settings.first_start.is_some() && setup.is_from(&name, "KAFKA_CFG_") {
                return Err(why);
            }
            setup.note(format!("{why}; the node uses {given}"));
        }
        setup.fill_in(&name, wanted, &variable);
    }
    if !has_default || setup.value(CLIENT_AUTH).is_some() {
        return Ok(());
    }
    if setup.settings.first_start.is_none() && !setup.settings.values.keys().any(|it| is_one_of(it, TRUSTED))
    {
        setup.note(format!(
            "clients need no certificate, because there is no truststore: set ssl.truststore.location, or \
             {VARIABLE}=none"
        ));
    } else {
        setup.fill_in(CLIENT_AUTH, "required", &format!("the default of {VARIABLE}"));
    }
    Ok(())
}
