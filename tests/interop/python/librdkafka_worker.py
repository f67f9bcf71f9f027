"""A worker of the trial key-order. Arguments: the brokers, and the name of both topic and group."""

import sys
import time

from confluent_kafka import AcknowledgeType, ShareConsumer

brokers, name = sys.argv[1:]
with ShareConsumer({"bootstrap.servers": brokers, "group.id": name, "share.acknowledgement.mode": "explicit"}) as consumer:
    consumer.subscribe([name])
    while True:
        for job in consumer.poll(0.2):
            assert not job.error(), job.error()
            print(time.time_ns() // 1000, job.key().decode(), job.offset(), job.value().decode(), flush=True)
            fails = job.offset() % 10 == 0 and job.delivery_count() == 1
            consumer.acknowledge(job, AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT)
