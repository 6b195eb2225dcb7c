//! The users that Bitnami's image defines in variables. Unlike that image, Weir has no default passwords.

use std::collections::BTreeSet;

use protocol::scram::ScramMechanism;

use super::secret;
use super::setup::{Listener, Setup};
use crate::settings::container::error::ContainerError;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const CLIENT_PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";

/// A name and a password.
type User = (String, String);

pub(super) fn enable_mechanisms(setup: &mut Setup<'_>) {
    let has_users = setup.environment.keys().any(|name| name.starts_with(CLIENT_PASSWORDS));
    let listeners = setup.listeners();
    let lacks_them =
        |it: &Listener| it.has_sasl() && setup.value(&it.setting("sasl.enabled.mechanisms")).is_none();
    if (has_users || super::is_bitnami(setup)) && listeners.iter().any(lacks_them) {
        setup.fill_in(
            "sasl.enabled.mechanisms",
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "the default of Bitnami's image",
        );
    }
}

pub(super) fn translate(setup: &mut Setup<'_>) -> Result<(), ContainerError> {
    let listeners: Vec<Listener> = setup.listeners().into_iter().filter(Listener::has_sasl).collect();
    if listeners.is_empty() && setup.has_role("broker") {
        return Ok(());
    }
    let clients = clients(setup)?;
    let controller = user(setup, "KAFKA_CONTROLLER", "controller_user")?;
    let inter_broker = user(setup, "KAFKA_INTER_BROKER", "user")?;
    if clients.is_empty() && controller.is_none() && inter_broker.is_none() && !super::is_bitnami(setup) {
        return Ok(());
    }
    let mut scram_users = BTreeSet::new();
    for listener in &listeners {
        let (own, variable) = match listener.is_of_controller {
            true => (controller.as_ref(), "KAFKA_CONTROLLER_PASSWORD"),
            false if listener.is_inter_broker => (inter_broker.as_ref(), "KAFKA_INTER_BROKER_PASSWORD"),
            false => (None, CLIENT_PASSWORDS),
        };
        let connects_with = setup.client_mechanism(listener);
        if let Some(mechanism) = connects_with.as_ref().filter(|_| listener.is_of_controller && own.is_some())
        {
            setup.fill_in(&listener.setting("sasl.enabled.mechanisms"), mechanism, variable);
        }
        let users: Vec<&User> = clients.iter().filter(|_| !listener.is_of_controller).chain(own).collect();
        for mechanism in setup.mechanisms(listener) {
            let is_client = connects_with.as_ref() == Some(&mechanism);
            let is_scram = ScramMechanism::from_name(&mechanism).is_some();
            if is_scram {
                let of_mechanism =
                    users.iter().filter(|user| is_client || Some(**user) != own || clients.contains(user));
                scram_users
                    .extend(of_mechanism.map(|user| (mechanism.clone(), user.0.clone(), user.1.clone())));
            }
            let needs_module = mechanism == "PLAIN" || is_scram && is_client;
            if !needs_module || setup.has_login(listener, &mechanism) {
                continue;
            }
            if users.is_empty() || is_client && own.is_none() {
                // The general setting serves connections to other nodes. A formatted node may have dynamic settings.
                if is_client && setup.value("sasl.jaas.config").is_some()
                    || setup.settings.first_start.is_none()
                {
                    continue;
                }
                let listener = listener.name.to_uppercase();
                return Err(ContainerError::NoUser { listener, variable });
            }
            let module = login_module(is_scram, own.filter(|_| is_client), &users);
            setup.fill_in_login(listener, &mechanism, &module, variable);
        }
    }
    // A controller creates these users, even if only the brokers have listeners for them.
    for mechanism in setup.list("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512") {
        let is_scram = ScramMechanism::from_name(&mechanism).is_some();
        let of_clients = clients.iter().filter(|_| is_scram);
        scram_users.extend(of_clients.map(|user| (mechanism.clone(), user.0.clone(), user.1.clone())));
    }
    if let Some(first) = &mut setup.settings.first_start {
        first.scram_users = scram_users;
    }
    Ok(())
}

fn clients(setup: &Setup<'_>) -> Result<Vec<User>, ContainerError> {
    let split =
        |text: &str| text.split([',', ';', ' ']).filter(|it| !it.is_empty()).map(str::to_owned).collect();
    let Some(passwords) = secret(setup, CLIENT_PASSWORDS)? else { return Ok(Vec::new()) };
    let names: Vec<String> =
        split(&secret(setup, "KAFKA_CLIENT_USERS")?.unwrap_or_else(|| "user".to_owned()));
    let passwords: Vec<String> = split(&passwords);
    if names.len() != passwords.len() {
        return Err(ContainerError::PasswordCount);
    }
    Ok(names.into_iter().zip(passwords).collect())
}

fn user(setup: &Setup<'_>, prefix: &str, default_name: &str) -> Result<Option<User>, ContainerError> {
    let name = secret(setup, &format!("{prefix}_USER"))?.unwrap_or_else(|| default_name.to_owned());
    Ok(secret(setup, &format!("{prefix}_PASSWORD"))?.map(|password| (name, password)))
}

/// `own` is the user with which this node connects to other nodes.
fn login_module(is_scram: bool, own: Option<&User>, accepted: &[&User]) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let mut text = format!("{} required", if is_scram { SCRAM_MODULE } else { PLAIN_MODULE });
    if let Some((name, password)) = own {
        text.push_str(&format!(" username={} password={}", quoted(name), quoted(password)));
    }
    for (name, password) in accepted.iter().filter(|_| !is_scram) {
        text.push_str(&format!(" {}={}", quoted(&format!("user_{name}")), quoted(password)));
    }
    text + ";"
}
