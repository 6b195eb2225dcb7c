//! Checks in memory that nodes with one certificate accept each other as super users.

use std::collections::BTreeMap;

use metadata::acls::Authorizer;
use protocol::config::{SecurityProtocol, SecurityProtocols, parse_listeners};
use wire::TlsEnds;

use crate::settings::of_layers;
use crate::{Unsecured, rules};

/// `properties`: all of `server.properties`.
///
/// # Errors
/// The first listener between nodes on which the certificate would not work.
pub fn check_own_certificate(properties: &BTreeMap<String, String>) -> Result<(), Unsecured> {
    let value = |name: &str| properties.get(name).map_or("", String::as_str);
    let protocols = SecurityProtocols::parse(value("listener.security.protocol.map")).ok();
    let advertised =
        parse_listeners("advertised.listeners", value("advertised.listeners")).unwrap_or_default();
    let is_ssl = |name: &str| protocols.as_ref().is_some_and(|all| all.of(name) == Ok(SecurityProtocol::Ssl));
    let mut of_nodes: Vec<&str> = value("controller.listener.names").split(',').collect();
    of_nodes.push(value("inter.broker.listener.name"));
    let is_of_nodes = |name: &str| of_nodes.iter().any(|it| it.trim().eq_ignore_ascii_case(name));
    for endpoint in advertised.iter().filter(|it| is_of_nodes(&it.name) && is_ssl(&it.name)) {
        let settings = of_layers(properties, [None, None], (&endpoint.name, SecurityProtocol::Ssl));
        let Some(ends) = TlsEnds::of(&settings) else { continue };
        let refused = |why: String| Unsecured::OwnCertificate { listener: endpoint.name.clone(), why };
        let principal =
            ends.connect_to(&ends, Some(&endpoint.host)).map_err(|why| refused(why.to_string()))?;
        if let Authorizer::Standard { super_users, .. } = rules(properties).map_err(Unsecured::Authorizer)?
            && !super_users.iter().any(|user| principal.is(user))
        {
            return Err(refused(format!("its principal {principal} is not in super.users")));
        }
    }
    Ok(())
}
