"""librdkafka copies a topic in transactions, and aborts some of them. It ends at an error after which it cannot abort."""

import faulthandler
import random
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

RECORDS_MAX = 10
ABORTED = 0.3
# So long a transaction is kept open: what goes wrong is to meet one.
OPEN_SECONDS = 0.1
# `send_offsets_to_transaction` may wait for ever, whatever its time-out, when the node that it knows as the group's coordinator has left
# the list of brokers (librdkafka's issues 5511 and 5456). Then the program ends, and says where it stood.
STUCK_SECONDS = 15


def again(call, *arguments):
    """Calls until there is an outcome."""
    while True:
        try:
            return call(*arguments)
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise
            print("again:", failure, file=sys.stderr)


def take(consumer, taken):
    """One at a time: `consume` also gives what it had read before a rebalance."""
    taken.clear()
    while len(taken) < RECORDS_MAX:
        faulthandler.dump_traceback_later(STUCK_SECONDS, exit=True)
        message = consumer.poll(0 if taken else 1)
        if message is None and taken:
            return
        if message is not None and message.error():
            print("reading:", message.error(), file=sys.stderr)
        elif message is not None:
            taken.append(message)


def copy(consumer, producer, taken, output):
    """Whether it is committed."""
    producer.begin_transaction()
    try:
        for message in taken:
            producer.produce(output, message.value(), message.key(), partition=message.partition())
        ends = {(one.topic(), one.partition()): one.offset() + 1 for one in taken}
        offsets = [TopicPartition(*place, end) for place, end in ends.items()]
        again(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
        producer.flush()
        time.sleep(OPEN_SECONDS)
        if random.random() >= ABORTED:
            again(producer.commit_transaction)
            return True
    except KafkaException as failure:
        print("aborting:", failure, file=sys.stderr)
    again(producer.abort_transaction)
    return False


def rewind(consumer):
    for place in consumer.committed(consumer.assignment()):
        consumer.seek(TopicPartition(place.topic, place.partition, place.offset if place.offset >= 0 else OFFSET_BEGINNING))


def main(brokers, source, output, group, transactional_id):
    producer = Producer({"bootstrap.servers": brokers, "transactional.id": transactional_id})
    again(producer.init_transactions)
    consumer = Consumer({
        "bootstrap.servers": brokers,
        "group.id": group,
        "isolation.level": "read_committed",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 1000,
    })
    taken = []
    consumer.subscribe([source], on_revoke=lambda *_: taken.clear())
    while True:
        take(consumer, taken)
        if not copy(consumer, producer, taken, output):
            rewind(consumer)


main(*sys.argv[1:])
