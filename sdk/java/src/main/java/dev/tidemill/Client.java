package dev.tidemill;

import io.grpc.Channel;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * A connection to a Tidemill cluster. It is safe for concurrent use, and one is enough for a
 * process. Failures of requests are {@link TidemillException}s.
 */
public final class Client implements AutoCloseable {
  private final Connection connection;
  private final Stubs stubs;
  private final Services services;
  private final Outbox outbox;
  private final long timeoutMs;
  private final Intake intake;
  private final long closeTimeoutMs;
  private final Lifecycle lifecycle;

  private Client(Settings settings) throws IOException {
    connection = new Connection(settings);
    stubs = new Stubs(connection);
    timeoutMs = settings.deliveryTimeout.toMillis();
    closeTimeoutMs = settings.closeTimeoutMs;
    services = new Services(stubs, new Tally(), new Pauses());
    outbox = new Outbox(stubs, timeoutMs, services.tally());
    intake = new Intake(outbox, settings);
    lifecycle = new Lifecycle(connection, outbox);
  }

  /** Returns a client that is configured by the environment. */
  public static Client connect() {
    return connect(new Settings());
  }

  /**
   * Returns a client, which opens its connection at the first request.
   *
   * @throws IllegalArgumentException if a setting, the CA, the certificate or its key is invalid
   * @throws UncheckedIOException if a certificate or token file cannot be read
   */
  public static Client connect(Settings settings) {
    try {
      return new Client(settings);
    } catch (IOException error) {
      throw new UncheckedIOException("cannot read a certificate, key or token: " + error, error);
    }
  }

  /**
   * Publishes a record and waits until it is durable. An interrupt ends only the wait.
   *
   * @throws TidemillException if it is not written, or {@linkplain TidemillException#outcomeUnknown
   *     may not be}
   */
  public Written publish(String topic, Message message) throws InterruptedException {
    Outbox.requireMayWait();
    return Futures.get(publishAsync(topic, message));
  }

  /**
   * Publishes a record, and waits only while the client has no room for it, which can happen once
   * it holds 32 MiB of records. Cancelling the future does not withdraw the record.
   *
   * <p>The future's callbacks run on the thread that sends the topic's next request. They must be
   * quick, and must not wait for another future of this client.
   */
  public CompletableFuture<Written> publishAsync(String topic, Message message) {
    return intake.publish(topic, message);
  }

  /**
   * Publishes all records or none, also across partitions, and waits until they are durable. They
   * are not ordered with other pending records. An interrupt ends only the wait.
   *
   * @param messages 1 to 100,000 records, with at most 16 MiB in total
   * @return where each of them is stored
   * @throws TidemillException if none is written. After an {@linkplain
   *     TidemillException#outcomeUnknown unknown outcome}, which is never retried, all may be.
   */
  public List<Written> publishAtomic(String topic, List<Message> messages)
      throws InterruptedException {
    Outbox.requireMayWait();
    return intake.publishAtomic(topic, messages);
  }

  /** Sends a message to a queue, and otherwise behaves like {@link #publish}. */
  public Written send(String queue, Message message) throws InterruptedException {
    Outbox.requireMayWait();
    return Futures.get(sendAsync(queue, message));
  }

  /** Sends a message to a queue, and otherwise behaves like {@link #publishAsync}. */
  public CompletableFuture<Written> sendAsync(String queue, Message message) {
    return intake.send(queue, message);
  }

  /**
   * Waits until the futures of all earlier records are complete.
   *
   * @throws TidemillException if a write has failed since the last flush, and the program has not
   *     waited for its future, asked for its result or attached a callback
   */
  public void flush() throws InterruptedException {
    Outbox.requireMayWait();
    outbox.flush();
  }

  /** Starts to consume a topic as a member of a group, with the default options. */
  public Subscription consume(String topic, String group, Handler<Received> handler) {
    return consume(ConsumeOptions.topics(topic).group(group), handler);
  }

  /**
   * Starts a consumer, which calls the handler for each partition's records in order and commits
   * after it. If the handler throws, only that partition waits for the retry.
   *
   * @throws IllegalArgumentException if the options contradict each other
   */
  public Subscription consume(ConsumeOptions options, Handler<Received> handler) {
    Objects.requireNonNull(handler, "handler");
    options.checkForConsumer(false);
    return startConsumer(
        options, null, signal -> Calls.ofRecords(services, signal, options, handler));
  }

  /**
   * Starts a consumer whose handler gets consecutive records of one partition, in a list that is
   * never empty. If it throws for several records, it gets each of them again in a list of its own,
   * so it should store a list atomically or idempotently.
   *
   * @throws IllegalArgumentException if the options contradict each other
   */
  public Subscription consumeBatches(ConsumeOptions options, Handler<List<Received>> handler) {
    Objects.requireNonNull(handler, "handler");
    options.checkForConsumer(true);
    return startConsumer(
        options, null, signal -> Calls.ofLists(services, signal, options, handler));
  }

  /**
   * Pauses these partitions, or the whole topic if there are none, for this client's present and
   * future consumers in the group. It does not wait for a running handler, so a handler may call
   * it.
   */
  public void pause(String group, String topic, int... partitions) {
    services.pauses().set(group, topic, partitions, true);
  }

