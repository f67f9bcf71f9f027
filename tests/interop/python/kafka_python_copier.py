"""kafka-python copies a topic in transactions, and aborts some of them. It ends at an error after which it cannot go on."""

import faulthandler
import logging
import random
import sys
import time

from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata
from kafka.errors import CommitFailedError, KafkaError

RECORDS_MAX = 10
ABORTED = 0.3
# So long a transaction is kept open: what goes wrong is to meet one.
OPEN_SECONDS = 0.1
# Version 3.0.12 drops a request whose coordinator refuses the connection (`Sender._maybe_send_pending_request`), and waits for its answer
# for ever. Then the program ends, and says where it stood.
STUCK_SECONDS = 15


def copy(consumer, producer, taken, output):
    """Whether it is committed."""
    member = consumer.group_metadata()
    producer.begin_transaction()
    try:
        for place, records in taken.items():
            for record in records:
                producer.send(output, record.value, record.key, partition=place.partition)
        offsets = {place: OffsetAndMetadata(records[-1].offset + 1, "", -1) for place, records in taken.items()}
        producer.send_offsets_to_transaction(offsets, member)
        producer.flush()
        time.sleep(OPEN_SECONDS)
        if random.random() >= ABORTED:
            producer.commit_transaction()
            return True
    except CommitFailedError:
        # Version 3.0.12 keeps offsets that the group has refused (`TransactionManager._pending_txn_offset_commits`), and commits them with
        # its next transaction, with Kafka as well: their records would be skipped. Only a new producer forgets them.
        producer.abort_transaction()
        raise
    except KafkaError as error:
        logging.warning("aborting: %r", error)
    producer.abort_transaction()
    return False


def rewind(consumer):
    for place in consumer.assignment():
        consumer.seek(place, consumer.committed(place) or 0)


def main(brokers, source, output, group, transactional_id):
    logging.basicConfig(level=logging.WARNING, format=f"%(asctime)s {transactional_id} %(name)s %(message)s")
    producer = KafkaProducer(bootstrap_servers=brokers, transactional_id=transactional_id)
    producer.init_transactions()
    consumer = KafkaConsumer(
        source,
        bootstrap_servers=brokers,
        group_id=group,
        isolation_level="read_committed",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        session_timeout_ms=6000,
        heartbeat_interval_ms=1000,
    )
    while True:
        faulthandler.dump_traceback_later(STUCK_SECONDS, exit=True)
        taken = consumer.poll(timeout_ms=1000, max_records=RECORDS_MAX)
        if taken and not copy(consumer, producer, taken, output):
            rewind(consumer)


main(*sys.argv[1:])
