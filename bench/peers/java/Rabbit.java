import com.rabbitmq.client.Address;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentNavigableMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.function.Consumer;

/** RabbitMQ: a topic of N partitions is N quorum queues with three members, written in turn, with publisher confirms. */
final class Rabbit implements Peer {
    private final List<Channel> channels = new ArrayList<>();
    private final ConcurrentNavigableMap<Long, Consumer<Throwable>> waiting = new ConcurrentSkipListMap<>();
    private Connection connection;
    private Channel writer;
    private String topic;
    private int partitions;
    private long turn;
    /** One work queue, instead of the partitions of a topic. */
    private boolean queue;
    /** Deliveries that one acknowledgement covers: at full speed, as many as in a batch of Tidemill's workers. */
    private int ackEvery;

    @Override
    public void connect(String address, String topic, Settings settings) throws Exception {
        this.topic = topic;
        partitions = settings.size("partitions", 8);
        queue = settings.number("queue", 0) == 1;
        ackEvery = settings.number("rate", 0) == 0 ? 500 : 1;
        ConnectionFactory f = new ConnectionFactory();
        f.setConnectionTimeout(2_000);
        // At the first node, which is never struck: a failover is that of the queues' leaders.
        connection = f.newConnection(List.of(Address.parseAddresses(address)[0]));
    }

    @Override
    public void create(int partitions) throws Exception {
        Channel c = connection.createChannel();
        // A work queue is led by the node that the client uses, which spares it a hop, as one broker does for Tidemill.
        String leader = queue ? "client-local" : "balanced";
        Map<String, Object> kind =
                Map.of("x-queue-type", "quorum", "x-quorum-initial-group-size", 3, "x-queue-leader-locator", leader);
        for (int i = 0; i < partitions; i++) c.queueDeclare(topic + "-" + i, true, false, false, kind);
        c.close();
    }

    @Override
    public void openWriter() throws Exception {
        writer = connection.createChannel();
        writer.confirmSelect();
        writer.addConfirmListener(
                (tag, many) -> told(tag, many, null),
                (tag, many) -> told(tag, many, new IllegalStateException("refused")));
    }

    private void told(long tag, boolean many, Throwable why) {
        if (many) {
            var head = waiting.headMap(tag, true);
            head.values().forEach(done -> done.accept(why));
            head.clear();
        } else {
            Consumer<Throwable> done = waiting.remove(tag);
            if (done != null) done.accept(why);
        }
    }

    @Override
    public void write(byte[] value, Consumer<Throwable> done) throws Exception {
        waiting.put(writer.getNextPublishSeqNo(), done);
        writer.basicPublish("", topic + "-" + turn++ % partitions, MessageProperties.PERSISTENT_BASIC, value);
    }

    @Override
    public void read(boolean fromStart, Consumer<ByteBuffer> each) throws Exception {
        for (int i = 0; i < partitions; i++) {
            Channel c = connection.createChannel();
            channels.add(c);
            c.basicQos(queue ? 4_000 : 1_000);
            c.basicConsume(topic + "-" + i, false, (tag, m) -> {
                each.accept(ByteBuffer.wrap(m.getBody()));
                long delivery = m.getEnvelope().getDeliveryTag();
                if (delivery % ackEvery == 0) c.basicAck(delivery, ackEvery > 1);
            }, tag -> {});
        }
    }

    @Override
    public void close() {
        if (connection != null) connection.abort(2_000);
    }
}
