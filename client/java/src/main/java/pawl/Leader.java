package pawl;

/**
 * The leader of an election.
 *
 * @param value the value with which it has campaigned; {@link #text()} returns it as a string
 * @param token its fencing token, which is higher for each new leader
 */
public record Leader(Bytes value, long token) {
  static Leader from(KeyValue candidate) {
    return new Leader(candidate.value(), candidate.createRevision());
  }

  /** Returns the value as text. */
  public String text() {
    return value.toString();
  }
}
