/*
 * txn.h - transactions: comparisons, and two lists of operations, one of which
 * is executed.
 *
 * All comparisons are evaluated first, also those of nested transactions
 * (TXN6). Then all reasons to refuse are checked, and only then anything
 * changes. So nothing is ever rolled back. The operations are executed in
 * order, each sees the changes of those before it, and all have one revision.
 *
 * A range that is large or of an old revision is not read here, nor are large
 * previous pairs (prev_kv). The result lists these reads, to be done in steps:
 * see scan.h. Main thread.
 */
#ifndef PAWL_TXN_H
#define PAWL_TXN_H

#include "server/kv/kv.h"

/* The default for ops_max, and how many times that many operations all levels
 * of nesting can have together. */
#define TXN_OPS_MAX 128
#define TXN_OPS_TOTAL 32
/* compared_max of a transaction in the log. It is the same on all members, and
 * also in the text of the status. */
#define TXN_COMPARED_KEYS_MAX 50000
/* Of the values that puts with ignore_value write again. Above it:
 * ST_COPY_TOO_LARGE. It is the same on all members. */
#define TXN_COPIED_BYTES_MAX ((size_t)64 << 20)

/*
 * Checks of the request alone, for both lists (TXN1 to TXN4). ops_max:
 * comparisons or operations of one list. Call it only before a transaction is
 * proposed: the applier executes what is in the log, whatever limits this
 * member has. With ST_TOO_MANY_OPS, excess is set.
 */
struct txn_excess {
    size_t found, allowed;
};
enum status txn_check(const Etcdserverpb__TxnRequest *rq, size_t ops_max,
                      struct txn_excess *excess);
/* True if both lists have only ranges (TXN14). */
bool txn_is_read_only(const Etcdserverpb__TxnRequest *rq);
/*
 * For a read-only transaction: true if all ranges are serializable (TXN15). Not
 * if there are none, unlike in etcd: who only compares whether a lock is still
 * held must get no stale answer.
 */
bool txn_is_serializable(const Etcdserverpb__TxnRequest *rq);
/* True if any list has a put. */
bool txn_has_put(const Etcdserverpb__TxnRequest *rq);

/*
 * What a request would cost beyond its own size, for the store as it is now: in
 * bytes that take as long to copy. It is an estimate, in O(log n) for each
 * comparison and operation, and both lists count.
 */
size_t txn_cost(const struct kv *kv, const Etcdserverpb__TxnRequest *rq);
size_t txn_cost_of_put(const struct kv *kv, const Etcdserverpb__PutRequest *rq);
size_t txn_cost_of_delete(const struct kv *kv,
                          const Etcdserverpb__DeleteRangeRequest *rq);
#define TXN_DELETED_KEY_BYTES 256
#define TXN_COMPARED_KEY_BYTES 64

/* Ranges that the response does not have yet, in the order of the
 * operations. */
struct txn_deferred {
    struct txn_deferred *next;
    const void *response; /* of the operation */
    struct kv_read read;
};

struct txn_result {
    Etcdserverpb__TxnResponse response;
    struct txn_deferred *deferred; /* NULL: it is complete */
    struct txn_execution *rest;    /* for txn_continue(); NULL: all is done */
    size_t n_compared;   /* keys, by comparisons of ranges; with any status */
    size_t read_work;    /* of the pairs that were read at once (task.h) */
    size_t copied_bytes; /* by ignore_value, until the limit is exceeded */
    /* Of a read-only transaction: some keys whose cold values it compares. They
     * are in the store until the next write. */
    struct slice *cold_keys;
    size_t n_cold_keys;
};

struct txn {
    struct kv *kv;
    struct arena *arena;
    /* Comparisons are evaluated in one go. If n_compared reaches this:
     * ST_COMPARE_TOO_LARGE. A read-only transaction that compares a cold value
     * gets that status too, with cold_keys. */
    size_t compared_max;
    /* After this much work, ranges and previous pairs are deferred. */
    size_t read_work_max;
    /* True if this member sends the response. If not, no range and no previous
     * pair is read. */
    bool is_awaited;
    /* True for the transaction of a log entry, which runs after kv_begin().
     * False for a read-only one. That may also run while another revision is
     * partly written, if it has no comparisons. */
    bool writes;
    /* Required if writes is set. It is called for each put of the chosen lists
     * before anything changes. A status other than ST_OK rejects the
     * transaction. */
    enum status (*check_put)(void *context, const Etcdserverpb__PutRequest *rq);
    void *context;
};

/*
 * Call one of these before the kv_begin() of an entry. True: memory has the
 * values that it compares, and those that it keeps with ignore_value; begin it
 * at once. False: nothing has changed, and the entry waits for them (cache.h).
 * The work (task.h) is added to *work.
 */
bool txn_has_values(struct kv *kv, const Etcdserverpb__TxnRequest *rq,
                    size_t *work);
bool txn_put_has_value(struct kv *kv, const Etcdserverpb__PutRequest *rq);

/*
 * The result's memory is in the arena; for a read-only transaction, also in the
 * store until the next write. The caller sets the outer header. With a status
 * other than ST_OK, nothing changed (TXN12, TXN13).
 *
 * A transaction that writes stops when the step of the store is full. While
 * out->rest is set, call kv_step() and txn_continue(); rq and out are borrowed
 * until then. Its last delete may need further steps: see kv_is_deleting().
 */
enum status txn_execute(const struct txn *t, const Etcdserverpb__TxnRequest *rq,
                        struct txn_result *out);
void txn_continue(struct txn_result *out);
/* The work (task.h) of its comparisons and reads so far. */
size_t txn_work(const struct txn_result *out);

/* *before has the moment before a large delete: add how to read the pairs that
 * it deleted. */
void txn_read_deleted(const Etcdserverpb__DeleteRangeRequest *rq,
                      struct arena *arena, struct kv_read *before);
/* The same for the pair that a put has replaced. */
void txn_read_replaced(const Etcdserverpb__PutRequest *rq, struct arena *arena,
                       struct kv_read *before);

/* ---- txnreplay.c --------------------------------------------------------- */

/*
 * What a response has beyond the request and the history of the store: whether
 * the comparisons held, and one number for each delete and nested transaction
 * that was executed. Returns how many there are; at most n_max are stored.
 */
size_t txn_summarize(const Etcdserverpb__TxnResponse *rs, int64_t *numbers,
                     size_t n_max);

/* A transaction that was executed earlier. */
struct txn_summary {
    int64_t revision_before, revision_after; /* of the store */
    const int64_t *numbers;                  /* of txn_summarize() */
    size_t n_numbers;
};
/*
 * Its result once more, in the arena. Nothing is changed or read: all ranges
 * and previous pairs are deferred.
 *
 * ST_COMPACTED        one of them cannot be read any more
 * ST_REUSED_SEQUENCE  the summary is of another request
 */
enum status txn_replay(const struct kv *kv, const Etcdserverpb__TxnRequest *rq,
                       const struct txn_summary *summary, struct arena *arena,
                       struct txn_result *out);

#endif
