//! Lists, creates and deletes SCRAM users. Only the salted password is sent to the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use host::Host;
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
pub use protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult as User;
use protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use protocol::scram::ScramMechanism;
use protocol::{ErrorCode, Str};
use wire::{new_salt, salted_password};

use crate::client::Client;
use crate::error::{check, check_resource};
use crate::pasted;
use crate::permissions::{self, Operation};
use crate::service::{self, CompareSecrets, ReadSalts, Salt, Secret};
use crate::{AdminError, ErrorKind, access_keys, acls, deliveries};

pub const DEFAULT_ITERATIONS: NonZeroU32 = NonZeroU32::new(8192).expect("it is not 0");
/// The length of a generated password.
const PASSWORD_CHARS: usize = 24;
const LEFTOVERS_WAIT: Duration = Duration::from_secs(5);

pub async fn list(client: &Client) -> Result<Vec<User>, AdminError> {
    // Both an empty list and none mean all users, but Kafka does not respond if it refuses a request without a list.
    let response = client.call(&DescribeUserScramCredentialsRequest { users: Some(Vec::new()) }).await?;
    check("cannot list users", response.error_code, response.error_message.as_ref())?;
    Ok(response.results.into_iter().filter(|user| user.error_code == ErrorCode::None.code()).collect())
}

/// Salts a password for each mechanism. This takes milliseconds of CPU time.
pub fn credentials(
    host: &Host,
    name: &str,
    password: &str,
    mechanisms: &[ScramMechanism],
    iterations: NonZeroU32,
) -> Vec<ScramCredentialUpsertion> {
    let credential = |mechanism: &ScramMechanism| {
        let salt = new_salt(host);
        ScramCredentialUpsertion {
            name: Str::from(name),
            mechanism: mechanism.code(),
            iterations: iterations.get().cast_signed(),
            salted_password: salted_password(*mechanism, password, &salt, iterations).into(),
            salt,
            ..Default::default()
        }
    };
    mechanisms.iter().map(credential).collect()
}

/// Creates a user or replaces its credentials.
pub async fn set(client: &Client, credentials: Vec<ScramCredentialUpsertion>) -> Result<(), AdminError> {
    // Kafka accepts only one mechanism per user in a request.
    for credential in credentials {
        let name = credential.name.clone();
        let request = AlterUserScramCredentialsRequest { upsertions: vec![credential], ..Default::default() };
        alter(client, &name, request).await?;
    }
    Ok(())
}

pub async fn delete_credential(client: &Client, name: &str, mechanism: i8) -> Result<(), AdminError> {
    let deletions = vec![ScramCredentialDeletion { name: Str::from(name), mechanism, ..Default::default() }];
    alter(client, name, AlterUserScramCredentialsRequest { deletions, ..Default::default() }).await
}

/// The users and mechanisms for which the cluster has these passwords.
pub async fn matching(
    client: &Client,
    passwords: &BTreeMap<&str, &str>,
) -> Result<BTreeSet<(String, i8)>, AdminError> {
    const USERS_PER_CALL_MAX: usize = 200;
    let mut matching = BTreeSet::new();
    let names: Vec<String> = passwords.keys().map(ToString::to_string).collect();
    for users in names.chunks(USERS_PER_CALL_MAX) {
        let salts = service::send(client, &ReadSalts { users: users.to_vec() }).await?;
        let secret = |it: &Salt| {
            let iterations = NonZeroU32::new(it.iterations.cast_unsigned()).unwrap_or(DEFAULT_ITERATIONS);
            let known = ScramMechanism::from_code(it.mechanism).zip(passwords.get(it.user.as_str()));
            let salted = known.map(|(how, password)| salted_password(how, password, &it.salt, iterations));
            Secret::Password {
                user: it.user.clone(),
                mechanism: it.mechanism,
                salted: salted.unwrap_or_default(),
            }
        };
        let equal =
            service::send(client, &CompareSecrets { secrets: salts.iter().map(secret).collect() }).await?;
        let found = salts.into_iter().zip(equal).filter(|(_, is_equal)| *is_equal);
        matching.extend(found.map(|(it, _)| (it.user, it.mechanism)));
    }
    Ok(matching)
}

/// Deletes all credentials of a user. Returns the name, which is trimmed unless it exists as given.
pub async fn delete<'a>(client: &Client, name: &'a str) -> Result<&'a str, AdminError> {
    let users = list(client).await?;
    let mut keys = match access_keys::list(client).await {
        Err(error) if error.kind() == ErrorKind::Unsupported => Vec::new(),
        keys => keys?,
    };
    let exists =
        |name: &str| users.iter().any(|it| it.user == *name) || keys.iter().any(|it| it.user == name);
    let name = pasted::existing(name, exists);
    if !exists(name) {
        return Err(AdminError::new(ErrorKind::NotFound, format!("there is no user {name}"))
            .about(format!("user {name}"))
            .with_advice("; see `weir user list`"));
    }
    keys.retain(|key| key.user == name);
    for key in keys {
        access_keys::delete(client, &key.id).await?;
    }
    for info in users.into_iter().find(|user| user.user == *name).unwrap_or_default().credential_infos {
        delete_credential(client, name, info.mechanism).await?;
    }
    Ok(name)
}

/// What still has an effect after a user was deleted, as sentences. They cover what the caller may describe.
pub async fn leftovers(client: &Client, name: &str) -> Vec<String> {
    let client = client.with_timeout(LEFTOVERS_WAIT);
    let principal = format!("User:{name}");
    let mut notes = Vec::new();
    match deliveries::list(&client).await {
        Ok(all) => notes.extend(all.iter().filter(|it| it.owner == principal).map(|it| {
            format!(
                "the delivery {} still has the permissions of {principal}, and is {}; delete it, or change its owner \
                 with `weir delivery alter --owner`", it.name, it.state.name()
            )
        })),
        Err(error) if error.kind() == ErrorKind::Unsupported => {}
        Err(error) => notes.push(format!("deliveries of {principal} may still run; they cannot be listed: {error}")),
    }
    // A cluster without an authorizer returns an error.
    let all = acls::all(&client).await.unwrap_or_default();
    let count = all.iter().filter(|acl| acl.principal.as_str() == principal).count();
    if count > 0 {
        notes.push(format!(
            "the ACLs of {principal} remain ({count}); see `weir acl list --principal {principal}`"
        ));
    }
    notes
}

async fn alter(
    client: &Client,
    name: &str,
    request: AlterUserScramCredentialsRequest,
) -> Result<(), AdminError> {
    if client.is_dry_run {
        return permissions::check_cluster(client, Operation::Alter).await;
    }
    let response = client.call_controller(&request).await?;
    let what = format!("user {name}");
    response
        .results
        .iter()
        .try_for_each(|result| check_resource(&what, result.error_code, result.error_message.as_ref()))
}

pub fn generate_password(host: &Host) -> String {
    const SIGNS: &[u8] = b"abcdefghijkmnopqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789";
    let sign = |_| char::from(SIGNS[host.entropy().below(SIGNS.len() as u64) as usize]);
    (0..PASSWORD_CHARS).map(sign).collect()
}
