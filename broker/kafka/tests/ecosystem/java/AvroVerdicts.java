import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * Reads a writer's and a reader's schema from each line, separated by a tab. Prints whether they are compatible, and
 * Java's spelling of the writer's schema.
 */
public class AvroVerdicts {
    public static void main(String[] args) throws IOException {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] pair = line.split("\t");
            Schema writer = new Schema.Parser().parse(pair[0]);
            Schema reader = new Schema.Parser().parse(pair[1]);
            var verdict = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType();
            System.out.println(verdict + "\t" + writer);
        }
    }
}
