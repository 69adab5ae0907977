/*
 * retention.c - requests to the services Retention and History, ranges at old
 * revisions, and the checks of their responses.
 */
#include "tests/sim/clients/retention.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/observe.h"

#define OPEN_END "\x7f" /* as in the model; a request has "\0" */

/* Some of these overlap. The last one has the bulk keys of volumes.h. */
static const char *const prefixes[] = {"k/", "k/", "k/", "k/1",  "k/2", "k",
                                       "e/", "g/", "l/", "l/1/", "c/",  "z/"};

/* The key and the end of each range. An empty end selects a single key. */
static const char *const ranges[][2] = {
    {"k/", "k0"},  {"k/", "k0"},     {"k/", "k0!"},    {"k", "k0"},
    {"k/1", ""},   {"k/2", ""},      {"k/1", "k/2"},   {"k/1", "k/3"},
    {"k/2", "k0"}, {"e/", "e0"},     {"e/1", ""},      {"e/", "k0"},
    {"g/", "g0"},  {"l/", "l0"},     {"l/1/", "l/10"}, {"c/", "c0"},
    {"c/x1", ""},  {"l/", OPEN_END},
};

/* ---- what clients do ----------------------------------------------------- */

static bool draws(struct cluster *c, unsigned percent)
{
    return cluster_chance(c, percent * 10000);
}

static int64_t between(struct cluster *c, int64_t low, int64_t high)
{
    return low + (int64_t)cluster_between(c, 0, (uint64_t)(high - low));
}

int64_t retention_draw_revision(struct cluster *c, const char *key,
                                const char *end)
{
    const struct model *m = &c->model;
    int64_t of_range = model_compacted(&m->retention, key, end);
    int64_t of_key = model_compacted(&m->retention, key, "");
    int64_t of_cluster = m->retention.compacted;
    int64_t revision;

    switch (cluster_between(c, 0, 4)) {
    case 0:
        revision = between(c, of_range - 1, of_range + 1);
        break;
    case 1:
        revision = between(c, of_cluster - 1, of_cluster + 1);
        break;
    case 2:
        revision = between(c, 1, m->revision);
        break;
    default:
        revision = between(c, of_key, of_cluster);
    }
    return MAX(revision, 1);
}

static struct op draw_read(struct cluster *c)
{
    /* The open range is the last one. It would return all bulk keys. */
    size_t n = ARRAY_LENGTH(ranges) - (c->options.volume_bytes > 0);
    const char *const *range = ranges[cluster_between(c, 0, n - 1)];
    struct op op = {.kind = OP_RETAINED_RANGE};

    (void)snprintf(op.key, sizeof op.key, "%s", range[0]);
    (void)snprintf(op.key_end, sizeof op.key_end, "%s", range[1]);
    op.revision = retention_draw_revision(c, op.key, op.key_end);
    if (op.key_end[0] == '\0' && draws(c, 50)) {
        op.kind = OP_CHANGES;
    }
    return op;
}

/* Some runs have no other client that changes these keys. */
static struct op draw_write(struct cluster *c)
{
    struct op op = {.kind = draws(c, 75) ? OP_PUT : OP_DELETE,
                    .value_padding =
                        cluster_between(c, 0, c->options.data_size_max)};

    (void)snprintf(op.key, sizeof op.key, "k/%" PRId64, between(c, 1, 3));
    (void)snprintf(op.value, sizeof op.value, "v%zu", c->n_ops);
    return op;
}

/* Most compactions and removals name a prefix that is retained. */
static struct op draw_change(struct cluster *c)
{
    const struct model_retention *r = &c->model.retention;
    const char *prefix =
        prefixes[cluster_between(c, 0, ARRAY_LENGTH(prefixes) - 1)];
    struct op op = {.kind = draws(c, 55)   ? OP_ADD_PREFIX
                            : draws(c, 65) ? OP_COMPACT_PREFIX
                                           : OP_REMOVE_PREFIX};

