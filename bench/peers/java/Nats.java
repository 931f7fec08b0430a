import io.nats.client.Connection;
import io.nats.client.ConsumeOptions;
import io.nats.client.JetStream;
import io.nats.client.JetStreamApiException;
import io.nats.client.JetStreamManagement;
import io.nats.client.JetStreamOptions;
import io.nats.client.Options;
import io.nats.client.api.AckPolicy;
import io.nats.client.api.ConsumerConfiguration;
import io.nats.client.api.DeliverPolicy;
import io.nats.client.api.OrderedConsumerConfiguration;
import io.nats.client.api.RetentionPolicy;
import io.nats.client.api.StorageType;
import io.nats.client.api.StreamConfiguration;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.function.Consumer;

/** JetStream: a topic of N partitions is N streams in files with three replicas, written in turn. */
final class Nats implements Peer {
    private Connection connection;
    private JetStream stream;
    private String topic;
    private int partitions;
    private long turn;
    /** A work queue, whose messages are acknowledged one by one and then removed. */
    private boolean queue;

    @Override
    public void connect(String address, String topic, Settings settings) throws Exception {
        this.topic = topic;
        partitions = settings.size("partitions", 8);
        queue = settings.number("queue", 0) == 1;
        connection = io.nats.client.Nats.connect(new Options.Builder().servers(address.split(","))
                .connectionTimeout(Duration.ofSeconds(2)).reconnectWait(Duration.ofMillis(20)).maxReconnects(-1)
                // At the first server, which is never struck; what got no answer fails after a second or two, and is sent again.
                // A queue's full window takes longer than that, because the servers sync each message.
                .noRandomize().requestCleanupInterval(Duration.ofSeconds(queue ? 30 : 1))
                .maxMessagesInOutgoingQueue(1_000_000).build());
        stream = connection.jetStream(JetStreamOptions.builder().requestTimeout(Duration.ofSeconds(2)).build());
    }

    @Override
    public void create(int partitions) throws Exception {
        JetStreamManagement m = connection.jetStreamManagement(
                JetStreamOptions.builder().requestTimeout(Duration.ofSeconds(5)).build());
        for (int i = 0; i < partitions; i++) {
            try {
                m.addStream(StreamConfiguration.builder().name(topic + "-" + i).subjects(topic + "." + i)
                        .retentionPolicy(queue ? RetentionPolicy.WorkQueue : RetentionPolicy.Limits)
                        .storageType(StorageType.File).replicas(3).build());
            } catch (JetStreamApiException e) {
                if (e.getApiErrorCode() != 10058) throw e;
            }
        }
    }

    @Override
    public void openWriter() {}

    @Override
    public void write(byte[] value, Consumer<Throwable> done) {
        stream.publishAsync(topic + "." + turn++ % partitions, value).whenComplete((where, e) -> done.accept(e));
    }

    @Override
    public void read(boolean fromStart, Consumer<ByteBuffer> each) throws Exception {
        for (int i = 0; i < partitions; i++) {
            if (queue) {
                connection.getStreamContext(topic + "-" + i)
                        .createOrUpdateConsumer(ConsumerConfiguration.builder().durable("workers")
                                .ackPolicy(AckPolicy.Explicit).maxAckPending(10_000).build())
                        .consume(ConsumeOptions.builder().batchSize(2_000).build(), m -> {
                            each.accept(ByteBuffer.wrap(m.getData()));
                            m.ack();
                        });
                continue;
            }
            connection.getStreamContext(topic + "-" + i)
                    .createOrderedConsumer(new OrderedConsumerConfiguration()
                            .deliverPolicy(fromStart ? DeliverPolicy.All : DeliverPolicy.New))
                    .consume(ConsumeOptions.builder().batchSize(2_000).build(), m -> each.accept(ByteBuffer.wrap(m.getData())));
        }
    }

    @Override
    public void close() {
        try {
            if (connection != null) connection.close();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}
