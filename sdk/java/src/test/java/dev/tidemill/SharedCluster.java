package dev.tidemill;

import dev.tidemill.testing.TestCluster;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Starts one cluster for all test classes. JUnit closes it after the last one. */
final class SharedCluster implements BeforeAllCallback {
  private static TestCluster cluster;

  @Override
  public void beforeAll(ExtensionContext context) throws IOException, InterruptedException {
    if (cluster == null) {
      cluster = TestCluster.start();
      context
          .getRoot()
          .getStore(ExtensionContext.Namespace.GLOBAL)
          .put(SharedCluster.class, cluster);
    }
  }

  static String server() {
    return cluster.server();
  }

  static Settings settings() {
    return new Settings(Map.of()).server(server());
  }

  /** Returns the values of all records in a topic. */
  static List<String> texts(Client client, String topic) {
    var texts = new ArrayList<String>();
    try (var reader = client.read(ReadOptions.topic(topic).untilEnd())) {
      reader.forEach(record -> texts.add(record.text()));
    }
    return texts;
  }

  static Client connect() {
    return cluster.connect();
  }
}
