import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/** The load of scripts/queues.py. Reads commands from standard input, and responds to each with a line of numbers. */
public class Queues {
    static final int PARTITIONS = 4, JOB_BYTES = 100;

    final String broker, name;
    final KafkaProducer<byte[], byte[]> producer;
    final List<Thread> workers = new ArrayList<>();
    final Set<Thread> served = ConcurrentHashMap.newKeySet();
    final AtomicLong confirmed = new AtomicLong();
    final Queue<Long> latencies = new ConcurrentLinkedQueue<>();
    /** Workers pause once this many jobs are confirmed. */
    volatile long limit;
    volatile boolean closed;
    long sent;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        Map<String, Queues> queues = new HashMap<>();
        for (Scanner in = new Scanner(System.in); in.hasNext(); ) {
            String broker = in.next(), response = "";
            Queues queue = queues.get(broker);
            switch (in.next()) {
                case "create" -> queues.put(broker, new Queues(broker));
                case "start" -> queue.start(in.nextInt(), in.nextInt(), in.next());
                case "join" -> queue.join();
                case "fill" -> queue.fill(in.nextInt());
                case "take" -> queue.take(in.nextInt());
                case "drain" -> response = queue.drain(in.nextInt());
                case "pace" -> response = queue.pace(in.nextInt(), in.nextInt());
                case "close" -> queue.close();
                default -> throw new IllegalArgumentException("unknown command");
            }
            System.out.println("ok " + response);
        }
        System.exit(0);
    }

    static void fail(Throwable error) {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    Queues(String broker) throws Exception {
        this.broker = broker;
        name = "jobs-" + UUID.randomUUID();
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", broker))) {
            admin.createTopics(List.of(new NewTopic(name, PARTITIONS, (short) 1))).all().get();
            var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), List.of(earliest))).all().get();
        }
        Map<String, Object> settings = Map.of("bootstrap.servers", broker, "linger.ms", 0);
        producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    void start(int count, int perPoll, String mode) {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", broker, "group.id", name, "max.poll.records", perPoll, "share.acquire.mode", mode);
        for (int index = 0; index < count; index++) {
            workers.add(new Thread(() -> work(settings)));
        }
        workers.forEach(Thread::start);
    }

    void work(Map<String, Object> settings) {
        try (var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(name));
            while (!closed) {
                if (confirmed.get() >= limit) {
                    LockSupport.park();
                    continue;
                }
                var jobs = consumer.poll(Duration.ofMillis(100));
                long now = System.nanoTime();
                for (var job : jobs) {
                    long due = ByteBuffer.wrap(job.value()).getLong();
                    if (due != 0) latencies.add(now - due);
                }
                if (jobs.isEmpty()) continue;
                consumer.commitSync().values().forEach(error -> error.ifPresent(Queues::fail));
                served.add(Thread.currentThread());
                confirmed.addAndGet(jobs.count());
            }
        }
    }

    void send(long due) {
        byte[] value = ByteBuffer.allocate(JOB_BYTES).putLong(due).array();
        producer.send(new ProducerRecord<>(name, (int) (sent++ % PARTITIONS), null, value), (stored, error) -> fail(error));
    }

    void fill(int jobs) {
        for (int job = 0; job < jobs; job++) send(0);
        producer.flush();
    }

    void allow(long total) {
        limit = total;
        workers.forEach(LockSupport::unpark);
    }

    void await(long total) throws Exception {
        for (long began = System.nanoTime(); confirmed.get() < total; Thread.sleep(1)) {
            if (System.nanoTime() - began > 90e9) throw new TimeoutException(broker + " confirms " + confirmed + " of " + total);
        }
    }

    void take(long total) throws Exception {
        allow(total);
        await(total);
    }

    /** Sends jobs until every worker has had one. */
    void join() throws Exception {
        for (int attempt = 0; served.size() < workers.size(); attempt++) {
            if (attempt == 60) throw new TimeoutException(broker + " leaves workers without jobs");
            pace(200, 400);
        }
    }

    /** Returns the jobs per second in the middle 80% of a backlog, which leaves out prefetched jobs and the uneven end. */
    String drain(int jobs) throws Exception {
        fill(jobs);
        allow(sent);
        await(sent - jobs * 9L / 10);
        long began = System.nanoTime(), before = confirmed.get();
        await(sent - jobs / 10);
        double rate = (confirmed.get() - before) * 1e9 / (System.nanoTime() - began);
        await(sent);
        return Double.toString(rate);
    }

    /** Returns p50 and p99 in milliseconds, from when a job was due to be sent until a poll returned it. */
    String pace(int jobs, int perSecond) throws Exception {
        latencies.clear();
        allow(sent + jobs);
        long due = System.nanoTime();
        for (int job = 0; job < jobs; job++) {
            due += 1_000_000_000L / perSecond;
            while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());
            send(due);
        }
        await(sent);
        long[] sorted = latencies.stream().mapToLong(Long::longValue).sorted().toArray();
        return sorted[sorted.length / 2] / 1e6 + " " + sorted[sorted.length * 99 / 100] / 1e6;
    }

    void close() throws Exception {
        closed = true;
        allow(0);
        for (Thread worker : workers) worker.join();
        producer.close();
    }
}
