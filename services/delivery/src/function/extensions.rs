//! Lambda's Extensions API for one process. AWS's libraries register an extension to get SIGTERM before a shutdown.

use std::sync::Arc;

use axum::response::{IntoResponse, Response};
use host::Mutex;
use hyper::{HeaderMap, StatusCode};
use serde_json::Value;
use tokio::sync::mpsc;

use super::Environment;
use super::runtime_api::{json, refusal};

const IDENTIFIER: &str = "lambda-extension-identifier";
/// As in Lambda.
const EXTENSIONS_MAX: usize = 10;
/// An extension that lets more wait misses events.
const EVENTS_MAX: usize = 1000;

struct Extension {
    /// The types of events that it gets.
    types: Vec<&'static str>,
    sender: mpsc::Sender<String>,
    events: Arc<tokio::sync::Mutex<mpsc::Receiver<String>>>,
}

pub(super) struct Extensions {
    /// The response to a registration.
    function: String,
    /// The index is the identifier.
    registered: Mutex<Vec<Extension>>,
}

impl Extensions {
    pub(super) fn new(environment: &Environment) -> Extensions {
        let function = serde_json::json!({
            "functionName": environment.get("AWS_LAMBDA_FUNCTION_NAME"),
            "functionVersion": environment.get("AWS_LAMBDA_FUNCTION_VERSION"),
            "handler": environment.get("_HANDLER").unwrap_or_default(),
            "accountId": environment.function_arn.split(':').nth(4),
        });
        Extensions { function: function.to_string(), registered: Mutex::default() }
    }

    pub(super) fn register(&self, body: &[u8]) -> Response {
        let Ok(request) = serde_json::from_slice::<Value>(body) else {
            return refusal(StatusCode::BAD_REQUEST, "InvalidRequestFormat", "the registration is not JSON");
        };
        let mut registered = self.registered.lock();
        if registered.len() == EXTENSIONS_MAX {
            return refusal(
                StatusCode::FORBIDDEN,
                "Extension.TooManyExtensions",
                "the process has too many extensions",
            );
        }
        let identifier = [(IDENTIFIER, registered.len().to_string())];
        let mut types = vec!["INVOKE", "SHUTDOWN"];
        types
            .retain(|name| request["events"].as_array().is_some_and(|all| all.contains(&Value::from(*name))));
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        registered.push(Extension { types, sender, events: Arc::new(events.into()) });
        (identifier, json(StatusCode::OK, self.function.clone())).into_response()
    }

    pub(super) async fn next(&self, headers: &HeaderMap) -> Response {
        let index = headers.get(IDENTIFIER).and_then(|it| it.to_str().ok()?.parse::<usize>().ok());
        let Some(events) =
            index.and_then(|index| self.registered.lock().get(index).map(|it| Arc::clone(&it.events)))
        else {
            return refusal(StatusCode::FORBIDDEN, "Extension.UnknownExtensionIdentifier", "register first");
        };
        let event = events.lock().await.recv().await;
        json(StatusCode::OK, event.unwrap_or_default())
    }

    pub(super) fn send(&self, kind: &'static str, fields: impl Fn() -> Value) {
        for extension in self.registered.lock().iter().filter(|it| it.types.contains(&kind)) {
            let mut event = fields();
            event["eventType"] = kind.into();
            let _ = extension.sender.try_send(event.to_string());
        }
    }
}
