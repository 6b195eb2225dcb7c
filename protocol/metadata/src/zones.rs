//! The settings about zones: the path of a topic's replication, and the tables that give a client its zone.
//!
//! The zone of a broker is its `broker.rack`.

use std::cmp::Reverse;
use std::net::IpAddr;

use protocol::{InternalTopic, Str};

use crate::acls::HostPattern;
use crate::{ConfigResource, Image, steering};

pub const VIA: &str = "weir.replication.via";
pub const SUBNETS: &str = "weir.zone.subnets";
pub const LISTENERS: &str = "weir.zone.listeners";

/// Whether a setting belongs to zones or to replication through the bucket. These need `weir.version` 3.
pub fn is_setting(name: &str) -> bool {
    name.starts_with("weir.zone.") || name.starts_with("weir.replication.")
}

/// Checks a value that a request sets for one broker or for all.
pub fn check_setting(name: &str, value: &str, is_of_one_broker: bool) -> Result<(), SettingError> {
    match name {
        VIA | SUBNETS | LISTENERS if is_of_one_broker => Err(SettingError::OfOneBroker(name.to_owned())),
        SUBNETS => Subnets::parse(value).map(drop),
        LISTENERS => ListenerZones::parse(value).map(drop),
        _ => Ok(()),
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("weir.zone.subnets has the entry {0:?}; expected SUBNET=ZONE, such as 10.0.1.0/24=us-east-1a")]
    Subnet(String),
    #[error("weir.zone.listeners has the entry {0:?}; expected LISTENER=ZONE")]
    Listener(String),
    #[error("{0} lists {1} twice")]
    Twice(&'static str, String),
    #[error("{0} cannot be set for one broker, because all brokers must send a client to the same replica")]
    OfOneBroker(String),
}

/// How the records of a topic reach the replicas in other zones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Via {
    #[default]
    Network,
    Bucket,
    Auto,
}

impl Via {
    pub fn parse(text: &str) -> Via {
        match text.trim() {
            "bucket" => Via::Bucket,
            "auto" => Via::Auto,
            _ => Via::Network,
        }
    }

    /// The effective value for a topic. `auto` is `network` while the batches are too small to save anything.
    pub fn of(image: &Image, topic: &str, of_file: Via) -> Via {
        match Via::configured(image, topic, of_file) {
            Via::Auto if steering::follows_savings(image, topic) && !steering::saves(image, topic) => {
                Via::Network
            }
            via => via,
        }
    }

    /// `of_file` is the value in the node's properties.
    pub fn configured(image: &Image, topic: &str, of_file: Via) -> Via {
        let is_unused = of_file == Via::Network && !image.configs.has_via();
        if is_unused || !image.features.has_weir_formats_3() || InternalTopic::of(topic).is_some() {
            return Via::Network;
        }
        let own = image.configs.value(&ConfigResource::topic(topic), VIA);
        let value = own.or_else(|| image.configs.value(&ConfigResource::cluster_default(), VIA));
        value.map_or(of_file, |text| Via::parse(text))
    }
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

fn key_and_zone(entry: &str) -> Option<(&str, &str)> {
    let (key, zone) = entry.split_once('=')?;
    Some((key.trim(), zone.trim())).filter(|(key, zone)| !key.is_empty() && !zone.is_empty())
}

/// `weir.zone.subnets`, with the longest prefix first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subnets(Vec<(u8, HostPattern, Str)>);

impl Subnets {
    pub fn parse(list: &str) -> Result<Subnets, SettingError> {
        let mut subnets: Vec<(u8, HostPattern, Str)> = Vec::new();
        for entry in entries(list) {
            let malformed = || SettingError::Subnet(entry.to_owned());
            let (text, zone) = key_and_zone(entry).ok_or_else(malformed)?;
            let subnet = HostPattern::parse(text);
            let HostPattern::Network { address, bits } = subnet else { return Err(malformed()) };
            if subnets.iter().any(|(length, known, _)| *length == bits && known.holds(address)) {
                return Err(SettingError::Twice(SUBNETS, text.to_owned()));
            }
            subnets.push((bits, subnet, Str::from(zone)));
        }
        subnets.sort_by_key(|(bits, ..)| Reverse(*bits));
        Ok(Subnets(subnets))
    }

