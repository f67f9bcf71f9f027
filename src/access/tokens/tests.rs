use core::sync::atomic::{AtomicU32, Ordering};

use serde_json::json;

use super::testing::{ISSUER, Signer};
use super::*;

const NOW: TimestampMs = TimestampMs(1_000_000);

fn claims(changes: Value) -> Value {
    let mut claims = json!({ "iss": ISSUER, "aud": ["other", "ringmain"], "sub": "ann", "exp": 1_060 });
    for (name, value) in changes.as_object().unwrap() {
        claims[name] = value.clone();
    }
    claims
}

#[test]
fn a_token_names_its_user_its_roles_and_its_lifetime() {
    let signer = Signer::new("one");
    let identity = signer.verifier(|| {}).verify(&signer.token("ann", &["ops", "bad\nname"], 1_060), NOW);
    let roles = ["ops".to_owned()].into();
    assert_eq!(identity, Ok(Identity { user: "ann".into(), roles, expires: TimestampMs(1_090_000) }));
}

#[test]
fn every_claim_is_checked() {
    let signer = Signer::new("one");
    let verifier = signer.verifier(|| {});
    for (changes, expected) in [
        (json!({ "exp": 971, "nbf": 1_030 }), None),
        (json!({ "exp": 1e300 }), None),
        (json!({ "exp": 970 }), Some(TokenError::Expired)),
        (json!({ "exp": null }), Some(TokenError::NoExpiry)),
        (json!({ "exp": "9999" }), Some(TokenError::NoExpiry)),
        (json!({ "nbf": 1_031 }), Some(TokenError::NotYetValid)),
        (json!({ "nbf": "0" }), Some(TokenError::NotYetValid)),
        (json!({ "iss": format!("{ISSUER}/") }), Some(TokenError::Issuer)),
        (json!({ "aud": "ringmain2" }), Some(TokenError::Audience)),
        (json!({ "aud": null }), Some(TokenError::Audience)),
        (json!({ "sub": "" }), Some(TokenError::NoUser)),
        (json!({ "sub": "*" }), Some(TokenError::NoUser)),
        (json!({ "sub": "ANONYMOUS" }), Some(TokenError::NoUser)),
    ] {
        assert_eq!(verifier.verify(&signer.sign(&claims(changes.clone())), NOW).err(), expected, "{changes}");
    }
}

#[test]
fn only_the_providers_signature_counts() {
    let (signer, claims) = (Signer::new("one"), claims(json!({})));
    let verifier = signer.verifier(|| {});
    let error = |token: &str| verifier.verify(token, NOW).err();
    for (header, expected) in [
        (json!({ "alg": "ES256" }), None),
        (json!({ "alg": "none", "kid": "one" }), Some(TokenError::Algorithm)),
        (json!({ "alg": "HS256", "kid": "one" }), Some(TokenError::Algorithm)),
        (json!({ "alg": "RS256", "kid": "one" }), Some(TokenError::Signature)),
        (json!({ "alg": "ES256", "kid": "one", "crit": ["b64"] }), Some(TokenError::Malformed)),
    ] {
        assert_eq!(error(&signer.sign_with_header(&header, &claims)), expected, "{header}");
    }
    assert_eq!(error(&Signer::new("one").sign(&claims)), Some(TokenError::Signature));
    let (own, other) = (signer.token("ann", &[], 2_000), signer.token("root", &[], 2_000));
    let spliced = format!("{}.{}", other.rsplit_once('.').unwrap().0, own.rsplit_once('.').unwrap().1);
    assert_eq!(error(&spliced), Some(TokenError::Signature));
    assert!((0..own.len()).all(|length| error(&own[..length]).is_some()));
}

#[test]
fn an_unknown_key_requests_a_refresh_and_a_withdrawn_key_is_unknown() {
    static REFRESHES: AtomicU32 = AtomicU32::new(0);
    let (old, new) = (Signer::new("old"), Signer::new("new"));
    let verifier = old.verifier(|| _ = REFRESHES.fetch_add(1, Ordering::Relaxed));
    let errors = || [&old, &new].map(|signer| verifier.verify(&signer.token("ann", &[], 2_000), NOW).err());
    assert_eq!(errors(), [None, Some(TokenError::UnknownKey)]);
    assert_eq!(REFRESHES.load(Ordering::Relaxed), 1);
    assert!(verifier.verify(&Signer::new("old").token("ann", &[], 2_000), NOW).is_err());
    assert_eq!(REFRESHES.load(Ordering::Relaxed), 2, "the key may have been replaced under its id");
    assert!(verifier.set_keys(KeySet::parse(&new.key_set()).unwrap()));
    assert_eq!(errors(), [Some(TokenError::UnknownKey), None]);
    assert!(KeySet::parse(r#"{"keys":[{"kty":"oct","k":"AAAA"}]}"#).is_err());
}

#[test]
fn an_id_token_is_for_one_client_and_one_login() {
    let signer = Signer::new("one");
    let (verifier, token) =
        (signer.verifier(|| {}), signer.sign(&claims(json!({ "aud": "console", "nonce": "n" }))));
    assert!(verifier.verify_id_token(&token, "console", "n", NOW).is_ok());
    assert_eq!(verifier.verify_id_token(&token, "console", "m", NOW), Err(TokenError::Nonce));
    assert_eq!(verifier.verify_id_token(&token, "other", "n", NOW), Err(TokenError::Audience));
    assert_eq!(verifier.verify(&token, NOW), Err(TokenError::Audience));
}

#[test]
fn a_sasl_message_may_name_only_the_tokens_user() {
    let signer = Signer::new("one");
    let (verifier, token) = (signer.verifier(|| {}), signer.token("a,b", &[], 2_000));
    for (message, expected) in [
        (format!("n,,\x01auth=Bearer {token}\x01\x01"), None),
        (format!("n,a=a=2Cb,\x01host=h\x01auth=bearer {token}\x01k=v\x01\x01"), None),
        (format!("n,a=root,\x01auth=Bearer {token}\x01\x01"), Some(TokenError::OtherUser)),
        (format!("n,,\x01auth=Basic {token}\x01\x01"), Some(TokenError::Malformed)),
        (token.clone(), Some(TokenError::Malformed)),
    ] {
        assert_eq!(sasl::authenticate(&verifier, message.as_bytes(), NOW).err(), expected, "{message:?}");
    }
}
