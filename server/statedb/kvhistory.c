/*
 * kvhistory.c - reads in steps that alternate between two threads.
 *
 *     kvhistory_range()  ──a single key, in memory──► answered
 *          │
 *          ▼   submit                   ┌── cancelled, refused: freed
 *      AWAY with a thread ────done──► here ──all packed──► answered
 *          ▲                            │
 *          ├──── copy more pairs ───────┤   (another file: from the beginning)
 *          │                            ▼
 *          └──── its turn has come ── PAUSED: much memory is in use
 *
 * While a read is away its scan is that thread's, and the main thread does not
 * touch it.
 */
#include "server/statedb/kvhistory.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/kv/scan.h"

/* Of state.db, in one step. */
#define STEP_ROWS 128
#define STEP_BYTES ((size_t)1 << 20)

TAILQ_HEAD(kvhistory_read_list, kvhistory_read);

struct kvhistory {
    struct kvhistory_config config;
    /* Two, so that what is in memory never waits for the disk. NULL:
     * config.submit */
    struct worker *fetcher, *packer;
    struct kvhistory_read_list reads; /* in order of arrival */
    size_t n_reads, n_paused;
    struct budget memory; /* of all reads */
    bool stopping;
    char too_large[256]; /* the text of the last ST_ANSWER_TOO_LARGE */
};

struct kvhistory_read {
    struct job job; /* first: the step that is away */
    TAILQ_ENTRY(kvhistory_read) link;
    struct kvhistory *owner;
    struct kv_read read;
    kvhistory_done *done; /* NULL: it was called, or the caller has gone */
    void *context;
    atomic_bool unwanted;   /* done is NULL; for the thread */
    bool paused;            /* not away, but waiting for memory, or held */
    kvhistory_piece *piece; /* NULL: the answer is given as a whole */
    bool has_begun;         /* a piece was given */
    bool held;              /* piece() returned false */

    struct buffer head; /* the first bytes of the answer, while no scan has it
                         */

    /* The thread's while the read is away. */
    struct scan *scan;
    uint64_t generation; /* of the file that was read from last */
    const char *error;   /* in the scan's arena; NULL: all went well */

    size_t counted;   /* bytes, in owner->memory */
    uint64_t decided; /* generation of the file that goes with the state */
};

void kvhistory_config_defaults(struct kvhistory_config *c)
{
    *c = (struct kvhistory_config){
        .reads_max = 1000,
        .read_bytes_max = (size_t)256 << 20, /* see ST_ANSWER_TOO_LARGE */
        .bytes_max = (size_t)256 << 20,
    };
}

/* ---- the threads --------------------------------------------------------- */

/* NULL, or what went wrong. */
static const char *fetch(struct statedb *db, const struct scan_absent *a,
                         struct arena *arena, uint64_t *generation)
{
    const struct slice key = {a->pair->key.data, a->pair->key.len};

    if (!statedb_fetch(db, a->mod_revision, a->sub, arena, a->pair,
                       generation)) {
        return arena_printf(arena, "%s", statedb_fetch_error(db));
    }
    if (!slice_equal(key,
                     (struct slice){a->pair->key.data, a->pair->key.len})) {
        return arena_printf(arena, "revision %lld.%lld belongs to another key",
                            (long long)a->mod_revision, (long long)a->sub);
    }
    return NULL;
}

void kvhistory_work(struct job *j)
{
    struct kvhistory_read *r = (struct kvhistory_read *)j;
    size_t start = scan_bytes(r->scan);
    const struct scan_absent *a;

    ASSERT(r->scan != NULL && !r->paused);
    if (atomic_load(&r->unwanted)) {
        scan_free(r->scan); /* here, as it may take long */
        r->scan = NULL;
        return;
    }
    for (size_t rows = 0; rows < STEP_ROWS && r->error == NULL &&
                          scan_bytes(r->scan) - start < STEP_BYTES &&
                          (a = scan_absent(r->scan)) != NULL;
         rows++) {
        r->error = fetch(r->owner->config.statedb, a, scan_arena(r->scan),
                         &r->generation);
        scan_fetched(r->scan);
    }
    if (r->error == NULL && scan_state(r->scan) == SCAN_PACK) {
        scan_pack(r->scan);
    }
}

static void step_done(struct job *j);

static void run(void *context, const struct job_list *jobs)
{
    struct job *j;

    (void)context;
    STAILQ_FOREACH(j, jobs, link)
    {
        if (j->done == step_done) {
            kvhistory_work(j);
        }
    }
    lockwait_end();
}

static void fetch_all(struct statedb *db, struct kvhistory_fetch *f)
{
    for (size_t i = 0; i < f->n && f->error == NULL; i++) {
        f->error = fetch(db, &f->absent[i], f->arena, &f->generation);
    }
}

