package pawl;

import java.io.FileInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.function.LongSupplier;

/**
 * A monotonic clock that keeps running while a Linux machine is suspended, as leases do.
 *
 * <p>{@link System#nanoTime()} stops during a suspend, so the wall clock jumps relative to it. A
 * step of the wall clock looks the same. A jump therefore only prompts a read of the uptime, which
 * counts a suspend, but not a step. Thread-safe.
 */
final class Clock {
  static final Clock SYSTEM = new Clock(System::nanoTime, System::currentTimeMillis, Clock::uptime);

  private static final long MIN_JUMP_MILLIS = 50;

  private final LongSupplier monotonicNanos;
  private final LongSupplier wallMillis;
  private final LongSupplier uptimeNanos; // 0 if it cannot be read
  private final long startNanos;
  private final long startUptimeNanos;
  private volatile long skewMillis; // the wall clock less the monotonic one, at the last jump
  private volatile long suspendedNanos;

  Clock(LongSupplier monotonicNanos, LongSupplier wallMillis, LongSupplier uptimeNanos) {
    this.monotonicNanos = monotonicNanos;
    this.wallMillis = wallMillis;
    this.uptimeNanos = uptimeNanos;
    startUptimeNanos = uptimeNanos.getAsLong();
    startNanos = monotonicNanos.getAsLong();
  }

  long nanos() {
    long now = monotonicNanos.getAsLong();
    long skew = wallMillis.getAsLong() - now / 1_000_000;
    if (startUptimeNanos != 0 && Math.abs(skew - skewMillis) > MIN_JUMP_MILLIS) {
      measureSuspend(skew);
    }
    return now + suspendedNanos;
  }

  private synchronized void measureSuspend(long skew) {
    long uptime = uptimeNanos.getAsLong();
    if (uptime != 0) {
      long awake = monotonicNanos.getAsLong() - startNanos;
      suspendedNanos = Math.max(suspendedNanos, uptime - startUptimeNanos - awake);
      skewMillis = skew;
    }
  }

  static long uptime() {
    try (FileInputStream file = new FileInputStream("/proc/uptime")) {
      String seconds = new String(file.readAllBytes(), StandardCharsets.US_ASCII).split(" ")[0];
      return (long) (Double.parseDouble(seconds) * 1e9);
    } catch (IOException | NumberFormatException | OutOfMemoryError _) {
      return 0;
    }
  }
}
