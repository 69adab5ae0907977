/*
 * read.c - linearizable reads (6.4). All reads that arrived before an event
 * loop iteration share one read index, and are completed when that index is
 * applied. A read with a minimum revision waits only until this member has the
 * revision.
 *
 * Each read index that is reached also confirms that this member is in sync. If
 * there are no reads, and a client depends on that, the member requests a read
 * index anyway. This is called a refresh.
 */
#include "server/node/read.h"

#include <stdlib.h>

#include "server/node/internal.h"
#include "server/node/recovery.h"
#include "server/node/reports/table.h"

/* A read index request may be lost, so it is retried with a new number after
 * this time. A late response to the earlier request still counts. */
#define READ_RETRY_MS 500
/* At most this number of batches wait for a read index at a time. Further reads
 * are collected for the next batch. */
#define READ_BATCHES_MAX 2
#define REVISION_WAIT_MS 1000
/* A read index may need two round trips of an election timeout each. With this
 * rate, the next one still arrives within IN_SYNC_TIMEOUTS. */
#define REFRESHES_PER_TIMEOUT 2

LIST_HEAD(read_list, node_read);

/* A batch passes through these states in order, and can be removed in each. */
enum batch_state {
    BATCH_REQUESTED, /* the read index is not known yet */
    BATCH_CONFIRMED, /* the reads with needs_only_index are being served */
    BATCH_APPLYING,  /* the other reads wait until the index is applied */
};

/* The reads that share one read index. */
struct read_batch {
    TAILQ_ENTRY(read_batch) link;
    uint64_t context;      /* the number of its first read index request */
    uint64_t requested_ms; /* the time of its last request */
    raft_id leader;        /* the leader at the time of the first request */
    bool is_slow;          /* there was more than one request */
    enum batch_state state;
    /* The read index, from BATCH_CONFIRMED on. */
    raft_index index;
    /* The batch never had reads. It is not retried, and it does not count for
     * READ_BATCHES_MAX, so it delays no read. */
    bool is_refresh;
    /* The time of its first request plus IN_SYNC_TIMEOUTS election timeouts,
     * in node_boot_ms() time. */
    uint64_t expiry_ms;
    raft_index applied_elsewhere; /* see confirms_in_sync() */
    struct read_list reads;
};

struct node_reads {
    struct read_list unbatched;       /* reads that wait for the next batch */
    TAILQ_HEAD(, read_batch) batches; /* the oldest is first */
    size_t n_unconfirmed; /* batches without a read index, except refreshes */
    uint64_t context;     /* the number of the last read index request */
    size_t n_served;      /* reads of batches completed in this iteration */
    struct read_list by_revision;   /* see node_read_revision() */
    struct read_list until_in_sync; /* see node_await_in_sync() */

    /* The following fields are in node_boot_ms() time. */
    /* The expiry of the newest batch that was reached; 0 before the first. */
    uint64_t in_sync_until_ms;
    uint64_t refresh_ms; /* no refresh starts before this time */

    bool needs_confirmation; /* see node_stay_in_sync() */
    /*
     * The number of ticks since needs_confirmation was set. With a clock, a
     * process that was paused during a refresh would be stale before it has
     * tried again.
     */
    uint64_t unconfirmed_ticks;
};

static bool has_index(const struct read_batch *b)
{
    return b->state != BATCH_REQUESTED;
}

struct node_reads *node_reads_new(uint64_t seed)
{
    struct node_reads *rs = mem_alloc(1, sizeof(*rs));

    rs->context = seed;
    TAILQ_INIT(&rs->batches);
    return rs;
}

static void move_read(struct node_read *r, struct read_list *to)
{
    LIST_REMOVE(r, link);
    LIST_INSERT_HEAD(to, r, link);
}

static void end_reads(struct read_list *list, enum status st)
{
    struct node_read *r;

    while ((r = LIST_FIRST(list)) != nullptr) {
        LIST_REMOVE(r, link);
        r->done(r, st);
    }
}

