/*
 * keycommand.c - the commands about keys and their history. commandtable.h
 * describes the job of each function.
 */
#include "server/kv/cache.h"
#include "server/kv/index.h"
#include "server/state/internal.h"

/* ---- applying ------------------------------------------------------------ */

/* Check the rules for a put that the key-value store does not check: those of
 * leases and of lock queues. */
static enum status check_put(const struct applier *a,
                             const Etcdserverpb__PutRequest *rq)
{
    struct kv_change pair;
    int64_t lease = rq->ignore_lease && kv_get(a->kv, slice_of(rq->key), &pair)
                        ? pair.lease
                        : rq->lease;

    if (lease != 0 && (!lease_exists(a->leases, lease) ||
                       lease_is_orphaned(a->leases, lease))) {
        /* PUT1 and PUT2 in docs/internals/etcd-behaviour.md. */
        return ST_LEASE_NOT_FOUND;
    }
    return lock_check_put(a->kv, rq);
}

enum status command_put(struct applier *a, const command *c,
                        struct arena *arena, struct apply_result *out)
{
    const Etcdserverpb__PutRequest *rq = c->put;
    enum status st = kv_check_put(rq);

    etcdserverpb__put_response__init(&out->put);
    if (st == ST_OK) {
        st = check_put(a, rq);
    }
    if (st != ST_OK) {
        return st;
    }
    if (rq->prev_kv && kv_is_cold(a->kv, slice_of(rq->key))) {
        /*
         * The revision before the put: the new one is not counted until
         * kv_end().
         */
        out->prev_kvs.revision = kv_revision(a->kv);
        out->prev_kvs.sub = KV_WHOLE_REVISION;
        txn_read_replaced(rq, arena, &out->prev_kvs);
    }
    return kv_put(a->kv, rq, arena, &out->put);
}

enum status command_delete_range(struct applier *a, const command *c,
                                 struct arena *arena, struct apply_result *out)
{
    const Etcdserverpb__DeleteRangeRequest *rq = c->delete_range;
    enum status st;

    etcdserverpb__delete_range_response__init(&out->delete_range);
    st = kv_delete_range(a->kv, rq, arena, &out->delete_range);
    if (rq->prev_kv && out->delete_range.deleted > 0 &&
        out->delete_range.n_prev_kvs == 0) {
        /*
         * The revision before the delete: the new one is not counted until
         * kv_end().
         */
        out->prev_kvs.revision = kv_revision(a->kv);
        out->prev_kvs.sub = KV_WHOLE_REVISION;
        txn_read_deleted(rq, arena, &out->prev_kvs);
    }
    return st;
}

struct txn_context {
    struct applier *applier;
    struct arena *arena;
    /* The names of the locks in which the transaction puts a key; NULL until
     * the first one. */
    struct index *locks;
};

/* Check one put of a transaction. All its puts have the same revision, which is
 * the token of a lock key. So it may put only one key for each lock. */
static enum status check_put_of_txn(void *context,
                                    const Etcdserverpb__PutRequest *rq)
{
    struct txn_context *t = context;
    enum status st = check_put(t->applier, rq);
    struct index_item *item;
    struct slice name;

    if (st != ST_OK || !lock_is_key(slice_of(rq->key), rq->lease, &name)) {
        return st;
    }
    if (t->locks == nullptr) {
        t->locks = index_new();
    }
    name.size++; /* Include the slash, because the index allows no empty key. */
    if (index_find(t->locks, name) != nullptr) {
        return ST_DUPLICATE_LOCK_KEY;
    }
    item = arena_alloc(t->arena, sizeof(*item));
    *item = (struct index_item){name.data, (uint32_t)name.size, .live = true};
    index_insert(t->locks, item);
    return ST_OK;
}

enum status command_txn(struct applier *a, const command *c,
                        struct arena *arena, struct apply_result *out)
{
    struct txn_context context = {.applier = a, .arena = arena};
    const struct txn t = {
        .kv = a->kv,
        .arena = arena,
        .needs_response = a->self == 0 || (out->member == a->self &&
                                           out->incarnation == a->incarnation),
        .writes = true,
        .context = &context,
        .check_put = check_put_of_txn,
        .compared_max = TXN_COMPARED_KEYS_MAX,
        .read_work_max = KV_INLINE_WORK_MAX,
    };
    enum status st = txn_execute(&t, c->txn, &out->txn);

