import java.io.PrintStream;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.common.TopicPartition;

/** Runs the commands of run.sh, one a line, and responds to each with "ok" or an error. The arguments are NAME=BOOTSTRAP_SERVERS. */
public class Scenario {
    private static final PrintStream RESPONSES = System.out;
    private static final long DEADLINE_SECONDS = 90;

    private final Model model = new Model();
    private Applications applications;
    /** The end offsets when the applications started on their current cluster. */
    private final Map<TopicPartition, Long> inherited = new HashMap<>();
    /** The queue's offsets before the last switch, or after the drain. */
    private Map<TopicPartition, Long> queueOffsets;

    public static void main(String[] arguments) {
        // The clients log to standard output.
        System.setOut(System.err);
        Map<String, Cluster> clusters = new HashMap<>();
        for (String argument : arguments) {
            String[] parts = argument.split("=");
            clusters.put(parts[0], new Cluster(parts[0], parts[1]));
        }
        var scenario = new Scenario();
        try (var in = new Scanner(System.in)) {
            while (in.hasNextLine()) {
                String[] words = in.nextLine().split(" ");
                System.err.println("> " + String.join(" ", words));
                RESPONSES.println("ok " + scenario.run(words[0], clusters.get(words[words.length - 1])));
            }
        } catch (Throwable error) {
            fail(error);
        }
        System.exit(0);
    }

    /** Makes an error the response to the current or the next command. */
    static void fail(Throwable error) {
        error.printStackTrace();
        RESPONSES.println(error);
    }

    /** Polls until a condition is true and throws no AssertionError. */
    static void await(String what, Callable<Boolean> condition) throws Exception {
        String reason = "";
        for (long began = System.nanoTime(); System.nanoTime() - began < DEADLINE_SECONDS * 1e9; Thread.sleep(100)) {
            try {
                if (condition.call()) return;
            } catch (AssertionError notYet) {
                reason = ": " + notYet.getMessage();
            }
        }
        throw new TimeoutException("waited " + DEADLINE_SECONDS + " s for " + what + reason);
    }

    private String run(String command, Cluster cluster) throws Exception {
        var checks = new Checks(cluster, model);
        switch (command) {
            case "prepare" -> Setup.prepare(cluster);
            case "deny-writes" -> Setup.denyWrites(cluster);
            case "start" -> start(cluster);
            case "await-progress" -> awaitProgress(applications.cluster);
            case "begin-switch" -> beginSwitch();
            case "stop" -> applications.stop();
            case "drain" -> drain(applications.cluster);
            case "await-copy" -> await("the copy on " + cluster.name(), () -> checks.all(queueOffsets) != null);
            case "check" -> {
                return checks.all(queueOffsets);
            }
            case "check-refusal" -> {
                return checks.refusal();
            }
            default -> throw new IllegalArgumentException("unknown command " + command);
        }
        return "";
    }

    private void start(Cluster cluster) {
        for (String topic : List.of(Model.EVENTS, Model.TABLE)) {
            for (var partition : Cluster.partitions(topic)) inherited.put(partition, model.end(topic, partition.partition()));
        }
        applications = new Applications(cluster, model);
    }

    /** Waits until the consumers have advanced, retention has moved every start, and both cleanups have removed records written here. */
    private void awaitProgress(Cluster cluster) throws Exception {
        long inputs = model.processedInputs.get(), jobs = model.doneJobs.size();
        try (var consumer = cluster.reader()) {
            var partitions = Cluster.partitions(Model.EVENTS);
            consumer.assign(partitions);
            var before = consumer.beginningOffsets(partitions);
            await("retention on " + cluster.name(), () -> consumer.beginningOffsets(partitions).entrySet().stream()
                .allMatch(start -> start.getValue() > Math.max(before.get(start.getKey()), inherited.get(start.getKey()))));
        }
        await("the pipeline on " + cluster.name(), () -> model.processedInputs.get() > inputs + 30);
        await("the queue on " + cluster.name(), () -> model.doneJobs.size() > jobs + 30);
        await("compaction on " + cluster.name(), () -> cluster.read(Model.TABLE).stream().allMatch(log -> {
            long first = inherited.get(log.partition());
            return log.records().stream().filter(record -> record.offset() >= first).count() < log.end() - first;
        }));
    }

    private void beginSwitch() throws Exception {
        Checks.ensure(model.backlog() > 0, "the queue has no backlog");
        queueOffsets = applications.cluster.queueOffsets();
        applications.isSwitching = true;
    }

    /** Stops the applications once every acknowledged input is processed and every acknowledged job is done. */
    private void drain(Cluster cluster) throws Exception {
        applications.stopProducers();
        applications.isDraining = true;
        await("the last job", () -> model.backlog() == 0);
        await("the last input", () -> {
            var offsets = cluster.pipelineOffsets();
            return Cluster.partitions(Model.INPUT).stream()
                .allMatch(partition -> offsets.get(partition).offset() >= model.end(Model.INPUT, partition.partition()));
        });
        applications.stop();
        queueOffsets = cluster.queueOffsets();
    }
}