    pub fn zone_of(&self, address: IpAddr) -> Option<&str> {
        self.0.iter().find(|(_, subnet, _)| subnet.holds(address)).map(|(.., zone)| zone.as_str())
    }
}

/// `weir.zone.listeners`
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListenerZones(Vec<(Str, Str)>);

impl ListenerZones {
    pub fn parse(list: &str) -> Result<ListenerZones, SettingError> {
        let mut zones = ListenerZones::default();
        for entry in entries(list) {
            let (name, zone) = key_and_zone(entry).ok_or_else(|| SettingError::Listener(entry.to_owned()))?;
            if zones.zone_of(name).is_some() {
                return Err(SettingError::Twice(LISTENERS, name.to_owned()));
            }
            zones.0.push((Str::from(name), Str::from(zone)));
        }
        Ok(zones)
    }

    pub fn zone_of(&self, listener: &str) -> Option<&str> {
        self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case(listener)).map(|(_, zone)| zone.as_str())
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::{ConfigRecord, FeatureLevelRecord};

    use super::*;
    use crate::features::WEIR_VERSION;
    use crate::{Configs, Record};

    fn via(resource_type: i8, resource: &str, value: Option<&str>) -> Record {
        let (resource_name, name, value) = (Str::from(resource), Str::from(VIA), value.map(Str::from));
        Record::from(ConfigRecord { resource_type, resource_name, name, value, ..Default::default() })
    }

    #[test]
    fn the_topic_overrides_the_default_and_the_file_from_level_3_on() {
        assert_eq!(Via::of(&Image::default(), "t", Via::Bucket), Via::Network);
        let level =
            FeatureLevelRecord { name: Str::from(WEIR_VERSION), feature_level: 3, ..Default::default() };
        let image = Image::default().with(&[Record::from(level)]);
        assert_eq!(Via::of(&image, "t", Via::Bucket), Via::Bucket);
        let image = image.with(&[via(4, "", Some("auto")), via(2, "n", Some("network"))]);
        let found = ["t", "n", "__consumer_offsets"].map(|topic| Via::of(&image, topic, Via::Bucket));
        assert_eq!(found, [Via::Auto, Via::Network, Via::Network]);
    }

    #[test]
    fn the_feature_is_unused_after_its_last_setting_or_topic_is_gone() {
        let image = Image::default().with(&[via(2, "t", Some("auto")), via(2, "t", Some("bucket"))]);
        assert!(image.configs.has_via());
        assert!(!image.with(&[via(2, "t", Some("network"))]).configs.has_via());
        assert!(!image.with(&[via(2, "t", None)]).configs.has_via());
        let mut configs = Configs::clone(&image.configs);
        configs.remove(&ConfigResource::topic("t"));
        assert_eq!(configs, Configs::default());
    }

    #[test]
    fn the_smallest_subnet_applies() {
        let subnets = Subnets::parse("10.0.0.0/8=a, 10.1.0.0/16 = b,fd00::/16=c,10.1.0.7=d").expect("valid");
        let found = ["10.2.0.1", "::ffff:10.1.0.1", "fd00::1", "10.1.0.7", "11.0.0.1"]
            .map(|address| subnets.zone_of(address.parse().expect("an address")));
        assert_eq!(found, [Some("a"), Some("b"), Some("c"), Some("d"), None]);
    }

    #[test]
    fn mistaken_tables_are_rejected() {
        for list in
            ["10.0.0.0/8", "10.0.0.0/33=a", "*=a", "host=a", "10.0.0.0/8=", "10.0.0.0/8=a,10.1.0.0/8=b"]
        {
            assert!(check_setting(SUBNETS, list, false).is_err(), "{list}");
        }
        for list in ["A", "=a", "A=a,a=b"] {
            assert!(check_setting(LISTENERS, list, false).is_err(), "{list}");
        }
        assert!(check_setting(SUBNETS, "", false).is_ok() && check_setting(VIA, "auto", true).is_err());
    }
}
