//! Tests the native client's transactions on whole nodes.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use ringmain_client::blocking::{Client, Transaction, TransactionalProducer};
use ringmain_client::{
    ClientConfig, ClientError, ErrorCode, GroupConfig, Offset, PartitionIndex, ProduceRecord, ProducerConfig,
    Start, TransactionErrorCode as Code,
};

use super::cluster::{Cluster, create, read, wait};
use super::{client_of, directory, start_node};

const ID: &str = "billing-1";
/// A timeout that does not expire during a test.
const LONG: Duration = Duration::from_secs(600);

fn producer(client: &Client, timeout: Duration) -> TransactionalProducer {
    client.transactional_producer(ID, timeout, ProducerConfig::default()).unwrap()
}

/// Returns an open transaction that has stored `value` in the first `partitions` partitions of `out`.
fn stored<'a>(producer: &'a mut TransactionalProducer, partitions: u32, value: &str) -> Transaction<'a> {
    let mut transaction = producer.begin().unwrap();
    for index in (0..partitions).map(PartitionIndex) {
        transaction.send("out", &ProduceRecord::new(value).partition(index)).unwrap();
    }
    transaction.flush().unwrap();
    transaction
}

fn values(client: &Client, partition: u32, count: usize) -> Vec<String> {
    read(client, "out", partition, count).into_iter().map(|(_, value)| value).collect()
}

fn post(client: &Client, topic: &str, value: &str) {
    let producer = client.producer(ProducerConfig::default());
    producer.post(topic, &ProduceRecord::new(value).partition(PartitionIndex(0))).unwrap();
    producer.close().unwrap();
}

fn end(client: &Client) -> Offset {
    client.offset_of("out", PartitionIndex(0), Start::End).unwrap()
}

fn code(outcome: Result<(), ClientError>) -> Code {
    match outcome {
        Err(ClientError::Transaction { code, .. }) => code,
        other => panic!("{other:?}"),
    }
}

/// Runs a test on a node with the topic `out`.
fn on_a_node(test: impl FnOnce(&Client, &str)) {
    let directory = directory();
    let node = start_node(directory.path(), 2);
    let client = client_of(&node);
    create(&client, "out", 2, 1);
    test(&client, &node.native().to_string());
    drop(client);
    node.stop().unwrap();
}

#[test]
fn only_what_is_committed_is_read() {
    on_a_node(|client, _| {
        // Use many batches and a small buffer.
        let config = ProducerConfig {
            batch_bytes: 1_000,
            buffer_bytes_max: 5_000,
            record_bytes_max: 100,
            ..ProducerConfig::default()
        };
        let mut producer = client.transactional_producer(ID, LONG, config).unwrap();
        stored(&mut producer, 2, "aborted").abort().unwrap();
        drop(stored(&mut producer, 2, "dropped"));
        let mut failed = stored(&mut producer, 2, "failed");
        let refused = failed.send("out", &ProduceRecord::new(&[0_u8; 101])).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::MessageTooLarge);
        assert_eq!(failed.commit(), Err(refused));
        producer.begin().unwrap().commit().unwrap();

        let numbers: Vec<String> = (0..200).map(|number| number.to_string()).collect();
        let mut transaction = producer.begin().unwrap();
        for number in &numbers {
            for index in [0, 1].map(PartitionIndex) {
                transaction.send("out", &ProduceRecord::new(number).partition(index)).unwrap();
            }
        }
        transaction.commit().unwrap();
        assert_eq!(values(client, 0, 200), numbers);
        assert_eq!(values(client, 1, 200), numbers);
    });
}

#[test]
fn an_open_transaction_holds_readers_back_until_an_operator_aborts_it() {
    on_a_node(|client, address| {
        let mut producer = producer(client, LONG);
        let open = stored(&mut producer, 1, "open");
        post(client, "out", "behind");
        assert_eq!(end(client), Offset(0));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let ends = runtime.block_on(async {
            let client = ringmain_client::Client::connect(address, ClientConfig::default()).await?;
            client.ends(&client.metadata(Some(vec!["out".to_owned()])).await?).await
        });
        let ends: Vec<_> =
            ends.unwrap().values().map(|ends| (ends.end.get(), ends.stored_end.get())).collect();
        assert_eq!(ends, [(0, 2), (0, 0)]);
        let described = client.describe_transaction(ID).unwrap();
        assert_eq!((&*described.state, &*described.topics[0].name), ("Ongoing", "out"));
        assert_eq!(client.list_transactions(true).unwrap().len(), 1);

        client.abort_transaction(ID).unwrap();
        assert_eq!(values(client, 0, 1), ["behind"]);
        assert_eq!(code(open.commit()), Code::Fenced);
        wait(|| client.list_transactions(true).unwrap(), Vec::is_empty);
        assert_eq!(code(client.abort_transaction(ID)), Code::InvalidState);
        assert_eq!(code(client.abort_transaction("nobody")), Code::UnknownId);
    });
}

