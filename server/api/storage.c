/*
 * storage.c - calls that work on state.db: KV/Compact, and Hash, HashKV and
 * Defragment of the Maintenance service.
 *
 * These calls wait for the disk, so they are not tasks of the main thread.
 * Instead, each tick checks whether a call can continue. A call has two phases.
 *
 * First it waits until state.db has all entries that were applied when the call
 * arrived, and until compacted changes are removed. The applied changes are
 * written early for the call, without the usual delay. A physical compaction is
 * complete after this phase.
 *
 * Then a hash is computed incrementally on the state thread, between that
 * thread's writes. Only one call at a time has a step there, so that many calls
 * cannot delay the writes. The others try again at the next tick. Defragment
 * waits until the state thread has defragmented the file.
 */
#include "server/api/storage.h"

#include <stdlib.h>

#include "server/monitor/parts.h"
#include "server/node/state.h"
#include "server/request/write.h"
#include "server/statedb/statedb.h"
#include "server/statedb/thread.h"

#define HASH_ROWS 5000 /* rows per step, which takes a few ms */

/*
 * A call that waits for work on state.db: a compaction, Hash, HashKV or
 * Defragment.
 */
struct storage_call {
    struct call_context context;
    LIST_ENTRY(storage_call) link;
    struct storage_calls *owner; /* NULL after storage_calls_stop() */
    struct service *service;
    struct rpc_call *call; /* NULL when the call has ended */
    /* The memory of the connection. It is kept here because a step may outlive
     * the call. */
    struct budget *memory;
    bool in_step; /* the state thread is executing a step */
    /* Continues the call when state.db is ready, and again after each step. */
    void (*resume)(struct storage_call *t);
    raft_index index;   /* state.db must have this entry */
    enum status result; /* the result of a physical compaction */

    struct statedb_hash hash;
    int64_t compacted; /* the compacted revision at the hash's start */
    /* statedb_generation() when the hash was started, to detect a change. */
    uint64_t generation;
    uint64_t n_retention_changes; /* the same for the retained prefixes */
    bool of_all;                  /* the call is Hash, not HashKV */

    uint64_t end_ms; /* clock_ms() at which Defragment responds at the latest */

    enum statedb_status status; /* the result of the last step */
};

static void call_free(struct storage_call *t)
{
    if (t->owner != nullptr) {
        LIST_REMOVE(t, link);
    }
    budget_subtract(t->memory, sizeof(*t));
    free(t);
}

static void call_cancel(struct call_context *w)
{
    struct storage_call *t = (struct storage_call *)w;

    if (t->in_step) {
        t->call = nullptr; /* step_done() frees it */
    } else {
        call_free(t);
    }
}

static struct storage_call *call_new(struct rpc_call *c,
                                     void (*resume)(struct storage_call *t))
{
    struct storage_call *t = mem_alloc(1, sizeof(*t));

    t->owner = service_state(c);
    t->service = service_of(c);
    t->call = c;
    t->memory = rpc_call_memory(c);
    budget_add(t->memory, sizeof(*t));
    t->resume = resume;
    t->index = applier_index(t->service->applier);
    t->context.cancel = call_cancel;
    rpc_call_set_context(c, &t->context);
    LIST_INSERT_HEAD(&t->owner->list, t, link);
    return t;
}

/* Frees t and returns its call, which has no response yet. */
static struct rpc_call *call_end(struct storage_call *t)
{
    struct rpc_call *c = t->call;

    rpc_call_set_context(c, nullptr);
    call_free(t);
    return c;
}

/*
 * Returns true if state.db has the call's entry, and no compaction is in
 * progress.
 */
static bool is_ready(const struct storage_call *t)
{
    const struct service *s = t->service;

    return node_state_index(s->node) >= t->index &&
           applier_is_compacted(s->applier);
}

/* Runs on the main thread, after a step on the state thread. */
static void step_done(void *context)
{
    struct storage_call *t = context;

    t->in_step = false;
    if (t->owner != nullptr) {
        t->owner->has_step = false;
    }
    if (t->owner == nullptr || t->call == nullptr) {
        call_free(t);
        return;
    }
    if (is_ready(t)) {
        t->resume(t);
    }
}

