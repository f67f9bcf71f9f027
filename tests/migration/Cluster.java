import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** Connects to a cluster and reads its state, as the applications' user. Passwords and certificates are in the working directory. */
record Cluster(String name, String bootstrap) {
    static final int PARTITIONS = 3;

    /** The committed records of a partition, and its log start and end offsets. */
    record Log(TopicPartition partition, long start, long end, List<ConsumerRecord<String, String>> records) {}

    static List<TopicPartition> partitions(String topic) {
        return IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(topic, index)).toList();
    }

    static String password(String user) {
        try {
            return Files.readString(Path.of(user + ".password")).strip();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    static String jaas(String module, String user) {
        return "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";".formatted(module, user, password(user));
    }

    /** Returns the settings for any client, with further keys and values. */
    Map<String, Object> settings(String... more) {
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", bootstrap, "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", "SCRAM-SHA-256", "sasl.jaas.config", jaas("scram.ScramLoginModule", "app"),
            "key.serializer", StringSerializer.class, "value.serializer", StringSerializer.class,
            "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
        if (!name.equals("kafka")) {
            settings.putAll(Map.of("security.protocol", "SASL_SSL", "ssl.truststore.type", "PEM", "ssl.truststore.location", "certs/ca.pem"));
        }
        for (int index = 0; index < more.length; index += 2) settings.put(more[index], more[index + 1]);
        return settings;
    }

    KafkaConsumer<String, String> reader() {
        return new KafkaConsumer<>(settings("isolation.level", "read_committed", "auto.offset.reset", "earliest", "fetch.max.wait.ms", "50"));
    }

    List<Log> read(String topic) throws Exception {
        try (var consumer = reader()) {
            var partitions = partitions(topic);
            consumer.assign(partitions);
            var ends = consumer.endOffsets(partitions);
            List<ConsumerRecord<String, String>> records = new ArrayList<>();
            Scenario.await("the end of " + topic + " on " + name, () -> {
                while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                    var polled = consumer.poll(Duration.ofMillis(100));
                    if (polled.isEmpty()) return false;
                    polled.forEach(records::add);
                }
                return true;
            });
            // Retention may have deleted records meanwhile, so the start is fetched last.
            var starts = consumer.beginningOffsets(partitions);
            return partitions.stream().map(partition -> {
                long start = starts.get(partition), end = ends.get(partition);
                return new Log(partition, start, end, records.stream()
                    .filter(record -> record.partition() == partition.partition() && record.offset() >= start && record.offset() < end).toList());
            }).toList();
        }
    }

    Map<TopicPartition, OffsetAndMetadata> pipelineOffsets() throws Exception {
        try (var admin = Admin.create(settings())) {
            return admin.listConsumerGroupOffsets(Applications.PIPELINE).partitionsToOffsetAndMetadata().get();
        }
    }

    /** Returns the offset of the first unfinished job in each partition. */
    Map<TopicPartition, Long> queueOffsets() throws Exception {
        try (var admin = Admin.create(settings())) {
            Map<TopicPartition, Long> offsets = new HashMap<>();
            admin.listShareGroupOffsets(Map.of(Applications.QUEUE, new ListShareGroupOffsetsSpec())).all().get().get(Applications.QUEUE)
                .forEach((partition, info) -> offsets.put(partition, info == null ? -1 : info.startOffset()));
            return offsets;
        }
    }
}
