import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.Scanner;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecord;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroDeserializationSchema;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroSerializationSchema;

/** Flink's Avro format, which contains Confluent's Java client. serializers.py describes the commands. */
public class Flink {
    public static void main(String[] arguments) throws Exception {
        var schema = new Schema.Parser().parse(Files.readString(Path.of("order.avsc")));
        var reader = ConfluentRegistryAvroDeserializationSchema.forGeneric(schema, arguments[0]);
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            var words = input.nextLine().split(" ", 4);
            String verb = words[0], topic = words[2], data = words[3];
            if (verb.equals("write")) {
                var value = new GenericDatumReader<GenericRecord>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, data));
                var writer = ConfluentRegistryAvroSerializationSchema.forGeneric(topic + "-value", schema, arguments[0]);
                System.out.println(HexFormat.of().formatHex(writer.serialize(value)));
            } else {
                System.out.println(reader.deserialize(HexFormat.of().parseHex(data)));
            }
        }
    }
}
