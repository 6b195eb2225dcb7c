//! The listeners and host names that Kafka's images derive, and the controller listener of a single node.

use protocol::config::{Endpoint, parse_voters};

use super::setup::{PROTOCOL_MAP, Setup, read_text};

const ADVERTISED: &str = "advertised.listeners";
const CONTROLLER_PORT: u16 = 9093;

pub(super) fn translate(setup: &mut Setup<'_>) {
    let is_derived = derive_from_advertised(setup);
    if is_derived || setup.is_from("listeners", "KAFKA_") {
        add_controller_listener(setup);
    }
    advertise_host_name(setup);
}

/// The images of Apache and Confluent listen on the advertised ports. Bitnami's and Weir's keep their default listener.
fn derive_from_advertised(setup: &mut Setup<'_>) -> bool {
    let advertised = setup.endpoints(ADVERTISED);
    let fits_default = advertised.iter().all(|endpoint| endpoint.name == "PLAINTEXT");
    let keeps_default = fits_default && !setup.is_from(ADVERTISED, "KAFKA_ADVERTISED_");
    if setup.value("listeners").is_some() || advertised.is_empty() || keeps_default {
        return false;
    }
    let listeners: Vec<String> = advertised.iter().map(|it| format!("{}://:{}", it.name, it.port)).collect();
    setup.fill_in("listeners", &listeners.join(","), "the listeners derived from advertised.listeners");
    true
}

/// Uses the port of this node's entry among the voters, or else a loopback port.
fn add_controller_listener(setup: &mut Setup<'_>) {
    let (listeners, names) = (setup.endpoints("listeners"), setup.controller_listeners());
    let has_one = listeners.iter().any(|listener| names.contains(&listener.name));
    let Some(name) = names.first().filter(|_| !has_one && !listeners.is_empty()) else { return };
    if !setup.has_role("controller") || setup.value("controller.quorum.bootstrap.servers").is_some() {
        return;
    }
    let address = match setup.value("controller.quorum.voters") {
        Some(voters) => {
            let id = setup.value("node.id").or(setup.value("broker.id")).unwrap_or("1").parse::<i32>().ok();
            let own =
                parse_voters(voters).unwrap_or_default().into_iter().find(|(voter, _)| Some(*voter) == id);
            own.and_then(|(_, address)| Some(format!(":{}", address.rsplit_once(':')?.1)))
        }
        None => {
            let free = (CONTROLLER_PORT..u16::MAX).find(|port| listeners.iter().all(|it| it.port != *port));
            // A listener that other machines can reach never gets a default protocol.
            let is_mapped = |entry: &String| entry.to_uppercase().starts_with(&format!("{name}:"));
            let map = setup.list(PROTOCOL_MAP, "");
            if !map.is_empty() && !map.iter().any(is_mapped) {
                setup.replace(PROTOCOL_MAP, format!("{},{name}:PLAINTEXT", map.join(",")));
            }
            free.map(|port| format!("127.0.0.1:{port}"))
        }
    };
    let Some(address) = address else { return };
    let given = setup.list("listeners", "").join(",");
    setup.replace("listeners", format!("{given},{name}://{address}"));
}

/// Like Kafka, advertises the container's host name for a listener without a host. A single node without
/// `advertised.listeners` advertises `localhost` instead.
fn advertise_host_name(setup: &mut Setup<'_>) {
    // Not every container runtime sets the variable.
    let of_kernel = || read_text(&setup.path("/proc/sys/kernel/hostname"), "the host name").ok();
    let Some(host_name) = setup.variable("HOSTNAME").map(str::to_owned).or_else(of_kernel) else { return };
    let mut endpoints = setup.endpoints(ADVERTISED);
    let named = |it: &Endpoint| match it.host.is_empty() {
        true => format!("{}://{host_name}:{}", it.name, it.port),
        false => format!("{}://{}", it.name, it.bind_address()),
    };
    if setup.value(ADVERTISED).is_none() && !super::is_alone(&setup.settings.values) {
        endpoints = setup.endpoints("listeners");
        // The voters have the addresses of a static quorum.
        let is_static = setup.value("controller.quorum.voters").is_some();
        let of_controller = setup.controller_listeners();
        endpoints.retain(|it| !is_static || !of_controller.contains(&it.name));
    }
    if endpoints.iter().any(|it| it.host.is_empty()) {
        setup.replace(ADVERTISED, endpoints.iter().map(named).collect::<Vec<_>>().join(","));
    }
}
