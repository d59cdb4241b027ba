import com.fasterxml.jackson.annotation.JsonInclude;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.util.Map;
import java.util.UUID;
import org.springframework.http.HttpHeaders;
import org.springframework.http.MediaType;
import org.springframework.web.client.HttpClientErrorException;
import org.springframework.web.client.RestClient;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.json.JsonMapper;

/** Tries what docs/java-dotnet.md says: Trial write|read JDBC_URL, or Trial post URL TOKEN. */
public final class Trial {
  private static final String HEADLINE = "Hafen \u00f6ffnet \u2693 \"today\"";
  private static final String ON_THE_MINUTE = "2026-01-05T07:00:00Z";
  private static final ObjectMapper WITH_NULLS = new ObjectMapper();
  private static final ObjectMapper MAPPER = JsonMapper.builder()
      .changeDefaultPropertyInclusion(it -> it.withValueInclusion(JsonInclude.Include.NON_NULL))
      .build();

  record Story(String story_id, String slug, String headline, String story_type,
      int sequence_number, String updated_at, String newsroom_id) {}

  private static Map<String, Object> envelope(UUID id, String headline, Object time) {
    return Map.of("som_version", "1.0.0", "message_id", id, "correlation_id", id,
        "message_type", "story.context", "timestamp", ON_THE_MINUTE, "topic", "som.story.context",
        "originating_system", Map.of("system_id", "demo-ncs", "system_type", "ncs"),
        "payload", new Story(id.toString(), "S", headline, "PLANNED", 1, time.toString(), null));
  }

  private static void require(boolean holds, String what) {
    if (!holds) {
      throw new AssertionError(what);
    }
  }

  private static void enqueue(Connection tx, ObjectMapper mapper, Object time) throws Exception {
    UUID id = UUID.randomUUID();
    Newsroom.enqueue(tx, id, id, mapper.writeValueAsBytes(envelope(id, HEADLINE, time)));
  }

  private static void write(Connection tx, boolean isPostgres) throws Exception {
    enqueue(tx, MAPPER, Instant.parse(ON_THE_MINUTE));
    enqueue(tx, WITH_NULLS, ON_THE_MINUTE);
    enqueue(tx, MAPPER, LocalDateTime.parse("2026-01-05T07:00:01"));
    enqueue(tx, MAPPER, OffsetDateTime.parse(ON_THE_MINUTE));

    UUID id = UUID.randomUUID();
    require(Newsroom.record(tx, "desk", id) && !Newsroom.record(tx, "desk", id), "a duplicate");
    long epoch = 1_790_000_000_000L;
    // A number, its epoch, and 1 if the inbox takes that snapshot after those before.
    long[][] snapshots = {{200, 0, 1}, {199, 0, 0}, {3, epoch, 1}, {2, epoch, 0}, {201, 0, 0},
      {4, epoch, 1}, {1, epoch + 1, 1}, {5, epoch, 0}};
    for (long[] it : snapshots) {
      require(Newsroom.advance(tx, "desk", "s", it[1], it[0]) == (it[2] == 1), "number " + it[0]);
    }
    tx.commit();

    if (isPostgres) {
      for (String value : new String[] {"?", "CAST(? AS bytea)"}) {
        String sql = "INSERT INTO sender_log (target, key, payload) VALUES ('x', 'k', " + value + ")";
        try (PreparedStatement insert = tx.prepareStatement(sql)) {
          insert.setString(1, MAPPER.writeValueAsString(envelope(id, HEADLINE, ON_THE_MINUTE)));
          insert.executeUpdate();
          require(false, "text for " + value);
        } catch (SQLException error) {
          require(error.getMessage().contains("bytea"), error.getMessage());
          tx.rollback();
        }
      }
    }
  }

  private static void read(Connection db) throws Exception {
    ResultSet rows =
        db.createStatement().executeQuery("SELECT state, last_rule FROM sender_log ORDER BY id");
    require(rows.next() && rows.getString(1).equals("delivered"), "the valid message");
    for (String rule : new String[] {".type", ".format.date-time", ".format.date-time"}) {
      require(rows.next() && rows.getString(2).endsWith(rule), rule);
    }
  }

  /** The headline that the bus has after a post, or its status. */
  private static String post(String url, String token, String headline, String how)
      throws Exception {
    HttpHeaders headers = new HttpHeaders();
    headers.setBearerAuth(token);
    if (how.equals("json")) {
      headers.setContentType(MediaType.APPLICATION_JSON);
    }
    UUID id = UUID.randomUUID();
    String text = MAPPER.writeValueAsString(envelope(id, headline, ON_THE_MINUTE));
    Object body = how.equals("bytes") ? text.getBytes(StandardCharsets.UTF_8) : text;
    try {
      RestClient.create().post().uri(url).headers(it -> it.addAll(headers)).body(body)
          .retrieve().toBodilessEntity();
    } catch (HttpClientErrorException refused) {
      return refused.getStatusCode().toString();
    }
    byte[] snapshot = new ProcessBuilder("storybus", "stories", "snapshot", id.toString())
        .start().getInputStream().readAllBytes();
    return MAPPER.readTree(snapshot).at("/payload/headline").asString();
  }

  public static void main(String[] args) throws Exception {
    if (args[0].equals("post")) {
      require(post(args[1], args[2], HEADLINE, "text").startsWith("400"), "Latin-1");
      require(post(args[1], args[2], "\u2693", "text").equals("?"), "a lost character");
      require(post(args[1], args[2], HEADLINE, "bytes").equals(HEADLINE), "bytes");
      require(post(args[1], args[2], HEADLINE, "json").equals(HEADLINE), "a content type");
      return;
    }
    try (Connection db = DriverManager.getConnection(args[1])) {
      db.setAutoCommit(false);
      if (args[0].equals("write")) {
        write(db, args[1].contains("postgresql"));
      } else {
        read(db);
      }
    }
  }
}
