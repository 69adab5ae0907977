package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;

class ClockTest {
  private static final long SECOND = 1_000_000_000;

  private long wallSeconds = 1_000_000;
  private long uptimeSeconds = 500;
  private int reads;

  private Clock newClock() {
    return new Clock(() -> 0, () -> wallSeconds * 1000, this::uptime);
  }

  private long uptime() {
    reads++;
    return uptimeSeconds * SECOND;
  }

  @Test
  void countsASuspendButNoStepOfTheWallClock() {
    Clock clock = newClock();
    for (long step : new long[] {0, 3600, -7200}) {
      wallSeconds += step;
      assertEquals(0, clock.nanos());
    }
    wallSeconds += 30;
    uptimeSeconds += 30;
    assertEquals(30 * SECOND, clock.nanos());
    int before = reads;
    assertEquals(30 * SECOND, clock.nanos());
    assertEquals(before, reads);
  }

  @Test
  void readsTheUptimeAgainAfterAFailure() {
    Clock clock = newClock();
    wallSeconds += 30;
    uptimeSeconds = 0;
    assertEquals(0, clock.nanos());
    uptimeSeconds = 530;
    assertEquals(30 * SECOND, clock.nanos());
  }

  @Test
  void doesNotJumpWithoutAnInitialUptime() {
    uptimeSeconds = 0;
    Clock clock = newClock();
    uptimeSeconds = 500;
    assertEquals(0, clock.nanos());
  }

  @Test
  @EnabledOnOs(OS.LINUX)
  void readsTheUptimeInAnInterruptedThread() {
    Thread.currentThread().interrupt();
    long uptime = Clock.uptime();
    assertTrue(Thread.interrupted() && uptime > SECOND);
  }
}
