//! The first records of a new cluster, and the registration of controllers.

use metadata::features::{ELIGIBLE_LEADER_REPLICAS_VERSION, KRAFT_VERSION, METADATA_VERSION, supported};
use metadata::{ConfigResource, Record};
use protocol::messages::register_controller_record::{ControllerEndpoint, ControllerFeature};
use protocol::messages::{
    ConfigRecord, ControllerRegistrationRequest, ControllerRegistrationResponse, FeatureLevelRecord,
    RegisterControllerRecord, UnregisterControllerRecord, UnregisterControllerResponse,
};
use protocol::{ErrorCode, Str};

use super::{Context, Decision, Refusal, configs};

/// The first records of an empty log: the default feature levels, `metadata.version` first, and the cluster-wide
/// `min.insync.replicas` that ELR requires. Kafka uses a metadata transaction; Weir writes one entry.
pub fn bootstrap_records(context: &Context<'_>) -> Vec<Record> {
    let mut features: Vec<_> =
        supported().into_iter().filter(|f| f.name != KRAFT_VERSION && f.default_level > 0).collect();
    features.sort_by_key(|f| f.name != METADATA_VERSION);
    let level = |f: metadata::features::Feature| FeatureLevelRecord {
        name: Str::from_static(f.name),
        feature_level: f.default_level,
        ..Default::default()
    };
    let has_elr = features.iter().any(|f| f.name == ELIGIBLE_LEADER_REPLICAS_VERSION);
    let mut records: Vec<Record> = features.into_iter().map(level).map(Record::from).collect();
    if has_elr {
        records.push(cluster_min_isr(context));
    }
    records.extend(context.settings.first_records.iter().cloned());
    records
}

/// Sets the cluster-wide `min.insync.replicas` to the static value. ELR requires the same value on all nodes.
pub(super) fn cluster_min_isr(context: &Context<'_>) -> Record {
    let resource = ConfigResource::cluster_default();
    Record::from(ConfigRecord {
        resource_type: resource.kind.0,
        resource_name: resource.name,
        name: Str::from_static(configs::MIN_INSYNC_REPLICAS),
        value: Some(configs::static_value(context, configs::MIN_INSYNC_REPLICAS)),
        ..Default::default()
    })
}

/// ControllerRegistration (KIP-919): records a controller's listeners and supported features.
pub fn register_controller(
    context: &Context<'_>,
    request: &ControllerRegistrationRequest,
) -> Result<Decision<ControllerRegistrationResponse>, Refusal> {
    if !context.level().has_controller_registration() {
        let message = "The current MetadataVersion is too old to support controller registrations.";
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
    }
    let endpoint = |l: &protocol::messages::controller_registration_request::Listener| ControllerEndpoint {
        name: l.name.clone(),
        host: l.host.clone(),
        port: l.port,
        security_protocol: l.security_protocol,
        ..Default::default()
    };
    let feature = |f: &protocol::messages::controller_registration_request::Feature| ControllerFeature {
        name: f.name.clone(),
        min_supported_version: f.min_supported_version,
        max_supported_version: f.max_supported_version,
        ..Default::default()
    };
    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: false,
        end_points: request.listeners.iter().map(endpoint).collect(),
        features: request.features.iter().map(feature).collect(),
        ..Default::default()
    };
    let response = ControllerRegistrationResponse { error_message: None, ..Default::default() };
    let known = context.image.cluster.controller(request.controller_id);
    // A controller retries until it has read its own registration.
    let is_known = known.is_some_and(|known| known.incarnation_id == request.incarnation_id);
    let records = if is_known { Vec::new() } else { vec![Record::from(record)] };
    Ok(Decision { records, response })
}

/// UnregisterController (KIP-1312): removes a registration. It does not change the voters, and a controller that is
/// still running registers again.
pub fn unregister_controller(
    context: &Context<'_>,
    id: i32,
) -> Result<Decision<UnregisterControllerResponse>, Refusal> {
    if id == context.settings.node_id {
        let message = format!("Controller {id} is the active controller, so it cannot be unregistered.");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    if !context.level().has_controller_unregistration() {
        let message = "Unregistering a controller requires metadata.version 4.4-IV2.";
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
    }
    if context.image.cluster.controller(id).is_none() {
        let message = format!("Controller {id} is not registered.");
        return Err(Refusal::new(ErrorCode::ControllerIdNotRegistered, message));
    }
    let record = UnregisterControllerRecord { controller_id: id, ..Default::default() };
    Ok(Decision { records: vec![Record::from(record)], response: UnregisterControllerResponse::default() })
}
