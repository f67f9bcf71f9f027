//! Tests what the native client reports to an application while its broker is down.

use std::num::NonZeroU32;
use std::time::Duration;

use ringmain_client::blocking::Producer;
use ringmain_client::{
    CircuitBreaker, CircuitState, ClientError, Delivered, Fault, GroupConfig, Offset, ProduceRecord,
    ProducerConfig, Progress,
};
use ringmain_testing::TestBroker;

use super::cluster::{read, wait};

const SOON: Duration = Duration::from_millis(200);

fn send(producer: &Producer, value: &str) -> Result<Delivered, ClientError> {
    producer.send("orders", &ProduceRecord::new(value))?.wait()
}

#[test]
fn an_unsent_record_is_reported_once_as_unsent_and_is_not_stored() {
    let mut broker = TestBroker::builder().topic("orders", 1).start().unwrap();
    let client = broker.blocking_client().unwrap();
    let patient = client.producer(ProducerConfig::default());
    send(&patient, "before").unwrap();
    broker.stop().unwrap();
    wait(|| client.metrics().connections, |connections| *connections == 0);
    let hasty = client.producer(ProducerConfig { delivery_timeout: SOON, ..ProducerConfig::default() });
    let unknown_topic = hasty.post("invoices", &ProduceRecord::new("unsent")).unwrap_err();
    for error in [send(&hasty, "unsent").unwrap_err(), unknown_topic] {
        assert!(matches!(error, ClientError::TimedOut { .. }), "{error}");
        assert_eq!(error.progress(), Progress::NotSent, "{error}");
    }
    assert_eq!(hasty.close(), Ok(()));
    broker.restart().unwrap();
    assert_eq!(send(&patient, "after").unwrap().offset, Some(Offset(1)));
}

#[test]
fn the_circuit_breaker_opens_while_the_broker_is_away_and_closes_when_it_is_back() {
    let mut broker = TestBroker::builder().topic("orders", 1).start().unwrap();
    let breaker = CircuitBreaker::default().after_failures(NonZeroU32::new(2).unwrap()).open_for(SOON);
    let client = broker.blocking_client().unwrap().with_circuit_breaker(breaker);
    let patient = client.producer(ProducerConfig::default());
    let hasty = client.producer(ProducerConfig { delivery_timeout: SOON, ..ProducerConfig::default() });
    send(&patient, "before").unwrap();
    broker.stop().unwrap();
    wait(|| client.metrics().connections, |connections| *connections == 0);
    let status = || (client.metrics().circuit, client.metrics().circuit_opened);
    let is_refused = |error: &ClientError| matches!(error, ClientError::CircuitOpen { .. });
    for expected in [(CircuitState::Closed, 0), (CircuitState::Open, 1)] {
        assert!(!is_refused(&send(&hasty, "fails").unwrap_err()));
        assert_eq!(status(), expected);
    }
    // After the pause, one trial request fails and reopens the circuit.
    wait(|| send(&hasty, "tries").unwrap_err(), |error| !is_refused(error));
    assert_eq!(status(), (CircuitState::Open, 2));
    let trial = wait(|| patient.send("orders", &ProduceRecord::new("after")), Result::is_ok).unwrap();
    let refused = send(&hasty, "refused").unwrap_err();
    assert!(is_refused(&refused) && !refused.may_have_happened(), "{refused}");
    assert_eq!(status(), (CircuitState::HalfOpen, 2));
    broker.restart().unwrap();
    trial.wait().unwrap();
    assert_eq!(status(), (CircuitState::Closed, 2));
    assert_eq!(read(&client, "orders", 0, 2), [(0, "before".to_owned()), (1, "after".to_owned())]);
}

#[test]
fn a_member_that_took_too_long_has_lost_its_partition_and_reads_on() {
    let broker = TestBroker::builder().topic("orders", 1).start().unwrap();
    let client = broker.blocking_client().unwrap();
    send(&client.producer(ProducerConfig::default()), "slow").unwrap();
    let config = GroupConfig::default().commit_by_hand().rebalance_timeout(SOON);
    let mut member = client.subscribe("billing", &["orders"], config).unwrap();
    let record = member.next_record().unwrap();
    wait(|| member.assignment(), Vec::is_empty);
    let error = member.commit().unwrap_err();
    assert!(error.is_partition_lost() && error.fault() == Fault::Retriable, "{error}");
    assert_eq!(member.next_record().unwrap(), record);
}
