/*
 * kvhistory.c - queues the batches of readers, and lends them to the history
 * threads.
 *
 * The main thread never waits for the disk. A reader that needs values from
 * state.db lists them in a batch, and continues when a thread has fetched them.
 * Clients take turns, and large batches have their own threads if there are
 * several, so that one large read does not delay the small ones. The same
 * threads have two more duties. They fetch cold values, that is, newest values
 * that have left the cache, for example when the next Raft entry needs one. And
 * after a snapshot has replaced state.db, each closes its connection to the old
 * file, which would otherwise keep that file's disk space in use.
 *
 * These are the states of a batch:
 *
 *     IDLE --> WAITING --> LENT --> IDLE, and on_fetched()
 *                 ^----------'      the job has ended before this batch
 *
 * A thread has one job at a time, with some of the batches that were waiting.
 * The other batches wait on the main thread, so a batch that is freed releases
 * its memory immediately, even if the disk hangs. A task starts the next jobs.
 * That task runs after the readers that the last job has woken, so fetched
 * values do not pile up before their memory is counted against a client's
 * limit.
 */
#include "server/statedb/kvhistory.h"

#include <stdlib.h>

#include "proto/base/bytes.h"
#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/base/worker.h"
#include "server/kv/cache.h"

/* A batch with more pairs than this is large. */
#define SMALL_PAIRS_MAX 4
/*
 * A job ends at the first of these limits. They are low, because each batch of
 * a job waits for the others, and each pair may need a read from the disk.
 */
#define JOB_PAIRS 16
#define JOB_WORK 256
#define SUBQUEUES 64 /* see struct queue */

TAILQ_HEAD(subqueue, history_batch);

/*
 * The batches that wait for a thread. The client id selects one of the
 * subqueues, which are served round-robin. So a client with many reads delays
 * only its own subqueue.
 */
struct queue {
    struct subqueue subqueues[SUBQUEUES];
    size_t last_served; /* the subqueue that was served last */
    size_t n_batches;
};

struct thread {
    struct kvhistory *history;
    enum statedb_fetcher who;
    struct queue *queue;
    struct worker *worker;
    struct job closing; /* closes a replaced file */
    bool is_closing;    /* that job is submitted, and not done */

    /* statedb_generation() when closing was last submitted. */
    uint64_t generation;

    /* While n_lent is above 0, these fields belong to the thread. */
    struct job job;
    struct history_batch *lent[JOB_PAIRS];
    size_t n_lent, n_fetched;
};

struct history_batch {
    struct batch pairs;
    struct kvhistory *history;
    enum { IDLE, WAITING, LENT } state;
    uint64_t client;
    struct queue *queue;             /* unless IDLE */
    TAILQ_ENTRY(history_batch) link; /* in its subqueue, while WAITING */

    /* NULL: the batch was freed while LENT. */
    void (*on_fetched)(void *context);

    void *context;
    uint64_t generation; /* statedb_generation() when the batch was created */

    /* Why a fetch failed, in the batch's memory; NULL: none. */
    const char *error;

    bool is_corrupt; /* the error is corruption in the file */
};

struct kvhistory {
    struct statedb *db;

    /*
     * The batches that fetch cold values for the next Raft entry, and for
     * kvhistory_get_cold(). Each may be NULL.
     */
    struct history_batch *for_entry, *for_key;

    int64_t key_revision; /* the store's revision when for_key was filled */
    bool is_key_used;     /* for_key was fetched, and a caller has used it */
    struct tasks *tasks;
    /* The task that hands waiting batches to the threads. */
    struct task starter;
    void (*on_corruption)(void *context); /* may be NULL */
    void *corruption_context;
    /*
     * Batches with more than SMALL_PAIRS_MAX pairs wait in `large` if there is
     * a separate thread for them.
     */
    struct queue small, large;
    struct thread threads[STATEDB_READERS];
    size_t n_threads;
};

/* ---- a thread ------------------------------------------------------------ */

