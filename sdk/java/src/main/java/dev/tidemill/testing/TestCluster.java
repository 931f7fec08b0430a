package dev.tidemill.testing;

import dev.tidemill.Client;
import dev.tidemill.Settings;
import java.io.IOException;
import java.net.DatagramSocket;
import java.net.HttpURLConnection;
import java.net.InetAddress;
import java.net.Proxy;
import java.net.ServerSocket;
import java.net.SocketException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** Runs {@code tidemill up} on free loopback ports, with its data in a temporary folder. */
public final class TestCluster implements AutoCloseable {
  private static final String HOST = "127.0.0.1";
  private static final long LIMIT_SECONDS = 180;

  private final List<DatagramSocket> portLocks = new ArrayList<>();
  private final Path folder;
  private Process process;
  private String server;

  private TestCluster(Path folder) {
    this.folder = folder;
  }

  /**
   * Starts a cluster and waits until it is ready. The binary is {@code TIDEMILL_BIN}, or {@code
   * tidemill} on the path.
   */
  public static TestCluster start() throws IOException, InterruptedException {
    var cluster = new TestCluster(Files.createTempDirectory("tidemill-test-"));
    try {
      cluster.launch();
      return cluster;
    } catch (IOException | InterruptedException failure) {
      cluster.close();
      throw failure;
    }
  }

  /** Returns the broker's address as {@code host:port}. */
  public String server() {
    return server;
  }

  /** Returns a new client of this cluster, which ignores the environment. */
  public Client connect() {
    return Client.connect(new Settings(Map.of()).server(server));
  }

  /** Stops the cluster and deletes its data. */
  @Override
  public void close() throws IOException {
    if (process != null) {
      process.destroy();
      process.onExit().completeOnTimeout(process, LIMIT_SECONDS, TimeUnit.SECONDS).join();
      process.destroyForcibly().onExit().join();
    }
    portLocks.forEach(DatagramSocket::close);
    if (Files.exists(folder)) {
      try (var files = Files.walk(folder)) {
        for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
          Files.delete(file);
        }
      }
    }
  }

  private void launch() throws IOException, InterruptedException {
    server = freeAddress();
    String http = freeAddress();
    Path log = folder.resolve("up.log");
    var command = new ArrayList<String>();
    command.add(System.getenv().getOrDefault("TIDEMILL_BIN", "tidemill"));
    command.addAll(List.of("up", "--data-dir=" + folder.resolve("data")));
    command.addAll(List.of("--listen=" + server, "--http=" + http));
    command.addAll(List.of("--kafka=off", "--sqs=off", "--amqp=off", "--schema-registry=off"));
    var builder =
        new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log.toFile());
    builder.environment().keySet().removeIf(name -> name.startsWith("TIDEMILL_"));
    process = builder.start();
    long started = System.nanoTime();
    while (!isReady(http)) {
      if (process.waitFor(100, TimeUnit.MILLISECONDS)
          || System.nanoTime() - started > TimeUnit.SECONDS.toNanos(LIMIT_SECONDS)) {
        throw new IOException("tidemill up did not become ready:\n" + Files.readString(log));
      }
    }
  }

  /**
   * Chooses a port below the range of outgoing connections. The UDP port with the same number keeps
   * other test clusters from choosing it too.
   */
  private String freeAddress() throws IOException {
    InetAddress host = InetAddress.getByName(HOST);
    for (int attempt = 1; ; attempt++) {
      int port = ThreadLocalRandom.current().nextInt(10_000, 20_000);
      try {
        portLocks.add(new DatagramSocket(port, host));
        new ServerSocket(port, 1, host).close();
        return HOST + ":" + port;
      } catch (SocketException taken) {
        if (attempt == 100) {
          throw taken;
        }
      }
    }
  }

  private static boolean isReady(String http) throws IOException {
    var url = URI.create("http://" + http + "/readyz").toURL();
    var request = (HttpURLConnection) url.openConnection(Proxy.NO_PROXY);
    request.setConnectTimeout(5000);
    request.setReadTimeout(5000);
    try {
      return request.getResponseCode() == HttpURLConnection.HTTP_OK;
    } catch (IOException notListening) {
      return false;
    } finally {
      request.disconnect();
    }
  }
}
