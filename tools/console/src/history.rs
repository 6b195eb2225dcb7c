//! Reads the samples and problems that each broker keeps, and combines them for the whole cluster.
//!
//! Samples are matched by their age, so the clocks of the brokers need not agree.

use std::collections::BTreeMap;

use admin::Client;
use protocol::Str;
use protocol::history::{Measure, ProblemKind};
use protocol::messages::describe_cluster_request::SeriesQuery;
use protocol::messages::describe_cluster_response::Problem;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use crate::chart::Line;

#[derive(Clone, Debug)]
pub(crate) enum Query {
    Series(SeriesQuery),
    Problems,
}

impl Query {
    /// All samples of one series. The series of a whole broker have an empty name.
    pub(crate) fn whole(measure: Measure, name: &str) -> Query {
        Query::Series(SeriesQuery {
            measure: measure as i8,
            name: Some(Str::from(name)),
            ..Default::default()
        })
    }

    /// The newest value of each series that the user may see.
    pub(crate) fn latest(measure: Measure) -> Query {
        Query::Series(SeriesQuery { measure: measure as i8, name: None, ..Default::default() })
    }
}

#[derive(Debug, Default)]
pub(crate) struct History {
    by_broker: BTreeMap<i32, DescribeClusterResponse>,
    /// One sentence for each broker whose part is missing.
    pub(crate) missing: Vec<String>,
}

impl History {
    pub(crate) async fn read(client: &Client, queries: &[Query]) -> History {
        let mut request = DescribeClusterRequest::default();
        for query in queries {
            match query {
                Query::Series(query) => request.series_queries.push(query.clone()),
                Query::Problems => request.include_problems = true,
            }
        }
        match admin::each_broker(client, &request).await {
            Ok(all) => History { by_broker: all.received.into_iter().collect(), missing: all.silent },
            Err(why) => History { missing: vec![why], ..History::default() },
        }
    }

    /// The sums of the newest values by name. A missing name means zero.
    pub(crate) fn latest(&self, measure: Measure) -> BTreeMap<Str, f64> {
        let mut sums: BTreeMap<Str, f64> = BTreeMap::new();
        let all = self.by_broker.values().flat_map(|response| &response.series);
        for series in all.filter(|series| series.measure == measure as i8) {
            *sums.entry(series.name.clone()).or_default() += series.newest_first.first().unwrap_or(&0.0);
        }
        sums
    }

    pub(crate) fn lines_by_broker(&self, measure: Measure, name: &str) -> BTreeMap<i32, Line> {
        let line = |(id, response): (&i32, &DescribeClusterResponse)| {
            let series = response
                .series
                .iter()
                .find(|series| series.measure == measure as i8 && series.name == *name)?;
            let (interval_ms, newest_first) =
                (response.sample_interval_ms.into(), series.newest_first.clone());
            Some((
                *id,
                Line { label: format!("Broker {id}"), interval_ms, newest_first, growth_per_hour: None },
            ))
        };
        self.by_broker.iter().filter_map(line).collect()
    }

    /// The sum over all brokers or, for latencies, the slowest broker.
    pub(crate) fn line(&self, label: &str, measure: Measure, name: &str) -> Line {
        let lines = self.lines_by_broker(measure, name);
        let is_latency = matches!(measure, Measure::ProduceMedianMs | Measure::ProduceP99Ms);
        let combine = |one: f64, other: f64| if is_latency { one.max(other) } else { one + other };
        let interval_ms = lines.values().map(|line| line.interval_ms).fold(1, i64::max);
        let value = |step| lines.values().filter_map(|line| line.at(step * interval_ms)).reduce(combine);
        Line {
            label: label.to_owned(),
            interval_ms,
            newest_first: (0..).map_while(value).collect(),
            growth_per_hour: None,
        }
    }

    /// The problems of each kind, oldest first. If several brokers report one, the earliest report counts.
    pub(crate) fn problems(&self) -> BTreeMap<ProblemKind, Vec<&Problem>> {
        let mut by_kind: BTreeMap<ProblemKind, Vec<&Problem>> = BTreeMap::new();
        for problem in self.by_broker.values().flat_map(|response| &response.problems) {
            if let Some(kind) = ProblemKind::from_code(problem.kind) {
                by_kind.entry(kind).or_default().push(problem);
            }
        }
        for problems in by_kind.values_mut() {
            problems.sort_by_key(|problem| (&problem.name, -problem.age_ms));
            problems.dedup_by_key(|problem| &problem.name);
            problems.sort_by_key(|problem| -problem.age_ms);
        }
        by_kind
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_cluster_response::Series;

    use super::*;

    #[test]
    fn brokers_with_different_intervals_and_uptimes_are_combined_by_age() {
        let response = |sample_interval_ms, values: &[f64]| {
            let series = |measure| Series {
                measure: measure as i8,
                newest_first: values.to_vec(),
                ..Default::default()
            };
            let series = vec![series(Measure::BytesIn), series(Measure::ProduceP99Ms)];
            DescribeClusterResponse { sample_interval_ms, series, ..Default::default() }
        };
        let by_broker =
            [(1, response(10, &[1.0, 2.0, 3.0, 4.0, 5.0])), (2, response(20, &[10.0, 20.0]))].into();
        let history = History { by_broker, missing: Vec::new() };
        assert_eq!(history.line("", Measure::BytesIn, "").newest_first, [11.0, 23.0, 5.0]);
        assert_eq!(history.line("", Measure::ProduceP99Ms, "").newest_first, [10.0, 20.0, 5.0]);
    }
}