    if (op.kind != OP_ADD_PREFIX && r->n_prefixes > 0 && draws(c, 80)) {
        prefix = r->prefixes[cluster_between(c, 0, r->n_prefixes - 1)].prefix;
    }
    (void)snprintf(op.key, sizeof op.key, "%s", prefix);
    op.revision = draws(c, 10) ? c->model.revision + between(c, 0, 3)
                               : retention_draw_revision(c, op.key, "");
    return op;
}

bool retention_use(struct cluster *c, unsigned client)
{
    const struct run_options *o = &c->options;
    /* The first prefix changes the schema of the file that is being copied. */
    bool is_copying = c->stats.prefixes_added == 0 && cluster_is_copying(c);
    struct op op;

    if (o->retention_percent == 0 ||
        (!is_copying && (cluster_now(c) < o->retention_begin_us ||
                         !draws(c, o->retention_percent)))) {
        return false;
    }
    if (is_copying) {
        op = (struct op){.kind = OP_ADD_PREFIX, .key = "k/"};
    } else if (draws(c, c->model.retention.n_prefixes < 2
                            ? 25
                            : o->prefix_change_percent)) {
        op = draw_change(c);
    } else if (o->compacts_history && draws(c, 10)) {
        op = (struct op){.kind = OP_COMPACT,
                         .revision = c->revision_seen - between(c, 0, 5),
                         .is_physical = draws(c, 50)};
    } else if (draws(c, 30)) {
        op = draw_write(c);
    } else {
        op = draw_read(c);
    }
    session_start(c, client, &op);
    return true;
}

/* ---- requests ------------------------------------------------------------ */

bool retention_is_for(const struct op *op)
{
    return op->kind == OP_ADD_PREFIX || op->kind == OP_COMPACT_PREFIX ||
           op->kind == OP_REMOVE_PREFIX || op->kind == OP_RETAINED_RANGE ||
           op->kind == OP_CHANGES;
}

/* Copy the text, because the array of operations may be reallocated. */
static ProtobufCBinaryData bytes(struct arena *arena, const char *text)
{
    return strcmp(text, OPEN_END) == 0
               ? (ProtobufCBinaryData){1, arena_alloc(arena, 1)}
               : bytes_of(slice_of_text(arena_printf(arena, "%s", text)));
}

void retention_call(struct process *p, const struct op *op,
                    struct client_call *a, struct arena *arena)
{
    Pawl__V1__RetentionRequest change = PAWL__V1__RETENTION_REQUEST__INIT;
    Pawl__V1__CompactRetentionRequest compact =
        PAWL__V1__COMPACT_RETENTION_REQUEST__INIT;
    Pawl__V1__ChangesRequest changes = PAWL__V1__CHANGES_REQUEST__INIT;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;

    change.prefix = compact.prefix = changes.key = range.key =
        bytes(arena, op->key);
    compact.revision = changes.before = range.revision = op->revision;
    switch (op->kind) {
    case OP_ADD_PREFIX:
        calls_send_request(p, "/pawl.v1.Retention/Add", &change.base, a);
        break;
    case OP_COMPACT_PREFIX:
        calls_send_request(p, "/pawl.v1.Retention/Compact", &compact.base, a);
        break;
    case OP_REMOVE_PREFIX:
        calls_send_request(p, "/pawl.v1.Retention/Remove", &change.base, a);
        break;
    case OP_CHANGES:
        calls_send_request(p, "/pawl.v1.History/Changes", &changes.base, a);
        break;
    default:
        range.range_end = bytes(arena, op->key_end);
        range.serializable = draws(p->cluster, 50);
        calls_send_request(p, "/etcdserverpb.KV/Range", &range.base, a);
    }
}

/* ---- responses to reads -------------------------------------------------- */

static const struct op *op_of(const struct process *p, uint64_t attempt)
{
    return &p->cluster->ops[p->cluster->attempts[attempt].op];
}

static const struct model_retention *at_arrival(const struct process *p,
                                                uint64_t attempt)
{
    const struct cluster *c = p->cluster;

    return model_retention_at(&c->model, c->attempts[attempt].applied);
}

static const struct model_retention *at_response(const struct process *p)
{
    return model_retention_at(&p->cluster->model, applier_index(p->applier));
}

