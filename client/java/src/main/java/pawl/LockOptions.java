package pawl;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Objects;

/**
 * The options for acquiring a lock. Start with {@link #defaults()}, and override what you need.
 *
 * @param ttl how long the lock outlives the last renewal that a member has confirmed; 10 s by
 *     default
 * @param timeout how long to wait for the lock; indefinitely by default
 * @param delay how long the lock stays unavailable after the TTL of a failed holder; none by
 *     default
 * @param shared whether other shared holders are allowed; such a lock cannot write
 * @param permits the number of holders of a semaphore; 0 for other locks
 * @param owner the text that {@code pawlctl locks} shows; "user@host, pid N" by default
 */
public record LockOptions(
    Duration ttl, Duration timeout, Duration delay, boolean shared, int permits, String owner) {
  private static final LockOptions DEFAULTS =
      new LockOptions(
          Duration.ofSeconds(10),
          ChronoUnit.FOREVER.getDuration(),
          Duration.ZERO,
          false,
          0,
          processName());

  /** Checks the options. */
  public LockOptions {
    Objects.requireNonNull(owner, "owner");
    checkTtl(ttl);
    if (timeout.isNegative() || delay.isNegative() || permits < 0) {
      throw new IllegalArgumentException("timeout, delay and permits must not be negative");
    }
    if (shared && permits > 0) {
      throw new IllegalArgumentException("shared and permits are mutually exclusive");
    }
  }

  /** Returns the options of an exclusive lock with a TTL of 10 s and no timeout. */
  public static LockOptions defaults() {
    return DEFAULTS;
  }

  /** Returns these options with another {@link #ttl()}. */
  public LockOptions withTtl(Duration ttl) {
    return new LockOptions(ttl, timeout, delay, shared, permits, owner);
  }

  /** Returns these options with another {@link #timeout()}. */
  public LockOptions withTimeout(Duration timeout) {
    return new LockOptions(ttl, timeout, delay, shared, permits, owner);
  }

  /** Returns these options with another {@link #delay()}. */
  public LockOptions withDelay(Duration delay) {
    return new LockOptions(ttl, timeout, delay, shared, permits, owner);
  }

  /** Returns these options for a shared lock. */
  public LockOptions withShared() {
    return new LockOptions(ttl, timeout, delay, true, permits, owner);
  }

  /** Returns these options for a semaphore. All its users must give the same number. */
  public LockOptions withPermits(int permits) {
    return new LockOptions(ttl, timeout, delay, shared, permits, owner);
  }

  /** Returns these options with another {@link #owner()}. */
  public LockOptions withOwner(String owner) {
    return new LockOptions(ttl, timeout, delay, shared, permits, owner);
  }

  static void checkTtl(Duration ttl) {
    if (ttl.compareTo(Duration.ofSeconds(1)) < 0) {
      throw new IllegalArgumentException("the TTL must be at least one second");
    }
  }

  private static String processName() {
    Path file = Path.of("/proc/sys/kernel/hostname"); // The JDK's method may wait for a DNS server.
    String host;
    try {
      host = Files.exists(file) ? Files.readString(file) : InetAddress.getLocalHost().getHostName();
    } catch (IOException _) {
      host = "unknown";
    }
    String user = System.getProperty("user.name");
    return user + "@" + host.strip() + ", pid " + ProcessHandle.current().pid();
  }
}