void node_read(struct node *n, struct node_read *r)
{
    r->deadline_ms = node_now_ms(n) + n->config.request_timeout_ms;
    LIST_INSERT_HEAD(&n->reads->unbatched, r, link);
}

void node_read_revision(struct node *n, struct node_read *r, int64_t revision)
{
    r->revision = revision;
    r->deadline_ms = node_now_ms(n) + REVISION_WAIT_MS;
    LIST_INSERT_HEAD(&n->reads->by_revision, r, link);
}

void node_read_cancel(struct node_read *r)
{
    LIST_REMOVE(r, link);
}

bool node_has_caught_up(const struct node *n)
{
    return n->reads->in_sync_until_ms != 0; /* it has been in sync once */
}

bool node_has_reads(const struct node *n)
{
    return !LIST_EMPTY(&n->reads->unbatched) ||
           !TAILQ_EMPTY(&n->reads->batches) ||
           !LIST_EMPTY(&n->reads->by_revision) ||
           !LIST_EMPTY(&n->reads->until_in_sync);
}

/* ---- is this member in sync? --------------------------------------------- */

/*
 * Returns how long this member counts as in sync after a read index request
 * that succeeds.
 */
static uint64_t in_sync_ms(const struct node *n)
{
    return IN_SYNC_TIMEOUTS * (uint64_t)n->config.election_ms;
}

static uint64_t refresh_interval_ms(const struct node *n)
{
    return n->config.election_ms / REFRESHES_PER_TIMEOUT;
}

bool node_is_in_sync(const struct node *n)
{
    return node_boot_ms(n) < n->reads->in_sync_until_ms;
}

void node_stay_in_sync(struct node *n)
{
    struct node_reads *rs = n->reads;
    /*
     * A read index that is requested now would count until expiry_ms.
     * Requesting it is worthwhile only if that is later by at least one
     * interval.
     */
    uint64_t expiry_ms = node_boot_ms(n) + in_sync_ms(n);

    if (expiry_ms >= rs->in_sync_until_ms + refresh_interval_ms(n)) {
        rs->needs_confirmation = true;
    }
}

uint64_t node_unconfirmed_ms(const struct node *n)
{
    uint64_t until_ms = n->reads->in_sync_until_ms, now_ms = node_boot_ms(n);

    return until_ms == 0 ? UINT64_MAX : now_ms - MIN(now_ms, until_ms);
}

enum status node_check_stale(const struct node *n)
{
    uint64_t unconfirmed_ms = n->reads->unconfirmed_ticks * n->config.tick_ms;

    if (unconfirmed_ms < in_sync_ms(n)) {
        return ST_OK;
    }
    return raft_leader(n->raft) == 0 ? ST_NO_LEADER : ST_NOT_CAUGHT_UP;
}

void node_await_in_sync(struct node *n, struct node_read *r)
{
    node_stay_in_sync(n);
    r->deadline_ms = node_now_ms(n) + n->config.request_timeout_ms;
    LIST_INSERT_HEAD(&n->reads->until_in_sync, r, link);
}

/* Returns the highest applied index that another voter has reported. Without
 * the reports of a quorum it may be any index, so the result is UINT64_MAX. */
static raft_index applied_elsewhere(const struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    size_t n_voters = 0, n_known = 0;
    raft_index highest = 0;

    for (size_t i = 0; i < c->n_servers; i++) {
        raft_id id = c->servers[i].id;
        const Pawl__Peer__V1__Report *report = node_current_report(n, id);

        if (c->servers[i].role == RAFT_LEARNER) {
            continue;
        }
        n_voters++;
        if (report != nullptr || id == n->config.id) {
            n_known++;
        }
        if (report != nullptr && report->applied_index > highest) {
            highest = report->applied_index;
        }
    }
    return n_known > n_voters / 2 ? highest : UINT64_MAX;
}

/*
 * Returns true if this member has reached the batch's read index. Applying that
 * index is sufficient. But all members may need many seconds for a large entry
 * or a backlog, and meanwhile no client would be better off at another member.
 * So it is enough to have the entries, and to keep up with the other voters.
 * This does not hold for the first index after a start, because all members may
 * still be replaying what they had applied before.
 */
