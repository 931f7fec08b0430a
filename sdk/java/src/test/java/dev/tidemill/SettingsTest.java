package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class SettingsTest {
  @TempDir Path folder;

  private Settings server(String server) {
    return new Settings(Map.of(Settings.SERVER, server), folder);
  }

  @Test
  void serversAreParsed() {
    assertEquals(List.of("127.0.0.1:7450"), server("").servers());
    assertEquals(List.of("a:1", "[::1]:2"), server("http://a:1/, [::1]:2").servers());
    for (String invalid : List.of("a", "a:0", "a:70000", "a:1,", "ftp://a:1")) {
      assertThrows(IllegalArgumentException.class, server(invalid)::servers, invalid);
    }
  }

  @Test
  void aTokenIsNeverSentInPlainText() {
    assertFalse(server("http://a:1").tls());
    assertTrue(server("http://a:1").token("secret").tls());
    assertTrue(server("a:1").tokenFile(folder.resolve("token")).tls());
    assertTrue(server("https://a:1").tls());
  }

  @Test
  void aPodsFilesApplyOnlyToHttpsAndYieldToSettings() throws IOException {
    Path ca = Files.writeString(folder.resolve("ca.crt"), "");
    Files.writeString(folder.resolve("token"), "projected\n");
    assertEquals(ca.toString(), server("https://a:1").get(Settings.CA_FILE));
    assertEquals("projected", new Token(server("https://a:1")).current());
    assertEquals("given", new Token(server("https://a:1").token("given")).current());
    assertNull(new Token(server("a:1")).current());
  }

  @Test
  void aTokenFileIsReadAgainAndSurvivesItsReplacement() throws IOException {
    Path file = Files.writeString(folder.resolve("rotating"), "first");
    var token = new Token(server("a:1").tokenFile(file));
    Files.delete(file);
    assertEquals("first", token.current());
    Files.writeString(file, "other");
    assertEquals("other", token.current());
  }
}
