//! Completes ECDSA keys as Java writes them: without the public key, which ring requires. The public key is taken from the certificate.

use pkcs8::PrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

const INTEGER_ONE: [u8; 3] = [2, 1, 1];
const OCTET_STRING: u8 = 4;
const BIT_STRING: u8 = 3;
const SEQUENCE: u8 = 0x30;
/// The tag of the public key in RFC 5915.
const PUBLIC_KEY: u8 = 0xa1;

/// Returns the key combined with the public key of each certificate. ring then determines which one matches, if any.
pub(super) fn with_public_keys(
    key: &PrivateKeyDer<'_>,
    certificates: &[CertificateDer<'_>],
) -> impl Iterator<Item = PrivateKeyDer<'static>> {
    let secret = match key {
        PrivateKeyDer::Pkcs8(key) => private_scalar(key.secret_pkcs8_der()),
        _ => None,
    };
    let points = certificates.iter().filter_map(|certificate| {
        let (_, read) = x509_parser::parse_x509_certificate(certificate).ok()?;
        Some(read.public_key().subject_public_key.data.to_vec())
    });
    points.filter_map(move |point| Some(PrivateKeyDer::Sec1(whole(secret.as_ref()?, &point).into())))
}

/// Extracts the private scalar.
fn private_scalar(pkcs8: &[u8]) -> Option<Vec<u8>> {
    let key = PrivateKeyInfoRef::try_from(pkcs8).ok()?;
    let [SEQUENCE, _, rest @ ..] = key.private_key.as_bytes() else { return None };
    let [OCTET_STRING, length, rest @ ..] = rest.strip_prefix(&INTEGER_ONE)? else { return None };
    rest.get(..usize::from(*length)).map(<[u8]>::to_vec)
}

fn whole(secret: &[u8], point: &[u8]) -> Vec<u8> {
    let public = encode_tagged(PUBLIC_KEY, &encode_tagged(BIT_STRING, &[&[0], point].concat()));
    encode_tagged(SEQUENCE, &[&INTEGER_ONE[..], &encode_tagged(OCTET_STRING, secret), &public].concat())
}

/// Encodes a tagged DER value. Contents never exceed 255 bytes for the curves that ring supports, and it rejects other curves.
fn encode_tagged(tag: u8, contents: &[u8]) -> Vec<u8> {
    let length = contents.len() as u8;
    let head = if length < 0x80 { vec![tag, length] } else { vec![tag, 0x81, length] };
    [&head, contents].concat()
}
