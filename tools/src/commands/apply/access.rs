//! Compares, grants and revokes users, ACLs and quotas.

use std::collections::{BTreeMap, BTreeSet};

use admin::claims::{Object, QuotaEntity};
use admin::client::check_code;
use admin::permissions::{Operation, check_cluster};
use admin::{Client, acls, quotas, users};
use metadata::acls::Acl;
use protocol::CollectMap;
use protocol::access::Permission;
use protocol::messages::AlterClientQuotasRequest;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::scram::ScramMechanism;

use super::claims::Ownership;
use super::{Differences, kind_and_name};
use crate::cli::ApplyOptions;
use crate::cluster_file::{ClusterFile, Declared, Fault};

const CHANGES_PER_REQUEST_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct AccessChanges {
    credentials: Vec<ScramCredentialUpsertion>,
    new_acls: Vec<Acl>,
    quotas: BTreeMap<QuotaEntity, Declared<Vec<OpData>>>,
    revoked_acls: Vec<Acl>,
    revoked_users: Vec<String>,
    /// Users with the codes of mechanisms.
    revoked_credentials: Vec<(String, i8)>,
}

impl AccessChanges {
    pub(super) async fn new(
        client: &Client,
        file: &ClusterFile,
        ownership: &mut Ownership,
        options: ApplyOptions,
        found: &mut Differences,
    ) -> Result<AccessChanges, Fault> {
        // Without these permissions, the user would not see what has left the file.
        let (describe, describe_configs) = (Operation::Describe, Operation::DescribeConfigs);
        for (section, operation) in [("users", describe), ("acls", describe), ("quotas", describe_configs)] {
            if file.sections.contains(section) {
                check_cluster(client, operation).await?;
            }
        }
        // A user may lack the permission to read what the file does not mention.
        let leaves = |is_such: fn(&Object) -> bool| ownership.leaving().any(|(object, _)| is_such(object));
        let (mut changes, mut present) = (AccessChanges::default(), BTreeSet::new());
        if !file.users.is_empty() || leaves(|it| matches!(it, Object::User(_))) {
            present.extend(Box::pin(changes.compare_users(client, file, &ownership.principal, found)).await?);
        }
        if !file.acls.is_empty() || leaves(|it| matches!(it, Object::Acl { .. })) {
            present.extend(changes.compare_acls(client, file, &ownership.principal, found).await?);
        }
        if !file.quotas.is_empty() || leaves(|it| matches!(it, Object::Quota { .. })) {
            present.extend(changes.compare_quotas(client, file, found).await?);
        }
        let mut kept = BTreeSet::new();
        for (object, is_owned) in ownership.leaving().filter(|(object, _)| present.contains(object)) {
            let (kind, name) = kind_and_name(object);
            if !is_owned {
                found.note(&format!(
                    "the {kind} {name} has left the file, but stays, because the file did not create it"
                ));
            } else if let Some(why) = refusal(object, &ownership.principal, options) {
                found.refusals.push(format!("the {kind} {name} has left the file, but stays: {why}"));
                kept.insert(object.clone());
            } else {
                found.add("revoke", object, "");
                changes.revoke(object);
            }
        }
        ownership.released.retain(|it| !kept.contains(&it.object));
        found.existing.extend(present);
        Ok(changes)
    }

    pub(super) fn grants_any(&self) -> bool {
        !self.new_acls.is_empty()
    }

