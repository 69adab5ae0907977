package pawl;

import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/** A request, and what its attempts have shown so far. One thread uses it. */
final class Call {
  /** What may be done after an attempt that had no response. */
  enum Kind {
    /** A read, or a request that does no harm if it is applied twice. */
    IDEMPOTENT,
    /** A write with a sequence. It is retried, since the server applies it once. */
    SEQUENCED_WRITE,
    /** A write without a sequence. It is not retried. */
    PLAIN_WRITE,
    /** The response stays open after the first message. */
    STREAM
  }

  final String path;
  final String body;
  final Map<String, String> headers = new HashMap<>();
  Kind kind = Kind.IDEMPOTENT;

  /** The end of all attempts. */
  Deadline deadline;

  /** The time after which the next attempt is given up. */
  Duration attemptLimit;

  /** The limit doubles after each attempt that has reached it, up to this one. */
  final Duration maxAttemptLimit;

  /** The bound of the backoff between two attempts. */
  Duration maxBackoff;

  /** Whether the call has a connection of its own, and so never waits for other calls. */
  boolean isUrgent;

  /** Whether this is a write, and one of its attempts may have been applied. */
  boolean isUncertain;

  /** When the last attempt was sent. */
  Deadline sentAt;

  /** The member of the last attempt, or null if it has found none. */
  Member member;

  /** The members that the call has tried in the present round. */
  final Set<Member> tried = new HashSet<>();

  /** Whether the last attempt got no response in time. */
  boolean hasTimedOut;

  /** The failure of the last attempt, or null. */
  Failure failure;

  /** The open response of a {@link Kind#STREAM}. */
  volatile Connection stream;

  volatile boolean isCancelled;

  Call(String path, String body, Duration timeout) {
    this.path = path;
    this.body = body;
    deadline = Deadline.in(timeout);
    maxAttemptLimit = timeout.dividedBy(3);
    attemptLimit = maxAttemptLimit;
    maxBackoff = attemptLimit.dividedBy(2);
  }

  Call until(Deadline end) {
    deadline = end;
    return this;
  }

  boolean isWrite() {
    return kind == Kind.SEQUENCED_WRITE || kind == Kind.PLAIN_WRITE;
  }

  /** Returns whether another attempt cannot apply the request a second time. */
  boolean isRetryable() {
    return kind != Kind.PLAIN_WRITE || !isUncertain;
  }

  /** Returns whether the method is one of pawl's own, which etcd lacks. */
  boolean needsPawl() {
    return path.startsWith("pawl/");
  }

  /**
   * Returns for how long the next attempt may be put off. One with almost no time left would fail,
   * end a write as "maybe applied", and make all calls leave a healthy member.
   */
  long spareNanos() {
    return deadline.nanosLeft() - attemptLimit.toNanos() / 4;
  }

  Deadline attemptDeadline() {
    return Deadline.in(attemptLimit).min(deadline);
  }

  void lengthenAttempts() {
    Duration doubled = attemptLimit.multipliedBy(2);
    attemptLimit = doubled.compareTo(maxAttemptLimit) < 0 ? doubled : maxAttemptLimit;
  }

  /** Returns whether the last attempt went to a member that is unresponsive now. */
  boolean hasUnresponsiveMember() {
    return member != null && member.isUnresponsive();
  }

  /** Ends an open stream. Any thread may call it. */
  void cancelStream() {
    isCancelled = true;
    stream.close();
  }

  boolean failedWithCode(int code) {
    return failure != null && failure.code() == code;
  }
}
