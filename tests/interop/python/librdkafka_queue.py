"""Checks confluent-kafka's ShareConsumer. Arguments: the brokers, the name of both topic and group, and the number of records."""

import sys
from collections import defaultdict

from confluent_kafka import AcknowledgeType, ShareConsumer

from lines import until

ACCEPT, RELEASE, REJECT = AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT
# The response to each delivery, by offset modulo 50. Five deliveries are the default limit.
PLANS = defaultdict(lambda: [ACCEPT], {7: [REJECT], 8: [RELEASE, ACCEPT], 9: [RELEASE] * 5})

brokers, name, records = sys.argv[1:]
deliveries = defaultdict(int)


def work():
    """Handles one poll. Returns True once every record is finished and nothing more arrives."""
    messages = list(consumer.poll(1))
    for message in messages:
        assert not message.error(), message.error()
        record, plan = (message.partition(), message.offset()), PLANS[message.offset() % 50]
        deliveries[record] += 1
        assert message.delivery_count() == deliveries[record] <= len(plan), (record, message.delivery_count())
        consumer.acknowledge(message, plan[deliveries[record] - 1])
    errors = consumer.commit_sync()
    assert not any(errors.values()), errors
    finished = sum(count == len(PLANS[offset % 50]) for (_, offset), count in deliveries.items())
    return (finished == int(records) and not messages) or None


with ShareConsumer({"bootstrap.servers": brokers, "group.id": name, "share.acknowledgement.mode": "explicit"}) as consumer:
    consumer.subscribe([name])
    until("finishing every record", work)
