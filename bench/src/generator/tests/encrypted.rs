//! Tests the generator over TLS.

use std::sync::Arc;

use ringmain_client::TlsProblem;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;

use super::broker::{BrokerBehavior, start_broker_behind};
use super::*;

#[expect(deprecated, reason = "as everywhere here")]
fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Returns the server's TLS configuration for `localhost` and the certificate to trust.
fn localhost() -> (Arc<ServerConfig>, String) {
    let issued = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(issued.signing_key.serialize_der()).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![issued.cert.der().clone()], key)
        .unwrap();
    (Arc::new(config), issued.cert.pem())
}

#[test]
fn large_records_go_both_ways_over_tls() {
    let (config, certificate) = localhost();
    let directory = tempfile::tempdir().unwrap();
    let trusted = directory.path().join("ca.pem");
    std::fs::write(&trusted, certificate).unwrap();
    let (address, _) = start_broker_behind(BrokerBehavior::Honest, Some(config));
    let at = |host: &str| format!("{host}:{}?ca={}", address.port(), trusted.display());
    let scenario = Scenario { record_bytes: RecordBytes::Fixed(100_000), ..scenario() };
    let run = measured(&measurement(&at("localhost"), scenario.clone()), &Stop::default()).unwrap();
    assert_eq!((run.requests.acknowledged, run.requests.refused), (110, 0));
    let wanted =
        Integrity { acknowledged_records: 110, readers: 1, found_records: 110, ..Integrity::default() };
    assert_eq!(run.integrity, Some(wanted));

    let problem = |url: &str| match measured(&measurement(url, scenario.clone()), &Stop::default()) {
        Err(MeasureError::Target(TargetError::Tls { problem, .. })) => problem,
        other => panic!("{:?}", other.map(|_| ())),
    };
    // The same address under a different name.
    assert_eq!(problem(&at("127.0.0.1")), TlsProblem::WrongName { names: vec!["localhost".to_owned()] });
    // Behaves like a broker without TLS.
    let plain = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let url = format!("{}?ca={}", plain.local_addr().unwrap(), trusted.display());
    let hanging_up = std::thread::spawn(move || drop(plain.accept()));
    assert_eq!(problem(&url), TlsProblem::HungUp);
    hanging_up.join().unwrap();
}
