package pawl;

import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * The threads of the library. Each running task has a thread of its own, so a task that blocks,
 * such as a callback of the user, never delays a renewal or the notice of a loss. Idle threads end.
 */
final class Background {
  private static final long IDLE_SECONDS = 10;
  private static final ExecutorService POOL =
      new ThreadPoolExecutor(
          0,
          Integer.MAX_VALUE,
          IDLE_SECONDS,
          TimeUnit.SECONDS,
          new SynchronousQueue<>(),
          task -> daemon("pawl-worker", task));
  private static final ScheduledThreadPoolExecutor TIMER =
      new ScheduledThreadPoolExecutor(1, task -> daemon("pawl-timer", task));

  static {
    TIMER.setRemoveOnCancelPolicy(true);
    TIMER.setKeepAliveTime(IDLE_SECONDS, TimeUnit.SECONDS);
    TIMER.allowCoreThreadTimeOut(true);
  }

  private Background() {}

  static Thread daemon(String name, Runnable task) {
    Thread thread = new Thread(task, name);
    thread.setDaemon(true);
    return thread;
  }

  static Future<?> run(Runnable task) {
    return POOL.submit(task);
  }

  /**
   * Runs a task later. {@code cancel(true)} on the result also interrupts a task that has begun.
   */
  static Future<?> after(long nanos, Runnable task) {
    var delayed =
        new FutureTask<Void>(task, null) {
          volatile Future<?> timer;

          @Override
          protected void done() {
            if (timer != null) {
              timer.cancel(false);
            }
          }
        };
    delayed.timer = TIMER.schedule(() -> POOL.execute(delayed), nanos, TimeUnit.NANOSECONDS);
    return delayed;
  }

  /** Something that waits, and can be repeated after an interrupt. */
  interface Wait<T> {
    T run() throws InterruptedException;
  }

  /** Repeats a wait until it is not interrupted, and then restores the interrupt status. */
  static <T> T uninterruptibly(Wait<T> wait) {
    boolean interrupted = Thread.interrupted();
    try {
      while (true) {
        try {
          return wait.run();
        } catch (InterruptedException e) {
          interrupted = true;
        }
      }
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }
}
