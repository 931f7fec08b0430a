package dev.tidemill;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.EOFException;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** An HTTP proxy on loopback that connects every CONNECT request to one local port. */
final class MockProxy implements AutoCloseable {
  final List<String> requests = new CopyOnWriteArrayList<>();
  private final InetAddress loopback = InetAddress.getByName("127.0.0.1");
  private final ServerSocket listener = new ServerSocket(0, 50, loopback);
  private final int upstreamPort;

  private interface Task {
    void run() throws IOException;
  }

  MockProxy(int upstreamPort) throws IOException {
    this.upstreamPort = upstreamPort;
    spawn(() -> {
      while (true) {
        Socket client = listener.accept();
        spawn(() -> serve(client));
      }
    });
  }

  int port() {
    return listener.getLocalPort();
  }

  @Override
  public void close() throws IOException {
    listener.close();
  }

  private void serve(Socket client) throws IOException {
    try (client;
        var upstream = new Socket(Proxy.NO_PROXY)) {
      var request = new StringBuilder();
      while (request.indexOf("\r\n\r\n") < 0) {
        int next = client.getInputStream().read();
        if (next < 0) {
          throw new EOFException();
        }
        request.append((char) next);
      }
      requests.add(request.toString());
      upstream.connect(new InetSocketAddress(loopback, upstreamPort));
      client.getOutputStream().write("HTTP/1.1 200 OK\r\n\r\n".getBytes(US_ASCII));
      spawn(() -> upstream.getInputStream().transferTo(client.getOutputStream()));
      client.getInputStream().transferTo(upstream.getOutputStream());
    }
  }

  private static void spawn(Task task) {
    var thread =
        new Thread(() -> {
          try {
            task.run();
          } catch (IOException closed) {
            // Every task ends when its socket is closed.
          }
        });
    thread.setDaemon(true);
    thread.start();
  }
}