static bool read_pair(void *context, int64_t sub, struct arena *arena,
                      Mvccpb__KeyValue *pair)
{
    const struct thread *t = context;
    struct history_batch *b = t->lent[t->n_fetched];
    struct statedb *db = b->history->db;
    enum statedb_fetcher who = t->who;
    const struct slice key = slice_of(pair->key);

    if (!statedb_fetch(db, who, pair->mod_revision, sub, arena, pair)) {
        b->error = arena_printf(arena, "%s", statedb_fetch_error(db, who));
        b->is_corrupt = statedb_fetch_status(db, who) == STATEDB_CORRUPT;
    } else if (!slice_equal(key, slice_of(pair->key))) {
        b->error =
            arena_printf(arena, "revision %lld.%lld belongs to a different key",
                         (long long)pair->mod_revision, (long long)sub);
    }
    return b->error == nullptr;
}

static void fetch_lent(struct thread *t)
{
    size_t work = 0;

    ASSERT(t->n_fetched == 0);
    statedb_begin_fetches(t->history->db, t->who);
    for (; t->n_fetched < t->n_lent && work < JOB_WORK; t->n_fetched++) {
        /* On failure, read_pair() sets the error of the batch. */
        (void)batch_fetch(&t->lent[t->n_fetched]->pairs, read_pair, t, &work);
    }
    statedb_end_fetches(t->history->db, t->who);
    lockwait_end();
}

/* The last thread for reads also closes the fetchers that have no thread. */
static void close_replaced(const struct thread *t)
{
    const struct kvhistory *h = t->history;
    bool is_last_for_reads = (size_t)t->who + 1 == h->n_threads;

    statedb_close_replaced(h->db, t->who);
    if (is_last_for_reads) {
        for (enum statedb_fetcher who = t->who + 1; who < STATEDB_READERS;
             who++) {
            statedb_close_replaced(h->db, who);
        }
    }
}

static void run(void *context, const struct job_list *jobs)
{
    struct thread *t = context;
    const struct job *j;

    STAILQ_FOREACH(j, jobs, link)
    {
        if (j == &t->closing) {
            close_replaced(t);
        } else {
            fetch_lent(t);
        }
    }
}

/* ---- jobs ---------------------------------------------------------------- */

static struct subqueue *subqueue_of(const struct history_batch *b)
{
    return &b->queue->subqueues[b->client % SUBQUEUES];
}

static void enqueue(struct history_batch *b, bool is_first)
{
    b->state = WAITING;
    b->queue->n_batches++;
    if (is_first) {
        TAILQ_INSERT_HEAD(subqueue_of(b), b, link);
    } else {
        TAILQ_INSERT_TAIL(subqueue_of(b), b, link);
    }
}

static void dequeue(struct history_batch *b)
{
    ASSERT(b->state == WAITING && b->queue->n_batches > 0);
    b->queue->n_batches--;
    TAILQ_REMOVE(subqueue_of(b), b, link);
}

/* Lend up to n batches to an idle thread. */
static void start_job(struct thread *t, size_t n)
{
    struct queue *q = t->queue;
    size_t n_pairs = 0;

    ASSERT(t->n_lent == 0 && n > 0);
    while (t->n_lent < n && n_pairs < JOB_PAIRS && q->n_batches > 0) {
        struct history_batch *b;

        q->last_served = (q->last_served + 1) % SUBQUEUES;
        b = TAILQ_FIRST(&q->subqueues[q->last_served]);
        if (b != nullptr) {
            dequeue(b);
            b->state = LENT;
            t->lent[t->n_lent++] = b;
            /* Each batch counts at least once, so t->lent cannot overflow. */
            n_pairs += MAX(batch_count(&b->pairs), 1);
        }
    }
    t->n_fetched = 0;
    worker_submit(t->worker, &t->job);
}

static size_t count_idle(const struct kvhistory *h, const struct queue *q)
{
    size_t n = 0;

    for (size_t i = 0; i < h->n_threads; i++) {
        if (h->threads[i].queue == q && h->threads[i].n_lent == 0) {
            n++;
        }
    }
    return n;
}

/* Divide the batches of each queue evenly among its idle threads. */
static size_t start_jobs(struct task *starter, size_t work_max)
{
    struct kvhistory *h = CONTAINER_OF(starter, struct kvhistory, starter);

    (void)work_max;
    for (struct thread *t = h->threads; t < h->threads + h->n_threads; t++) {
        size_t n = t->queue->n_batches, n_idle = count_idle(h, t->queue);

        if (n > 0 && n_idle > 0 && t->n_lent == 0) {
            start_job(t, (n + n_idle - 1) / n_idle);
        }
    }
    return 1;
}

