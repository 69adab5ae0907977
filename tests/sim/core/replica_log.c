/*
 * replica_log.c - the log thread of a simulated member.
 */
#include <inttypes.h>
#include <string.h>

#include "raft/base.h"
#include "tests/sim/core/core_cluster.h"

static struct log_write *add_job(struct replica *n)
{
    if (n->n_jobs == n->jobs_capacity) {
        n->jobs_capacity = 2 * n->jobs_capacity + 16;
        n->jobs = raft_mem_realloc(n->jobs, n->jobs_capacity, sizeof *n->jobs);
    }
    n->jobs[n->n_jobs] = (struct log_write){};
    return &n->jobs[n->n_jobs++];
}

/* ---- what the core writes ------------------------------------------------ */

/* Apply the batch to the history. */
static void write_history(struct core_cluster *cl, struct replica *n,
                          struct history *h, const struct raft_store_batch *b)
{
    const struct history *committed = &cl->oracle.committed;
    const struct raft_snapshot *s = b->restore;

    if (s != nullptr && (s->index > committed->last ||
                         s->term != committed->entries[s->index].term)) {
        oracle_fail(&cl->oracle,
                    "D5: the log of %" PRIu64
                    " was replaced by a snapshot at %" PRIu64
                    " of term %" PRIu64 ", which is not committed",
                    n->id, s->index, s->term);
        return;
    }
    if (s != nullptr) {
        oracle_configuration_at(&cl->oracle, n->id, s->index,
                                &s->configuration);
        history_restore(h, committed, s->index);
    }
    history_write(h, b);
}

static void record_entry(struct core_cluster *cl, struct replica *n,
                         const struct raft_entry *e)
{
    oracle_appends(&cl->oracle, n->id, &n->submitted, e->index);
    if (e->type == RAFT_ENTRY_CONFIG) {
        oracle_configures(&cl->oracle, &n->submitted, e,
                          raft_commit_index(n->raft));
    }
}

void replica_submit(struct core_cluster *cl, struct replica *n,
                    const struct raft_ready *rd)
{
    struct log_write *job = add_job(n);

    job->batch = rd->batch;
    job->hard_state = rd->hard_state;
    job->write = (struct raft_store_batch){
        .restore = rd->restore,
        .truncate_from = rd->truncate_from,
        .entries = rd->entries,
        .n_entries = rd->n_entries,
        .hard_state = rd->hard_state_changed ? &job->hard_state : nullptr};
    validate_raft_submit(cl->oracle.raft_spec, n->id, rd);
    write_history(cl, n, &n->submitted, &job->write);
    for (size_t i = 0; i < rd->n_entries && !cl->oracle.failed; i++) {
        record_entry(cl, n, &rd->entries[i]);
    }
    TRACE(cl,
          "n%" PRIu64 " batch %" PRIu64 ": restored at %" PRIu64
          " truncated %" PRIu64 " add %zu to %" PRIu64 " term %" PRIu64
          " vote %" PRIu64,
          n->id, rd->batch, rd->restore == nullptr ? 0 : rd->restore->index,
          rd->truncate_from, rd->n_entries, n->submitted.last,
          n->submitted.hard_state.term, n->submitted.hard_state.voted_for);
}

void replica_compact_log(struct core_cluster *cl, struct replica *n,
                         raft_index to)
{
    struct log_write *job;

    if (to <= n->compacted) {
        return;
    }
    job = add_job(n);
    job->compact_to = to;
    member_bytes_encode(&job->members, raft_configuration_at(n->raft, to));
    n->compacted = to;
    raft_compact(n->raft, to);
    cl->stats.compactions++;
    TRACE(cl, "n%" PRIu64 " compacts to %" PRIu64, n->id, to);
}

/* ---- disk writes --------------------------------------------------------- */

uint64_t replica_draw_disk_time(struct core_cluster *cl)
{
    const struct run_options *o = &cl->options;

    if (!cl->faults_over && core_chance(cl, o->disk_stall)) {
        cl->stats.stalls++;
        return core_between(cl, o->disk_max_us, o->disk_stall_max_us);
    }
    return core_between(cl, o->disk_min_us, o->disk_max_us);
}

void replica_disk_goes(struct core_cluster *cl, struct replica *n)
{
    struct event e = {.kind = EVENT_DISK,
                      .target = (unsigned)n->id - 1,
                      .generation = n->generation,
                      .at_us = core_now(cl) + replica_draw_disk_time(cl)};

    events_put(&cl->events, e);
}

