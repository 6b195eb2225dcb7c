//! The TLS variables of Kafka's images. Settings that the operator has given take precedence.

use super::setup::{Setup, exists, read_text};

/// Where the images of Apache and Confluent expect key stores, and the files with their passwords.
const SECRETS: &str = "/etc/kafka/secrets";
const BITNAMI_CERTIFICATES: [&str; 2] = ["/bitnami/kafka/config/certs", "/opt/bitnami/kafka/config/certs"];

pub(super) fn translate(setup: &mut Setup<'_>) -> Result<(), String> {
    if setup.listeners().iter().any(|listener| listener.has_tls()) {
        from_secrets(setup)?;
        from_bitnami(setup)?;
    }
    Ok(())
}

fn from_secrets(setup: &mut Setup<'_>) -> Result<(), String> {
    let checks_clients =
        setup.value("ssl.client.auth").is_some_and(|value| !value.eq_ignore_ascii_case("none"));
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

fn from_bitnami(setup: &mut Setup<'_>) -> Result<(), String> {
    const ORIGIN: &str = "KAFKA_TLS_TYPE";
    let has_key =
        |name: &String| name.ends_with("ssl.keystore.location") || name.ends_with("ssl.keystore.key");
    if !super::is_bitnami(setup) || setup.settings.values.keys().any(has_key) {
        return Ok(());
    }
    let is_pem = setup.variable(ORIGIN).is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"));
    let (kind, extension) = if is_pem { ("PEM", "pem") } else { ("JKS", "jks") };
    let key_store = format!("kafka.keystore.{extension}");
    let found =
        BITNAMI_CERTIFICATES.into_iter().map(|dir| setup.path(dir)).find(|dir| exists(&dir.join(&key_store)));
    let dir = found.ok_or_else(|| {
        format!(
            "a listener uses TLS: mount {key_store} in {}, or set ssl.keystore.location",
            BITNAMI_CERTIFICATES[1]
        )
    })?;
    let default = format!("kafka.truststore.{extension}");
    let trust_store = dir.join(setup.variable("KAFKA_TLS_TRUSTSTORE_FILE").unwrap_or(&default));
    let mut settings = vec![
        ("ssl.keystore.type", kind.to_owned()),
        ("ssl.truststore.type", kind.to_owned()),
        ("ssl.truststore.location", trust_store.display().to_string()),
        ("ssl.client.auth", setup.variable("KAFKA_TLS_CLIENT_AUTH").unwrap_or("required").to_owned()),
    ];
    let password = super::secret(setup, "KAFKA_CERTIFICATE_PASSWORD")?;
    settings.extend(password.clone().map(|password| ("ssl.key.password", password)));
    if is_pem {
        settings.push(("ssl.keystore.key", read_text(&dir.join("kafka.keystore.key"), ORIGIN)?));
        settings.push(("ssl.keystore.certificate.chain", read_text(&dir.join(key_store), ORIGIN)?));
    } else {
        settings.push(("ssl.keystore.location", dir.join(key_store).display().to_string()));
        for name in ["ssl.keystore.password", "ssl.truststore.password"] {
            settings.extend(password.clone().map(|password| (name, password)));
        }
    }
    for (name, value) in settings {
        setup.fill_in(name, &value, ORIGIN);
    }
    for listener in setup.listeners().iter().filter(|listener| listener.has_tls()) {
        let variable = format!("KAFKA_TLS_{}_CLIENT_AUTH", listener.name.to_uppercase());
        if let Some(value) = setup.variable(&variable) {
            setup.fill_in(&listener.setting("ssl.client.auth"), value, &variable);
        }
    }
    Ok(())
}
