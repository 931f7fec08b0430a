package dev.tidemill;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;

/** How a client connects and publishes. Whatever is not set here comes from the environment. */
public final class Settings {
  static final String SERVER = "TIDEMILL_SERVER";
  static final String CA = "TIDEMILL_CA";
  static final String CA_FILE = "TIDEMILL_CA_FILE";
  static final String TOKEN = "TIDEMILL_TOKEN";
  static final String TOKEN_FILE = "TIDEMILL_TOKEN_FILE";
  static final String CERT_FILE = "TIDEMILL_CERT_FILE";
  static final String KEY_FILE = "TIDEMILL_KEY_FILE";
  static final String SERVER_NAME = "TIDEMILL_TLS_SERVER_NAME";

  private final Map<String, String> values;
  private final Path podFolder;
  Duration deliveryTimeout = Duration.ofMinutes(2);
  long closeTimeoutMs = Signal.FOREVER_MS;
  Supplier<String> traceparent = () -> null;
  WriteTracer tracer;

  /**
   * Starts from the environment variables of this process, and from the files in {@code
   * /var/run/secrets/tidemill}, which take precedence.
   *
   * @throws UncheckedIOException if the file with the server's address cannot be read
   */
  public Settings() {
    this(System.getenv());
    withSecret(Path.of("/var/run/secrets/tidemill"));
  }

  /**
   * Starts from these variables, without a mounted Secret. An empty map ignores the environment.
   */
  public Settings(Map<String, String> environment) {
    this(environment, Path.of("/var/run/tidemill"));
  }

  Settings(Map<String, String> environment, Path podFolder) {
    this.values = new HashMap<>(environment);
    this.podFolder = podFolder;
  }

  /** Sets {@code host:port}, optionally with a scheme, or several separated by commas. */
  public Settings server(String server) {
    return set(SERVER, server);
  }

  /**
   * Sets the PEM file with the certificates that sign those of the brokers. Changes apply to the
   * next connection.
   */
  public Settings caFile(Path file) {
    return set(CA, "").set(CA_FILE, file);
  }

  /** Sets the token, in place of a token file. */
  public Settings token(String token) {
    return set(TOKEN_FILE, "").set(TOKEN, token);
  }

  /** Sets the file that holds the token. Changes apply to the next request. */
  public Settings tokenFile(Path file) {
    return set(TOKEN, "").set(TOKEN_FILE, file);
  }

  /**
   * Sets the PEM files of a client certificate and of its PKCS #8 key. Changes apply to the next
   * connection.
   */
  public Settings certificate(Path certFile, Path keyFile) {
    return set(CERT_FILE, certFile).set(KEY_FILE, keyFile);
  }

  /** Sets the name that the brokers' certificates must have. The default is the server's host. */
  public Settings tlsServerName(String name) {
    return set(SERVER_NAME, name);
  }

  /** Sets how long a record may wait for its turn, and how long it is then retried: 2 minutes. */
  public Settings deliveryTimeout(Duration timeout) {
    Checks.range("deliveryTimeout in ms", timeout.toMillis(), 1, Integer.MAX_VALUE);
    deliveryTimeout = timeout;
    return this;
  }

  /**
   * Sets the time limit of {@link Client#close()}, which has none by default. See {@link
   * Client#closeWithin(Duration)}.
   */
  public Settings closeTimeout(Duration timeout) {
    closeTimeoutMs = Checks.timeLimit("closeTimeout", timeout);
    return this;
  }

  /**
   * Sets a function that returns the current {@code traceparent}, or null. The publishing thread
   * calls it for each message that has none.
   */
  public Settings traceparent(Supplier<String> current) {
    traceparent = Objects.requireNonNull(current, "current");
    return this;
  }

  /** Traces each record that is published or sent, in place of {@link #traceparent}. */
  public Settings tracer(WriteTracer tracer) {
    this.tracer = Objects.requireNonNull(tracer, "tracer");
    return this;
  }

  /** Applies the files of a mounted Secret. */
  Settings withSecret(Path folder) {
    if (hasContents(folder.resolve(CA))) {
      caFile(folder.resolve(CA));
    }
    if (hasContents(folder.resolve(TOKEN))) {
      tokenFile(folder.resolve(TOKEN));
    }
    Path file = folder.resolve(SERVER);
    try {
      return hasContents(file) ? server(Files.readString(file).strip()) : this;
    } catch (IOException error) {
      throw new UncheckedIOException("cannot read " + file, error);
    }
  }

  /** Returns a variable's value, or null if it is absent or empty. */
  String get(String name) {
    String value = values.getOrDefault(name, "");
    if (!value.isEmpty()) {
      return value;
    } else if (name.equals(CA_FILE) && get(CA) == null) {
      return podFile("ca.crt");
    }
    return name.equals(TOKEN_FILE) && get(TOKEN) == null ? podFile("token") : null;
  }

  /** Returns each server as {@code host:port}. */
  List<String> servers() {
    String servers = Objects.requireNonNullElse(get(SERVER), "127.0.0.1:7450");
    return Arrays.stream(servers.split(",", -1)).map(Settings::address).toList();
  }

  boolean tls() {
    return https()
        || List.of(CA, CA_FILE, CERT_FILE, TOKEN, TOKEN_FILE).stream()
            .anyMatch(n -> get(n) != null);
  }

  private static boolean hasContents(Path file) {
    return file.toFile().length() > 0;
  }

  private boolean https() {
    return values.getOrDefault(SERVER, "").contains("https://");
  }

  private String podFile(String name) {
    Path file = podFolder.resolve(name);
    return https() && Files.exists(file) ? file.toString() : null;
  }

  private static String address(String server) {
    String address = server.strip().replaceFirst("^https?://", "").replaceFirst("/$", "");
    if (!address.matches("(\\[[0-9a-fA-F:.]+]|[\\w.-]+):\\d{1,5}")) {
      throw new IllegalArgumentException(
          "invalid server \"" + server + "\": expected host:port, optionally after http(s)://");
    }
    int port = Integer.parseInt(address.substring(address.lastIndexOf(':') + 1));
    Checks.range("server port", port, 1, 65_535);
    return address;
  }

  private Settings set(String name, Object value) {
    values.put(name, Objects.requireNonNull(value, name).toString());
    return this;
  }
}
