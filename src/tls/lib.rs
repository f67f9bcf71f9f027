//! Loads and validates the TLS certificate and key files, and reloads them when they change.
//!
//! This module only builds configurations. The shards and the HTTP server use them and own the connections.

mod authorities;
pub mod certificate;
mod files;
#[cfg(test)]
mod foreign_tests;
mod identity;
mod in_use;
pub mod issue;
mod renewal;
mod revocation;
mod sparse_key;
mod status;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod verify;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use ringmain_client::crypto_provider as provider;
use ringmain_wire::ids::{NodeId, TimestampMs};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::Ticketer;
use rustls::server::{NoServerSessionStorage, ProducesTickets};
use rustls::{ClientConfig, ServerConfig};

use self::authorities::Authorities;
pub use self::certificate::node_of;
use self::certificate::{Certificate, UnixSeconds, uri_of_node};
use self::files::Found;
pub use self::files::TlsError;
use self::identity::{Identity, IdentityFiles};
use self::in_use::{CurrentCertificates, Loaded};
use self::renewal::RenewalState;
use self::revocation::RevocationList;
pub use self::revocation::Revocations;
pub use self::status::CertificateStatus;
use self::verify::{PeerKind, Verifier};

/// The TLS files, and whether plaintext connections are allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// The node's certificate chain, as PEM, or as PKCS12 with the key.
    pub certificate: PathBuf,
    /// The private key, or `None` if it is in the certificate file.
    pub key: Option<PathBuf>,
    /// The password of the key.
    pub password: Option<PathBuf>,
    /// The CAs that must have signed client certificates. If unset, clients need no certificate.
    pub client_authorities: Option<PathBuf>,
    /// The CAs that must have signed the certificates of other nodes. If unset, nodes communicate without TLS.
    pub node_authorities: Option<PathBuf>,
    /// Revocation lists of the client and node CAs.
    pub revocation_lists: Option<PathBuf>,
    /// Whether TLS is required, except for Kafka clients on a separate port.
    pub is_required: bool,
}

impl TlsSettings {
    /// Creates settings for optional TLS, with the certificate and key in one file.
    #[must_use]
    pub const fn new(certificate: PathBuf) -> Self {
        Self {
            certificate,
            key: None,
            password: None,
            client_authorities: None,
            node_authorities: None,
            revocation_lists: None,
            is_required: false,
        }
    }
}

/// The TLS configurations for all connections of a node. They last as long as the node runs; the certificates they refer to are renewed in
/// place.
#[derive(Debug)]
pub struct Tls {
    settings: TlsSettings,
    node: NodeId,
    provider: Arc<CryptoProvider>,
    in_use: Arc<CurrentCertificates>,
    clients: Arc<ServerConfig>,
    /// Like `clients`, but a client without a certificate may log in instead.
    clients_or_logins: Arc<ServerConfig>,
    http: Arc<ServerConfig>,
    nodes: Option<NodeTls>,
    itself: Arc<ClientConfig>,
    watch: Mutex<RenewalState>,
    status: CertificateStatus,
}

/// The TLS configurations between nodes. Both ends present a node certificate; [`node_of`] returns its node.
#[derive(Clone, Debug)]
pub struct NodeTls {
    /// For inbound connections.
    pub server: Arc<ServerConfig>,
    /// For outbound connections. Host names are not verified, so any name works.
    pub client: Arc<ClientConfig>,
}

