//! Loads the node's identity: its certificate chain and private key.

use std::sync::Arc;

use p12_keystore::Pkcs12Archive;
use pkcs8::EncryptedPrivateKeyInfoRef;
use ringmain_client::{KeyStoreFormat, private_key_of};
use ringmain_wire::pem::{self, Section};
use ringmain_wire::text;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::{CertifiedKey, SigningKey};

use super::certificate::{Certificate, UnixSeconds, is_issuer, public_key_of};
use super::files::{Found, TlsError};
use super::sparse_key::with_public_keys;

const ENCRYPTED_KEY: &str = "ENCRYPTED PRIVATE KEY";

/// A certificate and its key.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) certified: Arc<CertifiedKey>,
    pub(super) details: Certificate,
}

/// The files that hold an identity.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdentityFiles<'a> {
    pub(super) certificate: &'a Found,
    /// `None` if the key is in the certificate file.
    pub(super) key: Option<&'a Found>,
    pub(super) password: Option<&'a Found>,
}

impl Identity {
    /// Loads the identity and checks that it is valid at `now`.
    ///
    /// # Errors
    /// Returns an error that names the file and the problem.
    pub(super) fn of(
        files: IdentityFiles<'_>,
        provider: &CryptoProvider,
        now: UnixSeconds,
    ) -> Result<Self, TlsError> {
        let IdentityFiles { certificate: file, key: key_file, password } = files;
        let password = password.map(password_in).transpose()?;
        let (certificates, key) = if KeyStoreFormat::of(&file.bytes) == Some(KeyStoreFormat::Pkcs12) {
            if let Some(key_file) = key_file {
                let problem = format_args!("{} also contains the key", file.path.display());
                return Err(key_file.error(problem, "leave --tls-key out"));
            }
            of_pkcs12(file, password.as_deref())?
        } else {
            let certificates = certificates_of(file)?;
            let key = key_of(key_file.unwrap_or(file), password.as_deref())?;
            (certificates, key)
        };
        let key_file = key_file.unwrap_or(file);
        let load = |key| provider.key_provider.load_private_key(key);
        let loaded = load(key.clone_key());
        let loaded = loaded.or_else(|error| {
            with_public_keys(&key, &certificates).find_map(|key| load(key).ok()).ok_or(error)
        });
        let key = loaded.map_err(|error| {
            let problem = format_args!("its key cannot be used: {error}");
            key_file.error(
                problem,
                "use an ECDSA key (P-256, P-384 or P-521), Ed25519, or RSA with 2048 bits or more",
            )
        })?;
        let certificates = order_chain(certificates, &key).ok_or_else(|| {
            let problem =
                format_args!("the key in it belongs to another certificate than {}", file.path.display());
            key_file.error(problem, "name the two files that were made together")
        })?;
        let details = Certificate::read(&certificates[0]).ok_or_else(|| damaged(file))?;
        check(file, &details, now)?;
        Ok(Self { certified: Arc::new(CertifiedKey::new(certificates, key)), details })
    }
}

/// Checks that clients would accept the certificate at `now`.
fn check(file: &Found, details: &Certificate, now: UnixSeconds) -> Result<(), TlsError> {
    let Certificate { valid_from, valid_until, allows_server_auth, .. } = details;
    if *valid_until <= now {
        return Err(
            file.error(format_args!("the certificate has expired on {valid_until}"), "have it renewed")
        );
    }
    if *valid_from > now {
        let problem = format_args!("the certificate is valid from {valid_from} on, and this host has {now}");
        return Err(file.error(problem, "check the clock of this host (timedatectl), or wait"));
    }
    if !allows_server_auth {
        let problem = "the certificate is not for servers: its extended key usage lacks serverAuth";
        return Err(file.error(problem, "have one made for this host"));
    }
    Ok(())
}

fn damaged(file: &Found) -> TlsError {
    file.error("a certificate in it is damaged", "copy or make the file again")
}

/// Returns the password in a file: its first line.
pub(super) fn password_in(file: &Found) -> Result<String, TlsError> {
    let text =
        text::decode(&file.bytes).map_err(|_| file.error("it is not UTF-8 text", "save it as UTF-8"))?;
    let password = text::first_line(&text).map(str::to_owned);
    password.ok_or_else(|| file.error("its first line is empty", "write the password there"))
}

pub(super) fn open_pkcs12(file: &Found, password: Option<&str>) -> Result<Pkcs12Archive, TlsError> {
    let read = Pkcs12Archive::from_pkcs12(&file.bytes, password.unwrap_or_default());
    read.map_err(|error| match (error, password) {
        (p12_keystore::error::Error::MacError(_), None) => {
            file.error("it has a password", "write that into a file, and name it with --tls-password-file")
        }
        (p12_keystore::error::Error::MacError(_), Some(_)) => {
            file.error("the password is wrong", "check the file named with --tls-password-file")
        }
        (error, _) => file.error(
            format_args!("this PKCS12 cannot be read: {error}"),
            "write it as PEM: openssl pkcs12 -in FILE -nodes -out node.pem",
        ),
    })
}

pub(super) fn certificates_in(archive: &Pkcs12Archive) -> Vec<CertificateDer<'static>> {
    archive.certs.iter().map(|bag| CertificateDer::from(bag.cert.as_der().to_vec())).collect()
}

