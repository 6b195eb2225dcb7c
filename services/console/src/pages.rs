//! The pages, one module for each area.

mod access;
mod audit;
mod balancer;
mod brokers;
mod configurations;
mod deliveries;
mod functions;
mod groups;
mod messages;
mod mirrors;
mod overview;
mod preferences;
mod schemas;
mod streams;
mod topics;
mod transactions;

use crate::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    let areas = [
        overview::routes(),
        access::routes(),
        audit::routes(),
        messages::routes(),
        topics::routes(),
        schemas::routes(),
        brokers::routes(),
        configurations::routes(),
        groups::routes(),
        mirrors::routes(),
        deliveries::routes(),
        functions::routes(),
        streams::routes(),
        balancer::routes(),
        transactions::routes(),
        preferences::routes(),
    ];
    areas.into_iter().flatten().collect()
}
