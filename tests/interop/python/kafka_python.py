"""kafka-python, written in Python alone."""

import io
import logging
import sys

from kafka import ConsumerRebalanceListener, KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor
from kafka.errors import KafkaError, KafkaTimeoutError

from lines import decode, headers_in, moment, record_out, serve, until


class Member(ConsumerRebalanceListener):
    """A consumer, and how often its group gave it partitions."""

    def __init__(self, consumer, topic):
        self.consumer = consumer
        self.rebalances = 0
        consumer.subscribe([topic], listener=self)

    def commit(self):
        try:
            self.consumer.commit()
        except KafkaError as error:
            # Whoever has the partitions next reads them again.
            print(error, file=sys.stderr)

    def on_partitions_revoked(self, revoked):
        """The client commits by itself here: nothing that waits may be called."""

    def on_partitions_assigned(self, assigned):
        self.rebalances += 1


class Client:
    def __init__(self, broker):
        self.common = {"bootstrap_servers": broker, "client_id": "kafka-python"}
        self.producers = {}
        self.members = {}
        self.admin = None

    def log_in(self, mechanism, user, password, ca):
        self.common |= {
            "security_protocol": "SASL_SSL",
            "sasl_mechanism": mechanism,
            "sasl_plain_username": user,
            "sasl_plain_password": password,
            "ssl_cafile": ca,
        }
        self.producers.clear()
        said = io.StringIO()
        handler = logging.StreamHandler(said)
        logging.getLogger("kafka").addHandler(handler)

        # The broker delays a refusal after repeated failures.
        timeouts_ms = iter([1000, 3000])

        def answered():
            try:
                self.admin = KafkaAdminClient(**self.common, bootstrap_timeout_ms=next(timeouts_ms, 10_000))
                return self.admin.list_topics()
            except KafkaTimeoutError:
                # It tries for as long as it may, and says why in its log alone.
                if "AuthenticationFailed" in said.getvalue():
                    raise RuntimeError(said.getvalue()) from None

        try:
            until("an answer", answered)
        finally:
            logging.getLogger("kafka").removeHandler(handler)

    def produce(self, topic, codec, idempotent, records):
        if (codec, idempotent) not in self.producers:
            self.producers[codec, idempotent] = KafkaProducer(
                **self.common,
                compression_type=None if codec == "none" else codec,
                enable_idempotence=idempotent,
                linger_ms=20,
                max_request_size=8 << 20,
            )
        producer = self.producers[codec, idempotent]
        sent = [
            producer.send(
                topic,
                partition=record["partition"],
                key=decode(record["key"]),
                value=decode(record["value"]),
                headers=headers_in(record),
                timestamp_ms=record["timestamp"],
            )
            for record in records
        ]
        return {"offsets": [future.get(timeout=50).offset for future in sent]}

    def consumer(self, group, **settings):
        return KafkaConsumer(
            **self.common,
            group_id=group,
            auto_offset_reset="earliest",
            max_partition_fetch_bytes=8 << 20,
            **settings,
        )

    def read(self, topics, count, committed=False):
        isolation = "read_committed" if committed else "read_uncommitted"
        consumer = self.consumer(None, enable_auto_commit=False, isolation_level=isolation)
        consumer.assign([
            TopicPartition(topic, partition)
            for topic in topics
            for partition in until("partitions", lambda: consumer.partitions_for_topic(topic))
        ])
        records = self.take(consumer, count)
        consumer.close()
        return {"records": records}

    def take(self, consumer, count):
        records = []

        def has_all():
            records.extend(self.read_some(consumer, count - len(records)))
            return records if len(records) == count else None

        return until("records", has_all)

    def read_some(self, consumer, count_max):
        for taken in consumer.poll(timeout_ms=50, max_records=count_max).values():
            for one in taken:
                yield record_out(one.topic, one.partition, one.offset, one.key, one.value, one.headers, one.timestamp)

    def join(self, member, group, topic, assignor, instance):
        consumer = self.consumer(
            group,
            partition_assignment_strategy=[
                CooperativeStickyAssignor if assignor == "cooperative" else RangePartitionAssignor
            ],
            group_instance_id=instance,
            # A static member has to be back before its session is over, also on a busy host.
            session_timeout_ms=20000 if instance else 6000,
            heartbeat_interval_ms=300,
            # When partitions go, and else when it is told to.
            enable_auto_commit=True,
            auto_commit_interval_ms=3_600_000,
        )
        self.members[member] = Member(consumer, topic)

    def hold(self, member):
        member = self.members[member]
        some = moment(lambda: list(self.read_some(member.consumer, 1000)))
        records = [record for records in some for record in records]
        member.commit()
        partitions = [one.partition for one in member.consumer.assignment()]
        return {"partitions": partitions, "rebalances": member.rebalances, "records": records}

    def poll(self, member, count):
        return {"records": self.take(self.members[member].consumer, count)}

    def commit(self, member):
        self.members[member].consumer.commit()

    def leave(self, member):
        self.members.pop(member).consumer.close(autocommit=False)

    def administrator(self):
        if self.admin is None:
            self.admin = KafkaAdminClient(**self.common)
        return self.admin

    def create(self, topic, partitions, settings):
        self.administrator().create_topics({topic: {"num_partitions": partitions, "configs": settings}})

    def delete(self, topic):
        self.administrator().delete_topics([topic])

    def describe(self, topic):
        [described] = self.administrator().describe_topics([topic])
        resource = ConfigResource(ConfigResourceType.TOPIC, topic)
        settings = self.administrator().describe_configs([resource], config_filter="all")["topic"][topic]
        return {
            "partitions": len(described["partitions"]),
            "settings": {name: entry["value"] for name, entry in settings.items()},
        }

    def enlarge(self, topic, partitions):
        self.administrator().create_partitions({topic: partitions})

    def groups(self):
        return {"groups": [group["group_id"] for group in self.administrator().list_groups()]}

    def offsets(self, group):
        committed = self.administrator().list_group_offsets(group)[group]
        return {"offsets": [[one.topic, one.partition, offset.offset] for one, offset in committed.items()]}

    def delete_group(self, group):
        deleted = self.administrator().delete_groups([group])
        if deleted[group] != "OK":
            raise RuntimeError(deleted[group])


serve(Client(sys.argv[1]))
