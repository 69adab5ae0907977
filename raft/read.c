/*
 * read.c - read index: linearizable reads without a log entry (§6.4).
 *
 * A leader returns its commit_index as the read index if two things are true.
 * It has committed an entry of its own term, so commit_index is up to date. And
 * it still led when the request arrived, since a quorum has responded to a
 * heartbeat that was sent after that.
 *
 * Heartbeats carry the number of the newest round. All reads between two calls
 * of raft_get_ready() share the next round. Round numbers keep increasing
 * across terms, so a late response to an older round confirms no newer read
 * (E2). A response to round n confirms all rounds before it. When the leader
 * changes, waiting reads fail: no read is confirmed across terms (E3).
 *
 * For example, without round numbers this read would be stale:
 *
 *   1. The leader S1 sends round 7. The response of S2 is delayed.
 *   2. S3 is elected with the vote of S2, and commits a write.
 *   3. A read arrives at S1, which still considers itself the leader.
 *   4. The response of S2 arrives. It confirms round 7, but the read waits for
 *      round 8, which neither S2 nor S3 will confirm.
 */
#include "raft/internal.h"

#include <string.h>

/* ---- a queue ------------------------------------------------------------- */

static void queue_push(struct read_queue *q, struct read_request request)
{
    if (q->start + q->n == q->capacity) {
        if (q->start > q->n) {
            memmove(q->items, q->items + q->start, q->n * sizeof(*q->items));
            q->start = 0;
        } else {
            q->capacity = 2 * q->capacity + 16;
            q->items =
                raft_mem_realloc(q->items, q->capacity, sizeof(*q->items));
        }
    }
    q->items[q->start + q->n++] = request;
}

static struct read_request *queue_at(const struct read_queue *q, size_t i)
{
    ASSERT(i < q->n);
    return &q->items[q->start + i];
}

static struct read_request queue_pop(struct read_queue *q)
{
    struct read_request first = *queue_at(q, 0);

    q->start++;
    q->n--;
    if (q->n == 0) {
        q->start = 0;
    }
    return first;
}

/*
 * Remove the request with that context; returns false if there is none.
 * Responses mostly arrive in the order of the requests, so the search is short.
 */
static bool queue_take(struct read_queue *q, uint64_t context)
{
    for (size_t i = 0; i < q->n; i++) {
        if (queue_at(q, i)->context == context) {
            memmove(q->items + q->start + 1, q->items + q->start,
                    i * sizeof(*q->items));
            (void)queue_pop(q);
            return true;
        }
    }
    return false;
}

void read_release(struct reads *reads)
{
    raft_mem_free(reads->requested.items);
    raft_mem_free(reads->forwarded.items);
    raft_mem_free(reads->results);
    *reads = (struct reads){};
}

/* ---- responses ----------------------------------------------------------- */

static struct read_request pop_requested(struct reads *reads)
{
    reads->n_in_round -= reads->n_in_round > 0;
    return queue_pop(&reads->requested);
}

static void add_result(struct reads *reads, struct raft_read_result result)
{
    if (reads->n_results == reads->results_capacity) {
        reads->results_capacity = 2 * reads->results_capacity + 16;
        reads->results = raft_mem_realloc(
            reads->results, reads->results_capacity, sizeof(*reads->results));
    }
    reads->results[reads->n_results++] = result;
}

static void send_response(struct raft *r, raft_id to, uint64_t context,
                          raft_index index, bool ok)
{
    raft_send(r,
              (struct raft_message){
                  .type = RAFT_READ_INDEX_RESPONSE,
                  .to = to,
                  .context = context,
                  .log_index = index,
                  .reject = !ok,
              },
              0);
}

static void respond(struct raft *r, const struct read_request *q, bool ok)
{
    if (q->from == r->options.id) {
        add_result(&r->reads, (struct raft_read_result){
                                  .context = q->context,
                                  .index = ok ? q->index : 0,
                                  .ok = ok,
                              });
    } else {
        send_response(r, q->from, q->context, ok ? q->index : 0, ok);
    }
}

/* ---- the leader ---------------------------------------------------------- */

