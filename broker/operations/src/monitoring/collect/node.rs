//! Process and broker-wide metrics.

use std::sync::atomic::Ordering::Relaxed;

use broker::clients::listeners;
use host::Host;
use metrics::{MetricsText, names};
use replica::cluster::controller_link::retention_pause::PauseReason;
use security::{NodeCertificate, NodeCertificates};
use wire::ServerHandle;

use super::BrokerSources;

pub(super) fn write_process(host: &Host, text: &mut MetricsText) {
    let Some(usage) = host.usage() else { return };
    text.single(&names::PROCESS_CPU, usage.cpu.as_secs_f64());
    text.single(&names::PROCESS_RESIDENT, usage.resident_bytes as f64);
    text.single(&names::PROCESS_VIRTUAL, usage.virtual_bytes as f64);
    text.single(&names::PROCESS_OPEN_FDS, usage.open_files as f64);
    text.single(&names::PROCESS_MAX_FDS, usage.files_max as f64);
    text.single(&names::PROCESS_START, usage.start_seconds);
    text.single(&names::DISK_READ_BYTES, usage.disk_read_bytes as f64);
    text.single(&names::DISK_WRITE_BYTES, usage.disk_write_bytes as f64);
}

pub(super) fn write_certificates(certificates: &NodeCertificates, text: &mut MetricsText) {
    let certificates = certificates.now();
    if certificates.is_empty() {
        return;
    }
    text.family(&names::CERTIFICATE_END);
    for NodeCertificate { listener, end } in &certificates {
        let store = if end.is_own { "keystore" } else { "truststore" };
        let labels = [("listener", listener.as_str()), ("store", store), ("subject", end.subject.as_str())];
        text.sample(&labels, (end.not_after_ms / 1000) as f64);
    }
}

pub(super) fn write(sources: &BrokerSources, text: &mut MetricsText) {
    text.single(&names::BROKER_STATE, f64::from(sources.lifecycle.state()));
    text.single(&names::CLOCK_AHEAD, sources.logs.host.clock().jumped_ms() as f64 / 1e3);
    let image = sources.logs.metadata.applied();
    let paused_by = PauseReason::of(sources.logs.host.clock(), &image);
    text.family(&names::RETENTION_PAUSED);
    for reason in PauseReason::ALL {
        text.sample(&[("reason", reason.label())], f64::from(u8::from(paused_by == Some(reason))));
    }
    text.single(&names::METADATA_OFFSET, (image.end_offset - 1) as f64);
    text.single(&names::METADATA_VERSION, f64::from(image.features.metadata_version().level()));
    if let Some(idle) = sources.metrics.idle_ratio() {
        names::IDLE.iter().for_each(|name| text.single(name, idle));
    }
    write_listeners(&sources.lifecycle.servers(), text);
}

fn write_listeners(servers: &[ServerHandle], text: &mut MetricsText) {
    let mut family = |name: &names::Name, of: &dyn Fn(&ServerHandle) -> u64| {
        text.family(name);
        for server in servers {
            let labels = [("listener", server.listener().name.as_str()), ("networkProcessor", "0")];
            text.sample(&labels, of(server) as f64);
        }
    };
    let open = |server: &ServerHandle| server.connection_count() as u64;
    let accepted = |server: &ServerHandle| server.traffic().accepted.load(Relaxed);
    for name in &names::CONNECTION_COUNT {
        family(name, &open);
    }
    for name in &names::CONNECTION_CREATION {
        family(name, &accepted);
    }
    for name in &names::CONNECTION_CLOSE {
        family(name, &|server| accepted(server).saturating_sub(open(server)));
    }
    family(&names::INCOMING_BYTES, &|server| server.traffic().received_bytes.load(Relaxed));
    family(&names::OUTGOING_BYTES, &|server| server.traffic().sent_bytes.load(Relaxed));
    family(&names::SOCKET_REQUESTS, &|server| server.traffic().requests.load(Relaxed));
    let is_open = |server: &ServerHandle| {
        u64::from(listeners::is_open(server.listener().protocol, server.listener().address))
    };
    family(&names::OPEN_LISTENER, &is_open);
    family(&names::LOG_INS, &|server| server.traffic().log_ins.load(Relaxed));
    family(&names::FAILED_LOG_INS, &|server| server.traffic().failed_log_ins.load(Relaxed));
    family(&names::REAUTHENTICATIONS, &|server| server.traffic().reauthentications.load(Relaxed));
    family(&names::FAILED_REAUTHENTICATIONS, &|server| {
        server.traffic().failed_reauthentications.load(Relaxed)
    });
}
