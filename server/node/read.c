/*
 * read.c - linearizable reads: all reads that arrived in a round share one read
 * index (6.4). They are completed when it is applied. Reads with a minimum
 * revision wait only for this member.
 */
#include <stdlib.h>

#include "server/node/internal.h"

/* A read index request without a response is repeated under a new number,
 * because it may be lost. A late response to an earlier one counts too. */
#define READ_RETRY_MS 500
/* Unconfirmed batches at a time; further reads wait for the next one. */
#define READ_BATCHES_MAX 2
#define REVISION_WAIT_MS 1000

static void move_reads(struct read_list *from, struct read_list *to)
{
    struct node_read *r;

    while ((r = LIST_FIRST(from)) != NULL) {
        LIST_REMOVE(r, link);
        LIST_INSERT_HEAD(to, r, link);
    }
}

static void end_reads(struct read_list *list, enum status st)
{
    struct node_read *r;

    while ((r = LIST_FIRST(list)) != NULL) {
        LIST_REMOVE(r, link);
        r->done(r, st);
    }
}

void node_read(struct node *n, struct node_read *r)
{
    r->deadline_ms = node_now_ms(n) + n->config.request_timeout_ms;
    LIST_INSERT_HEAD(&n->new_reads, r, link);
}

void node_read_revision(struct node *n, struct node_read *r, int64_t revision)
{
    r->revision = revision;
    r->deadline_ms = node_now_ms(n) + REVISION_WAIT_MS;
    LIST_INSERT_HEAD(&n->revision_reads, r, link);
}

void node_read_cancel(struct node_read *r)
{
    LIST_REMOVE(r, link);
}

bool node_has_caught_up(const struct node *n)
{
    return n->has_caught_up;
}

static void remove_batch(struct node *n, struct read_batch *b)
{
    if (!b->confirmed) {
        n->read_batches_unconfirmed--;
    }
    TAILQ_REMOVE(&n->read_batches, b, link);
    free(b);
}

/* Not confirmed: its reads join the next batch. */
static void give_up_batch(struct node *n, struct read_batch *b)
{
    move_reads(&b->reads, &n->new_reads);
    remove_batch(n, b);
}

/* Request a read index, with a new number. */
static bool ask(struct node *n)
{
    bool asked = raft_read(n->raft, n->read_context + 1) == RAFT_OK;

    n->read_context += asked;
    return asked;
}

void node_reads_start(struct node *n)
{
    struct read_batch *b;

    if (LIST_EMPTY(&n->new_reads) ||
        n->read_batches_unconfirmed >= READ_BATCHES_MAX || !ask(n)) {
        return;
    }
    b = mem_alloc(1, sizeof(*b));
    b->context = n->read_context;
    b->leader = raft_leader(n->raft);
    b->asked_ms = node_now_ms(n);
    LIST_INIT(&b->reads);
    b->reads = n->new_reads;
    LIST_FIRST(&b->reads)->link.le_prev = &LIST_FIRST(&b->reads);
    LIST_INIT(&n->new_reads);
    n->read_batches_unconfirmed++;
    TAILQ_INSERT_TAIL(&n->read_batches, b, link);
}

/* Collect them first: a done() callback may cancel other reads. */
static void serve_index(struct read_batch *b)
{
    struct read_list served = LIST_HEAD_INITIALIZER(served);
    struct node_read *r, *next;

    for (r = LIST_FIRST(&b->reads); r != NULL; r = next) {
        next = LIST_NEXT(r, link);
        if (r->needs_only_index) {
            r->index = b->index;
            LIST_REMOVE(r, link);
            LIST_INSERT_HEAD(&served, r, link);
        }
    }
    end_reads(&served, ST_OK);
}

/* A read index that was requested after a read arrived is valid for it. So a
 * result confirms all batches up to its number. */
