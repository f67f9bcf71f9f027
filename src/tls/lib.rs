//! TLS as settings ask for it: files of certificates and keys, read, checked and read again when they change.
//!
//! It makes configurations and holds no connections: the shards and HTTP do, and take what stands in these.

mod authorities;
pub mod certificate;
mod files;
mod identity;
mod in_use;
pub mod issue;
mod pem;
mod renewal;
mod sparse_key;
mod standing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod verify;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use ringmain_wire::ids::{NodeId, TimestampMs};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::Ticketer;
use rustls::server::{NoServerSessionStorage, ProducesTickets};
use rustls::{ClientConfig, ServerConfig};

use self::authorities::authorities_of;
pub use self::certificate::node_of;
use self::certificate::{Certificate, Moment, uri_of_node};
use self::files::Found;
pub use self::files::TlsError;
use self::identity::{Identity, IdentityFiles};
use self::in_use::{InUse, Loaded};
use self::renewal::Watch;
pub use self::standing::Standing;
use self::verify::{Judge, Whom};

/// The files for TLS, and whether connections may do without.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsSettings {
    /// The node's certificate and those that vouch for it, as PEM, or PKCS12 with the key.
    pub certificate: PathBuf,
    /// Its key; none where that stands in the same file.
    pub key: Option<PathBuf>,
    /// The password of the key.
    pub password: Option<PathBuf>,
    /// Authorities of which clients need a certificate; any client is served without.
    pub client_authorities: Option<PathBuf>,
    /// Authorities of which other nodes need a certificate; nodes speak without TLS otherwise.
    pub node_authorities: Option<PathBuf>,
    /// Whether nobody is served without TLS, but for Kafka clients at a port of their own.
    pub is_required: bool,
}

impl TlsSettings {
    /// TLS for all who want it, with a certificate and key that stand in one file.
    #[must_use]
    pub const fn new(certificate: PathBuf) -> Self {
        Self {
            certificate,
            key: None,
            password: None,
            client_authorities: None,
            node_authorities: None,
            is_required: false,
        }
    }
}

/// What does the cryptography.
#[expect(
    deprecated,
    reason = "ring has no keys against quantum computers, and takes half as long to build as what has"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Configurations for all connections of a node. They stay the same for as long as it runs, and what they refer to is renewed in place.
#[derive(Debug)]
pub struct Tls {
    settings: TlsSettings,
    node: NodeId,
    provider: Arc<CryptoProvider>,
    in_use: Arc<InUse>,
    clients: Arc<ServerConfig>,
    /// The same where clients without a certificate may log in instead.
    clients_or_logins: Arc<ServerConfig>,
    http: Arc<ServerConfig>,
    nodes: Option<NodeTls>,
    itself: Arc<ClientConfig>,
    watch: Mutex<Watch>,
    standing: Standing,
}

/// How nodes speak with each other. Both ends show a certificate that is made out for a node; [`node_of`] says for which.
#[derive(Clone, Debug)]
pub struct NodeTls {
    /// For those who connect here.
    pub server: Arc<ServerConfig>,
    /// For connections to others. Names of hosts are not checked, so that any will do.
    pub client: Arc<ClientConfig>,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// What is wrong with which of them, and what to do.
    pub fn load(settings: &TlsSettings, node: NodeId, now: TimestampMs) -> Result<Self, TlsError> {
        let provider = provider();
        let files = Files::read(settings)?;
        let now = Moment::from(now);
        let loaded = files.load(&provider, node, now)?;
        files.warn_of_open_ones();
        let standing = Standing::default();
        standing.tell(loaded.identity.about.valid_until.days_from(now), false);
        let in_use = Arc::new(InUse::new(loaded));
        let judge = |whom| {
            let algorithms = provider.signature_verification_algorithms;
            Arc::new(Judge { whom, in_use: Arc::clone(&in_use), algorithms })
        };
        // Whoever comes back is not asked for his certificate again, which may count no longer: so only those come back who need none.
        let tickets = match settings.client_authorities {
            Some(_) => None,
            None => Some(Ticketer::new().expect("the provider has random numbers")),
        };
        let server = |whom: Option<Whom>, tickets: Option<&Arc<dyn ProducesTickets>>| {
            let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .expect("the provider has both versions");
            let config = match whom {
                Some(whom) => config.with_client_cert_verifier(judge(whom)),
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
        let client = |whom| {
            let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .expect("the provider has both versions");
            let config = config.dangerous().with_custom_certificate_verifier(judge(whom));
            let mut config = config.with_client_cert_resolver(Arc::clone(&in_use) as _);
            config.resumption = rustls::client::Resumption::disabled();
            Arc::new(config)
        };
        let asked = |is_demanded| settings.client_authorities.as_ref().map(|_| Whom::Client { is_demanded });
        let mut http = server(asked(false), tickets.as_ref());
        http.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self {
            settings: settings.clone(),
            node,
            clients: Arc::new(server(asked(true), tickets.as_ref())),
            clients_or_logins: Arc::new(server(asked(false), tickets.as_ref())),
            http: Arc::new(http),
            nodes: settings.node_authorities.as_ref().map(|_| NodeTls {
                server: Arc::new(server(Some(Whom::Node), None)),
                client: client(Whom::Node),
            }),
            itself: client(Whom::Itself),
            watch: Mutex::new(Watch::new(&files)),
            provider: Arc::clone(&provider),
            in_use: Arc::clone(&in_use),
            standing,
        })
    }

    /// For the listeners of Kafka and native clients.
    #[must_use]
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.clients)
    }

    /// For the same listeners where clients without a certificate may log in instead, which the shards look after.
    pub fn server_with_logins(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.clients_or_logins)
    }

    /// For HTTP, which looks itself whether a client has shown a certificate where one is needed: probes have none.
    pub fn http(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.http)
    }

    /// For other nodes; none where nobody vouches for those.
    #[must_use]
    pub const fn nodes(&self) -> Option<&NodeTls> {
        self.nodes.as_ref()
    }

    /// For connections of this node to its own listeners, wherever they are and whatever its certificate is made out for.
    #[must_use]
    pub fn itself(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.itself)
    }

    /// Whether nobody is served without TLS, but for Kafka clients at a port of their own.
    #[must_use]
    pub const fn is_required(&self) -> bool {
        self.settings.is_required
    }

    /// Whether clients need a certificate.
    pub const fn asks_clients(&self) -> bool {
        self.settings.client_authorities.is_some()
    }

    /// How the certificate stands, for those who tell of it.
    pub fn standing(&self) -> Standing {
        self.standing.clone()
    }
}

