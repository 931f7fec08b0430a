import java.nio.ByteBuffer;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** What a system has to offer to be measured by {@link Load}. One class per system. */
interface Peer extends AutoCloseable {
    /** Connects to {@code address}; may throw, the caller tries again. */
    void connect(String address, String topic, Settings settings) throws Exception;

    /** Makes the topic with three copies. */
    void create(int partitions) throws Exception;

    /** Deletes all topics. */
    default void clear() throws Exception {
        throw new UnsupportedOperationException("clear");
    }

    /** Gets ready to write. */
    void openWriter() throws Exception;

    /** Sends one record without waiting for its acknowledgement, which is told to {@code done} with null, or why not. */
    void write(byte[] value, Consumer<Throwable> done) throws Exception;

    /** Delivers every record, of the whole topic or only those to come, on any thread; returns once it is subscribed. */
    void read(boolean fromStart, Consumer<ByteBuffer> each) throws Exception;

    /** Runs a load that only this system has, and returns its result as JSON. */
    default String run(String mode, BooleanSupplier stopped) throws Exception {
        throw new IllegalArgumentException(mode + ": not a mode");
    }

    @Override
    void close();
}
