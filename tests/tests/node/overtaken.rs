//! Groups and queues whose records are deleted before they have finished them.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    AcknowledgeType, ErrorCode, GroupConfig, PartitionIndex, ProduceRecord, ProducerConfig, Start,
};
use ringmain_server::serve::{Beside, HttpSetup, KafkaSetup, Setup};
use ringmain_tests::http_client::Http;
use serde_json::json;

use super::cluster::{Cluster, wait};
use super::restores::{restoring, run};
use super::tier::{self, create, delete_records, try_delete_records};
use super::{client_of, directory};

const GROUP: &str = "billing";
const TOPIC: &str = "orders";
const MESSAGES: &str = "/v1/topics/orders/consumers/billing/messages";

fn with_ports(setup: Setup) -> Setup {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut setup =
        Setup { http: Some(HttpSetup::at(any_port)), kafka: Some(KafkaSetup::at(any_port)), ..setup };
    setup.groups.initial_rebalance_delay = Duration::ZERO;
    setup.upkeep.retention_every = Duration::from_millis(20);
    setup
}

fn send(client: &Client, records: usize) {
    let producer = client.producer(ProducerConfig::default());
    let record = ProduceRecord { partition: Some(PartitionIndex(0)), ..ProduceRecord::new("two coffees") };
    (0..records).for_each(|_| producer.post(TOPIC, &record).unwrap());
    producer.close().unwrap();
}

#[track_caller]
fn command(node: &Beside, line: &str) -> serde_json::Value {
    let (is_fine, document, errors) = run(Some(node.native()), line);
    assert!(is_fine, "{line}: {document} {errors}");
    document
}

