//! The host of an access control entry: any host, one address, or a network.

use std::net::IpAddr;

use super::WILDCARD;

/// The client addresses that an entry applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostPattern {
    Any,
    /// An address prefix. A single address has the full prefix length.
    Network {
        address: IpAddr,
        bits: u8,
    },
    /// Not an address, so it matches no client. Kafka also stores such entries.
    Nowhere,
}

impl HostPattern {
    /// Reads `*`, `10.0.0.1` or `10.0.0.0/8`.
    pub fn parse(text: &str) -> HostPattern {
        if text == WILDCARD {
            return HostPattern::Any;
        }
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let Ok(address) = address.parse::<IpAddr>() else { return HostPattern::Nowhere };
        let most = if address.is_ipv4() { 32 } else { 128 };
        match bits.map_or(Ok(most), str::parse) {
            // Client addresses are canonical, so convert an IPv4-mapped IPv6 pattern to IPv4.
            Ok(bits) if bits <= most => match address.to_canonical() {
                plain if plain == address => HostPattern::Network { address, bits },
                plain if bits >= 96 => HostPattern::Network { address: plain, bits: bits - 96 },
                _ => HostPattern::Network { address, bits },
            },
            _ => HostPattern::Nowhere,
        }
    }

    /// Whether the pattern matches. A dual-stack listener may report an IPv4 client with an IPv4-mapped address.
    pub fn holds(self, address: IpAddr) -> bool {
        match self {
            HostPattern::Any => true,
            HostPattern::Nowhere => false,
            HostPattern::Network { address: network, bits } => match (network, address.to_canonical()) {
                (IpAddr::V4(network), IpAddr::V4(address)) => {
                    let differing = network.to_bits() ^ address.to_bits();
                    bits == 0 || differing >> (32 - bits) == 0
                }
                (IpAddr::V6(network), IpAddr::V6(address)) => {
                    let differing = network.to_bits() ^ address.to_bits();
                    bits == 0 || differing >> (128 - bits) == 0
                }
                _ => false,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_contain_their_addresses() {
        let holds = |pattern: &str, address: &str| {
            HostPattern::parse(pattern).holds(address.parse().expect("an address"))
        };
        for (pattern, inside, outside) in [
            ("10.0.0.1", "10.0.0.1", "10.0.0.2"),
            ("10.0.0.1", "::ffff:10.0.0.1", "::1"),
            ("::ffff:10.0.0.1", "10.0.0.1", "10.0.0.2"),
            ("::ffff:10.0.0.0/104", "10.255.0.1", "11.0.0.1"),
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
            ("10.0.0.128/25", "10.0.0.200", "10.0.0.100"),
            ("0.0.0.0/0", "1.2.3.4", "::1"),
            ("fd00::/16", "fd00:1::2", "fe00::1"),
            ("::1", "::1", "127.0.0.1"),
        ] {
            assert!(holds(pattern, inside) && !holds(pattern, outside), "{pattern}");
        }
        for nowhere in ["", "10.0.0.0/33", "10.0.0/8", "host.example.org", "10.0.0.1/x"] {
            assert_eq!(HostPattern::parse(nowhere), HostPattern::Nowhere, "{nowhere}");
        }
        assert!(holds("*", "10.0.0.1"));
    }
}
