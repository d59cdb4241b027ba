import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.UUID;

/** The outbox and the inbox with plain JDBC. Call both in your own transaction. */
public final class Newsroom {
  private Newsroom() {}

  public static void enqueue(Connection tx, UUID messageId, UUID correlationId, byte[] envelope)
      throws SQLException {
    change(tx, "INSERT INTO sender_log (target, key, order_group, payload) VALUES ('bus', ?, ?, ?)",
        messageId.toString(), correlationId.toString(), envelope);
  }

  /** Records a message. False for a duplicate. */
  public static boolean record(Connection tx, String inbox, UUID messageId) throws SQLException {
    return change(tx, """
        INSERT INTO storybus_inbox (consumer, message_id, recorded_at) VALUES (?, ?, ?)
        ON CONFLICT (consumer, message_id) DO NOTHING""",
        inbox, messageId.toString(), System.currentTimeMillis());
  }

  /** Notes a snapshot as its story's newest. False if the inbox has a newer one: then roll back. */
  public static boolean advance(Connection tx, String inbox, String storyId, long epoch, long number)
      throws SQLException {
    String epochs = inbox + "#story_epoch";
    change(tx, """
        INSERT INTO storybus_inbox_stories (consumer, story_id, sequence_number) VALUES (?, ?, -1)
        ON CONFLICT (consumer, story_id)
        DO UPDATE SET sequence_number = storybus_inbox_stories.sequence_number""",
        inbox, storyId);
    boolean isNewEpoch = epoch > 0 && change(tx, """
        INSERT INTO storybus_inbox_stories (consumer, story_id, sequence_number) VALUES (?, ?, ?)
        ON CONFLICT (consumer, story_id) DO UPDATE SET sequence_number = excluded.sequence_number
        WHERE storybus_inbox_stories.sequence_number < excluded.sequence_number""",
        epochs, storyId, epoch);
    return change(tx, """
        UPDATE storybus_inbox_stories SET sequence_number = ?
        WHERE consumer = ? AND story_id = ? AND (? OR sequence_number <= ?) AND NOT EXISTS (
            SELECT 1 FROM storybus_inbox_stories
            WHERE consumer = ? AND story_id = ? AND sequence_number > ?)""",
        number, inbox, storyId, isNewEpoch, number, epochs, storyId, epoch);
  }

  private static boolean change(Connection tx, String sql, Object... values) throws SQLException {
    try (PreparedStatement statement = tx.prepareStatement(sql)) {
      for (int index = 0; index < values.length; index++) {
        statement.setObject(index + 1, values[index]);
      }
      return statement.executeUpdate() > 0;
    }
  }
}
