import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * What transactions cost with Kafka's Java client. Arguments: NAME=HOST:PORT for each broker. Brokers take turns in every row; the first
 * round warms everybody, and medians of the others are printed.
 */
public final class Transactions {
    private static final int ROUNDS = Integer.getInteger("rounds", 3);
    private static final long RUN_NS = TimeUnit.SECONDS.toNanos(Integer.getInteger("seconds", 3));
    private static final byte[] VALUE = new byte[1024];

    private Transactions() {}

    /** Figures of one run against one broker. */
    private interface Run {
        double[] on(Broker broker) throws Exception;
    }

    private record Row(List<String> figures, Run run) {}

    public static void main(String[] arguments) throws Exception {
        if (arguments.length == 0 || !Arrays.stream(arguments).allMatch(word -> word.contains("="))) {
            System.err.println("usage: Transactions.java NAME=HOST:PORT...");
            System.exit(2);
        }
        List<Broker> brokers = Arrays.stream(arguments).map(word -> word.split("=", 2)).map(it -> new Broker(it[0], it[1])).toList();
        List<Row> rows = new ArrayList<>();
        rows.add(new Row(List.of("1 record, to its commit: p50 ms", "  p99 ms"), Transactions::oneRecord));
        rows.add(new Row(List.of("order acknowledged: p99 ms", "its event seen: p50 ms", "  p99 ms"), Transactions::flow));
        for (int producers : Boolean.getBoolean("latency.only") ? new int[] {} : new int[] {1, 8}) {
            for (int records : new int[] {100, 1000}) {
                String load = producers + " x " + records + " records, ";
                var figures = List.of(load + "flushed: records/s", load + "committed: records/s", "  committed / flushed");
                rows.add(new Row(figures, broker -> throughputs(broker, producers, records)));
            }
        }
        System.out.printf("%-42s", "");
        brokers.forEach(broker -> System.out.printf("%12s", broker.name));
        System.out.println();
        for (Row row : rows) {
            print(row, brokers);
        }
    }

    private static void print(Row row, List<Broker> brokers) throws Exception {
        double[][][] measured = new double[brokers.size()][ROUNDS + 1][];
        for (int round = 0; round <= ROUNDS; round++) {
            for (int broker = 0; broker < brokers.size(); broker++) {
                measured[broker][round] = row.run.on(brokers.get(broker));
            }
        }
        for (int figure = 0; figure < row.figures.size(); figure++) {
            System.out.printf("%-42s", row.figures.get(figure));
            for (double[][] rounds : measured) {
                int place = figure;
                double median = percentile(Arrays.stream(rounds).skip(1).map(round -> round[place]).toList(), 50);
                System.out.printf(median < 1000 ? "%12.2f" : "%,12.0f", median);
            }
            System.out.println();
        }
    }

    /** From the first record to the answer to the commit, of transactions that do not follow each other at once. */
    private static double[] oneRecord(Broker broker) throws Exception {
        List<Double> taken = new ArrayList<>();
        try (Topic topic = broker.topic(1); var producer = broker.producer(topic.name)) {
            for (long until = System.nanoTime() + RUN_NS; System.nanoTime() < until; Thread.sleep(10)) {
                long began = System.nanoTime();
                producer.beginTransaction();
                producer.send(topic.record(0));
                producer.commitTransaction();
                taken.add(millisecondsSince(began));
            }
        }
        return new double[] {percentile(taken, 50), percentile(taken, 99)};
    }

    /** An order is produced; a service reads it and commits an event with its offset; a reader of committed records sees that. */
    private static double[] flow(Broker broker) throws Exception {
        List<Double> acknowledged = new ArrayList<>();
        List<Double> seen = new ArrayList<>();
        var sights = new LinkedBlockingQueue<Long>();
        var threads = Executors.newFixedThreadPool(2);
        try (Topic orders = broker.topic(1); Topic events = broker.topic(1); var shop = broker.producer(null)) {
            var service = threads.submit(() -> serve(broker, orders, events));
            threads.submit(() -> {
                try (var reader = broker.consumer(events)) {
                    while (!threads.isShutdown()) {
                        reader.poll(Duration.ofMillis(100)).forEach(event -> sights.add(System.nanoTime()));
                    }
                }
            });
            // The first order waits for connections and coordinators.
            for (long until = 0; until == 0 || System.nanoTime() < until; Thread.sleep(10)) {
                long began = System.nanoTime();
                shop.send(orders.record(0)).get();
                double acknowledgement = millisecondsSince(began);
                Long sight = sights.poll(60, TimeUnit.SECONDS);
                if (sight == null) {
                    throw new IllegalStateException("an order leads to no event: " + service.get(0, TimeUnit.SECONDS));
                } else if (until == 0) {
                    until = System.nanoTime() + RUN_NS;
                } else {
                    acknowledged.add(acknowledgement);
                    seen.add((sight - began) / 1e6);
                }
            }
            threads.shutdown();
            shop.send(new ProducerRecord<>(orders.name, null));
            threads.awaitTermination(60, TimeUnit.SECONDS);
        }
        return new double[] {percentile(acknowledged, 99), percentile(seen, 50), percentile(seen, 99)};
    }

