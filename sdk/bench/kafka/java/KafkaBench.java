import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** One phase of the benchmark with Kafka's Java client. */
public final class KafkaBench {
  private KafkaBench() {}

  /** Processes records until it has done {@code end} in all. Returns that total, which a poll can exceed. */
  private interface Phase {
    int run(int done, int end);
  }

  private static long cpuNanos() {
    return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
  }

  private static void measure(String name, int warmup, int records, Phase phase) {
    int warm = phase.run(0, warmup);
    long started = System.nanoTime();
    long cpu = cpuNanos();
    int measured = phase.run(warm, warmup + records) - warm;
    double rate = measured * 1e9 / (System.nanoTime() - started);
    double cpuMicros = (cpuNanos() - cpu) / 1e3 / measured;
    System.out.printf(Locale.ROOT, "{\"event\":\"rate\",\"%s\":%f,\"cpu_us\":%f}%n", name, rate, cpuMicros);
  }

  private static void publish(String broker, String topic, int warmup, int records, int size) {
    Map<String, Object> config = Map.of("bootstrap.servers", broker);
    byte[] value = "x".repeat(size).getBytes(StandardCharsets.UTF_8);
    var failure = new AtomicReference<Exception>();
    Callback check =
        (written, error) -> {
          if (error != null) {
            failure.compareAndSet(null, error);
          }
        };
    try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
      Phase phase =
          (done, end) -> {
            for (int number = done; number < end; number++) {
              byte[] key = Integer.toString(number).getBytes(StandardCharsets.UTF_8);
              producer.send(new ProducerRecord<>(topic, key, value), check);
            }
            producer.flush();
            if (failure.get() != null) {
              throw new IllegalStateException("a record was not written", failure.get());
            }
            return end;
          };
      measure("publish", warmup, records, phase);
    }
  }

  private static void consume(String broker, String topic, int warmup, int records) {
    Map<String, Object> config =
        Map.of("bootstrap.servers", broker, "group.id", topic, "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.subscribe(List.of(topic));
      Phase phase =
          (done, end) -> {
            int total = done;
            while (total < end) {
              total += consumer.poll(Duration.ofSeconds(1)).count();
            }
            return total;
          };
      measure("consume", warmup, records, phase);
    }
  }

  /** Takes the broker, the phase, the topic, the warm-up, the number of records and their size. */
  public static void main(String[] args) {
    if (args.length != 6 || !List.of("publish", "consume").contains(args[1])) {
      throw new IllegalArgumentException("usage: KafkaBench BROKER publish|consume TOPIC WARMUP RECORDS SIZE");
    }
    int warmup = Integer.parseInt(args[3]);
    int records = Integer.parseInt(args[4]);
    if (args[1].equals("publish")) {
      publish(args[0], args[2], warmup, records, Integer.parseInt(args[5]));
    } else {
      consume(args[0], args[2], warmup, records);
    }
  }
}
