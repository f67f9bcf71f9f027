use proptest::prelude::*;
use ringmain_wire::scram::{AwaitsChallenge, ScramError};

use super::*;

const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

fn credentials(mechanism: Mechanism, password: &str) -> Credentials {
    let salt = decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    Credentials::of_password(mechanism, password, salt, 4096).unwrap()
}

/// Returns the broker's final message to a client that sends these two messages.
fn log_in(credentials: Credentials, opening: &str, response: &str) -> Result<String, Refusal> {
    let (challenge, _) = Opening::parse(opening.as_bytes())?.challenge(credentials, SERVER_NONCE);
    challenge.finish(response.as_bytes())
}

/// Returns the broker's final message to a correct client with the given password and nonce.
fn client_logs_in(
    credentials: Credentials,
    user: &str,
    password: &str,
) -> Result<Result<(), ScramError>, Refusal> {
    let client =
        AwaitsChallenge::new(credentials.mechanism(), user, password.as_bytes(), "fyko+d2lbbFg".to_owned());
    let opening = Opening::parse(client.message().as_bytes())?;
    assert_eq!(opening.user(), user);
    let (challenge, message) = opening.challenge(credentials, SERVER_NONCE);
    let (client, response) = client.handle_challenge(message.as_bytes()).unwrap();
    Ok(client.handle_outcome(challenge.finish(response.as_bytes())?.as_bytes()))
}

