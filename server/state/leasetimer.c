/*
 * leasetimer.c - decides when leases expire, and which remaining TTLs a
 * checkpoint must record. It runs only on the leader. Each lease is in a heap,
 * ordered by due_ms: the next time at which the timer must look at it.
 *
 * state     due_ms            reached when
 * fresh     0                 it is granted, or its checkpoint is cleared:
 *                             applying reads no clock, so its expiry time is
 *                             not known yet
 * running   keepalive overdue a timed call finds it fresh, or it is renewed
 * overdue   expiry_ms         no keepalive came; a checkpoint records expiry_ms
 * renewing  NEVER             it is renewed while its expiry is checkpointed
 * expired   NEVER, or a retry leases_expired() has reported it
 *
 * A lease with regular keepalives needs nothing in the log. A lease without
 * keepalives needs a single checkpoint, however long it lives, because then the
 * lease time alone advances.
 *
 * Invariants, which leases_check_timer() asserts: While the clock runs, the
 * heap has every lease once, ordered by (due_ms, id); otherwise it is empty. A
 * fresh lease is due immediately. A lease with a checkpointed expiry time has
 * has_checkpoint set, so a keepalive cannot extend it without a checkpoint. A
 * renewing lease has has_checkpoint set and is never due, so it cannot expire
 * while its keepalive waits. checkpoint_queue holds exactly the leases with
 * is_queued.
 */
#include "server/state/leasetimer.h"

#include <stdlib.h>

#include "proto/base/array.h"

#define NEVER UINT64_MAX

/* The expiry time of a new lease is checkpointed if it has no keepalive within
 * this time. Clients that renew a lease at all usually begin immediately. */
#define FIRST_KEEPALIVE_MS 5000
/* A checkpoint advances the lease time at least this often, while any expiry
 * time is checkpointed. */
#define TIME_STEP_MS 10000
/* The lower bound of checkpoint_delay_ms(). */
#define CHECKPOINT_DELAY_MS_MIN 500

/* The maximum number of overdue leases that one call of leases_expired()
 * handles. */
#define OVERDUE_MAX 2000

/* ---- the heap ------------------------------------------------------------ */

static bool is_before(const struct lease *a, const struct lease *b)
{
    return a->due_ms < b->due_ms || (a->due_ms == b->due_ms && a->id < b->id);
}

static void heap_set(struct leases *ls, size_t heap_index, struct lease *l)
{
    ls->heap[heap_index] = l;
    l->heap_index = heap_index;
}

/* Insert l into the heap, starting at the free position heap_index and moving
 * up or down. */
static void heap_sift(struct leases *ls, size_t heap_index, struct lease *l)
{
    while (heap_index > 0 && is_before(l, ls->heap[(heap_index - 1) / 2])) {
        heap_set(ls, heap_index, ls->heap[(heap_index - 1) / 2]);
        heap_index = (heap_index - 1) / 2;
    }
    for (;;) {
        size_t child = 2 * heap_index + 1;

        if (child + 1 < ls->n_heap &&
            is_before(ls->heap[child + 1], ls->heap[child])) {
            child++;
        }
        if (child >= ls->n_heap || !is_before(ls->heap[child], l)) {
            break;
        }
        heap_set(ls, heap_index, ls->heap[child]);
        heap_index = child;
    }
    heap_set(ls, heap_index, l);
}

static void heap_add(struct leases *ls, struct lease *l)
{
    ARRAY_PUSH(ls->heap, ls->n_heap, ls->heap_capacity, l);
    heap_sift(ls, ls->n_heap - 1, l);
}

static void heap_remove(struct leases *ls, struct lease *l)
{
    struct lease *last = ls->heap[ls->n_heap - 1];

    ASSERT(ls->heap[l->heap_index] == l);
    ls->n_heap--;
    if (last != l) {
        heap_sift(ls, l->heap_index, last);
    }
}

static void set_due(struct leases *ls, struct lease *l, uint64_t due_ms)
{
    l->due_ms = due_ms;
    heap_sift(ls, l->heap_index, l);
}

/* ---- the list of leases for the next checkpoint -------------------------- */

