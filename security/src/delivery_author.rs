//! Describes the sender of a request for the rules that change a delivery.

use metadata::deliveries::Author;
use wire::{Context, Operation, Resource};

/// It checks the permission on the cluster only if the request `changes_delivery`, because a refusal may be audited.
pub fn delivery_author(cx: &Context, changes_delivery: bool, now_ms: i64) -> Author {
    Author {
        principal: (*cx.principal).clone(),
        address: cx.client_ip(),
        is_administrator: changes_delivery && cx.allowed(Operation::Alter, Resource::CLUSTER),
        is_by_token: cx.is_by_token,
        now_ms,
    }
}
