import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** For each line with a reader's and a writer's schema, separated by a tab, prints Apache Avro's verdict. */
public class Verdicts {
    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split("\t")).forEach(pair ->
            System.out.println(SchemaCompatibility.checkReaderWriterCompatibility(parse(pair[0]), parse(pair[1])).getType()));
    }

    private static Schema parse(String text) {
        return new Schema.Parser().setValidateDefaults(false).parse(text);
    }
}
