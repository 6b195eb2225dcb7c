//! Describes the sender of a request for the rules that change a delivery.

use metadata::deliveries::Author;
use wire::{Context, Operation, Resource};

/// Only a change that `names_owner` needs a permission on the cluster, so that others cause no audited refusal.
pub fn delivery_author(cx: &Context, names_owner: bool, now_ms: i64) -> Author {
    Author {
        principal: (*cx.principal).clone(),
        address: cx.client_ip(),
        is_administrator: names_owner && cx.allowed(Operation::Alter, Resource::CLUSTER),
        is_by_token: cx.is_by_token,
        now_ms,
    }
}
