//! The latest operations on the cluster, as MSK lists them. Each one changes the cluster's version.

use metadata::Image;
use metadata::documents::Fields;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Kind, Result};
use crate::store::{Document, set};

pub(crate) const CLUSTER: &str = "cluster";
const COUNT: &str = "count";
const OPERATION: &str = "operation.";
const ENTRIES_MAX: usize = 100;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Work {
    /// With the resource of the configuration's ARN, and the revision.
    Configure(Option<(String, i64)>),
    Grow {
        gib: i64,
    },
    /// With MSK's status.
    Rebalance(String),
    /// With the epoch of the broker before it.
    Reboot {
        broker: i32,
        epoch: i64,
    },
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: String,
    pub(crate) work: Work,
    pub(crate) started_ms: i64,
    pub(crate) ended_ms: Option<i64>,
    pub(crate) error: Option<String>,
}

pub(crate) struct OperationLog(pub(crate) Document);

impl OperationLog {
    pub(crate) fn read(image: &Image) -> OperationLog {
        OperationLog(Document::other(image, CLUSTER))
    }

    pub(crate) fn version(&self) -> String {
        format!("K{}", self.0.json::<u64>(COUNT) + 1)
    }

    pub(crate) fn check_version(&self, given: &str) -> Result<()> {
        match given == self.version() {
            true => Ok(()),
            false => Kind::Invalid
                .fail("currentVersion is not the current version of the cluster; see DescribeCluster"),
        }
    }

    /// With their fields. The latest comes last.
    pub(crate) fn entries(&self) -> Vec<(String, Entry)> {
        let all = self.0.with_prefix(OPERATION).into_iter();
        all.filter_map(|(number, text)| {
            Some((format!("{OPERATION}{number}"), serde_json::from_str(text).ok()?))
        })
        .collect()
    }

    pub(crate) fn add(&self, id: &str, work: Work, started_ms: i64) -> Fields {
        let ended_ms = matches!(work, Work::Configure(_) | Work::Rebalance(_)).then_some(started_ms);
        self.append(OPERATION, &json!(Entry { id: id.to_owned(), work, started_ms, ended_ms, error: None }))
    }

    /// Adds to the list with this prefix, and removes its oldest items.
    pub(crate) fn append(&self, prefix: &str, item: &Value) -> Fields {
        let number = self.0.json::<u64>(COUNT) + 1;
        let oldest = self.0.with_prefix(prefix).into_iter().rev().skip(ENTRIES_MAX - 1);
        let removed = oldest.map(|(number, _)| (format!("{prefix}{number}"), None));
        removed.chain([set(COUNT, number), set(format!("{prefix}{number:012}"), item)]).collect()
    }
}
