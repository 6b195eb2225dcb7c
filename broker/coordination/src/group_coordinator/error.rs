//! The error fields of a response, for the errors of both the runtime and the groups.

use coordinator::Refusal;
use protocol::{ErrorCode, Str};

use crate::coordinators::PendingResponse;

#[derive(Debug)]
pub struct GroupError {
    pub error_code: i16,
    pub error_message: Option<Str>,
}

impl From<ErrorCode> for GroupError {
    fn from(code: ErrorCode) -> GroupError {
        GroupError { error_code: code.code(), error_message: None }
    }
}

impl From<Refusal> for GroupError {
    fn from(Refusal { code, message }: Refusal) -> GroupError {
        GroupError { error_code: code.code(), error_message: Some(message.into()) }
    }
}

/// Waits for the response of an operation that the group may refuse.
pub async fn accepted<R: 'static>(
    pending: Result<PendingResponse<Result<R, Refusal>>, ErrorCode>,
) -> Result<R, GroupError> {
    Ok(pending?.await??)
}
