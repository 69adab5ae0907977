package pawl;

/**
 * The work of a leader. See {@link Client#lead}.
 *
 * @param <E> the checked exception that the work may throw
 */
@FunctionalInterface
public interface LeaderTask<E extends Exception> {
  /** Works while {@code lock} is held. The thread is interrupted when the work must stop. */
  void run(Lock lock) throws E, InterruptedException;
}
