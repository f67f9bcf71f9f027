//! Verifies peer certificates. The trusted authorities are looked up for each handshake, so new files take effect immediately.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::certificate::{UnixSeconds, node_of, public_key_of};
use super::in_use::CurrentCertificates;

/// The kind of peer that is expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerKind {
    /// A client with a certificate from the client authorities, or with none if none is required.
    Client { is_demanded: bool },
    /// A node of the cluster, at any address.
    Node,
    /// This node.
    ThisNode,
}

/// A certificate verifier.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) peer_kind: PeerKind,
    pub(super) in_use: Arc<CurrentCertificates>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        const UNTRUSTED: Error = Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure);
        let in_use = self.in_use.get();
        in_use.check_revocation(certificate, others, now)?;
        let moment = UnixSeconds(i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
        let authorities = match self.peer_kind {
            // The HTTP gateway connects to the shards with the node's own certificate.
            PeerKind::Client { .. } | PeerKind::ThisNode if in_use.is_own(certificate, moment) => {
                return Ok(());
            }
            PeerKind::ThisNode => None,
            PeerKind::Client { .. } => in_use.clients.as_ref(),
            // Client certificates may come from the same authority.
            PeerKind::Node => in_use.nodes.as_ref().filter(|_| node_of(certificate).is_some()),
        };
        authorities.ok_or(UNTRUSTED)?.verify(certificate, others, now)
    }

    /// Verifies a TLS 1.3 handshake signature. It takes only the key from the certificate, because this node's own may have version 1.
    fn verify_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key_of(certificate).ok_or(CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.peer_kind != PeerKind::Client { is_demanded: false }
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        if self.peer_kind == PeerKind::Node { &[] } else { self.in_use.hints() }
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_chain(certificate, others, now).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(certificate, others, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