    index_free(context.locks, nullptr);
    out->has_failed_comparison = st == ST_OK && !out->txn.response.succeeded;
    a->txn = out->txn.rest != nullptr ? &out->txn : nullptr;
    out->work += txn_work(&out->txn);
    return st;
}

/* ---- compaction and retention -------------------------------------------- */

enum status command_compact(struct applier *a, const command *c,
                            struct arena *arena, struct apply_result *out)
{
    (void)arena;
    (void)out;
    return kv_compact(a->kv, c->compact->revision);
}

static void set_retention(struct applier *a, struct retention_row row)
{
    bool is_valid = kv_set_retention(a->kv, &row);

    ASSERT(is_valid);
    applier_record(a, &(struct changeset_row){.kind = CHANGESET_RETENTION,
                                              .retention = row});
    if (row.prefix.size > 0) {
        revmeta_trim_again(a->revmeta);
    }
}

/* No member has removed a change that the cluster's compacted revision needs,
 * so all members have the history that the new prefix promises. */
static enum status add_prefix(struct applier *a, struct slice prefix,
                              struct arena *arena, struct apply_result *out)
{
    const struct retention *r = kv_retention(a->kv);
    const struct retained *other = retention_find_overlap(r, prefix);
    enum status st = retention_check(r, prefix);

    if (st == ST_RETENTION_OVERLAP) {
        out->text = arena_printf(arena, "%s: \"%s\"", status_text(st),
                                 arena_printable(arena, other->prefix));
    } else if (st == ST_OK && other == nullptr) {
        set_retention(a, (struct retention_row){.prefix = prefix,
                                                .high = kv_compacted(a->kv)});
    }
    return st;
}

/* Compact or remove a prefix, as the row says. */
static enum status shorten_prefix(struct applier *a, struct retention_row row)
{
    const struct retained *p = retention_find(kv_retention(a->kv), row.prefix);

    if (p == nullptr || p->prefix.size != row.prefix.size) {
        return ST_NOT_RETAINED;
    }
    if (applier_has_alarm(a, ETCDSERVERPB__ALARM_TYPE__CORRUPT)) {
        return ST_CORRUPT;
    }
    if (row.high > kv_revision(a->kv)) {
        return ST_FUTURE_REVISION;
    }
    if (row.is_removed || row.high > p->compacted) {
        set_retention(a, row);
    }
    return ST_OK;
}

enum status command_retention(struct applier *a, const command *c,
                              struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__RetentionChange *rq = c->retention;
    const struct slice prefix = slice_of(rq->prefix);

    /* state.db gets the table for these rows together with the level. */
    if (a->level < LEVEL_RETENTION) {
        return command_reject("unknown command type", arena, out);
    }
    switch (rq->kind) {
    case PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__ADD:
        return add_prefix(a, prefix, arena, out);
    case PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__COMPACT:
        return shorten_prefix(
            a, (struct retention_row){.prefix = prefix, .high = rq->revision});
    case PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__REMOVE:
        return shorten_prefix(
            a, (struct retention_row){.prefix = prefix, .is_removed = true});
    case PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__SET_LIMIT:
        set_retention(a, (struct retention_row){.high = rq->limit_bytes});
        return ST_OK;
    default:
        return command_reject("unknown kind of retention change", arena, out);
    }
}

enum status command_skip_revisions(struct applier *a, const command *c,
                                   struct arena *arena,
                                   struct apply_result *out)
{
    const Pawl__Command__V1__SkipRevisions *rq = c->skip_revisions;
    int64_t least = kv_revision(a->kv) + (rq->n_min > 0 ? rq->n_min : 1);
    int64_t revision = MAX(rq->revision, least);
    struct retention_row gap;

    (void)arena;
    (void)out;
    if (retention_make_gap(kv_retention(a->kv), kv_revision(a->kv), revision,
                           &gap)) {
        set_retention(a, gap);
    }
    kv_skip_to(a->kv, revision);
    /* The new revision gets a timestamp, so that a search by time reports all
     * earlier times as compacted. The recovery may have lost their writes. */
    applier_record_revision(a, kv_revision(a->kv), 0);
    command_orphan_leases(a);
    return ST_OK;
}

