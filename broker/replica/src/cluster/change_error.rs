//! Why a change that this broker has requested from the controller was not made.

use protocol::{DecodeError, ErrorCode, Str};
use wire::client::CallError;

use super::controller_link::ForwardError;

#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Forward(#[from] ForwardError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("{}", message.as_ref().map_or_else(|| code.to_string(), Str::to_string))]
    Refused { code: ErrorCode, message: Option<Str> },
}
