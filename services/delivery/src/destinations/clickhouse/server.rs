//! Requests to ClickHouse's HTTP interface, and the meaning of its errors.

use bytes::Bytes;
use hyper::Method;
use serde::de::DeserializeOwned;

use crate::destination::Failure;
use crate::destinations::endpoint::Endpoint;

const SETTINGS: &str =
    "wait_end_of_query=1&async_insert=0&insert_deduplicate=1&max_insert_block_size=1000000000";
/// Unknown names, and errors of syntax, authentication and permissions.
const REFUSALS: [u32; 9] = [16, 60, 62, 81, 115, 164, 452, 497, 516];
/// Errors of disks, networks and replicas, time-outs, and limits of memory, parts and queries. They say nothing about
/// the rows, although a smaller insert may succeed.
const OUTAGES: [u32; 30] = [
    74, 75, 76, 159, 173, 198, 201, 202, 203, 209, 210, 225, 236, 241, 242, 243, 252, 279, 285, 286, 319,
    394, 425, 439, 473, 499, 500, 745, 999, 1000,
];

pub(super) struct Server {
    pub(super) endpoint: Endpoint,
}

/// An error that a row may have caused.
pub(super) struct Exception(pub(super) String);

impl Exception {
    /// The type of a column has changed since the rows were encoded.
    pub(super) fn is_of_header(&self) -> bool {
        let first = self.0.trim_start_matches("Code: 117. DB::Exception: ");
        first.starts_with("Type of '")
    }

    /// It comes from a view, a constraint or an expression.
    pub(super) fn is_of_computation(&self) -> bool {
        ["while pushing to view", "while executing 'FUNCTION", " is violated"]
            .iter()
            .any(|it| self.0.contains(it))
    }
}

impl Server {
    /// An error may follow the status 200.
    pub(super) async fn send(
        &self,
        settings: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
    ) -> Result<Result<Bytes, Exception>, Failure> {
        let response =
            self.endpoint.send(Method::POST, &format!("/?{SETTINGS}{settings}"), headers, body).await?;
        let text = String::from_utf8_lossy(response.body());
        let is_success = response.status().is_success();
        let error = text.lines().filter(|line| !is_success || !line.starts_with('[')).find_map(|line| {
            let message = &line[line.find("Code: ")?..];
            Some((
                message["Code: ".len()..].split('.').next()?.parse::<u32>().ok()?,
                Exception(message.to_owned()),
            ))
        });
        match error.filter(|_| self.endpoint.retry_after(&response).is_none()) {
            None if is_success => Ok(Ok(response.into_body())),
            None => Err(self.endpoint.failure(&response)),
            Some((code, why)) if REFUSALS.contains(&code) => Err(self.refusal(&why)),
            Some((code, why)) if OUTAGES.contains(&code) => Err(self.failure(&why)),
            Some((_, why)) => Ok(Err(why)),
        }
    }

    pub(super) fn refusal(&self, why: &Exception) -> Failure {
        Failure::Refused(format!("{} refused a request: {}", self.endpoint.server(), self.reason(why)))
    }

    pub(super) fn failure(&self, why: &Exception) -> Failure {
        Failure::Unavailable(format!("a request to {} failed: {}", self.endpoint.server(), self.reason(why)))
    }

    /// Leaves out the name of the table's copy, whose random id a repetition would not have.
    pub(super) fn reason(&self, Exception(message): &Exception) -> String {
        let parts = message.split_once(" for table ");
        match parts.and_then(|(head, rest)| Some((head, rest.split_once(" is violated")?.1))) {
            Some((head, tail)) => self.endpoint.excerpt(&format!("{head} is violated{tail}")),
            None => self.endpoint.excerpt(message),
        }
    }

    pub(super) fn unexpected(&self, body: &[u8]) -> Failure {
        let text = self.endpoint.excerpt(&String::from_utf8_lossy(body));
        Failure::Unavailable(format!("{} sent an unexpected response: {text}", self.endpoint.server()))
    }

    /// Each row is a JSON array.
    pub(super) async fn query<T: DeserializeOwned>(&self, statement: &str) -> Result<Vec<T>, Failure> {
        let body = Bytes::copy_from_slice(statement.as_bytes());
        let body = self.send("&default_format=JSONCompactEachRow", &[], body).await?;
        let body = body.map_err(|why| self.failure(&why))?;
        let rows = serde_json::Deserializer::from_slice(&body).into_iter();
        rows.map(|row| row.map_err(|_| self.unexpected(&body))).collect()
    }

    /// The only column of a result.
    pub(super) async fn texts(&self, statement: &str) -> Result<Vec<String>, Failure> {
        Ok(self.query::<[String; 1]>(statement).await?.concat())
    }

    /// In a replicated database, a statement returns the status of each replica.
    pub(super) async fn execute(&self, statement: &str) -> Result<(), Failure> {
        self.query::<Vec<serde::de::IgnoredAny>>(statement).await.map(drop)
    }
}
