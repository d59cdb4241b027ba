import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.sql.Connection;
import java.sql.DriverManager;
import java.util.UUID;

/** Runs the commands of test_page.py, a line each, with the manual's recipe. */
final class Trial {
  public static void main(String[] args) throws Exception {
    try (Connection tx = DriverManager.getConnection(args[0])) {
      tx.setAutoCommit(false);
      for (String line : new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().toList()) {
        String[] words = line.split("\t");
        boolean isDone = words[0].equals("save") ? save(tx, words) : handle(tx, words);
        if (isDone) tx.commit();
        else tx.rollback();
        System.out.println(isDone);
      }
    }
  }

  private static boolean save(Connection tx, String[] words) throws Exception {
    tx.createStatement().execute("UPDATE versions SET number = number + 1");
    var version = tx.createStatement().executeQuery("SELECT number FROM versions");
    version.next();
    StorySaves.save(tx, words[1], words[2].replace("VERSION", version.getString(1)));
    return true;
  }

  private static boolean handle(Connection tx, String[] words) throws Exception {
    if (!Storybus.record(tx, "desk", UUID.fromString(words[2]))
        || !Storybus.advance(tx, "desk", words[1], Long.parseLong(words[3]), Long.parseLong(words[4]))) return false;
    tx.createStatement().execute("INSERT INTO effects VALUES (1)");
    return words[0].equals("handle");
  }
}
