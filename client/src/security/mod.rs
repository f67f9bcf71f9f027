//! The security settings of a client's connections: TLS and authentication.

mod login;
mod pem;
mod problem;
mod provider;
mod trust;

use core::fmt;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::impersonation::ImpersonateRequest;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::sync::watch;

use crate::error::ClientError;

pub use self::login::Login;
pub(crate) use self::login::{Logins, Opening};
pub use self::pem::{KeyStoreFormat, private_key_of};
pub use self::problem::{TlsProblem, is_ca_as_end_entity, is_version_1};
pub use self::provider::crypto_provider;
use self::trust::Trust;

/// The security settings for [`Client::connect_with`](crate::Client::connect_with). The default is no encryption and no authentication.
#[derive(Clone, Debug, Default)]
pub struct Security {
    tls: Option<Tls>,
    login: Option<Login>,
    impersonation: Option<ImpersonationAuth>,
}

/// The caller that a node's gateway impersonates.
#[derive(Clone, Debug)]
pub(crate) struct ImpersonationAuth {
    pub(crate) request: ImpersonateRequest,
    /// Set to true when the node refuses or ceases to serve the caller.
    pub(crate) turned_away: watch::Sender<bool>,
}

/// Settings for TLS 1.2 or 1.3. A broker's certificate must come from a trusted authority and match the name or address that is dialled.
/// Clones share the loaded data; a renewed file affects only values that are loaded afterwards.
#[derive(Clone)]
pub struct Tls {
    /// `None` if `config` has its own rules.
    trusted: Option<Arc<Trust>>,
    has_certificate: bool,
    config: Arc<rustls::ClientConfig>,
}

impl Security {
    /// Sets the credentials with which connections authenticate.
    #[must_use]
    pub fn with_login(self, login: Login) -> Self {
        Self { login: Some(login), ..self }
    }

    /// For a node's gateway: makes connections act on behalf of a caller. `turned_away` is set to true when the node refuses or ceases to
    /// serve that caller. May change with any release.
    #[doc(hidden)]
    #[must_use]
    pub fn speaking_for(self, request: ImpersonateRequest, turned_away: watch::Sender<bool>) -> Self {
        Self { impersonation: Some(ImpersonationAuth { request, turned_away }), ..self }
    }

    /// Returns the caller that the connections impersonate, if any.
    pub(crate) const fn impersonation(&self) -> Option<&ImpersonationAuth> {
        self.impersonation.as_ref()
    }

    /// Returns the credentials of the connections, if any.
    pub(crate) const fn login(&self) -> Option<&Login> {
        self.login.as_ref()
    }

    /// Returns the TLS settings, if any.
    pub(crate) const fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }
}

impl From<Tls> for Security {
    fn from(tls: Tls) -> Self {
        Self { tls: Some(tls), ..Self::default() }
    }
}

impl From<Login> for Security {
    fn from(login: Login) -> Self {
        Self { login: Some(login), ..Self::default() }
    }
}

impl Tls {
    /// Trusts only the authorities whose certificates are in a PEM file.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidConfig`] if the file cannot be read or has no certificates.
    pub fn trusting_file(path: impl AsRef<Path>) -> Result<Self, ClientError> {
        let (name, bytes) = read(path.as_ref())?;
        Self::with_roots(pem::certificates(&name, &bytes)?, &name)
    }

    /// Trusts only the authorities whose certificates are in the given PEM data.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidConfig`] if the data has no certificates.
    pub fn trusting_pem(certificates: &[u8]) -> Result<Self, ClientError> {
        let name = "what is to be trusted";
        Self::with_roots(pem::certificates(name, certificates)?, name)
    }

    /// Trusts the authorities that this host trusts, as browsers do. The variables `SSL_CERT_FILE` and `SSL_CERT_DIR` override them.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidConfig`] if there are none.
    pub fn trusting_host() -> Result<Self, ClientError> {
        let found = rustls_native_certs::load_native_certs();
        if let (true, Some(error)) = (found.certs.is_empty(), found.errors.first()) {
            return Err(invalid(format!("the authorities that this host trusts cannot be read: {error}")));
        }
        Self::with_roots(found.certs, "the store of this host")
    }

