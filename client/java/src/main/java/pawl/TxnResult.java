package pawl;

import java.util.List;

/**
 * The result of a transaction.
 *
 * @param succeeded whether all comparisons held
 * @param revision the revision of the store after the transaction
 * @param results one result for each operation that was executed, in their order
 */
public record TxnResult(boolean succeeded, long revision, List<OpResult> results) {
  /**
   * The result of one operation.
   *
   * @param found what a get has read; empty for other operations
   * @param deleted how many keys a delete has removed; 0 for other operations
   */
  public record OpResult(List<KeyValue> found, long deleted) {
    static OpResult from(Json response) {
      return new OpResult(
          KeyValue.allOf(response.child("response_range")),
          response.child("response_delete_range").number("deleted"));
    }
  }

  static TxnResult from(Json txn) {
    return new TxnResult(
        txn.flag("succeeded"),
        txn.revision(),
        txn.children("responses").stream().map(OpResult::from).toList());
  }
}