#[test]
fn the_example_of_the_standard_is_followed_to_the_letter() {
    // RFC 7677, section 3.
    let opening = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    let nonce = format!("rOprNGfwEbeRWgbNEkqO{SERVER_NONCE}");
    let kept = credentials(Mechanism::Sha256, "pencil");
    let (_, message) = Opening::parse(opening.as_bytes()).unwrap().challenge(kept.clone(), SERVER_NONCE);
    assert_eq!(message, format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"));
    let response = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    let outcome = log_in(kept.clone(), opening, &response);
    assert_eq!(outcome.as_deref(), Ok("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));

    let responded = |from: &str, to: &str| log_in(kept.clone(), opening, &response.replace(from, to));
    assert_eq!(responded("hNlF$k0", "hNlF$k1"), Err(Refusal::Changed), "the nonce is another one");
    assert_eq!(responded("r=rOpr", "r=rOprNGfwEbeRWgbNEkqOrOprNGfwEbeRWgbNEkqOrOpr"), Err(Refusal::Changed));
    assert_eq!(responded("biws", "eSws"), Err(Refusal::Changed), "it could bind, and could not before");
    assert_eq!(responded("p=dHzb", "p=dHzc"), Err(Refusal::WrongProof));
    assert_eq!(responded("p=dHzb", "p="), Err(Refusal::Malformed));
    assert_eq!(responded(",p=", ",q="), Err(Refusal::Malformed));
    assert_eq!(log_in(credentials(Mechanism::Sha256, "pen"), opening, &response), Err(Refusal::WrongProof));
}

#[test]
fn client_that_repeats_its_nonce_is_accepted() {
    // As librdkafka 2.6.0 does; computed with Python's hashlib.
    let nonce = format!("rOprNGfwEbeRWgbNEkqOrOprNGfwEbeRWgbNEkqO{SERVER_NONCE}");
    let response = format!("c=biws,r={nonce},p=1Y75+q7XaCGJj/r6vyQWwoNxSzV5ksS8xhp5Lqyriec=");
    let opening = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    let outcome = log_in(credentials(Mechanism::Sha256, "pencil"), opening, &response);
    assert_eq!(outcome.as_deref(), Ok("v=3svB0h5EwFJ/+WVn2GpJ5uBzW8HEv9nm1rcYAhYlm0A="));
}

#[test]
fn messages_that_ask_for_more_or_less_are_refused() {
    let parse = |message: &str| Opening::parse(message.as_bytes()).map(|opening| opening.user);
    let user = |name: &str| Ok(name.to_owned());
    assert_eq!(parse("y,,n=a=2Cb=3Dc,r=x,extension=7"), user("a,b=c"));
    assert_eq!(parse("n,a=a=2Cb,n=a=2Cb,r=x"), user("a,b"));
    for message in ["p=tls-unique,,n=user,r=x", "n,a=root,n=user,r=x", "n,,m=more,n=user,r=x"] {
        assert_eq!(parse(message), Err(Refusal::NotOffered), "{message}");
    }
    for message in [
        "",
        "n",
        "n,,",
        "n,,n=user",
        "n,,n=user,r=",
        "n,,n=,r=x",
        "n,,r=x,n=user",
        "n,,n=a=2,r=x",
        "x,,n=user,r=x",
        "n,root,n=user,r=x",
        "n,,n=user,r=\u{e4}",
        "n,,n=us\0er,r=x",
    ] {
        assert_eq!(parse(message), Err(Refusal::Malformed), "{message:?}");
    }
    assert_eq!(Opening::parse(b"n,,n=\xff,r=x"), Err(Refusal::Malformed));
}

#[test]
fn a_user_that_does_not_exist_looks_like_one_with_another_password() {
    for mechanism in Mechanism::ALL {
        let invented = |user, secret| Credentials::invented(mechanism, user, secret);
        let ghost = invented("ghost", b"secret");
        assert_eq!(client_logs_in(ghost.clone(), "ghost", "pencil"), Err(Refusal::WrongProof));
        assert!(!ghost.accept("pencil"));
        assert_eq!(ghost.salt(), invented("ghost", b"secret").salt(), "asked twice");
        assert_ne!(ghost.salt(), invented("ghoul", b"secret").salt());
        assert_ne!(ghost.salt(), invented("ghost", b"public").salt(), "anybody could work it out");
        assert_eq!(ghost.iterations(), ITERATIONS_DEFAULT);
        // Even a client that finds the keys cannot log in.
        let (stored, _) = ghost.keys();
        assert!(!ghost.matches_stored_key(stored));
    }
}

#[test]
fn a_salt_is_a_number_of_130_bits_as_kafka_writes_it() {
    // 2^130 - 1
    assert_eq!(salt([255; SALT_SEED_BYTES]), b"1omfro7zwmumr3umxudzyj6scf");
    let mut seed = [0; SALT_SEED_BYTES];
    seed[SALT_SEED_BYTES - 2..].copy_from_slice(&[1, 2]);
    assert_eq!(salt(seed), b"76");
}

#[test]
fn rounds_and_keys_have_their_limits() {
    let made = |iterations| Credentials::of_password(Mechanism::Sha256, "a", vec![1], iterations).is_some();
    assert_eq!([4095, 4096, 16_384, 16_385].map(made), [false, true, true, false]);
    let kept = credentials(Mechanism::Sha256, "pencil");
    let (stored, server) = kept.keys();
    let again = |stored: &[u8]| {
        let (salt, iterations) = (kept.salt().to_vec(), kept.iterations());
        Credentials::of_keys(Mechanism::Sha256, salt, iterations, stored.to_vec(), server.to_vec())
    };
    assert_eq!(again(stored).as_ref(), Some(&kept));
    assert_eq!(again(&stored[1..]), None);
    assert_eq!(format!("{kept:?}"), "Credentials { mechanism: Sha256, iterations: 4096, .. }");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn the_right_password_and_no_other_lets_a_user_in(
        user in "[^\0]{1,20}",
        password in ".{1,20}",
        is_short in any::<bool>(),
    ) {
        let mechanism = if is_short { Mechanism::Sha256 } else { Mechanism::Sha512 };
        let kept = credentials(mechanism, &password);
        prop_assert_eq!(client_logs_in(kept.clone(), &user, &password), Ok(Ok(())));
        prop_assert!(kept.accept(&password));
        let other = format!("{password}x");
        prop_assert_eq!(client_logs_in(kept.clone(), &user, &other), Err(Refusal::WrongProof));
        prop_assert!(!kept.accept(&other));
    }
}