static void dequeue_checkpoint(struct leases *ls, struct lease *l)
{
    if (l->is_queued) {
        TAILQ_REMOVE(&ls->checkpoint_queue, l, link);
        l->is_queued = false;
    }
}

static void enqueue_checkpoint(struct leases *ls, struct lease *l)
{
    dequeue_checkpoint(ls, l);
    l->is_queued = true;
    if (l->renewing) {
        TAILQ_INSERT_HEAD(&ls->checkpoint_queue, l, link);
    } else {
        TAILQ_INSERT_TAIL(&ls->checkpoint_queue, l, link);
    }
}

/* ---- applied commands ---------------------------------------------------- */

void leasetimer_granted(struct leases *ls, struct lease *l)
{
    l->number = ++ls->last_number;
    if (ls->clock_runs) {
        l->fresh = true;
        heap_add(ls, l);
    }
}

void leasetimer_checkpointed(struct leases *ls, struct lease *l)
{
    if (!ls->clock_runs) {
        return;
    }
    l->has_checkpoint = l->checkpointed_ms != 0;
    /*
     * The checkpointed expiry time was cleared. The full TTL starts with the
     * next call that takes the current time as an argument.
     */
    if (!l->has_checkpoint) {
        dequeue_checkpoint(ls, l);
        l->renewing = false;
        l->fresh = true;
        set_due(ls, l, 0);
    }
}

void leasetimer_revoked(struct leases *ls, struct lease *l)
{
    if (ls->clock_runs) {
        dequeue_checkpoint(ls, l);
        heap_remove(ls, l);
    }
}

/* ---- timers -------------------------------------------------------------- */

static uint64_t ttl_ms(const struct lease *l)
{
    return (uint64_t)l->ttl_s * 1000;
}

/*
 * Returns how soon remaining TTLs must be checkpointed: within a quarter of the
 * current duration of a leadership term. Then each term reduces the remaining
 * TTLs, and repeated elections cannot keep a lease alive (I2).
 */
static uint64_t checkpoint_delay_ms(const struct leases *ls, uint64_t now_ms)
{
    return MAX(MAX(now_ms - ls->started_ms, ls->previous_leader_ms) / 4,
               CHECKPOINT_DELAY_MS_MIN);
}

/*
 * Returns how long to wait for a keepalive before the expiry time of the lease
 * is checkpointed. Most clients renew when a third of the TTL has
 * passed, some at half of it. If it were checkpointed by then, their keepalives
 * would have to wait for the log.
 */
static uint64_t keepalive_wait_ms(const struct leases *ls,
                                  const struct lease *l, uint64_t now_ms)
{
    uint64_t ms = MIN(ttl_ms(l) / 3 * 2, checkpoint_delay_ms(ls, now_ms));

    return l->was_renewed ? ms : MIN(ms, FIRST_KEEPALIVE_MS);
}

/* Restarts the full TTL of the lease at now_ms. */
static void run_from(struct leases *ls, struct lease *l, uint64_t now_ms)
{
    dequeue_checkpoint(ls, l);
    l->fresh = l->is_inherited = false;
    l->expiry_ms = now_ms + ttl_ms(l);
    set_due(ls, l, now_ms + keepalive_wait_ms(ls, l, now_ms));
}

/* Start the TTL of the fresh leases, which are at the top of the heap. */
static void start_fresh(struct leases *ls, uint64_t now_ms)
{
    while (ls->n_heap > 0 && ls->heap[0]->fresh) {
        run_from(ls, ls->heap[0], now_ms);
    }
}

int64_t lease_usual_min_s(uint64_t election_ms)
{
    return (int64_t)((3 * election_ms / 2 + 999) / 1000);
}

