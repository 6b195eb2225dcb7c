//! Which objects this cluster can use, and whether its partner may get their secrets.

use metadata::acls::{Authorizer, Requester};
use metadata::pair::objects::calls::Services;
use metadata::{Image, authorize, schema_validation};
use protocol::config::SecurityProtocol;
use wire::{Context, Operation, Resource};

use crate::MirrorContext;

pub(super) fn services(context: &MirrorContext, image: &Image) -> Services {
    Services {
        has_bucket: context.config.server.bool("remote.log.storage.system.enable"),
        has_registry: schema_validation::has_registry(image),
    }
}

/// The broker's authorizer without `allow.everyone.if.no.acl.found`, which grants nothing explicitly.
pub(super) fn explicit_rules(context: &MirrorContext) -> Authorizer {
    let settings = ["authorizer.class.name", "super.users"]
        .map(|name| (name.to_owned(), context.config.server.string(name)));
    security::rules(&settings.into()).unwrap_or_default()
}

/// Why the caller gets no secrets. CLUSTER_ACTION is the permission with which nodes read them from the controllers.
pub(super) fn secrets_obstacle(context: &MirrorContext, cx: &Context, image: &Image) -> Option<String> {
    let rules = explicit_rules(context);
    let who = Requester { principal: &cx.principal, address: cx.client_ip() };
    if !matches!(cx.listener().protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl) {
        Some(
            "secrets need an encrypted link: set security.protocol of the mirror to SSL or SASL_SSL"
                .to_owned(),
        )
    } else if rules == Authorizer::None {
        Some("secrets need an explicit permission: set authorizer.class.name in both clusters".to_owned())
    } else if cx.is_by_token || cx.relayed_by().is_some() {
        Some("secrets need the user's own credentials, and not a delegation token".to_owned())
    } else if !authorize(&image.acls, &rules, who, Operation::ClusterAction, Resource::CLUSTER) {
        Some(format!(
            "secrets need an explicit permission: grant {} CLUSTER_ACTION on the cluster",
            cx.principal
        ))
    } else {
        None
    }
}