static void job_done(struct job *j)
{
    struct thread *t = CONTAINER_OF(j, struct thread, job);
    struct kvhistory *h = t->history;

    ASSERT(t->n_fetched <= t->n_lent);
    /*
     * The batches that the job did not reach return to the front of the queue.
     * They go back in reverse order, so that they keep their order.
     */
    for (size_t end = t->n_lent; end > t->n_fetched; end--) {
        struct history_batch *b = t->lent[end - 1];

        enqueue(b, true);
        t->queue->last_served = (b->client + SUBQUEUES - 1) % SUBQUEUES;
        if (b->on_fetched == nullptr) {
            history_batch_free(b);
        }
    }
    for (size_t i = 0; i < t->n_fetched; i++) {
        struct history_batch *b = t->lent[i];

        b->state = IDLE;
        if (b->on_fetched == nullptr) {
            history_batch_free(b);
        } else {
            b->on_fetched(b->context);
        }
    }
    t->n_lent = 0;
    if (t->queue->n_batches > 0) {
        task_wake(h->tasks, &h->starter);
    }
}

static void closed(struct job *j)
{
    CONTAINER_OF(j, struct thread, closing)->is_closing = false;
}

struct kvhistory *kvhistory_new(struct event_base *base, struct statedb *db,
                                enum statedb_fetcher who, size_t n_threads,
                                struct tasks *tasks)
{
    struct kvhistory *h = mem_alloc(1, sizeof(*h));

    ASSERT(n_threads > 0 && who + n_threads <= STATEDB_FETCHERS);
    h->db = db;
    h->tasks = tasks;
    h->starter.step = start_jobs;
    h->n_threads = n_threads;
    for (size_t i = 0; i < SUBQUEUES; i++) {
        TAILQ_INIT(&h->small.subqueues[i]);
        TAILQ_INIT(&h->large.subqueues[i]);
    }
    for (size_t i = 0; i < n_threads; i++) {
        struct thread *t = &h->threads[i];
        const struct worker_config config = {
            .name = who == STATEDB_FOR_READS ? "history" : "values",
            .uses_disk = true,
            .run = run,
            .context = t};

        t->history = h;
        t->who = (enum statedb_fetcher)(who + i);
        /* Every fourth thread serves large batches, from the second one on. */
        t->queue = i % 4 == 1 ? &h->large : &h->small;
        t->job.done = job_done;
        t->closing.done = closed;
        t->worker = worker_new(base, &config);
    }
    return h;
}

void kvhistory_set_on_corruption(struct kvhistory *h,
                                 void (*on_corruption)(void *context),
                                 void *context)
{
    h->on_corruption = on_corruption;
    h->corruption_context = context;
}

void kvhistory_close_replaced(struct kvhistory *h)
{
    uint64_t generation = statedb_generation(h->db);

    for (struct thread *t = h->threads; t < h->threads + h->n_threads; t++) {
        if (t->generation != generation && !t->is_closing) {
            t->generation = generation;
            t->is_closing = true;
            worker_submit(t->worker, &t->closing);
        }
    }
}

void kvhistory_free(struct kvhistory *h)
{
    if (h == nullptr) {
        return;
    }
    history_batch_free(h->for_entry);
    history_batch_free(h->for_key);
    for (size_t i = 0; i < h->n_threads; i++) {
        worker_free(h->threads[i].worker);
        ASSERT(h->threads[i].n_lent == 0);
    }
    ASSERT(h->small.n_batches == 0 && h->large.n_batches == 0);
    task_dequeue(&h->starter);
    free(h);
}

/* ---- batches ------------------------------------------------------------- */

static uint64_t generation_of(const struct kvhistory *h)
{
    return h != nullptr ? statedb_generation(h->db) : 0;
}

