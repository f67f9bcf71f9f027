import static org.apache.kafka.common.acl.AclOperation.*;
import static org.apache.kafka.common.resource.ResourceType.*;

import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.resource.*;

/** What Kafka's administrator does. Ringmain gets the topics, ACLs and group settings only from its mirror. */
class Setup {
    static void prepare(Cluster kafka) throws Exception {
        try (var admin = admin(kafka)) {
            var scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
            for (String user : List.of("app", "mirror")) {
                admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(user, scram, Cluster.password(user)))).all().get();
            }

            List<AclBinding> acls = new ArrayList<>();
            // The permissions in docs/mirrors.md.
            acls.addAll(allow("mirror", TOPIC, "*", READ, DESCRIBE_CONFIGS, ALTER_CONFIGS));
            acls.addAll(allow("mirror", GROUP, "*", DESCRIBE, DESCRIBE_CONFIGS));
            acls.addAll(allow("mirror", CLUSTER, "kafka-cluster", DESCRIBE, DESCRIBE_CONFIGS));
            for (String topic : Model.TOPICS) acls.addAll(allow("app", TOPIC, topic, READ, WRITE));
            acls.addAll(allow("app", GROUP, Applications.PIPELINE, READ));
            acls.addAll(allow("app", GROUP, Applications.QUEUE, READ));
            acls.addAll(allow("app", TRANSACTIONAL_ID, Applications.PIPELINE, WRITE));
            admin.createAcls(acls).all().get();

            var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, Applications.QUEUE), List.of(earliest))).all().get();

            var settings = Map.of(
                Model.EVENTS, Map.of("retention.bytes", "2097152", "segment.bytes", "1048576"),
                Model.TABLE, Map.of(
                    "cleanup.policy", "compact", "segment.ms", "2000", "min.cleanable.dirty.ratio", "0.01", "delete.retention.ms", "300000"));
            admin.createTopics(Model.TOPICS.stream()
                .map(topic -> new NewTopic(topic, Cluster.PARTITIONS, (short) 3).configs(settings.getOrDefault(topic, Map.of()))).toList()).all().get();
        }
        // A broker that leads partitions of the topics has also applied the earlier users and ACLs.
        Scenario.await("Kafka to serve the applications' user", () -> {
            try (var consumer = kafka.reader()) {
                for (String topic : Model.TOPICS) consumer.endOffsets(Cluster.partitions(topic));
                return true;
            } catch (AuthenticationException | AuthorizationException notYet) {
                return false;
            }
        });
    }

    static void denyWrites(Cluster kafka) throws Exception {
        try (var admin = admin(kafka)) {
            admin.createAcls(Model.TOPICS.stream().map(topic -> acl("app", TOPIC, topic, WRITE, AclPermissionType.DENY)).toList()).all().get();
        }
    }

    private static Admin admin(Cluster kafka) {
        return Admin.create(kafka.settings("sasl.mechanism", "PLAIN", "sasl.jaas.config", Cluster.jaas("plain.PlainLoginModule", "admin")));
    }

    private static List<AclBinding> allow(String user, ResourceType type, String name, AclOperation... operations) {
        return Arrays.stream(operations).map(operation -> acl(user, type, name, operation, AclPermissionType.ALLOW)).toList();
    }

    private static AclBinding acl(String user, ResourceType type, String name, AclOperation operation, AclPermissionType permission) {
        return new AclBinding(
            new ResourcePattern(type, name, PatternType.LITERAL), new AccessControlEntry("User:" + user, "*", operation, permission));
    }
}
