package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.tidemill.Client;
import dev.tidemill.Handler;
import dev.tidemill.Job;
import dev.tidemill.Message;
import dev.tidemill.Settings;
import dev.tidemill.WorkOptions;
import java.time.Duration;
import java.util.Arrays;
import java.util.Locale;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Converts text to upper case through two queues. */
public final class RequestReply {
  private static final Duration TIMEOUT = Duration.ofMinutes(1);

  private RequestReply() {}

  static String ask(Client client, String queue, String replyQueue, String text) throws Exception {
    byte[] correlation = UUID.randomUUID().toString().getBytes(UTF_8);
    var answer = new CompletableFuture<String>();
    Handler<Job> receive =
        reply -> {
          // A reply with another id is late or repeated, so it is dropped.
          if (Arrays.equals(reply.header("correlation-id"), correlation)) {
            answer.complete(reply.text());
          }
        };
    var request = Message.of(text).header("correlation-id", correlation);
    client.send(queue, request.header("reply-to", replyQueue).ttl(TIMEOUT));
    try (var worker = client.work(WorkOptions.queue(replyQueue), receive)) {
      CompletableFuture.anyOf(answer, worker.done()).get(TIMEOUT.toSeconds(), TimeUnit.SECONDS);
      return answer.get(0, TimeUnit.SECONDS);
    }
  }

  static void serve(Client client, String queue) throws InterruptedException {
    Handler<Job> respond =
        request -> {
          byte[] replyQueue = request.header("reply-to");
          if (replyQueue == null) {
            throw new Job.Reject("the request has no reply-to header");
          }
          var reply = Message.of(request.text().toUpperCase(Locale.ROOT)).ttl(TIMEOUT);
          reply.header("correlation-id", request.header("correlation-id"));
          client.send(new String(replyQueue, UTF_8), reply);
        };
    client.work(WorkOptions.queue(queue).concurrency(8), respond).await();
  }

  /** Takes the role, the server and the role's arguments. */
  public static void main(String[] args) throws Exception {
    boolean serves = args.length == 3 && args[0].equals("serve");
    if (!serves && !(args.length == 5 && args[0].equals("ask"))) {
      throw new IllegalArgumentException(
          "usage: RequestReply serve SERVER QUEUE, or ask SERVER QUEUE REPLY_QUEUE TEXT");
    }
    try (var client = Client.connect(new Settings().server(args[1]))) {
      Runtime.getRuntime().addShutdownHook(new Thread(client::close));
      if (serves) {
        serve(client, args[2]);
      } else {
        System.out.println(ask(client, args[2], args[3], args[4]));
      }
    }
  }
}