static bool confirms_in_sync(const struct node *n, const struct read_batch *b)
{
    raft_index applied = applier_index(n->applier);
    bool has_entries = raft_commit_index(n->raft) >= b->index;
    bool keeps_up = has_entries && applied >= b->applied_elsewhere;

    return applied >= b->index || (keeps_up && node_has_caught_up(n));
}

/* Extend the time for which this member is in sync, by the batches that it has
 * reached. Then complete the reads that wait for that. */
static void update_in_sync(struct node *n)
{
    struct node_reads *rs = n->reads;
    uint64_t before_ms = rs->in_sync_until_ms;
    const struct read_batch *b;

    TAILQ_FOREACH(b, &rs->batches, link)
    {
        if (has_index(b) && b->expiry_ms > rs->in_sync_until_ms &&
            confirms_in_sync(n, b)) {
            rs->in_sync_until_ms = b->expiry_ms;
        }
    }
    if (rs->in_sync_until_ms != before_ms && node_is_in_sync(n)) {
        struct read_list served = LIST_HEAD_INITIALIZER(served);

        rs->needs_confirmation = false;
        rs->unconfirmed_ticks = 0;
        /* The reads are collected first: a done() callback may wait again. */
        while (!LIST_EMPTY(&rs->until_in_sync)) {
            move_read(LIST_FIRST(&rs->until_in_sync), &served);
        }
        end_reads(&served, ST_OK);
    }
}

/* ---- batches ------------------------------------------------------------- */

/* Does the batch count in n_unconfirmed? */
static bool is_unconfirmed(const struct read_batch *b)
{
    return !has_index(b) && !b->is_refresh;
}

/*
 * Remove and free a batch. Any reads that it still has will join the next
 * batch.
 */
static void remove_batch(struct node_reads *rs, struct read_batch *b)
{
    while (!LIST_EMPTY(&b->reads)) {
        move_read(LIST_FIRST(&b->reads), &rs->unbatched);
    }
    if (is_unconfirmed(b)) {
        ASSERT(rs->n_unconfirmed > 0);
        rs->n_unconfirmed--;
    }
    TAILQ_REMOVE(&rs->batches, b, link);
    free(b);
    ASSERT(rs->n_unconfirmed <=
           (TAILQ_EMPTY(&rs->batches) ? 0 : READ_BATCHES_MAX));
}

/* Request a read index, with a new number. Returns false without a leader. */
static bool request_index(struct node *n)
{
    bool requested = raft_read(n->raft, n->reads->context + 1) == RAFT_OK;

    n->reads->context += requested;
    return requested;
}

void node_reads_start(struct node *n)
{
    struct node_reads *rs = n->reads;
    bool takes_reads =
        !LIST_EMPTY(&rs->unbatched) && rs->n_unconfirmed < READ_BATCHES_MAX;
    bool needs_refresh =
        rs->needs_confirmation && node_boot_ms(n) >= rs->refresh_ms;
    struct read_batch *b;
    uint64_t boot_ms;

    if (!(takes_reads || needs_refresh) || !request_index(n)) {
        return;
    }
    /* The request is sent later in this iteration, so this time is a lower
     * bound on its send time. */
    boot_ms = node_boot_ms(n);
    rs->refresh_ms = boot_ms + refresh_interval_ms(n);
    b = mem_alloc(1, sizeof(*b));
    b->context = rs->context;
    b->leader = raft_leader(n->raft);
    b->requested_ms = node_now_ms(n);
    b->expiry_ms = boot_ms + in_sync_ms(n);
    b->is_refresh = !takes_reads;
    if (takes_reads) {
        /* The batch takes over the whole list, whose first read points back to
         * the list's head. */
        b->reads = rs->unbatched;
        LIST_FIRST(&b->reads)->link.le_prev = &LIST_FIRST(&b->reads);
        LIST_INIT(&rs->unbatched);
        rs->n_unconfirmed++;
    }
    TAILQ_INSERT_TAIL(&rs->batches, b, link);
}

