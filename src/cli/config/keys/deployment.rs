//! The settings with which nodes in containers start unattended from one configuration.

use ringmain_access::permissions::{ANONYMOUS, ANY};
use ringmain_access::published::PublishedPort;
use ringmain_access::users::is_name;
use ringmain_commands::number::parse_node;
use ringmain_wire::ids::NodeId;

use super::Key;
use crate::cli::config::addresses::parse_advertised;

/// The value of `node.id` that takes the id from the host name.
const FROM_HOST_NAME: &str = "hostname";

pub(in crate::cli) const NODE_ID: Key = Key {
    name: "node.id",
    flag: "--node-id",
    unit: "number",
    default: "1",
    what: "id of this node, or hostname to derive it; if unset, the id stored in the data directory or assigned by --join",
    check: |text| if text == FROM_HOST_NAME { Ok(()) } else { parse_node(text).map(drop) },
};

pub(in crate::cli) const ADVERTISE_TLS: Key = Key {
    name: "listen.advertise_tls",
    flag: "--advertise-tls",
    unit: "host or host:port",
    default: "",
    what: "the address advertised to Kafka clients with TLS, if it differs from listen.advertise",
    check: |text| parse_advertised(text).map(drop),
};

pub(in crate::cli) const ADVERTISE_PUBLISHED: Key = Key {
    name: "listen.advertise_published",
    flag: "--advertise-published",
    unit: "host, host:port or host:port+id",
    default: "",
    what: "the address advertised to Kafka clients that come through a container's published port",
    check: |text| parse_published(text).map(drop),
};

pub(in crate::cli) const SUPER_USER: Key = Key {
    name: "listen.super_user",
    flag: "--super-user",
    unit: "name",
    default: "",
    what: "a super user that is created if the cluster has no user",
    check: |text| match text.is_empty() || is_name(text) && ![ANY, ANONYMOUS].contains(&text) {
        true => Ok(()),
        false => Err("that name is reserved, is too long or has control characters".to_owned()),
    },
};

pub(in crate::cli) const SUPER_USER_PASSWORD_FILE: Key = Key {
    name: "listen.super_user_password_file",
    flag: "--super-user-password-file",
    unit: "path",
    default: "",
    what: "file whose first line is the initial password of that user",
    check: |_| Ok(()),
};

/// Parses `node.id`.
pub(in crate::cli) fn parse_node_id(text: &str) -> Result<NodeId, String> {
    if text == FROM_HOST_NAME {
        node_of_host(&rustix::system::uname().nodename().to_string_lossy())
    } else {
        parse_node(text)
    }
}

/// Returns the number at the end of the first label of a host name.
fn node_of_host(host: &str) -> Result<NodeId, String> {
    let label = host.split('.').next().unwrap_or_default();
    match label.rsplit(|character: char| !character.is_ascii_digit()).next().unwrap_or_default() {
        "" => Err(format!("the host name {host:?} does not end in a number, as broker-2 does")),
        digits => parse_node(digits),
    }
}

/// Parses `HOST`, `HOST:PORT` or `HOST:PORT+id`.
pub(in crate::cli) fn parse_published(text: &str) -> Result<Option<(String, PublishedPort)>, String> {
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
    use super::*;

    #[test]
    fn the_id_is_the_number_that_ends_the_first_label() {
        let hosts =
            ["ringmain-0", "eu1-broker-12.dc3.example.com", "broker07", "broker.dc3", "1a", "b-99999999999"];
        let ids = hosts.map(|host| node_of_host(host).ok().map(NodeId::get));
        assert_eq!(ids, [Some(0), Some(12), Some(7), None, None, None]);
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
