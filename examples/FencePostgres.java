import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.Set;
import pawl.Client;
import pawl.Lock;
import pawl.Pawl;

/**
 * A fenced transaction in PostgreSQL, with JDBC. See docs/develop/fencing.md.
 *
 * <p>Usage: java FencePostgres.java jdbc:postgresql://HOST/DATABASE?user=USER TEXT
 */
public final class FencePostgres {
  /** The SQLSTATEs of a serialization failure, a deadlock and a lock timeout. */
  private static final Set<String> TRANSIENT = Set.of("40001", "40P01", "55P03");

  private FencePostgres() {}

  private static void insert(String url, Lock lock, String text) throws SQLException {
    try (Connection database = DriverManager.getConnection(url);
        PreparedStatement fence = database.prepareStatement("SELECT fence('report', ?, ?)");
        PreparedStatement insert = database.prepareStatement("INSERT INTO reports VALUES (?)")) {
      fence.setLong(1, lock.token());
      fence.setLong(2, lock.holderToken());
      fence.execute(); // The claim is needed once per grant.
      database.setAutoCommit(false); // JDBC's default would end the protection after fence().
      fence.execute();
      insert.setString(1, text);
      insert.executeUpdate();
      database.commit();
    }
  }

  public static void main(String[] args) throws InterruptedException, SQLException {
    try (Client client = Pawl.connect();
        Lock lock = client.lock("report")) {
      while (true) {
        try {
          insert(args[0], lock, args[1]);
          return;
        } catch (SQLException e) {
          if (!TRANSIENT.contains(String.valueOf(e.getSQLState())) || !lock.isHeld()) {
            throw e;
          }
          Thread.sleep(100);
        }
      }
    }
  }
}