static void run_fetcher(void *context, const struct job_list *jobs)
{
    struct kvhistory *a = context;
    struct job *j;

    STAILQ_FOREACH(j, jobs, link)
    {
        if (j->done == step_done) {
            kvhistory_work(j);
        } else {
            fetch_all(a->config.statedb, (struct kvhistory_fetch *)j);
        }
    }
    lockwait_end();
}

/* ---- the main thread ----------------------------------------------------- */

static void send_step(struct kvhistory_read *r)
{
    struct kvhistory *a = r->owner;

    if (a->packer == NULL) {
        a->config.submit(a->config.context, &r->job);
    } else if (r->done != NULL && scan_state(r->scan) == SCAN_FETCH) {
        worker_submit(a->fetcher, &r->job);
    } else {
        worker_submit(a->packer, &r->job);
    }
}

static void resume(struct kvhistory_read *r)
{
    ASSERT(r->paused && r->owner->n_paused > 0);
    r->paused = false;
    r->owner->n_paused--;
    send_step(r);
}

/* The oldest one whose answer is gathered in memory. */
static const struct kvhistory_read *first_whole(const struct kvhistory *a)
{
    const struct kvhistory_read *r;

    TAILQ_FOREACH(r, &a->reads, link)
    {
        if (r->piece == NULL) {
            break;
        }
    }
    return r;
}

/* A read that holds no more never waits for others. */
static size_t share(const struct kvhistory *a)
{
    size_t bytes = a->config.memory != NULL ? a->config.memory->max / 4
                                            : a->config.bytes_max;

    return bytes / a->config.reads_max;
}

/* The oldest read always continues, so that it ends. So does one that holds no
 * more than its share of the memory, or gives it away piece by piece. */
static bool has_to_wait(const struct kvhistory_read *r)
{
    const struct kvhistory *a = r->owner;

    if (r->piece != NULL) {
        return r->held;
    }
    return budget_room(&a->memory) == 0 && r->counted > share(a) &&
           r != first_whole(a);
}

static void resume_some(struct kvhistory *a)
{
    struct kvhistory_read *r;

    if (a->n_paused == 0) {
        return;
    }
    TAILQ_FOREACH(r, &a->reads, link)
    {
        if (r->paused && !has_to_wait(r)) {
            resume(r);
        }
    }
}

static void count_bytes(struct kvhistory_read *r)
{
    size_t bytes = r->scan != NULL ? scan_bytes(r->scan) : 0;

    budget_count(&r->owner->memory, &r->counted, bytes);
}

static void read_free(struct kvhistory_read *r)
{
    struct kvhistory *a = r->owner;

    ASSERT(r->done == NULL); /* its caller was answered, or is gone */
    ASSERT(a->n_reads > 0);
    budget_count(&a->memory, &r->counted, 0);
    a->n_reads--;
    TAILQ_REMOVE(&a->reads, r, link);
    scan_free(r->scan);
    free(r);
    if (!a->stopping) {
        resume_some(a);
    }
}

/* The caller gets its result, once. */
static void complete(struct kvhistory_read *r, enum status st,
                     struct buffer *packed, int64_t revision)
{
    kvhistory_done *done = r->done;

    r->done = NULL;
    atomic_store(&r->unwanted, true);
    if (done != NULL) {
        done(r->context, st, packed, revision);
    }
}

static void answer(struct kvhistory_read *r)
{
    struct buffer packed = scan_take_packed(r->scan);

    budget_count(&r->owner->memory, &r->counted, 0); /* now the caller's */
    complete(r, ST_OK, &packed, scan_revision(r->scan));
    buffer_release(&packed);
}

/* Begin, by the state as it is now. */
static enum status decide(struct kvhistory_read *r)
{
    const struct kvhistory_config *c = &r->owner->config;
    enum status st;

    if (r->scan != NULL) {
        r->head = scan_give_up(r->scan);
        scan_free(r->scan);
    }
    r->error = NULL;
    r->scan = scan_new(applier_kv(c->applier), &r->read, &r->head, &st);
    r->decided = r->generation = statedb_generation(c->statedb);
    if (st == ST_COMPACTED && r->read.revision != 0) {
        /* A snapshot has replaced the store. This is a part of the response to
         * a request that was applied: its caller must not take it for
         * refused. */
        return ST_TIMEOUT;
    }
    return st;
}

/* Has another state taken the place of the one that the read began with, or a
 * compaction removed what the read shows? What was read before that is still
 * good if nothing is missing. */
static bool is_overtaken(const struct kvhistory_read *r)
{
    const struct kvhistory_config *c = &r->owner->config;

    return r->generation != r->decided ||
           ((r->error != NULL || scan_state(r->scan) == SCAN_WALK) &&
            (r->decided != statedb_generation(c->statedb) ||
             scan_is_compacted(r->scan, applier_kv(c->applier))));
}

