import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * Reads lines with a JSON array of an old and a new schema text. Prints the texts as Apache Avro prints them, and
 * whether each can read the other. Prints null if it rejects one.
 */
public class AvroOracle {
    public static void main(String[] args) throws Exception {
        ObjectMapper json = new ObjectMapper();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line; (line = in.readLine()) != null; ) {
            JsonNode pair = json.readTree(line);
            Schema older, newer;
            try {
                older = new Schema.Parser().parse(pair.get(0).asText());
                newer = new Schema.Parser().parse(pair.get(1).asText());
            } catch (RuntimeException rejected) {
                out.println("null");
                continue;
            }
            ObjectNode result = json.createObjectNode().put("old", older.toString()).put("new", newer.toString());
            out.println(result.put("BACKWARD", reads(newer, older)).put("FORWARD", reads(older, newer)));
        }
    }

    static boolean reads(Schema reader, Schema writer) {
        return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities().isEmpty();
    }
}