/// The files that settings name, as they were read together.
#[derive(Debug)]
struct Files {
    certificate: Found,
    key: Option<Found>,
    password: Option<Found>,
    client_authorities: Option<Found>,
    node_authorities: Option<Found>,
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
        })
    }

    fn all(&self) -> impl Iterator<Item = &Found> {
        let Self { certificate, key, password, client_authorities, node_authorities } = self;
        std::iter::once(certificate)
            .chain([key, password, client_authorities, node_authorities].into_iter().flatten())
    }

    /// What they hold, if all of it can be used.
    fn load(&self, provider: &Arc<CryptoProvider>, node: NodeId, now: Moment) -> Result<Loaded, TlsError> {
        let Self { certificate, key, password, client_authorities, node_authorities } = self;
        let files = IdentityFiles { certificate, key: key.as_ref(), password: password.as_ref() };
        let identity = Identity::of(files, provider, now)?;
        let verifier = |file: &Option<Found>| {
            let Some(file) = file else { return Ok(None) };
            let roots = authorities_of(file, now)?;
            let builder =
                rustls::server::WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider));
            let built =
                builder.build().map_err(|error| file.error(error, "name the authorities that are needed"));
            built.map(Some)
        };
        let (clients, nodes) = (verifier(client_authorities)?, verifier(node_authorities)?);
        if nodes.is_some() {
            check_node(certificate, &identity.about, node)?;
        }
        Ok(Loaded { identity, former: None, clients, nodes })
    }

    fn warn_of_open_ones(&self) {
        // Where the key stands with the certificate, that file is as secret.
        let secret =
            self.key.iter().chain(&self.password).chain(self.key.is_none().then_some(&self.certificate));
        for file in secret.filter(|file| file.is_open_to_all) {
            let path = file.path.display();
            tracing::warn!("{path}: every user of this host may read that secret; chmod o-r {path}");
        }
    }
}

/// The node that the certificate is made out for, if nodes know each other by theirs. What is wrong with the files is told by
/// [`Tls::load`].
pub fn certified_node(settings: &TlsSettings, now: TimestampMs) -> Option<NodeId> {
    let Files { certificate, key, password, node_authorities, .. } = Files::read(settings).ok()?;
    let files = IdentityFiles { certificate: &certificate, key: key.as_ref(), password: password.as_ref() };
    node_authorities.and(Identity::of(files, &provider(), Moment::from(now)).ok()?.about.node)
}

/// Whether other nodes would take the certificate for that of this one.
fn check_node(file: &Found, about: &Certificate, node: NodeId) -> Result<(), TlsError> {
    let remedy = || {
        format!(
            "make one with `ringmain generate certificates --node {node}`, or have the address {} (URI) put into it",
            uri_of_node(node)
        )
    };
    match about.node {
        None => Err(file.error("other nodes cannot tell whose certificate it is", remedy())),
        Some(other) if other != node => Err(file.error(
            format_args!("the certificate is that of node {other}, and this is node {node}"),
            format!("start that node with --node-id {other}, or {}", remedy()),
        )),
        Some(_) if !about.is_for_clients => {
            let problem = "nodes also connect to others: its extended key usage lacks clientAuth";
            Err(file.error(problem, remedy()))
        }
        Some(_) => Ok(()),
    }
}
