//! How connections to a target are made: plain, or within TLS where its URL says whom to trust.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use ringmain_client::{ClientError, Tls};
use rustls::pki_types::ServerName;

use super::login::Login;
use super::url::resolve;
use super::{Control, TargetError, TargetUrl};
use crate::socket::Socket;

/// How long a broker may take for a request outside the measured load.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// What a URL may say of it, for messages.
pub(super) const PARAMETERS: &str = "ca=FILE|system for TLS, with cert=FILE and cert-key=FILE, and for a login user=NAME with password-file=FILE";

/// Makes the connections of one target.
#[derive(Clone, Debug, Default)]
pub(super) struct Dialler {
    tls: Option<Tls>,
    /// What the nodes behind addresses are called, as their certificates say. Others are called by their address.
    names: BTreeMap<IpAddr, String>,
    /// Who logs in on them once they are greeted, if anybody does.
    login: Option<Login>,
}

impl Dialler {
    /// Takes what is about it out of a URL.
    pub(super) fn new(url: &mut TargetUrl) -> Result<Self, TargetError> {
        let login = Login::take(url)?;
        let (ca, certificate) = (url.take::<String>("ca")?, url.take::<String>("cert")?);
        let key = url.take::<String>("cert-key")?.or_else(|| certificate.clone());
        let tls = match (ca.as_deref(), certificate.zip(key)) {
            (None, None) => return Ok(Self { login, ..Self::default() }),
            (None, Some(_)) => {
                return Err(url.wrong("a certificate is shown over TLS only, which takes ca=FILE"));
            }
            (Some("system"), client_certificate) => (Tls::trusting_host(), client_certificate),
            (Some(path), client_certificate) => (Tls::trusting_file(path), client_certificate),
        };
        let wrong = |error: ClientError| url.wrong(error.to_string());
        let tls = match tls {
            (tls, None) => tls,
            (tls, Some((certificate, key))) => {
                tls.and_then(|tls| tls.with_certificate_files(certificate, key))
            }
        };
        let mut dialler = Self { tls: Some(tls.map_err(wrong)?), names: BTreeMap::new(), login };
        for host in url.hosts() {
            dialler.name(host);
        }
        Ok(dialler)
    }

    /// Who logs in on its connections, if anybody does.
    pub(super) const fn login(&self) -> Option<&Login> {
        self.login.as_ref()
    }

    /// A node is called so.
    pub(super) fn name(&mut self, host: &str) {
        // Whoever cannot be found is not dialled either.
        if self.tls.is_some()
            && let Ok(address) = resolve(host, 0)
        {
            self.names.entry(address.ip()).or_insert_with(|| host.to_owned());
        }
    }

    /// Connects; every wait on this connection ends after 10 s.
    pub(super) fn connect(&self, address: SocketAddr) -> Result<Control, TargetError> {
        self.connect_within(address, TIMEOUT)
    }

    /// Connects with another timeout.
    pub(super) fn connect_within(
        &self,
        address: SocketAddr,
        timeout: Duration,
    ) -> Result<Control, TargetError> {
        let failed = |error| TargetError::Connect { address: address.to_string(), error };
        let stream = TcpStream::connect_timeout(&address, timeout).map_err(failed)?;
        let prepare = || {
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(timeout))?;
            stream.set_write_timeout(Some(timeout))
        };
        prepare().map_err(|error| TargetError::Io { during: "preparing a connection", error })?;
        let Some(tls) = &self.tls else { return Ok(Control::new(stream.into())) };
        let encrypted =
            self.name_of(address.ip()).and_then(|name| Socket::encrypt(stream, tls.rustls(), name));
        let socket = encrypted.map_err(|error| match tls.problem_of_handshake(&error) {
            Some(problem) => TargetError::Tls { address: address.to_string(), problem },
            None => failed(error),
        })?;
        Ok(Control::new(socket))
    }

    fn name_of(&self, address: IpAddr) -> io::Result<ServerName<'static>> {
        match self.names.get(&address) {
            Some(name) => ServerName::try_from(name.clone()).map_err(io::Error::other),
            None => Ok(ServerName::from(address)),
        }
    }
}
