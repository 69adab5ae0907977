package pawl;

import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/** A request, together with the state of its attempts so far. It is used by a single thread. */
final class Call {
  /** Determines whether the request may be retried after an attempt that got no response. */
  enum Kind {
    /** A read, or a request that does no harm if it is applied twice. */
    IDEMPOTENT,
    /** A write with a sequence number. It is retried, since the server applies it only once. */
    SEQUENCED_WRITE,
    /** A write without a sequence number. It is not retried. */
    PLAIN_WRITE,
    /** A streaming call, whose response stays open after the first message. */
    STREAM
  }

  final String path;
  final String body;
  final Map<String, String> headers = new HashMap<>();
  Kind kind = Kind.IDEMPOTENT;

  /** The deadline for all attempts together. */
  Deadline deadline;

  /**
   * Until this time, the wait for a free connection does not count towards the deadline, as long as
   * other calls are being served.
   */
  Deadline queuesUntil = Deadline.now();

  /** The timeout for the next attempt. */
  Duration attemptLimit;

  /** The maximum attempt timeout. The timeout doubles whenever an attempt times out. */
  final Duration maxAttemptLimit;

  /** The maximum backoff between two attempts. */
  Duration maxBackoff;

  /** Whether the call has a dedicated connection, and so never waits for other calls. */
  boolean isUrgent;

  /** Whether this is a write, and one of its attempts may have been applied. */
  boolean isUncertain;

  /** The authentication token of the last attempt, or an empty string. */
  String token;

  /** When the last attempt was sent. */
  Deadline sentAt;

  /** The member that the last attempt used, or null if it found none. */
  Member member;

  /** The members that the call has tried in the current round. */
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

  /** Returns whether the request can be retried without the risk of applying it twice. */
  boolean isRetryable() {
    return kind != Kind.PLAIN_WRITE || !isUncertain;
  }

  /** Returns whether the method is specific to pawl, and does not exist in etcd. */
  boolean needsPawl() {
    return path.startsWith("pawl/");
  }

  /**
   * Returns how long the next attempt may be delayed. An attempt with almost no time left would
   * fail, leave a write as "maybe applied", and make all calls fail over from a healthy member.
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

  /** Closes an open stream. Any thread may call this. */
  void cancelStream() {
    isCancelled = true;
    stream.close();
  }

  boolean failedWithCode(int code) {
    return failure != null && failure.code() == code;
  }
}
