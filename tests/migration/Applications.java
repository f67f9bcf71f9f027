import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;

/** The load on one cluster: four producers, a transactional pipeline and a queue's worker. An error outside a switch fails the run. */
class Applications {
    static final String PIPELINE = "pipeline", QUEUE = "workers";
    /** The worker leaves this many jobs undone until the final drain. */
    static final int BACKLOG = 100;
    private static final String PADDING = " ".repeat(40_000);
    private static final long RETRY_MS = Long.parseLong(System.getenv().getOrDefault("MIGRATION_RETRY_MS", "200"));
    private static final Duration POLL = Duration.ofMillis(100);

    private interface Application {
        void run() throws Exception;
    }

    final Cluster cluster;
    /** While a promotion makes the topics read-only, the applications keep trying. */
    volatile boolean isSwitching;
    volatile boolean isDraining;
    private volatile boolean isProducing = true, isConsuming = true;
    private final Model model;
    private final List<Thread> producers = new ArrayList<>(), consumers = new ArrayList<>();

    Applications(Cluster cluster, Model model) {
        this.cluster = cluster;
        this.model = model;
        for (String topic : List.of(Model.EVENTS, Model.TABLE, Model.INPUT, Model.JOBS)) producers.add(start(topic, () -> produce(topic)));
        consumers.add(start(PIPELINE, this::process));
        consumers.add(start(QUEUE, this::work));
    }

    void stopProducers() throws InterruptedException {
        isProducing = false;
        for (Thread thread : producers) thread.join();
    }

    void stop() throws InterruptedException {
        stopProducers();
        isConsuming = false;
        for (Thread thread : consumers) thread.join();
    }

    private Thread start(String name, Application application) {
        var thread = new Thread(() -> {
            try {
                application.run();
            } catch (Throwable error) {
                Scenario.fail(new Exception(name + " on " + cluster.name() + ": " + error, error));
            }
        }, name);
        thread.start();
        return thread;
    }

    private void tolerateInSwitch(Exception error) throws Exception {
        if (!isSwitching) throw error;
        System.err.println(Thread.currentThread().getName() + " on " + cluster.name() + ", in a switch: " + error);
        Thread.sleep(RETRY_MS);
    }

    private void produce(String topic) throws Exception {
        try (var producer = new KafkaProducer<String, String>(cluster.settings("linger.ms", "0"))) {
            // A failed write is repeated with the same key, so that few keys have an unknown state.
            for (int count = model.acknowledged(topic).size(); isProducing; Thread.sleep(25)) {
                int key = count;
                String id = Long.toString(model.lastId.incrementAndGet());
                if (topic.equals(Model.TABLE)) {
                    // Keys come from a sliding window, so that some stay deleted and others keep a value from each cluster.
                    var random = new SplittableRandom(count);
                    key = count / 5 + random.nextInt(10);
                    if (random.nextInt(3) == 0) id = null;
                }
                var record = new ProducerRecord<>(topic, key % Cluster.PARTITIONS, "k" + key, topic.equals(Model.EVENTS) ? id + PADDING : id);
                long offset = Model.Write.UNKNOWN;
                try {
                    offset = producer.send(record).get().offset();
                    count++;
                } catch (ExecutionException | KafkaException error) {
                    tolerateInSwitch(error);
                }
                model.writes(topic).add(new Model.Write(record.partition(), offset, record.key(), id));
            }
        }
    }

    /** Copies the input to the next partition of the output. Every fifth transaction is aborted. */
    private void process() throws Exception {
        var settings = cluster.settings(
            "group.id", PIPELINE, "isolation.level", "read_committed", "enable.auto.commit", "false", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<String, String>(settings);
            var producer = new KafkaProducer<String, String>(cluster.settings("transactional.id", PIPELINE))) {
            producer.initTransactions();
            consumer.subscribe(List.of(Model.INPUT));
            for (int count = 0; isConsuming; Thread.sleep(100)) {
                var records = consumer.poll(POLL);
                if (records.isEmpty()) continue;
                KafkaException failure = null;
                producer.beginTransaction();
                try {
                    for (var record : records) {
                        producer.send(new ProducerRecord<>(Model.OUTPUT, (record.partition() + 1) % Cluster.PARTITIONS, record.key(), record.value()));
                    }
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.flush();
                    if (++count % 5 != 0) {
                        producer.commitTransaction();
                        model.processedInputs.addAndGet(records.count());
                        continue;
                    }
                } catch (KafkaException error) {
                    failure = error;
                }
                producer.abortTransaction();
                if (failure != null) tolerateInSwitch(failure);
                for (var partition : records.partitions()) consumer.seek(partition, records.records(partition).get(0).offset());
            }
        }
    }

    private void work() throws Exception {
        var settings = cluster.settings("group.id", QUEUE, "max.poll.records", "10", "share.acquire.mode", "record_limit");
        try (var consumer = new KafkaShareConsumer<String, String>(settings)) {
            consumer.subscribe(List.of(Model.JOBS));
            // The first poll joins the group.
            for (boolean isFirst = true; isConsuming; isFirst = false, Thread.sleep(20)) {
                if (!isFirst && !isDraining && model.backlog() <= BACKLOG) continue;
                for (var job : consumer.poll(POLL)) {
                    model.doneJobs.add(job.value());
                    model.deliveries.incrementAndGet();
                }
                // A job whose acknowledgement fails is delivered again.
                consumer.commitSync();
            }
        }
    }
}
