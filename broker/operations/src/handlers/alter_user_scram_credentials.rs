//! AlterUserScramCredentials (key 51, KIP-554), forwarded to the controller.

use std::collections::BTreeSet;

use metadata::Image;
use protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use protocol::{ErrorCode, Str};

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<AlterUserScramCredentialsRequest> {
    Forwarded { refuse, is_visible }
}

fn refuse(
    request: &AlterUserScramCredentialsRequest,
    error: ErrorCode,
    _version: i16,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let users: BTreeSet<&Str> =
        deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
    let refused = |user: &Str| AlterUserScramCredentialsResult {
        user: user.clone(),
        error_code: error.code(),
        error_message: None,
        ..Default::default()
    };
    let results = users.into_iter().map(refused).collect();
    AlterUserScramCredentialsResponse { results, ..Default::default() }
}

/// A new password has a new salt.
fn is_visible(
    request: &AlterUserScramCredentialsRequest,
    response: &AlterUserScramCredentialsResponse,
    image: &Image,
) -> bool {
    let mut deleted = request.deletions.iter().map(|d| image.scram.get(d.mechanism, &d.name));
    let mut kept = request.upsertions.iter().map(|u| (u, image.scram.get(u.mechanism, &u.name)));
    let was_refused = response.results.iter().any(|result| result.error_code != ErrorCode::None.code());
    was_refused
        || deleted.all(|found| found.is_none())
            && kept.all(|(requested, found)| found.is_some_and(|found| found.salt == requested.salt))
}