void node_read_result(struct node *n, const struct raft_read_result *result)
{
    struct read_batch *b, *next;

    for (b = TAILQ_FIRST(&n->read_batches); b != NULL; b = next) {
        next = TAILQ_NEXT(b, link);
        if (b->confirmed || b->context > result->context) {
            continue;
        }
        if (result->ok) {
            b->confirmed = true;
            b->index = result->index;
            n->read_batches_unconfirmed--;
            serve_index(b);
        } else if (b->context == result->context) {
            n->figures.failed_read_indexes += b->leader != raft_leader(n->raft);
            give_up_batch(n, b);
        }
    }
}

/* End those that need at most this revision, or whose deadline is at most this
 * time. Collect them first, as above. */
static void end_revision_reads(struct node *n, int64_t revision,
                               uint64_t deadline_ms, enum status st)
{
    struct read_list ended = LIST_HEAD_INITIALIZER(ended);
    struct node_read *r, *next;

    for (r = LIST_FIRST(&n->revision_reads); r != NULL; r = next) {
        next = LIST_NEXT(r, link);
        if (r->revision <= revision || r->deadline_ms <= deadline_ms) {
            LIST_REMOVE(r, link);
            LIST_INSERT_HEAD(&ended, r, link);
        }
    }
    end_reads(&ended, st);
}

void node_reads_serve(struct node *n)
{
    raft_index applied = applier_index(n->applier);
    struct read_batch *b, *next;

    if (!applier_is_settled(n->applier)) {
        return;
    }
    for (b = TAILQ_FIRST(&n->read_batches); b != NULL; b = next) {
        next = TAILQ_NEXT(b, link);
        if (b->confirmed && b->index <= applied) {
            n->has_caught_up = true;
            end_reads(&b->reads, ST_OK);
            remove_batch(n, b);
        }
    }
    end_revision_reads(n, kv_revision(applier_kv(n->applier)), 0, ST_OK);
}

bool node_gives_up(const struct node *n, const struct node_read *r,
                   uint64_t now_ms)
{
    return r->give_up_ms != 0 && r->give_up_ms <= now_ms &&
           raft_leader(n->raft) == 0;
}

/* True if any read has ended. */
static bool expire_reads(struct node *n, struct read_list *list,
                         uint64_t now_ms, bool under_way)
{
    struct node_read *r, *next;
    bool has_ended = false;

    for (r = LIST_FIRST(list); r != NULL; r = next) {
        next = LIST_NEXT(r, link);
        if (r->deadline_ms <= now_ms || node_gives_up(n, r, now_ms)) {
            LIST_REMOVE(r, link);
            r->done(r, node_timeout_status(n, under_way));
            has_ended = true;
        }
    }
    return has_ended;
}

void node_reads_tick(struct node *n, uint64_t now_ms)
{
    struct read_batch *b, *next;

    for (b = TAILQ_FIRST(&n->read_batches); b != NULL; b = next) {
        next = TAILQ_NEXT(b, link);
        if (b->confirmed && node_cannot_apply(n)) {
            end_reads(&b->reads, ST_NOT_CAUGHT_UP);
        }
        (void)expire_reads(n, &b->reads, now_ms, true);
        if (!b->confirmed && now_ms - b->asked_ms >= READ_RETRY_MS) {
            n->figures.slow_read_indexes += !b->is_slow;
            b->is_slow = true;
            b->asked_ms = now_ms;
            (void)ask(n); /* without a leader the first request fails */
        }
    }
    n->figures.slow_read_indexes +=
        expire_reads(n, &n->new_reads, now_ms, raft_leader(n->raft) != 0);
    end_revision_reads(n, -1, now_ms, ST_NOT_CAUGHT_UP);
}

void node_reads_stop(struct node *n)
{
    struct read_batch *b;

    while ((b = TAILQ_FIRST(&n->read_batches)) != NULL) {
        give_up_batch(n, b);
    }
    end_reads(&n->new_reads, ST_STOPPED);
    end_reads(&n->revision_reads, ST_STOPPED);
}
