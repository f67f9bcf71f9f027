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
        assert_eq!(
            verifier.verify(&signer.sign(&claims(changes.clone())), NOW).err().map(|refusal| refusal.error),
            expected,
            "{changes}"
        );
    }
}

#[test]
fn only_the_providers_signature_counts() {
    let (signer, claims) = (Signer::new("one"), claims(json!({})));
    let verifier = signer.verifier(|| {});
    let error = |token: &str| verifier.verify(token, NOW).err().map(|refusal| refusal.error);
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
    let errors = || {
        [&old, &new].map(|signer| {
            verifier.verify(&signer.token("ann", &[], 2_000), NOW).err().map(|refusal| refusal.error)
        })
    };
    assert_eq!(errors(), [None, Some(TokenError::UnknownKey)]);
    assert_eq!(REFRESHES.load(Ordering::Relaxed), 1);
    assert!(verifier.verify(&Signer::new("old").token("ann", &[], 2_000), NOW).is_err());
    assert_eq!(REFRESHES.load(Ordering::Relaxed), 2, "the key may have been replaced under its id");
    assert!(verifier.set_keys(KeySet::parse(&new.key_set()).unwrap()));
    assert_eq!(errors(), [Some(TokenError::UnknownKey), None]);
    verifier.set_keys(KeySet::parse(r#"{"keys":[{"kty":"oct","k":"AAAA"}]}"#).unwrap());
    assert_eq!((errors(), verifier.has_keys()), ([Some(TokenError::UnknownKey); 2], false));
}

#[test]
fn keys_for_other_purposes_are_skipped() {
    let set = Signer::new("one").key_set();
    let is_usable = |field: &str| {
        !KeySet::parse(&set.replace("\"kid\"", &format!("{field},\"kid\""))).unwrap().is_empty()
    };
    let fields =
        [r#""use":"sig""#, r#""key_ops":["verify"]"#, r#""use":"enc""#, r#""key_ops":["deriveKey"]"#];
    assert_eq!(fields.map(is_usable), [true, true, false, false]);
}

#[test]
fn an_id_token_is_for_one_client_and_one_login() {
    let signer = Signer::new("one");
    let (verifier, token) = (
        signer.verifier(|| {}),
        signer.sign(&claims(json!({ "aud": ["console", "second"], "azp": "console", "nonce": "n" }))),
    );
    let error = |client, nonce| {
        verifier.verify_id_token(&token, client, Some(nonce), NOW).err().map(|refusal| refusal.error)
    };
    assert_eq!(
        [error("console", "n"), error("console", "m"), error("other", "n")],
        [None, Some(TokenError::Nonce), Some(TokenError::Audience)]
    );
    assert_eq!(error("second", "n"), Some(TokenError::Audience));
    assert_eq!(
        verifier.verify(&token, NOW),
        Err(TokenRefusal { error: TokenError::Audience, user: Some("ann".into()) })
    );
}

#[test]
fn the_access_token_of_a_login_adds_denials_and_must_not_omit_roles() {
    let signer = Signer::new("one");
    let mut verifier = signer.verifier(|| {});
    verifier.rules.roles_claim = "groups".to_owned();
    let mut identity = verifier.verify(&signer.sign(&claims(json!({}))), NOW).unwrap();
    let mut add =
        |changes| verifier.add_denials(&mut identity, &signer.sign(&claims(changes))).map_err(|it| it.error);
    assert_eq!(add(json!({ "hasgroups": true })), Err(TokenError::RolesOmitted));
    assert_eq!(add(json!({ "groups": [{ "name": "temps" }] })), Err(TokenError::RolesFormat));
    assert_eq!(
        add(json!({ "hasgroups": true, "padding": "x".repeat(20_000) })),
        Err(TokenError::RolesOmitted)
    );
    assert_eq!([(); 2].map(|()| add(json!({ "groups": ["temps"] }))), [Ok(()); 2]);
    assert_eq!(add(json!({ "iss": "http://adfs.example/services/trust", "groups": ["guests"] })), Ok(()));
    assert_eq!(*identity.roles, [format!("{DENY_ONLY}temps"), format!("{DENY_ONLY}guests")]);
}

#[test]
fn a_sasl_message_may_name_only_the_tokens_user() {
    let signer = Signer::new("one");
    let (verifier, token) = (signer.verifier(|| {}), signer.token("a, b", &[], 2_000));
    for (message, expected) in [
        (format!("n,,\x01auth=Bearer {token}\x01\x01"), None),
        (format!("n,a=a=2C b,\x01host=h\x01auth=bearer {token}\x01k=v\x01\x01"), None),
        (format!("n,a=root,\x01auth=Bearer {token}\x01\x01"), Some(TokenError::OtherUser)),
        (format!("n,,\x01auth=Basic {token}\x01\x01"), Some(TokenError::Malformed)),
        (token.clone(), Some(TokenError::Malformed)),
    ] {
        assert_eq!(
            sasl::authenticate(&verifier, message.as_bytes(), NOW).err().map(|refusal| refusal.error),
            expected,
            "{message:?}"
        );
    }
}

/// Verifies a token with these changes to its claims, under rules with these changes.
fn verify(changes: Value, change_rules: impl Fn(&mut TokenRules)) -> Result<Identity, TokenError> {
    let signer = Signer::new("one");
    let mut verifier = signer.verifier(|| {});
    verifier.rules.roles_claim = "groups".to_owned();
    change_rules(&mut verifier.rules);
    verifier.verify(&signer.sign(&claims(changes)), NOW).map_err(|refusal| refusal.error)
}

#[test]
fn doubtful_tokens_are_refused_unless_there_is_an_exception() {
    use TokenError::{IdToken, RolesFormat, RolesOmitted, UnverifiedEmail};
    for (changes, error, exception) in [
        (json!({ "_claim_names": { "groups": "src1" } }), RolesOmitted, "unknown-roles"),
        (json!({ "hasgroups": true }), RolesOmitted, "unknown-roles"),
        (json!({ "groups": [{ "name": "guests" }] }), RolesFormat, "unknown-roles"),
        (json!({ "groups": { "guests": {} } }), RolesFormat, "unknown-roles"),
        (json!({ "email": "a@b", "email_verified": false }), UnverifiedEmail, "unverified-email"),
        (json!({ "email": "a@b", "email_verified": "False" }), UnverifiedEmail, "unverified-email"),
        (json!({ "email": "a@b" }), UnverifiedEmail, "unverified-email"),
        (json!({ "email": "a@b", "xms_edov": false }), UnverifiedEmail, "unverified-email"),
        (json!({ "cnf": { "jkt": "key" } }), TokenError::Bound, "bound-tokens"),
        (json!({ "nonce": "n" }), IdToken, "id-tokens"),
        (json!({ "at_hash": "h" }), IdToken, "id-tokens"),
        (json!({ "typ": "ID" }), IdToken, "id-tokens"),
        (json!({ "token_type": "refresh" }), IdToken, "id-tokens"),
        (json!({ "type": "refresh" }), IdToken, "id-tokens"),
        (json!({ "typ": "rt+jwt" }), IdToken, "id-tokens"),
        (json!({ "token_use": "id" }), IdToken, "id-tokens"),
        (json!({ "tokenName": "id_token" }), IdToken, "id-tokens"),
        (json!({ "tokenType": "refresh-token", "scope": "openid" }), IdToken, "id-tokens"),
    ] {
        let accepting = |names| {
            verify(changes.clone(), |rules| {
                (rules.user_claim, rules.exceptions) =
                    ("email,sub".to_owned(), Exceptions::parse(names).unwrap());
            })
        };
        assert_eq!([accepting("").err(), accepting(exception).err()], [Some(error), None], "{changes}");
    }
    for groups in [json!("guests"), json!(["guests"]), json!([{ "name": "a" }, { "id": "guests" }])] {
        assert_eq!(
            verify(json!({ "groups": groups }), |rules| rules.roles_claim.push_str(".name")),
            Err(RolesFormat)
        );
    }
    let logout = json!({ "events": { "http://schemas.openid.net/event/backchannel-logout": {} } });
    assert_eq!(
        verify(logout, |rules| rules.exceptions = Exceptions::parse("id-tokens").unwrap()),
        Err(TokenError::EventToken)
    );
    for changes in [
        json!({ "nonce": "n", "typ": "Bearer" }),
        json!({ "email": "a@b", "email_verified": false }),
        json!({ "_claim_names": { "group": "src1" } }),
    ] {
        assert!(verify(changes.clone(), |_| {}).is_ok(), "{changes}");
    }
}

#[test]
fn an_address_names_a_user_if_it_is_verified_or_another_claim_has_it() {
    for (claim, changes) in [
        ("email", json!({ "email": "a@b", "email_verified": "true" })),
        ("email", json!({ "email": "a@b", "xms_edov": true })),
        ("upn", json!({ "email": "a@b", "upn": "a@b" })),
    ] {
        assert!(
            verify(changes.clone(), |rules| claim.clone_into(&mut rules.user_claim)).is_ok(),
            "{changes}"
        );
    }
}

#[test]
fn only_a_missing_user_claim_is_replaced_by_the_next() {
    let user =
        |name| verify(json!({ "name": name }), |rules| "name,sub".clone_into(&mut rules.user_claim)).err();
    let refused = Some(TokenError::NoUser);
    assert_eq!([json!(null), json!(""), json!(["bob"]), json!(7)].map(user), [None, None, refused, refused]);
}

#[test]
fn an_unverified_address_is_refused_as_the_subject_too() {
    let changes = json!({ "sub": "a@b", "email": "a@b", "email_verified": false });
    assert_eq!(verify(changes, |_| {}), Err(TokenError::UnverifiedEmail));
}

#[test]
fn a_claim_with_a_dotted_name_hides_no_nested_roles() {
    let changes = json!({ "realm.roles": ["staff"], "realm": { "roles": ["guests"] } });
    let identity = verify(changes, |rules| "realm.roles".clone_into(&mut rules.roles_claim)).unwrap();
    assert_eq!(
        identity.roles.iter().map(|role| &**role).collect::<std::collections::BTreeSet<&str>>(),
        ["guests", "staff"].into()
    );
}

#[test]
fn the_parts_of_a_string_of_roles_only_deny_unless_there_is_a_delimiter() {
    use crate::permissions::{Acl, AlterAcls, Caller, Kind, Operation, Permissions, Resource};
    let acl = |role: &str, name: &str, is_allowed| Acl {
        kind: Kind::Topic,
        is_allowed,
        ..Acl::of_membership(role, name)
    };
    let (mut permissions, everybody) =
        (Permissions::default(), Acl { principal: "User:*".to_owned(), ..acl("", "open", true) });
    let add = vec![
        everybody,
        acl("day guests", "open", false),
        acl("guests", "open", false),
        acl("cn=guests2,ou=x", "open", false),
        acl("admins", "closed", true),
    ];
    permissions.alter(&AlterAcls { add, ..AlterAcls::default() });
    for (groups, delimiter, expected) in [
        ("admins", None, [true, true]),
        ("junior admins", None, [true, false]),
        ("admins guests", None, [false, false]),
        ("cn=staff,ou=x;cn=guests2,ou=x", None, [false, false]),
        ("[admins, day guests]", None, [false, false]),
        ("admins, guests", Some(","), [false, true]),
    ] {
        let roles =
            verify(json!({ "groups": groups }), |rules| rules.roles_delimiter = delimiter.map(str::to_owned))
                .unwrap()
                .roles;
        let (roles, ann) =
            (decode_roles(&encode_roles(&roles)).unwrap(), Caller { user: Some("ann"), address: None });
        let may_read = |topic| permissions.judge(ann, &roles, Operation::Read, Resource::topic(topic)).0;
        assert_eq!(["open", "closed"].map(may_read), expected, "{groups}");
    }
}

#[test]
fn claims_are_found_as_providers_write_them() {
    let kubernetes =
        json!({ "kubernetes.io": { "namespace": "shop", "serviceaccount": { "name": "billing" } } });
    for (changes, user_claim, roles_claim, expected) in [
        (kubernetes, "kubernetes.io.serviceaccount.name", "kubernetes.io.namespace", "billing shop"),
        (json!({ "client_id": "job", "groups": [7] }), "preferred_username,client_id", "groups", "job 7"),
        (json!({ "groups": [{ "name": "a" }, { "name": "b" }] }), "sub", "groups.name", "ann a b"),
        (json!({ "urn:roles": { "a": {}, "b": {} } }), "sub", "urn:roles.*", "ann a b"),
        (
            json!({ "aud": null, "token_use": "access", "client_id": "ringmain", "cognito:groups": ["a"] }),
            "sub",
            "cognito:groups",
            "ann a",
        ),
    ] {
        let identity = verify(changes, |rules| {
            (rules.user_claim, rules.roles_claim) = (user_claim.to_owned(), roles_claim.to_owned());
        })
        .unwrap();
        assert_eq!(format!("{} {}", identity.user, identity.roles.join(" ")), expected);
    }
    assert_eq!(
        verify(json!({ "aud": "other", "token_use": "access", "client_id": "ringmain" }), |_| {}),
        Err(TokenError::Audience)
    );
}

#[test]
fn rsa_signatures_are_verified() {
    use ring::signature::{
        RSA_PKCS1_SHA256, RSA_PSS_SHA256, RsaEncoding, RsaKeyPair, RsaPublicKeyComponents,
    };
    let pem = include_str!("../../../tests/fixtures/tls/rsa.pkcs1.pem")
        .lines()
        .filter(|line| !line.starts_with('-'));
    let key =
        RsaKeyPair::from_der(&base64::prelude::BASE64_STANDARD.decode(pem.collect::<String>()).unwrap())
            .unwrap();
    let RsaPublicKeyComponents::<Vec<u8>> { n, e } = key.public().into();
    let [n, e] = [n, e].map(|number| URL_SAFE_NO_PAD.encode(number));
    let verifier = Signer::new("one").verifier(|| {});
    verifier
        .set_keys(KeySet::parse(&json!({ "keys": [{ "kty": "RSA", "n": n, "e": e }] }).to_string()).unwrap());
    let is_accepted = |algorithm: &str, padding: &'static dyn RsaEncoding| {
        let signed = [json!({ "alg": algorithm }), claims(json!({}))]
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let mut signature = vec![0; key.public().modulus_len()];
        key.sign(padding, &ring::rand::SystemRandom::new(), signed.as_bytes(), &mut signature).unwrap();
        verifier.verify(&format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)), NOW).is_ok()
    };
    assert!(is_accepted("RS256", &RSA_PKCS1_SHA256) && is_accepted("PS256", &RSA_PSS_SHA256));
    assert!(!is_accepted("RS256", &RSA_PSS_SHA256));
}

#[test]
fn tokens_and_roles_beyond_the_size_of_a_handshake_are_refused() {
    let signer = Signer::new("one");
    let verifier = signer.verifier(|| {});
    for (count, expected) in [(100, None), (1_000, Some(TokenError::Malformed))] {
        let roles = Vec::from_iter((0..count).map(|number| format!("{number:036}")));
        let token = signer.token("ann", &Vec::from_iter(roles.iter().map(String::as_str)), 2_000);
        assert_eq!(verifier.verify(&token, NOW).err().map(|refusal| refusal.error), expected);
        let mut identity = verifier.verify(&signer.token("ann", &[], 2_000), NOW).unwrap();
        assert_eq!(verifier.add_denials(&mut identity, &token).err().map(|refusal| refusal.error), expected);
    }
}