#[test]
fn a_producer_is_fenced_when_its_id_is_taken_and_continues_after_a_timeout() {
    on_a_node(|client, _| {
        let mut first = producer(client, LONG);
        let open = stored(&mut first, 1, "fenced");
        let mut second = producer(client, Duration::from_millis(300));
        assert_eq!(code(open.commit()), Code::Fenced);
        assert_eq!(code(first.begin().map(drop)), Code::Fenced);

        let mut late = second.begin().unwrap();
        late.send("out", &ProduceRecord::new("late").partition(PartitionIndex(0))).unwrap();
        wait(|| client.describe_transaction(ID).unwrap().state, |state| state == "CompleteAbort");
        assert_eq!(code(late.commit()), Code::Fenced);
        // On a busy host the next transactions may time out too.
        let mut in_time = || {
            let mut transaction = second.begin().unwrap();
            transaction.send("out", &ProduceRecord::new("in time").partition(PartitionIndex(0))).unwrap();
            transaction.commit()
        };
        wait(&mut in_time, Result::is_ok).unwrap();
        assert_eq!(values(client, 0, 1), ["in time"]);
    });
}

#[test]
fn offsets_count_with_their_transaction_and_a_group_passes_markers() {
    on_a_node(|client, address| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let requester =
            runtime.block_on(ringmain_client::Client::connect(address, ClientConfig::default())).unwrap();
        let committed = |group: &str| {
            let offsets = runtime.block_on(requester.committed_offsets(group)).unwrap();
            offsets.iter().map(|offset| offset.offset.get()).sum::<i64>()
        };
        create(client, "in", 1, 1);
        post(client, "in", "order");
        let mut producer = producer(client, LONG);
        for commits in [false, true] {
            let mut member =
                client.subscribe("billing", &["in"], GroupConfig::default().commit_by_hand()).unwrap();
            assert_eq!(member.next_record().unwrap().offset, Offset(0));
            let mut transaction = stored(&mut producer, 1, &commits.to_string());
            transaction.commit_consumed(&member).unwrap();
            if commits { transaction.commit() } else { transaction.abort() }.unwrap();
            member.leave().unwrap();
            wait(|| client.list_transactions(true).unwrap(), Vec::is_empty);
            assert_eq!(committed("billing"), i64::from(commits));
        }

        let config = GroupConfig::default().commit_every(Duration::from_millis(20));
        let mut member = runtime.block_on(requester.subscribe("mail", &["out"], config)).unwrap();
        let record = runtime.block_on(member.next_record()).unwrap();
        assert_eq!(record.value.as_deref(), Some(&b"true"[..]));
        let look = || {
            let more = async { tokio::time::timeout(Duration::from_millis(20), member.next_record()).await };
            assert!(runtime.block_on(more).is_err(), "there is no other record");
            committed("mail")
        };
        wait(look, |&sum| sum == end(client).get());
    });
}

#[test]
fn the_input_of_an_aborted_transaction_is_never_skipped() {
    on_a_node(|client, _| {
        create(client, "in", 1, 1);
        for value in ["first", "second", "third"] {
            post(client, "in", value);
        }
        for (group, has_offsets, is_replaced) in [
            ("early", false, false),
            ("late", true, false),
            ("early anew", false, true),
            ("late anew", true, true),
        ] {
            let mut billing = producer(client, LONG);
            let mut member =
                client.subscribe(group, &["in"], GroupConfig::default().commit_by_hand()).unwrap();
            assert_eq!(member.next_record().unwrap().offset, Offset(0));
            let mut transaction = billing.begin().unwrap();
            transaction.commit_consumed(&member).unwrap();
            transaction.commit_consumed(&member).unwrap();
            transaction.commit().unwrap();
            // Neither of these has input.
            billing.begin().unwrap().abort().unwrap();
            let mut transaction = billing.begin().unwrap();
            transaction.commit_consumed(&member).unwrap();
            transaction.abort().unwrap();

            assert_eq!(member.next_record().unwrap().offset, Offset(1));
            let mut transaction = stored(&mut billing, 1, "aborted");
            if has_offsets {
                transaction.commit_consumed(&member).unwrap();
            }
            transaction.abort().unwrap();
            if is_replaced {
                billing = producer(client, LONG);
            }
            assert_eq!(member.next_record().unwrap().offset, Offset(2));
            for _ in 0..2 {
                let mut transaction = billing.begin().unwrap();
                let error = transaction.commit_consumed(&member).unwrap_err();
                assert!(error.to_string().contains("would skip records of in/0"), "{group}: {error}");
                transaction.commit().unwrap_err();
            }

            member.seek("in", PartitionIndex(0), Start::Offset(Offset(1))).unwrap();
            assert_eq!(member.next_record().unwrap().offset, Offset(1));
            client
                .transactional_producer("unrelated", LONG, ProducerConfig::default())
                .unwrap()
                .begin()
                .unwrap()
                .abort()
                .unwrap();
            let mut transaction = billing.begin().unwrap();
            transaction.commit_consumed(&member).unwrap();
            transaction.commit().unwrap();
            member.leave().unwrap();
        }
    });
}

