//! Finds certificates and keys in PEM files, or explains what a file has instead.

use ringmain_wire::pem::{self, Section};
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::invalid;
use crate::error::ClientError;

/// Returns all certificates, of which there must be at least one. `name` identifies the source in messages.
pub(super) fn certificates(name: &str, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, ClientError> {
    let sections = sections(name, bytes)?;
    if !sections.iter().any(Section::is_certificate) {
        return Err(invalid(explain_missing(name, bytes, &sections)));
    }
    Ok(sections.into_iter().filter(Section::is_certificate).map(|section| section.der.into()).collect())
}

/// Returns the first private key.
pub(super) fn key(name: &str, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, ClientError> {
    let sections = sections(name, bytes)?;
    if let Some(key) = sections.iter().find_map(private_key_of) {
        return Ok(key);
    }
    let is_locked =
        |section: &Section| section.has_legacy_encryption || section.label == "ENCRYPTED PRIVATE KEY";
    Err(invalid(if sections.iter().any(is_locked) {
        format!(
            "the key in {name} has a password; write it without one: openssl pkcs8 -topk8 -nocrypt -in {name} -out client.key"
        )
    } else if sections.iter().any(Section::is_certificate) {
        format!("{name} has a certificate and no key; the two may be swapped")
    } else {
        explain_key_store(name, bytes).unwrap_or_else(|| format!("{name} has no key in the PEM format"))
    }))
}

/// Returns the key in a block, if it has one without a password.
pub fn private_key_of(section: &Section) -> Option<PrivateKeyDer<'static>> {
    let kind =
        SectionKind::try_from(section.label.as_bytes()).ok().filter(|_| !section.has_legacy_encryption)?;
    PrivateKeyDer::from_pem(kind, section.der.clone())
}

fn sections(name: &str, bytes: &[u8]) -> Result<Vec<Section>, ClientError> {
    pem::sections(bytes).map_err(|problem| invalid(format!("{name}: {problem}")))
}

/// Returns a message that explains why no certificate was found.
fn explain_missing(name: &str, bytes: &[u8], sections: &[Section]) -> String {
    if let Some(message) = explain_key_store(name, bytes) {
        return message;
    }
    // The first bytes of a DER certificate longer than 127 bytes.
    if let [0x30, 0x81..=0x83, ..] = bytes {
        let convert = format!("openssl x509 -inform der -in {name} -out ca.pem");
        return format!("{name} is in the DER format; convert it: {convert}");
    }
    if sections.iter().any(|section| section.label.ends_with("PRIVATE KEY")) {
        return format!("{name} has a key and no certificate; the two may be swapped");
    }
    format!("{name} has no certificate in the PEM format")
}

fn explain_key_store(name: &str, bytes: &[u8]) -> Option<String> {
    let to_pem = |file| format!("openssl pkcs12 -in {file} -nodes -out store.pem");
    Some(match KeyStoreFormat::of(bytes)? {
        KeyStoreFormat::Pkcs12 => format!("{name} is in the PKCS12 format; convert it: {}", to_pem(name)),
        KeyStoreFormat::Java => format!(
            "{name} is in Java's JKS format; convert it: keytool -importkeystore -srckeystore {name} -destkeystore store.p12 && {}",
            to_pem("store.p12")
        ),
    })
}

/// A binary format for keys and certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyStoreFormat {
    /// PKCS12, which keytool writes since Java 9 whatever the file is called.
    Pkcs12,
    /// JKS or JCEKS.
    Java,
}

impl KeyStoreFormat {
    /// Recognizes a file by its first bytes.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let sequence = match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => return Some(Self::Java),
            [0x30, length @ 0x80..=0x84, rest @ ..] => rest.get(usize::from(length & 0x7f)..)?,
            [0x30, _, rest @ ..] => rest,
            _ => return None,
        };
        // The first element is the version, 3.
        sequence.starts_with(&[2, 1, 3]).then_some(Self::Pkcs12)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nAAEC\nAwQF\n-----END CERTIFICATE-----\n";

    #[test]
    fn certificates_are_read_as_people_save_them() {
        let found = |bytes: &[u8]| certificates("ca.pem", bytes).map(|found| found.len());
        let two = format!("# the old one\n{CERTIFICATE}\n\n# the new one\n{CERTIFICATE}");
        let wide = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            format!("\u{feff}{CERTIFICATE}").encode_utf16().flat_map(bytes).collect()
        };
        for (bytes, expected) in [
            (two.clone().into_bytes(), 2),
            (two.replace('\n', "\r\n").into_bytes(), 2),
            (two.replace('\n', "\r").into_bytes(), 2),
            (two.replace('\n', " \t\n    ").into_bytes(), 2),
            (two.trim_end().to_owned().into_bytes(), 2),
            (format!("\u{feff}{CERTIFICATE}").into_bytes(), 1),
            (format!("\u{feff}{}", CERTIFICATE.trim_end()).repeat(3).into_bytes(), 3),
            (wide(u16::to_le_bytes), 1),
            (wide(u16::to_be_bytes), 1),
        ] {
            assert_eq!(found(&bytes), Ok(expected), "{}", bytes.escape_ascii());
        }
        assert_eq!(certificates("ca.pem", two.as_bytes()).unwrap()[0].as_ref(), [0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn what_is_no_certificate_or_key_is_reported_by_what_it_is() {
        const KEY: &str = "-----BEGIN PRIVATE KEY-----\nAAEC\n-----END PRIVATE KEY-----\n";
        let of_certificates = |bytes: &[u8]| certificates("a", bytes).unwrap_err().to_string();
        for (bytes, needle) in [
            (&b""[..], "a has no certificate in the PEM format"),
            (b"\xff\xfe\x00", "a has no certificate in the PEM format"),
            (b"\x30\x82\x01\x02", "a is in the DER format; convert it: openssl x509 "),
            (b"\x30\x82\x01\x02\x02\x01\x03", "a is in the PKCS12 format; convert it: openssl pkcs12 "),
            (b"\xfe\xed\xfe\xed", "a is in Java's JKS format; convert it: keytool "),
            (KEY.as_bytes(), "a has a key and no certificate; "),
            (&CERTIFICATE.as_bytes()[..40], "a: a PEM block in it has no end"),
        ] {
            assert!(of_certificates(bytes).starts_with(needle), "{}", of_certificates(bytes));
        }
        let of_key = |text: &str| key("b", text.as_bytes()).map(|_| ()).unwrap_err().to_string();
        for (text, needle) in [
            ("", "b has no key in the PEM format"),
            (CERTIFICATE, "b has a certificate and no key; "),
            (&KEY.replace("PRIVATE", "ENCRYPTED PRIVATE"), "the key in b has a password; "),
            (&KEY.replace("AAEC", "DEK-Info: AES-256-CBC,00\n\nAAEC"), "the key in b has a password; "),
            (&KEY[..30], "b: a PEM block in it has no end"),
        ] {
            assert!(of_key(text).starts_with(needle), "{}", of_key(text));
        }
        assert!(key("b", KEY.as_bytes()).is_ok());
    }
}