impl Tls {
    /// Loads the files.
    ///
    /// # Errors
    /// Returns an error that names the file, the problem and the remedy.
    pub fn load(settings: &TlsSettings, node: NodeId, now: TimestampMs) -> Result<Self, TlsError> {
        let provider = provider();
        let files = Files::read(settings)?;
        let now = UnixSeconds::from(now);
        let loaded = files.load(&provider, node, now)?;
        files.warn_if_world_readable();
        let status = CertificateStatus::default();
        status.report(&loaded.identity.details, now, false);
        let in_use = Arc::new(CurrentCertificates::new(loaded));
        let evaluator = |peer_kind| {
            let algorithms = provider.signature_verification_algorithms;
            Arc::new(Verifier { peer_kind, in_use: Arc::clone(&in_use), algorithms })
        };
        // A resumed session skips the client certificate, which may no longer be valid. So sessions resume only if clients need no
        // certificate.
        let tickets = match settings.client_authorities {
            Some(_) => None,
            None => Some(Ticketer::new().expect("the provider has random numbers")),
        };
        let server = |peer_kind: Option<PeerKind>, tickets: Option<&Arc<dyn ProducesTickets>>| {
            let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .expect("the provider has both versions");
            let config = match peer_kind {
                Some(peer_kind) => config.with_client_cert_verifier(evaluator(peer_kind)),
                None => config.with_no_client_auth(),
            };
            let mut config = config.with_cert_resolver(Arc::clone(&in_use) as _);
            config.session_storage = Arc::new(NoServerSessionStorage {});
            match tickets {
                Some(tickets) => config.ticketer = Arc::clone(tickets),
                None => config.send_tls13_tickets = 0,
            }
            config
        };
        let client = |peer_kind| {
            let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .expect("the provider has both versions");
            let config = config.dangerous().with_custom_certificate_verifier(evaluator(peer_kind));
            let mut config = config.with_client_cert_resolver(Arc::clone(&in_use) as _);
            config.resumption = rustls::client::Resumption::disabled();
            Arc::new(config)
        };
        let requested =
            |is_demanded| settings.client_authorities.as_ref().map(|_| PeerKind::Client { is_demanded });
        let mut http = server(requested(false), tickets.as_ref());
        http.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self {
            settings: settings.clone(),
            node,
            clients: Arc::new(server(requested(true), tickets.as_ref())),
            clients_or_logins: Arc::new(server(requested(false), tickets.as_ref())),
            http: Arc::new(http),
            nodes: settings.node_authorities.as_ref().map(|_| NodeTls {
                server: Arc::new(server(Some(PeerKind::Node), None)),
                client: client(PeerKind::Node),
            }),
            itself: client(PeerKind::ThisNode),
            watch: Mutex::new(RenewalState::new(&files)),
            provider: Arc::clone(&provider),
            in_use: Arc::clone(&in_use),
            status,
        })
    }

    /// Returns the configuration for the Kafka and native listeners.
    #[must_use]
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.clients)
    }

    /// Returns the configuration for the client listeners if a client without a certificate may log in instead. The shards enforce that
    /// login.
    pub fn server_with_logins(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.clients_or_logins)
    }

    /// Returns the configuration for HTTP. The HTTP server checks for a required client certificate itself, because probes have none.
    pub fn http(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.http)
    }

    /// Returns the configurations between nodes, or `None` if no node CA is set.
    #[must_use]
    pub const fn nodes(&self) -> Option<&NodeTls> {
        self.nodes.as_ref()
    }

    /// Returns the configuration for connections to this node's own listeners, regardless of their addresses and the names in the
    /// certificate.
    #[must_use]
    pub fn itself(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.itself)
    }

    /// Returns whether TLS is required, except for Kafka clients on a separate port.
    #[must_use]
    pub const fn is_required(&self) -> bool {
        self.settings.is_required
    }

    /// Whether clients need a certificate.
    pub const fn requires_client_certificate(&self) -> bool {
        self.settings.client_authorities.is_some()
    }

    /// Returns the revocation lists, or `None` if no file is set.
    #[must_use]
    pub fn revocations(&self) -> Option<Revocations> {
        self.settings.revocation_lists.as_ref().map(|_| Revocations(Arc::clone(&self.in_use)))
    }

    /// Returns the certificate's status, for reporting.
    pub fn status(&self) -> CertificateStatus {
        self.status.clone()
    }
}

/// The contents of the configured files, read together.
#[derive(Debug)]
struct Files {
    certificate: Found,
    key: Option<Found>,
    password: Option<Found>,
    client_authorities: Option<Found>,
    node_authorities: Option<Found>,
    revocation_lists: Option<Found>,
}

