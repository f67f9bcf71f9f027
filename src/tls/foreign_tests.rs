//! Certificates as openssl and keytool make them. The authority of the fixtures has a P-521 key.

use std::fs;

use super::issue::{Authority, Issued};
use super::testing::{Desk, broker, certificate, issuer, now, revocation_list, someone};
use super::tests::{PASSWORD, load, meet};
use super::*;

fn settings(desk: &Desk, certificate: &str, key: &str) -> TlsSettings {
    TlsSettings { key: Some(desk.copy(key)), ..TlsSettings::new(desk.copy(certificate)) }
}

/// Returns the Rust client's configuration, with a client certificate and its key if they are given.
fn client(desk: &Desk, trusted: &str, own: Option<(&str, &str)>) -> Arc<ClientConfig> {
    let mut tls = ringmain_client::Tls::trusting_file(desk.copy(trusted)).unwrap();
    if let Some((certificate, key)) = own {
        tls = tls.with_certificate_files(desk.copy(certificate), desk.copy(key)).unwrap();
    }
    Arc::clone(tls.rustls())
}

const P521: (&str, &str) = ("p521.crt.pem", "p521.key.pem");
const SELF_SIGNED: (&str, &str) = ("self.crt.pem", "ec.sec1.pem");

#[test]
fn p521_and_self_signed_certificates_work_on_both_ends() {
    let desk = Desk::new();
    let pairs =
        [("p521.ca.pem", P521), ("p521.ca.pem", (P521.0, "p521.sec1.pem")), (SELF_SIGNED.0, SELF_SIGNED)];
    for (trusted, own) in pairs {
        let settings =
            TlsSettings { client_authorities: Some(desk.copy(trusted)), ..desk.settings("localhost", None) };
        let as_client = ringmain_client::Tls::trusting_file(desk.path("ca.pem")).unwrap();
        let with = |(certificate, key)| {
            Arc::clone(
                as_client
                    .clone()
                    .with_certificate_files(desk.copy(certificate), desk.copy(key))
                    .unwrap()
                    .rustls(),
            )
        };
        let server = load(&settings).unwrap().server();
        meet(Arc::clone(&server), with(own), "localhost").unwrap();
        assert!(
            meet(server, with(if own == SELF_SIGNED { P521 } else { SELF_SIGNED }), "localhost").is_err()
        );

        let server = load(&self::settings(&desk, own.0, own.1)).unwrap().server();
        meet(server, client(&desk, trusted, None), "localhost").unwrap();
    }
}

#[test]
fn a_broker_may_have_a_version_1_certificate_and_clients_are_reported_why_they_may_not() {
    let desk = Desk::new();
    let tls = load(&settings(&desk, "v1.crt.pem", "ec.sec1.pem")).unwrap();
    meet(tls.server(), tls.itself(), "localhost").unwrap();
    assert!(!tls.status().names("localhost"));
    let refused = meet(tls.server(), client(&desk, "p521.ca.pem", None), "localhost").unwrap_err();
    assert!(ringmain_client::is_version_1(&refused), "{refused}");
    let trusting = ringmain_client::Tls::trusting_file(desk.path("p521.ca.pem")).unwrap();
    let error =
        trusting.with_certificate_files(desk.path("v1.crt.pem"), desk.path("ec.sec1.pem")).unwrap_err();
    assert!(error.to_string().contains("X.509 version 1; have it issued again"), "{error}");
}