/// Waits until health, the group's description and the metrics all report `lost` records.
#[track_caller]
fn assert_lost(node: &Beside, lost: u64) {
    let http = Http::at(node.http().unwrap());
    let problem = format!("has lost {lost} records of orders/0");
    wait(
        || run(Some(node.native()), "cluster health"),
        |(is_healthy, health, _)| match lost {
            0 => *is_healthy && health["warnings"].is_null(),
            _ => !is_healthy && health["problems"].to_string().contains(&problem),
        },
    );
    assert_eq!(http.get("/v1/groups/billing").json()["lost"], lost);
    let line = match lost {
        0 => "ringmain_groups_overtaken 0".to_owned(),
        _ => format!(r#"ringmain_group_records_lost{{group="billing",partition="0",topic="orders"}} {lost}"#),
    };
    wait(|| http.get("/metrics").text().lines().any(|it| it == line), |&is_there| is_there);
}

/// Runs a test on a node whose group, moved with these flags, has lost the offsets 2 to 5 of ten.
fn overtaken(flags: &str, test: impl FnOnce(&Beside, &Client)) {
    let directory = directory();
    let node = with_ports(Setup::small(directory.path().to_owned(), 2)).start().unwrap();
    let client = client_of(&node);
    create(&client, TOPIC, "");
    send(&client, 10);
    command(&node, &format!("group seek billing --topic orders --to 2{flags}"));
    delete_records(&node, 6);
    assert_lost(&node, 4);
    test(&node, &client);
    node.stop().unwrap();
}

#[test]
fn consumers_stop_at_deleted_records_until_the_loss_is_acknowledged() {
    overtaken("", |node, client| {
        let message = "4 records of orders/0 from offset 2 were deleted";
        let http = Http::at(node.http().unwrap());
        let refused = http.get(MESSAGES);
        assert!(refused.status == 416 && refused.text().contains(message), "{refused:?}");
        let (is_fine, _, errors) = run(Some(node.native()), "topic consume orders --group billing -e");
        assert!(!is_fine && errors.contains(message), "{errors}");

        let mut member = client.subscribe(GROUP, &[TOPIC], GroupConfig::default()).unwrap();
        let error = member.next_record().unwrap_err();
        assert!(
            error.code() == ErrorCode::OffsetOutOfRange && error.to_string().contains(message),
            "{error}"
        );
        assert_eq!(command(node, "group acknowledge billing")["lost"], 4);
        let next = wait(|| member.next_record().map(|record| record.offset.get()), Result::is_ok);
        assert_eq!(next, Ok(6));
        member.leave().unwrap();
        assert_lost(node, 0);
        assert_eq!(http.get(MESSAGES).json()["messages"][0]["offset"], 7);
    });
}

#[test]
fn a_program_may_skip_deleted_records_and_the_broker_still_reports_them() {
    overtaken("", |node, client| {
        let mut member =
            client.subscribe(GROUP, &[TOPIC], GroupConfig::default().skip_deleted_records()).unwrap();
        assert_eq!(member.next_record().unwrap().offset.get(), 6);
        member.leave().unwrap();
        assert_lost(node, 4);

        delete_records(node, 9);
        assert_lost(node, 6);
        let mut member = client.subscribe(GROUP, &[TOPIC], GroupConfig::default()).unwrap();
        assert_eq!(member.next_record().unwrap_err().code(), ErrorCode::OffsetOutOfRange);
        member.seek(TOPIC, PartitionIndex(0), Start::Beginning).unwrap();
        assert_eq!(member.next_record().unwrap().offset.get(), 9);
        member.leave().unwrap();
        assert_lost(node, 6);
    });
}

#[test]
fn a_running_member_is_overtaken_and_released_even_if_its_program_has_never_committed() {
    overtaken("", |node, client| {
        let mut member =
            client.subscribe("manual", &[TOPIC], GroupConfig::default().commit_by_hand()).unwrap();
        member.pause(TOPIC, PartitionIndex(0));
        // A member commits where it begins, and a new group has lost nothing.
        wait(|| client.group_lag("manual").unwrap().len(), |&partitions| partitions == 1);
        assert_eq!(command(node, "group describe manual")["lost"], 0);
        delete_records(node, 8);
        assert_lost(node, 6);
        member.resume(TOPIC, PartitionIndex(0));
        assert_eq!(member.next_record().unwrap_err().code(), ErrorCode::OffsetOutOfRange);
        assert_eq!(command(node, "group acknowledge manual")["lost"], 2);
        assert_eq!(wait(|| member.next_record().map(|record| record.offset.get()), Result::is_ok), Ok(8));
    });
}

#[test]
fn a_queue_keeps_its_loss_through_work_and_a_seek_until_it_is_acknowledged() {
    overtaken(" --queue", |node, client| {
        let accept_one = || {
            let jobs = client.receive_jobs(GROUP, "a", &[TOPIC], 1, Duration::from_secs(25)).unwrap().jobs;
            let accepted = [(jobs[0].partition, jobs[0].record.offset, AcknowledgeType::Accept)];
            client.acknowledge_jobs(GROUP, "a", &accepted).remove(0).map(|()| jobs[0].record.offset.get())
        };
        assert_eq!(accept_one(), Ok(6));
        assert_lost(node, 4);
        command(node, "group seek billing --to 7");
        assert_lost(node, 4);
        assert_eq!(wait(accept_one, Result::is_ok), Ok(7));

        let http = Http::at(node.http().unwrap());
        assert_eq!(http.post("/v1/groups/billing/acknowledge", &json!({})).json()["lost"], 4);
        assert_lost(node, 0);
        assert_eq!(wait(accept_one, Result::is_ok), Ok(8));
        assert_lost(node, 0);
    });
}

#[test]
fn deleted_markers_and_aborted_records_are_no_loss() {
    for flags in ["", " --queue"] {
        overtaken(flags, |node, client| {
            command(node, "group acknowledge billing");
            let mut producer = client
                .transactional_producer("t", Duration::from_secs(900), ProducerConfig::default())
                .unwrap();
            for commits in [true, false] {
                let mut transaction = producer.begin().unwrap();
                transaction.send(TOPIC, &ProduceRecord::new("tea")).unwrap();
                transaction.flush().unwrap();
                if commits { transaction.commit() } else { transaction.abort() }.unwrap();
            }
            wait(|| client.offset_of(TOPIC, PartitionIndex(0), Start::End).unwrap().get(), |&end| end == 14);
            command(node, "group seek billing --to 11");
            delete_records(node, 14);
            send(client, 1);
            assert_lost(node, 0);
            let next = if flags.is_empty() {
                client.subscribe(GROUP, &[TOPIC], GroupConfig::default()).unwrap().next_record().unwrap()
            } else {
                client
                    .receive_jobs(GROUP, "a", &[TOPIC], 1, Duration::from_secs(25))
                    .unwrap()
                    .jobs
                    .remove(0)
                    .record
            };
            assert_eq!(next.offset.get(), 14);
            assert_lost(node, 0);
        });
    }
}

#[test]
fn every_node_reports_a_loss_after_the_group_has_moved_on_and_the_cluster_has_restarted() {
    let mut cluster = Cluster::start_configured(with_ports);
    let client = cluster.client(0);
    create(&client, TOPIC, "");
    send(&client, 10);
    command(cluster.node(0), "group seek billing --topic orders --to 2");
    wait(|| (0..3).any(|node| try_delete_records(cluster.node(node), 6).1 == 6), |&is_deleted| is_deleted);
    (0..3).for_each(|node| assert_lost(cluster.node(node), 4));
    command(cluster.node(1), "group seek billing --to end");
    cluster.stop_all();
    cluster.start_all();
    cluster.wait_until_fault_tolerant();
    (0..3).for_each(|node| assert_lost(cluster.node(node), 4));
    // One of the nodes has the coordinator.
    for stopped in 0..3 {
        cluster.stop_node(stopped);
        let describe = || run(Some(cluster.native((stopped + 1) % 3)), "group describe billing");
        assert_eq!(wait(describe, |described| described.0).1["lost"], 4);
        cluster.start_node(stopped);
        cluster.wait_until_fault_tolerant();
    }
    assert_eq!(command(cluster.node(2), "group acknowledge billing")["lost"], 4);
    (0..3).for_each(|node| assert_lost(cluster.node(node), 0));
}

/// Runs a test on a node whose group has not committed in the first partition, and is owed the offsets 2 to 9 there.
fn uncommitted(test: impl FnOnce(&Beside, &Client)) {
    let directory = directory();
    let node = with_ports(Setup::small(directory.path().to_owned(), 2)).start().unwrap();
    let client = client_of(&node);
    create(&client, TOPIC, "");
    send(&client, 2);
    // A member that reads another topic makes it a group of subscribers, without committing in this one.
    create(&client, "other", "");
    let member = client.subscribe(GROUP, &["other"], GroupConfig::default()).unwrap();
    wait(|| client.group_lag(GROUP).unwrap().len(), |&partitions| partitions == 1);
    member.leave().unwrap();
    client.add_partitions(TOPIC, 2).unwrap();
    command(&node, "group seek billing --topic orders -p 1 --to end");
    let describe = || command(&node, "group describe billing");
    wait(describe, |group| group["partitions"].as_array().unwrap().len() == 3);

    send(&client, 8);
    assert_eq!(describe()["lag"], 8);
    test(&node, &client);
    node.stop().unwrap();
}

#[test]
fn a_subscribed_group_loses_new_records_where_it_has_not_committed() {
    uncommitted(|node, client| {
        delete_records(node, 6);
        assert_lost(node, 4);
        assert!(run(Some(node.native()), "group explain billing").1.to_string().contains("records_lost"));
        assert_eq!(command(node, "group acknowledge billing")["lost"], 4);
        assert_lost(node, 0);
        assert_eq!(client.group_lag(GROUP).unwrap().len(), 2, "consumers still find no offset there");
        assert_eq!(Http::at(node.http().unwrap()).get(MESSAGES).json()["messages"][0]["offset"], 6);
    });
}

#[test]
fn the_metrics_have_the_lag_of_a_partition_without_a_commit() {
    uncommitted(|node, _| {
        let metrics = || Http::at(node.http().unwrap()).get("/metrics").text().to_owned();
        let metrics = wait(metrics, |it| it.contains("kafka_consumergroup_lag_sum{"));
        for line in [
            r#"kafka_consumergroup_lag{consumergroup="billing",partition="0",topic="orders"} 8"#,
            r#"kafka_consumergroup_lag_sum{consumergroup="billing",topic="orders"} 8"#,
        ] {
            assert!(metrics.lines().any(|it| it == line), "{line} is missing");
        }
    });
}

#[test]
fn consumers_stop_at_deleted_records_in_a_partition_without_a_commit() {
    uncommitted(|node, client| {
        delete_records(node, 6);
        assert_lost(node, 4);
        let message = "4 records of orders/0 from offset 2 were deleted";
        let mut member = client.subscribe(GROUP, &[TOPIC], GroupConfig::default()).unwrap();
        let refused = Http::at(node.http().unwrap()).get(MESSAGES);
        assert!(refused.status == 416 && refused.text().contains(message), "{refused:?}");
        let error = member.next_record().unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
        assert_lost(node, 4);
        assert_eq!(command(node, "group acknowledge billing")["lost"], 4);
        let next = wait(|| member.next_record().map(|record| record.offset.get()), Result::is_ok);
        assert_eq!(next, Ok(6));
        member.leave().unwrap();
        assert_lost(node, 0);
    });
}

/// Runs a test on a node whose topic has these settings, and ten records in its first partition.
fn with_records(settings: &str, test: impl FnOnce(&Beside, &Client)) {
    let directory = directory();
    let node = with_ports(Setup::small(directory.path().to_owned(), 2)).start().unwrap();
    let client = client_of(&node);
    create(&client, TOPIC, settings);
    send(&client, 10);
    test(&node, &client);
    node.stop().unwrap();
}

#[test]
fn a_queue_that_is_set_up_in_one_partition_loses_the_jobs_of_the_others() {
    with_records("", |node, client| {
        client.add_partitions(TOPIC, 2).unwrap();
        delete_records(node, 2);
        command(node, "group seek billing --queue --topic orders -p 1 --to end");
        // The partition's leader stores its start a moment later.
        let mut start = 2;
        let delete_one = || {
            start += 1;
            send(client, 1);
            delete_records(node, start);
            command(node, "group describe billing")["lost"].as_u64().unwrap()
        };
        let lost = wait(delete_one, |&lost| lost > 0);
        assert!(lost <= start.cast_unsigned() - 2, "the first two were gone before the queue began");
        let problems = || run(Some(node.native()), "cluster health").1["problems"].to_string();
        wait(problems, |problems| problems.contains("of orders/0, deleted before it had finished"));
    });
}

#[test]
fn a_stopped_queue_does_not_lose_jobs_that_were_redriven_for_another() {
    with_records("", |node, client| {
        command(node, "group seek billing --queue --topic orders --to end");
        let job =
            client.receive_jobs("mailers", "a", &[TOPIC], 1, Duration::from_secs(25)).unwrap().jobs.remove(0);
        let rejected = [(job.partition, job.record.offset, AcknowledgeType::Reject)];
        client.acknowledge_jobs("mailers", "a", &rejected).remove(0).unwrap();
        wait(|| run(Some(node.native()), "group redrive mailers").1, |report| report["sent"] == 1);
        // The job is followed by the marker of its transaction.
        wait(|| command(node, "group describe billing"), |it| it["partitions"][0]["committed_offset"] == 12);
        command(node, "group delete mailers");
        delete_records(node, 12);
        assert_lost(node, 0);
        send(client, 3);
        delete_records(node, 14);
        assert_lost(node, 2);
    });
}

#[test]
fn a_dead_letter_topic_has_no_retention_but_its_own() {
    with_records("errors.deadletterqueue.group.enable=true", |node, _| {
        let retention = || command(node, "topic describe orders")["values"]["retention.ms"].clone();
        assert_eq!(retention(), "-1");
        command(node, "topic alter orders --set retention.ms=604800000");
        assert_eq!(retention(), "604800000");
    });
}

#[test]
fn a_queues_loss_is_reported_after_a_failover_and_a_failback_until_it_is_acknowledged() {
    overtaken(" --queue", |east, _| {
        let (data, saved) = (directory(), directory());
        let west = with_ports(Setup::small(data.path().to_owned(), 2)).start().unwrap();
        let reverse = |new: &Beside, old: &Beside| {
            let (to, from, saved) = (old.native(), new.kafka().unwrap(), saved.path().display());
            command(new, &format!("mirror reverse dr --to {to} --from kafka://{from} --save-to {saved}"));
        };
        command(&west, &format!("mirror create dr --from kafka://{}", east.kafka().unwrap()));
        let http = Http::at(west.http().unwrap());
        wait(|| http.get("/v1/groups/billing").json(), |group| group["lost"] == 4);
        wait(|| run(Some(west.native()), "cluster health"), |(is_healthy, ..)| *is_healthy);
        command(&west, "mirror promote dr");
        assert_lost(&west, 4);

        // The old primary's topic is replaced, and loses its queue's state.
        command(east, "topic alter orders --unset read.only");
        send(&client_of(east), 1);
        reverse(&west, east);
        command(east, "mirror promote dr");
        assert_lost(east, 4);

        reverse(east, &west);
        command(east, "group acknowledge billing");
        command(&west, "mirror promote dr");
        assert_lost(&west, 0);
        west.stop().unwrap();
    });
}

#[test]
fn letters_that_expire_before_their_redrive_are_reported_until_they_are_discarded() {
    with_records("", |node, client| {
        let jobs = client.receive_jobs(GROUP, "a", &[TOPIC], 3, Duration::from_secs(25)).unwrap().jobs;
        let rejected = Vec::from_iter(
            jobs.iter().map(|job| (job.partition, job.record.offset, AcknowledgeType::Reject)),
        );
        client.acknowledge_jobs(GROUP, "a", &rejected).into_iter().for_each(Result::unwrap);
        let redrive = |flags: &str| run(Some(node.native()), &format!("group redrive billing {flags}"));
        wait(|| redrive("--dry-run").1, |report| report["sent"] == 3);
        assert_eq!(redrive("-n 1").1["sent"], 1);
        command(node, "topic alter orders.dead-letters --set retention.ms=1");
        wait(|| redrive("--dry-run").1, |report| report["sent"] == 0);
        for flags in ["--dry-run", "-n 9"] {
            let (is_fine, report, _) = redrive(flags);
            assert!(!is_fine && report["skipped"] == 2, "{report}");
        }
        let is_counted =
            |line: &str| line.starts_with("ringmain_dead_letters_deleted") && line.ends_with(" 3");
        wait(|| Http::at(node.http().unwrap()).get("/metrics").text().lines().any(is_counted), |&it| it);
        let (is_healthy, health, _) = run(Some(node.native()), "cluster health");
        let problem = "orders.dead-letters has lost 2 dead letters before a redrive";
        assert!(!is_healthy && health["problems"].to_string().contains(problem), "{health}");
        let remedy = "group redrive billing --dead-letter-topic orders.dead-letters --discard-skipped";
        assert_eq!(command(node, remedy)["discarded"], 2);
        assert!(command(node, "cluster health")["warnings"].is_null());
        assert_eq!(command(node, "group redrive billing")["skipped"], 0);
    });
}

#[test]
fn a_deleted_job_is_lost_until_the_worker_that_holds_it_accepts_it() {
    overtaken(" --queue", |node, client| {
        command(node, "group acknowledge billing");
        let jobs = client.receive_jobs(GROUP, "a", &[TOPIC], 3, Duration::from_secs(25)).unwrap().jobs;
        let accepts = Vec::from_iter(
            jobs.iter().map(|job| (job.partition, job.record.offset, AcknowledgeType::Accept)),
        );
        let accept = |range: Range<usize>| {
            client.acknowledge_jobs(GROUP, "a", &accepts[range]).into_iter().for_each(Result::unwrap);
        };
        accept(2..3);
        delete_records(node, 9);
        assert_lost(node, 2);
        accept(0..2);
        assert_lost(node, 0);
    });
}

#[test]
fn a_stopped_queue_loses_the_jobs_of_an_added_partition_and_a_recreated_topic() {
    for remedy in ["group acknowledge billing", "group seek billing --topic orders --to end"] {
        overtaken(" --queue", |node, client| {
            command(node, "group acknowledge billing");
            client.add_partitions(TOPIC, 2).unwrap();
            // The first client learns of the partition only a moment later.
            let current = client_of(node);
            let producer = current.producer(ProducerConfig::default());
            let job = ProduceRecord { partition: Some(PartitionIndex(1)), ..ProduceRecord::new("tea") };
            (0..3).for_each(|_| producer.post(TOPIC, &job).unwrap());
            producer.close().unwrap();
            command(node, "group seek billing --topic orders -p 0 --to end");
            command(node, "topic alter orders --set retention.ms=1");
            let problems = || run(Some(node.native()), "cluster health").1["problems"].to_string();
            wait(problems, |problems| problems.contains("has lost 3 records of orders/1"));
            command(node, remedy);
            let left = if remedy.contains("seek") { 3 } else { 0 };
            assert_eq!(command(node, "group describe billing")["lost"], left);

            command(node, "topic delete orders --now");
            create(client, TOPIC, "");
            send(client, 10);
            delete_records(node, 6);
            assert_lost(node, 6);
        });
    }
}

#[test]
fn deleted_aborted_records_are_no_loss_after_a_restore() {
    let directory = directory();
    let (data, bucket) = (directory.path().join("data"), directory.path().join("tier"));
    let start = |data, tier| with_ports(Setup { tier: Some(tier), ..Setup::small(data, 2) }).start().unwrap();
    let node = start(data, tier::settings(&bucket));
    let client = client_of(&node);
    create(&client, TOPIC, "");
    send(&client, 10);
    let mut producer =
        client.transactional_producer("t", Duration::from_secs(900), ProducerConfig::default()).unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send(TOPIC, &ProduceRecord::new("tea")).unwrap();
    transaction.flush().unwrap();
    transaction.abort().unwrap();
    wait(|| client.offset_of(TOPIC, PartitionIndex(0), Start::End).unwrap().get(), |&end| end == 12);
    command(&node, "group seek billing --topic orders --to 7");
    delete_records(&node, 12);
    assert_lost(&node, 3);
    command(&node, "backup now");
    node.stop().unwrap();

    let node = start(directory.path().join("restored"), restoring(&bucket));
    assert_lost(&node, 3);
    node.stop().unwrap();
}
