//! Tests the embedded broker that users start in their own tests.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::num::NonZeroU8;
use std::sync::Barrier;

use ringmain_client::{ClientError, GroupConfig, Offset, ProduceRecord, ProducerConfig};
use ringmain_testing::TestBroker;

use super::cluster::read;

fn post(broker: &TestBroker, value: &str) {
    let producer = broker.blocking_client().unwrap().producer(ProducerConfig::default());
    producer.post("orders", &ProduceRecord::new(value)).unwrap();
    producer.close().unwrap();
}

#[tokio::test]
async fn an_async_test_keeps_its_client_and_its_group_over_a_restart() {
    let shards = NonZeroU8::new(2).unwrap();
    let mut broker = TestBroker::builder().shards(shards).topic("orders", 1).start().unwrap();
    let client = broker.client().await.unwrap();
    let producer = client.producer(ProducerConfig::default());
    let mut orders = client.subscribe("billing", &["orders"], GroupConfig::default()).await.unwrap();
    for offset in (0..2).map(Offset) {
        let delivered = producer.send("orders", &ProduceRecord::new("two coffees")).await.unwrap().await;
        assert_eq!(delivered.unwrap().offset, Some(offset));
        assert_eq!(orders.next_record().await.unwrap().offset, offset);
        orders.commit().await.unwrap();
        broker.restart().unwrap();
    }
    broker.stop().unwrap();
    assert!(matches!(broker.client().await, Err(ClientError::Connect { .. })));
    let directory = broker.data_dir().to_owned();
    assert!(directory.exists());
    drop(broker);
    assert!(!directory.exists());
}

#[test]
fn concurrent_test_brokers_are_isolated_with_and_without_io_uring() {
    let all = Barrier::new(4);
    let test = |number: u32| {
        let is_in_container = number % 2 == 1;
        if is_in_container {
            ringmain_tests::container::enter().unwrap();
        }
        let started = TestBroker::builder().topic("orders", 1).start();
        all.wait();
        let mut broker = started.unwrap();
        post(&broker, &number.to_string());
        broker.restart().unwrap();
        let client = broker.blocking_client().unwrap();
        assert_eq!(read(&client, "orders", 0, 1), [(0, number.to_string())]);
        assert!(!is_in_container || client.drivers().unwrap()[0].driver == "epoll");
    };
    std::thread::scope(|scope| (0..4).for_each(|number| drop(scope.spawn(move || test(number)))));
}

#[test]
fn it_serves_kafka_and_http() {
    let broker = TestBroker::start().unwrap();
    let mut kafka = TcpStream::connect(broker.kafka_address()).unwrap();
    // ApiVersions 0 with the correlation id 7, from a client without a name.
    kafka.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 255, 255]).unwrap();
    let mut response = [0; 10];
    kafka.read_exact(&mut response).unwrap();
    assert_eq!(response[4..], [0, 0, 0, 7, 0, 0]);
    let mut http = TcpStream::connect(broker.http_address()).unwrap();
    http.write_all(b"GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    http.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[test]
fn a_start_that_fails_says_why_and_leaves_nothing() {
    let parent = super::directory();
    let builder = || TestBroker::builder().directory_in(parent.path());
    let refused = builder().topic("no spaces", 1).start().unwrap_err();
    assert!(format!("{refused:?}").contains("not created topic \"no spaces\": "), "{refused}");
    assert_eq!(parent.path().read_dir().unwrap().count(), 0);
    let nowhere = builder().directory_in(parent.path().join("missing")).start().unwrap_err();
    assert!(nowhere.to_string().contains("TMPDIR"), "{nowhere}");
}