#[test]
fn a_revocation_list_and_a_truststore_are_reloaded() {
    let desk = Desk::new();
    let read = |name| fs::read(desk.copy(name)).unwrap();
    let settings = TlsSettings {
        client_authorities: Some(desk.copy("truststore.p12")),
        password: Some(desk.put("password", PASSWORD.as_bytes())),
        revocation_lists: Some(desk.put("crl.pem", &read("empty.crl.pem"))),
        ..settings(&desk, SELF_SIGNED.0, SELF_SIGNED.1)
    };
    let tls = load(&settings).unwrap();
    let connect = || meet(tls.server(), client(&desk, SELF_SIGNED.0, Some(P521)), "localhost").map(drop);
    assert_eq!((connect(), tls.in_use.hints().len()), (Ok(()), 1));
    desk.put("crl.pem", &read("revoked.crl.pem"));
    desk.put("truststore.p12", &[read("p521.ca.pem"), fs::read(desk.path("ca.pem")).unwrap()].concat());
    tls.look(now());
    assert_eq!((connect(), tls.in_use.hints().len()), (Err(rustls::CertificateError::Revoked.into()), 2));

    for (contents, message) in [
        (read("v1.crl.pem"), "set crlnumber"),
        (read("p521.ca.pem"), "it holds no revocation list"),
        (b"\xfe\xed\xfe\xed".to_vec(), "keytool -importkeystore"),
    ] {
        desk.put("crl.pem", &contents);
        let error = load(&settings).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

/// Returns settings that trust the clients of the desk's CA, with `lists` in `crl.pem`.
fn with_lists(desk: &Desk, lists: &str) -> TlsSettings {
    TlsSettings {
        client_authorities: Some(desk.put("clients.pem", desk.ca().certificate.as_bytes())),
        revocation_lists: Some(desk.put("crl.pem", lists.as_bytes())),
        ..desk.settings("localhost", None)
    }
}

fn is_revoked(tls: &Tls, chain: &[&Issued]) -> bool {
    let chain: Vec<_> = chain.iter().map(|issued| certificate(issued.certificate.as_bytes())).collect();
    tls.revocations().unwrap().is_revoked(&chain)
}

#[test]
fn every_list_applies_and_only_to_the_key_that_signed_it() {
    // Both authorities have the same name.
    let (old, new) = (Desk::new(), Desk::new());
    let [old_valid, old_revoked, new_valid, new_revoked] =
        [&old, &old, &new, &new].map(|desk| desk.issue(&someone()));
    let lists = [
        revocation_list(&old.ca(), &[]),
        revocation_list(&old.ca(), &[&old_revoked, &new_valid]),
        revocation_list(&new.ca(), &[&new_revoked]),
        revocation_list(&new.ca(), &[]),
    ];
    let settings = with_lists(&old, &lists.concat());
    old.put("clients.pem", [old.ca().certificate, new.ca().certificate].concat().as_bytes());
    let tls = load(&settings).unwrap();
    let connect = |issued: &Issued| meet(tls.server(), old.client(Some(issued)), "localhost").map(drop);
    for (valid, revoked) in [(&old_valid, &old_revoked), (&new_valid, &new_revoked)] {
        assert_eq!(connect(valid), Ok(()));
        assert_eq!(connect(revoked), Err(rustls::CertificateError::Revoked.into()));
    }
}

#[test]
fn a_list_with_another_signature_is_refused_and_the_previous_lists_stay() {
    let desk = Desk::new();
    let revoked = desk.issue(&someone());
    let settings = with_lists(&desk, &revocation_list(&desk.ca(), &[&revoked]));
    let tls = load(&settings).unwrap();
    for authority in [Desk::new().ca(), Authority::make("other", now().into()).1] {
        desk.put("crl.pem", revocation_list(&authority, &[]).as_bytes());
        let error = load(&settings).unwrap_err().to_string();
        assert!(error.contains("is not signed by a client or node authority; "), "{error}");
        tls.look(now());
        tls.look(now());
        assert!(tls.status().is_renewal_refused() && is_revoked(&tls, &[&revoked]));
        meet(tls.server(), desk.client(Some(&desk.issue(&someone()))), "localhost").unwrap();
    }
}

#[test]
fn an_intermediate_authority_may_revoke_and_be_revoked() {
    let desk = Desk::new();
    let (key, mut parameters) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let signed = parameters.signed_by(&key, &issuer(&desk.ca())).unwrap();
    let intermediate = Issued { certificate: signed.pem(), key: key.serialize_pem() };
    let authority =
        Authority::read(intermediate.certificate.as_bytes(), intermediate.key.as_bytes()).unwrap();
    let [valid, revoked] = [(); 2].map(|()| authority.issue(&someone(), now().into(), 1));
    let lists = revocation_list(&intermediate, &[&revoked]) + &intermediate.certificate;
    let tls = load(&with_lists(&desk, &lists)).unwrap();
    assert!(!is_revoked(&tls, &[&valid, &intermediate]) && is_revoked(&tls, &[&revoked, &intermediate]));

    let generation = tls.revocations().unwrap().generation();
    desk.put("crl.pem", revocation_list(&desk.ca(), &[&intermediate]).as_bytes());
    tls.look(now());
    assert!(is_revoked(&tls, &[&valid, &intermediate]) && !is_revoked(&tls, &[]));
    assert_ne!(tls.revocations().unwrap().generation(), generation);
}

#[test]
fn a_revoked_certificate_of_this_node_is_refused_as_soon_as_it_is_replaced() {
    let desk = Desk::new();
    let former = desk.issue(&broker("localhost", None));
    let settings = with_lists(&desk, &revocation_list(&desk.ca(), &[&former]));
    desk.put_pair("node", &former);
    let tls = load(&settings).unwrap();
    meet(tls.server(), tls.itself(), "localhost").unwrap();
    desk.settings("localhost", None);
    tls.look(now());
    let refused = meet(tls.server(), desk.client(Some(&former)), "localhost");
    assert_eq!(refused, Err(rustls::CertificateError::Revoked.into()));
}
