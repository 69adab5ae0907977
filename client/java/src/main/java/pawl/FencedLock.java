package pawl;

import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Condition;

/**
 * A pawl lock that implements {@link java.util.concurrent.locks.Lock}. See {@link Client#getLock}.
 *
 * <p>It is owned by a thread, and is reentrant. Threads wait in the same fair queue as other
 * processes. Within one client, all objects with the same name are the same lock, and a thread that
 * holds it keeps the token and the options from its first call. If that thread requests another
 * mode (exclusive, shared, or a number of permits), it gets an {@link IllegalStateException}.
 *
 * <p>Unlike a local lock, it can be lost. The owner's calls to lock and unlock it then throw {@link
 * LockLostException}, until the owner has called {@link #unlock()} as many times as it had locked
 * it.
 */
public final class FencedLock implements java.util.concurrent.locks.Lock {
  /** Each unlock and lock increments this, so an unlock happens-before the next lock. */
  private static final AtomicLong HANDOVERS = new AtomicLong();

  /** A lock grant, and its thread's hold count. */
  static final class Hold {
    private final Lock lock;
    private int count = 1;

    private Hold(Lock lock) {
      this.lock = lock;
    }
  }

  record Owner(Thread thread, Bytes name) {}

  private final Client client;
  private final Bytes name;
  private final LockOptions options;

  FencedLock(Client client, Bytes name, LockOptions options) {
    this.client = client;
    this.name = name;
    this.options = options;
  }

  /** Waits for the lock. After an interrupt, it keeps waiting at the same queue position. */
  @Override
  public void lock() {
    lockAndGetFence();
  }

  /** Does the same as {@link #lock()}, and returns the fencing token. */
  public long lockAndGetFence() {
    return Background.uninterruptibly(() -> enter(options, false)).token();
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    enter(options, true);
  }

  @Override
  public boolean tryLock() {
    return Background.uninterruptibly(() -> tryEnter(Duration.ZERO, false));
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    return tryEnter(Duration.ofNanos(Math.max(0, unit.toNanos(time))), true);
  }

  /**
   * Decrements the hold count, and releases the lock when the count reaches zero. This also works
   * after the client was closed.
   *
   * @throws IllegalMonitorStateException if this thread has not locked it
   * @throws LockLostException if the lock was lost meanwhile; the call still counts
   */
  @Override
  public void unlock() {
    Hold hold = ownHold();
    try {
      if (!hold.lock.isKept()) {
        checkHeld(hold);
      }
    } finally {
      hold.count--;
      if (hold.count == 0) {
        client.holdsByThread.remove(owner());
        HANDOVERS.incrementAndGet();
        hold.lock.release();
      }
    }
  }

  /** Throws {@link UnsupportedOperationException}. */
  @Override
  public Condition newCondition() {
    throw new UnsupportedOperationException("FencedLock does not support conditions");
  }

  /** Returns whether this thread has locked it, and the lock is not lost. */
  public boolean isLockedByCurrentThread() {
    Hold hold = client.holdsByThread.get(owner());
    return hold != null && hold.lock.isHeld();
  }

  /**
   * Returns the fencing token of this thread.
   *
   * @throws IllegalMonitorStateException if this thread has not locked it
   * @throws LockLostException if the lock is lost
   */
  public long getFence() {
    return checkHeld(ownHold()).token();
  }

  /**
   * Returns this thread's lock grant, which offers fenced writes and loss notification.
   *
   * @throws IllegalMonitorStateException if this thread has not locked it
   */
  public Lock held() {
    return ownHold().lock;
  }

  private boolean tryEnter(Duration timeout, boolean isInterruptible) throws InterruptedException {
    try {
      enter(options.withTimeout(timeout), isInterruptible);
      return true;
    } catch (NotAcquiredException _) {
      return false;
    }
  }

  private Lock enter(LockOptions chosen, boolean isInterruptible) throws InterruptedException {
    if (isInterruptible && Thread.interrupted()) {
      throw new InterruptedException();
    }
    Hold hold = client.holdsByThread.get(owner());
    if (hold != null) {
      LockOptions first = hold.lock.options;
      boolean isSameMode = first.shared() == chosen.shared() && first.permits() == chosen.permits();
      if (!isSameMode) {
        throw new IllegalStateException(
            "the current thread already holds lock \"" + name + "\" in a different mode");
      }
      checkHeld(hold);
      hold.count++;
      return hold.lock;
    }
    Lock lock = new Waiter(client, name, null, chosen, isInterruptible).acquire();
    HANDOVERS.incrementAndGet();
    client.holdsByThread.put(owner(), new Hold(lock));
    return lock;
  }

  private Owner owner() {
    return new Owner(Thread.currentThread(), name);
  }

  private Hold ownHold() {
    Hold hold = client.holdsByThread.get(owner());
    if (hold == null) {
      throw new IllegalMonitorStateException(
          "the current thread does not hold lock \"" + name + "\"");
    }
    return hold;
  }

  private static Lock checkHeld(Hold hold) {
    if (!hold.lock.isHeld()) {
      throw new LockLostException(hold.lock.describeEnd());
    }
    return hold.lock;
  }
}
