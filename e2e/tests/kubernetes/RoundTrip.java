import java.time.Duration;
import java.util.BitSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces numbers and consumes them in a group, with the client's default retries and timeouts, until it reads "stop". It fails on any error
 * that the client reports, and on a number that is stored twice. It exits only when every number has arrived.
 */
public class RoundTrip {
    public static void main(String[] args) {
        String topic = args[1];
        Map<String, Object> producing = Map.of("bootstrap.servers", args[0]);
        Map<String, Object> consuming = Map.of("bootstrap.servers", args[0], "group.id", "java", "auto.offset.reset", "earliest");
        var failure = new AtomicReference<Exception>();
        var places = new java.util.HashMap<Integer, String>();
        var arrived = new BitSet();
        int sent = 0;
        boolean stopping = false;
        try (var producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(consuming, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!stopping || arrived.cardinality() < sent) {
                // The bound keeps the load light.
                if (!stopping && sent - arrived.cardinality() < 20) {
                    String number = String.valueOf(sent++);
                    producer.send(new ProducerRecord<>(topic, number, number), (where, error) -> failure.compareAndSet(null, error));
                }
                for (var record : consumer.poll(Duration.ofMillis(50))) {
                    if (record.value().equals("stop")) {
                        stopping = true;
                        continue;
                    }
                    if (arrived.isEmpty()) System.out.println("consuming");
                    int number = Integer.parseInt(record.value());
                    String place = record.partition() + "@" + record.offset();
                    String earlier = places.putIfAbsent(number, place);
                    if (earlier != null && !earlier.equals(place)) throw new IllegalStateException(number + " is at " + earlier + " and " + place);
                    arrived.set(number);
                }
                if (failure.get() != null) throw new IllegalStateException("a send failed", failure.get());
            }
            consumer.commitSync();
        }
        System.out.println("done: " + sent + " records, each stored once");
    }
}
