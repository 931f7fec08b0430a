import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.Random;
import java.util.UUID;

/** JSON events of a shop. Their names repeat and their IDs do not, so they compress about as well as real ones. */
final class Events {
    private static final String[] TYPES = {"order.created", "order.paid", "order.shipped", "cart.updated", "order.cancelled"};
    private static final String[] COUNTRIES = {"BR", "DE", "FR", "IN", "JP", "US"};
    private static final String[] CHANNELS = {"android", "ios", "web"};
    private static final String END = "],\"coupon\":\"", CLOSE = "\"}";

    private Events() {}

    /** Every call returns the same events, each of exactly {@code bytes}. */
    static byte[][] generate(int count, int bytes) {
        Random random = new Random(7);
        byte[][] events = new byte[count][];
        for (int i = 0; i < count; i++) events[i] = event(random, i, bytes).getBytes(StandardCharsets.UTF_8);
        return events;
    }

    private static String event(Random random, int index, int bytes) {
        StringBuilder json = new StringBuilder(bytes)
                .append("{\"id\":\"").append(new UUID(random.nextLong(), random.nextLong()))
                .append("\",\"type\":\"").append(oneOf(random, TYPES))
                .append("\",\"time\":\"").append(Instant.ofEpochMilli(1_800_000_000_000L + 3L * index))
                .append("\",\"session\":\"").append(new UUID(random.nextLong(), random.nextLong()))
                .append("\",\"customer\":{\"id\":").append(random.nextInt(10_000_000))
                .append(",\"country\":\"").append(oneOf(random, COUNTRIES))
                .append("\",\"channel\":\"").append(oneOf(random, CHANNELS))
                .append("\"},\"currency\":\"EUR\",\"items\":[").append(item(random));
        int room = bytes - END.length() - CLOSE.length();
        if (json.length() > room) throw new IllegalArgumentException("bytes=" + bytes + ": an event needs at least 400");
        for (String item; json.length() + (item = "," + item(random)).length() <= room; ) json.append(item);
        json.append(END);
        while (json.length() < bytes - CLOSE.length()) json.append((char) ('A' + random.nextInt(26)));
        return json.append(CLOSE).toString();
    }

    private static String item(Random random) {
        return "{\"sku\":\"SKU-" + (100_000 + random.nextInt(900_000)) + "\",\"quantity\":" + (1 + random.nextInt(5))
                + ",\"priceCents\":" + random.nextInt(20_000) + ",\"inStock\":" + (random.nextInt(10) > 0) + "}";
    }

    private static String oneOf(Random random, String[] choices) {
        return choices[random.nextInt(choices.length)];
    }
}
