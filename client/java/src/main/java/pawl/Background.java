package pawl;

import java.time.Duration;
import java.util.LinkedList;
import java.util.Queue;
import java.util.concurrent.Executor;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;

/**
 * The timer of a client, and its <i>lanes</i>: queues whose threads exist only while they have
 * work. All of them outlast a full heap, and a process that cannot start threads for a while.
 */
final class Background {
  /** The delay after a lack of memory or threads, and the time after which a task has blocked. */
  private static final Duration PATIENCE = Duration.ofMillis(100);

  final Executor listeners = serialLane("pawl-listener");
  final Executor losses = growingLane("pawl-loss");
  final Executor repairs = serialLane("pawl-repair");
  private final Consumer<Throwable> onFault;
  private final Timer timer;

  /** Starts the timer. {@code onFault} gets each error that the engine cannot outlast. */
  Background(Consumer<Throwable> onFault) {
    this.onFault = onFault;
    timer = new Timer(this::guarded);
  }

  /** Returns a lane that runs one task at a time, in their order. */
  Executor serialLane(String name) {
    return new Lane(name, true);
  }

  /** Returns a lane that adds a thread when a task blocks. */
  Executor growingLane(String name) {
    return new Lane(name, false);
  }

  static Thread daemon(String name, Runnable task) {
    Thread thread = new Thread(task, name);
    thread.setDaemon(true);
    return thread;
  }

  /**
   * Returns a task that throws nothing. It runs the step again after a lack of memory, which is
   * transient. So a step must allocate first, and note afterwards that its work is done. Any other
   * error is a fault. All background work of the engine runs in such a task.
   */
  Runnable guarded(Runnable step) {
    return () -> {
      for (boolean isRetry = false; ; isRetry = true) {
        try {
          // The first run has a delay of 0, which loads the class while there is memory for that.
          LockSupport.parkNanos(isRetry ? PATIENCE.toNanos() : 0);
          runOrReportFault(step);
          return;
        } catch (OutOfMemoryError e) {
          // Even a warning would need memory.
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

  /** Lets the timer's thread end after its last task. */
  void close() {
    timer.close();
  }

  static boolean tryStart(Thread thread) {
    try {
      thread.start();
      return true;
    } catch (OutOfMemoryError e) { // The process has reached its limit of threads.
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
    try {
      System.getLogger("pawl").log(System.Logger.Level.WARNING, text, cause);
    } catch (RuntimeException | Error e) {
      // The JDK's logger throws an Error if it has no descriptor to read the time zones.
    }
  }

  /** Runs tasks in turn. Unless it is serial, it adds a thread when a task blocks. */
  private final class Lane implements Executor {
    private final Queue<Runnable> tasks = new LinkedList<>(); // A failed add leaves it intact.
    private final String name;
    private final boolean isSerial;
    private int threads;
    private boolean isSupervised; // whether the timer will run supervise()

    Lane(String name, boolean isSerial) {
      this.name = name;
      this.isSerial = isSerial;
    }

    /** Adds a task, whose exceptions are logged. After an error, the task has not been added. */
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
      at(Deadline.in(PATIENCE), () -> supervise(next));
      isSupervised = true;
    }

    /** Adds a thread if the first task of the queue has not started since the last look. */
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

    /** Returns the next task, or null, after which the calling thread must end. */
    private synchronized Runnable takeOrEnd() {
      if (tasks.isEmpty()) {
        threads--;
      }
      return tasks.poll();
    }

    private void drain() {
      for (Runnable task = takeOrEnd(); task != null; task = takeOrEnd()) {
        try {
          task.run();
        } catch (Throwable e) {
          warn("a task of the thread " + name + " has failed", e);
        }
        Thread.interrupted(); // An interrupt must not reach the next task.
      }
    }
  }

  /** Something that waits, and can be retried after an interrupt. */
  interface Wait<T> {
    T run() throws InterruptedException;
  }

  /** Retries a wait until it is not interrupted, and then restores the interrupt status. */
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
