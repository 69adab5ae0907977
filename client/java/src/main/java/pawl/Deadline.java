package pawl;

import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;

/** A point in time on {@link Clock#SYSTEM}. */
record Deadline(long nanoTime) {
  /** About 146 years. A longer time would overflow. */
  private static final long MAX_NANOS = Long.MAX_VALUE / 2;

  static Deadline in(Duration time) {
    return now().plus(time);
  }

  static Deadline never() {
    return in(Duration.ofNanos(MAX_NANOS));
  }

  static Deadline now() {
    return new Deadline(Clock.SYSTEM.nanos());
  }

  Deadline plus(Duration time) {
    return new Deadline(nanoTime + Math.min(TimeUnit.NANOSECONDS.convert(time), MAX_NANOS));
  }

  boolean isBefore(Deadline other) {
    return nanoTime - other.nanoTime < 0;
  }

  Deadline min(Deadline other) {
    return isBefore(other) ? this : other;
  }

  Deadline max(Deadline other) {
    return isBefore(other) ? other : this;
  }

  /** Acquires a lock before this deadline, or throws an exception with the given message. */
  void lock(ReentrantLock lock, String message) {
    if (!Background.uninterruptibly(() -> lock.tryLock(nanosLeft(), TimeUnit.NANOSECONDS))) {
      throw new UnavailableException(message, null);
    }
  }

  long nanosLeft() {
    return nanoTime - Clock.SYSTEM.nanos();
  }

  /** Returns the age of a point in the past. */
  long nanosAgo() {
    return -nanosLeft();
  }

  boolean hasPassed() {
    return nanosLeft() <= 0;
  }

  /** Sleeps until this time. It returns null, so that it can be a {@link Background.Wait}. */
  Void sleep() throws InterruptedException {
    TimeUnit.NANOSECONDS.sleep(nanosLeft());
    return null;
  }
}
