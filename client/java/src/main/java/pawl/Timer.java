package pawl;

import java.util.TreeSet;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;

/**
 * Runs tasks at given times, in one thread. The JDK's scheduler is unsuitable, because it allocates
 * memory while waiting, so its thread dies when the heap is full.
 */
final class Timer {
  /** A scheduled task. */
  final class Alarm implements Comparable<Alarm> {
    private final long number = ++alarmCount; // This breaks ties between alarms with the same time.
    private final Deadline when;
    private final Runnable task;

    private Alarm(Deadline when, Runnable task) {
      this.when = when;
      this.task = task;
    }

    /** Cancels the task. Returns true if it had not started, in which case it never will. */
    boolean cancel() {
      return remove(this);
    }

    @Override
    public int compareTo(Alarm other) {
      long nanos = when.nanoTime() - other.when.nanoTime();
      return nanos != 0 ? Long.signum(nanos) : Long.compare(number, other.number);
    }
  }

  private final TreeSet<Alarm> alarms = new TreeSet<>();
  private final Runnable loop;
  private long alarmCount;
  private Alarm awaited; // The thread sleeps until this alarm is due, even if it is cancelled.
  private boolean isRunning = true;
  private boolean isClosed;

  /**
   * Starts the thread. {@code guard} wraps its loop, so that a task's exception cannot terminate
   * it.
   */
  Timer(UnaryOperator<Runnable> guard) {
    loop = guard.apply(this::run);
    Background.daemon("pawl-timer", loop).start();
  }

  synchronized Alarm at(Deadline when, Runnable task) {
    Alarm alarm = new Alarm(when, task);
    alarms.add(alarm);
    if (!isRunning) {
      isRunning = Background.tryStart(Background.daemon("pawl-timer", loop));
    } else if (awaited == null || when.isBefore(awaited.when)) {
      notifyAll();
    }
    return alarm;
  }

  /** Lets the thread exit after its last task. A later task restarts it. */
  synchronized void close() {
    isClosed = true;
    notifyAll();
  }

  private synchronized boolean remove(Alarm alarm) {
    if (isClosed) {
      notifyAll();
    }
    return alarms.remove(alarm);
  }

  private void run() {
    for (Runnable task = takeOrEnd(); task != null; task = takeOrEnd()) {
      task.run();
    }
  }

  /**
   * Waits until a task is due, and returns it. If the result is null, the calling thread must exit.
   */
  private synchronized Runnable takeOrEnd() {
    while (!isClosed || !alarms.isEmpty()) {
      awaited = alarms.isEmpty() ? null : alarms.first();
      if (awaited != null && awaited.when.hasPassed()) {
        alarms.remove(awaited);
        return awaited.task;
      }
      try {
        long nanos = awaited == null ? Long.MAX_VALUE : awaited.when.nanosLeft();
        TimeUnit.NANOSECONDS.timedWait(this, nanos);
      } catch (InterruptedException _) {
        // Only close() stops the thread.
      }
    }
    isRunning = false;
    return null;
  }
}
