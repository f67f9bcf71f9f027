import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/** The load of scripts/queues.py. Reads commands from standard input, and responds to each with a line of numbers. */
public class Queues {
    static final int JOB_BYTES = 100;
    /** The job with this key fails, and is then delayed for longer than any measurement. */
    static final byte[] STUCK = "stuck".getBytes();

    final String broker, name;
    final int partitions, keys;
    final KafkaProducer<byte[], byte[]> producer;
    final List<Thread> workers = new ArrayList<>();
    final Set<Thread> served = ConcurrentHashMap.newKeySet();
    final AtomicLong confirmed = new AtomicLong();
    final Queue<Long> latencies = new ConcurrentLinkedQueue<>();
    /** Workers pause once this many jobs are confirmed. */
    volatile long limit;
    volatile boolean closed;
    volatile int jobMillis;
    long sent;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        Map<String, Queues> queues = new HashMap<>();
        for (Scanner in = new Scanner(System.in); in.hasNext(); ) {
            // A broker's address, and after a slash the name of one of its queues.
            String target = in.next(), response = "";
            Queues queue = queues.get(target);
            switch (in.next()) {
                case "create" -> queues.put(target, new Queues(target.split("/")[0], in.nextInt(), in.nextInt(), in.next()));
                case "work" -> queue.jobMillis = in.nextInt();
                case "stick" -> queue.stick(in.nextInt());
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

    Queues(String broker, int partitions, int keys, String settings) throws Exception {
        this.broker = broker;
        this.partitions = partitions;
        this.keys = keys;
        name = "jobs-" + UUID.randomUUID();
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", broker))) {
            admin.createTopics(List.of(new NewTopic(name, partitions, (short) 1))).all().get();
            var pairs = Arrays.stream(settings.split(",")).map(setting -> setting.split("="));
            var changes = pairs.map(pair -> new AlterConfigOp(new ConfigEntry(pair[0], pair[1]), AlterConfigOp.OpType.SET)).toList();
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), changes)).all().get();
        }
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", broker, "linger.ms", 0), new ByteArraySerializer(), new ByteArraySerializer());
    }

    void start(int count, int perPoll, String mode) {
        Map<String, Object> settings = Map.of("bootstrap.servers", broker, "group.id", name, "max.poll.records", perPoll,
            "share.acquire.mode", mode, "share.acknowledgement.mode", keys > 0 ? "explicit" : "implicit");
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
                int accepted = 0;
                for (var job : jobs) {
                    boolean fails = Arrays.equals(job.key(), STUCK);
                    if (jobMillis > 0) Thread.sleep(jobMillis);
                    if (keys > 0) consumer.acknowledge(job, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                    if (!fails) accepted++;
                    long due = ByteBuffer.wrap(job.value()).getLong();
                    if (due != 0) latencies.add(now - due);
                }
                if (jobs.isEmpty()) continue;
                consumer.commitSync().values().forEach(error -> error.ifPresent(Queues::fail));
                served.add(Thread.currentThread());
                confirmed.addAndGet(accepted);
            }
        } catch (InterruptedException error) {
            fail(error);
        }
    }

    void send(long due) {
        byte[] value = ByteBuffer.allocate(JOB_BYTES).putLong(due).array();
        byte[] key = keys > 0 ? Long.toString(sent % keys).getBytes() : null;
        producer.send(new ProducerRecord<>(name, (int) (sent++ % partitions), key, value), (stored, error) -> fail(error));
    }

    /** Sends a job that fails, and this many that wait behind it. */
    void stick(int waiting) {
        for (int job = 0; job <= waiting; job++) {
            producer.send(new ProducerRecord<>(name, 0, STUCK, new byte[JOB_BYTES]), (stored, error) -> fail(error));
        }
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
