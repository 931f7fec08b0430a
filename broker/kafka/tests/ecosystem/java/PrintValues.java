import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

/** A sink connector that prints the offset, timestamp, key and value of each record. */
public class PrintValues extends SinkConnector {
    public static class Task extends SinkTask {
        @Override
        public void put(Collection<SinkRecord> records) {
            for (SinkRecord r : records) {
                System.out.println(r.kafkaOffset() + " " + r.timestamp() + " " + r.key() + " " + r.value());
            }
        }

        @Override public String version() { return "1"; }
        @Override public void start(Map<String, String> config) {}
        @Override public void stop() {}
    }

    @Override public String version() { return "1"; }
    @Override public void start(Map<String, String> config) {}
    @Override public void stop() {}
    @Override public Class<Task> taskClass() { return Task.class; }
    @Override public List<Map<String, String>> taskConfigs(int maxTasks) { return List.of(Map.of()); }
    @Override public ConfigDef config() { return new ConfigDef(); }
}