static void start_step(struct storage_call *t,
                       void (*step)(void *context, struct statedb *db))
{
    if (!t->owner->has_step) {
        t->owner->has_step = t->in_step = true;
        statethread_call(t->service->parts->statethread, step, step_done, t);
    }
}

/* A step that does nothing on the state thread. */
static void no_step(void *context, struct statedb *db)
{
    (void)context;
    (void)db;
}

/* Continues the call if state.db is ready. Otherwise it starts the write that
 * the call waits for. The empty step is queued after that write, so step_done()
 * runs as soon as the write is done. If the write must wait for the log, a
 * later tick continues the call. */
static void resume_or_write(struct storage_call *t)
{
    if (is_ready(t)) {
        t->resume(t);
    } else {
        node_flush_state(t->service->node);
        start_step(t, no_step);
    }
}

void storage_calls_tick(struct storage_calls *calls)
{
    struct storage_call *t, *next;

    for (t = LIST_FIRST(&calls->list); t != nullptr; t = next) {
        next = LIST_NEXT(t, link);
        if (!t->in_step) {
            resume_or_write(t);
        }
    }
}

void storage_calls_stop(struct storage_calls *calls)
{
    struct storage_call *t;

    while ((t = LIST_FIRST(&calls->list)) != nullptr) {
        LIST_REMOVE(t, link);
        t->owner = nullptr;
        if (!t->in_step) {
            call_free(t);
        }
    }
}

/* ---- compaction ---------------------------------------------------------- */

static void respond_compact(struct rpc_call *c, enum status st)
{
    Etcdserverpb__CompactionResponse rs =
        ETCDSERVERPB__COMPACTION_RESPONSE__INIT;

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    rs.header = service_header_now(c);
    rpc_call_reply(c, &rs.base);
}

static void removal_done(struct storage_call *t)
{
    enum status st = t->result;

    respond_compact(call_end(t), st);
}

static void reply_compact(struct rpc_call *c, const struct apply_result *result)
{
    respond_compact(c, result->status);
}

static void reply_removed(struct rpc_call *c, const struct apply_result *result)
{
    call_new(c, removal_done)->result = result->status;
}

static void on_compact(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__CompactionRequest *rq = m;
    Pawl__Command__V1__Compact compact = PAWL__COMMAND__V1__COMPACT__INIT;

    compact.revision = rq->revision;
    write_with_any_result(c, COMMAND_WITH(COMPACT, compact, &compact),
                          rq->physical ? reply_removed : reply_compact);
}

/* ---- hashes -------------------------------------------------------------- */

static void hash_step(void *context, struct statedb *db)
{
    struct storage_call *t = context;

    t->status = statedb_hash(db, &t->hash, HASH_ROWS);
}

static void respond_hash(struct storage_call *t)
{
    Etcdserverpb__HashKVResponse kv = ETCDSERVERPB__HASH_KVRESPONSE__INIT;
    Etcdserverpb__HashResponse all = ETCDSERVERPB__HASH_RESPONSE__INIT;
    bool of_all = t->of_all;
    uint32_t hash = (uint32_t)(t->hash.sum ^ t->hash.sum >> 32);
    struct rpc_call *c;

    kv.compact_revision = t->compacted;
    kv.hash_revision = t->hash.revision;
    /*
     * Never send the hash 0: an empty store has that sum, but clients take it
     * for a missing hash.
     */
    kv.hash = all.hash = hash != 0 ? hash : 1;
    c = call_end(t);
    kv.header = all.header = service_header_now(c);
    rpc_call_reply(c, of_all ? &all.base : &kv.base);
}

/* Restarts the hash after a compaction, also of a retained prefix, or an
 * installed snapshot, because rows that it includes may have been removed.
 * Returns false if it has ended the call, because the requested revision was
 * compacted. */
