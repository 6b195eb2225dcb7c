//! An authenticated request, and the reply of an operation.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use bytes::Bytes;
use gateway::Links;
use metadata::Image;
use metadata::ownership::Owner;
use percent_encoding::percent_decode_str;
use protocol::ErrorCode;
use serde_json::{Value, json};
use wire::{Operation, Resource};

use crate::error::{Kind, Result};
use crate::input::Input;
use crate::listener::encoding::{Arguments, Encoding};
use crate::streams::Streams;
use crate::user::User;

const ADMIN_WAIT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    Kinesis,
    Firehose,
    Scaling,
    Lambda,
    Msk,
    Sts,
}

impl Api {
    /// Also returns the operation, or the method and the path.
    pub(crate) fn of(head: &Parts) -> (Api, String) {
        let target = head.headers.get("x-amz-target").and_then(|it| it.to_str().ok()).unwrap_or_default();
        let route = || format!("{} {}", head.method, head.uri.path());
        match (target.split_once('.'), head.uri.path().split('/').nth(1).unwrap_or_default()) {
            (Some(("Kinesis_20131202", name)), _) => (Api::Kinesis, name.to_owned()),
            (Some(("Firehose_20150804", name)), _) => (Api::Firehose, name.to_owned()),
            (Some(("AnyScaleFrontendService", name)), _) => (Api::Scaling, name.to_owned()),
            (Some(_), _) => (Api::Kinesis, target.to_owned()),
            (None, "") => (Api::Sts, route()),
            (None, first) if first.starts_with("20") => (Api::Lambda, route()),
            _ => (Api::Msk, route()),
        }
    }

    /// In ARNs and in the scope of a signature.
    pub(crate) fn service(self) -> &'static str {
        ["kinesis", "firehose", "application-autoscaling", "lambda", "kafka", "sts"][self as usize]
    }

    pub(crate) fn is_rest(self) -> bool {
        matches!(self, Api::Lambda | Api::Msk)
    }
}

pub(crate) enum Reply {
    /// With the status. Null gives an empty body, and members that are null are left out.
    Value(u16, Value),
    /// In the encoding of the request.
    Encoded(Bytes),
    /// With the content type.
    Other(&'static str, axum::body::Body),
}

pub(crate) struct Request {
    pub(crate) user: User,
    pub(crate) links: Arc<Links>,
    pub(crate) streams: Arc<Streams>,
    pub(crate) head: Parts,
    /// That of the signature.
    pub(crate) region: String,
    /// None on a cluster without authentication.
    pub(crate) key_id: Option<String>,
    pub(crate) encoding: Encoding,
    pub(crate) arguments: Arguments,
}

/// The last part of an ARN of this service. The cluster is in every region and account.
pub(crate) fn resource_in<'a>(arn: &'a str, service: &str) -> Option<&'a str> {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, own, _, _, resource] if own == service => Some(resource),
        _ => None,
    }
}

impl Request {
    pub(crate) fn get<'a>(&'a self, name: &'a str) -> Input<'a> {
        Input::of(&self.arguments.json).get(name)
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.user.store.image()
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.user.store.now_ms()
    }

    pub(crate) fn account(&self) -> String {
        self.user.store.server.string("weir.aws.account.id")
    }

    pub(crate) fn arn(&self, api: Api, resource: &str) -> String {
        format!("arn:aws:{}:{}:{}:{resource}", api.service(), self.region, self.account())
    }

    /// It has the permissions of the user.
    pub(crate) fn client(&self) -> Result<admin::Client> {
        Ok(self.links.user_client(
            (self.user.principal.clone(), self.user.address),
            &self.image(),
            ADMIN_WAIT,
        )?)
    }

    pub(crate) async fn delete_topic(&self, name: &str) -> Result<()> {
        // During an upgrade, the controller lets this listener delete buffers.
        if let Some(owner) = Owner::of_topic(&self.image(), name) {
            self.user.check(Operation::Describe, Resource::topic(name))?;
            return Kind::InUse.fail(owner.topic_refusal(name, "topic delete"));
        }
        self.send_deletion(name, false).await
    }

    /// For a topic that the API of this request has created. Only the user's ACLs can prevent it.
    pub(crate) async fn delete_own_topic(&self, name: &str) -> Result<()> {
        self.send_deletion(name, true).await
    }

    async fn send_deletion(&self, name: &str, force: bool) -> Result<()> {
        let results =
            Box::pin(admin::topics::delete_or_force(&self.client()?, &[name.to_owned()], force)).await?;
        match results.into_iter().try_for_each(|(_, result)| result) {
            Err(error) if error.code() == Some(ErrorCode::TopicDeletionDisabled) => {
                Kind::Invalid.fail(error.full_message())
            }
            result => Ok(result?),
        }
    }

    pub(crate) fn segments(&self) -> Vec<Cow<'_, str>> {
        self.head
            .uri
            .path()
            .split('/')
            .filter(|it| !it.is_empty())
            .map(|it| percent_decode_str(it).decode_utf8_lossy())
            .collect()
    }

    pub(crate) fn parameters(&self, name: &str) -> Vec<String> {
        let all = form_urlencoded::parse(self.head.uri.query().unwrap_or_default().as_bytes());
        all.filter(|(own, _)| own == name).map(|(_, value)| value.into_owned()).collect()
    }

    /// Empty if it is missing.
    pub(crate) fn parameter(&self, name: &str) -> String {
        self.parameters(name).pop().unwrap_or_default()
    }

    /// One page of a REST API's list. `names` are those of the size, of the given token and of the next one.
    pub(crate) fn page(&self, list: &str, items: &[Value], [size, token, next]: [&str; 3]) -> Result<Value> {
        let number = |name, default: usize| match self.parameter(name).as_str() {
            "" => Ok(default),
            text => text
                .parse()
                .ok()
                .filter(|it| *it > 0)
                .ok_or_else(|| Kind::Invalid.error(format!("{name} is not valid"))),
        };
        let start = number(token, 0)?.min(items.len());
        let end = start.saturating_add(number(size, 100)?).min(items.len());
        Ok(json!({list: items[start..end], next: (end < items.len()).then(|| end.to_string())}))
    }
}
