//! An identity provider's signing keys, from a JSON Web Key Set (RFC 7517).

use ring::signature::{
    ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, RSA_PSS_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use serde::Deserialize;

use super::{TokenError, decode};

/// The accepted signature algorithms. With `none` or HMAC, anyone who has the public keys could sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algorithm {
    Rs256,
    Ps256,
    Es256,
}

impl Algorithm {
    pub(super) fn of(name: &str) -> Option<Self> {
        match name {
            "RS256" => Some(Self::Rs256),
            "PS256" => Some(Self::Ps256),
            "ES256" => Some(Self::Es256),
            _ => None,
        }
    }
}

/// The usable keys of a key set.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

#[derive(Debug, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if the provider names one.
    algorithm: Option<Algorithm>,
    material: Material,
}

#[derive(Debug, PartialEq, Eq)]
enum Material {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    /// An uncompressed point.
    P256(Vec<u8>),
}

#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    usage: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Parses a key set. Keys for other purposes and algorithms are skipped.
    ///
    /// # Errors
    /// Returns a message if the text is not a key set.
    pub fn parse(json: &str) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<serde_json::Value>,
        }
        let Document { keys } =
            serde_json::from_str(json).map_err(|error| format!("it is not a JSON Web Key Set: {error}"))?;
        Ok(Self(keys.into_iter().filter_map(|key| Key::of(serde_json::from_value(key).ok()?)).collect()))
    }

    /// Returns whether it has no usable key.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Verifies a signature with the key named `id`. Only the sole key of a set can be used without an id.
    pub(super) fn verify(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), TokenError> {
        if id.is_none() && self.0.len() > 1 {
            return Err(TokenError::NoKeyId);
        }
        let mut named = self.0.iter().filter(|key| id.is_none() || key.id.as_deref() == id).peekable();
        named.peek().ok_or(TokenError::UnknownKey)?;
        if named.any(|key| key.has_signed(algorithm, message, signature)) {
            Ok(())
        } else {
            Err(TokenError::Signature)
        }
    }
}

impl Key {
    fn of(jwk: Jwk) -> Option<Self> {
        if jwk.usage.is_some_and(|usage| usage != "sig")
            || jwk
                .key_ops
                .is_some_and(|operations| !operations.iter().any(|it| it == "verify" || it == "sign"))
        {
            return None;
        }
        let algorithm = match jwk.alg {
            Some(name) => Some(Algorithm::of(&name)?),
            None => None,
        };
        let bytes = |field: Option<String>| decode(&field?);
        // Some providers write a sign byte, which ring refuses.
        let integer = |field| Some(bytes(field)?.into_iter().skip_while(|&byte| byte == 0).collect());
        let material = match (jwk.kty.as_str(), jwk.crv.as_deref()) {
            ("RSA", _) => Material::Rsa { n: integer(jwk.n)?, e: integer(jwk.e)? },
            ("EC", Some("P-256")) => Material::P256([vec![4], bytes(jwk.x)?, bytes(jwk.y)?].concat()),
            _ => return None,
        };
        Some(Self { id: jwk.kid, algorithm, material })
    }

    fn has_signed(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        let verified = match (&self.material, algorithm) {
            _ if self.algorithm.is_some_and(|only| only != algorithm) => return false,
            (Material::Rsa { n, e }, Algorithm::Rs256) => {
                RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature)
            }
            (Material::Rsa { n, e }, Algorithm::Ps256) => {
                RsaPublicKeyComponents { n, e }.verify(&RSA_PSS_2048_8192_SHA256, message, signature)
            }
            (Material::P256(point), Algorithm::Es256) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(message, signature)
            }
            _ => return false,
        };
        verified.is_ok()
    }
}
