use std::sync::Arc;
use std::time::Duration;

use rustls::SupportedProtocolVersion;
use rustls::version::{TLS12, TLS13};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::core::{ClientConfig, ConsumerConfig, ProducerConfig};
use crate::driver::tests::{Served, TOPIC, record};
use crate::driver::{Client, Start};
use crate::error::{ClientError, Fault};
use crate::security::testing::{Authority, Issued, NOW};
use crate::security::{Tls, TlsProblem};

const BOTH: [&SupportedProtocolVersion; 2] = [&TLS12, &TLS13];
const HOST: &[&str] = &["127.0.0.1"];

fn trusting(authority: &Authority) -> Tls {
    Tls::trusting_pem(authority.pem().as_bytes()).unwrap()
}

async fn connect(address: &str, tls: &Tls) -> Result<Client, ClientError> {
    let connecting = Client::connect_with(address, ClientConfig::default(), tls.clone());
    timeout(Duration::from_secs(10), connecting).await.unwrap()
}

/// Returns why a client cannot connect to a broker that uses `acceptor`.
async fn refused(acceptor: Option<TlsAcceptor>, tls: &Tls) -> TlsProblem {
    let served = Served::start_behind(1, acceptor).await;
    match connect(&served.address, tls).await.unwrap_err() {
        ClientError::Tls { problem, endpoint } => {
            assert_eq!(endpoint.to_string(), served.address);
            problem
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn records_round_trip_over_tls_despite_broken_connections() {
    let authority = Authority::new();
    for version in BOTH {
        let acceptor = Authority::acceptor(&authority.issue(HOST, NOW), None, &[version]);
        let served = Served::start_behind(2, Some(acceptor)).await;
        let client = connect(&served.address, &trusting(&authority)).await.unwrap();
        let producer = client.producer(ProducerConfig { batch_bytes: 50_000, ..ProducerConfig::default() });
        for number in 0..2000_u32 {
            producer.post(TOPIC, &record(number % 4, &[number as u8; 1000])).await.unwrap();
            if number % 500 == 250 {
                served.cut.notify_waiters();
            }
        }
        producer.close().await.unwrap();
        let consumer = client.consumer(ConsumerConfig::default());
        consumer.assign_topic(TOPIC, Start::Beginning).await.unwrap();
        let mut records = consumer.records();
        for _ in 0..2000 {
            let record = timeout(Duration::from_secs(10), records.next()).await.unwrap().unwrap().unwrap();
            let number = record.offset.get() as u32 * 4 + record.partition.get();
            assert_eq!(record.value.unwrap(), vec![number as u8; 1000]);
        }
    }
}

#[tokio::test]
async fn untrusted_broker_is_refused_with_the_reason() {
    let authority = Authority::new();
    let tls = trusting(&authority);
    let showing = |shown: &Issued| Some(Authority::acceptor(shown, None, &BOTH));
    // This CA has the same name but another key, as when all certificates are regenerated.
    let again = Authority::new().issue(HOST, NOW);
    assert_eq!(refused(showing(&again), &tls).await, TlsProblem::Untrusted);
    let others = authority.issue(&["localhost", "10.0.0.1"], NOW);
    let names = vec!["localhost".to_owned(), "10.0.0.1".to_owned()];
    assert_eq!(refused(showing(&others), &tls).await, TlsProblem::WrongName { names });
    let nameless = authority.issue(&[], NOW);
    assert_eq!(refused(showing(&nameless), &tls).await, TlsProblem::WrongName { names: Vec::new() });
    let expired = refused(showing(&authority.issue(HOST, (2000, 2001))), &tls).await;
    assert!(matches!(expired, TlsProblem::Expired { days: 9_000.. }), "{expired:?}");
    let early = refused(showing(&authority.issue(HOST, (3000, 3001))), &tls).await;
    assert!(matches!(early, TlsProblem::NotYetValid { days: 300_000.. }), "{early:?}");
    assert_eq!(refused(showing(&Authority::new().itself()), &tls).await, TlsProblem::Authority);
}

#[tokio::test]
async fn client_without_a_required_certificate_gets_that_error() {
    let (authority, clients) = (Authority::new(), Authority::new());
    let shown = authority.issue(HOST, NOW);
    let of_client = |issuer: &Authority| {
        let Issued { certificate, key } = issuer.issue(&["orders"], NOW);
        trusting(&authority).with_certificate_pem(certificate.as_bytes(), key.as_bytes()).unwrap()
    };
    for version in BOTH {
        let acceptor = || Some(Authority::acceptor(&shown, Some(&clients), &[version]));
        assert_eq!(refused(acceptor(), &trusting(&authority)).await, TlsProblem::CertificateDemanded);
        let unauthenticated = refused(acceptor(), &of_client(&authority)).await;
        assert!(matches!(unauthenticated, TlsProblem::CertificateRefused { .. }), "{unauthenticated:?}");
        let served = Served::start_behind(1, acceptor()).await;
        connect(&served.address, &of_client(&clients)).await.unwrap();
    }
}

#[tokio::test]
async fn plain_and_encrypted_ports_are_distinguished() {
    let authority = Authority::new();
    let tls = trusting(&authority);
    // A Ringmain broker without TLS closes the connection, as does one that is shutting down.
    for (response, expected, fault) in [
        ("", TlsProblem::HungUp, Fault::Retriable),
        ("HTTP/1.1 400 Bad Request\r\n\r\n", TlsProblem::NotSpoken, Fault::Caller),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                // Read first: closing with unread data resets the connection and discards the response.
                let _ = stream.read(&mut [0; 4096]).await;
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        let error = connect(&address, &tls).await.unwrap_err();
        assert!(matches!(&error, ClientError::Tls { problem, .. } if *problem == expected), "{error:?}");
        assert_eq!(error.fault(), fault);
        let remedy = "; switch TLS on in the broker, or connect without it";
        assert!(error.to_string().ends_with(remedy), "{error}");
    }

    let acceptor = Authority::acceptor(&authority.issue(HOST, NOW), None, &BOTH);
    let served = Served::start_behind(1, Some(acceptor)).await;
    let error = Client::connect(&served.address, ClientConfig::default()).await.unwrap_err();
    assert!(error.to_string().contains("takes encrypted connections alone"), "{error}");
}

#[tokio::test]
async fn a_handshake_that_does_not_end_counts_as_no_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    // This listener accepts connections and never responds.
    let silent = Arc::new(listener);
    let hasty = ClientConfig { connect_timeout: Duration::from_millis(100), ..ClientConfig::default() };
    let connecting = Client::connect_with(&address, hasty, trusting(&Authority::new()));
    let error = timeout(Duration::from_secs(10), connecting).await.unwrap().unwrap_err();
    assert!(
        matches!(&error, ClientError::Connect { reason, .. } if reason == "no answer in time"),
        "{error:?}"
    );
    drop(silent);
}