static void die(void *context, const char *why)
{
    (void)context;
    log_die("cannot read an old revision from state.db: %s; exiting, so that "
            "no client gets wrong data; start again, and the next start "
            "repairs or rebuilds the file",
            why);
}

/* Not possible if some of the answer has left. */
static enum status begin_again(struct kvhistory_read *r)
{
    if (!r->has_begun) {
        return decide(r);
    }
    return scan_is_compacted(r->scan, applier_kv(r->owner->config.applier))
               ? ST_COMPACTED
               : ST_NOT_CAUGHT_UP;
}

/* Give away what is packed, if it is given in pieces. */
static void give_piece(struct kvhistory_read *r)
{
    struct buffer packed;

    if (r->piece == NULL || r->held) {
        return;
    }
    packed = scan_take_piece(r->scan);
    if (packed.size > 0) {
        r->has_begun = true;
        r->held = !r->piece(r->context, &packed);
        buffer_release(&packed);
    }
}

/* Then even the oldest read cannot continue. */
static bool is_memory_used_up(const struct kvhistory_read *r)
{
    const struct budget *memory = r->owner->config.memory;

    return memory != NULL && budget_room(memory) == 0 &&
           r->counted > share(r->owner);
}

/* The size of the whole response is not known: the read stops at the limit. */
static void describe_too_large(const struct kvhistory_read *r)
{
    struct kvhistory *a = r->owner;

    snprintf(a->too_large, sizeof(a->too_large),
             "pawl: the response needs %zu bytes of memory after %zu keys, and "
             "the limit is %zu: read fewer keys per request, with limit, or "
             "use RangeStream (pawlctl get --stream)",
             r->counted, scan_count_collected(r->scan),
             a->config.read_bytes_max);
}

/* The read is here and its caller waits. */
static enum status go_on(struct kvhistory_read *r)
{
    enum status st = is_overtaken(r) ? begin_again(r) : ST_OK;

    if (st == ST_OK && scan_state(r->scan) == SCAN_WALK) {
        give_piece(r);
    }

    count_bytes(r);
    if (st == ST_OK && r->counted > r->owner->config.read_bytes_max) {
        describe_too_large(r);
        st = ST_ANSWER_TOO_LARGE;
    }
    if (st == ST_OK && is_memory_used_up(r)) {
        st = ST_OVERLOADED;
    }
    if (st == ST_OK && scan_state(r->scan) == SCAN_WALK && !has_to_wait(r)) {
        scan_walk(r->scan, applier_kv(r->owner->config.applier));
        count_bytes(r); /* many reads may wait for the next step */
    }
    return st;
}

static void step_done(struct job *j)
{
    struct kvhistory_read *r = (struct kvhistory_read *)j;
    const struct kvhistory_config *config = &r->owner->config;
    enum status st;

    /* Once we stop, a lock of another process may be the reason. */
    if (r->scan != NULL && r->error != NULL && !r->owner->stopping &&
        !is_overtaken(r)) {
        config->broken(config->context, r->error);
        return; /* to nothing */
    }
    if (r->done != NULL && r->owner->stopping) {
        complete(r, ST_STOPPED, NULL, 0);
    }
    if (r->done != NULL && (st = go_on(r)) != ST_OK) {
        complete(r, st, NULL, 0);
    }
    if (r->done != NULL && scan_state(r->scan) == SCAN_DONE) {
        answer(r);
        read_free(r);
    } else if (r->scan == NULL || r->owner->stopping) {
        read_free(r);
    } else if (r->done != NULL && scan_state(r->scan) == SCAN_WALK) {
        r->paused = true;
        r->owner->n_paused++;
    } else {
        send_step(r); /* if only to free its memory */
    }
}

/* One key is little work: true if that was all. Not if the response is large
 * already: only steps check the limits. */
static bool answer_at_once(struct kvhistory_read *r)
{
    if (r->read.rq->range_end.len > 0 || scan_bytes(r->scan) > STEP_BYTES) {
        return false;
    }
    scan_walk(r->scan, applier_kv(r->owner->config.applier));
    if (scan_state(r->scan) == SCAN_PACK) {
        scan_pack(r->scan);
    }
    return scan_state(r->scan) == SCAN_DONE;
}

