package pawl;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;

/**
 * An ephemeral key, which is deleted when its process exits and re-created if it is lost. See
 * {@link Client#register}.
 */
public final class Registration implements AutoCloseable {
  private final Object monitor = new Object();
  private final ReentrantLock writeLock = new ReentrantLock();
  private final Client client;
  private final Background background;
  private final Bytes key;
  private final Signal signal;
  private final Watch watch;
  private volatile Bytes value;
  private volatile Lease lease;
  private volatile KeyValue stored; // the key at knownRevision, or null if it does not exist
  private long knownRevision;
  // True while the key is being re-created, and during the delay afterwards.
  private boolean isRepairing;
  private volatile boolean isClosed;

  Registration(Client client, Bytes key, Bytes value, Duration ttl) {
    this.client = client;
    this.key = key;
    this.value = value;
    background = client.transport.background;
    signal = new Signal(background.listeners);
    watch = new KeyWatch();
    lease = client.leases.grant(ttl);
    try {
      watch.position = putIf().revision();
    } catch (PawlException e) {
      lease.revoke();
      throw e;
    }
    lease.onChange = this::review;
    client.watches.add(watch);
  }

  /** Returns whether the key exists and belongs to this registration. It sends no request. */
  public boolean isRegistered() {
    boolean isOpen = !client.transport.isClosed && !watch.isClosed;
    return isOpen && isOwn(stored) && lease.isValidNow();
  }

  /** Adds a listener, which receives false when the key is lost, and true when it is re-created. */
  public void onChange(Consumer<Boolean> listener) {
    signal.listen(listener);
  }

  /**
   * Changes the value. A lost key is re-created with this value, even if the call fails.
   *
   * @throws NotAppliedException also if the key is lost, or another client has overwritten it
   */
  public void update(CharSequence newValue) {
    value = Bytes.of(newValue);
    lockWrites();
    try {
      // The revision keeps a delayed update from overwriting a later one.
      for (KeyValue old = stored; isOwn(old); old = stored) {
        if (putIf(Compare.modRevision(key, Compare.Is.EQUAL, old.modRevision())).succeeded()) {
          return;
        }
      }
    } finally {
      writeLock.unlock();
    }
    throw new NotAppliedException(
        "key \"" + key + "\" is not currently registered by this client", null);
  }

  /**
   * Deletes the key, unless another client has overwritten it. If no member responds, the key
   * expires.
   */
  @Override
  public void close() {
    isClosed = true;
    client.watches.close(watch);
    lease.revoke();
  }

  private boolean isOwn(KeyValue state) {
    return state != null && state.lease() == lease.id;
  }

  private void lockWrites() {
    Deadline.in(client.transport.timeout)
        .lock(writeLock, "timed out waiting for an earlier write to finish");
  }

  /** Puts the latest value if the conditions hold. Either way, it records the key's state. */
  private TxnResult putIf(Compare... conditions) {
    lockWrites();
    try {
      Op put = new Op("request_put", Json.key(key).with("value", value).with("lease", lease.id));
      Op get = Op.get(key);
      TxnResult result = client.txn(List.of(conditions), List.of(put, get), List.of(get));
      int indexOfGet = result.succeeded() ? 1 : 0;
      List<KeyValue> found = result.results().get(indexOfGet).found();
      learn(result.revision(), found.isEmpty() ? null : found.get(0));
      return result;
    } finally {
      writeLock.unlock();
    }
  }

  /** Records a state of the key. Responses and watch events can arrive in any order. */
  private void learn(long revision, KeyValue state) {
    synchronized (monitor) {
      if (revision >= knownRevision) {
        knownRevision = revision;
        stored = state;
        review();
      }
    }
  }

  /** Passes the current state to the listeners, and starts re-creating the key if it is lost. */
  private void review() {
    synchronized (monitor) {
      boolean isRegistered = isRegistered();
      if (!isClosed && !client.transport.isClosed) {
        signal.set(isRegistered);
        boolean isLost = stored == null || lease.isGone();
        if (isLost && !isRepairing && !watch.isClosed) {
          background.repairs.execute(background.guarded(this::recreate));
          isRepairing = true;
        }
      }
    }
  }

  private void recreate() {
    try {
      if (lease.isGone()) {
        lease = client.leases.grant(lease.ttl);
        lease.onChange = this::review;
      }
      if (watch.isClosed) {
        lease.revoke();
      } else {
        putIf(Compare.missing(key));
      }
    } catch (RuntimeException e) {
      if (e instanceof PawlException error && error.is("LEASE_NOT_FOUND")) {
        lease.markGone();
      } else {
        client.transport.warn("key \"" + key + "\" has not been re-registered yet", e);
      }
    }
    background.at(Deadline.in(Transport.RETRY_DELAY), this::endRepair);
  }

  private void endRepair() {
    synchronized (monitor) {
      isRepairing = false;
      review();
    }
  }

  private final class KeyWatch extends Watch {
    KeyWatch() {
      super(Json.key(key), false);
    }

    @Override
    void reset(Snapshot snapshot) {
      learn(snapshot.revision(), snapshot.get(key).orElse(null));
    }

    @Override
    void apply(long revision, List<Update> events) {
      Update last = events.getLast();
      learn(revision, last.isDelete() ? null : last.kv());
    }

    @Override
    void fail(PawlException error) {
      if (client.transport.isClosed) {
        return; // The client revokes the lease.
      } else if (!client.transport.ended.isDone()) {
        String text = "registration of key \"" + key + "\" failed permanently; the key will expire";
        Background.warn(text + ": " + error.getMessage(), null);
      }
      lease.stop();
      review();
    }
  }
}
