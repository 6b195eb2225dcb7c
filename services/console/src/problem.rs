//! The reason why a page cannot be shown.

use admin::{AdminError, ErrorKind};
use axum::http::StatusCode;
use axum::response::Response;
use gateway::GatewayError;
use protocol::ErrorCode;
use protocol::access::ResourceType;
use wire::client::ClusterError;

use crate::format;

/// Kafka's error codes are below this number.
const ERROR_CODES_END: i16 = 256;

/// The result of a page.
pub(crate) type Outcome = Result<Response, Problem>;

/// A status and a message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) text: String,
}

impl Problem {
    pub(crate) fn invalid(text: impl Into<String>) -> Problem {
        Problem { status: StatusCode::BAD_REQUEST, text: text.into() }
    }

    pub(crate) fn not_found(text: impl Into<String>) -> Problem {
        Problem { status: StatusCode::NOT_FOUND, text: text.into() }
    }

    pub(crate) fn denied(text: impl Into<String>) -> Problem {
        Problem { status: StatusCode::FORBIDDEN, text: text.into() }
    }

    pub(crate) fn unavailable(text: impl Into<String>) -> Problem {
        Problem { status: StatusCode::SERVICE_UNAVAILABLE, text: text.into() }
    }

    pub(crate) fn title(&self) -> &'static str {
        match self.status {
            StatusCode::FORBIDDEN => "Permission denied",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::SERVICE_UNAVAILABLE => "Not available",
            _ => "Request rejected",
        }
    }
}

/// Rewrites an error of the form `WHAT: CODE: MESSAGE: ADVICE` without Kafka's code and without advice for the command
/// line. `permission` gives the sentence for a refusal. Other texts stay as they are.
pub(crate) fn readable(text: &str, permission: impl Fn(ResourceType) -> String) -> String {
    let found = text.match_indices(": ").find_map(|(at, _)| {
        let after = &text[at + 2..];
        let rest = after.trim_start_matches(|c: char| c.is_ascii_uppercase() || c == '_');
        let name = &after[..after.len() - rest.len()];
        if !name.contains('_') || !(rest.is_empty() || rest.starts_with([':', ';'])) {
            return None;
        }
        let code = (-1..ERROR_CODES_END).map(ErrorCode::from_code).find(|code| code.name() == name)?;
        Some((&text[..at], code, rest))
    });
    let Some((what, code, rest)) = found else { return text.to_owned() };
    let why = match code {
        ErrorCode::ClusterAuthorizationFailed => permission(ResourceType::Cluster),
        ErrorCode::TopicAuthorizationFailed => permission(ResourceType::Topic),
        ErrorCode::GroupAuthorizationFailed => permission(ResourceType::Group),
        ErrorCode::TransactionalIdAuthorizationFailed => permission(ResourceType::TransactionalId),
        _ => reason(code, rest),
    };
    // Any other first word may be a name.
    let is_word =
        ["topic ", "group ", "broker ", "cannot ", "the "].iter().any(|word| what.starts_with(word));
    format!("{}. {why}", if is_word { capitalized(what) } else { what.to_owned() })
}

fn reason(code: ErrorCode, rest: &str) -> String {
    let advice = admin::advice::next_step(code).unwrap_or_default();
    let message = rest.replacen(advice, "", 1);
    let message = too_few_brokers(&message).unwrap_or_else(|| with_plurals(&message));
    let mut sentences = vec![match message.trim_matches([':', ';', '.', ' ']) {
        "" => code.name().to_lowercase().replace('_', " "),
        message => message.to_owned(),
    }];
    let is_for_browser = |part: &&str| !part.is_empty() && !part.contains('`') && !part.contains("--");
    sentences.extend(advice.split("; ").filter(is_for_browser).map(capitalized));
    if !message.contains(char::is_alphanumeric) {
        sentences[0] = capitalized(&sentences[0]);
    }
    sentences.join(". ") + "."
}

/// Replaces Kafka's message for a replication factor that is too high.
fn too_few_brokers(message: &str) -> Option<String> {
    let number_after = |words: &str| message.split_once(words)?.1.split(' ').next()?.parse::<i32>().ok();
    let factor = number_after("Unable to replicate the partition ")?;
    let (needed, usable) = (format::counted(factor, "broker"), number_after("because only "));
    let usable = usable.map_or_else(|| "none".to_owned(), |count| format!("only {count}"));
    Some(format!("The replication factor {factor} needs {needed}, but {usable} can take new partitions"))
}

/// Turns `1 partition(s)` into `1 partition`, and `2 partition(s)` into `2 partitions`.
pub(crate) fn with_plurals(message: &str) -> String {
    let mut parts = message.split("(s)");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let ending = if text.rsplit(' ').nth(1) == Some("1") { "" } else { "s" };
        text.extend([ending, part]);
    }
    text
}

