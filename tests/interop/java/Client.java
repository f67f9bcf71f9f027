import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.ElectionNotNeededException;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.Exit;

/** Kafka's own client, and the main classes of its tools. */
public final class Client {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final int SECONDS_MAX = 50;
    private static final int MOMENT_MS = 200;
    private static final int BYTES_MAX = 8 << 20;

    private final String broker;
    private final Map<String, KafkaProducer<byte[], byte[]>> producers = new HashMap<>();
    private final Map<String, Member> members = new HashMap<>();
    private Map<String, String> login = Map.of();
    private Admin admin;

    private Client(String broker) {
        this.broker = broker;
    }

    public static void main(String[] arguments) throws Exception {
        Client client = new Client(arguments[0]);
        PrintStream answers = System.out;
        // What a library prints is no answer.
        System.setOut(System.err);
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, "UTF-8"));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            ObjectNode answer = JSON.createObjectNode();
            try {
                client.run(JSON.readTree(line), answer);
            } catch (Exception error) {
                error.printStackTrace();
                answer.put("error", error.toString());
            }
            answers.println(answer);
        }
        Runtime.getRuntime().halt(0);
    }

    private void run(JsonNode command, ObjectNode answer) throws Exception {
        String topic = command.path("topic").asText();
        String member = command.path("member").asText();
        switch (command.get("do").asText()) {
            case "log-in" -> logIn(command);
            case "produce" -> produce(command, topic, answer.putArray("offsets"));
            case "read" -> read(command, answer.putArray("records"));
            case "join" -> members.put(member, new Member(member(command), topic));
            case "hold" -> members.get(member).hold(answer);
            case "poll" -> members.get(member).take(command.get("count").asInt(), answer.putArray("records"));
            case "commit" -> members.get(member).consumer.commitSync();
            case "leave" -> members.remove(member).consumer.close();
            case "create" -> {
                Map<String, String> settings = new HashMap<>();
                command.get("settings").properties().forEach(one -> settings.put(one.getKey(), one.getValue().asText()));
                NewTopic created = new NewTopic(topic, command.get("partitions").asInt(), (short) -1).configs(settings);
                admin().createTopics(List.of(created)).all().get(SECONDS_MAX, SECONDS);
            }
            case "delete" -> admin().deleteTopics(List.of(topic)).all().get(SECONDS_MAX, SECONDS);
            case "describe" -> describe(topic, answer);
            case "enlarge" -> {
                NewPartitions enlarged = NewPartitions.increaseTo(command.get("partitions").asInt());
                admin().createPartitions(Map.of(topic, enlarged)).all().get(SECONDS_MAX, SECONDS);
            }
            case "groups" -> {
                ArrayNode groups = answer.putArray("groups");
                admin().listGroups().all().get(SECONDS_MAX, SECONDS).forEach(group -> groups.add(group.groupId()));
            }
            case "offsets" -> {
                ArrayNode offsets = answer.putArray("offsets");
                admin().listConsumerGroupOffsets(command.get("group").asText()).partitionsToOffsetAndMetadata()
                    .get(SECONDS_MAX, SECONDS)
                    .forEach((one, offset) -> offsets.addArray().add(one.topic()).add(one.partition()).add(offset.offset()));
            }
            case "delete-group" ->
                admin().deleteConsumerGroups(List.of(command.get("group").asText())).all().get(SECONDS_MAX, SECONDS);
            case "move" -> new Plan(admin(), topic).carryOut(command.get("throttle").asText());
            case "tool" -> tool(command, answer);
            default -> throw new IllegalArgumentException("unknown command");
        }
    }

    private void logIn(JsonNode command) throws Exception {
        String mechanism = command.get("mechanism").asText();
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        login = Map.of(
            "security.protocol", "SASL_SSL",
            "sasl.mechanism", mechanism,
            "sasl.jaas.config", "org.apache.kafka.common.security." + module + " required username=\""
                + command.get("user").asText() + "\" password=\"" + command.get("password").asText() + "\";",
            "ssl.truststore.type", "PEM",
            "ssl.truststore.location", command.get("ca").asText());
        if (mechanism.equals("OAUTHBEARER")) {
            String endpoint = command.get("password").asText();
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", endpoint);
            login = new HashMap<>(login);
            login.putAll(Map.of(
                "sasl.jaas.config", "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
                "sasl.login.callback.handler.class", "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
                "sasl.oauthbearer.client.credentials.client.id", command.get("user").asText(),
                "sasl.oauthbearer.client.credentials.client.secret", "secret",
                "sasl.oauthbearer.token.endpoint.url", endpoint));
        }
        producers.values().forEach(KafkaProducer::close);
        producers.clear();
        if (admin != null) {
            admin.close();
            admin = null;
        }
        admin().listTopics().names().get(SECONDS_MAX, SECONDS);
    }

    private void produce(JsonNode command, String topic, ArrayNode offsets) throws Exception {
        String codec = command.get("codec").asText();
        boolean idempotent = command.get("idempotent").asBoolean();
        KafkaProducer<byte[], byte[]> producer = producers.computeIfAbsent(codec + idempotent, name -> {
            Map<String, Object> settings = common();
            settings.put("compression.type", codec);
            settings.put("enable.idempotence", idempotent);
            settings.put("linger.ms", 20);
            settings.put("max.request.size", BYTES_MAX);
            return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        });
        List<Future<RecordMetadata>> sent = new ArrayList<>();
        for (JsonNode record : command.get("records")) {
            List<Header> headers = new ArrayList<>();
            for (JsonNode header : record.get("headers")) {
                headers.add(new RecordHeader(header.get(0).asText(), bytes(header.get(1))));
            }
            JsonNode timestamp = record.get("timestamp");
            sent.add(producer.send(new ProducerRecord<>(
                topic,
                record.get("partition").asInt(),
                timestamp.isNull() ? null : timestamp.asLong(),
                bytes(record.get("key")),
                bytes(record.get("value")),
                headers)));
        }
        for (Future<RecordMetadata> one : sent) {
            offsets.add(one.get(SECONDS_MAX, SECONDS).offset());
        }
    }

    private void read(JsonNode command, ArrayNode records) throws Exception {
        String isolation = command.path("committed").asBoolean() ? "read_committed" : "read_uncommitted";
        try (KafkaConsumer<byte[], byte[]> consumer = consumer(Map.of("isolation.level", isolation))) {
            List<TopicPartition> partitions = new ArrayList<>();
            for (JsonNode topic : command.get("topics")) {
                consumer.partitionsFor(topic.asText())
                    .forEach(one -> partitions.add(new TopicPartition(one.topic(), one.partition())));
            }
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            new Member(consumer).take(command.get("count").asInt(), records);
        }
    }

    private void describe(String topic, ObjectNode answer) throws Exception {
        int partitions =
            admin().describeTopics(List.of(topic)).allTopicNames().get(SECONDS_MAX, SECONDS).get(topic).partitions().size();
        answer.put("partitions", partitions);
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        ObjectNode settings = answer.putObject("settings");
        admin().describeConfigs(List.of(resource)).all().get(SECONDS_MAX, SECONDS).get(resource).entries()
            .forEach(entry -> settings.put(entry.name(), entry.value()));
    }

    /** Runs a tool as its script does, in this process: a virtual machine of its own would take seconds a command. */
    private void tool(JsonNode command, ObjectNode answer) throws Exception {
        List<String> arguments = new ArrayList<>();
        command.get("arguments").forEach(argument -> arguments.add(argument.asText()));
        ByteArrayOutputStream output = new ByteArrayOutputStream();
        ByteArrayOutputStream errors = new ByteArrayOutputStream();
        PrintStream out = System.out;
        PrintStream err = System.err;
        java.io.InputStream in = System.in;
        // The first one counts: a tool may catch what is thrown here, and exit again with another code.
        AtomicReference<Exited> first = new AtomicReference<>();
        Exit.Procedure end = (code, message) -> {
            first.compareAndSet(null, new Exited(code));
            throw first.get();
        };
        Exit.setExitProcedure(end);
        Exit.setHaltProcedure(end);
        int[] exit = {0};
        Thread tool = new Thread(() -> {
            try {
                Class.forName(command.get("class").asText())
                    .getMethod("main", String[].class)
                    .invoke(null, (Object) arguments.toArray(new String[0]));
            } catch (java.lang.reflect.InvocationTargetException thrown) {
                if (thrown.getCause() instanceof Exited exited) {
                    exit[0] = exited.code;
                } else {
                    thrown.getCause().printStackTrace();
                    exit[0] = 1;
                }
            } catch (ReflectiveOperationException error) {
                error.printStackTrace();
                exit[0] = 127;
            }
        });
        try {
            System.setOut(new PrintStream(output, true, "UTF-8"));
            System.setErr(new PrintStream(errors, true, "UTF-8"));
            System.setIn(new ByteArrayInputStream(command.path("input").asText().getBytes("UTF-8")));
            tool.start();
            tool.join(SECONDS_MAX * 1000L);
            if (tool.isAlive()) {
                throw new IOException("the tool does not end: " + output + errors);
            }
        } finally {
            System.setOut(out);
            System.setErr(err);
            System.setIn(in);
        }
        answer.put("exit", exit[0]).put("output", output.toString("UTF-8")).put("errors", errors.toString("UTF-8"));
    }

    private Map<String, Object> common() {
        Map<String, Object> settings = new HashMap<>(login);
        settings.putAll(Map.of("bootstrap.servers", broker, "client.id", "java"));
        return settings;
    }

    private Admin admin() {
        if (admin == null) {
            admin = Admin.create(common());
        }
        return admin;
    }

    private KafkaConsumer<byte[], byte[]> member(JsonNode command) {
        String assigns = command.get("assignor").asText();
        Map<String, Object> settings = new HashMap<>();
        settings.put("group.id", command.get("group").asText());
        if (command.hasNonNull("instance")) {
            settings.put("group.instance.id", command.get("instance").asText());
        }
        // What is taken is what was asked for, and so is what is committed.
        settings.put("max.poll.records", 1);
        if (assigns.equals("broker")) {
            // It also decides on all times.
            settings.put("group.protocol", "consumer");
            return consumer(settings);
        }
        Class<?> assignor = assigns.equals("cooperative") ? CooperativeStickyAssignor.class : RangeAssignor.class;
        settings.put("partition.assignment.strategy", assignor.getName());
        // A static member has to be back before its session is over, also on a busy host.
        settings.put("session.timeout.ms", command.hasNonNull("instance") ? 20000 : 6000);
        settings.put("heartbeat.interval.ms", 300);
        return consumer(settings);
    }

    private KafkaConsumer<byte[], byte[]> consumer(Map<String, Object> more) {
        Map<String, Object> settings = common();
        settings.put("auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", false);
        settings.put("max.partition.fetch.bytes", BYTES_MAX);
        settings.putAll(more);
        return new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private static byte[] bytes(JsonNode value) throws IOException {
        return value.isNull() ? null : value.binaryValue();
    }

    private static void until(String what, BooleanSupplier isDone) throws IOException {
        long deadline = System.nanoTime() + SECONDS.toNanos(SECONDS_MAX);
        while (!isDone.getAsBoolean()) {
            if (System.nanoTime() > deadline) {
                throw new IOException(what + ": not within " + SECONDS_MAX + " s");
            }
        }
    }

    /** A consumer, and how often its group gave it partitions. */
    private static final class Member implements ConsumerRebalanceListener {
        private final KafkaConsumer<byte[], byte[]> consumer;
        private int rebalances;

        private Member(KafkaConsumer<byte[], byte[]> consumer) {
            this.consumer = consumer;
        }

        private Member(KafkaConsumer<byte[], byte[]> consumer, String topic) {
            this(consumer);
            if (topic.startsWith("^")) {
                consumer.subscribe(new SubscriptionPattern(topic), this);
            } else {
                consumer.subscribe(List.of(topic), this);
            }
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            rebalances++;
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            commit();
        }

        @Override
        public void onPartitionsLost(Collection<TopicPartition> partitions) {}

        private void hold(ObjectNode answer) {
            ArrayNode records = answer.putArray("records");
            long end = System.nanoTime() + MILLISECONDS.toNanos(MOMENT_MS);
            while (System.nanoTime() < end) {
                poll(records);
            }
            commit();
            ArrayNode partitions = answer.put("rebalances", rebalances).putArray("partitions");
            consumer.assignment().forEach(one -> partitions.add(one.partition()));
        }

        private void commit() {
            try {
                consumer.commitSync();
            } catch (RebalanceInProgressException | CommitFailedException error) {
                // Whoever has the partitions next reads them again.
                error.printStackTrace();
            }
        }

        private void take(int count, ArrayNode records) throws IOException {
            until("records", () -> {
                poll(records);
                return records.size() >= count;
            });
        }

        private void poll(ArrayNode records) {
            for (ConsumerRecord<byte[], byte[]> one : consumer.poll(Duration.ofMillis(50))) {
                ObjectNode record = records.addObject();
                record.put("topic", one.topic()).put("partition", one.partition()).put("offset", one.offset());
                record.put("timestamp", one.timestamp());
                record.put("key", one.key()).put("value", one.value());
                ArrayNode headers = record.putArray("headers");
                one.headers().forEach(header -> headers.addArray().add(header.key()).add(header.value()));
            }
        }
    }

    /** Moves each partition of a topic with the requests that Cruise Control sends: a node comes and is to lead, and one goes. */
    private static final class Plan {
        private final Admin admin;
        private final String topic;
        private final Map<TopicPartition, List<Integer>> targets = new HashMap<>();

        private Plan(Admin admin, String topic) {
            this.admin = admin;
            this.topic = topic;
        }

        private void carryOut(String rate) throws Exception {
            List<Integer> nodes = ids(get(admin.describeCluster().nodes()));
            List<String> throttled = new ArrayList<>();
            for (TopicPartitionInfo partition : partitions()) {
                List<Integer> present = ids(partition.replicas());
                int comes = nodes.stream().filter(node -> !present.contains(node)).findFirst().orElseThrow();
                targets.put(new TopicPartition(topic, partition.partition()), List.of(comes, present.get(0)));
                nodes.forEach(node -> throttled.add(partition.partition() + ":" + node));
            }
            throttle(nodes, rate, String.join(",", throttled));
            move();
            keepDirectories(nodes);
            elect();
            throttle(nodes, null, null);
        }

        /** Null removes it. */
        private void throttle(List<Integer> nodes, String rate, String replicas) throws Exception {
            for (String side : List.of("leader", "follower")) {
                for (int node : nodes) {
                    set(new ConfigResource(ConfigResource.Type.BROKER, "" + node), side + ".replication.throttled.rate", rate);
                }
                set(new ConfigResource(ConfigResource.Type.TOPIC, topic), side + ".replication.throttled.replicas", replicas);
            }
        }

        private void set(ConfigResource resource, String name, String value) throws Exception {
            AlterConfigOp.OpType type = value == null ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET;
            AlterConfigOp change = new AlterConfigOp(new ConfigEntry(name, value), type);
            get(admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all());
            poll(name + " of " + resource + " is read back as " + value, () -> {
                ConfigEntry entry = get(admin.describeConfigs(List.of(resource)).all()).get(resource).get(name);
                boolean isSet = entry != null && !entry.isDefault() && entry.value() != null;
                return isSet ? entry.value().equals(value) : value == null;
            });
        }

        private void move() throws Exception {
            Map<TopicPartition, Optional<NewPartitionReassignment>> moves = new HashMap<>();
            targets.forEach((partition, target) -> moves.put(partition, Optional.of(new NewPartitionReassignment(target))));
            get(admin.alterPartitionReassignments(moves).all());
            poll("list, order and copies in sync agree", () -> get(admin.listPartitionReassignments().reassignments()).isEmpty()
                && partitions().stream().allMatch(
                    one -> ids(one.replicas()).equals(target(one)) && Set.copyOf(ids(one.isr())).equals(Set.copyOf(target(one)))));
        }

        /** Each copy is sent to the directory that its node has. */
        private void keepDirectories(List<Integer> nodes) throws Exception {
            var directories = get(admin.describeLogDirs(nodes).allDescriptions());
            Map<TopicPartitionReplica, String> places = new HashMap<>();
            targets.forEach((partition, target) -> target.forEach(node -> places.put(
                new TopicPartitionReplica(topic, partition.partition(), node), directories.get(node).keySet().iterator().next())));
            get(admin.alterReplicaLogDirs(places).all());
            poll("copies are in their directories", () -> {
                var found = get(admin.describeReplicaLogDirs(places.keySet()).all());
                return places.keySet().stream().allMatch(copy -> places.get(copy).equals(found.get(copy).getCurrentReplicaLogDir()));
            });
        }

        private void elect() throws Exception {
            for (Optional<Throwable> error : get(admin.electLeaders(ElectionType.PREFERRED, targets.keySet()).partitions()).values()) {
                if (error.isPresent() && !(error.get() instanceof ElectionNotNeededException)) {
                    throw new IOException("an election fails: " + error.get());
                }
            }
            poll("the first copies lead",
                () -> partitions().stream().allMatch(one -> one.leader() != null && one.leader().id() == target(one).get(0)));
        }

        private List<Integer> target(TopicPartitionInfo partition) {
            return targets.get(new TopicPartition(topic, partition.partition()));
        }

        private List<TopicPartitionInfo> partitions() throws Exception {
            return get(admin.describeTopics(List.of(topic)).allTopicNames()).get(topic).partitions();
        }

        private static List<Integer> ids(Collection<Node> nodes) {
            return nodes.stream().map(Node::id).toList();
        }

        private static <T> T get(Future<T> future) throws Exception {
            return future.get(SECONDS_MAX, SECONDS);
        }

        private static void poll(String what, Callable<Boolean> isDone) throws Exception {
            long deadline = System.nanoTime() + SECONDS.toNanos(SECONDS_MAX);
            while (!isDone.call()) {
                if (System.nanoTime() > deadline) {
                    throw new IOException(what + ": not within " + SECONDS_MAX + " s");
                }
                MILLISECONDS.sleep(MOMENT_MS);
            }
        }
    }

    /** Ends a tool that would end the process. */
    private static final class Exited extends RuntimeException {
        private final int code;

        private Exited(int code) {
            this.code = code;
        }
    }
}
