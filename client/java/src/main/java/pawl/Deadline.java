package pawl;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** A point in time by {@link System#nanoTime()}, which runs on while the process is stopped. */
record Deadline(long nanoTime) {
  /** About 146 years. A longer time would overflow. */
  private static final long MAX_NANOS = Long.MAX_VALUE / 2;

  static Deadline in(Duration time) {
    return now().plus(time);
  }

  static Deadline now() {
    return new Deadline(System.nanoTime());
  }

  Deadline plus(Duration time) {
    return new Deadline(nanoTime + Math.min(TimeUnit.NANOSECONDS.convert(time), MAX_NANOS));
  }

  Deadline min(Deadline other) {
    return nanoTime - other.nanoTime < 0 ? this : other;
  }

  long nanosLeft() {
    return nanoTime - System.nanoTime();
  }

  boolean hasPassed() {
    return nanosLeft() <= 0;
  }
}