fn of_pkcs12(
    file: &Found,
    password: Option<&str>,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let archive = open_pkcs12(file, password)?;
    let mut keys = archive.keys.iter();
    let (Some(key), None) = (keys.next(), keys.next()) else {
        return Err(file.error("it has no key, or several", "export one certificate with its key"));
    };
    Ok((certificates_in(&archive), PrivatePkcs8KeyDer::from(key.key.as_der().to_vec()).into()))
}

/// Returns the certificates in a file, at least one.
///
/// # Errors
/// Returns an error that describes what the file holds instead.
pub(super) fn certificates_of(file: &Found) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let sections = sections_of(file)?;
    let certificates = sections.iter().filter(|section| section.is_certificate());
    let certificates: Vec<_> =
        certificates.map(|section| CertificateDer::from(section.der.clone())).collect();
    if !certificates.is_empty() {
        return Ok(certificates);
    }
    let label = sections.first().map(|section| section.label.as_str()).unwrap_or_default();
    Err(if label.ends_with("PRIVATE KEY") {
        file.error(
            "it holds a key and no certificate",
            "name the certificate here, and the key with --tls-key",
        )
    } else if label.ends_with("CERTIFICATE REQUEST") {
        file.error(
            "it is a certificate signing request",
            "name the certificate that the authority issued for it",
        )
    } else if label == "PKCS7" {
        let remedy = "write its certificates as such: openssl pkcs7 -print_certs -in FILE -out node.pem";
        file.error("it is PKCS7", remedy)
    } else {
        file.error(
            format_args!("it holds a {label} and no certificate"),
            "name the file with the certificate",
        )
    })
}

pub(super) fn sections_of(file: &Found) -> Result<Vec<Section>, TlsError> {
    if KeyStoreFormat::of(&file.bytes) == Some(KeyStoreFormat::Java) {
        let remedy =
            "convert it to PKCS12: keytool -importkeystore -srckeystore FILE -destkeystore store.p12";
        return Err(file.error("it is in Java's JKS format", remedy));
    }
    if file.bytes[0] == 0x30 {
        let remedy = "write it as PEM: openssl x509 -inform der -in FILE -out node.pem; a key: openssl pkey";
        return Err(file.error("it is DER, not PEM", remedy));
    }
    let sections = pem::sections(&file.bytes);
    let sections = sections.map_err(|problem| file.error(problem, "copy or make the file again"))?;
    if sections.is_empty() {
        let problem = "it is not PEM: no line begins with -----BEGIN";
        return Err(file.error(problem, "name a file with a certificate or key as text"));
    }
    Ok(sections)
}

fn key_of(file: &Found, password: Option<&str>) -> Result<PrivateKeyDer<'static>, TlsError> {
    let sections = sections_of(file)?;
    let Some(section) = sections.iter().find(|section| section.label.ends_with("PRIVATE KEY")) else {
        return Err(if sections.iter().any(Section::is_certificate) {
            file.error("it holds a certificate and no key", "name the key with --tls-key")
        } else {
            file.error(
                format_args!("it holds a {} and no key", sections[0].label),
                "name the file with the key",
            )
        });
    };
    if section.has_legacy_encryption {
        let remedy = "convert it, with or without a password: openssl pkey -in FILE -out node.key";
        return Err(file.error("its password was set in an outdated way", remedy));
    }
    if section.label == ENCRYPTED_KEY {
        return decrypt_key(file, &section.der, password);
    }
    private_key_of(section).ok_or_else(|| {
        file.error(
            format_args!("it holds a {}, which TLS has no use for", section.label),
            "write it as PKCS#8: openssl pkey -in FILE -out node.key",
        )
    })
}

fn decrypt_key(file: &Found, der: &[u8], password: Option<&str>) -> Result<PrivateKeyDer<'static>, TlsError> {
    let Some(password) = password else {
        let remedy = "write that into a file, and name it with --tls-password-file";
        return Err(file.error("the key has a password", remedy));
    };
    let locked = EncryptedPrivateKeyInfoRef::try_from(der);
    let locked = locked.map_err(|_| {
        let remedy = "convert the key: openssl pkcs8 -topk8 -v2 aes-256-cbc -in FILE -out node.key";
        file.error("its password was set in a way that is not known here", remedy)
    })?;
    let key = locked.decrypt(password).map_err(|_| {
        let remedy = "check the file named with --tls-password-file; if it is right, convert the key: \
                      openssl pkcs8 -topk8 -v2 aes-256-cbc -in FILE -out node.key";
        file.error("the password does not decrypt the key", remedy)
    })?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}

/// Orders the chain as clients require: the certificate of `key`, then its issuer, and so on. Returns `None` if no certificate matches the
/// key.
fn order_chain(
    mut certificates: Vec<CertificateDer<'static>>,
    key: &Arc<dyn SigningKey>,
) -> Option<Vec<CertificateDer<'static>>> {
    let public_key = key.public_key()?;
    let own = certificates.iter().position(|certificate| public_key_of(certificate) == Some(&public_key))?;
    let mut last = certificates.swap_remove(own);
    let mut ordered = Vec::new();
    loop {
        let issuer = certificates.iter().position(|other| is_issuer(other, &last));
        ordered.push(last);
        match issuer {
            Some(issuer) => last = certificates.swap_remove(issuer),
            None => return Some(ordered),
        }
    }
}
