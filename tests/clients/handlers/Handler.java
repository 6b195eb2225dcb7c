import com.amazonaws.services.lambda.runtime.Context;
import com.amazonaws.services.lambda.runtime.events.KafkaEvent;
import java.util.Base64;
import java.util.HexFormat;

/** A Lambda handler on AWS's runtime for Java. It prints the fields of each record. */
public class Handler {
    private static String text(String encoded) {
        return encoded == null ? "null" : new String(Base64.getDecoder().decode(encoded));
    }

    public void fields(KafkaEvent event, Context context) {
        for (var batch : event.getRecords().values()) {
            for (var it : batch) {
                var headers = new StringBuilder();
                it.getHeaders().forEach(header -> headers.append(HexFormat.of().formatHex(header.get("h"))));
                System.out.println(String.format("SEEN %s %d %s %s [%s] %s", context.getFunctionName(), it.getOffset(),
                    text(it.getKey()), text(it.getValue()), headers, it.getTimestampType()));
            }
        }
    }
}