    /// Like the next two functions, it returns what the cluster has.
    async fn compare_users(
        &mut self,
        client: &Client,
        file: &ClusterFile,
        principal: &str,
        found: &mut Differences,
    ) -> Result<Vec<Object>, Fault> {
        let codes_of = |user: users::User| {
            (user.user.to_string(), Vec::from_iter(user.credential_infos.iter().map(|it| it.mechanism)))
        };
        let present = users::list(client).await?.into_iter().map(codes_of).collect_map();
        let passwords = read_passwords(client, file).await?;
        let texts = passwords.iter().map(|(name, password)| (*name, password.as_str())).collect_map();
        let matching = users::matching(client, &texts).await?;
        for (name, Declared { line, value: user }) in &file.users {
            let has = |it: &ScramMechanism| present.get(name).is_some_and(|codes| codes.contains(&it.code()));
            let is_wanted = |it: &ScramMechanism| user.mechanisms.is_empty() || user.mechanisms.contains(it);
            let (mut outdated, mut unwanted): (Vec<_>, Vec<_>) =
                ScramMechanism::ALL.into_iter().partition(is_wanted);
            let password = texts.get(name.as_str());
            outdated.retain(|it| {
                if password.is_some() { !matching.contains(&(name.clone(), it.code())) } else { !has(it) }
            });
            unwanted.retain(has);
            if let (None, Some(it)) = (password, outdated.first()) {
                return Err(Fault::at(*line, format!("user {name} needs a password for {}", it.name())));
            } else if outdated.is_empty() && unwanted.is_empty() {
                continue;
            } else if principal.strip_prefix("User:") == Some(name) {
                let advice = "run `weir user set`, or apply the file as another user";
                found
                    .refusals
                    .push(format!("{principal} cannot change its own password with a file; {advice}"));
                continue;
            }
            let change = if present.contains_key(name) { "change" } else { "create" };
            found.add(
                change,
                &Object::User(name.clone()),
                if outdated.is_empty() { "mechanisms" } else { "password" },
            );
            if let Some(password) = password {
                self.credentials.extend(users::credentials(
                    &client.host,
                    name,
                    password,
                    &outdated,
                    users::DEFAULT_ITERATIONS,
                ));
            }
            self.revoked_credentials.extend(unwanted.iter().map(|it| (name.clone(), it.code())));
        }
        Ok(present.into_keys().map(Object::User).collect())
    }

    async fn compare_acls(
        &mut self,
        client: &Client,
        file: &ClusterFile,
        principal: &str,
        found: &mut Differences,
    ) -> Result<Vec<Object>, Fault> {
        let line = file.acls.values().map(|it| it.line).min().unwrap_or(0);
        let without =
            || Fault::at(line, "the cluster has no authorizer, so it has no ACLs; set authorizer.class.name");
        let present = acls::all_if_any(client).await?.ok_or_else(without)?;
        self.new_acls.extend(file.acls.keys().filter(|acl| !present.contains(acl)).cloned());
        if let Some(own) = self.new_acls.iter().find(|acl| is_denial(acl) && acl.principal == *principal) {
            let why = format!("{principal} cannot deny its own access; apply the file as another user");
            return Err(Fault::at(file.acls[own].line, why));
        }
        // An interrupted run must not allow more than the whole file.
        self.new_acls.sort_by_key(|acl| !is_denial(acl));
        self.new_acls.iter().for_each(|acl| found.add("create", &Object::of_acl(acl), ""));
        Ok(present.iter().map(Object::of_acl).collect())
    }

    async fn compare_quotas(
        &mut self,
        client: &Client,
        file: &ClusterFile,
        found: &mut Differences,
    ) -> Result<Vec<Object>, Fault> {
        let present = quotas::by_entity(client).await?;
        for ((entity, name), Declared { line, value }) in &file.quotas {
            let object = Object::Quota { entity: entity.clone(), name: name.clone() };
            match present.get(entity).and_then(|all| all.get(name)) {
                Some(before) if before == value => continue,
                Some(before) => found.add("change", &object, format!("{before} -> {value}")),
                None => found.add("create", &object, value.to_string()),
            }
            let changes = self.quotas.entry(entity.clone()).or_default();
            changes.line = *line;
            changes.value.push(OpData { key: name.as_str().into(), value: *value, ..Default::default() });
        }
        let objects = |(entity, all): (QuotaEntity, BTreeMap<String, f64>)| {
            all.into_keys().map(move |name| Object::Quota { entity: entity.clone(), name })
        };
        Ok(present.into_iter().flat_map(objects).collect())
    }

