package pawl;

import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableSet;
import java.util.Optional;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/** Leads and observes elections. The leader is the oldest key {@code NAME/<its lease in hex>}. */
final class Election {
  /** The client whose leader task runs in the current thread. */
  private static final ScopedValue<Client> LEADER = ScopedValue.newInstance();

  private Election() {}

  /** Returns whether the caller is a leader task of this client, and cannot wait for its end. */
  static boolean isTaskOf(Client client) {
    return LEADER.isBound() && LEADER.get() == client;
  }

  /**
   * Runs a task to completion, and returns whether the leadership ended before the task did. The
   * task runs in a separate thread, so that the interrupt that signals a loss is never mistaken for
   * an interrupt of the caller.
   */
  static <E extends Exception> boolean runWhileLeading(Client client, Lock lock, LeaderTask<E> task)
      throws E, InterruptedException {
    AtomicBoolean wasStopped = new AtomicBoolean();
    FutureTask<Void> run =
        new FutureTask<>(
            () -> {
              try {
                task.run(lock);
                return null;
              } finally {
                wasStopped.set(!lock.isHeld());
              }
            });
    Thread thread =
        Background.daemon("pawl-leader", () -> ScopedValue.where(LEADER, client).run(run));
    if (!Background.tryStart(thread)) {
      Background.warn("cannot start a thread for the leader task; resigning leadership", null);
      Thread.sleep(Transport.RETRY_DELAY.toMillis());
      return true;
    }
    lock.ended.thenRun(thread::interrupt);
    try {
      run.get();
    } catch (InterruptedException e) {
      lock.giveUp(); // The next leader starts only when the task has returned.
      Background.join(thread);
      throw e;
    } catch (ExecutionException e) {
      if (e.getCause() instanceof Error error) {
        throw error;
      }
      if (!wasStopped.get()) {
        @SuppressWarnings("unchecked") // The task can throw nothing else that is checked.
        E failure = (E) e.getCause();
        throw failure;
      }
      boolean followsFromLoss =
          e.getCause() instanceof InterruptedException || e.getCause() instanceof PawlException;
      if (!followsFromLoss) {
        Background.warn("the leader task failed after leadership ended", e.getCause());
      }
    }
    return wasStopped.get();
  }

  /** Reports each change of leader, including when there is no leader. */
  static final class Observer {
    final Bytes prefix;
    private final Consumer<Optional<Leader>> consumer;
    private final Map<Bytes, KeyValue> candidates = new HashMap<>();
    private final NavigableSet<KeyValue> oldestFirst =
        new TreeSet<>(
            Comparator.comparingLong(KeyValue::createRevision).thenComparing(KeyValue::key));
    private Optional<Leader> reported; // null before the first report

    Observer(CharSequence name, Consumer<Optional<Leader>> consumer) {
      this.prefix = Bytes.of(name).append('/');
      this.consumer = consumer;
    }

    void reset(Snapshot snapshot) {
      candidates.clear();
      oldestFirst.clear();
      snapshot.entries().values().forEach(this::addIfCandidate);
      report();
    }

    void apply(List<Update> events) {
      for (Update event : events) {
        KeyValue kv = event.kv();
        KeyValue old = candidates.remove(kv.key());
        if (old != null) {
          oldestFirst.remove(old);
        }
        if (!event.isDelete()) {
          addIfCandidate(kv);
        }
      }
      report();
    }

    private void addIfCandidate(KeyValue kv) {
      if (kv.lease() != 0 && kv.key().toString().equals(prefix + Long.toString(kv.lease(), 16))) {
        candidates.put(kv.key(), kv);
        oldestFirst.add(kv);
      }
    }

    private void report() {
      Optional<Leader> leader = oldestFirst.stream().findFirst().map(Leader::from);
      if (!leader.equals(reported)) {
        reported = leader;
        consumer.accept(leader);
      }
    }
  }
}
