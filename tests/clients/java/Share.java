// Runs the share consumer commands of tests/clients/README.md. It compiles with every Java client since 4.2.
import java.io.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Share {
    static final Map<String, Member> members = new HashMap<>();

    static final class Member {
        final KafkaShareConsumer<String, String> consumer;
        ConsumerRecords<String, String> held;

        Member(String bootstrap, String topic) {
            Map<String, Object> config =
                Map.of("bootstrap.servers", bootstrap, "group.id", topic, "share.acknowledgement.mode", "explicit", "fetch.max.wait.ms", 50);
            consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(topic));
        }

        String poll() {
            do held = consumer.poll(Duration.ofMillis(100)); while (held.isEmpty());
            StringJoiner deliveries = new StringJoiner(" ");
            held.forEach(record -> deliveries.add(record.value() + ":" + record.deliveryCount().orElseThrow()));
            return deliveries.toString();
        }

        void acknowledge(AcknowledgeType type) {
            held.forEach(record -> consumer.acknowledge(record, type));
            for (var error : consumer.commitSync().values()) if (error.isPresent()) throw error.get();
            // The next poll returns renewed records again.
            if (type == AcknowledgeType.RENEW) poll();
        }
    }

    public static void main(String[] args) throws IOException {
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            try {
                System.out.println("ok " + run(args[0], line.split(" ")));
            } catch (RuntimeException error) {
                System.out.println("error " + error.toString().replace('\n', ' '));
            }
        }
    }

    static String run(String bootstrap, String[] words) throws IOException {
        switch (words[0]) {
            case "version" -> {
                Properties build = new Properties();
                build.load(KafkaShareConsumer.class.getResourceAsStream("/kafka/kafka-version.properties"));
                return build.getProperty("version");
            }
            case "poll" -> {
                return members.get(words[1]).poll();
            }
            case "join" -> members.put(words[1], new Member(bootstrap, words[2]));
            case "close" -> members.remove(words[1]).consumer.close();
            default -> members.get(words[1]).acknowledge(AcknowledgeType.valueOf(words[0].toUpperCase(Locale.ROOT)));
        }
        return "";
    }
}
