/*
 * txn.h - transactions: comparisons, and two lists of operations (the success
 * and failure branches), one of which is executed.
 *
 * All comparisons are evaluated first, also those of nested transactions
 * (TXN6). Then all operations are validated, and only after that does anything
 * change. So nothing is ever rolled back. The operations are executed in order,
 * each sees the changes of those before it, and all changes get the same
 * revision.
 *
 * A range that is large or of an old revision is not read here, nor are large
 * previous key-value pairs (prev_kv). The result lists these reads, to be done
 * incrementally: see scan.h. Main thread.
 */
#ifndef PAWL_TXN_H
#define PAWL_TXN_H

#include "server/kv/kv.h"

/* TXN_OPS_MAX is the default for ops_max. All levels of nesting together may
 * have TXN_OPS_TOTAL times ops_max operations. */
#define TXN_OPS_MAX 128
#define TXN_OPS_TOTAL 32
/*
 * The value of txn.compared_max for a transaction in the Raft log. It must be
 * the same on all members. The message of ST_COMPARE_TOO_LARGE repeats this
 * number.
 */
#define TXN_COMPARED_KEYS_MAX 50000
/*
 * The limit on the large values that a transaction may have to fetch: those
 * that it compares or keeps with ignore_value, in any branch. Each use counts,
 * except for the largest one, so a single value may have any size. The values
 * are in memory together, and the limit is the default cache of the smallest
 * member. It must be the same on all members. The message of
 * ST_TXN_READ_TOO_LARGE repeats it.
 */
#define TXN_VALUE_BYTES_MAX ((size_t)8 << 20)

/*
 * txn_check() checks both branches of a request without looking at the store
 * (TXN1 to TXN4). ops_max limits the comparisons, and the operations of each
 * branch. With ST_TOO_MANY_OPS, *excess is set.
 *
 * Call it only before a transaction is proposed. The applier must execute
 * whatever is in the log, regardless of the limits of this member.
 */
struct txn_limit_error {
    /*
     * The number of operations in the request, and the limit that it exceeds.
     */
    size_t found, allowed;
};
enum status txn_check(const Etcdserverpb__TxnRequest *rq, size_t ops_max,
                      struct txn_limit_error *excess);
/* Returns operation i, counting the success branch first and then the failure
 * branch. */
static inline const Etcdserverpb__RequestOp *
txn_operation(const Etcdserverpb__TxnRequest *rq, size_t i)
{
    return i < rq->n_success ? rq->success[i] : rq->failure[i - rq->n_success];
}
/* True if both branches have only ranges (TXN14). */
bool txn_is_read_only(const Etcdserverpb__TxnRequest *rq);
/*
 * Returns true if all ranges of a read-only transaction are serializable
 * (TXN15). Unlike in etcd, it returns false if there are no ranges: a client
 * that only compares whether it still holds a lock must not get a stale result.
 */
bool txn_is_serializable(const Etcdserverpb__TxnRequest *rq);
/* True if any branch has a put. */
bool txn_has_put(const Etcdserverpb__TxnRequest *rq);

/*
 * Estimate what a request would cost beyond its own size, with the store as it
 * is now. The cost is expressed as the number of bytes that would take as long
 * to copy. Both branches count, and so do cached values, which may be cold on
 * another member. It takes O(log n) for each comparison and operation.
 */
size_t txn_cost(const struct kv *kv, const Etcdserverpb__TxnRequest *rq);
size_t txn_cost_of_put(const struct kv *kv, const Etcdserverpb__PutRequest *rq);
size_t txn_cost_of_delete(const struct kv *kv,
                          const Etcdserverpb__DeleteRangeRequest *rq);
#define TXN_DELETED_KEY_BYTES 256
#define TXN_COMPARED_KEY_BYTES 64

/*
 * A list of the reads (ranges and previous pairs) that the response is still
 * missing, in the order of the operations.
 */
struct txn_deferred {
    struct txn_deferred *next;
    const void *response; /* the response that is missing the pairs */
    struct kv_read read;
};