    /// Adds a client certificate, for brokers that require one. Both files are PEM. The first has the client's own certificate, followed by
    /// the chain to its authority.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidConfig`] if a file cannot be read or the key does not match the certificate.
    pub fn with_certificate_files(
        self,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Self, ClientError> {
        let ((name, certificate), (key_name, key)) = (read(certificate.as_ref())?, read(key.as_ref())?);
        self.with_client_certificate(
            pem::certificates(&name, &certificate)?,
            pem::key(&key_name, &key)?,
            &name,
            &key_name,
        )
    }

    /// Adds a client certificate and its key from PEM data.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidConfig`] if either is missing or the key does not match the certificate.
    pub fn with_certificate_pem(self, certificate: &[u8], key: &[u8]) -> Result<Self, ClientError> {
        let (name, key_name) = ("the client's certificate", "its key");
        self.with_client_certificate(
            pem::certificates(name, certificate)?,
            pem::key(key_name, key)?,
            name,
            key_name,
        )
    }

    /// Wraps a rustls configuration, for other crates of this workspace that have their own trust rules. May change with any release of
    /// rustls.
    #[doc(hidden)]
    pub fn from_rustls(config: Arc<rustls::ClientConfig>) -> Self {
        let has_certificate = config.client_auth_cert_resolver.has_certs();
        Self { trusted: None, has_certificate, config }
    }

    /// Returns the rustls configuration, for the load generator's own connections. May change with any release of rustls.
    #[doc(hidden)]
    pub const fn rustls(&self) -> &Arc<rustls::ClientConfig> {
        &self.config
    }

    /// Returns the TLS problem behind a connection error, if it has one.
    #[doc(hidden)]
    pub fn problem(&self, error: &io::Error) -> Option<TlsProblem> {
        TlsProblem::of(error, self.has_certificate)
    }

    /// Returns the TLS problem behind a handshake error. A port without TLS and a stopping broker both just close the connection.
    #[doc(hidden)]
    pub fn problem_of_handshake(&self, error: &io::Error) -> Option<TlsProblem> {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
        match error.kind() {
            BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof => Some(TlsProblem::HungUp),
            _ => self.problem(error),
        }
    }

    fn with_roots(certificates: Vec<CertificateDer<'static>>, name: &str) -> Result<Self, ClientError> {
        let trusted = Trust::new(certificates).map(Arc::new);
        let trusted = trusted.ok_or_else(|| {
            invalid(format!("{name} has no certificate of an authority that can be trusted"))
        })?;
        let config = builder(Arc::clone(&trusted)).with_no_client_auth();
        Ok(Self { trusted: Some(trusted), has_certificate: false, config: Arc::new(config) })
    }

    fn with_client_certificate(
        self,
        certificates: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        name: &str,
        key_name: &str,
    ) -> Result<Self, ClientError> {
        let trusted =
            self.trusted.clone().ok_or_else(|| invalid("this configuration is final".to_owned()))?;
        let config = builder(trusted).with_client_auth_cert(certificates, key).map_err(|error| {
            invalid(match error {
                rustls::Error::InconsistentKeys(_) => {
                    format!("{key_name} is not the key of the first certificate in {name}")
                }
                error if is_version_1(&error) => format!(
                    "the certificate in {name} has X.509 version 1; have it issued again with an extension: openssl x509 -req … \
                     -extfile <(echo extendedKeyUsage=clientAuth)"
                ),
                other => format!("{key_name} cannot be used with {name}: {other}"),
            })
        })?;
        Ok(Self { has_certificate: true, config: Arc::new(config), ..self })
    }
}

impl fmt::Debug for Tls {
    /// Omits the key.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { trusted, has_certificate, .. } = self;
        let mut out = out.debug_struct("Tls");
        out.field("trusted", &trusted.as_ref().map_or(0, |trust| trust.certificates.len()))
            .field("has_certificate", has_certificate)
            .finish_non_exhaustive()
    }
}

fn builder(
    trusted: Arc<Trust>,
) -> rustls::ConfigBuilder<rustls::ClientConfig, rustls::client::WantsClientCert> {
    rustls::ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .expect("ring has ciphers for both versions")
        .dangerous()
        .with_custom_certificate_verifier(trusted)
}

/// Returns a file's name, for messages, and its contents.
fn read(path: &Path) -> Result<(String, Vec<u8>), ClientError> {
    let name = path.display().to_string();
    match fs::read(path) {
        Ok(bytes) => Ok((name, bytes)),
        Err(error) => Err(invalid(format!("cannot read {name}: {error}"))),
    }
}

fn invalid(message: String) -> ClientError {
    ClientError::refused(ErrorCode::InvalidConfig, message)
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
