package dev.tidemill;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;

/** The client's token. A file is read for every request, which costs little beside the request. */
final class Token {
  private static final int MAX_BYTES = 64 << 10;

  private final Path file;
  private String last;
  private boolean warned;

  Token(Settings settings) throws IOException {
    String text = settings.get(Settings.TOKEN);
    String path = settings.get(Settings.TOKEN_FILE);
    file = text == null && path != null ? Path.of(path) : null;
    if (file != null) {
      last = read();
    } else if (text != null) {
      last = validate(text, Settings.TOKEN);
    }
  }

  /** Returns the token, or null if there is none. An unreadable file keeps its last token. */
  synchronized String current() {
    try {
      last = file == null ? last : read();
      warned = false;
    } catch (IOException | IllegalArgumentException error) {
      if (!warned) {
        Log.warn("cannot read the token file, so the last token stays in use: " + error);
      }
      warned = true;
    }
    return last;
  }

  private String read() throws IOException {
    try (InputStream input = Files.newInputStream(file)) {
      return validate(new String(input.readNBytes(MAX_BYTES + 1), US_ASCII), file.toString());
    }
  }

  private static String validate(String text, String source) {
    String token = text.strip();
    if (token.isEmpty()
        || text.length() > MAX_BYTES
        || token.chars().anyMatch(c -> c <= ' ' || c > '~')) {
      throw new IllegalArgumentException(
          "invalid token in " + source + ": expected up to 64 KiB of ASCII without spaces");
    }
    return token;
  }
}
