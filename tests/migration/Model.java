import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;

/** What the applications have written and done, on all clusters. */
class Model {
    /** The topic at its retention limit, the compacted one, the pipeline's two, and the queue's. */
    static final String EVENTS = "events", TABLE = "table", INPUT = "input", OUTPUT = "output", JOBS = "jobs";
    static final List<String> TOPICS = List.of(EVENTS, TABLE, INPUT, OUTPUT, JOBS);

    /** An attempt to produce a record. The value is a unique id, or null in a tombstone. */
    record Write(int partition, long offset, String key, String value) {
        /** The offset of a write that has failed, and that the topic may or may not have. */
        static final long UNKNOWN = -1;

        boolean isAcknowledged() {
            return offset != UNKNOWN;
        }
    }

    final AtomicLong lastId = new AtomicLong();
    final Set<String> doneJobs = ConcurrentHashMap.newKeySet();
    final AtomicLong deliveries = new AtomicLong(), processedInputs = new AtomicLong();
    private final Map<String, Queue<Write>> writes = new ConcurrentHashMap<>();

    /** Returns the writes to a topic, in order. */
    Queue<Write> writes(String topic) {
        return writes.computeIfAbsent(topic, name -> new ConcurrentLinkedQueue<>());
    }

    List<Write> acknowledged(String topic) {
        return writes(topic).stream().filter(Write::isAcknowledged).toList();
    }

    /** Returns the offset after the last acknowledged record. */
    long end(String topic, int partition) {
        return acknowledged(topic).stream().filter(write -> write.partition == partition).mapToLong(write -> write.offset + 1).max().orElse(0);
    }

    long backlog() {
        return acknowledged(JOBS).stream().filter(job -> !doneJobs.contains(job.value)).count();
    }
}