static void mismatch(struct process *p, const struct op *op, const char *what)
{
    oracle_fail(&p->cluster->oracle,
                "E6: n%" PRIu64 " responds to %s %s at revision %" PRId64
                " with another %s than the model",
                p->id, op_name(op->kind), op->key, op->revision, what);
}

void retention_check_range_status(struct process *p, uint64_t attempt,
                                  const char *key, const char *end,
                                  enum status st)
{
    struct cluster *c = p->cluster;
    const struct model_retention *before = at_arrival(p, attempt);
    int64_t revision = op_of(p, attempt)->revision;
    int64_t low = model_compacted(before, key, end);
    int64_t high = model_compacted(at_response(p), key, end);
    raft_index applied = MIN(c->attempts[attempt].applied, c->model.index);

    if (st == ST_OK ? revision < low
        : st == ST_COMPACTED
            ? revision >= high
            : revision <= c->model.outcomes[applied].revision) {
        oracle_fail(&c->oracle,
                    "E6: n%" PRIu64 " responds to a range of %s..%s at "
                    "revision %" PRId64 " with \"%s\"; it was compacted at "
                    "%" PRId64 " before, and at %" PRId64 " afterwards",
                    p->id, key, end, revision,
                    st == ST_OK ? "OK" : status_text(st), low, high);
    }
    c->stats.retained_reads += st == ST_OK && revision < before->compacted;
    if (st == ST_COMPACTED) {
        int64_t of_key = model_compacted(before, key, "");

        c->stats.reads_across_prefix += revision >= of_key && revision < low;
        c->stats.reads_before_prefix +=
            revision < low && low < before->compacted;
    }
}

static int64_t check_range(struct process *p, uint64_t attempt,
                           const Etcdserverpb__RangeResponse *rs)
{
    struct cluster *c = p->cluster;
    const struct op *op = op_of(p, attempt);
    bool is_retained = op->revision < at_arrival(p, attempt)->compacted;
    struct model_view v;
    bool is_equal;

    model_view(&c->model, op->key, op->key_end, op->revision, &v);
    is_equal = v.n == rs->n_kvs && rs->count == (int64_t)v.n;
    for (size_t i = 0; is_equal && i < v.n; i++) {
        is_equal = model_is_pair(&v.pairs[i], rs->kvs[i]);
        c->stats.retained_deleted_keys +=
            is_retained &&
            model_at(&c->model, v.pairs[i].key, c->model.revision) == nullptr;
    }
    model_view_release(&v);
    if (!is_equal) {
        mismatch(p, op, "list of pairs");
    }
    return rs->header->revision;
}

/* Returns the change that History/Changes lists below the revision `before`, or
 * NULL. *at is the length of m->past at first, and then the change's index. */
static const struct model_pair *previous_change(const struct model *m,
                                                const char *key, int64_t before,
                                                int64_t compacted, size_t *at)
{
    while (*at > 0 && before > compacted) {
        const struct model_pair *change = &m->past[--*at];

        if (change->mod_revision < before && strcmp(change->key, key) == 0) {
            return change->deleted && change->mod_revision <= compacted
                       ? nullptr
                       : change;
        }
    }
    return nullptr;
}

static bool is_change(const struct model_pair *expected,
                      const Pawl__V1__Change *change)
{
    return expected != nullptr && change->deleted == expected->deleted &&
           change->revision == expected->mod_revision &&
           (change->deleted ||
            (change->kv != nullptr && model_is_pair(expected, change->kv)));
}