    /** Until an order without a value comes. */
    private static String serve(Broker broker, Topic orders, Topic events) {
        try (var consumer = broker.consumer(orders); var producer = broker.producer(orders.name)) {
            while (true) {
                for (var order : consumer.poll(Duration.ofMillis(100))) {
                    if (order.value() == null) {
                        return "the service has ended";
                    }
                    producer.beginTransaction();
                    producer.send(events.record(0));
                    var next = Map.of(new TopicPartition(orders.name, 0), new OffsetAndMetadata(order.offset() + 1));
                    producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
                    producer.commitTransaction();
                }
            }
        }
    }

    private static double[] throughputs(Broker broker, int producers, int records) throws Exception {
        double flushed = throughput(broker, producers, records, false);
        double committed = throughput(broker, producers, records, true);
        return new double[] {flushed, committed, committed / flushed};
    }

    /** Each producer sends so many records to a partition of its own, and waits for them by a flush or by a commit. */
    private static double throughput(Broker broker, int producers, int records, boolean transacts) throws Exception {
        var threads = Executors.newFixedThreadPool(producers);
        try (Topic topic = broker.topic(producers)) {
            var made = IntStream.range(0, producers).mapToObj(it -> broker.producer(transacts ? topic.name + it : null)).toList();
            for (int place = 0; place < producers; place++) {
                greet(made.get(place), topic.record(place), transacts);
            }
            long began = System.nanoTime();
            var works = IntStream.range(0, producers).mapToObj(place -> (Callable<Long>) () -> {
                var producer = made.get(place);
                long stored = 0;
                for (; System.nanoTime() - began < RUN_NS; stored += records) {
                    if (transacts) {
                        producer.beginTransaction();
                    }
                    var sent = IntStream.range(0, records).mapToObj(it -> producer.send(topic.record(place))).toList();
                    if (transacts) {
                        producer.commitTransaction();
                    } else {
                        producer.flush();
                    }
                    for (var outcome : sent) {
                        outcome.get();
                    }
                }
                return stored;
            });
            long stored = 0;
            for (var work : threads.invokeAll(works.toList())) {
                stored += work.get();
            }
            double rate = stored * 1e3 / millisecondsSince(began);
            made.forEach(KafkaProducer::close);
            return rate;
        } finally {
            threads.shutdown();
        }
    }

    /** Makes connections, and waits until a new partition has its leader: Kafka may refuse a first batch, take the second, and stay so. */
    private static void greet(KafkaProducer<byte[], byte[]> producer, ProducerRecord<byte[], byte[]> record, boolean transacts)
            throws Exception {
        if (transacts) {
            producer.beginTransaction();
        }
        producer.send(record).get();
        if (transacts) {
            producer.commitTransaction();
        }
    }

    private static double millisecondsSince(long began) {
        return (System.nanoTime() - began) / 1e6;
    }

    private static double percentile(List<Double> values, int percent) {
        return values.stream().sorted().toList().get(values.size() * percent / 100);
    }

    private record Broker(String name, String address) {
        Topic topic(int partitions) throws Exception {
            var topic = new Topic(Admin.create(settings()), "bench-" + System.nanoTime());
            topic.admin.createTopics(List.of(new NewTopic(topic.name, Optional.of(partitions), Optional.empty()))).all().get();
            return topic;
        }

        /** As the client is shipped, unless `-Dbatch.size` says otherwise; without an id it has no transactions. */
        KafkaProducer<byte[], byte[]> producer(String transactionalId) {
            var settings = settings();
            settings.put("batch.size", Integer.getInteger("batch.size", 16384));
            if (transactionalId != null) {
                settings.put("transactional.id", transactionalId);
            }
            var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
            if (transactionalId != null) {
                producer.initTransactions();
            }
            return producer;
        }

        KafkaConsumer<byte[], byte[]> consumer(Topic topic) {
            var settings = settings();
            settings.putAll(Map.of("group.id", topic.name, "isolation.level", "read_committed", "enable.auto.commit", false));
            var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            var partition = new TopicPartition(topic.name, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            return consumer;
        }

        private Map<String, Object> settings() {
            return new HashMap<>(Map.of("bootstrap.servers", address));
        }
    }

    /** Deleted when closed. */
    private record Topic(Admin admin, String name) implements AutoCloseable {
        ProducerRecord<byte[], byte[]> record(int partition) {
            return new ProducerRecord<>(name, partition, null, VALUE);
        }

        @Override
        public void close() throws Exception {
            try (admin) {
                admin.deleteTopics(List.of(name)).all().get();
            }
        }
    }
}
