//! Signs tokens, for tests.

#![expect(missing_docs, reason = "fixtures of tests")]
#![expect(clippy::unwrap_used, reason = "fixtures of tests")]

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

use super::{KeySet, TokenRules, TokenVerifier};

pub const ISSUER: &str = "https://issuer.example";

/// A signing key.
#[derive(Debug)]
pub struct Signer {
    id: String,
    key: EcdsaKeyPair,
}

impl Signer {
    pub fn new(id: &str) -> Self {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        Self { id: id.to_owned(), key: EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).unwrap() }
    }

    /// Returns a key set with this key.
    pub fn key_set(&self) -> String {
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|coordinate| URL_SAFE_NO_PAD.encode(coordinate));
        json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": self.id, "x": x, "y": y }] }).to_string()
    }

    /// Returns a verifier that has this key, for [`ISSUER`] and the audience `ringmain`.
    pub fn verifier(&self, request_refresh: impl Fn() + Send + Sync + 'static) -> TokenVerifier {
        let [issuer, audience, user_claim, roles_claim] =
            [ISSUER, "ringmain", "sub", "realm.roles"].map(str::to_owned);
        let verifier = TokenVerifier::new(
            TokenRules { issuer, audience, user_claim, roles_claim, ..TokenRules::default() },
            request_refresh,
        );
        verifier.set_keys(KeySet::parse(&self.key_set()).unwrap());
        verifier
    }

    pub fn sign(&self, claims: &Value) -> String {
        self.sign_with_header(&json!({ "alg": "ES256", "kid": self.id }), claims)
    }

    pub fn sign_with_header(&self, header: &Value, claims: &Value) -> String {
        let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// Returns a token that [`verifier`](Self::verifier) accepts until `expires`, in seconds since 1970.
    pub fn token(&self, user: &str, roles: &[&str], expires: i64) -> String {
        self.sign(&json!({ "iss": ISSUER, "aud": "ringmain", "sub": user, "realm": { "roles": roles }, "exp": expires }))
    }
}
