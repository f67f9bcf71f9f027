//! The server that a URL names.

use core::fmt;
use core::net::IpAddr;

use hyper::Uri;
use rustls::pki_types::ServerName;

/// The scheme, host and port of a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub(crate) is_tls: bool,
    /// In lower case, without brackets, and a valid name for TLS.
    host: String,
    port: u16,
}

impl Origin {
    /// Returns the origin of an `http` or `https` URL with a valid host and port.
    pub fn of(uri: &Uri) -> Option<Self> {
        let (is_tls, default_port) = match uri.scheme_str()? {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let host = uri.host()?;
        let port = if uri.authority()?.as_str().ends_with(host) {
            uri.port_u16().unwrap_or(default_port)
        } else {
            uri.port_u16()?
        };
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        ServerName::try_from(host.as_str()).is_ok().then_some(Self { is_tls, host, port })
    }

    /// Returns whether the server is on this host.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }
}

/// Formats the host and the port as in a URL.
impl fmt::Display for Origin {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(out, "[{host}]:{port}") } else { write!(out, "{host}:{port}") }
    }
}
