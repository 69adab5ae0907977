/*
 * histories.c - the operations of each key, for checker.h.
 */
#include "tests/sim/node/histories.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/sim/check/checker.h"
#include "tests/sim/node/cluster.h"

/* The maximum number of checker steps for one history. */
#define CHECKER_STEPS 2000000

static bool has_key(const struct op *op, const char *key)
{
    return op->key_end[0] == '\0'
               ? strcmp(op->key, key) == 0
               : strcmp(op->key, key) <= 0 && strcmp(key, op->key_end) < 0;
}

static bool belongs(const struct op *op, const char *key)
{
    return (op->kind == OP_PUT || op->kind == OP_DELETE ||
            op->kind == OP_GET) &&
           has_key(op, key) && op->end != OP_REJECTED &&
           !(op->end == OP_DONE && op->answer.status != ST_OK) &&
           !(op->end != OP_DONE && op->kind == OP_GET);
}

static uint64_t value_of(const struct op *op)
{
    size_t size = strlen(op->value);
    uint8_t *bytes = raft_mem_alloc(size + op->value_padding + 1, 1);
    uint64_t value;

    memcpy(bytes, op->value, size);
    value = model_value(bytes, size + op->value_padding);
    raft_mem_free(bytes);
    return value;
}

static struct check_op check_op_of(const struct op *op)
{
    struct check_op x = {.begin = op->begin_us, .end = op->end_us};

    if (op->end != OP_DONE) {
        x.end = CHECK_OPEN;
    }
    switch (op->kind) {
    case OP_PUT:
        x.writes = true;
        x.value = value_of(op);
        x.sees = op->previous && op->end == OP_DONE;
        x.seen = op->answer.value;
        break;
    case OP_DELETE:
        x.writes = true;
        x.sees = op->end == OP_DONE && op->key_end[0] == '\0';
        x.seen = op->answer.value;
        break;
    default:
        x.sees = true;
        x.seen = op->answer.value;
    }
    return x;
}

/*
 * Convert a part of a transaction for the checker. Returns false if it took no
 * effect in this attempt. If the response was lost, the effect is still known.
 */
static bool check_op_of_part(const struct cluster *c,
                             const struct txn_part *part, struct check_op *x)
{
    const struct op *op = &c->ops[c->attempts[part->attempt].op];

    *x = part->effect;
    x->begin = op->begin_us;
    x->end = op->end == OP_DONE ? op->end_us : CHECK_OPEN;
    return op->attempt == part->attempt && op->end != OP_REJECTED;
}

static bool has_parts(const struct cluster *c, uint64_t attempt)
{
    for (size_t i = 0; i < c->n_parts; i++) {
        if (c->parts[i].attempt == attempt) {
            return true;
        }
    }
    return false;
}

/* Record what transactions with an unknown outcome may have done. */
static void record_open_txns(struct cluster *c)
{
    struct arena arena;

    arena_init(&arena);
    for (size_t i = 1; i < c->n_ops; i++) {
        const struct op *op = &c->ops[i];

        if (op->kind == OP_TXN && op->end != OP_DONE &&
            op->end != OP_REJECTED && !has_parts(c, op->attempt)) {
            txn_record_parts(c, op->attempt, txn_build(c, op, &arena), nullptr);
            arena_reset(&arena);
        }
    }
    arena_release(&arena);
}

static void check_key(struct cluster *c, const char *key)
{
    struct check_op *ops = raft_mem_alloc(c->n_ops + c->n_parts, sizeof *ops);
    size_t n = 0;

    for (size_t i = 1; i < c->n_ops; i++) {
        if (belongs(&c->ops[i], key)) {
            ops[n++] = check_op_of(&c->ops[i]);
        }
    }
    for (size_t i = 0; i < c->n_parts; i++) {
        if (strcmp(c->parts[i].key, key) == 0 &&
            check_op_of_part(c, &c->parts[i], &ops[n])) {
            n++;
        }
    }
    c->stats.checked_keys++;
    c->stats.checked_ops += n;
    switch (checker_run(ops, n, CHECKER_STEPS)) {
    case CHECK_BAD:
        oracle_fail(&c->oracle,
                    "O8: no order of its %zu operations explains key %s", n,
                    key);
        break;
    case CHECK_UNDECIDED:
        c->stats.undecided++;
        break;
    case CHECK_GOOD:
        break;
    }
    raft_mem_free(ops);
}

void histories_check(struct cluster *c)
{
    char key[MODEL_KEY_SIZE];

    record_open_txns(c);
    for (unsigned i = 1; i <= c->options.n_keys; i++) {
        (void)snprintf(key, sizeof key, "k/%u", i);
        check_key(c, key);
    }
    for (unsigned i = 1; i <= c->options.n_locks; i++) {
        (void)snprintf(key, sizeof key, "g/%u", i);
        check_key(c, key);
    }
}
