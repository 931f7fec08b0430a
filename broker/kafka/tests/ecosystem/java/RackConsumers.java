import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Consumers that join one after another, and print their state as JSON whenever it changes. Arguments: the brokers, and then each
 * consumer's settings as KEY=VALUE,KEY=VALUE. They must include `client.id` and `topic`.
 */
public class RackConsumers implements ConsumerRebalanceListener {
    private final CountDownLatch joined = new CountDownLatch(1);
    private int rebalances;

    public static void main(String[] args) throws InterruptedException {
        for (int n = 1; n < args.length; n++) {
            Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", args[0]));
            for (String setting : args[n].split(",")) {
                String[] parts = setting.split("=", 2);
                config.put(parts[0], parts[1]);
            }
            RackConsumers member = new RackConsumers();
            Thread thread = new Thread(() -> member.consume(config));
            thread.setUncaughtExceptionHandler((failed, error) -> {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            });
            thread.start();
            member.joined.await();
        }
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        rebalances++;
        joined.countDown();
    }

    private void consume(Map<String, Object> config) {
        String topic = (String) config.remove("topic");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic), this);
            String printed = "";
            while (true) {
                // This is read before the poll, which then reacts to it.
                long brokers = consumer.partitionsFor(topic).stream().flatMap(partition -> Arrays.stream(partition.replicas()))
                    .filter(node -> !node.isEmpty()).distinct().count();
                consumer.poll(Duration.ofMillis(200));
                List<Integer> partitions = consumer.assignment().stream().map(TopicPartition::partition).sorted().toList();
                String state = "{\"member\": \"%s\", \"partitions\": %s, \"rebalances\": %d, \"brokers\": %d}"
                    .formatted(config.get("client.id"), partitions, rebalances, brokers);
                if (!state.equals(printed)) {
                    System.out.println(state);
                    printed = state;
                }
            }
        }
    }
}