impl Files {
    fn read(settings: &TlsSettings) -> Result<Self, TlsError> {
        let read = |path: &Option<PathBuf>| path.as_deref().map(Found::read).transpose();
        Ok(Self {
            certificate: Found::read(&settings.certificate)?,
            key: read(&settings.key)?,
            password: read(&settings.password)?,
            client_authorities: read(&settings.client_authorities)?,
            node_authorities: read(&settings.node_authorities)?,
            revocation_lists: read(&settings.revocation_lists)?,
        })
    }

    fn all(&self) -> impl Iterator<Item = &Found> {
        let Self { certificate, key, password, client_authorities, node_authorities, revocation_lists } =
            self;
        std::iter::once(certificate).chain(
            [key, password, client_authorities, node_authorities, revocation_lists].into_iter().flatten(),
        )
    }

    /// Parses the files. Fails unless all of them are usable.
    fn load(
        &self,
        provider: &Arc<CryptoProvider>,
        node: NodeId,
        now: UnixSeconds,
    ) -> Result<Loaded, TlsError> {
        let Self { certificate, key, password, client_authorities, node_authorities, revocation_lists } =
            self;
        let files = IdentityFiles { certificate, key: key.as_ref(), password: password.as_ref() };
        let identity = Identity::of(files, provider, now)?;
        let verifier = |file: &Option<Found>| {
            let load = |file| Authorities::load(file, password.as_ref(), now);
            file.as_ref().map(load).transpose()
        };
        let (clients, nodes) = (verifier(client_authorities)?, verifier(node_authorities)?);
        if nodes.is_some() {
            check_node(certificate, &identity.details, node)?;
        }
        let authorities = clients.iter().chain(&nodes).flat_map(|trusted| &trusted.certificates);
        let revocation_lists = match revocation_lists {
            Some(file) => RevocationList::load_all(file, authorities.cloned().collect())?,
            None => Vec::new(),
        };
        Ok(Loaded { identity, previous: None, clients, nodes, revocation_lists, generation: 0 })
    }

    fn warn_if_world_readable(&self) {
        // If the key is in the certificate file, that file is secret too.
        let secret =
            self.key.iter().chain(&self.password).chain(self.key.is_none().then_some(&self.certificate));
        for file in secret.filter(|file| file.is_world_readable) {
            let path = file.path.display();
            tracing::warn!("{path}: every user of this host may read that secret; chmod o-r {path}");
        }
    }
}

/// Returns the node that the certificate was issued for, if nodes authenticate with certificates. Problems with the files are reported by
/// [`Tls::load`].
pub fn certified_node(settings: &TlsSettings, now: TimestampMs) -> Option<NodeId> {
    let Files { certificate, key, password, node_authorities, .. } = Files::read(settings).ok()?;
    let files = IdentityFiles { certificate: &certificate, key: key.as_ref(), password: password.as_ref() };
    node_authorities.and(Identity::of(files, &provider(), UnixSeconds::from(now)).ok()?.details.node)
}

/// Checks that other nodes would accept the certificate as this node's.
fn check_node(file: &Found, details: &Certificate, node: NodeId) -> Result<(), TlsError> {
    let remedy = || {
        format!(
            "make one with `ringmain generate certificates --node {node}`, or have the address {} (URI) put into it",
            uri_of_node(node)
        )
    };
    match details.node {
        None => Err(file.error("the certificate does not identify a node", remedy())),
        Some(other) if other != node => Err(file.error(
            format_args!("the certificate is that of node {other}, and this is node {node}"),
            format!("start that node with --node-id {other}, or {}", remedy()),
        )),
        Some(_) if !details.allows_client_auth => {
            let problem = "nodes also connect to others: its extended key usage lacks clientAuth";
            Err(file.error(problem, remedy()))
        }
        Some(_) => Ok(()),
    }
}
