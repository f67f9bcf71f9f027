//! Tests of the TLS layer between a well-behaved event loop, a host that echoes frames, and a rustls client. Everything is in memory, and
//! each run is determined by its seed.

mod behaviour;
mod frames;
mod ring;
mod unknown_clients;

use std::sync::Arc;

use rcgen::{CertifiedKey, KeyPair, generate_simple_self_signed};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, SupportedProtocolVersion, version::TLS12,
    version::TLS13,
};

use super::{TlsConfig, TlsCounters};

/// The certificates that both ends trust and present.
pub(super) struct Certificates {
    shown: CertifiedKey<KeyPair>,
}

impl Certificates {
    pub(super) fn make() -> Self {
        let names = vec!["localhost".to_owned(), "::1".to_owned()];
        Self { shown: generate_simple_self_signed(names).expect("a name") }
    }

    fn key(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.shown.signing_key.serialize_der()).into()
    }

    fn roots(&self) -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots.add(self.shown.cert.der().clone()).expect("a certificate");
        roots
    }

    /// Returns the configuration for the accepting side.
    pub(super) fn accepting(&self) -> Arc<ServerConfig> {
        let versions = ServerConfig::builder_with_provider(provider());
        let builder = versions.with_safe_default_protocol_versions().expect("both");
        let chain = vec![self.shown.cert.der().clone()];
        Arc::new(
            builder.with_no_client_auth().with_single_cert(chain, self.key()).expect("they belong together"),
        )
    }

    /// Returns a configuration for the accepting side that requires a client certificate.
    pub(super) fn demanding(&self) -> Arc<ServerConfig> {
        let versions = ServerConfig::builder_with_provider(provider());
        let builder = versions.with_safe_default_protocol_versions().expect("both");
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(self.roots()), provider());
        let builder = builder.with_client_cert_verifier(verifier.build().expect("somebody is trusted"));
        let chain = vec![self.shown.cert.der().clone()];
        Arc::new(builder.with_single_cert(chain, self.key()).expect("they belong together"))
    }

    /// Returns the configuration for the dialling side, restricted to `version`.
    pub(super) fn dialling(&self, version: &'static SupportedProtocolVersion) -> Arc<ClientConfig> {
        let versions = ClientConfig::builder_with_provider(provider());
        let builder = versions.with_protocol_versions(&[version]).expect("the provider has it");
        let mut config = builder.with_root_certificates(self.roots()).with_no_client_auth();
        // Allows a test to send records that rustls would not.
        config.enable_secret_extraction = true;
        Arc::new(config)
    }

    /// Returns a client connection restricted to `version`.
    pub(super) fn client(&self, version: &'static SupportedProtocolVersion) -> ClientConnection {
        let name = "localhost".try_into().expect("a name");
        ClientConnection::new(self.dialling(version), name).expect("a good configuration")
    }

    pub(super) fn layer(&self) -> TlsConfig {
        let counters = Arc::new(TlsCounters::default());
        TlsConfig { clients: self.accepting(), nodes: None, revocations: None, counters }
    }
}

/// Alternates between TLS 1.3 and TLS 1.2 by seed.
pub(super) fn version(seed: u64) -> &'static SupportedProtocolVersion {
    if seed.is_multiple_of(2) { &TLS13 } else { &TLS12 }
}

/// A seeded random number generator.
pub(super) struct Dice(u64);

impl Dice {
    pub(super) const fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// A number below `end`.
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 >> 16).expect("64 bits") % end
    }

    /// Returns a length of up to `max`, usually a small one.
    pub(super) fn length(&mut self, max: usize) -> usize {
        let max = [16, 300, 20_000, max][self.below(4)].min(max);
        1 + self.below(max)
    }
}

#[expect(deprecated, reason = "only the provider that is quick to build is there")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