static int64_t check_changes(struct process *p, uint64_t attempt,
                             const Pawl__V1__ChangesResponse *rs)
{
    struct cluster *c = p->cluster;
    const struct op *op = op_of(p, attempt);
    const struct model_retention *first = at_arrival(p, attempt);
    int64_t compacted = rs->compact_revision;
    int64_t before = MIN(op->revision, rs->header->revision + 1);
    size_t at = c->model.n_past;
    bool is_equal = true;

    if (compacted < model_compacted(first, op->key, "") ||
        compacted > MAX(model_compacted(at_response(p), op->key, ""), 0)) {
        mismatch(p, op, "compacted revision");
    }
    for (size_t i = 0; is_equal && i < rs->n_changes; i++) {
        is_equal = is_change(
            previous_change(&c->model, op->key, before, compacted, &at),
            rs->changes[i]);
        c->stats.retained_changes += before < first->compacted;
        before = rs->changes[i]->revision;
    }
    if (!is_equal || rs->more != (previous_change(&c->model, op->key, before,
                                                  compacted, &at) != nullptr)) {
        mismatch(p, op, "list of changes");
    }
    return rs->header->revision;
}

/* ---- responses to changes ------------------------------------------------ */

static bool is_listed(const struct model_retention *r,
                      const Pawl__V1__RetainedPrefix *listed)
{
    char prefix[MODEL_KEY_SIZE];

    (void)snprintf(prefix, sizeof prefix, "%.*s", (int)listed->prefix.len,
                   (const char *)listed->prefix.data);
    return model_find_prefix(r, prefix) != nullptr &&
           listed->oldest_revision == MAX(model_compacted(r, prefix, ""), 1);
}

static int64_t check_prefixes(struct process *p, const struct op *op,
                              const Pawl__V1__RetentionResponse *rs)
{
    const struct model_retention *r = at_response(p);
    bool is_equal = rs->n_prefixes == r->n_prefixes &&
                    rs->compact_revision == MAX(r->compacted, 0);

    for (size_t i = 0; is_equal && i < rs->n_prefixes; i++) {
        is_equal = is_listed(r, rs->prefixes[i]);
    }
    if (!is_equal) {
        mismatch(p, op, "list of prefixes");
    }
    return rs->header->revision;
}

/* A member responds when it applies the change. Before the first prefix, it
 * rejects a compaction or a removal without an entry. */
static bool is_status_of_change(const struct process *p, const struct op *op,
                                enum status st)
{
    const struct model_prefix *after =
        model_find_prefix(at_response(p), op->key);
    const struct model_outcome *m =
        &p->cluster->model.outcomes[applier_index(p->applier)];

    if (st == ST_NOT_RETAINED) {
        return op->kind != OP_ADD_PREFIX && after == nullptr;
    }
    if (st != m->status || m->incarnation != p->incarnation) {
        return false;
    }
    if (op->kind == OP_COMPACT_PREFIX) {
        return after != nullptr &&
               (st == ST_OK) == (after->compacted >= op->revision);
    }
    return (after != nullptr) == (op->kind == OP_ADD_PREFIX && st == ST_OK);
}

static int64_t check_reply(struct process *p, uint64_t attempt,
                           struct slice reply, struct arena *arena)
{
    const struct op *op = op_of(p, attempt);
    ProtobufCAllocator *a = &arena->allocator;

    switch (op->kind) {
    case OP_RETAINED_RANGE:
        return check_range(
            p, attempt,
            etcdserverpb__range_response__unpack(a, reply.size, reply.data));
    case OP_CHANGES:
        return check_changes(
            p, attempt,
            pawl__v1__changes_response__unpack(a, reply.size, reply.data));
    default:
        return check_prefixes(
            p, op,
            pawl__v1__retention_response__unpack(a, reply.size, reply.data));
    }
}

int64_t retention_check_response(struct process *p, uint64_t attempt,
                                 enum status st, struct slice reply)
{
    const struct op *op = op_of(p, attempt);
    struct arena arena;
    int64_t revision;

    observe_response(p);
    if (p->cluster->oracle.failed) {
        return 0;
    }
    if (op->kind == OP_RETAINED_RANGE) {
        retention_check_range_status(p, attempt, op->key, op->key_end, st);
    } else if (op->kind == OP_CHANGES ? st != ST_OK
                                      : !is_status_of_change(p, op, st)) {
        mismatch(p, op, "status");
    }
    if (st != ST_OK) {
        return 0;
    }
    arena_init(&arena);
    revision = check_reply(p, attempt, reply, &arena);
    arena_release(&arena);
    return revision;
}
