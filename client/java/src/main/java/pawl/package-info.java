/**
 * Fenced locks, leader election, key-value access and live configuration with pawl. Start at {@link
 * pawl.Pawl}.
 *
 * <p>Clients, locks and views are thread-safe, and all of the library's threads are daemon threads.
 * A call that is bounded by the client's timeout, such as a write, runs to completion even if its
 * thread is interrupted, and leaves the interrupt status set. Methods that wait throw {@link
 * InterruptedException}.
 */
package pawl;
