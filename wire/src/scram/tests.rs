use super::*;

const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const CHALLENGE: &str =
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

fn login(mechanism: Mechanism, password: &str) -> AwaitsChallenge {
    AwaitsChallenge::new(mechanism, "user", password.as_bytes(), CLIENT_NONCE.to_owned())
}

#[test]
fn the_example_of_the_standard_is_followed_to_the_letter() {
    // RFC 7677, section 3. The SHA-512 values were computed with Python's hashlib.
    for (mechanism, proof, signature) in [
        (
            Mechanism::Sha256,
            "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
            "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
        ),
        (
            Mechanism::Sha512,
            "gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==",
            "ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==",
        ),
    ] {
        let first = login(mechanism, "pencil");
        assert_eq!(first.message(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let (last, response) = first.handle_challenge(CHALLENGE.as_bytes()).unwrap();
        let expected = format!("c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p={proof}");
        assert_eq!(response, expected);
        assert_eq!(last.handle_outcome(format!("v={signature}").as_bytes()), Ok(()));
        let forged = format!("v={}", encode(&vec![0; mechanism.key_bytes()]));
        assert_eq!(last.handle_outcome(forged.as_bytes()), Err(ScramError::Impostor));
        let refused = ScramError::Refused("invalid-proof".to_owned());
        assert_eq!(last.handle_outcome(b"e=invalid-proof"), Err(refused));
        assert_eq!(last.handle_outcome(b"welcome"), Err(ScramError::Malformed));
    }
}

#[test]
fn a_server_that_cannot_be_right_gets_no_proof() {
    let challenged = |message: String| {
        let outcome = login(Mechanism::Sha256, "pencil").handle_challenge(message.as_bytes());
        outcome.map(|_| ()).unwrap_err()
    };
    let iterations = |count: &str| CHALLENGE.replace("4096", count);
    assert_eq!(challenged(CHALLENGE.replace("r=rO", "r=rX")), ScramError::OtherNonce);
    assert_eq!(challenged(CHALLENGE.replace("%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", "")), ScramError::OtherNonce);
    assert_eq!(challenged(iterations("4095")), ScramError::Iterations(4095));
    assert_eq!(challenged(iterations("4000000000")), ScramError::Iterations(4_000_000_000));
    assert_eq!(challenged("e=unknown-user".to_owned()), ScramError::Refused("unknown-user".to_owned()));
    for malformed in ["", "r=a", "r=a,s=!,i=4096", "m=a,r=a,s=,i=4096", &iterations("x"), &iterations("-1")] {
        assert_eq!(challenged(malformed.to_owned()), ScramError::Malformed, "{malformed}");
    }
}

#[test]
fn names_are_escaped_and_passwords_are_not() {
    for name in ["user", "a,b=c", "=2C", "=", "", "söme=,"] {
        assert_eq!(unescape(&escape(name)).as_deref(), Some(name));
        assert!(!escape(name).contains(','));
    }
    for wrong in ["a=b", "=2c", "=", "a=3"] {
        assert_eq!(unescape(wrong), None, "{wrong}");
    }
}

#[test]
fn secrets_are_not_printed() {
    let first = login(Mechanism::Sha256, "pencil");
    assert!(!format!("{first:?}").contains(&format!("{:?}", b"pencil")), "{first:?}");
    let salted = SaltedPassword::from_bytes(Mechanism::Sha256, vec![77; 32]).unwrap();
    assert!(!format!("{salted:?}").contains("77"), "{salted:?}");
    assert!(SaltedPassword::from_bytes(Mechanism::Sha512, vec![77; 32]).is_none());
    let (last, _) = first.handle_challenge(CHALLENGE.as_bytes()).unwrap();
    assert_eq!(format!("{last:?}"), "AwaitsOutcome { .. }");
}