/* Complete the reads that need only the index. They are collected first,
 * because a done() callback may cancel other reads. */
static void serve_index(struct node_reads *rs, struct read_batch *b)
{
    struct read_list served = LIST_HEAD_INITIALIZER(served);
    struct node_read *r = LIST_FIRST(&b->reads), *next;

    for (; r != nullptr && rs->n_served < SERVED_READS_MAX; r = next) {
        next = LIST_NEXT(r, link);
        if (r->needs_only_index) {
            r->index = b->index;
            move_read(r, &served);
            rs->n_served++;
        }
    }
    ASSERT(b->state == BATCH_CONFIRMED);
    if (r == nullptr) {
        b->state = BATCH_APPLYING;
    }
    end_reads(&served, ST_OK);
}

/* Complete the reads of a batch whose read index is applied. The batch is
 * removed after its last read. */
static void serve_state(struct node_reads *rs, struct read_batch *b)
{
    while (!LIST_EMPTY(&b->reads) && rs->n_served < SERVED_READS_MAX) {
        struct node_read *r = LIST_FIRST(&b->reads);

        ASSERT(!r->needs_only_index); /* serve_index() has run first */
        LIST_REMOVE(r, link);
        rs->n_served++;
        r->done(r, ST_OK);
    }
    if (LIST_EMPTY(&b->reads)) {
        remove_batch(rs, b);
    }
}

/* A read index is valid for every read that arrived before the index was
 * requested. So a result confirms all batches up to its number. */
void node_read_result(struct node *n, const struct raft_read_result *result)
{
    struct read_batch *b, *next;

    for (b = TAILQ_FIRST(&n->reads->batches); b != nullptr; b = next) {
        next = TAILQ_NEXT(b, link);
        if (has_index(b) || b->context > result->context) {
            continue;
        }
        if (result->ok) {
            if (is_unconfirmed(b)) {
                ASSERT(n->reads->n_unconfirmed > 0);
                n->reads->n_unconfirmed--;
            }
            b->state = BATCH_CONFIRMED;
            b->index = result->index;
            b->applied_elsewhere = applied_elsewhere(n);
        } else if (b->context == result->context) {
            if (b->leader != raft_leader(n->raft)) {
                n->stats.failed_read_indexes += !b->is_refresh;
                n->reads->refresh_ms = 0; /* ask the next leader immediately */
            }
            remove_batch(n->reads, b);
        }
    }
}

/* End the revision reads that need at most this revision, or whose deadline is
 * at most deadline_ms. They are collected first, as in serve_index(). */
static void end_revision_reads(struct node *n, int64_t revision,
                               uint64_t deadline_ms, enum status st)
{
    struct read_list ended = LIST_HEAD_INITIALIZER(ended);
    struct node_read *r, *next;

    for (r = LIST_FIRST(&n->reads->by_revision); r != nullptr; r = next) {
        next = LIST_NEXT(r, link);
        if (r->revision <= revision || r->deadline_ms <= deadline_ms) {
            move_read(r, &ended);
        }
    }
    end_reads(&ended, st);
}

/* No read is served while an entry is only partly applied, because the read
 * would see a state that no revision has. */
void node_reads_serve(struct node *n)
{
    raft_index applied = applier_index(n->applier);
    struct read_batch *b, *next;

    TAILQ_FOREACH(b, &n->reads->batches, link)
    {
        if (b->state == BATCH_CONFIRMED) {
            serve_index(n->reads, b);
        }
    }
    update_in_sync(n);
    if (!applier_is_settled(n->applier)) {
        return;
    }
    for (b = TAILQ_FIRST(&n->reads->batches); b != nullptr; b = next) {
        next = TAILQ_NEXT(b, link);
        if (has_index(b) && b->index <= applied) {
            serve_state(n->reads, b);
        }
    }
    end_revision_reads(n, kv_revision(applier_kv(n->applier)), 0, ST_OK);
}

bool node_reads_may_be_left(const struct node *n)
{
    return n->reads->n_served == SERVED_READS_MAX;
}

