import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.CompletionService;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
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
    /** How long each producer's transactions last, or 0 for none. */
    private final long transactionNanos;
    private volatile boolean ended;
    /** When the replay began and ended. */
    private volatile long replayBegin = Long.MAX_VALUE, replayEnd = Long.MAX_VALUE;
    /** The time that the passes of a replay waited for their first records. */
    private long startNanos;
    /** The mean size of the producers' batches, over their last 30 to 60 s. */
    private double batchBytes;

    private record Totals(long records, double seconds, double serverCpuSeconds) {}

    KafkaDefaults(String address, String topic, Settings settings, BooleanSupplier stopped) {
        this.address = address;
        this.topic = topic;
        this.settings = settings;
        this.stopped = () -> ended || stopped.getAsBoolean();
        partitions = settings.size("partitions", 1);
        transactionNanos = settings.number("transactionMs", 0) * 1_000_000;
    }

    /**
     * Each of {@code producers} sends {@code limit} records at {@code rate}, and each of {@code groups} reads all of them. With
     * {@code replay}, see {@link #measureReplayDuringWrites}.
     */
    String write() throws Exception {
        List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
        ExecutorService threads = Executors.newCachedThreadPool();
        try {
            for (int i = 0; i < settings.size("producers", 1); i++) {
                producers.add(producer());
                producers.get(i).partitionsFor(topic);
                if (transactionNanos > 0) producers.get(i).initTransactions();
            }
            for (int i = 0; i < settings.size("groups", 0); i++) consumers.add(consumer("group.id", "group-" + UUID.randomUUID()));
            for (var consumer : consumers) join(consumer);
            CompletionService<Void> tasks = new ExecutorCompletionService<>(threads);
            String replayed = settings.text("replay", null);
            return replayed == null ? measureWrite(producers, consumers, tasks) : measureReplayDuringWrites(replayed, producers, consumers, tasks);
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
        List<Writer> writers = producers.stream().map(Writer::new).toList();
        List<Sender> senders = writers.stream().map(writer -> new Sender(writer, settings)).toList();
        Latencies received = new Latencies();
        long measured = senders.get(0).measured, begin = System.nanoTime();
        received.begin(measured);
        double cpu = serverCpuSeconds();
        for (var consumer : consumers) tasks.submit(() -> follow(consumer, records, measured, received));
        for (int i = 0; i < senders.size(); i++) {
            Sender sender = senders.get(i);
            Writer writer = writers.get(i);
            tasks.submit(() -> {
                sender.run(stopped);
                sender.requireAll();
                writer.commit();
                return null;
            });
        }
        for (int i = 0; i < consumers.size() + senders.size(); i++) tasks.take().get();
        Latencies shown = consumers.isEmpty() ? senders.get(0).acks : received;
        Totals totals = finished(records, begin, cpu);
        batchBytes = producers.stream().mapToDouble(KafkaDefaults::meanBatchBytes).average().orElseThrow();
        return report(totals, shown, new Latencies());
    }

    private static double meanBatchBytes(KafkaProducer<byte[], byte[]> producer) {
        var metrics = producer.metrics().values().stream().filter(metric -> metric.metricName().name().equals("batch-size-avg"));
        return (Double) metrics.findFirst().orElseThrow().metricValue();
    }

    /**
     * Writes for the warm-up and {@code beforeMs} more, then replays the topic {@code replayed}, and stops writing when that has ended.
     * Reports the replay, with the latencies of the acknowledgements of the records that were due during it and before it.
     */
    private String measureReplayDuringWrites(
            String replayed, List<KafkaProducer<byte[], byte[]>> producers, List<KafkaConsumer<byte[], byte[]>> consumers,
            CompletionService<Void> tasks) throws Exception {
        Latencies before = new Latencies(), during = new Latencies();
        long measured = System.nanoTime() + settings.number("warmupMs", 0) * 1_000_000;
        for (var consumer : consumers) tasks.submit(() -> follow(consumer, Long.MAX_VALUE, Long.MAX_VALUE, new Latencies()));
        AtomicBoolean hasReplayed = new AtomicBoolean();
        List<Future<Void>> sending = new ArrayList<>();
        for (var producer : producers) {
            Writer writer = new Writer(producer);
            Sender sender = new Sender((value, done) -> writer.write(value, failure -> {
                long due = ByteBuffer.wrap(value).getLong();
                if (due >= measured && due < replayEnd) (due < replayBegin ? before : during).record(due, System.nanoTime());
                done.accept(failure);
            }), settings);
            sending.add(tasks.submit(() -> {
                sender.run(() -> hasReplayed.get() || stopped.getAsBoolean());
                sender.requireNoFailure();
                return null;
            }));
        }
        Thread.sleep(settings.number("warmupMs", 0) + settings.number("beforeMs", 0));
        Totals replay = replay(replayed);
        Future<Void> early = tasks.poll();
        hasReplayed.set(true);
        if (early != null) {
            early.get();
            throw new Exception("the writes ended before the replay");
        }
        for (Future<Void> sender : sending) sender.get();
        return report(replay, during, before);
    }

    /** Sends records with random keys, in transactions if the settings ask for them. */
    private final class Writer implements Sender.Writer {
        private final KafkaProducer<byte[], byte[]> producer;
        private boolean inTransaction;
        private long transactionBegin;

        Writer(KafkaProducer<byte[], byte[]> producer) {
            this.producer = producer;
        }

        @Override
        public void write(byte[] value, Consumer<Throwable> done) {
            if (inTransaction && System.nanoTime() - transactionBegin > transactionNanos) commit();
            if (transactionNanos > 0 && !inTransaction) {
                producer.beginTransaction();
                inTransaction = true;
                transactionBegin = System.nanoTime();
            }
            byte[] key = KEYS[ThreadLocalRandom.current().nextInt(KEYS.length)];
            producer.send(new ProducerRecord<>(topic, key, value), (where, failure) -> done.accept(failure));
        }

        /** Commits the open transaction, if there is one. */
        void commit() {
            if (inTransaction) producer.commitTransaction();
            inTransaction = false;
        }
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

    /** Reads the whole topic {@code passes} times. */
    String replay() throws Exception {
        return report(replay(topic), new Latencies(), new Latencies());
    }

    /** Each pass has its own consumer, because one that has reached the end would first wait for its pending fetches. */
    private Totals replay(String replayed) throws Exception {
        List<String> changes = new ArrayList<>();
        if (settings.size("kernelBuffer", 0) != 0) changes.addAll(List.of("receive.buffer.bytes", "-1"));
        if (transactionNanos > 0) changes.addAll(List.of("isolation.level", "read_committed"));
        List<TopicPartition> all = IntStream.range(0, partitions).mapToObj(n -> new TopicPartition(replayed, n)).toList();
        List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
        try {
            long stored = 0, records = 0;
            for (int pass = 0; pass < settings.size("passes", 1); pass++) {
                var consumer = consumer(changes.toArray(String[]::new));
                consumers.add(consumer);
                stored = consumer.endOffsets(all).values().stream().mapToLong(Long::longValue).sum();
                consumer.assign(all);
                all.forEach(partition -> consumer.seek(partition, 0));
            }
            double cpu = serverCpuSeconds();
            replayBegin = System.nanoTime();
            for (var consumer : consumers) records += readOnce(consumer, stored);
            replayEnd = System.nanoTime();
            return finished(records, replayBegin, cpu);
        } finally {
            consumers.forEach(KafkaConsumer::close);
        }
    }

    /**
     * Fails unless every offset arrives once and in order, and exactly {@code records} have a key and their size. The markers of
     * transactions take offsets too, so with those the offsets only have to rise.
     */
    private long readOnce(KafkaConsumer<byte[], byte[]> consumer, long stored) throws Exception {
        long expected = settings.number("records", 1), read = 0, keyed = 0;
        int bytes = settings.size("bytes", 200);
        boolean hasMarkers = transactionNanos > 0;
        long[] next = new long[partitions];
        for (long progress = System.nanoTime(); hasMarkers ? keyed < expected : read < stored; ) {
            requireProgress(progress, "the replay read " + read + " of " + stored + " offsets");
            var polled = consumer.poll(POLL);
            if (polled.isEmpty()) continue;
            long now = System.nanoTime();
            if (read == 0) startNanos += now - progress;
            progress = now;
            for (ConsumerRecord<byte[], byte[]> record : polled) {
                long offset = next[record.partition()];
                if (hasMarkers ? record.offset() < offset : record.offset() != offset) {
                    throw new Exception("partition %d returned offset %d instead of %d".formatted(record.partition(), record.offset(), offset));
                }
                next[record.partition()] = record.offset() + 1;
                // Creating the topic wrote one record without a key to each partition.
                if (record.key() != null && record.value().length == bytes) keyed++;
                read++;
            }
        }
        if (keyed != expected) throw new Exception("the replay read %d records, but %d were written".formatted(keyed, expected));
        return keyed;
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

    private KafkaProducer<byte[], byte[]> producer() {
        Properties properties = properties();
        properties.put("compression.type", settings.text("compression", "none"));
        if (transactionNanos > 0) properties.put("transactional.id", "writer-" + UUID.randomUUID());
        return new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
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

    private Totals finished(long records, long begin, double cpuBefore) {
        return new Totals(records, (System.nanoTime() - begin) / 1e9, serverCpuSeconds() - cpuBefore);
    }

    private String report(Totals totals, Latencies latencies, Latencies before) {
        return String.format("{\"records\":%d,\"seconds\":%.6f,\"serverCpuSeconds\":%.3f,\"latencyUs\":%s,\"latencyBeforeUs\":%s,"
                + "\"startSeconds\":%.6f,\"batchBytes\":%.1f}", totals.records(), totals.seconds(), totals.serverCpuSeconds(),
                latencies.latencyJson(), before.latencyJson(), startNanos / 1e9, batchBytes);
    }
}
