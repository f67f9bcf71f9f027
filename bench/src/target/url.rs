//! `SCHEME://HOST:PORT,HOST:PORT?KEY=VALUE&…`: where the nodes of a target are and what is wanted of it.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use std::str::FromStr;

use super::error::TargetError;

/// A target's URL, taken apart. Parameters are taken out one by one, so that what nobody asked for can be refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetUrl {
    text: String,
    scheme: String,
    /// Host and port of each node; one at least.
    nodes: Vec<(String, Option<u16>)>,
    parameters: Vec<(String, String)>,
}

impl TargetUrl {
    /// Which kind of target.
    pub fn scheme(&self) -> &str {
        &self.scheme
    }

    /// Looks up the host of a target that has one node; `port` stands in where the URL has none.
    ///
    /// # Errors
    /// [`TargetError::Connect`] when the name is not known, [`TargetError::Url`] when several nodes are listed.
    pub fn resolve(&self, port: u16) -> Result<SocketAddr, TargetError> {
        match self.resolve_all(port)?[..] {
            [address] => Ok(address),
            _ => {
                Err(self
                    .wrong(format!("{}:// takes one address: clusters of it are not measured", self.scheme)))
            }
        }
    }

    /// Looks up the hosts of all nodes.
    ///
    /// # Errors
    /// [`TargetError::Connect`] when a name is not known.
    pub fn resolve_all(&self, port: u16) -> Result<Vec<SocketAddr>, TargetError> {
        self.nodes.iter().map(|(host, own)| resolve(host, own.unwrap_or(port))).collect()
    }

    /// The hosts of all nodes, as they were written.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|(host, _)| host.as_str())
    }

    /// Adds parameters, behind those that are there, unless it says something about the first of them itself.
    pub fn add_parameters(&mut self, parameters: Vec<(&str, String)>) {
        let is_given = |key: &str| self.parameters.iter().any(|(name, _)| name == key);
        if parameters.first().is_none_or(|(key, _)| is_given(key)) {
            return;
        }
        for (key, value) in parameters {
            let separator = if self.text.contains('?') { '&' } else { '?' };
            self.text.push(separator);
            self.text
                .push_str(&form_urlencoded::Serializer::new(String::new()).append_pair(key, &value).finish());
            self.parameters.push((key.to_owned(), value));
        }
    }

    /// Takes the value of a parameter out, if it is given.
    ///
    /// # Errors
    /// [`TargetError::Url`] when the value is not a `T`.
    pub fn take<T: FromStr<Err: fmt::Display>>(&mut self, key: &str) -> Result<Option<T>, TargetError> {
        let Some(index) = self.parameters.iter().position(|(name, _)| name == key) else { return Ok(None) };
        let (_, value) = self.parameters.remove(index);
        match value.parse() {
            Ok(value) => Ok(Some(value)),
            Err(error) => Err(self.wrong(format!("{key}={value}: {error}"))),
        }
    }

    /// Takes out the settings of the run's topics: `encryption`, and Kafka's keys, which all contain a dot.
    pub fn take_topic_settings(&mut self) -> Vec<(String, String)> {
        let is_setting = |key: &str| key.contains('.') || key == "encryption";
        let (settings, rest) =
            std::mem::take(&mut self.parameters).into_iter().partition(|(key, _)| is_setting(key));
        self.parameters = rest;
        settings
    }

    /// Refuses a parameter that was not taken out. `known` names those there are.
    ///
    /// # Errors
    /// [`TargetError::Url`].
    pub fn finish(&self, known: &str) -> Result<(), TargetError> {
        match self.parameters.first() {
            None => Ok(()),
            Some((key, _)) => Err(self.wrong(format!("no parameter {key}; {}:// has {known}", self.scheme))),
        }
    }

    /// An error about this URL.
    pub fn wrong(&self, message: impl Into<String>) -> TargetError {
        TargetError::Url { url: self.text.clone(), message: message.into() }
    }
}

/// Looks a host up.
///
/// # Errors
/// [`TargetError::Connect`] when the name is not known.
pub(super) fn resolve(host: &str, port: u16) -> Result<SocketAddr, TargetError> {
    let unknown = |error| TargetError::Connect { address: format!("{host}:{port}"), error };
    let mut addresses = (host, port).to_socket_addrs().map_err(unknown)?;
    addresses.next().ok_or_else(|| unknown(std::io::ErrorKind::NotFound.into()))
}

impl FromStr for TargetUrl {
    type Err = TargetError;

