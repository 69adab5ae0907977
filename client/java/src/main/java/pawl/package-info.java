/**
 * Fenced locks, elections, keys and live configuration with pawl. Start at {@link pawl.Pawl}.
 *
 * <p>Clients, locks and views are thread-safe, and all threads of the library are daemon threads. A
 * call that the timeout of the client bounds, such as a write, runs to its end if its thread is
 * interrupted, and leaves the interrupt status set. Waits throw {@link InterruptedException}.
 */
package pawl;