static struct kvhistory_read *
start(struct kvhistory *a, const struct kv_read *read, struct buffer *packed,
      kvhistory_piece *piece, kvhistory_done *done, void *context)
{
    struct kvhistory_read *r = mem_alloc(1, sizeof(*r));
    enum status st;

    r->job.done = step_done;
    r->owner = a;
    r->read = *read;
    r->head = *packed;
    *packed = (struct buffer){0};
    r->piece = piece;
    r->done = done;
    r->context = context;
    TAILQ_INSERT_TAIL(&a->reads, r, link);
    a->n_reads++;
    st = decide(r);
    if (st == ST_OK && !answer_at_once(r)) {
        count_bytes(r);
        send_step(r);
        return r;
    }
    if (st == ST_OK) {
        answer(r);
    } else {
        complete(r, st, NULL, 0);
    }
    read_free(r);
    return NULL;
}

struct kvhistory_read *kvhistory_read_within(struct kvhistory *a,
                                             const struct kv_read *read,
                                             struct buffer *packed,
                                             kvhistory_done *done,
                                             void *context)
{
    return start(a, read, packed, NULL, done, context);
}

struct kvhistory_read *kvhistory_stream(struct kvhistory *a,
                                        const Etcdserverpb__RangeRequest *rq,
                                        kvhistory_piece *piece,
                                        kvhistory_done *done, void *context)
{
    const struct kv_read read = {
        .rq = rq,
        .in_pieces =
            rq->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY};
    struct buffer packed = {0};

    if (a->n_reads >= a->config.reads_max) {
        done(context, ST_OVERLOADED, NULL, 0);
        return NULL;
    }
    return start(a, &read, &packed, read.in_pieces ? piece : NULL, done,
                 context);
}

void kvhistory_resume(struct kvhistory_read *r)
{
    ASSERT(r->held && r->done != NULL);
    r->held = false;
    resume(r);
}

const char *kvhistory_error(const struct kvhistory *a, enum status st)
{
    return st == ST_ANSWER_TOO_LARGE ? a->too_large : status_text(st);
}

struct kvhistory_read *kvhistory_range(struct kvhistory *a,
                                       const Etcdserverpb__RangeRequest *rq,
                                       kvhistory_done *done, void *context)
{
    const struct kv_read read = {.rq = rq};
    struct buffer packed = {0};

    if (a->n_reads >= a->config.reads_max) {
        done(context, ST_OVERLOADED, NULL, 0);
        return NULL;
    }
    buffer_reserve(&packed, a->config.head_bytes);
    memset(packed.data, 0, a->config.head_bytes);
    packed.size = a->config.head_bytes;
    return kvhistory_read_within(a, &read, &packed, done, context);
}

void kvhistory_cancel(struct kvhistory_read *r)
{
    ASSERT(r->done != NULL);
    r->done = NULL;
    atomic_store(&r->unwanted, true);
    if (r->paused) {
        resume(r);
    }
}

void kvhistory_fetch(struct kvhistory *a, struct kvhistory_fetch *f)
{
    f->asked = f->generation = statedb_generation(a->config.statedb);
    f->error = NULL;
    worker_submit(a->fetcher, &f->job);
}

bool kvhistory_has_fetched(const struct kvhistory *a,
                           const struct kvhistory_fetch *f, bool may_be_gone)
{
    if (f->generation != f->asked) {
        return false;
    }
    if (f->error != NULL && !may_be_gone && !a->stopping &&
        f->asked == statedb_generation(a->config.statedb)) {
        a->config.broken(a->config.context, f->error);
    }
    return f->error == NULL;
}

void kvhistory_take_turn(struct kvhistory *a, struct job *j)
{
    worker_submit(a->packer, j);
}

/* ---- life ---------------------------------------------------------------- */

struct kvhistory *kvhistory_new(const struct kvhistory_config *config)
{
    struct kvhistory *a = mem_alloc(1, sizeof(*a));
    struct worker_config wc = {
        .run = run, .context = a, .one_job_per_batch = true};

    a->config = *config;
    if (a->config.broken == NULL) {
        a->config.broken = die;
    }
    a->memory.parent = config->memory;
    a->memory.max = config->bytes_max;
    TAILQ_INIT(&a->reads);
    if (config->submit == NULL) {
        wc.name = "history";
        wc.run = run_fetcher;
        a->fetcher = worker_new(config->base, &wc);
        wc.name = "answers";
        wc.run = run;
        a->packer = worker_new(config->base, &wc);
    }
    return a;
}

void kvhistory_free(struct kvhistory *a)
{
    struct kvhistory_read *r;

    if (a == NULL) {
        return;
    }
    a->stopping = true;
    worker_free(a->fetcher); /* all that is away comes back */
    worker_free(a->packer);
    while ((r = TAILQ_FIRST(&a->reads)) != NULL) { /* paused, or of submit() */
        complete(r, ST_STOPPED, NULL, 0);
        read_free(r);
    }
    ASSERT(a->n_reads == 0 && a->memory.used == 0);
    free(a);
}
