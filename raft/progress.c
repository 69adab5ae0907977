/*
 * progress.c - a leader's view of one follower: its match index, the next entry
 * to send, and the appends in flight.
 *
 * These functions see only responses of the current term. Within a term a
 * follower does not lose entries that it acknowledged, so a late response can
 * be outdated but not wrong. If the follower's disk may have lost entries, call
 * progress_forget_match().
 */
#include "raft/internal.h"

static void window_clear(struct progress *p)
{
    p->window_head = 0;
    p->window_n = 0;
    p->window_bytes = 0;
}

static void window_push(struct progress *p, raft_index last_index, size_t bytes)
{
    size_t at = (p->window_head + p->window_n) % p->window_capacity;

    ASSERT(p->window_n < p->window_capacity);
    p->window[at] = (struct inflight){last_index, bytes};
    p->window_n++;
    p->window_bytes += bytes;
}

/* A match index acknowledges all appends up to it. */
static void window_pop(struct progress *p, raft_index match)
{
    while (p->window_n > 0 && p->window[p->window_head].last_index <= match) {
        p->window_bytes -= p->window[p->window_head].bytes;
        p->window_head = (p->window_head + 1) % p->window_capacity;
        p->window_n--;
    }
}

void progress_init(struct progress *p, raft_id id, raft_index next_index,
                   size_t window_capacity, uint64_t now)
{
    ASSERT(next_index > 0 && window_capacity > 0);
    *p = (struct progress){.id = id,
                           .state = RAFT_PROGRESS_PROBE,
                           .next_index = next_index,
                           .active_at = now,
                           .moved_at = now,
                           .window_capacity = window_capacity};
    p->window = raft_mem_alloc(window_capacity, sizeof(*p->window));
}

void progress_release(struct progress *p)
{
    raft_mem_free(p->window);
    *p = (struct progress){};
}

void progress_become_probe(struct progress *p, raft_index next_index)
{
    ASSERT(next_index > p->match_index);
    p->state = RAFT_PROGRESS_PROBE;
    p->probe_sent = false;
    p->empty_append_due = false;
    p->next_index = next_index;
    window_clear(p);
}

void progress_forget_match(struct progress *p, raft_index first)
{
    raft_index next =
        p->state == RAFT_PROGRESS_PROBE ? p->next_index : p->match_index + 1;

    if (p->state != RAFT_PROGRESS_SNAPSHOT) {
        p->match_index = 0;
        progress_become_probe(p, next > first ? next : first);
    }
}

void progress_interrupted(struct progress *p, raft_index last, uint64_t now)
{
    bool needs_appends =
        p->match_index < last && p->state != RAFT_PROGRESS_SNAPSHOT;

    if (needs_appends && !p->is_interrupted) {
        p->is_interrupted = true;
        p->interrupted_match = p->match_index;
        p->interrupted_at = now;
    }
}

void progress_become_snapshot(struct progress *p)
{
    p->is_interrupted = false; /* a snapshot may take any time */
    p->state = RAFT_PROGRESS_SNAPSHOT;
    p->probe_sent = false;
    p->empty_append_due = false;
    p->next_index = p->match_index + 1;
    p->retry_at = UINT64_MAX;
    window_clear(p);
}

static void become_replicate(struct progress *p)
{
    p->state = RAFT_PROGRESS_REPLICATE;
    p->probe_sent = false;
    p->next_index = p->match_index + 1;
    window_clear(p);
}

bool progress_may_send(const struct progress *p, size_t window_bytes_max)
{
    if (p->state != RAFT_PROGRESS_REPLICATE) {
        return p->state == RAFT_PROGRESS_PROBE && !p->probe_sent;
    }
    return p->window_n < p->window_capacity &&
           p->window_bytes < window_bytes_max;
}

void progress_sent(struct progress *p, size_t n, size_t bytes)
{
    if (p->state == RAFT_PROGRESS_PROBE) {
        p->probe_sent = true; /* next_index stays until the response arrives */
        return;
    }
    ASSERT(p->state == RAFT_PROGRESS_REPLICATE);
    if (n > 0) {
        p->next_index += n;
        window_push(p, p->next_index - 1, bytes);
    }
}

bool progress_matched(struct progress *p, raft_index match)
{
    bool news = match > p->match_index;

    if (match < p->match_index) {
        return false; /* an outdated response */
    }
    p->match_index = match;
    /*
     * A different match index shows that appends get through. A lower one is
     * progress too: the follower has lost entries, and is getting them again.
     */
    if (match != p->interrupted_match) {
        p->is_interrupted = false;
    }
    if (p->next_index <= match) {
        p->next_index = match + 1;
    }
    if (p->state == RAFT_PROGRESS_PROBE) {
        become_replicate(p);
    } else {
        window_pop(p, match);
    }
    return news;
}

bool progress_rejected(struct progress *p, raft_index rejected, raft_index hint)
{
    raft_index next;

    if (rejected <= p->match_index) {
        return false; /* outdated: a later append matched */
    }
    /* In the state SNAPSHOT, next_index is match_index + 1, so every rejection
     * is outdated. */
    if (p->state == RAFT_PROGRESS_PROBE ? rejected != p->next_index - 1
                                        : rejected >= p->next_index) {
        return false; /* outdated: not the last append */
    }
    next = hint < rejected ? hint + 1 : rejected;
    if (next <= p->match_index) {
        next = p->match_index + 1;
    }
    progress_become_probe(p, next);
    return true;
}
