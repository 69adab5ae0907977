/*
 * txn.h - the transactions of clients. A transaction is drawn from the seed in
 * its operation, so each attempt, and the checker, can build it again.
 */
#ifndef TESTS_SIM_TXN_H
#define TESTS_SIM_TXN_H

#include "etcd/rpc.pb-c.h"
#include "tests/sim/check/checker.h"
#include "tests/sim/model/model.h"

struct arena;
struct cluster;
struct op;

/* What a transaction did with one key. */
struct txn_part {
    uint64_t attempt;
    char key[MODEL_KEY_SIZE];
    struct check_op effect; /* without its times */
};

/* Build the transaction of op in the arena. */
Etcdserverpb__TxnRequest *txn_build(const struct cluster *c,
                                    const struct op *op, struct arena *arena);
/*
 * Record the parts of an attempt for the checker. If rs is NULL, the outcome is
 * unknown, so either list may have been executed.
 */
void txn_record_parts(struct cluster *c, uint64_t attempt,
                      const Etcdserverpb__TxnRequest *rq,
                      const Etcdserverpb__TxnResponse *rs);

#endif