    fn from_str(text: &str) -> Result<Self, TargetError> {
        let wrong = |message: &str| TargetError::Url { url: text.to_owned(), message: message.to_owned() };
        // An address alone is a Ringmain broker, as everywhere else.
        let (scheme, rest) = match text.split_once("://") {
            Some(parts) => parts,
            None => text.strip_prefix("null:").map_or(("ringmain", text), |rest| ("null", rest)),
        };
        let (authority, query) = rest.split_once('?').unwrap_or((rest, ""));
        let authority = authority.strip_suffix('/').unwrap_or(authority);
        let node = |text: &str| -> Result<(String, Option<u16>), TargetError> {
            let (host, port) = match text.rsplit_once(':') {
                // A colon within brackets is part of an IPv6 address.
                Some((host, port)) if !port.ends_with(']') => {
                    let port = port.parse().map_err(|_| wrong("the port is not a number from 0 to 65535"))?;
                    (host, Some(port))
                }
                _ => (text, None),
            };
            let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
            let usable = !host.contains(|letter: char| letter.is_whitespace() || "/@".contains(letter));
            if !usable || (host.is_empty() && scheme != "null") {
                return Err(wrong("expected SCHEME://HOST:PORT, such as ringmain://127.0.0.1:7092"));
            }
            Ok((host.to_owned(), port))
        };
        let nodes = authority.split(',').map(|text| node(text.trim())).collect::<Result<_, TargetError>>()?;
        let parameters: Vec<_> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        if parameters.iter().any(|(_, value)| value.is_empty()) {
            return Err(wrong("a parameter has the form KEY=VALUE"));
        }
        Ok(Self { text: text.to_owned(), scheme: scheme.to_owned(), nodes, parameters })
    }
}

impl fmt::Display for TargetUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> TargetUrl {
        text.parse().unwrap()
    }

    #[test]
    fn a_url_is_taken_apart() {
        let mut url = parse("kafka://127.0.0.1:9092?acks=1&flush.messages=1&idle=3");
        assert_eq!((url.scheme(), url.to_string().len()), ("kafka", 53));
        assert_eq!(url.resolve(1).unwrap().to_string(), "127.0.0.1:9092");
        assert_eq!(url.take("acks").unwrap(), Some(1));
        assert_eq!(url.take::<u8>("acks").unwrap(), None);
        assert_eq!(url.take_topic_settings(), [("flush.messages".to_owned(), "1".to_owned())]);
        let refused = url.finish("acks").unwrap_err().to_string();
        assert!(refused.contains("no parameter idle; kafka:// has acks"), "{refused}");
        assert!(url.take::<bool>("idle").is_err());
        assert!(url.finish("acks").is_ok());
    }

    #[test]
    fn added_values_may_contain_any_character() {
        let (mut url, path) = (parse("kafka://h:1?acks=1"), "a&b+c=%20 d".to_owned());
        url.add_parameters(vec![("password-file", path.clone())]);
        assert_eq!(parse(&url.to_string()).take("password-file").unwrap(), Some(path));
    }

    #[test]
    fn an_address_alone_is_a_ringmain_broker() {
        assert_eq!(parse("127.0.0.1:7").scheme(), "ringmain");
        assert_eq!(parse("127.0.0.1").resolve(7092).unwrap().to_string(), "127.0.0.1:7092");
        assert_eq!(parse("ringmain://[::1]:7/").resolve(1).unwrap().to_string(), "[::1]:7");
        assert_eq!(parse("ringmain://[::1]").resolve(1).unwrap().to_string(), "[::1]:1");
        assert_eq!((parse("null:").scheme(), parse("null://").scheme()), ("null", "null"));
    }

    #[test]
    fn parameters_are_added_where_the_url_does_not_say_otherwise() {
        let added = |text: &str| {
            let mut url = parse(text);
            url.add_parameters(vec![("ca", "a.pem".to_owned()), ("cert", "b.pem".to_owned())]);
            (url.to_string(), url.take::<String>("ca").unwrap())
        };
        let ca = |path: &str| Some(path.to_owned());
        assert_eq!(added("a:1"), ("a:1?ca=a.pem&cert=b.pem".to_owned(), ca("a.pem")));
        assert_eq!(added("a:1?acks=1"), ("a:1?acks=1&ca=a.pem&cert=b.pem".to_owned(), ca("a.pem")));
        assert_eq!(added("a:1?ca=c.pem"), ("a:1?ca=c.pem".to_owned(), ca("c.pem")));
    }

    #[test]
    fn a_cluster_is_a_list_of_its_nodes() {
        let mut url = parse("kafka://127.0.0.1:9092, 127.0.0.2,[::1]:7?acks=1");
        let addresses: Vec<String> = url.resolve_all(9).unwrap().iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["127.0.0.1:9092", "127.0.0.2:9", "[::1]:7"]);
        assert_eq!(url.take("acks").unwrap(), Some(1));
        let refused = url.resolve(9).unwrap_err().to_string();
        assert!(refused.contains("takes one address"), "{refused}");
        assert_eq!(parse("127.0.0.1:1,127.0.0.1:2").scheme(), "ringmain");
    }

    #[test]
    fn what_is_no_url_is_refused() {
        for text in
            ["", "kafka://", "a b", "ringmain://a:b", "ringmain://a:70000", "redis://a?acks", "a,", "a,,b"]
        {
            assert!(text.parse::<TargetUrl>().is_err(), "{text}");
        }
    }
}