/* ---- the values that a command may need ---------------------------------- */

size_t command_want_values_of_put(struct kv *kv, const command *c)
{
    txn_want_value_of_put(kv, c->put);
    return 0;
}

size_t command_want_values_of_txn(struct kv *kv, const command *c)
{
    return txn_want_values(kv, c->txn);
}

/*
 * For the delete of a single key, requests its current value from the cache,
 * for watchers.
 */
static void want_deleted(struct kv *kv,
                         const Etcdserverpb__DeleteRangeRequest *rq)
{
    if (rq->range_end.len == 0) {
        kv_want_previous(kv, slice_of(rq->key));
    }
}

/*
 * The comparisons are not evaluated yet, so this function requests the values
 * for both branches.
 */
static void want_of_txn(struct kv *kv, const Etcdserverpb__TxnRequest *rq)
{
    for (size_t i = 0; i < rq->n_success + rq->n_failure; i++) {
        const Etcdserverpb__RequestOp *op = txn_operation(rq, i);

        switch (op->request_case) {
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
            kv_want_previous(kv, slice_of(op->request_put->key));
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
            want_deleted(kv, op->request_delete_range);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
            want_of_txn(kv, op->request_txn);
            break;
        default:
            break;
        }
    }
}

void command_want_previous_of_put(struct kv *kv, const command *c)
{
    kv_want_previous(kv, slice_of(c->put->key));
}

void command_want_previous_of_delete(struct kv *kv, const command *c)
{
    want_deleted(kv, c->delete_range);
}

void command_want_previous_of_txn(struct kv *kv, const command *c)
{
    want_of_txn(kv, c->txn);
}

/* ---- duplicate requests -------------------------------------------------- */

/* Make out read the previous key-value pairs of a replayed put or delete, from
 * the revision before it. */
static enum status read_previous(const struct applier *a,
                                 struct apply_result *out)
{
    out->prev_kvs.revision = out->revision - 1;
    out->prev_kvs.sub = KV_WHOLE_REVISION;
    return out->prev_kvs.revision < kv_compacted(a->kv) ? ST_COMPACTED : ST_OK;
}

enum status command_replay_put(const struct replay *r, struct apply_result *out)
{
    const Etcdserverpb__PutRequest *rq = r->command->put;

    etcdserverpb__put_response__init(&out->put);
    if (!rq->prev_kv) {
        return ST_OK;
    }
    txn_read_replaced(rq, r->arena, &out->prev_kvs);
    return read_previous(r->applier, out);
}

void command_summarize_delete(const struct apply_result *result,
                              struct summary *s)
{
    s->numbers[0] = result->delete_range.deleted;
    s->n = 1;
}

enum status command_replay_delete(const struct replay *r,
                                  struct apply_result *out)
{
    const Etcdserverpb__DeleteRangeRequest *rq = r->command->delete_range;

    ASSERT(r->n_numbers == 1);
    etcdserverpb__delete_range_response__init(&out->delete_range);
    out->delete_range.deleted = r->numbers[0];
    if (!rq->prev_kv || out->delete_range.deleted == 0) {
        return ST_OK;
    }
    txn_read_deleted(rq, r->arena, &out->prev_kvs);
    return read_previous(r->applier, out);
}

/* The first number is the revision before the transaction. The others are those
 * of txn_summarize(), which begin with whether the comparisons held. */
void command_summarize_txn(const struct apply_result *result, struct summary *s)
{
    s->numbers[0] = s->revision_before;
    s->n = 1 + txn_summarize(&result->txn.response, s->numbers + 1,
                             SUMMARY_NUMBERS_MAX - 1);
}

enum status command_replay_txn(const struct replay *r, struct apply_result *out)
{
    ASSERT(r->n_numbers >= 2);
    out->has_failed_comparison = r->numbers[1] == 0;
    return txn_replay(r->applier->kv, r->command->txn,
                      &(struct txn_summary){.revision_before = r->numbers[0],
                                            .revision_after = out->revision,
                                            .numbers = r->numbers + 1,
                                            .n_numbers = r->n_numbers - 1},
                      r->arena, &out->txn);
}
