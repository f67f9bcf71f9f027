import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.*;

/** Compares a cluster with the model, while the applications are stopped. A difference is an AssertionError. */
record Checks(Cluster cluster, Model model) {
    static void ensure(boolean holds, String format, Object... arguments) {
        if (!holds) throw new AssertionError(format.formatted(arguments));
    }

    /** Checks everything, given offsets that the queue has reached before. Returns a summary. */
    String all(Map<TopicPartition, Long> queueOffsets) throws Exception {
        var events = log(Model.EVENTS);
        for (var log : events) ensure(log.start() > 0 && !log.records().isEmpty(), "%s starts at %d", log.partition(), log.start());
        log(Model.JOBS);
        queue(queueOffsets);
        return "events start at %s, %d keys, %d outputs, %d jobs done in %d deliveries, %d to do".formatted(
            events.stream().map(Cluster.Log::start).toList(), table(), pipeline(), model.doneJobs.size(), model.deliveries.get(), model.backlog());
    }

    /** Checks that every partition rejects a write. */
    String refusal() throws Exception {
        Class<?> expected = cluster.name().equals("kafka") ? TopicAuthorizationException.class : InvalidTopicException.class;
        try (var producer = new KafkaProducer<String, String>(cluster.settings("enable.idempotence", "false", "linger.ms", "0"))) {
            for (String topic : Model.TOPICS) {
                for (var partition : Cluster.partitions(topic)) {
                    try {
                        producer.send(new ProducerRecord<>(topic, partition.partition(), "late", "late")).get();
                        ensure(false, "%s accepts a write", partition);
                    } catch (ExecutionException error) {
                        ensure(expected.isInstance(error.getCause()), "%s rejects a write with %s", partition, error.getCause());
                    }
                }
            }
        }
        return expected.getSimpleName();
    }

    /** Checks that a topic has no hole, has each acknowledged record after its start at its offset, and otherwise only failed writes. */
    private List<Cluster.Log> log(String topic) throws Exception {
        var logs = cluster.read(topic);
        for (var log : logs) {
            var partition = log.partition();
            Map<Long, String> acknowledged = new HashMap<>();
            Set<String> unknown = new HashSet<>();
            for (var write : model.writes(topic)) {
                if (write.partition() != partition.partition()) continue;
                if (!write.isAcknowledged()) unknown.add(write.value());
                else ensure(acknowledged.put(write.offset(), write.value()) == null, "%s has assigned offset %d twice", partition, write.offset());
            }
            ensure(topic.equals(Model.EVENTS) || log.start() == 0, "%s starts at %d", partition, log.start());
            long next = log.start(), end = Math.max(log.end(), model.end(topic, partition.partition()));
            for (var record : log.records()) {
                ensure(record.offset() == next, "%s lacks offset %d", partition, next);
                String found = record.value().strip(), expected = acknowledged.get(next);
                ensure(expected == null ? unknown.remove(found) : expected.equals(found), "%s has %s at %d, not %s", partition, found, next, expected);
                next++;
            }
            ensure(next == end, "%s ends at %d, not %d", partition, next, end);
        }
        return logs;
    }

    /** Checks that each key has its last acknowledged value, or that of a later failed write. Returns the number of live keys. */
    private long table() throws Exception {
        Map<String, Set<String>> allowed = new HashMap<>();
        for (var write : model.writes(Model.TABLE)) {
            var values = allowed.computeIfAbsent(write.key(), key -> new HashSet<>(Collections.singleton(null)));
            if (write.isAcknowledged()) values.clear();
            values.add(write.value());
        }
        Map<String, String> state = new HashMap<>();
        for (var log : cluster.read(Model.TABLE)) log.records().forEach(record -> state.put(record.key(), record.value()));
        ensure(allowed.keySet().containsAll(state.keySet()), "the table has keys that nobody wrote");
        allowed.forEach((key, values) -> ensure(values.contains(state.get(key)), "the key %s is %s, not %s", key, state.get(key), values));
        return state.values().stream().filter(Objects::nonNull).count();
    }

    /** Checks that the output has each input below the group's offsets exactly once, and nothing else. Returns its size. */
    private long pipeline() throws Exception {
        var offsets = cluster.pipelineOffsets();
        var outputs = cluster.read(Model.OUTPUT).stream().flatMap(log -> log.records().stream())
            .collect(Collectors.groupingBy(ConsumerRecord::value, HashMap::new, Collectors.counting()));
        int size = outputs.size();
        for (var log : log(Model.INPUT)) {
            var committed = offsets.get(log.partition());
            ensure(committed != null, "the pipeline has no offset for %s", log.partition());
            for (var input : log.records()) {
                long found = Objects.requireNonNullElse(outputs.remove(input.value()), 0L);
                ensure(found == (input.offset() < committed.offset() ? 1 : 0), "offset %d of %s is in the output %d times; the group is at %d",
                    input.offset(), log.partition(), found, committed.offset());
            }
        }
        ensure(outputs.isEmpty(), "outputs without an input: %s", outputs);
        ensure(size == model.processedInputs.get(), "%d outputs, but %d were committed", size, model.processedInputs.get());
        return size;
    }

    /** Checks that the queue has neither gone back nor skipped a job. */
    private void queue(Map<TopicPartition, Long> before) throws Exception {
        var offsets = cluster.queueOffsets();
        before.forEach((partition, offset) ->
            ensure(offsets.getOrDefault(partition, -1L) >= offset, "the queue went back from %s to %s", before, offsets));
        for (var job : model.acknowledged(Model.JOBS)) {
            long start = offsets.getOrDefault(new TopicPartition(Model.JOBS, job.partition()), -1L);
            ensure(job.offset() >= start || model.doneJobs.contains(job.value()), "the queue has skipped %s", job);
        }
    }
}
