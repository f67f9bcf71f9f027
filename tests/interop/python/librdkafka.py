"""confluent-kafka, which is librdkafka."""

import sys

from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic

from lines import SECONDS_MAX, decode, headers_in, moment, record_out, serve, until


def read_message(message):
    if message is None:
        return None
    if message.error():
        raise RuntimeError(message.error())
    return record_out(
        message.topic(),
        message.partition(),
        message.offset(),
        message.key(),
        message.value(),
        message.headers(),
        message.timestamp()[1],
    )


class Client:
    def __init__(self, broker):
        self.common = {"bootstrap.servers": broker, "client.id": "librdkafka"}
        self.producers = {}
        self.members = {}
        self.rebalances = {}
        self.admin = AdminClient(self.common)

    def log_in(self, mechanism, user, password, ca):
        self.common |= {
            "security.protocol": "sasl_ssl",
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": password,
            "ssl.ca.location": ca,
        }
        if mechanism == "OAUTHBEARER":
            self.common |= {
                "sasl.oauthbearer.method": "oidc",
                "sasl.oauthbearer.client.id": user,
                "sasl.oauthbearer.client.secret": "secret",
                "sasl.oauthbearer.token.endpoint.url": password,
            }
        self.producers.clear()
        errors = []
        self.admin = AdminClient({**self.common, "error_cb": errors.append})

        def answered():
            try:
                return self.admin.list_topics(timeout=1)
            except KafkaException:
                # It goes on trying, and says so beside that.
                self.admin.poll(0)
                for error in errors:
                    if error.code() == KafkaError._AUTHENTICATION:
                        raise RuntimeError(error.str()) from None

        until("an answer", answered)

    def produce(self, topic, codec, idempotent, records):
        if (codec, idempotent) not in self.producers:
            self.producers[codec, idempotent] = Producer({
                **self.common,
                "compression.type": codec,
                "enable.idempotence": idempotent,
                "linger.ms": 20,
                "message.max.bytes": 8 << 20,
            })
        return self.send(self.producers[codec, idempotent], topic, records)

    def transact(self, topic, commits, records):
        if "transactional" not in self.producers:
            self.producers["transactional"] = Producer({**self.common, "transactional.id": "librdkafka"})
            self.producers["transactional"].init_transactions(SECONDS_MAX)
        producer = self.producers["transactional"]
        producer.begin_transaction()
        answer = self.send(producer, topic, records)
        (producer.commit_transaction if commits else producer.abort_transaction)(SECONDS_MAX)
        return answer

    def send(self, producer, topic, records):
        offsets = [None] * len(records)
        errors = []

        def delivered(place):
            def report(error, message):
                errors.append(error) if error else offsets.__setitem__(place, message.offset())
            return report

        for place, record in enumerate(records):
            producer.produce(
                topic,
                partition=record["partition"],
                key=decode(record["key"]),
                value=decode(record["value"]),
                headers=headers_in(record),
                timestamp=record["timestamp"],
                on_delivery=delivered(place),
            )
        until("delivery", lambda: producer.flush(0.1) == 0 or None)
        if errors:
            raise RuntimeError(errors[0])
        return {"offsets": offsets}

    def consumer(self, group, **settings):
        return Consumer({
            **self.common,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "check.crcs": True,
            "fetch.message.max.bytes": 8 << 20,
            **settings,
        })

    def read(self, topics, count, committed=True):
        """It shows committed records only, also unasked."""
        consumer = self.consumer("nobody")
        known = consumer.list_topics(timeout=10).topics
        consumer.assign([TopicPartition(topic, partition, 0) for topic in topics for partition in known[topic].partitions])
        records = self.take(consumer, count)
        consumer.close()
        return {"records": records}

    def take(self, consumer, count):
        return [until("a record", lambda: read_message(consumer.poll(0.1))) for _ in range(count)]

    def join(self, member, group, topic, assignor, instance):
        settings = {
            "partition.assignment.strategy": "cooperative-sticky" if assignor == "cooperative" else "range",
            # A static member has to be back before its session is over, also on a busy host.
            "session.timeout.ms": 20000 if instance else 6000,
            "heartbeat.interval.ms": 300,
        }
        if assignor == "broker":
            # It also decides on all times.
            settings = {"group.protocol": "consumer"}
        if instance:
            settings["group.instance.id"] = instance
        consumer = self.members[member] = self.consumer(group, **settings)
        self.rebalances[member] = 0

        def count(_consumer, _partitions):
            self.rebalances[member] += 1

        consumer.subscribe([topic], on_assign=count, on_revoke=lambda consumer, _partitions: self.commit_taken(consumer))

    def hold(self, member):
        consumer = self.members[member]
        records = [record for record in moment(lambda: read_message(consumer.poll(0.05))) if record]
        self.commit_taken(consumer)
        partitions = [one.partition for one in consumer.assignment()]
        return {"partitions": partitions, "rebalances": self.rebalances[member], "records": records}

    def commit_taken(self, consumer):
        try:
            consumer.commit(asynchronous=False)
        except KafkaException as error:
            # Nothing is new, or whoever has the partitions next reads them again.
            if error.args[0].code() != KafkaError._NO_OFFSET:
                print(error, file=sys.stderr)

    def poll(self, member, count):
        return {"records": self.take(self.members[member], count)}

    def commit(self, member):
        self.members[member].commit(asynchronous=False)

    def leave(self, member):
        self.members.pop(member).close()

    def create(self, topic, partitions, settings):
        new = NewTopic(topic, partitions, config=settings)
        self.admin.create_topics([new])[topic].result()

    def delete(self, topic):
        self.admin.delete_topics([topic])[topic].result()

    def describe(self, topic):
        # Asking for its metadata would make a topic that is not there.
        partitions = self.admin.describe_topics(TopicCollection([topic]))[topic].result().partitions
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
        settings = self.admin.describe_configs([resource])[resource].result()
        return {
            "partitions": len(partitions),
            "settings": {name: entry.value for name, entry in settings.items()},
        }

    def enlarge(self, topic, partitions):
        self.admin.create_partitions([NewPartitions(topic, partitions)])[topic].result()

    def groups(self):
        return {"groups": [group.group_id for group in self.admin.list_consumer_groups().result().valid]}

    def offsets(self, group):
        asked = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])
        committed = asked[group].result().topic_partitions
        return {"offsets": [[one.topic, one.partition, one.offset] for one in committed]}

    def delete_group(self, group):
        self.admin.delete_consumer_groups([group])[group].result()


serve(Client(sys.argv[1]))
