import java.io.PrintStream;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.streams.tests.SmokeTestClient;
import org.apache.kafka.streams.tests.SmokeTestDriver;

/**
 * The smoke test of Kafka Streams with `exactly_once_v2`: windows, suppression, aggregations and joins, and its own judgement of them.
 *
 * <p>`drive BROKERS SECONDS` makes the topics, prints `READY`, writes the input for so long, and prints `PASSED` or `FAILED`.
 * `work BROKERS STATE` runs the application until it is killed.
 */
public final class Smoke {
    private static final int KEYS = 10;
    private static final int RECORDS_A_KEY = 500;
    private static final int RETRIES_MAX = 3;

    private Smoke() {}

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
        // Kafka's classes print much: that goes to the log.
        PrintStream out = System.out;
        System.setOut(System.err);
        if (arguments[0].equals("drive")) {
            drive(arguments[1], Duration.ofSeconds(Long.parseLong(arguments[2])), out);
        } else {
            work(arguments[1], arguments[2]);
        }
    }

    private static void drive(String brokers, Duration lasts, PrintStream out) throws Exception {
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", brokers))) {
            var topics = Arrays.stream(SmokeTestDriver.topics()).map(name -> new NewTopic(name, Optional.of(3), Optional.empty()));
            admin.createTopics(topics.toList()).all().get();
        }
        out.println("READY");
        var input = SmokeTestDriver.generate(brokers, KEYS, RECORDS_A_KEY, lasts);
        var verdict = SmokeTestDriver.verify(brokers, input, RECORDS_A_KEY, true);
        // Before it reads any output, the driver gets each high watermark and then each last stable offset. It gives up if the latter is
        // larger, which it is if the application commits in between.
        for (int retry = 0; retry < RETRIES_MAX && !verdict.passed() && verdict.result().contains("larger than topic endOffset"); retry++) {
            verdict = SmokeTestDriver.verify(brokers, input, RECORDS_A_KEY, true);
        }
        out.println(verdict.passed() ? "PASSED " + KEYS * RECORDS_A_KEY : "FAILED");
    }

    private static void work(String brokers, String state) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", brokers);
        settings.put("state.dir", state);
        settings.put("auto.offset.reset", "earliest");
        settings.put("commit.interval.ms", 1000);
        // Streams does not leave its group when it is killed: the next run waits until that is over.
        settings.put("session.timeout.ms", 6000);
        SmokeTestClient client = new SmokeTestClient("worker");
        client.start(settings);
        while (!client.error() && !client.closed()) {
            Thread.sleep(200);
        }
        Runtime.getRuntime().halt(1);
    }
}