  /** Undoes {@link #pause}. For each partition, the last call that covers it counts. */
  public void resume(String group, String topic, int... partitions) {
    services.pauses().set(group, topic, partitions, false);
  }

  /**
   * Starts to read a topic without a group. It commits nothing.
   *
   * @throws IllegalArgumentException if the options contradict each other
   */
  public RecordReader read(ReadOptions options) {
    return lifecycle.open(new Scan(services, options));
  }

  /** Returns the totals since the client was created. It never waits, and works after closing. */
  public Counters counters() {
    return services.tally().snapshot();
  }

  /**
   * Starts a worker. It acknowledges a message when the handler returns, and releases it for the
   * queue's backoff, or a growing delay if it has none, if the handler throws. See also {@link
   * Job.Reject} and {@link Job.RetryAfter}.
   */
  public Subscription work(WorkOptions options, Handler<Job> handler) {
    Objects.requireNonNull(handler, "handler");
    return lifecycle.start(signal -> new Worker(services, signal, options, handler));
  }

  /**
   * Starts a consumer that transforms records exactly once: the broker commits the outputs, the
   * dead letters and the group's offsets in one transaction. An output that its topic refuses for
   * its size, key or schema is a failure of its input.
   *
   * @throws IllegalArgumentException if the options contradict each other, or have {@code
   *     atMostOnce} or {@code onAssigned}
   */
  public Subscription transform(ConsumeOptions options, Transformation function) {
    return startTransformation(options, null, function);
  }

  /** The same with a transactional id, which is only the default for the member's name. */
  public Subscription transform(
      ConsumeOptions options, String transactionalId, Transformation function) {
    Checks.notEmpty("transactionalId", transactionalId);
    return startTransformation(options, transactionalId, function);
  }

  /** Creates a topic with the default configuration, unless it exists with enough partitions. */
  public void createTopic(String name, int partitions) {
    createTopic(name, partitions, Map.of());
  }

  /** Creates a topic with settings such as {@code retention.ms}, unless it exists with them. */
  public void createTopic(String name, int partitions, Map<String, String> config) {
    createTopic(TopicOptions.topic(name, partitions).config(config));
  }

  /**
   * Creates a topic, unless it exists with the settings that the options name and at least their
   * partitions. It never changes an existing topic.
   */
  public void createTopic(TopicOptions options) {
    var request = options.request.build();
    retry(() -> stubs.admin().createTopic(request));
  }

  /** Creates a standard queue with the default settings, unless it exists. */
  public void createQueue(String name) {
    createQueue(name, false, Map.of());
  }

  /** Creates a queue with settings such as {@code queue.lease.ms}, unless it exists with them. */
  public void createQueue(String name, boolean fifo, Map<String, String> settings) {
    createQueue(QueueOptions.queue(name).fifo(fifo).settings(settings));
  }

  /**
   * Creates a queue, unless it exists with the settings that the options name. It never changes an
   * existing queue.
   */
  public void createQueue(QueueOptions options) {
    var request = options.request.build();
    retry(() -> stubs.queues(Stubs.TIMEOUT_MS).createQueue(request));
  }

  /**
   * Returns the authenticated channel, for the generated stubs in {@code tidemill.v1}. {@link
   * TidemillException#from(Throwable)} converts their exceptions.
   */
  public Channel channel() {
    return connection;
  }

  /**
   * Stops the subscriptions and readers, waits for their handlers and for all records, and
   * disconnects. It can be called more than once and from a shutdown hook, but not from a handler
   * or callback. It has no time limit unless {@link Settings#closeTimeout} sets one.
   *
   * @throws TidemillException with {@code DEADLINE_EXCEEDED} if it reaches that limit, or for a
   *     failed write as {@link #flush} does
   */
  @Override
  public void close() {
    lifecycle.close(Deadline.in(closeTimeoutMs));
  }

  /**
   * Closes the client within a time limit, and at most a second more. At the limit it interrupts
   * the handlers, and the future of each unconfirmed record fails with {@code DEADLINE_EXCEEDED}.
   *
   * @throws TidemillException with {@code DEADLINE_EXCEEDED} and the numbers of these records, if
   *     it reaches the limit
   */
  public void closeWithin(Duration timeout) {
    lifecycle.close(Deadline.in(Checks.timeLimit("timeout", timeout)));
  }

  private Subscription startTransformation(
      ConsumeOptions options, String defaultName, Transformation function) {
    Objects.requireNonNull(function, "function");
    options.checkForTransformation();
    return startConsumer(
        options, defaultName, signal -> Calls.ofOutputs(services, signal, options, function));
  }

  private Subscription startConsumer(
      ConsumeOptions options, String defaultName, Function<Signal, Calls> calls) {
    return lifecycle.start(
        signal -> new GroupConsumer(services, signal, options, defaultName, calls.apply(signal)));
  }

  private void retry(Supplier<?> request) {
    Deadline deadline = Deadline.in(timeoutMs);
    Thread caller = Thread.currentThread();
    Backoff.retry(
        lifecycle.disconnected, () -> deadline.passed() || caller.isInterrupted(), request);
  }
}
