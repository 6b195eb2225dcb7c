//! AlterUserScramCredentials (KIP-554). Requests contain salted passwords. The stored keys are derived from them before
//! the decision.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Record;
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
};
use protocol::scram::{ScramCredential, ScramMechanism};
use protocol::{ErrorCode, Str};

use super::{Context, Decision, Refusal, code_and_message};

/// Derives the stored credential from a salted password.
pub(super) type Keep<'a> = &'a dyn Fn(ScramMechanism, &ScramCredentialUpsertion) -> ScramCredential;

/// AlterUserScramCredentials: changes or rejects each user separately. A request may change a user only once.
pub fn alter_scram_credentials(
    context: &Context<'_>,
    request: &AlterUserScramCredentialsRequest,
    keep: Keep<'_>,
) -> Decision<AlterUserScramCredentialsResponse> {
    let deleted = request.deletions.iter().map(|deletion| (&deletion.name, delete(context, deletion)));
    let upserted = request.upsertions.iter().map(|upsertion| (&upsertion.name, upsert(upsertion, keep)));
    let mut seen = BTreeSet::new();
    let twice: BTreeSet<&Str> = request
        .deletions
        .iter()
        .map(|deletion| &deletion.name)
        .chain(request.upsertions.iter().map(|upsertion| &upsertion.name))
        .filter(|name| !seen.insert(*name))
        .collect();
    // For a duplicate user, the first error takes precedence.
    let mut results: BTreeMap<&Str, Result<Record, Refusal>> = BTreeMap::new();
    for (name, result) in deleted.chain(upserted) {
        let message = "A user credential cannot be altered twice in the same request";
        let is_twice = twice.contains(name) && result.is_ok();
        let result = if is_twice { Err(Refusal::new(ErrorCode::DuplicateResource, message)) } else { result };
        results.entry(name).or_insert(result);
    }
    let mut records = Vec::new();
    let mut responses = Vec::new();
    for (user, result) in results {
        let (error_code, error_message) = code_and_message(&result);
        responses.push(AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code,
            error_message,
            ..Default::default()
        });
        records.extend(result);
    }
    Decision {
        records,
        response: AlterUserScramCredentialsResponse { results: responses, ..Default::default() },
    }
}

fn mechanism(name: &str, code: i8) -> Result<ScramMechanism, Refusal> {
    if name.is_empty() {
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, "Username must not be empty"));
    }
    let unknown = || Refusal::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramMechanism::from_code(code).ok_or_else(unknown)
}

fn delete(context: &Context<'_>, deletion: &ScramCredentialDeletion) -> Result<Record, Refusal> {
    let mechanism = mechanism(&deletion.name, deletion.mechanism)?;
    if context.image.scram.get(mechanism.code(), &deletion.name).is_none() {
        let message = "Attempt to delete a user credential that does not exist";
        return Err(Refusal::new(ErrorCode::ResourceNotFound, message));
    }
    Ok(Record::from(RemoveUserScramCredentialRecord {
        name: deletion.name.clone(),
        mechanism: deletion.mechanism,
        ..Default::default()
    }))
}

fn upsert(upsertion: &ScramCredentialUpsertion, keep: Keep<'_>) -> Result<Record, Refusal> {
    let mechanism = mechanism(&upsertion.name, upsertion.mechanism)?;
    let unacceptable = |message| Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    if upsertion.iterations < ScramMechanism::ITERATIONS_MIN {
        return unacceptable("Too few iterations");
    }
    if upsertion.iterations > ScramMechanism::ITERATIONS_MAX {
        return unacceptable("Too many iterations");
    }
    // A restore has only the stored keys, from which the salted password cannot be derived.
    let ScramCredentialUpsertion { salt, stored_key, server_key, iterations, .. } = upsertion.clone();
    let credential = match [stored_key.len(), server_key.len()] {
        [0, 0] => keep(mechanism, upsertion),
        lengths if lengths == [key_bytes(mechanism); 2] => {
            ScramCredential { salt, stored_key, server_key, iterations }
        }
        _ => return unacceptable("The keys do not have the length of the mechanism"),
    };
    Ok(Record::from(scram_record(&upsertion.name, mechanism, &credential)))
}

fn key_bytes(mechanism: ScramMechanism) -> usize {
    match mechanism {
        ScramMechanism::Sha256 => 32,
        ScramMechanism::Sha512 => 64,
    }
}

/// The record that stores a user's credential.
pub fn scram_record(
    name: &Str,
    mechanism: ScramMechanism,
    credential: &ScramCredential,
) -> UserScramCredentialRecord {
    UserScramCredentialRecord {
        name: name.clone(),
        mechanism: mechanism.code(),
        salt: credential.salt.clone(),
        stored_key: credential.stored_key.clone(),
        server_key: credential.server_key.clone(),
        iterations: credential.iterations,
        ..Default::default()
    }
}
