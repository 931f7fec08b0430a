package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import tidemill.v1.ConsumeFailure;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.ConsumerOuterClass.Gap;
import tidemill.v1.QueueMessage;
import tidemill.v1.ReceiveResponse;
import tidemill.v1.SettleResponse;

@Timeout(120)
class ThrowingTest {
  private final FakeBroker broker = new FakeBroker();
  private final Client client = broker.client;
  private final BlockingQueue<Throwable> seen = new LinkedBlockingQueue<>();
  private final ConsumeOptions options =
      ConsumeOptions.topics("t")
          .group("g")
          .onError((_, error, attempt) -> {
            seen.add(error instanceof ExecutionException ? error.getCause() : error);
            return attempt < 2 ? ConsumeOptions.Decision.RETRY : ConsumeOptions.Decision.STOP;
          });
  private final WorkOptions work =
      WorkOptions.queue("q").prefetch(1).onError((_, error) -> seen.add(error));

  @AfterEach
  void close() {
    broker.close();
  }

  static Stream<Throwable> failures() {
    return Stream.of(
        new InterruptedException(),
        new CancellationException(),
        new AssertionError(),
        new NoClassDefFoundError(),
        new ExceptionInInitializerError(),
        new Throwable());
  }

  /** Throws a checked exception without declaring it, as Kotlin and Lombok can. */
  @SuppressWarnings("unchecked")
  private static <R, T extends Throwable> R raise(Throwable failure) throws T {
    if (failure instanceof InterruptedException) {
      Thread.currentThread().interrupt();
    }
    throw (T) failure;
  }

  private static void assertEndsWith(Throwable expected, Subscription subscription) {
    assertSame(expected, assertThrows(CompletionException.class, subscription::await).getCause());
  }

  private void leaseTwo() throws InterruptedException {
    var response = ReceiveResponse.newBuilder().setLeaseMs(3_600_000);
    List.of("a", "b").forEach(id -> response.addMessages(QueueMessage.newBuilder().setReceipt(id)));
    broker.credits.take().responses().onNext(response.build());
  }

  /** Returns for each of the two messages whether its release reports a failure. */
  private Map<String, Boolean> releases() throws InterruptedException {
    var failed = new HashMap<String, Boolean>();
    while (failed.size() < 2) {
      var call = broker.releases.take();
      failed.put(call.request().getReceipts(0), !call.request().getError().isEmpty());
      call.reply(SettleResponse.getDefaultInstance());
    }
    return failed;
  }

  private void deliverInput() throws InterruptedException {
    broker.member(1).deliver(0, 0, "a");
  }

  @ParameterizedTest
  @MethodSource("failures")
  void aConsumerRetriesWhateverItsHandlerThrows(Throwable failure) throws Exception {
    Subscription consumer = client.consumeBatches(options.batchSize(2), _ -> raise(failure));
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "a", "b");
    assertEndsWith(failure, consumer);
    assertEquals(List.of(failure, failure), List.copyOf(seen));
    assertEquals(2, stream.updates(0).stream().mapToInt(u -> u.getFailed().getCalls()).sum());
    assertEquals(1, stream.cancelled.getCount());
  }

  @ParameterizedTest
  @MethodSource("failures")
  void aTransformationRetriesWhateverItThrows(Throwable failure) throws Exception {
    Subscription helper = client.transform(options, "id", _ -> raise(failure));
    deliverInput();
    assertEndsWith(failure, helper);
    assertEquals(List.of(failure, failure), List.copyOf(seen));
  }

  @ParameterizedTest
  @MethodSource("failures")
  void aWorkerContinuesAfterWhateverItsHandlerThrows(Throwable failure) throws Exception {
    Subscription worker = client.work(work, _ -> raise(failure));
    leaseTwo();
    assertEquals(Map.of("a", true, "b", true), releases());
    worker.stop();
    worker.await();
    assertEquals(List.of(failure, failure), List.copyOf(seen));
  }

  @Test
  void aVirtualMachineErrorEndsAWorkerOrTransformation() throws Exception {
    var fatal = new OutOfMemoryError();
    Subscription worker = client.work(work, _ -> raise(fatal));
    leaseTwo();
    assertEquals(Map.of("a", true, "b", false), releases());
    assertEndsWith(fatal, worker);
    Subscription helper = client.transform(options, "id", _ -> raise(fatal));
    deliverInput();
    assertEndsWith(fatal, helper);
    assertTrue(seen.isEmpty());
  }

  static Stream<Throwable> failuresOfCallbacks() {
    return Stream.of(
        new IOException(), new CancellationException(), new AssertionError(), new Throwable());
  }

  @ParameterizedTest
  @MethodSource("failuresOfCallbacks")
  void whateverACallbackThrowsEndsItsSubscription(Throwable failure) throws Exception {
    options.onError((_, _, _) -> raise(failure));
    options.onGap(_ -> raise(failure)).onUnreadable(_ -> raise(failure));
    var gap = FakeStream.delivery(0, 0).setNextOffset(1).setGap(Gap.newBuilder().setTo(1));
    var subscriptions = new ArrayList<Subscription>();
    for (var response :
        List.of(
            ConsumeStreamResponse.newBuilder().addDeliveries(FakeStream.delivery(0, 0, "a")),
            ConsumeStreamResponse.newBuilder().addDeliveries(gap),
            ConsumeStreamResponse.newBuilder().addFailures(ConsumeFailure.getDefaultInstance()))) {
      subscriptions.add(client.consume(options, _ -> raise(new IOException())));
      FakeStream stream = broker.member(1);
      stream.send(response);
    }
    subscriptions.add(client.transform(options, "id", _ -> raise(new IOException())));
    deliverInput();
    var failingWork = WorkOptions.queue("q").concurrency(2).onError((_, _) -> raise(failure));
    subscriptions.add(client.work(failingWork, _ -> raise(new IOException())));
    leaseTwo();
    releases();
    subscriptions.forEach(subscription -> assertEndsWith(failure, subscription));
  }

  @Test
  void aCallbacksInterruptDoesNotReachTheHandler() throws Exception {
    var interrupted = new LinkedBlockingQueue<Boolean>();
    options.onGap(_ -> Thread.currentThread().interrupt());
    client.consume(options, _ -> interrupted.add(Thread.interrupted()));
    broker.member(1).deliver(FakeStream.delivery(0, 1, "a").setGap(Gap.newBuilder().setTo(1)));
    assertFalse(interrupted.take());
  }

  @Test
  void anExceptionWhoseMessageThrowsIsStillAFailure() throws Exception {
    final class Unreadable extends IOException {
      private static final long serialVersionUID = 1;

      @Override
      public String getMessage() {
        throw new IllegalStateException();
      }
    }
    client.consume(ConsumeOptions.topics("t").group("g"), _ -> raise(new Unreadable()));
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "a");
    var update = stream.await(0, u -> u.getFailures() > 0);
    assertTrue(update.getFailing());
    assertTrue(update.getError().contains("Unreadable"), update.getError());
  }
}
