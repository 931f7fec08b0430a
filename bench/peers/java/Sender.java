import java.nio.ByteBuffer;
import java.util.Queue;
import java.util.Random;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * Writes at a rate, or as fast as it goes. Latencies count from when a record was due, so that a stall shows in all records that were due
 * meanwhile. A record that fails is sent again and keeps that time: a system that refuses at once has not answered at once.
 */
final class Sender {
    /** Before a failed record is sent again: short beside a failover, and long enough that retries are no load of their own. */
    private static final long RETRY_NANOS = 200_000_000L;
    /** For late acknowledgements, behind the end: longer than the sessions of any peer. */
    private static final long PATIENCE_NANOS = 75_000_000_000L;
    private static final byte[] POOL = new byte[1 << 20];

    static {
        new Random(7).nextBytes(POOL);
    }

    private record Retry(byte[] value, long due, long at) {}

    final Latencies acks = new Latencies();
    /** What is due from here on is measured. */
    final long measured;
    private final long begin = System.nanoTime();
    private final Peer peer;
    private final Settings settings;
    private final Semaphore room;
    private final Queue<Retry> retries = new ConcurrentLinkedQueue<>();
    private final AtomicLong acked = new AtomicLong();
    private volatile long lastAck;
    private volatile Throwable firstFailure;

    Sender(Peer peer, Settings settings) {
        this.peer = peer;
        this.settings = settings;
        room = new Semaphore(settings.size("inFlightRecords", Integer.MAX_VALUE));
        measured = lastAck = begin + settings.number("warmupMs", 0) * 1_000_000;
        acks.begin(measured);
    }

    /** Returns when all is acknowledged; throws when something never is. */
    void run(BooleanSupplier stopped) throws Exception {
        long rate = settings.number("rate", 0), end = measured + settings.number("ms", 10_000) * 1_000_000, sent = 0;
        int bytes = settings.size("bytes", 100);
        for (long now; (now = System.nanoTime()) < end && !stopped.getAsBoolean(); ) {
            retry(now);
            long due = rate == 0 ? now : begin + (long) (sent * (1e9 / rate));
            if (due > now) {
                LockSupport.parkNanos(due - now);
            } else if (room.tryAcquire(10, TimeUnit.MILLISECONDS)) {
                byte[] value = new byte[bytes];
                System.arraycopy(POOL, (int) (sent++ * 131 % (POOL.length - bytes)), value, 0, bytes);
                ByteBuffer.wrap(value).putLong(due);
                send(value, due);
            }
        }
        for (long ended = System.nanoTime(); acked.get() < sent; Thread.sleep(5)) {
            if (System.nanoTime() - ended > PATIENCE_NANOS) {
                String why = "%d records were not acknowledged %d s after the last was sent";
                throw new Exception(why.formatted(sent - acked.get(), PATIENCE_NANOS / 1_000_000_000), firstFailure);
            }
            retry(System.nanoTime());
        }
    }

    private void retry(long now) {
        for (Retry r; (r = retries.peek()) != null && r.at <= now; retries.remove()) send(r.value, r.due);
    }

    private void send(byte[] value, long due) {
        try {
            peer.write(value, failure -> told(value, due, failure));
        } catch (Exception failure) {
            told(value, due, failure);
        }
    }

    private void told(byte[] value, long due, Throwable failure) {
        long now = System.nanoTime();
        if (failure != null) {
            if (firstFailure == null) firstFailure = failure;
            retries.add(new Retry(value, due, now + RETRY_NANOS));
            return;
        }
        room.release();
        if (due >= measured) {
            acks.record(due, now);
            lastAck = now;
        }
        acked.incrementAndGet();
    }

    /** With the latencies that are to be shown: those of acknowledgements, or those that a reader saw. */
    String report(Latencies shown) {
        String why = firstFailure == null ? "null" : '"' + firstFailure.toString().replaceAll("[\\\\\"\\p{Cntrl}]", " ") + '"';
        return String.format("{\"records\":%d,\"warmupRecords\":%d,\"seconds\":%.6f,\"latencyUs\":%s,\"ackLatencyUs\":%s,"
                + "\"slotSeconds\":0.1,\"slots\":%s,\"firstFailure\":%s}", shown.total(), acked.get() - acks.total(),
                (lastAck - measured) / 1e9, shown.latencyJson(), acks.latencyJson(), shown.slotsJson(), why);
    }
}
