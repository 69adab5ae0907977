package pawl;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** Collects what the library logs, until it is closed. */
final class Log implements AutoCloseable {
  private final Logger logger = Logger.getLogger("pawl");
  private final List<LogRecord> records = new CopyOnWriteArrayList<>();

  Log() {
    logger.setFilter(entry -> !records.add(entry));
  }

  List<String> errors() {
    return messages(Level.SEVERE);
  }

  List<String> warnings() {
    return messages(Level.WARNING);
  }

  private List<String> messages(Level level) {
    return records.stream().filter(r -> r.getLevel() == level).map(LogRecord::getMessage).toList();
  }

  @Override
  public void close() {
    logger.setFilter(null);
  }
}
