import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import pawl.Client;
import pawl.Lock;
import pawl.Pawl;

/**
 * A fenced transaction in PostgreSQL, with JDBC. See docs/fencing.md.
 *
 * <p>Usage: java FencePostgres.java jdbc:postgresql://HOST/DATABASE?user=USER TEXT
 */
public final class FencePostgres {
  private FencePostgres() {}

  public static void main(String[] args) throws InterruptedException, SQLException {
    try (Client client = Pawl.connect();
        Lock lock = client.lock("report");
        Connection database = DriverManager.getConnection(args[0]);
        PreparedStatement fence = database.prepareStatement("SELECT fence('report', ?, ?)");
        PreparedStatement insert = database.prepareStatement("INSERT INTO reports VALUES (?)")) {
      database.setAutoCommit(false); // JDBC's default would end the protection after fence().
      fence.setLong(1, lock.token());
      fence.setLong(2, lock.holderToken());
      fence.execute();
      insert.setString(1, args[1]);
      insert.executeUpdate();
      database.commit();
    }
  }
}
