//! Stores the claims of `weir apply` in one document, with a field for each object.

use admin::claims::{CHANGES_PER_CALL_MAX, Claim, ClaimChange, Claims, Object};
use metadata::Image;
use metadata::deliveries::group_of;
use metadata::documents::Fields;
use security::Caller;
use serde_json::json;
use wire::{Operation, Resource};

use crate::error::{Kind, Result};
use crate::store::Document;
use crate::user::User;

const DOCUMENT: &str = "claims";
const CLAIMS_MAX: usize = 500_000;

/// A claim needs the permission that changes its object.
fn with_permission<T>(object: &Object, check: impl Fn(Operation, Resource<'_>) -> T) -> T {
    match object {
        Object::Topic(name) => check(Operation::AlterConfigs, Resource::topic(name)),
        Object::Group(name) => check(Operation::AlterConfigs, Resource::group(name)),
        Object::Delivery(name) => check(Operation::AlterConfigs, Resource::group(&group_of(name))),
        Object::Schema(subject) => {
            let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key")).unwrap_or(subject);
            check(Operation::AlterConfigs, Resource::topic(topic))
        }
        Object::Quota { .. } => check(Operation::AlterConfigs, Resource::CLUSTER),
        Object::User(_) | Object::Acl { .. } => check(Operation::Alter, Resource::CLUSTER),
    }
}

/// It omits the objects of later releases.
pub(super) async fn read(user: &User) -> Result<Claims> {
    user.store.catch_up().await?;
    let document = Document::other(&user.store.image(), DOCUMENT);
    let parsed = document.values.iter().filter_map(|(object, claim)| {
        Some((serde_json::from_str(object).ok()?, serde_json::from_str(claim).ok()?))
    });
    let may_describe = |change, resource: Resource<'_>| match change {
        Operation::Alter => user.may(Operation::Describe, resource),
        _ => user.may(Operation::DescribeConfigs, resource),
    };
    let all = parsed.filter(|(object, _)| with_permission(object, may_describe)).collect();
    Ok(Claims { principal: user.principal.to_string(), all })
}

pub(super) async fn change(user: &User, changes: &[ClaimChange]) -> Result<()> {
    if changes.len() > CHANGES_PER_CALL_MAX {
        return Kind::Invalid.fail(format!("a call can change at most {CHANGES_PER_CALL_MAX} claims"));
    }
    for change in changes {
        with_permission(&change.object, |operation, resource| user.check(operation, resource))?;
    }
    let decide = &mut |image: &Image| {
        let document = Document::other(image, DOCUMENT);
        Ok(document.change(fields_of(&document, changes)?))
    };
    // The chart also sets passwords in a cluster that cannot store documents yet. Nothing is revoked there.
    if user.store.image().features.has_weir_formats_2() {
        user.update(json!({"claims": changes.len()}), decide).await?;
    }
    Ok(())
}

fn fields_of(document: &Document, changes: &[ClaimChange]) -> Result<Fields> {
    let mut fields = Fields::new();
    for ClaimChange { object, before, after } in changes {
        let field = json!(object).to_string();
        let present: Option<Claim> = document.json(&field);
        if present != *before && present != *after {
            return Kind::Invalid.fail("another `weir apply` has just changed the same objects; try again");
        }
        if present.is_none() && document.values.len() >= CLAIMS_MAX {
            return Kind::Invalid
                .fail(format!("files can declare at most {CLAIMS_MAX} objects in a cluster"));
        }
        fields.insert(field, after.as_ref().map(|claim| json!(claim).to_string()));
    }
    Ok(fields)
}
