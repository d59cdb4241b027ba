//! Where the bus may send webhooks.
//!
//! Operators type the URLs of endpoints, and the bus posts from inside its own network. So it sends
//! only to public addresses, and to the networks that were allowed when it was started or deployed.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use url::{Host, Url};

/// The longest URL of an endpoint, in bytes.
const MAX_URL: usize = 2000;

const fn v4(address: [u8; 4], prefix: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::from_bits(u32::from_be_bytes(address)), prefix)
}

const fn v6(first: u16, second: u16, prefix: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(first, second, 0, 0, 0, 0, 0, 0), prefix)
}

/// <https://www.iana.org/assignments/iana-ipv4-special-registry>
const SPECIAL_V4: [Ipv4Net; 15] = [
    v4([0, 0, 0, 0], 8),
    v4([10, 0, 0, 0], 8),
    v4([100, 64, 0, 0], 10),
    v4([127, 0, 0, 0], 8),
    // Azure's services for its machines.
    v4([168, 63, 129, 16], 32),
    v4([169, 254, 0, 0], 16),
    v4([172, 16, 0, 0], 12),
    v4([192, 0, 0, 0], 24),
    v4([192, 0, 2, 0], 24),
    v4([192, 88, 99, 0], 24),
    v4([192, 168, 0, 0], 16),
    v4([198, 18, 0, 0], 15),
    v4([198, 51, 100, 0], 24),
    v4([203, 0, 113, 0], 24),
    // Multicast, reserved and broadcast.
    v4([224, 0, 0, 0], 3),
];
const GLOBAL_V6: Ipv6Net = v6(0x2000, 0, 3);
/// Teredo and other protocols, documentation, and 6to4, which can lead to any IPv4 address.
const SPECIAL_V6: [Ipv6Net; 4] = [
    v6(0x2001, 0, 23),
    v6(0x2001, 0xdb8, 32),
    v6(0x2002, 0, 16),
    v6(0x3fff, 0, 20),
];
/// A gateway passes these on to the IPv4 address in their last four bytes (RFC 6052).
const NAT64: Ipv6Net = v6(0x64, 0xff9b, 96);

/// Why the bus does not send to a host.
pub const NOT_PUBLIC: &str = "the endpoint has no public address; to allow its network, start the bus with --push-allow, or set the stack's parameter PushAllow";
/// Why the bus does not send to an `http://` URL.
pub const NOT_HTTPS: &str = "the endpoint must use https://; http:// is only for the networks of --push-allow, or of the stack's parameter PushAllow";

/// The scheme, host and port of a URL, without a slash at the end. `…` for a text that is not a URL.
#[must_use]
pub fn origin_of(url: &str) -> String {
    Url::parse(url).map_or_else(|_| "…".to_owned(), |url| url.origin().ascii_serialization())
}

/// Whether two URLs have the same scheme, host and port.
#[must_use]
pub fn is_same_origin(one: &str, other: &str) -> bool {
    let origin = |url| Url::parse(url).map(|url| url.origin()).ok();
    origin(one) == origin(other)
}

/// A list of networks, such as those that the bus may send to besides the public internet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Networks(Vec<IpNet>);

/// An entry of a list of networks is neither a network nor an address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not a network such as 10.20.0.0/16, or an address such as 127.0.0.1")]
pub struct InvalidNetwork(String);

impl FromStr for Networks {
    type Err = InvalidNetwork;

    /// Reads networks and addresses, separated by commas.
    fn from_str(text: &str) -> Result<Self, InvalidNetwork> {
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let networks = entries.map(|entry| {
            let single = entry
                .parse::<IpAddr>()
                .map(|address| IpNet::from(address.to_canonical()));
            single
                .or_else(|_| entry.parse())
                .map_err(|_| InvalidNetwork(entry.to_owned()))
        });
        networks.collect::<Result<_, _>>().map(Self)
    }
}

impl Networks {
    /// Every address.
    #[must_use]
    pub fn all() -> Self {
        Self(vec![v4([0; 4], 0).into(), v6(0, 0, 0).into()])
    }

    /// The networks in CIDR notation.
    #[must_use]
    pub fn list(&self) -> Vec<String> {
        self.0.iter().map(IpNet::to_string).collect()
    }

    /// Whether the bus may connect to this address, with TLS or without.
    #[must_use]
    pub fn permit(&self, address: IpAddr, tls: bool) -> bool {
        self.contains(address) || (tls && is_public(address.to_canonical()))
    }

