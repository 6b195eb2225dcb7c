//! The metrics of a node that serves the registry.

use prometheus::{IntCounterVec, Opts, PullingGauge};

use crate::catalog::Catalog;
use crate::topic::SharedState;

const VALID: &str = "the names are valid, and a node has one registry";

/// Returns the counter of responses.
pub(crate) fn register(metrics: &prometheus::Registry, state: &SharedState) -> IntCounterVec {
    let gauge = |name: &str, help: &str, measure: fn(&Catalog) -> f64| {
        let state = state.clone();
        let gauge = PullingGauge::new(name, help, Box::new(move || measure(&state.read().catalog)));
        metrics.register(Box::new(gauge.expect(VALID))).expect(VALID);
    };
    gauge("weir_registry_schemas", "Schema ids in the registry.", |it| it.schema_count() as f64);
    gauge("weir_registry_subjects", "Subjects in the registry, with soft-deleted ones.", |it| {
        it.subjects().len() as f64
    });
    gauge("weir_registry_size_bytes", "The estimated memory of the registry's schemas.", |it| {
        it.size_bytes() as f64
    });
    let options =
        Opts::new("weir_registry_responses_total", "Responses of the schema registry, by HTTP status.");
    let responses = IntCounterVec::new(options, &["status"]).expect(VALID);
    metrics.register(Box::new(responses.clone())).expect(VALID);
    responses
}