/* Starts the timer of an existing lease on a new leader. */
static void start_lease(struct leases *ls, struct lease *l, uint64_t now_ms,
                        uint64_t election_ms)
{
    uint64_t left_ms = ttl_ms(l);
    /*
     * A lease below the usual minimum TTL gets no extra time, because its
     * client has asked for fast failover. That client gives up its lock anyway
     * once the TTL has passed without a renewal.
     */
    uint64_t extra_ms =
        l->ttl_s >= lease_usual_min_s(election_ms) ? election_ms : 0;

    l->fresh = l->is_queued = l->renewing = false;
    l->was_renewed = l->is_inherited = true;
    l->has_checkpoint = l->checkpointed_ms != 0;
    if (l->has_checkpoint) {
        left_ms = l->checkpointed_ms > ls->time_ms
                      ? l->checkpointed_ms - ls->time_ms
                      : 0;
    }
    l->expiry_ms = now_ms + left_ms + extra_ms;
    l->due_ms =
        l->has_checkpoint
            ? l->expiry_ms
            : MIN(l->expiry_ms, now_ms + keepalive_wait_ms(ls, l, now_ms));
    heap_add(ls, l);
}

void leases_start_clock(struct leases *ls, uint64_t now_ms,
                        uint64_t election_ms, uint64_t previous_leader_ms)
{
    struct index_cursor cursor;

    ls->n_heap = 0;
    TAILQ_INIT(&ls->checkpoint_queue);
    ls->clock_runs = true;
    ls->started_ms = now_ms;
    ls->started_time_ms = ls->time_ms;
    ls->previous_leader_ms = previous_leader_ms;
    for (struct index_item *item =
             index_seek(ls->by_id, (struct slice){nullptr, 0}, true, &cursor);
         item != nullptr; item = index_next(&cursor)) {
        start_lease(ls, (struct lease *)item, now_ms, election_ms);
    }
}

void leases_stop_clock(struct leases *ls)
{
    ls->clock_runs = false;
    ls->n_heap = 0;
    TAILQ_INIT(&ls->checkpoint_queue);
}

int64_t lease_renew(struct leases *ls, int64_t id, uint64_t now_ms)
{
    struct lease *l = lease_find(ls, id);

    if (l == nullptr || !ls->clock_runs || l->granted_index == LEASE_ORPHANED) {
        return 0;
    }
    start_fresh(ls, now_ms);
    if (l->renewing) {
        return LEASE_RENEWS_LATER;
    }
    if (now_ms >= l->expiry_ms) {
        return 0;
    }
    l->was_renewed = true;
    l->number = ++ls->last_number;
    if (l->has_checkpoint) {
        l->renewing = true;
        enqueue_checkpoint(ls, l);
        set_due(ls, l, NEVER);
        return LEASE_RENEWS_LATER;
    }
    run_from(ls, l, now_ms);
    return l->ttl_s;
}

bool lease_is_renewing(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr && ls->clock_runs && l->renewing;
}

bool lease_renewal_is_logged(const struct leases *ls, int64_t id)
{
    return lease_is_renewing(ls, id) && !lease_find(ls, id)->is_queued;
}

void lease_expect_revoke(struct leases *ls, int64_t id, uint64_t index)
{
    struct lease *l = lease_find(ls, id);

    if (l != nullptr) {
        l->expected_revoke = MAX(l->expected_revoke, index);
    }
}

uint64_t lease_expected_revoke(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr ? l->expected_revoke : 0;
}

bool lease_has_expired(const struct leases *ls, int64_t id, uint64_t now_ms)
{
    const struct lease *l = lease_find(ls, id);
    bool is_aging = l != nullptr && ls->clock_runs && !l->fresh && !l->renewing;

    return is_aging && now_ms >= l->expiry_ms;
}

int64_t lease_remaining_s(const struct leases *ls, int64_t id, uint64_t now_ms)
{
    const struct lease *l = lease_find(ls, id);

    if (l == nullptr || !ls->clock_runs) {
        return -1;
    }
    if (l->fresh) {
        return l->ttl_s;
    }
    return now_ms < l->expiry_ms ? (int64_t)((l->expiry_ms - now_ms) / 1000)
                                 : 0;
}

uint64_t lease_renewed_ms(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);
    bool is_known =
        l != nullptr && ls->clock_runs && !l->fresh && !l->is_inherited;

    return is_known ? l->expiry_ms - ttl_ms(l) : 0;
}

