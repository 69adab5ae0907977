package pawl;

import java.time.Duration;
import java.util.LinkedList;
import java.util.Queue;
import java.util.concurrent.Executor;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;

/**
 * The timer and the executors that run a client's background work. An executor has threads only
 * while it has tasks. All of them keep working after the heap was full, or after the process was
 * temporarily unable to start threads.
 */
final class Background {
  /** The delay before a step is retried after an {@link OutOfMemoryError}. */
  private static final Duration OUT_OF_MEMORY_DELAY = Duration.ofMillis(100);

  /**
   * How long a task may stay first in an executor's queue before the executor tries to add a
   * thread. By then its threads are presumed blocked, or none could be started.
   */
  private static final Duration STALL_TIMEOUT = Duration.ofMillis(100);

  final Executor listeners = serialExecutor("pawl-listener");
  final Executor losses = growingExecutor("pawl-loss");
  final Executor repairs = serialExecutor("pawl-repair");
  private final Consumer<Throwable> onFault;
  private final Timer timer;

  /** Starts the timer. {@code onFault} receives each error that is fatal to the client. */
  Background(Consumer<Throwable> onFault) {
    this.onFault = onFault;
    timer = new Timer(this::guarded);
  }

  /** Returns an executor that runs one task at a time, in the order of submission. */
  Executor serialExecutor(String name) {
    return new OnDemandExecutor(name, true);
  }

  /** Returns an executor that adds a thread when a task blocks. */
  Executor growingExecutor(String name) {
    return new OnDemandExecutor(name, false);
  }

  static Thread daemon(String name, Runnable task) {
    Thread thread = new Thread(task, name);
    thread.setDaemon(true);
    return thread;
  }

  /**
   * Wraps a step in a task that never throws. An {@link OutOfMemoryError} is treated as transient,
   * and the step is retried. A step must therefore allocate its memory first, and only then record
   * that its work is done. Any other error is fatal, and goes to {@code onFault}. All background
   * work of the client runs in such a task.
   */
  Runnable guarded(Runnable step) {
    return () -> {
      for (boolean isRetry = false; ; isRetry = true) {
        try {
          // The first run parks for 0 ns, so that LockSupport is loaded while memory is available.
          LockSupport.parkNanos(isRetry ? OUT_OF_MEMORY_DELAY.toNanos() : 0);
          runOrReportFault(step);
          return;
        } catch (OutOfMemoryError _) {
          // Retry without a warning, because logging needs memory too.
        }
      }
    };
  }

  private void runOrReportFault(Runnable step) {
    try {
      step.run();
    } catch (OutOfMemoryError e) {
      throw e;
    } catch (RuntimeException | Error e) {
      onFault.accept(e);
    }
  }

  /** Runs a guarded task in the timer's thread. The task must not block. */
  Timer.Alarm at(Deadline when, Runnable task) {
    return timer.at(when, guarded(task));
  }

  /** Lets the timer's thread exit after its last task. */
  void close() {
    timer.close();
  }

  static boolean tryStart(Thread thread) {
    try {
      thread.start();
      return true;
    } catch (OutOfMemoryError _) { // The process has reached its thread limit.
      return false;
    }
  }

  static void join(Thread thread) {
    uninterruptibly(
        () -> {
          thread.join();
          return null;
        });
  }

  static void warn(String text, Throwable cause) {
    log(System.Logger.Level.WARNING, text, cause);
  }

  static void error(String text, Throwable cause) {
    log(System.Logger.Level.ERROR, text, cause);
  }

  private static void log(System.Logger.Level level, String text, Throwable cause) {
    try {
      System.getLogger("pawl").log(level, text, cause);
    } catch (RuntimeException | Error _) {
      // The JDK's logger throws an Error if it has no file descriptor to read time zone data.
    }
  }

  /**
   * An executor that starts threads on demand. A serial one has at most one thread; any other adds
   * a thread when a task blocks.
   */
  private final class OnDemandExecutor implements Executor {
    private final Queue<Runnable> tasks = new LinkedList<>(); // stays intact if add() fails
    private final String name;
    private final boolean isSerial;
    private int threads;
    private boolean isSupervised; // whether the timer will run supervise()

    OnDemandExecutor(String name, boolean isSerial) {
      this.name = name;
      this.isSerial = isSerial;
    }

    /**
     * Queues a task, whose exceptions will be logged. If this method throws, the task is not
     * queued.
     */
    @Override
    public synchronized void execute(Runnable task) {
      boolean hasNewThread = threads == 0 && tryAddThread();
      if (!hasNewThread && !isSupervised) {
        superviseLater(tasks.isEmpty() ? task : tasks.peek());
      }
      tasks.add(task);
    }

    private boolean tryAddThread() {
      boolean isStarted = tryStart(daemon(name, guarded(this::drain)));
      if (isStarted) {
        threads++;
      }
      return isStarted;
    }

    private void superviseLater(Runnable next) {
      at(Deadline.in(STALL_TIMEOUT), () -> supervise(next));
      isSupervised = true;
    }

    /** Adds a thread if the task that was first in the queue at the last check is still waiting. */
    private synchronized void supervise(Runnable wasNext) {
      Runnable next = tasks.peek();
      isSupervised = false;
      boolean mayAddThread = threads == 0 || !isSerial;
      if (next != null && mayAddThread) {
        if (next == wasNext) {
          tryAddThread();
        }
        superviseLater(next);
      }
    }

    /** Returns the next task, or null if there is none. The calling thread must then exit. */
    private synchronized Runnable takeOrRetire() {
      if (tasks.isEmpty()) {
        threads--;
      }
      return tasks.poll();
    }

    private void drain() {
      for (Runnable task = takeOrRetire(); task != null; task = takeOrRetire()) {
        try {
          task.run();
        } catch (Throwable e) {
          warn("uncaught exception in thread " + name, e);
        }
        Thread.interrupted(); // Clear the interrupt status, so that it cannot affect the next task.
      }
    }
  }

  /** A blocking operation that can be retried after an interrupt. */
  interface Wait<T> {
    T run() throws InterruptedException;
  }

  /**
   * Retries an operation until it completes without an interrupt, and then restores the interrupt
   * status.
   */
  static <T> T uninterruptibly(Wait<T> wait) {
    boolean interrupted = Thread.interrupted();
    try {
      while (true) {
        try {
          return wait.run();
        } catch (InterruptedException _) {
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
