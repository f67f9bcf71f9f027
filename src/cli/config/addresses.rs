//! Parses the settings for a broker's listen and advertised addresses.

use std::net::{SocketAddr, ToSocketAddrs};

use ringmain_access::published::PublishedPort;

/// Parses a listen address: an IP address or name of this host, with a port.
pub(super) fn parse_address(text: &str) -> Result<SocketAddr, String> {
    check_address(text)?;
    let found = text.to_socket_addrs().map_err(|error| format!("the name is not found: {error}"))?;
    // `localhost` resolves to both families, and all clients try IPv4.
    found.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| "the name has no address".to_owned())
}

/// Parses a listen address, or `off` for none. Empty text also means none.
pub(super) fn parse_address_or_off(text: &str) -> Result<Option<SocketAddr>, String> {
    if matches!(text, "off" | "") { Ok(None) } else { parse_address(text).map(Some) }
}

/// Checks the syntax of an address. Names are resolved where they are used, which may be on another host.
pub(super) fn check_address(text: &str) -> Result<(), String> {
    let is_name = |(host, port): (&str, &str)| {
        !host.is_empty() && !host.contains(':') && parse_host(host).is_ok() && port.parse::<u16>().is_ok()
    };
    if text.parse::<SocketAddr>().is_ok() || text.rsplit_once(':').is_some_and(is_name) {
        Ok(())
    } else {
        Err("expected an address and a port, as in 127.0.0.1:7092".to_owned())
    }
}

/// Checks the syntax of an address that may also be `off` or empty.
pub(super) fn check_address_or_off(text: &str) -> Result<(), String> {
    match text {
        "off" | "" => Ok(()),
        _ => check_address(text).map_err(|problem| format!("{problem}, or off")),
    }
}

/// Parses a host name or address without a port.
fn parse_host(text: &str) -> Result<String, String> {
    let is_address = text.parse::<std::net::IpAddr>().is_ok();
    let is_name = !text.is_empty()
        && text.len() <= 253
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_'));
    if is_address || is_name {
        Ok(text.to_owned())
    } else {
        Err("expected a host's name or address, with a port if need be, as in broker-1.example.com:9092"
            .to_owned())
    }
}

/// Parses an advertised address: a host, and a port if it differs from the listening port. Returns `None` for empty text.
pub(super) fn parse_advertised(text: &str) -> Result<Option<(String, Option<u16>)>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let address = text.parse::<SocketAddr>().ok();
    let host = address.map(|address| address.ip()).or_else(|| text.trim_matches(['[', ']']).parse().ok());
    if host.is_some_and(|host| host.is_unspecified()) {
        return Err("clients cannot connect to that: expected the name or address at which they reach this node, as in \
                    broker-1.example.com:9092"
            .to_owned());
    }
    if let Some(address) = address.filter(|address| address.port() != 0) {
        return Ok(Some((address.ip().to_string(), Some(address.port()))));
    }
    let port = |port: &str| port.parse::<u16>().ok().filter(|&port| port != 0);
    let (host, port) = match text.split_once(':') {
        Some((host, port_text)) if port(port_text).is_some() => (host, port(port_text)),
        _ => (text, None),
    };
    parse_host(host).map(|host| Some((host, port)))
}

/// Parses `HOST`, `HOST:PORT` or `HOST:PORT+id`.
pub(super) fn parse_published(text: &str) -> Result<Option<(String, PublishedPort)>, String> {
    let base = text.strip_suffix("+id");
    match (parse_advertised(base.unwrap_or(text))?, base) {
        (Some((host, Some(port))), Some(_)) => Ok(Some((host, PublishedPort::PlusId(port)))),
        (_, Some(_)) => Err("+id follows a port, as in localhost:9091+id".to_owned()),
        (address, None) => {
            Ok(address
                .map(|(host, port)| (host, port.map_or(PublishedPort::Unchanged, PublishedPort::Fixed))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::keys::find;
    use super::*;

    #[test]
    fn listeners_go_by_address_or_by_name_or_are_none() {
        let local = |text| parse_address(text).map(|address| (address.ip().is_loopback(), address.port()));
        assert_eq!(local("localhost:7092"), Ok((true, 7092)));
        assert_eq!(local("[::1]:7092"), Ok((true, 7092)));
        assert!(
            ["localhost", ":7092", "::1:7092", "localhost:70920"]
                .into_iter()
                .all(|text| local(text).is_err())
        );
        for name in ["listen.kafka", "listen.http", "listen.rpc"] {
            let check = find(name).unwrap().check;
            assert_eq!((check(""), check("broker-1:9092")), (Ok(()), Ok(())), "{name}");
        }
        assert_eq!(parse_address_or_off(""), Ok(None));
    }

    #[test]
    fn advertised_address_is_a_host_with_an_optional_port() {
        let reported =
            |text: &str| parse_advertised(text).unwrap().map(|(host, port)| (host, port.unwrap_or(0)));
        assert_eq!(reported(""), None);
        for (text, host, port) in [
            ("broker-1", "broker-1", 0),
            ("broker-1:9092", "broker-1", 9092),
            ("::1", "::1", 0),
            ("[::1]:5", "::1", 5),
            ("10.0.0.1:5", "10.0.0.1", 5),
        ] {
            assert_eq!(reported(text), Some((host.to_owned(), port)), "{text}");
        }
        for text in [":5", "broker-1:", "broker-1:0", "broker 1", "broker-1:99999", "kafka://a"] {
            assert!(parse_advertised(text).is_err(), "{text}");
        }
        assert!(["127.0.0.1:0", "[::1]:0"].into_iter().all(|text| parse_advertised(text).is_err()));
        for text in ["0.0.0.0", "0.0.0.0:9092", "::", "[::]", "[::]:9092"] {
            assert!(parse_advertised(text).unwrap_err().contains("at which they reach this node"), "{text}");
        }
    }

    #[test]
    fn a_published_address_may_have_a_port_for_each_id() {
        let port = |text| parse_published(text).ok().flatten().map(|(_, port)| port);
        assert_eq!(port("localhost"), Some(PublishedPort::Unchanged));
        assert_eq!(port("localhost:19092"), Some(PublishedPort::Fixed(19092)));
        assert_eq!(port("[::1]:9091+id"), Some(PublishedPort::PlusId(9091)));
        assert!(
            ["localhost+id", "+id", "localhost:9091+1"].iter().all(|text| parse_published(text).is_err())
        );
    }
}