void node_reads_begin_iteration(struct node *n)
{
    bool may_be_left = node_reads_may_be_left(n);

    n->reads->n_served = 0;
    if (may_be_left) {
        node_reads_serve(n);
    }
}

bool node_gives_up(const struct node *n, const struct node_read *r,
                   uint64_t now_ms)
{
    return r->give_up_ms != 0 && r->give_up_ms <= now_ms &&
           raft_leader(n->raft) == 0;
}

/* End the overdue reads of the list. Returns true if there were any. */
static bool expire_reads(struct node *n, struct read_list *list,
                         uint64_t now_ms, bool was_sent)
{
    struct node_read *r, *next;
    bool has_ended = false;

    for (r = LIST_FIRST(list); r != nullptr; r = next) {
        next = LIST_NEXT(r, link);
        if (r->deadline_ms <= now_ms || node_gives_up(n, r, now_ms)) {
            LIST_REMOVE(r, link);
            r->done(r, node_timeout_status(n, was_sent));
            has_ended = true;
        }
    }
    return has_ended;
}

/*
 * Returns true if the batch has expired and has no reads. One such batch is
 * kept after startup, because any read index is enough for
 * node_has_caught_up().
 */
static bool is_obsolete(const struct node *n, const struct read_batch *b)
{
    bool has_expired = has_index(b) && b->expiry_ms <= node_boot_ms(n);
    bool is_kept =
        !node_has_caught_up(n) && b == TAILQ_FIRST(&n->reads->batches);

    return has_expired && LIST_EMPTY(&b->reads) && !is_kept;
}

/* Fail the reads that have waited without success for this member to be in
 * sync. */
static void expire_until_in_sync(struct node *n, uint64_t now_ms)
{
    struct read_list ended = LIST_HEAD_INITIALIZER(ended);
    bool is_stale = node_check_stale(n) != ST_OK;
    struct node_read *r, *next;

    for (r = LIST_FIRST(&n->reads->until_in_sync); r != nullptr; r = next) {
        next = LIST_NEXT(r, link);
        if (is_stale || r->deadline_ms <= now_ms ||
            node_gives_up(n, r, now_ms)) {
            move_read(r, &ended);
        }
    }
    end_reads(&ended,
              raft_leader(n->raft) == 0 ? ST_NO_LEADER : ST_NOT_CAUGHT_UP);
}

void node_reads_tick(struct node *n, uint64_t now_ms)
{
    struct read_batch *b, *next;

    if (n->reads->needs_confirmation) {
        n->reads->unconfirmed_ticks++;
    }
    for (b = TAILQ_FIRST(&n->reads->batches); b != nullptr; b = next) {
        next = TAILQ_NEXT(b, link);
        if (has_index(b) && node_cannot_apply(n)) {
            end_reads(&b->reads, ST_NOT_CAUGHT_UP);
        }
        (void)expire_reads(n, &b->reads, now_ms, true);
        if (is_obsolete(n, b)) {
            remove_batch(n->reads, b);
        } else if (is_unconfirmed(b) &&
                   now_ms - b->requested_ms >= READ_RETRY_MS) {
            n->stats.slow_read_indexes += !b->is_slow;
            b->is_slow = true;
            b->requested_ms = now_ms;
            /*
             * The result is ignored: without a leader, the core reports the
             * failure of the first request.
             */
            (void)request_index(n);
        }
    }
    n->stats.slow_read_indexes += expire_reads(n, &n->reads->unbatched, now_ms,
                                               raft_leader(n->raft) != 0);
    end_revision_reads(n, -1, now_ms, ST_NOT_CAUGHT_UP);
    expire_until_in_sync(n, now_ms);
}

void node_reads_stop(struct node *n)
{
    struct read_batch *b;

    while ((b = TAILQ_FIRST(&n->reads->batches)) != nullptr) {
        remove_batch(n->reads, b);
    }
    end_reads(&n->reads->unbatched, ST_STOPPED);
    end_reads(&n->reads->by_revision, ST_STOPPED);
    end_reads(&n->reads->until_in_sync, ST_STOPPED);
}
