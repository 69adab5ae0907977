package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.management.ManagementFactory;
import java.lang.management.ThreadInfo;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import pawl.junit.PawlExtension;

/**
 * On Java 21, a virtual thread pins its carrier thread if it waits in or on a monitor. These tests
 * inspect a platform thread, so that they work with any JDK.
 */
@ExtendWith(PawlExtension.class)
class PinningTest {
  private static void assertWaitsWithoutMonitor(Callable<?> wait) throws InterruptedException {
    Thread thread = new Thread(new FutureTask<>(wait));
    thread.start();
    var threads = ManagementFactory.getThreadMXBean();
    ThreadInfo info;
    do {
      thread.join(10);
      assertTrue(thread.isAlive());
      @SuppressWarnings("deprecation") // threadId() needs Java 19.
      long[] id = {thread.getId()};
      info = threads.getThreadInfo(id, true, false)[0];
    } while (!info.getThreadState().name().endsWith("WAITING"));
    thread.interrupt();
    thread.join();
    assertEquals(0, info.getLockedMonitors().length, info.toString());
    assertNotEquals("java.lang.Object", info.getStackTrace()[0].getClassName(), info.toString());
  }

  @Test
  void waitForAViewUsesNoMonitor(Client client) throws InterruptedException {
    try (View view = client.view("config/")) {
      assertWaitsWithoutMonitor(() -> view.awaitChange(view.snapshot()));
    }
  }

  @Test
  void waitForALockUsesNoMonitor(Client client) throws InterruptedException {
    client.lock("job");
    assertWaitsWithoutMonitor(() -> client.lock("job"));
  }

  @Test
  void waitForChangesUsesNoMonitor(Client client) throws InterruptedException {
    assertWaitsWithoutMonitor(
        () -> {
          client.changes("config/", 1, event -> {});
          return null;
        });
  }
}