    fn revoke(&mut self, object: &Object) {
        match object {
            Object::User(name) => self.revoked_users.push(name.clone()),
            Object::Quota { entity, name } => {
                self.quotas.entry(entity.clone()).or_default().value.push(quotas::removal(name));
            }
            _ => self.revoked_acls.extend(object.acl()),
        }
    }

    pub(super) async fn carry_out(&self, client: &Client) -> Result<(), Fault> {
        let all = Vec::from_iter(&self.quotas);
        for some in all.chunks(CHANGES_PER_REQUEST_MAX) {
            change_quotas(client, some).await?;
        }
        if client.is_dry_run {
            // These requests cannot be validated.
            let grants = self.credentials.len() + self.new_acls.len();
            let revocations =
                self.revoked_acls.len() + self.revoked_users.len() + self.revoked_credentials.len();
            return if grants + revocations == 0 {
                Ok(())
            } else {
                Ok(check_cluster(client, Operation::Alter).await?)
            };
        }
        acls::create(client, &self.new_acls).await?;
        users::set(client, self.credentials.clone()).await?;
        for (name, mechanism) in &self.revoked_credentials {
            users::delete_credential(client, name, *mechanism).await?;
        }
        for name in &self.revoked_users {
            Box::pin(users::delete(client, name)).await?;
        }
        let (denials, others): (Vec<Acl>, Vec<Acl>) = self.revoked_acls.iter().cloned().partition(is_denial);
        for some in [others, denials].concat().chunks(CHANGES_PER_REQUEST_MAX) {
            acls::delete(client, some).await?;
        }
        Ok(())
    }
}

async fn read_passwords<'a>(
    client: &Client,
    file: &'a ClusterFile,
) -> Result<BTreeMap<&'a str, String>, Fault> {
    let mut passwords = BTreeMap::new();
    for (name, Declared { line, value: user }) in &file.users {
        let Some(secret) = &user.password else { continue };
        let password = secret.read(&client.host).await?;
        if password.contains('\n') {
            return Err(Fault::at(*line, format!("the password of user {name} must be a single line")));
        }
        passwords.insert(name.as_str(), password);
    }
    Ok(passwords)
}

fn is_denial(acl: &Acl) -> bool {
    acl.permission_type == Permission::Deny.code()
}

/// Why an object that the file owns may not be revoked.
fn refusal(object: &Object, principal: &str, options: ApplyOptions) -> Option<String> {
    let is_own = match (object, object.acl()) {
        (_, Some(acl)) if is_denial(&acl) => {
            return (!options.remove_denials)
                .then(|| "its removal can grant access; confirm it with --remove-denials".to_owned());
        }
        (_, Some(acl)) => acl.principal == *principal,
        (Object::User(name), _) => principal.strip_prefix("User:") == Some(name),
        _ => false,
    };
    is_own.then(|| format!("{principal} cannot revoke its own access; apply the file as another user"))
}

async fn change_quotas(
    client: &Client,
    changes: &[(&QuotaEntity, &Declared<Vec<OpData>>)],
) -> Result<(), Fault> {
    let part = |(kind, name): (&String, &Option<String>)| EntityData {
        entity_type: kind.as_str().into(),
        entity_name: name.as_deref().map(Into::into),
        ..Default::default()
    };
    let entry = |(entity, ops): &(&QuotaEntity, &Declared<Vec<OpData>>)| EntryData {
        entity: entity.iter().map(part).collect(),
        ops: ops.value.clone(),
        ..Default::default()
    };
    let entries = changes.iter().map(entry).collect();
    let request =
        AlterClientQuotasRequest { entries, validate_only: client.is_dry_run, ..Default::default() };
    for result in client.call_controller(&request).await?.entries {
        check_code("a quota is refused", result.error_code, result.error_message.as_ref()).map_err(
            |why| {
                let named = result
                    .entity
                    .iter()
                    .map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)));
                let entity: QuotaEntity = named.collect_map();
                Fault::at(
                    changes.iter().find(|(other, _)| **other == entity).map_or(0, |(_, it)| it.line),
                    why,
                )
            },
        )?;
    }
    Ok(())
}
