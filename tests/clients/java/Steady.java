// The steady load of tests/clients/README.md with Kafka's Java client.
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Steady {
    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> System.out.println("failed " + error));
        Map<String, Object> access = Map.of("bootstrap.servers", args[0], "security.protocol", "SASL_SSL",
            "ssl.truststore.type", "PEM", "ssl.truststore.location", args[1], "sasl.mechanism", "SCRAM-SHA-512",
            "sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"" + args[2]
                + "\" password=\"" + args[3] + "\";");
        String topic = args[4];
        for (String protocol : Arrays.copyOfRange(args, 5, args.length)) {
            new Thread(protocol.equals("share") ? () -> share(access, topic) : () -> consume(access, topic, protocol)).start();
        }
        produce(access, topic);
    }

    static void produce(Map<String, Object> access, String topic) throws InterruptedException {
        Thread input = new Thread(Steady::awaitEndOfInput);
        input.start();
        try (var producer = new KafkaProducer<>(access, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; input.isAlive(); number++) {
                String value = "record " + number;
                producer.send(new ProducerRecord<>(topic, number % 3, null, value),
                    (written, error) -> System.out.println(error == null ? "acknowledged " + value : "failed " + error));
                Thread.sleep(100);
            }
            producer.flush();
            System.out.println("flushed");
        }
    }

    static void consume(Map<String, Object> access, String topic, String protocol) {
        Map<String, Object> config = new HashMap<>(access);
        config.putAll(Map.of("group.id", topic + "-" + protocol, "group.protocol", protocol, "auto.commit.interval.ms", 500));
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println(protocol + " " + record.value()));
            }
        }
    }

    static void share(Map<String, Object> access, String topic) {
        Map<String, Object> config = new HashMap<>(access);
        config.put("group.id", topic + "-share");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("share " + record.value()));
            }
        }
    }

    static void awaitEndOfInput() {
        try {
            System.in.readAllBytes();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
