use super::testing::change;
use super::*;

#[test]
fn quota_precedence_matches_kafka() {
    let order = [
        "user=ann client-id=app",
        "user=ann client-id",
        "user=ann",
        "user client-id=app",
        "user client-id",
        "user",
        "client-id=app",
        "client-id",
    ];
    let mut quotas = Quotas::default();
    for entity in order.into_iter().chain(["user=bob", "user=ann client-id=other", "client-id=other"]) {
        quotas.alter(&change(entity, "producer_byte_rate", Some(1.0)).unwrap());
    }
    quotas.alter(&change("client-id", "consumer_byte_rate", Some(1.0)).unwrap());
    assert!(quotas.of_client(Key::Consume, "ann", "app").is_some(), "one key does not hide another");
    for entity in order {
        let gone = change(entity, "producer_byte_rate", None).unwrap();
        assert_eq!(quotas.of_client(Key::Produce, "ann", "app").map(|found| found.0), Some(&gone.entity));
        quotas.alter(&gone);
    }
    assert_eq!((quotas.of_client(Key::Produce, "ann", "app"), quotas.count()), (None, 4));
}

#[test]
fn an_address_is_found_however_it_was_written() {
    let mut quotas = Quotas::default();
    for (entity, rate) in [("ip=::ffff:10.0.0.1", 1.0), ("ip=0:0:0:0:0:0:0:1", 2.0), ("ip", 3.0)] {
        quotas.alter(&change(entity, "connection_creation_rate", Some(rate)).unwrap());
    }
    let rate = |address: &str| quotas.of_address(address.parse().unwrap()).unwrap().1.to_string();
    assert_eq!(["10.0.0.1", "::1", "10.0.0.2"].map(rate), ["1", "2", "3"]);
}

#[test]
fn quota_that_could_never_apply_is_refused() {
    for (entity, key, value, problem) in [
        ("", "producer_byte_rate", 1.0, "Invalid empty"),
        ("group=a", "producer_byte_rate", 1.0, "Unhandled"),
        ("user=", "producer_byte_rate", 1.0, "Empty user"),
        ("user=a user=b", "producer_byte_rate", 1.0, "duplicate"),
        ("user=a ip", "producer_byte_rate", 1.0, "combination"),
        ("ip=10.0.0.0/8", "connection_creation_rate", 1.0, "not an IP address"),
        ("ip", "producer_byte_rate", 1.0, "Invalid configuration key"),
        ("user", "connection_creation_rate", 1.0, "Invalid configuration key"),
        ("user", "request_percentage", 0.0, "greater than 0"),
        ("ip", "request_percentage", 50.0, "Invalid configuration key"),
        ("user", "producer_byte_rate", 0.0, "greater than 0"),
        ("user", "controller_mutation_rate", f64::NAN, "greater than 0"),
        ("user", "controller_mutation_rate", f64::INFINITY, "too large"),
        ("user", "consumer_byte_rate", 1.5, "fractional"),
        ("ip", "connection_creation_rate", 3e9, "too large"),
    ] {
        let reported = change(entity, key, Some(value)).unwrap_err();
        assert!(reported.contains(problem), "{entity}, {key}: {reported}");
    }
    assert!(change("user", "controller_mutation_rate", Some(0.5)).is_ok());
}

#[test]
fn a_request_percentage_is_kept_beside_the_quotas_that_limit() {
    let (mut quotas, ann) = (Quotas::default(), Entity::parse([("user", Some("ann"))]).unwrap());
    let mut alter = |key, value| {
        let change = change("user=ann", key, value).unwrap();
        assert_eq!(AlterQuota::parse(&change.request()).as_ref(), Ok(&change));
        quotas.alter(&change);
        let values: Vec<_> = quotas.values(&ann).map(|(key, rate)| format!("{key}={rate}")).collect();
        (values.join(" "), quotas.count())
    };
    assert_eq!(alter("request_percentage", Some(12.5)), ("request_percentage=12.5".to_owned(), 1));
    assert_eq!(alter("producer_byte_rate", Some(9.0)).0, "producer_byte_rate=9 request_percentage=12.5");
    assert_eq!(alter("producer_byte_rate", None), ("request_percentage=12.5".to_owned(), 1));
    assert_eq!(alter("request_percentage", None), (String::new(), 0));
}
