package hosts;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.tidemill.Message;
import dev.tidemill.Received;
import dev.tidemill.testing.TestCluster;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Runs the application in SHOP_JAR against a real cluster. */
@Timeout(value = 600, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class SpringBootTest {
  private static final int EXIT_AFTER_SIGTERM = 143;

  private final List<String> log = new ArrayList<>();
  private TestCluster cluster;
  private Process shop;
  private BufferedReader output;
  private int port;

  @BeforeEach
  void startCluster() throws IOException, InterruptedException {
    cluster = TestCluster.start();
  }

  @AfterEach
  void stop() throws IOException {
    if (shop != null) {
      shop.destroyForcibly();
    }
    cluster.close();
  }

  @Test
  void itWaitsForItsTopicAndBillsEachOrderOnce() throws IOException, InterruptedException {
    start();
    awaitLine("waiting for a topic");
    try (var client = cluster.connect()) {
      client.createTopic("orders", 1);
      // curl sets this type by default, and the body must still arrive unchanged.
      assertTrue(post("application/x-www-form-urlencoded", "a=1 & b").contains("\"offset\":0"));
      assertTrue(post("text/plain", "x".repeat(100_001)).startsWith("HTTP/1.1 413"));
      awaitLine("billed a=1 & b");
      shop.toHandle().destroy();
      awaitExit();

      client.publish("orders", Message.of("next"));
      assertEquals("next", firstUncommitted());
    }
  }

  @Test
  void aRequestThatRunsAtSigtermIsPublished() throws IOException, InterruptedException {
    try (var client = cluster.connect()) {
      client.createTopic("orders", 1);
    }
    start(
        "--shop.consume=false",
        "--spring.lifecycle.timeout-per-shutdown-phase=5m",
        "--logging.level.org.springframework.web.servlet=debug");
    assertTrue(post("text/plain", "first").contains("\"offset\":0"));
    try (Socket request = begin("/orders?slow", "text/plain", 4)) {
      awaitLine("/orders?slow");
      shop.toHandle().destroy();
      awaitLine("Commencing graceful shutdown");
      assertTrue(finish(request, "last").contains("\"offset\":1"));
    }
    awaitExit();
    assertEquals("first", firstUncommitted());
  }

  private void start(String... options) throws IOException {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    var command = new ArrayList<>(List.of(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
    command.addAll(List.of("-jar", System.getenv("SHOP_JAR"), "--server.port=0"));
    command.addAll(List.of(options));
    var builder = new ProcessBuilder(command).redirectErrorStream(true);
    builder.environment().keySet().removeIf(name -> name.startsWith("TIDEMILL_"));
    builder.environment().put("TIDEMILL_SERVER", cluster.server());
    shop = builder.start();
    output = new BufferedReader(new InputStreamReader(shop.getInputStream(), UTF_8));
    port = Integer.parseInt(awaitLine("Tomcat started").replaceAll(".* on port (\\d+).*", "$1"));
  }

  private String awaitLine(String part) throws IOException {
    for (int i = 0; ; i++) {
      if (i == log.size()) {
        String line = output.readLine();
        assertTrue(line != null, () -> "no line has \"" + part + "\":\n" + String.join("\n", log));
        log.add(line);
      }
      if (log.get(i).contains(part)) {
        return log.get(i);
      }
    }
  }

  private void awaitExit() throws InterruptedException {
    output.lines().forEach(log::add);
    String text = String.join("\n", log);
    assertEquals(EXIT_AFTER_SIGTERM, shop.waitFor(), text);
    assertFalse(text.contains("Exception:") || text.contains("not confirmed"), text);
  }

  private String firstUncommitted() throws InterruptedException {
    try (var client = cluster.connect()) {
      var records = new LinkedBlockingQueue<Received>();
      client.consume("orders", "billing", records::add);
      return records.take().text();
    }
  }

  private String post(String type, String body) throws IOException {
    try (Socket request = begin("/orders", type, body.length())) {
      return finish(request, body);
    }
  }

  private Socket begin(String path, String type, int length) throws IOException {
    var request = new Socket("127.0.0.1", port);
    String headers =
        "POST %s HTTP/1.0\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n"
            .formatted(path, type, length);
    request.getOutputStream().write(headers.getBytes(UTF_8));
    return request;
  }

  private static String finish(Socket request, String body) throws IOException {
    request.getOutputStream().write(body.getBytes(UTF_8));
    return new String(request.getInputStream().readAllBytes(), UTF_8);
  }
}