struct history_batch *history_batch_new(struct kvhistory *h, uint64_t client,
                                        void (*on_fetched)(void *context),
                                        void *context)
{
    struct history_batch *b = mem_alloc(1, sizeof(*b));

    batch_init(&b->pairs);
    b->history = h;
    b->client = client;
    b->on_fetched = on_fetched;
    b->context = context;
    b->generation = generation_of(h);
    return b;
}

void history_batch_free(struct history_batch *b)
{
    if (b == nullptr) {
        return;
    }
    if (b->state == LENT) {
        b->on_fetched = nullptr; /* job_done() frees it */
        return;
    }
    if (b->state == WAITING) {
        dequeue(b);
    }
    batch_release(&b->pairs);
    free(b);
}

void history_batch_fetch(struct history_batch *b)
{
    struct kvhistory *h = b->history;
    bool is_large = batch_count(&b->pairs) > SMALL_PAIRS_MAX;
    bool has_thread_for_large = h->n_threads > 1;

    ASSERT(b->state == IDLE && b->error == nullptr && b->on_fetched != nullptr);
    b->queue = is_large && has_thread_for_large ? &h->large : &h->small;
    enqueue(b, false);
    if (count_idle(h, b->queue) > 0) {
        task_wake(h->tasks, &h->starter);
    }
}

struct batch *history_batch_pairs(struct history_batch *b)
{
    ASSERT(b->state == IDLE);
    return &b->pairs;
}

bool history_batch_is_valid(const struct history_batch *b, bool is_compacted)
{
    ASSERT(b->state == IDLE);
    if (b->generation != generation_of(b->history)) {
        return false;
    }
    if (b->error != nullptr && !is_compacted) {
        if (b->is_corrupt && b->history->on_corruption != nullptr) {
            b->history->on_corruption(b->history->corruption_context);
        }
        log_die("cannot read a revision from state.db: %s; exiting to avoid "
                "serving corrupt data. On restart, pawld will repair the file "
                "or log recovery instructions",
                b->error);
    }
    return b->error == nullptr;
}

/* ---- cold values --------------------------------------------------------- */

/*
 * The batches for_entry and for_key need no callback, because their state is
 * polled in each event loop iteration or tick.
 */
static void ignore_fetched(void *context)
{
    (void)context;
}

/*
 * If a snapshot was installed meanwhile, the fetched values are dropped,
 * because the new store has not asked for them.
 */
void kvhistory_supply_entry(struct kvhistory *h, struct kv *kv)
{
    if (h->for_entry == nullptr || h->for_entry->state != IDLE) {
        return;
    }
    if (history_batch_is_valid(h->for_entry, false)) {
        kv_supply_wanted(kv, &h->for_entry->pairs);
    }
    history_batch_free(h->for_entry);
    h->for_entry = nullptr;
}

void kvhistory_fetch_for_entry(struct kvhistory *h, const struct kv *kv)
{
    if (h->for_entry == nullptr && kv_is_waiting(kv)) {
        h->for_entry = history_batch_new(h, 0, ignore_fetched, nullptr);
        kv_add_wanted(kv, &h->for_entry->pairs);
        history_batch_fetch(h->for_entry);
    }
}

bool kvhistory_get_cold(struct kvhistory *h, const struct kv *kv,
                        struct kv_change *pair)
{
    const Mvccpb__KeyValue *fetched;
    uint32_t sub;

    if (h->for_key == nullptr) {
        h->for_key = history_batch_new(h, 0, ignore_fetched, nullptr);
        h->key_revision = kv_revision(kv);
        kv_add_cold(kv, pair->key, &h->for_key->pairs);
        history_batch_fetch(h->for_key);
    }
    h->is_key_used = h->for_key->state == IDLE;
    if (!h->is_key_used ||
        !history_batch_is_valid(h->for_key,
                                h->key_revision < kv_compacted(kv))) {
        return false;
    }
    fetched = batch_next_fetched(&h->for_key->pairs, &(size_t){}, &sub);
    if (fetched->mod_revision != pair->mod_revision || sub != pair->sub) {
        return false;
    }
    pair->value = slice_of(fetched->value);
    return true;
}

void kvhistory_tick(struct kvhistory *h)
{
    if (h->is_key_used) {
        history_batch_free(h->for_key);
        h->for_key = nullptr;
        h->is_key_used = false;
    }
}