struct txn_result {
    Etcdserverpb__TxnResponse response;
    struct txn_deferred *deferred; /* NULL if the response is complete */
    struct txn_execution *rest;    /* for txn_continue(); NULL: all is done */
    /* The number of keys that were visited for comparisons of ranges. It is set
     * with any status. */
    size_t n_compared;
    size_t read_work; /* work (task.h) of the reads that were not deferred */

    /* If a read-only transaction compares cold values, these are some of their
     * keys. They point into the store, and are valid until the next write. */
    struct slice *cold_keys;
    size_t n_cold_keys;
};

struct txn {
    struct kv *kv;
    struct arena *arena;
    /*
     * Comparisons cannot be divided into steps, so the transaction fails with
     * ST_COMPARE_TOO_LARGE when they may visit this many keys. A read-only
     * transaction that compares a cold value gets that status too, with
     * cold_keys.
     */
    size_t compared_max;
    /* After this much work, ranges and previous pairs are deferred. */
    size_t read_work_max;
    /* True if this member sends the response. If not, no range and no previous
     * pair is read. */
    bool needs_response;
    /*
     * True for the transaction of a log entry, which runs after kv_begin().
     * False for a read-only transaction, which may also run while another
     * revision is partly written, if it has no comparisons.
     */
    bool writes;
    /*
     * Required if writes is set. It is called for each put of the chosen
     * branches before anything changes. A status other than ST_OK rejects the
     * transaction.
     */
    enum status (*check_put)(void *context, const Etcdserverpb__PutRequest *rq);
    void *context;
};

/*
 * Call one of these once before the kv_begin() of an entry. They request the
 * values that the entry may compare or keep with ignore_value; the entry then
 * waits while kv_is_waiting() (cache.h). A transaction above the limits
 * requests nothing. txn_want_values() returns its work (task.h).
 */
size_t txn_want_values(struct kv *kv, const Etcdserverpb__TxnRequest *rq);
void txn_want_value_of_put(struct kv *kv, const Etcdserverpb__PutRequest *rq);

/*
 * Execute a transaction. The result is in the arena. The result of a read-only
 * transaction also points into the store, and is valid until the next write.
 * The caller sets the outer header. With a status other than ST_OK, nothing
 * changed (TXN12, TXN13).
 *
 * A transaction that writes stops when the current step (kv_step()) has used up
 * its work budget. While out->rest is set, call kv_step() and txn_continue();
 * rq and out are borrowed until then. Its last delete may need further steps:
 * see kv_is_deleting().
 */
enum status txn_execute(const struct txn *t, const Etcdserverpb__TxnRequest *rq,
                        struct txn_result *out);
void txn_continue(struct txn_result *out);
/* The work (task.h) of the comparisons and reads of a transaction so far. */
size_t txn_work(const struct txn_result *out);

/* Complete *before, so that it reads the pairs that a large delete has removed.
 * The caller has set its revision and sub to the moment before the delete. */
void txn_read_deleted(const Etcdserverpb__DeleteRangeRequest *rq,
                      struct arena *arena, struct kv_read *before);
/* The same for the pair that a put has replaced. */
void txn_read_replaced(const Etcdserverpb__PutRequest *rq, struct arena *arena,
                       struct kv_read *before);

/* ---- txnreplay.c --------------------------------------------------------- */

/*
 * Summarize the parts of a response that cannot be derived from the request and
 * the history. There is one number for each executed transaction, nested or not
 * (whether its comparisons held), and one for each delete (how many keys).
 * Returns how many numbers there are; at most n_max are stored.
 */
size_t txn_summarize(const Etcdserverpb__TxnResponse *rs, int64_t *numbers,
                     size_t n_max);

/* A transaction that was executed earlier. */
struct txn_summary {
    /* The store's revision before and after the transaction. */
    int64_t revision_before, revision_after;

    const int64_t *numbers; /* the output of txn_summarize() */
    size_t n_numbers;
};
/*
 * Build the result of that transaction again, in the arena. Nothing is changed
 * or read: all ranges and previous pairs are deferred.
 *
 * ST_COMPACTED        a range or previous pair was compacted
 * ST_SEQUENCE_REUSED  the summary is of another request
 */
enum status txn_replay(const struct kv *kv, const Etcdserverpb__TxnRequest *rq,
                       const struct txn_summary *summary, struct arena *arena,
                       struct txn_result *out);

#endif
