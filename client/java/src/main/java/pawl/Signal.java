package pawl;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executor;
import java.util.function.Consumer;

/** A boolean that is initially true, with listeners that are called when it changes. */
final class Signal {
  /**
   * The last state that each listener received. Some listeners may lag after an OutOfMemoryError.
   */
  private final List<Boolean> delivered = new ArrayList<>();

  private final List<Consumer<Boolean>> listeners = new ArrayList<>();
  private final Executor executor;
  private boolean state = true;

  Signal(Executor executor) {
    this.executor = executor;
  }

  synchronized void listen(Consumer<Boolean> listener) {
    delivered.add(true);
    listeners.add(listener);
    set(state);
  }

  synchronized void set(boolean now) {
    state = now;
    for (int i = 0; i < listeners.size(); i++) {
      Consumer<Boolean> listener = listeners.get(i);
      if (delivered.get(i) != now) {
        executor.execute(() -> listener.accept(now));
        delivered.set(i, now);
      }
    }
  }
}
