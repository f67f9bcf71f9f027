import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A worker of the trial key-order. Arguments: the brokers, and the name of both topic and group. */
public class QueueWorker {
    public static void main(String[] arguments) {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1], "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[1]));
            while (true) {
                for (var job : consumer.poll(Duration.ofMillis(200))) {
                    System.out.println(ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now()) + " " + job.key() + " " + job.offset() + " " + job.value());
                    boolean fails = job.offset() % 10 == 0 && job.deliveryCount().orElseThrow() == 1;
                    consumer.acknowledge(job, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                }
            }
        }
    }
}