    /// Whether one of the networks has this address.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|network| network.contains(&address))
    }

    /// Reads the URL of an endpoint, and checks what can be known without a name server. Whoever
    /// connects must also check the addresses of a name, with [`permit`](Self::permit).
    ///
    /// # Errors
    ///
    /// Why the bus would not send there, and what to do.
    pub fn endpoint(&self, text: &str) -> Result<Url, &'static str> {
        const NO_URL: &str = "the endpoint must be a URL such as https://cms.example.org/hooks/storybus";
        let url = Url::parse(text).map_err(|_| NO_URL)?;
        // A `^` counts as one character: stored endpoints were measured before the parser escaped it.
        let escaped_len = url.as_str().len().saturating_sub(2 * text.matches('^').count());
        if text.len().max(escaped_len) > MAX_URL {
            return Err("the endpoint's URL must have at most 2,000 characters");
        }
        // The parser drops line breaks and tabs, so the stored text would not be what is called.
        if !matches!(url.scheme(), "https" | "http") || text.contains(|c: char| c.is_control() || c == ' ') {
            return Err(NO_URL);
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(
                "the endpoint's URL must have no user name or password; the signature proves the sender",
            );
        }
        let tls = url.scheme() == "https";
        let permitted = match url.host().ok_or(NO_URL)? {
            Host::Ipv4(address) => self.permit(address.into(), tls),
            Host::Ipv6(address) => self.permit(address.into(), tls),
            Host::Domain(name) if name.trim_end_matches('.').rsplit('.').next() == Some("localhost") => {
                self.permit(Ipv4Addr::LOCALHOST.into(), tls) || self.permit(Ipv6Addr::LOCALHOST.into(), tls)
            }
            Host::Domain(_) => tls || !self.0.is_empty(),
        };
        match (permitted, tls) {
            (true, _) => Ok(url),
            (false, true) => Err(NOT_PUBLIC),
            (false, false) => Err(NOT_HTTPS),
        }
    }
}

fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => !SPECIAL_V4.iter().any(|network| network.contains(&address)),
        IpAddr::V6(address) if NAT64.contains(&address) => {
            let [.., a, b, c, d] = address.octets();
            is_public([a, b, c, d].into())
        }
        IpAddr::V6(address) => {
            GLOBAL_V6.contains(&address) && !SPECIAL_V6.iter().any(|network| network.contains(&address))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn networks(text: &str) -> Networks {
        text.parse().unwrap()
    }

    #[test]
    fn only_public_addresses_are_permitted() {
        let closed = "0.0.0.0 0.1.2.3 10.0.0.1 100.100.100.200 127.0.0.1 127.255.255.254 168.63.129.16 \
            169.254.169.254 169.254.170.2 172.16.0.0 172.31.255.255 192.0.0.192 192.168.1.1 198.19.0.1 224.0.0.1 \
            255.255.255.255 :: ::1 ::ffff:127.0.0.1 ::ffff:169.254.169.254 ::10.0.0.1 64:ff9b::a9fe:a9fe \
            64:ff9b:1::1 2001::1 2002:7f00:1:: fc00::1 fd00:ec2::254 fe80::1 fec0::1 ff02::1";
        let open = "9.255.255.255 11.0.0.0 100.128.0.0 172.15.255.255 172.32.0.0 223.255.255.255 \
            ::ffff:11.0.0.1 64:ff9b::b00:1 2a00::1 2001:200::1";
        for (addresses, expected) in [(closed, false), (open, true)] {
            for address in addresses.split_whitespace() {
                let parsed = address.parse().unwrap();
                assert_eq!(Networks::default().permit(parsed, true), expected, "{address}");
                assert!(!Networks::default().permit(parsed, false), "{address}");
                assert!(Networks::all().permit(parsed, false), "{address}");
            }
        }
    }

    #[test]
    fn an_allowed_network_opens_nothing_else() {
        let allowed = networks("10.20.0.0/16, 127.0.0.1,");
        for (address, expected) in [
            ("10.20.9.9", true),
            ("::ffff:10.20.9.9", true),
            ("127.0.0.1", true),
            ("10.21.0.0", false),
            ("127.0.0.2", false),
            ("169.254.169.254", false),
        ] {
            for tls in [true, false] {
                assert_eq!(
                    allowed.permit(address.parse().unwrap(), tls),
                    expected,
                    "{address}"
                );
            }
        }
        assert!("10.0.0.0/33".parse::<Networks>().is_err() && "intranet".parse::<Networks>().is_err());
    }

    #[test]
    fn an_address_is_recognised_in_every_spelling() {
        for host in [
            "127.1",
            "2130706433",
            "0x7f.0.0.1",
            "0177.0.0.1",
            "127.0.0.1.",
            "%31%32%37.0.0.1",
            "１２７.0.0.1",
            "[::ffff:7f00:1]",
            "LOCALHOST",
            "localhost.",
            "cms.localhost",
        ] {
            let url = format!("https://{host}/hook");
            assert_eq!(Networks::default().endpoint(&url), Err(NOT_PUBLIC), "{host}");
            assert!(networks("127.0.0.1").endpoint(&url).is_ok(), "{host}");
        }
    }

    #[test]
    fn an_endpoint_is_a_plain_https_url() {
        let none = Networks::default();
        assert!(none.endpoint("https://cms.example:8443/hook?desk=1").is_ok());
        assert_eq!(none.endpoint("http://cms.example/hook"), Err(NOT_HTTPS));
        assert_eq!(
            networks("10.0.0.0/8").endpoint("http://11.0.0.1/"),
            Err(NOT_HTTPS)
        );
        let long = format!("https://cms.example/{}", "x".repeat(MAX_URL));
        for url in [
            "",
            "cms.example/hook",
            "file:///etc/passwd",
            "https://user:word@cms.example/",
            "https://cms.example/a\nb",
            &long,
        ] {
            assert!(Networks::all().endpoint(url).is_err(), "{url}");
        }
    }
}
