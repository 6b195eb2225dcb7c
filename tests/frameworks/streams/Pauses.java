// Measures how long the stateful tasks of a word count pause after `kill -9`, and when a new instance joins.
// Each task counts the word `probe` every 20 ms and prints the count. A pause is the time between two such lines.
//
//   Pauses.java measure BOOTSTRAP DIRECTORY SYSTEM MEGABYTES    starts the instances, and prints two table rows
//   Pauses.java instance BOOTSTRAP DIRECTORY                    runs one instance until its standard input ends
import java.io.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.BooleanSupplier;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.Consumed;

public class Pauses {
    static final String GROUP = "word-count", TOPIC = "words", PROBE = "probe ";
    static final int PARTITIONS = 4, WORD_BYTES = 500;
    static final List<Task> tasks = Stream.generate(Task::new).limit(PARTITIONS).toList();
    static volatile long probesSent;

    static class Task {
        volatile Process owner;
        volatile long count;
        long countedNanos, pauseNanos;

        synchronized void counted(Process instance, long newCount) {
            long now = System.nanoTime();
            pauseNanos = Math.max(pauseNanos, now - countedNanos);
            countedNanos = now;
            owner = instance;
            count = newCount;
        }

        synchronized double takePauseSeconds() {
            double seconds = pauseNanos / 1e9;
            pauseNanos = 0;
            return seconds;
        }
    }

    public static void main(String[] args) {
        try {
            if (args[0].equals("instance")) runInstance(args[1], args[2]);
            else measure(args[1], args[2], args[3], Integer.parseInt(args[4]));
            exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            exit(1);
        }
    }

    static void exit(int code) {
        ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly);
        Runtime.getRuntime().halt(code);
    }

    static void runInstance(String bootstrap, String directory) throws IOException {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(TOPIC, Consumed.with(Serdes.String(), Serdes.String())).groupByKey().count().toStream()
            .filter((word, count) -> word.startsWith(PROBE))
            .foreach((word, count) -> System.out.println(word + " " + count));
        Map<String, String> config = Map.of("application.id", GROUP, "bootstrap.servers", bootstrap,
            "group.protocol", "streams", "state.dir", directory, "statestore.cache.max.bytes", "0",
            "commit.interval.ms", "1000");
        new KafkaStreams(builder.build(), new StreamsConfig(config)).start();
        System.in.readAllBytes();
    }

    static void measure(String bootstrap, String directory, String system, int megabytes) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "batch.size", 1 << 18);
        try (Admin admin = Admin.create(config)) {
            admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, (short) 1))).all().get();
            var entry = new ConfigEntry("streams.num.standby.replicas", "1");
            var standbys = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
            var group = new ConfigResource(ConfigResource.Type.GROUP, GROUP);
            admin.incrementalAlterConfigs(Map.of(group, List.of(standbys))).all().get();
        }
        Process survivor = start(bootstrap, directory + "/survivor"), victim = start(bootstrap, directory + "/victim");
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        Executors.newScheduledThreadPool(1).scheduleWithFixedDelay(() -> probe(producer), 0, 20, TimeUnit.MILLISECONDS);
        sendWords(producer, megabytes);
        awaitTasks(victim, PARTITIONS / 2);
        // The instances commit, and the standbys catch up.
        Thread.sleep(5_000);

        report(system, "`kill -9` of one of two instances", PARTITIONS, () -> {
            victim.toHandle().destroyForcibly();
            return survivor;
        });
        report(system, "a new instance joins", PARTITIONS / 2, () -> start(bootstrap, directory + "/new"));
    }

    /** The words are random, so that RocksDB cannot compress them. */
    static void sendWords(Producer<String, String> producer, int megabytes) {
        Random random = new Random(0);
        byte[] word = new byte[WORD_BYTES * 3 / 4];
        for (long bytes = 0; bytes < megabytes * 1_000_000L; bytes += WORD_BYTES) {
            random.nextBytes(word);
            producer.send(new ProducerRecord<>(TOPIC, Base64.getEncoder().encodeToString(word), ""));
        }
        producer.flush();
    }

    static void probe(Producer<String, String> producer) {
        for (int p = 0; p < PARTITIONS; p++) producer.send(new ProducerRecord<>(TOPIC, p, PROBE + p, ""));
        probesSent++;
    }

    /** Runs an event, which returns the instance that must end up with `share` tasks. */
    static void report(String system, String name, int share, Callable<Process> event) throws Exception {
        tasks.forEach(Task::takePauseSeconds);
        long start = System.nanoTime();
        awaitTasks(event.call(), share);
        double seconds = (System.nanoTime() - start) / 1e9;
        String pauses = tasks.stream().map(Task::takePauseSeconds).sorted(Comparator.reverseOrder())
            .map(pause -> String.format(Locale.ROOT, "%.1f", pause)).collect(Collectors.joining(", "));
        System.out.printf(Locale.ROOT, "| %s | %s | %s | %.0f |%n", system, name, pauses, seconds);
    }

    /** Waits until the instance runs `share` tasks, and all tasks have counted the probes up to now. */
    static void awaitTasks(Process instance, int share) throws Exception {
        await(() -> tasks.stream().filter(task -> task.owner == instance).count() == share);
        await(() -> tasks.stream().allMatch(task -> task.count >= probesSent - 10));
    }

    static void await(BooleanSupplier condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(10);
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() > deadline) throw new TimeoutException("tasks did not move, or lost counts");
            Thread.sleep(20);
        }
    }

    static Process start(String bootstrap, String directory) throws IOException {
        Process instance = new ProcessBuilder("java", "-Xmx512m", "-XX:+UseSerialGC",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
            "-Djava.io.tmpdir=" + System.getProperty("java.io.tmpdir"),
            "-cp", System.getProperty("java.class.path"), System.getProperty("jdk.launcher.sourcefile"),
            "instance", bootstrap, directory).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        Stream<String[]> counts = instance.inputReader().lines().filter(line -> line.startsWith(PROBE))
            .map(line -> line.split(" "));
        new Thread(() -> counts.forEach(
            fields -> tasks.get(Integer.parseInt(fields[1])).counted(instance, Long.parseLong(fields[2])))).start();
        return instance;
    }
}