static bool check_hash(struct storage_call *t)
{
    const struct service *s = t->service;
    int64_t compacted = kv_compacted(applier_kv(s->applier));
    uint64_t generation = statedb_generation(s->config.statedb);
    uint64_t n_retention_changes =
        kv_retention(applier_kv(s->applier))->n_changes;

    if (t->hash.revision < compacted) {
        rpc_call_fail(call_end(t), ST_COMPACTED);
        return false;
    }
    if (t->compacted != compacted || t->generation != generation ||
        t->n_retention_changes != n_retention_changes) {
        t->n_retention_changes = n_retention_changes;
        t->compacted = compacted;
        t->generation = generation;
        t->hash = (struct statedb_hash){.revision = t->hash.revision};
    }
    return true;
}

static void resume_hash(struct storage_call *t)
{
    if (!check_hash(t)) {
        return;
    }
    if (t->status != STATEDB_OK && t->status != STATEDB_LOCKED) {
        rpc_call_fail(call_end(t), ST_CORRUPT);
    } else if (t->hash.done) {
        respond_hash(t);
    } else {
        start_step(t, hash_step);
    }
}

static void start_hash(struct rpc_call *c, int64_t revision, bool of_all)
{
    const struct service *s = service_of(c);
    int64_t newest = kv_revision(applier_kv(s->applier));
    enum status st = service_check_local(s);
    struct storage_call *t;

    if (st == ST_OK && revision > newest) {
        st = ST_FUTURE_REVISION;
    }
    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    t = call_new(c, resume_hash);
    t->of_all = of_all;
    t->hash.revision = revision > 0 ? revision : newest;
    t->compacted = kv_compacted(applier_kv(s->applier));
    t->generation = statedb_generation(s->config.statedb);
    resume_or_write(t);
}

static void on_hash_kv(struct rpc_call *c, const void *m)
{
    start_hash(c, ((const Etcdserverpb__HashKVRequest *)m)->revision, false);
}

static void on_hash(struct rpc_call *c, const void *m)
{
    (void)m; /* the request has no fields */
    start_hash(c, 0, true);
}

/* ---- free space ---------------------------------------------------------- */

static void await_defragment(struct storage_call *t)
{
    Etcdserverpb__DefragmentResponse rs =
        ETCDSERVERPB__DEFRAGMENT_RESPONSE__INIT;
    bool is_packed = !statethread_is_packing(t->service->parts->statethread);

    if (is_packed || clock_ms() >= t->end_ms) {
        rpc_call_reply(call_end(t), &rs.base);
    }
}

static void start_defragment(struct storage_call *t)
{
    statethread_pack(t->service->parts->statethread, STATEDB_DEFRAGMENT);
    t->resume = await_defragment;
}

/* The work continues without the call. So a call does not fail if its timeout
 * is too short for the file: it ends after three quarters of that time. */
static void on_defragment(struct rpc_call *c, const void *m)
{
    uint64_t deadline_ms = rpc_call_deadline(c);
    uint64_t end_ms = UINT64_MAX;

    (void)m; /* the request has no fields */
    if (deadline_ms > 0) {
        /* This is now + (deadline - now) * 3/4, also if the deadline has
         * passed. */
        end_ms = clock_ms() / 4 + deadline_ms / 4 * 3;
    }
    call_new(c, start_defragment)->end_ms = end_ms;
}

static const struct method methods[] = {
    ETCD_METHOD("KV/Compact", compaction_request, METHOD_WRITE, nullptr,
                on_compact),
    ETCD_METHOD("Maintenance/Hash", hash_request, METHOD_ANY_MEMBER, nullptr,
                on_hash),
    ETCD_METHOD("Maintenance/HashKV", hash_kvrequest, METHOD_ANY_MEMBER,
                nullptr, on_hash_kv),
    ETCD_METHOD("Maintenance/Defragment", defragment_request, METHOD_ANY_MEMBER,
                nullptr, on_defragment),
};

const struct method_table storage_service = {methods, ARRAY_LENGTH(methods)};