#[test]
fn the_outcome_of_a_cancelled_commit_is_reported_afterwards() {
    on_a_node(|client, address| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let client = ringmain_client::Client::connect(address, ClientConfig::default()).await.unwrap();
            let mut producer =
                client.transactional_producer(ID, LONG, ProducerConfig::default()).await.unwrap();
            // Nothing else runs on this thread during one poll, so the commit gets no further than its first request.
            for (value, is_stored, is_polled) in
                [("never polled", true, false), ("not stored", false, true), ("asked for", true, true)]
            {
                let mut transaction = producer.begin().await.unwrap();
                transaction
                    .send("out", &ProduceRecord::new(value).partition(PartitionIndex(0)))
                    .await
                    .unwrap();
                if is_stored {
                    transaction.flush().await.unwrap();
                }
                let mut commit = Box::pin(transaction.commit());
                if is_polled {
                    assert!(poll_fn(|context| Poll::Ready(commit.as_mut().poll(context))).await.is_pending());
                }
                drop(commit);
                assert_eq!(producer.resolve().await.is_ok(), is_stored && is_polled, "{value}");
            }
        });
        assert_eq!(values(client, 0, 1), ["asked for"]);
    });
}

#[test]
fn a_transaction_stays_open_over_a_restart() {
    let directory = directory();
    let node = start_node(directory.path(), 2);
    let client = client_of(&node);
    create(&client, "out", 2, 1);
    let mut before = producer(&client, LONG);
    stored(&mut before, 2, "committed").commit().unwrap();
    let open = stored(&mut before, 2, "open");
    node.stop().unwrap();
    // Simulate a crash: the broker is not notified.
    std::mem::forget(open);
    drop((before, client));

    let node = start_node(directory.path(), 1);
    let client = client_of(&node);
    assert_eq!(client.describe_transaction(ID).unwrap().state, "Ongoing");
    assert_eq!(end(&client), Offset(2));
    stored(&mut producer(&client, LONG), 2, "next").commit().unwrap();
    for partition in 0..2 {
        assert_eq!(values(&client, partition, 2), ["committed", "next"]);
    }
    drop(client);
    node.stop().unwrap();
}

#[test]
fn a_transaction_is_committed_though_one_of_three_nodes_stops() {
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    create(&client, "out", 3, 3);
    let mut producer = producer(&client, LONG);
    let open = stored(&mut producer, 3, "before");
    cluster.stop_node(1);
    open.commit().unwrap();
    stored(&mut producer, 3, "aborted").abort().unwrap();
    stored(&mut producer, 3, "after").commit().unwrap();
    for partition in 0..3 {
        assert_eq!(values(&cluster.client(2), partition, 2), ["before", "after"]);
    }
}

#[test]
fn a_transaction_ends_in_a_deleted_topic_that_is_undeleted_after_a_restart() {
    let directory = directory();
    let node = start_node(directory.path(), 2);
    let client = client_of(&node);
    create(&client, "out", 2, 1);
    let mut producer = producer(&client, LONG);
    stored(&mut producer, 2, "aborted").abort().unwrap();
    let open = stored(&mut producer, 2, "committed");
    let id = client.delete_topic("out").unwrap();
    open.commit().unwrap();
    drop((producer, client));
    node.stop().unwrap();

    let node = start_node(directory.path(), 1);
    let client = client_of(&node);
    let trash = client.list_deleted_topics().unwrap();
    assert_eq!(trash.iter().map(|deleted| deleted.topic.id).collect::<Vec<_>>(), [id]);
    client.undelete_topic(id, "out").unwrap();
    post(&client, "out", "later");
    assert_eq!(values(&client, 0, 2), ["committed", "later"]);
    assert_eq!(values(&client, 1, 1), ["committed"]);
    drop(client);
    node.stop().unwrap();
}