struct lease_expiry lease_expiry(const struct leases *ls, int64_t id,
                                 uint64_t now_ms)
{
    const struct lease *l = lease_find(ls, id);
    bool has_end;

    ASSERT(l != nullptr);
    has_end = ls->clock_runs && !l->fresh;
    return (struct lease_expiry){
        id, has_end ? l->expiry_ms : now_ms + ttl_ms(l), l->number};
}

size_t leases_expired(struct leases *ls, uint64_t now_ms, int64_t *ids,
                      size_t max, size_t keys_max)
{
    size_t n = 0, n_keys = 0, n_overdue = 0;

    start_fresh(ls, now_ms);
    while (n < max && n_keys < keys_max && n_overdue < OVERDUE_MAX &&
           ls->n_heap > 0 && ls->heap[0]->due_ms <= now_ms) {
        struct lease *l = ls->heap[0];

        /* The keepalive is overdue, so the next checkpoint records the expiry
         * time. */
        if (l->due_ms < l->expiry_ms) {
            enqueue_checkpoint(ls, l);
            set_due(ls, l, l->expiry_ms);
            n_overdue++;
            continue;
        }
        ids[n++] = l->id;
        n_keys += lease_key_count(ls, l->id);
        dequeue_checkpoint(ls, l);
        set_due(ls, l, NEVER);
    }
    return n;
}

void lease_expire_again(struct leases *ls, int64_t id, uint64_t due_ms)
{
    struct lease *l = lease_find(ls, id);

    if (l != nullptr && ls->clock_runs && l->due_ms == NEVER) {
        set_due(ls, l, MAX(due_ms, l->expiry_ms));
    }
}

/* ---- checkpoints --------------------------------------------------------- */

size_t leases_to_log(const struct leases *ls, uint64_t now_ms, int64_t *ids,
                     uint64_t *remaining_ms, size_t n_max)
{
    const struct lease *l;
    size_t n = 0;

    TAILQ_FOREACH(l, &ls->checkpoint_queue, link)
    {
        if (n == n_max) {
            break;
        }
        /* Skip a lease that is past its expiry time, because it is about to be
         * revoked. */
        if (l->renewing || now_ms < l->expiry_ms) {
            ids[n] = l->id;
            remaining_ms[n++] = l->renewing ? 0 : l->expiry_ms - now_ms;
        }
    }
    return n;
}

void lease_mark_logged(struct leases *ls, int64_t id)
{
    struct lease *l = lease_find(ls, id);

    ASSERT(l != nullptr && l->is_queued);
    dequeue_checkpoint(ls, l);
    l->has_checkpoint = true;
}

bool leases_have_renewals(const struct leases *ls)
{
    return !TAILQ_EMPTY(&ls->checkpoint_queue) &&
           TAILQ_FIRST(&ls->checkpoint_queue)->renewing;
}

uint64_t leases_time_now(const struct leases *ls, uint64_t now_ms)
{
    return ls->started_time_ms + (now_ms - ls->started_ms);
}

bool leases_time_is_old(const struct leases *ls, uint64_t now_ms)
{
    return ls->n_checkpointed > 0 &&
           leases_time_now(ls, now_ms) - ls->time_ms >=
               MIN(TIME_STEP_MS, checkpoint_delay_ms(ls, now_ms));
}

/* ---- invariants ---------------------------------------------------------- */

void leases_check_timer(const struct leases *ls)
{
    const struct lease *l;
    size_t n_queued = 0;

    ASSERT(ls->n_heap == (ls->clock_runs ? leases_count(ls) : 0));
    for (size_t i = 0; i < ls->n_heap; i++) {
        l = ls->heap[i];
        ASSERT(l->heap_index == i &&
               (i == 0 || is_before(ls->heap[(i - 1) / 2], l)));
        ASSERT(!l->fresh || l->due_ms == 0);
        ASSERT(l->checkpointed_ms == 0 || l->has_checkpoint);
        ASSERT(!l->renewing || (l->has_checkpoint && l->due_ms == NEVER));
        n_queued += l->is_queued;
    }
    TAILQ_FOREACH(l, &ls->checkpoint_queue, link)
    {
        ASSERT(l->is_queued);
        n_queued--;
    }
    ASSERT(n_queued == 0);
}