pub(crate) fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().into_iter().flat_map(char::to_uppercase).chain(chars).collect()
}

/// For errors that exist only as text, such as those of `Remarks` and of reading messages. The text may contain the
/// name of Kafka's error code, which selects only the status.
impl From<String> for Problem {
    fn from(text: String) -> Problem {
        let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
        if has(&["AUTHORIZATION_FAILED"]) {
            Problem::denied(text)
        } else if has(&["UNKNOWN_TOPIC", "_NOT_FOUND", "does not exist"]) {
            Problem::not_found(text)
        } else if has(&["NOT_AVAILABLE", "TIMED_OUT", " in time", "connect", "not respond", "not alive"]) {
            Problem::unavailable(text)
        } else {
            Problem::invalid(text)
        }
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Problem {
        Problem { status: status_of(&error), text: error.into() }
    }
}

impl From<ClusterError> for Problem {
    fn from(error: ClusterError) -> Problem {
        AdminError::from(error).into()
    }
}

fn status_of(error: &AdminError) -> StatusCode {
    use ErrorCode as Code;
    let is_about = |kind: &str| error.resource().is_some_and(|resource| resource.starts_with(kind));
    match (error.kind(), error.code()) {
        // The user lacks no permission, and the page exists.
        (_, Some(Code::PolicyViolation | Code::TopicDeletionDisabled | Code::BrokerIdNotRegistered)) => {
            StatusCode::BAD_REQUEST
        }
        (ErrorKind::Forbidden, _) => StatusCode::FORBIDDEN,
        (ErrorKind::NotFound, code) if code.is_some() || is_about("group ") => StatusCode::NOT_FOUND,
        (ErrorKind::TimedOut, _) => StatusCode::SERVICE_UNAVAILABLE,
        (_, Some(code)) if code.name().ends_with("_NOT_AVAILABLE") => StatusCode::SERVICE_UNAVAILABLE,
        // The node cannot reach a broker, or cannot authenticate to it.
        (ErrorKind::Unavailable | ErrorKind::Unauthenticated, None) if !is_about("topic ") => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        _ => StatusCode::BAD_REQUEST,
    }
}

impl From<GatewayError> for Problem {
    fn from(error: GatewayError) -> Problem {
        let text = error.to_string();
        match error {
            GatewayError::Unavailable(_) => Problem::unavailable(text),
            GatewayError::Denied(_) => Problem::denied(text),
            GatewayError::InvalidName(_) => Problem::invalid(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::ApiKey;
    use wire::client::CallError;

    use super::*;

    fn refused(what: &str, code: i16) -> Option<ClusterError> {
        ClusterError::check(|| what.to_owned(), code, None).err()
    }

    #[test]
    fn a_typed_error_gives_the_same_problem_as_its_text() {
        let of_calls = [
            CallError::unreachable("b:9092", "refused"),
            CallError::Closed { peer: "b:9092".into(), reason: "reset".into() },
            CallError::Untrusted { peer: "b:9092".into(), reason: "expired".into() },
            CallError::TimedOut { peer: "b:9092".into(), key: ApiKey::Metadata },
            CallError::TimedOut { peer: "b:9092".into(), key: ApiKey::CreateTopics },
            CallError::NoVersion { peer: "b:9092".into(), key: ApiKey::Metadata },
        ];
        let of_codes = (-1..200).filter_map(|code| refused("topic orders", code));
        for error in of_codes.chain(of_calls.map(ClusterError::Call)).map(AdminError::from) {
            assert_eq!(Problem::from(error.clone()), Problem::from(String::from(error)));
        }
    }

    #[test]
    fn an_error_loses_its_code_and_the_advice_for_the_command_line() {
        let shown = |what, code, message| {
            readable(&admin::advice::sentence(what, code, message), |kind| format!("Needs {}.", kind.name()))
        };
        assert_eq!(
            shown(
                "cannot list",
                ErrorCode::ClusterAuthorizationFailed,
                Some("Cluster authorization failed.")
            ),
            "Cannot list. Needs CLUSTER."
        );
        assert_eq!(
            shown("group g", ErrorCode::NonEmptyGroup, None),
            "Group g. Non empty group. Stop the group's members first."
        );
        assert_eq!(shown("t-0", ErrorCode::InvalidConfig, Some("x.y is too low.")), "t-0. x.y is too low.");
        assert_eq!(readable("topic: MY_TOPIC", |_| String::new()), "topic: MY_TOPIC");
    }

    #[test]
    fn the_name_of_a_resource_does_not_change_the_status() {
        let error = refused("topic connect-offsets", ErrorCode::TopicAlreadyExists.code()).expect("an error");
        assert_eq!(Problem::from(error).status, StatusCode::BAD_REQUEST);
    }
}
