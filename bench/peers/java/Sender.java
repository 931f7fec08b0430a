import java.nio.ByteBuffer;
import java.util.Queue;
import java.util.Random;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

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

    /** See {@link Peer#write}. */
    interface Writer {
        void write(byte[] value, Consumer<Throwable> done) throws Exception;
    }

    private record Retry(byte[] value, long due, long at) {}

    final Latencies acks = new Latencies();
    /** What is due from here on is measured. */
    final long measured;
    private final long begin;
    private final byte[][] values;
    private final Writer peer;
    private final Settings settings;
    /** Null where the client has a bound of its own. */
    private final Semaphore room;
    /** 0 = as fast as it goes: then only counts are kept and values are used again, so that the cores go to the system. */
    private final long rate;
    private final Queue<Retry> retries = new ConcurrentLinkedQueue<>();
    private final AtomicLong acked = new AtomicLong(), warmup = new AtomicLong();
    private long lastAck;
    /**
     * Without a rate: the acknowledgements that arrived in the measured time, and that time. Counting what was sent in it would charge a
     * system for draining the client's buffer, and a slow system most.
     */
    private long windowRecords, windowNanos;
    private volatile Throwable firstFailure;

    Sender(Writer peer, Settings settings) {
        this.peer = peer;
        this.settings = settings;
        int bound = settings.size("inFlightRecords", 0);
        room = bound == 0 ? null : new Semaphore(bound);
        rate = settings.number("rate", 0);
        values = values(settings);
        begin = System.nanoTime();
        measured = lastAck = begin + settings.number("warmupMs", 0) * 1_000_000;
        acks.begin(measured);
    }

    /** Random bytes, or events with {@code values=json}. At a rate, the time at which a record was due replaces its first 8 bytes. */
    private static byte[][] values(Settings settings) {
        int bytes = settings.size("bytes", 100), count = POOL.length / bytes;
        if (settings.text("values", "random").equals("json")) return Events.generate(count, bytes);
        byte[][] values = new byte[count][bytes];
        for (int i = 0; i < count; i++) System.arraycopy(POOL, i * bytes, values[i], 0, bytes);
        return values;
    }

    /** Returns when all is acknowledged; throws when something never is. */
    void run(BooleanSupplier stopped) throws Exception {
        long end = measured + settings.number("ms", 10_000) * 1_000_000, sent = 0, limit = settings.number("limit", Long.MAX_VALUE);
        long ackedBefore = -1, windowBegin = 0;
        for (long now; (now = System.nanoTime()) < end && sent < limit && !stopped.getAsBoolean(); ) {
            if (ackedBefore < 0 && now >= measured) {
                ackedBefore = acked.get();
                windowBegin = now;
            }
            retry(now);
            long due = rate == 0 ? now : begin + (long) (sent * (1e9 / rate));
            if (due > now) {
                LockSupport.parkNanos(due - now);
            } else if (room == null || room.tryAcquire(10, TimeUnit.MILLISECONDS)) {
                byte[] value = values[(int) (sent++ % values.length)];
                if (rate > 0) value = ByteBuffer.wrap(value.clone()).putLong(due).array();
                send(value, due);
            }
        }
        if (ackedBefore >= 0) {
            windowRecords = acked.get() - ackedBefore;
            windowNanos = System.nanoTime() - windowBegin;
        }
        for (long ended = System.nanoTime(); acked.get() < sent; Thread.sleep(1)) {
            if (System.nanoTime() - ended > PATIENCE_NANOS) {
                String why = "%d records were not acknowledged %d s after the last was sent";
                throw new Exception(why.formatted(sent - acked.get(), PATIENCE_NANOS / 1_000_000_000), firstFailure);
            }
            retry(System.nanoTime());
        }
        lastAck = System.nanoTime();
    }

    /** Throws unless every record was acknowledged at its first attempt. */
    void requireNoFailure() throws Exception {
        if (firstFailure != null) throw new Exception("a send failed", firstFailure);
    }

    /** Throws unless {@code limit} records were acknowledged, each at its first attempt. */
    void requireAll() throws Exception {
        requireNoFailure();
        long limit = settings.number("limit", 0);
        if (acked.get() != limit) throw new Exception("only %d of %d records were sent in time".formatted(acked.get(), limit));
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
        if (failure != null) {
            if (firstFailure == null) firstFailure = failure;
            retries.add(new Retry(value, due, System.nanoTime() + RETRY_NANOS));
            return;
        }
        if (room != null) room.release();
        if (due < measured) warmup.incrementAndGet();
        else if (rate > 0) acks.record(due, System.nanoTime());
        acked.incrementAndGet();
    }

    /** With the latencies that are to be shown: those of acknowledgements, or those that a reader saw. */
    String report(Latencies shown) {
        String why = firstFailure == null ? "null" : '"' + firstFailure.toString().replaceAll("[\\\\\"\\p{Cntrl}]", " ") + '"';
        long records = rate == 0 ? windowRecords : shown.total(), others = rate == 0 ? acked.get() - windowRecords : warmup.get();
        long nanos = rate == 0 ? windowNanos : lastAck - measured;
        return String.format("{\"records\":%d,\"warmupRecords\":%d,\"seconds\":%.6f,\"latencyUs\":%s,\"ackLatencyUs\":%s,"
                + "\"slotSeconds\":0.1,\"slots\":%s,\"firstFailure\":%s}", records, others,
                nanos / 1e9, shown.latencyJson(), acks.latencyJson(), shown.slotsJson(), why);
    }
}
