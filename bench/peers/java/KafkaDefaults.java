import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.CompletionService;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Loads with keyed records, in which Kafka's clients keep their default settings. The servers' CPU time is read here, so that it leaves out
 * connecting and joining groups.
 */
final class KafkaDefaults {
    private static final Duration POLL = Duration.ofMillis(200);
    /** A consumer fails after this long without progress. */
    private static final long STALL_NANOS = 90_000_000_000L;
    private static final byte[][] KEYS =
            IntStream.range(0, 100_000).mapToObj(n -> ("key-" + n).getBytes(StandardCharsets.UTF_8)).toArray(byte[][]::new);

    private final String address, topic;
    private final Settings settings;
    private final BooleanSupplier stopped;
    private final int partitions;
    private volatile boolean ended;

    KafkaDefaults(String address, String topic, Settings settings, BooleanSupplier stopped) {
        this.address = address;
        this.topic = topic;
        this.settings = settings;
        this.stopped = () -> ended || stopped.getAsBoolean();
        partitions = settings.size("partitions", 1);
    }

    /** Each of {@code producers} sends {@code limit} records at {@code rate}, and each of {@code groups} reads all of them. */
    String write() throws Exception {
        List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
        ExecutorService threads = Executors.newCachedThreadPool();
        try {
            for (int i = 0; i < settings.size("producers", 1); i++) {
                producers.add(new KafkaProducer<>(properties(), new ByteArraySerializer(), new ByteArraySerializer()));
                producers.get(i).partitionsFor(topic);
            }
            for (int i = 0; i < settings.size("groups", 0); i++) consumers.add(consumer("group.id", "group-" + UUID.randomUUID()));
            for (var consumer : consumers) join(consumer);
            return measureWrite(producers, consumers, new ExecutorCompletionService<>(threads));
        } finally {
            ended = true;
            producers.forEach(producer -> producer.close(Duration.ZERO));
            threads.shutdownNow();
            // A consumer may be used by only one thread at a time.
            if (threads.awaitTermination(1, TimeUnit.MINUTES)) consumers.forEach(KafkaConsumer::close);
        }
    }

    private String measureWrite(
            List<KafkaProducer<byte[], byte[]>> producers, List<KafkaConsumer<byte[], byte[]>> consumers, CompletionService<Void> tasks)
            throws Exception {
        long records = settings.number("limit", 1) * producers.size();
        List<Sender> senders = new ArrayList<>();
        for (var producer : producers) {
            senders.add(new Sender((value, done) -> {
                byte[] key = KEYS[ThreadLocalRandom.current().nextInt(KEYS.length)];
                producer.send(new ProducerRecord<>(topic, key, value), (where, failure) -> done.accept(failure));
            }, settings));
        }
        Latencies received = new Latencies();
        long measured = senders.get(0).measured, begin = System.nanoTime();
        received.begin(measured);
        double cpu = serverCpuSeconds();
        for (var consumer : consumers) tasks.submit(() -> follow(consumer, records, measured, received));
        for (Sender sender : senders) {
            tasks.submit(() -> {
                sender.run(stopped);
                sender.requireAll();
                return null;
            });
        }
        for (int i = 0; i < consumers.size() + senders.size(); i++) tasks.take().get();
        return report(records, begin, cpu, consumers.isEmpty() ? senders.get(0).acks : received);
    }

    /** Returns when the consumer has all partitions and is at their end. */
    private void join(KafkaConsumer<byte[], byte[]> consumer) throws Exception {
        consumer.subscribe(List.of(topic));
        for (long begin = System.nanoTime(); consumer.assignment().size() < partitions; consumer.poll(POLL)) {
            requireProgress(begin, "the group has no assignment");
        }
        for (TopicPartition partition : consumer.assignment()) consumer.position(partition);
    }

    private Void follow(KafkaConsumer<byte[], byte[]> consumer, long records, long measured, Latencies received) throws Exception {
        for (long read = 0, progress = System.nanoTime(); read < records; ) {
            requireProgress(progress, "a group read " + read + " of " + records + " records");
            for (ConsumerRecord<byte[], byte[]> record : consumer.poll(POLL)) {
                long due = ByteBuffer.wrap(record.value()).getLong();
                progress = System.nanoTime();
                if (due >= measured) received.record(due, progress);
                read++;
            }
        }
        return null;
    }

    /** Reads the whole topic. Fails unless every offset arrives once and in order, and exactly {@code records} have a key and their size. */
    String replay() throws Exception {
        long expected = settings.number("records", 1);
        int bytes = settings.size("bytes", 200);
        try (var consumer = settings.size("kernelBuffer", 0) == 0 ? consumer() : consumer("receive.buffer.bytes", "-1")) {
            List<TopicPartition> all = IntStream.range(0, partitions).mapToObj(n -> new TopicPartition(topic, n)).toList();
            Map<TopicPartition, Long> ends = consumer.endOffsets(all);
            consumer.assign(all);
            all.forEach(partition -> consumer.seek(partition, 0));
            long[] next = new long[partitions];
            long stored = ends.values().stream().mapToLong(Long::longValue).sum(), read = 0, keyed = 0;
            double cpu = serverCpuSeconds();
            long begin = System.nanoTime();
            for (long progress = begin; read < stored; ) {
                requireProgress(progress, "the replay read " + read + " of " + stored + " records");
                var polled = consumer.poll(POLL);
                if (!polled.isEmpty()) progress = System.nanoTime();
                for (ConsumerRecord<byte[], byte[]> record : polled) {
                    long offset = next[record.partition()]++;
                    if (record.offset() != offset) {
                        throw new Exception("partition %d returned offset %d instead of %d".formatted(record.partition(), record.offset(), offset));
                    }
                    // Creating the topic wrote one record without a key to each partition.
                    if (record.key() != null && record.value().length == bytes) keyed++;
                    read++;
                }
            }
            if (keyed != expected) throw new Exception("the replay read %d records, but %d were written".formatted(keyed, expected));
            return report(keyed, begin, cpu, new Latencies());
        }
    }

    private void requireProgress(long since, String state) throws Exception {
        if (stopped.getAsBoolean()) throw new Exception("stopped: " + state);
        if (System.nanoTime() - since > STALL_NANOS) throw new Exception("timed out: " + state);
    }

    private Properties properties() {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", address);
        return properties;
    }

    private KafkaConsumer<byte[], byte[]> consumer(String... namesAndValues) {
        Properties properties = properties();
        for (int i = 0; i < namesAndValues.length; i += 2) properties.put(namesAndValues[i], namesAndValues[i + 1]);
        return new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    /** Throws if a server has exited. */
    private double serverCpuSeconds() {
        long nanos = 0;
        for (long pid : settings.numbers("servers")) {
            nanos += ProcessHandle.of(pid).flatMap(server -> server.info().totalCpuDuration())
                    .orElseThrow(() -> new IllegalStateException("the server with process ID " + pid + " has exited")).toNanos();
        }
        return nanos / 1e9;
    }

    private String report(long records, long begin, double cpuBefore, Latencies latencies) {
        double seconds = (System.nanoTime() - begin) / 1e9;
        return String.format("{\"records\":%d,\"seconds\":%.6f,\"serverCpuSeconds\":%.3f,\"latencyUs\":%s}",
                records, seconds, serverCpuSeconds() - cpuBefore, latencies.latencyJson());
    }
}
