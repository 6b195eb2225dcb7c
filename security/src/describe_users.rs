//! Builds DescribeUserScramCredentials responses for brokers and controllers.

use std::collections::BTreeMap;

use metadata::ScramCredentials;
use protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Resource};

/// Authorizes the request and builds its response.
pub fn describe_scram_credentials(
    cx: &Context,
    scram: &ScramCredentials,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    if !cx.allowed(Operation::Describe, Resource::CLUSTER) {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        // As in Kafka, return one result per requested user, without the name.
        let refused =
            |_| DescribeUserScramCredentialsResult { error_code, error_message: None, ..Default::default() };
        let results = request.users.unwrap_or_default().iter().map(refused).collect();
        let error_message = None;
        return DescribeUserScramCredentialsResponse {
            error_code,
            error_message,
            results,
            ..Default::default()
        };
    }
    // An empty list means all users. A duplicate name gets an error.
    let mut users: BTreeMap<Str, usize> = BTreeMap::new();
    let named = request.users.unwrap_or_default();
    named.iter().for_each(|user| *users.entry(user.name.clone()).or_default() += 1);
    if named.is_empty() {
        users = scram.iter().map(|(_, user, _)| (user.clone(), 1)).collect();
    }
    let results = users.into_iter().map(|(user, times)| describe(scram, user, times)).collect();
    let error_message = Some(Str::default());
    DescribeUserScramCredentialsResponse { results, error_message, ..Default::default() }
}

fn describe(scram: &ScramCredentials, user: Str, times: usize) -> DescribeUserScramCredentialsResult {
    let own = scram.iter().filter(|(_, name, _)| **name == user);
    let info = |(mechanism, _, credential): (i8, &Str, &protocol::scram::ScramCredential)| CredentialInfo {
        mechanism,
        iterations: credential.iterations,
        ..Default::default()
    };
    let credential_infos: Vec<CredentialInfo> = own.map(info).collect();
    let refused = |code: ErrorCode, message: String| DescribeUserScramCredentialsResult {
        user: user.clone(),
        error_code: code.code(),
        error_message: Some(Str::from(message)),
        ..Default::default()
    };
    if times > 1 {
        let message = "Cannot describe SCRAM credentials for the same user twice in a single request";
        return refused(ErrorCode::DuplicateResource, format!("{message}: {user}"));
    }
    if credential_infos.is_empty() {
        let message = format!("Attempt to describe a user credential that does not exist: {user}");
        return refused(ErrorCode::ResourceNotFound, message);
    }
    let error_message = Some(Str::default());
    DescribeUserScramCredentialsResult { user, credential_infos, error_message, ..Default::default() }
}
