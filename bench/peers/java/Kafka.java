import java.io.FileReader;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.ByteBufferDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Kafka through its own client: acks=all and idempotence, as its defaults are. */
final class Kafka implements Peer {
    private static final int MADE_IN_WARM_UP = 8;
    /** Fewer partitions cannot be spread evenly. */
    private static final int SPREAD_FROM = 30;
    private static final long SPREAD_NANOS = 15_000_000_000L;

    private String address, topic;
    private Settings settings;
    private KafkaProducer<byte[], byte[]> producer;
    private long written;
    private volatile boolean closed;

    @Override
    public void connect(String address, String topic, Settings settings) {
        this.address = address;
        this.topic = topic;
        this.settings = settings;
    }

    private Properties properties() {
        Properties p = new Properties();
        String security = System.getProperty("client.properties");
        if (security != null) {
            try (FileReader file = new FileReader(security)) {
                p.load(file);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
        p.put("bootstrap.servers", address);
        p.put("reconnect.backoff.max.ms", "100");
        p.put("retry.backoff.max.ms", "100");
        return p;
    }

    @Override
    public void create(int partitions) throws Exception {
        Properties p = properties();
        p.put("request.timeout.ms", "5000");
        p.put("default.api.timeout.ms", "60000");
        try (Admin admin = Admin.create(p)) {
            // Leaders and followers then sync each append before it counts.
            Map<String, String> configs = settings.size("syncs", 0) == 0 ? Map.of() : Map.of("flush.messages", "1");
            admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 3).configs(configs))).all().get();
            awaitSpread(admin, partitions);
        } catch (java.util.concurrent.ExecutionException e) {
            if (!(e.getCause() instanceof TopicExistsException)) throw e;
        }
        // The controller has answered; the copies are there only when each partition has acknowledged something.
        if (partitions <= MADE_IN_WARM_UP) return;
        openWriter();
        List<java.util.concurrent.Future<?>> sent = new java.util.ArrayList<>();
        for (int i = 0; i < partitions; i++) sent.add(producer.send(new ProducerRecord<>(topic, i, null, new byte[100])));
        for (var each : sent) each.get();
    }

    /** Brokers that have just started get their partitions a little later. A load should not measure those moves. */
    private void awaitSpread(Admin admin, int partitions) throws Exception {
        if (partitions < SPREAD_FROM) return;
        int brokers = admin.describeCluster().nodes().get().size();
        for (long begin = System.nanoTime(); System.nanoTime() - begin < SPREAD_NANOS; Thread.sleep(100)) {
            try {
                var leaders = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().stream()
                        .filter(partition -> partition.leader() != null && !partition.leader().isEmpty())
                        .collect(Collectors.groupingBy(partition -> partition.leader().id(), Collectors.counting()));
                if (leaders.size() == brokers && leaders.values().stream().allMatch(n -> n >= partitions / brokers - 1)) return;
            } catch (java.util.concurrent.ExecutionException e) {
                if (!(e.getCause() instanceof UnknownTopicOrPartitionException)) throw e;
            }
        }
        System.err.println("the partitions of " + topic + " are not spread evenly");
    }

    @Override
    public void clear() throws Exception {
        try (Admin admin = Admin.create(properties())) {
            admin.deleteTopics(admin.listTopics().names().get()).all().get();
        }
    }

    @Override
    public void openWriter() {
        Properties p = properties();
        p.put("acks", "all");
        p.put("send.buffer.bytes", "-1");
        p.put("linger.ms", String.valueOf(settings.number("lingerMs", 5)));
        p.put("batch.size", String.valueOf(settings.number("batchBytes", 16_384)));
        p.put("buffer.memory", String.valueOf(settings.number("memoryBytes", 33_554_432)));
        p.put("max.in.flight.requests.per.connection", String.valueOf(settings.number("inFlight", 5)));
        p.put("max.request.size", "2097152");
        p.put("max.block.ms", "60000");
        producer = new KafkaProducer<>(p, new ByteArraySerializer(), new ByteArraySerializer());
    }

    @Override
    public void write(byte[] value, Consumer<Throwable> done) {
        // The default partitioner stays with one partition for seconds at a low rate, and could miss a failed broker's pause.
        Integer partition = topic.startsWith("failover") ? (int) (written++ % settings.size("partitions", 1)) : null;
        producer.send(new ProducerRecord<>(topic, partition, null, value), (where, e) -> done.accept(e));
    }

    @Override
    public void read(boolean fromStart, Consumer<ByteBuffer> each) {
        Properties p = properties();
        p.put("max.poll.records", "5000");
        // The kernel's own sizes, which ours has too: the default of 64 KiB holds a reader back.
        p.put("receive.buffer.bytes", "-1");
        // Slices of what was fetched, as our reader gets them.
        KafkaConsumer<ByteBuffer, ByteBuffer> c =
                new KafkaConsumer<>(p, new ByteBufferDeserializer(), new ByteBufferDeserializer());
        List<TopicPartition> all = c.partitionsFor(topic).stream()
                .map(i -> new TopicPartition(topic, i.partition())).collect(Collectors.toList());
        c.assign(all);
        if (fromStart) c.seekToBeginning(all); else c.seekToEnd(all);
        all.forEach(c::position);
        Thread reader = new Thread(() -> {
            try (c) {
                while (!closed) c.poll(Duration.ofMillis(100)).forEach(r -> each.accept(r.value()));
            }
        });
        reader.setDaemon(true);
        reader.start();
    }

    @Override
    public String run(String mode, BooleanSupplier stopped) throws Exception {
        return switch (mode) {
            case "keyed" -> new KafkaDefaults(address, topic, settings, stopped).write();
            case "replay" -> new KafkaDefaults(address, topic, settings, stopped).replay();
            default -> Peer.super.run(mode, stopped);
        };
    }

    @Override
    public void close() {
        closed = true;
        if (producer != null) producer.close(Duration.ZERO);
    }
}
