//! TLS between nodes, which one seed in four uses, so that connections also fail in the middle of handshakes and TLS records.
//!
//! TLS randomness differs between runs but does not affect determinism, because keys and signatures have fixed lengths.

use std::sync::{Arc, LazyLock};

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, PKCS_ED25519,
    SanType,
};
use ringmain_shard_tls::{NodesConfig, TlsConfig, TlsCounters};
use ringmain_wire::ids::NodeId;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::NODES_MAX;

/// The TLS configuration of each node.
static CONFIGS: LazyLock<Vec<TlsConfig>> = LazyLock::new(make);

/// Returns a node's TLS configuration. Unless `encrypts` is set, the node uses plaintext.
pub(super) fn of(node: NodeId, encrypts: bool) -> TlsConfig {
    let config = CONFIGS[node.get() as usize - 1].clone();
    TlsConfig { nodes: config.nodes.filter(|_| encrypts), ..config }
}

fn make() -> Vec<TlsConfig> {
    let key = || KeyPair::generate_for(&PKCS_ED25519).expect("there are random numbers");
    let authority_key = key();
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.serial_number = Some(1.into());
    let mut trusted = RootCertStore::empty();
    let root = authority.self_signed(&authority_key).expect("it is whole");
    trusted.add(root.der().clone()).expect("it is an authority");
    let (trusted, issuer) = (Arc::new(trusted), Issuer::new(authority, authority_key));
    let make = |number: usize| {
        let key = key();
        let mut parameters = CertificateParams::new(vec![format!("node-{number}")]).expect("a name");
        let name = format!("urn:ringmain:node:{number}");
        parameters.subject_alt_names.push(SanType::URI(name.try_into().expect("letters")));
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        parameters.serial_number = Some(1.into());
        let certificate = parameters.signed_by(&key, &issuer).expect("it is whole");
        config(&trusted, certificate.der(), &key)
    };
    (1..=NODES_MAX).map(make).collect()
}

fn config(trusted: &Arc<RootCertStore>, certificate: &CertificateDer<'static>, key: &KeyPair) -> TlsConfig {
    let chain = || vec![certificate.clone()];
    let key = || PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(trusted), provider());
    let server = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let server =
        server.expect("both").with_client_cert_verifier(verifier.build().expect("somebody is trusted"));
    let mut server = server.with_single_cert(chain(), key()).expect("they belong together");
    server.send_tls13_tickets = 0;
    let client = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let client = client.expect("both").with_root_certificates(Arc::clone(trusted));
    let mut client = client.with_client_auth_cert(chain(), key()).expect("they belong together");
    client.resumption = rustls::client::Resumption::disabled();
    let server = Arc::new(server);
    let nodes =
        NodesConfig { server: Arc::clone(&server), client: Arc::new(client), allows_plaintext: false };
    TlsConfig {
        clients: server,
        nodes: Some(nodes),
        revocations: None,
        counters: Arc::new(TlsCounters::default()),
    }
}

#[expect(deprecated, reason = "only the provider that is quick to build is there")]
fn provider() -> Arc<CryptoProvider> {
    // The default, P-384, takes a third of the time of a batch of seeds.
    let kx_groups = vec![rustls::crypto::ring::kx_group::X25519];
    Arc::new(CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() })
}
