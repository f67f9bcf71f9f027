//! The cryptography provider for TLS: ring, and the `p521` crate for the one common curve that ring lacks.

use std::sync::{Arc, LazyLock};

use p521::SecretKey;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::ecdsa::{Signature, VerifyingKey};
use p521::pkcs8::DecodePrivateKey;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::crypto::{CryptoProvider, KeyProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

type Algorithms = [&'static dyn SignatureVerificationAlgorithm];

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

/// TLS 1.3 uses only the first. OpenSSL signs certificates with SHA-256 by default, whatever the curve.
static P521: &Algorithms = &[
    &P521Verifier(&SHA512, alg_id::ECDSA_SHA512),
    &P521Verifier(&SHA384, alg_id::ECDSA_SHA384),
    &P521Verifier(&SHA256, alg_id::ECDSA_SHA256),
];

#[expect(deprecated, reason = "ring has no post-quantum key exchange, but builds in half the time")]
static RING: LazyLock<CryptoProvider> = LazyLock::new(rustls::crypto::ring::default_provider);

/// Returns a fixed provider, regardless of the default that the program has installed. May change with any release of rustls.
pub fn crypto_provider() -> Arc<CryptoProvider> {
    static ALL: LazyLock<Vec<&dyn SignatureVerificationAlgorithm>> =
        LazyLock::new(|| [RING.signature_verification_algorithms.all, P521].concat());
    static MAPPING: LazyLock<Vec<(SignatureScheme, &Algorithms)>> =
        LazyLock::new(|| [RING.signature_verification_algorithms.mapping, &[(SCHEME, &P521[..1])]].concat());
    Arc::new(CryptoProvider {
        signature_verification_algorithms: WebPkiSupportedAlgorithms { all: &ALL, mapping: &MAPPING },
        key_provider: &Keys,
        ..RING.clone()
    })
}

#[derive(Debug)]
struct P521Verifier(&'static digest::Algorithm, AlgorithmIdentifier);

impl SignatureVerificationAlgorithm for P521Verifier {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        // The crate refuses digests of less than half the curve's size. Leading zeros do not change their value.
        let mut padded = [0; digest::MAX_OUTPUT_LEN];
        padded[digest::MAX_OUTPUT_LEN - self.0.output_len()..]
            .copy_from_slice(digest::digest(self.0, message).as_ref());
        let verify =
            || VerifyingKey::from_sec1_bytes(key)?.verify_prehash(&padded, &Signature::from_der(signature)?);
        verify().map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1
    }
}

#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let p521 = match &der {
            PrivateKeyDer::Pkcs8(der) => SecretKey::from_pkcs8_der(der.secret_pkcs8_der()).ok(),
            // The parser pads shorter keys. A key of another curve need not name it, so it is told apart by its size.
            PrivateKeyDer::Sec1(der) if has_p521_scalar(der.secret_sec1_der()) => {
                SecretKey::from_sec1_der(der.secret_sec1_der()).ok()
            }
            _ => None,
        };
        match p521 {
            Some(key) => Ok(Arc::new(P521Key(key.into()))),
            None => RING.key_provider.load_private_key(der),
        }
    }
}

/// Returns whether an `ECPrivateKey` (RFC 5915) has a scalar of 65 or 66 bytes after its version.
fn has_p521_scalar(der: &[u8]) -> bool {
    matches!(der, [0x30, 0x81, _, 2, 1, 1, 4, 65 | 66, ..] | [0x30, _, 2, 1, 1, 4, 65 | 66, ..])
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&SCHEME).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Signature =
            self.0.try_sign(message).map_err(|error| Error::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