void read_index_add(struct raft *r, raft_id from, uint64_t context)
{
    ASSERT(r->role == RAFT_LEADER);
    queue_push(&r->reads.requested,
               (struct read_request){
                   .context = context, .from = from, .requested_at = r->now});
}

/*
 * Start a round for all requests since the last one. They wait until an entry
 * of this term is committed (E1).
 *
 * For example, S1 commits entry 8, responds to its client, and crashes. The new
 * leader S2 has that entry, but its commit_index is still 7. A read at index 7
 * would miss the write. Committing the no-op at index 9 commits entry 8 too.
 */
void read_begin_round(struct raft *r)
{
    struct reads *reads = &r->reads;

    if (reads->n_in_round == reads->requested.n ||
        !raft_has_committed_in_term(r)) {
        return;
    }
    reads->round++;
    for (; reads->n_in_round < reads->requested.n; reads->n_in_round++) {
        struct read_request *q = queue_at(&reads->requested, reads->n_in_round);

        q->round = reads->round;
        q->index = r->commit_index;
    }
    r->round_due = true;
    /*
     * A sole voter confirms the round immediately, since it is a quorum by
     * itself.
     */
    read_confirm(r);
}

void read_confirm(struct raft *r)
{
    struct reads *reads = &r->reads;
    uint64_t *values = r->scratch, *spare = r->scratch + r->n_progress;
    uint64_t confirmed;

    if (reads->n_in_round == 0) {
        return;
    }
    for (size_t i = 0; i < r->n_progress; i++) {
        values[i] = r->progress[i].id == r->options.id
                        ? reads->round
                        : r->progress[i].round_acked;
    }
    confirmed = config_quorum_value(raft_members(r), values, spare);
    while (reads->n_in_round > 0 &&
           queue_at(&reads->requested, 0)->round <= confirmed) {
        struct read_request q = pop_requested(reads);

        respond(r, &q, true);
    }
}

/*
 * A former leader does not respond. The follower would retry a rejected request
 * immediately, and the stream of responses would keep it from suspecting its
 * leader. The request fails when the leader changes, or in read_tick().
 */
void read_index_request(struct raft *r, const struct raft_message *m)
{
    if (r->role == RAFT_LEADER) {
        read_index_add(r, m->from, m->context);
    }
}

/* ---- the follower -------------------------------------------------------- */

void read_forward(struct raft *r, uint64_t context)
{
    queue_push(&r->reads.forwarded,
               (struct read_request){.context = context,
                                     .from = r->options.id,
                                     .requested_at = r->now});
    raft_send(r,
              (struct raft_message){
                  .type = RAFT_READ_INDEX,
                  .to = r->leader_id,
                  .context = context,
              },
              0);
}

void read_index_response(struct raft *r, const struct raft_message *m)
{
    if (m->from == r->leader_id &&
        queue_take(&r->reads.forwarded, m->context)) {
        add_result(&r->reads, (struct raft_read_result){
                                  .context = m->context,
                                  .index = m->reject ? 0 : m->log_index,
                                  .ok = !m->reject,
                              });
    }
}

/* ---- leader and follower ------------------------------------------------- */

static void fail_requested(struct raft *r)
{
    struct read_request q = pop_requested(&r->reads);

    respond(r, &q, false);
}

static void fail_forwarded(struct raft *r)
{
    struct read_request q = queue_pop(&r->reads.forwarded);

    respond(r, &q, false);
}

void read_fail_all(struct raft *r)
{
    while (r->reads.requested.n > 0) {
        fail_requested(r);
    }
    while (r->reads.forwarded.n > 0) {
        fail_forwarded(r);
    }
}

/* Each round trip may take up to an election timeout. */
static bool is_overdue(const struct raft *r, const struct read_queue *queue,
                       uint64_t round_trips)
{
    return queue->n > 0 && r->now - queue_at(queue, 0)->requested_at >=
                               round_trips * r->options.election_ticks;
}

/*
 * Fail requests that are overdue: a message was lost, or there is no quorum. A
 * forwarded request needs the leader's round trip as well as its own.
 */
void read_tick(struct raft *r)
{
    while (is_overdue(r, &r->reads.requested, 1)) {
        fail_requested(r);
    }
    while (is_overdue(r, &r->reads.forwarded, 2)) {
        fail_forwarded(r);
    }
}
