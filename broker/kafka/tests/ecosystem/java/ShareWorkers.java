import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Share consumers that print each delivery as JSON. Arguments: the brokers, the name of the topic and the group, and the number
 * of consumers. The first word of a record says what to do with it.
 */
public class ShareWorkers {
    public static void main(String[] args) {
        for (int n = 0; n < Integer.parseInt(args[2]); n++) {
            int worker = n;
            Thread thread = new Thread(() -> work(args[0], args[1], worker));
            thread.setUncaughtExceptionHandler((failed, error) -> {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            });
            thread.start();
        }
    }

    private static void work(String brokers, String name, int worker) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", brokers,
            "group.id", name,
            "share.acknowledgement.mode", "explicit",
            "max.poll.records", 10);
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name));
            int renewals = 0;
            while (true) {
                var records = consumer.poll(Duration.ofMillis(200));
                for (ConsumerRecord<String, String> record : records) {
                    int count = record.deliveryCount().orElseThrow();
                    System.out.printf("{\"worker\": %d, \"value\": \"%s\", \"count\": %d}%n", worker, record.value(), count);
                    if (record.value().startsWith("stall") && count == 1) {
                        keepForever();
                    }
                    consumer.acknowledge(record, switch (record.value().split(" ")[0]) {
                        case "release" -> AcknowledgeType.RELEASE;
                        case "reject" -> AcknowledgeType.REJECT;
                        case "renew" -> renewals++ < 2 ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
                        default -> AcknowledgeType.ACCEPT;
                    });
                }
                consumer.commitSync().values().forEach(error -> error.ifPresent(System.err::println));
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    /** The consumer's connections and heartbeats continue, so only the end of the lease frees its record. */
    private static void keepForever() throws InterruptedException {
        Thread.currentThread().join();
    }
}
