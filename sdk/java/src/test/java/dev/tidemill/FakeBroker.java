package dev.tidemill;

import io.grpc.Server;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicLong;
import tidemill.v1.AcknowledgeRequest;
import tidemill.v1.Common;
import tidemill.v1.ConsumeStreamRequest;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.DescribeQueueRequest;
import tidemill.v1.ExtendRequest;
import tidemill.v1.InitPublisherRequest;
import tidemill.v1.InitPublisherResponse;
import tidemill.v1.MessagesGrpc;
import tidemill.v1.PublishBatchRequest;
import tidemill.v1.PublishBatchResponse;
import tidemill.v1.PublishDeadLetterRequest;
import tidemill.v1.PublishDeadLetterResponse;
import tidemill.v1.PublishRequest;
import tidemill.v1.PublishResponse;
import tidemill.v1.Queue;
import tidemill.v1.QueuesGrpc;
import tidemill.v1.ReceiveResponse;
import tidemill.v1.ReceiveStreamRequest;
import tidemill.v1.ReleaseRequest;
import tidemill.v1.SettleResponse;

/** A server on loopback that hands each request to the test, and a client of it. */
final class FakeBroker implements AutoCloseable {
  static final String FORBIDDEN_TOPIC = "forbidden";

  final BlockingQueue<InitPublisherRequest> inits = new LinkedBlockingQueue<>();
  final Requests<PublishBatchRequest, PublishBatchResponse> batches = new Requests<>();
  final Requests<PublishDeadLetterRequest, PublishDeadLetterResponse> deadLetters =
      new Requests<>();
  final BlockingQueue<FakeStream> streams = new LinkedBlockingQueue<>();
  final Requests<PublishRequest, PublishResponse> publishes = new Requests<>();
  final Requests<ReceiveStreamRequest, ReceiveResponse> credits = new Requests<>();
  final Requests<AcknowledgeRequest, SettleResponse> acknowledgements = new Requests<>();
  final Requests<ReleaseRequest, SettleResponse> releases = new Requests<>();
  final Requests<ExtendRequest, SettleResponse> extensions = new Requests<>();
  final Client client;
  volatile int maxInFlight = 4;
  volatile int firstSequence;
  volatile boolean fifo;

  private final AtomicLong publishers = new AtomicLong();
  private final Server server;

  /** A request that waits for the test's response. */
  record Call<Q, R>(Q request, StreamObserver<R> responses) {
    void reply(R response) {
      responses.onNext(response);
      responses.onCompleted();
    }

    void fail(Status status) {
      responses.onError(status.asException());
    }
  }

  /** The requests of one method, in the order of their arrival. */
  static final class Requests<Q, R> {
    private final BlockingQueue<Call<Q, R>> calls = new LinkedBlockingQueue<>();

    Call<Q, R> take() throws InterruptedException {
      return calls.take();
    }

    boolean isEmpty() {
      return calls.isEmpty();
    }

    private void add(Q request, StreamObserver<R> responses) {
      calls.add(new Call<>(request, responses));
    }
  }

  FakeBroker() {
    try {
      server =
          NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
              .maxInboundMessageSize(16 << 20)
              .directExecutor()
              .addService(new Messages())
              .addService(new Queues())
              .build()
              .start();
    } catch (IOException failure) {
      throw new UncheckedIOException(failure);
    }
    var settings = new Settings(Map.of()).closeTimeout(Duration.ofSeconds(30));
    client = Client.connect(settings.server("127.0.0.1:" + server.getPort()));
  }

  /** Accepts a consumer's next stream, assigns it the first partitions, and confirms it. */
  FakeStream member(int partitions) throws InterruptedException {
    return streams.take().resume().assign(partitions).confirm();
  }

  @Override
  public void close() {
    try {
      client.close();
    } finally {
      server.shutdownNow();
    }
  }

  private final class Messages extends MessagesGrpc.MessagesImplBase {
    @Override
    public void initPublisher(InitPublisherRequest r, StreamObserver<InitPublisherResponse> to) {
      inits.add(r);
      var call = new Call<>(r, to);
      if (r.getTopic().equals(FORBIDDEN_TOPIC)) {
        call.fail(Status.PERMISSION_DENIED);
        return;
      }
      var publisher = Common.Publisher.newBuilder().setId(publishers.incrementAndGet());
      publisher.setSequence(firstSequence).setPartitions(2);
      call.reply(
          InitPublisherResponse.newBuilder()
              .setPublisher(publisher)
              .setMaxInFlight(maxInFlight)
              .build());
    }

    @Override
    public void publishBatch(PublishBatchRequest r, StreamObserver<PublishBatchResponse> to) {
      batches.add(r, to);
    }

    @Override
    public void publishDeadLetter(
        PublishDeadLetterRequest r, StreamObserver<PublishDeadLetterResponse> to) {
      deadLetters.add(r, to);
    }

    @Override
    public StreamObserver<ConsumeStreamRequest> consumeStream(
        StreamObserver<ConsumeStreamResponse> to) {
      return new FakeStream(to, streams::add);
    }

    @Override
    public void publish(PublishRequest r, StreamObserver<PublishResponse> to) {
      publishes.add(r, to);
    }
  }

  private final class Queues extends QueuesGrpc.QueuesImplBase {
    @Override
    public void describeQueue(DescribeQueueRequest r, StreamObserver<Queue> to) {
      new Call<>(r, to).reply(Queue.newBuilder().setFifo(fifo).build());
    }

    @Override
    public StreamObserver<ReceiveStreamRequest> receiveStream(StreamObserver<ReceiveResponse> to) {
      return new StreamObserver<>() {
        @Override
        public void onNext(ReceiveStreamRequest request) {
          credits.add(request, to);
        }

        @Override
        public void onError(Throwable cancelled) {
          // That is how a worker ends its stream.
        }

        @Override
        public void onCompleted() {
          to.onCompleted();
        }
      };
    }

    @Override
    public void acknowledge(AcknowledgeRequest r, StreamObserver<SettleResponse> to) {
      acknowledgements.add(r, to);
    }

    @Override
    public void extend(ExtendRequest r, StreamObserver<SettleResponse> to) {
      extensions.add(r, to);
    }

    @Override
    public void release(ReleaseRequest r, StreamObserver<SettleResponse> to) {
      releases.add(r, to);
    }
  }
}