/* An idle disk takes all writes that queued up, or one compaction. */
void replica_start_disk(struct core_cluster *cl, struct replica *n)
{
    if (n->n_running > 0 || n->n_jobs == 0) {
        return;
    }
    while (n->n_running < n->n_jobs && n->jobs[n->n_running].batch != 0) {
        n->n_running++;
    }
    n->n_running = n->n_running == 0 ? 1 : n->n_running;
    replica_disk_goes(cl, n);
}

/* Compute what the disk will hold if the running writes complete. */
static void prepare_maybe(struct core_cluster *cl, struct replica *n)
{
    history_copy(&n->maybe, &n->durable);
    n->has_maybe = true;
    for (size_t i = 0; i < n->n_running; i++) {
        if (n->jobs[i].batch != 0) {
            write_history(cl, n, &n->maybe, &n->jobs[i].write);
        }
    }
}

static enum raft_store_status write_running(struct replica *n)
{
    struct raft_store_batch *batches =
        raft_mem_alloc(n->n_running, sizeof *batches);
    enum raft_store_status st;

    for (size_t i = 0; i < n->n_running; i++) {
        batches[i] = n->jobs[i].write;
    }
    st = raft_store_write(n->store, batches, n->n_running);
    raft_mem_free(batches);
    return st;
}

static enum raft_store_status compact_running(struct core_cluster *cl,
                                              struct replica *n)
{
    const struct log_write *job = &n->jobs[0];
    struct raft_configuration c;
    size_t left = 1;
    enum raft_store_status st = RAFT_STORE_OK;
    bool ok = member_bytes_decode(&job->members, &c);

    ASSERT(ok);
    while (st == RAFT_STORE_OK && left > 0) {
        st = raft_store_compact(n->store, job->compact_to, &c,
                                1 + core_between(cl, 0, 50), &left);
    }
    raft_configuration_release(&c);
    return st;
}

enum raft_store_status replica_run_disk(struct core_cluster *cl,
                                        struct replica *n)
{
    /* The array of jobs may have been reallocated since they were queued. */
    for (size_t i = 0; i < n->n_running; i++) {
        if (n->jobs[i].write.hard_state != nullptr) {
            n->jobs[i].write.hard_state = &n->jobs[i].hard_state;
        }
    }
    prepare_maybe(cl, n);
    return n->jobs[0].batch != 0 ? write_running(n) : compact_running(cl, n);
}

/* ---- what a start finds -------------------------------------------------- */

void replica_check_loaded(struct core_cluster *cl, struct replica *n,
                          const struct raft_store_content *c)
{
    if (n->has_maybe && history_is(&n->maybe, c)) {
        history_copy(&n->durable, &n->maybe);
    } else if (!history_is(&n->durable, c)) {
        oracle_fail(&cl->oracle,
                    "O6: %" PRIu64
                    " has a log that differs from the confirmed one: "
                    "ends at %" PRIu64 " not %" PRIu64,
                    n->id, c->first_prev_index + c->n_entries, n->durable.last);
        return;
    }
    n->has_maybe = false;
    history_copy(&n->submitted, &n->durable);
    oracle_votes(&cl->oracle, n->id, n->durable.hard_state.term,
                 n->durable.hard_state.voted_for);
    if (c->first_prev_index > n->saved.state.applied) {
        oracle_fail(&cl->oracle, "D3: %" PRIu64 " has a hole before its log",
                    n->id);
    }
    if (c->first_prev_index > 0) {
        oracle_configuration_at(&cl->oracle, n->id, c->first_prev_index,
                                &c->configuration);
    }
}

enum raft_store_status replica_bootstrap(struct core_cluster *cl,
                                         struct replica *n)
{
    static const struct raft_hard_state hard_state = {1, 0, 1};
    size_t size;
    uint8_t *data = raft_configuration_encode(&cl->initial_members, &size);
    struct raft_entry e = {1, 1, RAFT_ENTRY_CONFIG, size, data, 0};
    struct raft_store_batch b = {
        .entries = &e, .n_entries = 1, .hard_state = &hard_state};
    enum raft_store_status st;

    if (n->durable.last > 0) {
        oracle_fail(&cl->oracle, "O6: %" PRIu64 " lost its whole log", n->id);
    }
    oracle_bootstrap(&cl->oracle, &e);
    history_copy(&n->maybe, &n->durable);
    history_write(&n->maybe, &b);
    n->has_maybe = true;
    st = raft_store_write(n->store, &b, 1);
    raft_mem_free(data);
    return st;
}
