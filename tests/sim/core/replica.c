/*
 * replica.c - one simulated member.
 */
#include "tests/sim/core/replica.h"

#include <inttypes.h>
#include <string.h>

#include <xxhash.h>

#include "raft/internal.h" /* to set the uptime and the switches for tests */
#include "tests/sim/core/core_cluster.h"

#define OPERATION_SIZE 8 /* a command begins with its operation's number */

void replica_init(struct replica *n, raft_id id, struct core_cluster *cl)
{
    *n = (struct replica){.id = id, .generation = 1};
    n->disk = disk_new(rng_next(&cl->rng), cl->options.sector_size);
    n->clock.rate_ppm = core_draw_clock_rate(cl);
    history_init(&n->submitted);
    history_init(&n->durable);
    history_init(&n->maybe);
}

void replica_release(struct replica *n)
{
    raft_free(n->raft);
    raft_store_close(n->store);
    disk_free(n->disk);
    history_release(&n->submitted);
    history_release(&n->durable);
    history_release(&n->maybe);
    raft_mem_free(n->jobs);
    raft_mem_free(n->proposals);
    raft_mem_free(n->reads);
}

bool replica_is_up(const struct replica *n)
{
    return n->raft != nullptr;
}

/* ---- its clock ----------------------------------------------------------- */

static uint64_t clock_us(const struct clock *c, uint64_t now_us)
{
    return c->base_us + (now_us <= c->since_us
                             ? 0
                             : (now_us - c->since_us) * c->rate_ppm / 1000000);
}

/*
 * The number of ticks that may pass before the core has work to do. A process
 * that sleeps until then behaves like one that reads its clock late.
 */
static uint64_t idle_ticks(const struct core_cluster *cl,
                           const struct replica *n)
{
    const struct raft *r = n->raft;
    const struct election *e = &r->election;

    if (!cl->options.lazy_clocks || n->n_reads > 0 ||
        (n->n_jobs > 0 && r->options.disk_stall_ticks > 0)) {
        return 1;
    }
    if (r->role == RAFT_LEADER) {
        return r->heartbeat_elapsed < r->options.heartbeat_ticks
                   ? r->options.heartbeat_ticks - r->heartbeat_elapsed
                   : 1;
    }
    return e->elapsed < e->timeout ? e->timeout - e->elapsed
                                   : r->options.election_ticks / 2;
}

static void set_alarm(struct core_cluster *cl, struct replica *n)
{
    struct clock *c = &n->clock;
    uint64_t due_us;
    uint64_t since = core_now(cl) > c->since_us ? core_now(cl) : c->since_us;
    uint64_t shows_us = clock_us(c, since);
    struct event e = {.kind = EVENT_TICK,
                      .target = (unsigned)n->id - 1,
                      .generation = n->generation,
                      .value = ++c->alarm};

    c->due = c->ticks + idle_ticks(cl, n);
    due_us = c->due * cl->options.tick_us;
    e.at_us = since + 1;
    if (due_us > shows_us) {
        e.at_us += (due_us - shows_us) * 1000000 / c->rate_ppm;
    }
    events_put(&cl->events, e);
}

/*
 * Set the alarm again if it has fired, or if the core has work before it is
 * due.
 */
static void keep_alarm(struct core_cluster *cl, struct replica *n)
{
    if (n->clock.due == 0 ||
        n->clock.due > n->clock.ticks + idle_ticks(cl, n)) {
        set_alarm(cl, n);
    }
}

void replica_alarm(struct replica *n, uint64_t which)
{
    if (which == n->clock.alarm) {
        n->clock.due = 0;
    }
}

/* Deliver all elapsed ticks to the core in one batch. */
static void pass_time(struct core_cluster *cl, struct replica *n)
{
    uint64_t ticks = clock_us(&n->clock, core_now(cl)) / cl->options.tick_us;
    uint64_t passed = ticks - n->clock.ticks;

    ASSERT(ticks >= n->clock.ticks);
    n->clock.ticks = ticks;
    /* A process that was stopped for long does not catch up on ticks. */
    for (uint64_t i = 0; i < passed && i < 2 * cl->options.raft.election_ticks;
         i++) {
        raft_tick(n->raft);
    }
}

void replica_set_clock(struct core_cluster *cl, struct replica *n,
                       uint64_t jump_us, uint64_t rate_ppm)
{
    struct clock *c = &n->clock;

    c->base_us = clock_us(c, core_now(cl)) + jump_us;
    if (c->since_us < core_now(cl)) {
        c->since_us = core_now(cl);
    }
    c->rate_ppm = rate_ppm;
    if (replica_is_up(n)) {
        set_alarm(cl, n);
    }
}

void replica_hold_clock(struct core_cluster *cl, struct replica *n,
                        uint64_t until_us)
{
    struct clock *c = &n->clock;

    c->base_us = clock_us(c, core_now(cl));
    c->since_us = until_us;
    if (replica_is_up(n)) {
        set_alarm(cl, n);
    }
}

/* ---- start and stop ------------------------------------------------------ */

static void start_later(struct core_cluster *cl, struct replica *n)
{
    struct event e = {.kind = EVENT_START,
                      .target = (unsigned)n->id - 1,
                      .generation = n->generation,
                      .at_us =
                          core_now(cl) + core_draw_time(cl, 1000, 2000000)};

    events_put(&cl->events, e);
}

static void forget_process(struct core_cluster *cl, struct replica *n)
{
    replica_settle_state(cl, n);
    raft_free(n->raft);
    n->raft = nullptr;
    raft_store_close(n->store);
    n->store = nullptr;
    n->n_jobs = n->n_running = 0;
    n->n_proposals = n->n_reads = 0;
    n->generation++;
}

static void end_process(struct core_cluster *cl, struct replica *n,
                        bool power_failure)
{
    if (n->n_running > 0) { /* the running write is partly done */
        disk_stop_at(n->disk, 1 + core_between(cl, 0, 40));
        (void)replica_run_disk(cl, n); /* no result is reported */
    }
    forget_process(cl, n);
    disk_restart(n->disk, power_failure);
}

void replica_stop(struct core_cluster *cl, struct replica *n,
                  bool power_failure)
{
    end_process(cl, n, power_failure);
    start_later(cl, n);
}

void replica_retire(struct core_cluster *cl, struct replica *n)
{
    TRACE(cl, "n%" PRIu64 " was removed and ends", n->id);
    oracle_removed(&cl->oracle, n->id);
    cl->stats.retired++;
    n->is_retired = true;
    end_process(cl, n, false);
}

/* The process exits because of a disk error. */
static void die_of_disk(struct core_cluster *cl, struct replica *n,
                        enum raft_store_status st, uint64_t n_errors)
{
    TRACE(cl, "n%" PRIu64 " dies: %s", n->id, raft_store_error(n->store));
    if (disk_errors(n->disk) == n_errors || st == RAFT_STORE_CORRUPT) {
        oracle_fail(&cl->oracle, "the disk is fine, and %s",
                    raft_store_error(n->store));
    }
    cl->stats.fatal_disk_errors++;
    forget_process(cl, n);
    disk_restart(n->disk, false);
    start_later(cl, n);
}

static void begin_raft(struct core_cluster *cl, struct replica *n,
                       const struct raft_store_content *c)
{
    struct raft_options config = cl->options.raft;
    struct raft_snapshot copy = {.index = n->saved.state.applied,
                                 .term = n->saved.term,
                                 .checksum = n->saved.checksum};
    struct raft_start start = {
        .hard_state = c->hard_state,
        .first_prev_index = c->first_prev_index,
        .first_prev_term = c->first_prev_term,
        .first_prev_checksum = c->first_prev_checksum,
        .configuration = c->first_prev_index > 0 ? &c->configuration : nullptr,
        .entries = c->entries,
        .n_entries = c->n_entries,
        .last_applied = n->saved.state.applied,
        .snapshot = n->saved.is_copy ? &copy : nullptr,
    };

    if (n->saved.is_copy) {
        bool ok = member_bytes_decode(&n->saved.members, &copy.configuration);

        ASSERT(ok);
    }
    config.id = n->id;
    config.seed = rng_next(&cl->rng);
    validate_raft_start(cl->oracle.raft_spec, n->id, &start);
    n->raft = raft_new(&config, &start);
    n->raft->now = cl->options.uptime_ticks;
    n->raft->no_pre_vote = cl->options.no_pre_vote;
    n->raft->no_check_quorum = cl->options.no_check_quorum;
    raft_configuration_release(&copy.configuration);
    n->state = n->saved.state;
    n->state_term = n->saved.term;
    n->compacted = raft_first_index(n->raft) - 1;
    n->commit_index = 0; /* so that the initial commit index is checked too */
    n->led_term = 0;
    n->clock.ticks = clock_us(&n->clock, core_now(cl)) / cl->options.tick_us;
    cl->oracle.used_config[n->id - 1] = (struct seen_config){};
}

static bool is_initial_member(const struct core_cluster *cl,
                              const struct replica *n)
{
    return n->id <= cl->options.n_nodes;
}

static enum raft_store_status open_and_load(struct core_cluster *cl,
                                            struct replica *n,
                                            struct raft_store_content *c,
                                            char *error, size_t error_size)
{
    struct raft_store_options options = {.path = "raft.db",
                                         .vfs = disk_vfs(n->disk),
                                         .cluster_id = 1,
                                         .member_id = n->id,
                                         .create = true,
                                         .wal_pages = cl->options.wal_pages};
    enum raft_store_status st =
        raft_store_open(&options, &n->store, error, error_size);

    if (st != RAFT_STORE_OK) {
        return st;
    }
    if (raft_store_is_new(n->store) && is_initial_member(cl, n)) {
        st = replica_bootstrap(cl, n);
    }
    if (st == RAFT_STORE_OK) {
        st = raft_store_load(n->store, c);
    }
    if (st != RAFT_STORE_OK) {
        (void)snprintf(error, error_size, "%s", raft_store_error(n->store));
    }
    return st;
}

void replica_start(struct core_cluster *cl, struct replica *n)
{
    static const struct disk_faults none;
    bool bad = !cl->faults_over && core_now(cl) < n->bad_disk_until_us;
    uint64_t n_errors = disk_errors(n->disk);
    struct raft_store_content c = {};
    char error[600] = "";
    enum raft_store_status st;

    n->is_used = true;
    disk_set_faults(n->disk, bad ? &cl->options.disk : &none);
    st = open_and_load(cl, n, &c, error, sizeof error);
    if (st != RAFT_STORE_OK) {
        TRACE(cl, "n%" PRIu64 " does not start: %s", n->id, error);
        if (disk_errors(n->disk) == n_errors) {
            oracle_fail(&cl->oracle, "the disk is fine, and %s", error);
        }
        cl->stats.failed_starts++;
        forget_process(cl, n);
        disk_restart(n->disk, false);
        start_later(cl, n);
        return;
    }
    replica_check_loaded(cl, n, &c);
    if (!cl->oracle.failed) {
        begin_raft(cl, n, &c);
        TRACE(cl,
              "n%" PRIu64 " starts: term %" PRIu64 " log %" PRIu64 "..%" PRIu64
              " applied %" PRIu64,
              n->id, c.hard_state.term, n->compacted + 1, n->durable.last,
              n->state.applied);
        set_alarm(cl, n);
        replica_resume(cl, n);
    }
    raft_store_content_release(&c);
}

/* ---- the output of the core ---------------------------------------------- */

static void send_messages(struct core_cluster *cl, struct replica *n,
                          const struct raft_ready *rd)
{
    for (size_t i = 0; i < rd->n_messages; i++) {
        if (rd->messages[i].from != n->id) {
            oracle_fail(&cl->oracle, "%" PRIu64 " sends as %" PRIu64, n->id,
                        rd->messages[i].from);
        }
        validate_raft_send(cl->oracle.raft_spec, &rd->messages[i]);
        oracle_sends(&cl->oracle, &rd->messages[i], &n->durable);
        if (rd->messages[i].type == RAFT_REQUEST_VOTE && i == 0) {
            core_on_campaign(cl, n);
        }
        net_send(&cl->net, &cl->events, &rd->messages[i]);
    }
}

/* Respond to the clients whose proposals had this index. */
static void settle_proposals(struct core_cluster *cl, struct replica *n,
                             const struct raft_entry *e)
{
    size_t kept = 0;

    for (size_t i = 0; i < n->n_proposals; i++) {
        struct proposal p = n->proposals[i];

        if (p.index != e->index) {
            n->proposals[kept++] = p;
            continue;
        }
        core_respond(cl, p.operation,
                     p.term == e->term ? ANSWER_OK : ANSWER_NOT_APPLIED,
                     n->state.revision, 0);
    }
    n->n_proposals = kept;
}

static void apply(struct core_cluster *cl, struct replica *n,
                  const struct raft_entry *e)
{
    uint64_t operation = 0;

    if (e->index != n->state.applied + 1 ||
        !history_holds(&n->durable, e->index,
                       &n->submitted.entries[e->index])) {
        oracle_fail(&cl->oracle,
                    "O6: %" PRIu64 " applies %" PRIu64 " after %" PRIu64
                    ", synced up to %" PRIu64,
                    n->id, e->index, n->state.applied, n->durable.last);
        return;
    }
    n->state.applied = e->index;
    n->state_term = e->term;
    if (e->type == RAFT_ENTRY_COMMAND) {
        ASSERT(e->size >= OPERATION_SIZE);
        memcpy(&operation, e->data, OPERATION_SIZE);
        n->state.revision++;
        n->state.digest =
            XXH3_64bits_withSeed(e->data, e->size, n->state.digest);
    }
    oracle_applies(&cl->oracle, n->id, &n->state, operation);
    cl->stats.applied++;
    settle_proposals(cl, n, e);
}

static void take_read_result(struct core_cluster *cl, struct replica *n,
                             const struct raft_read_result *result)
{
    for (size_t i = 0; i < n->n_reads; i++) {
        struct read *r = &n->reads[i];

        if (r->context != result->context) {
            continue;
        }
        if (result->ok) {
            r->index = result->index;
            return;
        }
        core_respond(cl, r->operation, ANSWER_UNKNOWN, 0, 0);
        *r = n->reads[--n->n_reads];
        return;
    }
    oracle_fail(&cl->oracle, "%" PRIu64 " answers a read that no client sent",
                n->id);
}

static void serve_reads(struct core_cluster *cl, struct replica *n)
{
    size_t kept = 0;

    for (size_t i = 0; i < n->n_reads; i++) {
        struct read r = n->reads[i];

        if (r.index == 0 || r.index > n->state.applied) {
            n->reads[kept++] = r;
            continue;
        }
        core_respond(cl, r.operation, ANSWER_OK, n->state.revision, 0);
    }
    n->n_reads = kept;
}

/*
 * Check O1, O4, O6 and O7 for a member whose core has submitted its whole log
 * for writing.
 */
static void check_leader_and_commit(struct core_cluster *cl, struct replica *n)
{
    const struct history *durable[NODES_MAX];
    raft_term term = raft_current_term(n->raft);
    raft_index commit = raft_commit_index(n->raft);

    validate_raft_commit(cl->oracle.raft_spec, n->id, n->raft);
    if (commit < n->commit_index) {
        oracle_fail(&cl->oracle, "O7: commit index of %" PRIu64 " fell", n->id);
    }
    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        durable[i] = &cl->nodes[i].durable;
    }
    /* The entries that an installed snapshot covers count as synced too. */
    if (raft_stable_index(n->raft) > n->durable.last &&
        (!n->saved.is_copy ||
         raft_stable_index(n->raft) > n->saved.state.applied)) {
        oracle_fail(&cl->oracle, "O6: %" PRIu64 " believes in unsynced entries",
                    n->id);
    }
    if (commit != n->commit_index) {
        if (raft_role(n->raft) == RAFT_LEADER &&
            commit > cl->oracle.committed.last && commit <= n->submitted.last &&
            n->submitted.entries[commit].term != term) {
            oracle_fail(&cl->oracle,
                        "B1: %" PRIu64 " commits entry %" PRIu64
                        " of an older term by counting",
                        n->id, commit);
        }
        oracle_commits(&cl->oracle, n->id, term, commit, &n->submitted,
                       durable);
        n->commit_index = commit;
    }
    if (raft_role(n->raft) == RAFT_LEADER && n->led_term != term) {
        n->led_term = term;
        TRACE(cl, "n%" PRIu64 " leads term %" PRIu64, n->id, term);
        oracle_leads(&cl->oracle, n->id, term);
        oracle_is_elected(&cl->oracle, n->id, term, &n->submitted);
        oracle_leader_log(&cl->oracle, n->id, term, &n->submitted);
        core_on_elected(cl, n);
    }
    oracle_uses_config(&cl->oracle, n->id, &n->submitted,
                       raft_configuration_now(n->raft));
}

static void drive(struct core_cluster *cl, struct replica *n)
{
    struct raft_ready rd;

    while (!cl->oracle.failed && raft_get_ready(n->raft, &rd)) {
        if (rd.batch != 0) {
            replica_submit(cl, n, &rd);
        }
        if (cl->oracle.failed) {
            return;
        }
        check_leader_and_commit(cl, n);
        send_messages(cl, n, &rd);
        for (size_t i = 0; i < rd.n_committed && !cl->oracle.failed; i++) {
            apply(cl, n, &rd.committed[i]);
        }
        for (size_t i = 0; i < rd.n_reads; i++) {
            take_read_result(cl, n, &rd.reads[i]);
        }
        for (size_t i = 0; i < rd.n_snapshots; i++) {
            replica_send_snapshot(cl, n, rd.snapshots[i]);
        }
        raft_advance(n->raft);
    }
}

void replica_resume(struct core_cluster *cl, struct replica *n)
{
    drive(cl, n);
    if (cl->oracle.failed) {
        return;
    }
    check_leader_and_commit(cl, n);
    serve_reads(cl, n);
    replica_save(cl, n);
    replica_start_disk(cl, n);
    keep_alarm(cl, n);
    if (raft_is_removed(n->raft) && core_between(cl, 0, 2) == 0) {
        replica_retire(cl, n);
    }
}

void replica_work(struct core_cluster *cl, struct replica *n)
{
    struct event e = {.kind = EVENT_RESUME,
                      .target = (unsigned)n->id - 1,
                      .generation = n->generation};

    pass_time(cl, n);
    if (cl->faults_over || !core_chance(cl, cl->options.pause_between)) {
        replica_resume(cl, n);
        return;
    }
    cl->stats.pauses_between++;
    e.at_us = core_now(cl) + core_draw_time(cl, 10000, 3000000);
    n->paused_until_us = e.at_us + 1;
    events_put(&cl->events, e);
}

/* ---- events of a member -------------------------------------------------- */

bool replica_knows(const struct replica *n, raft_id id)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);

    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].id == id) {
            return true;
        }
    }
    return false;
}

void replica_receive(struct core_cluster *cl, struct replica *n,
                     const struct raft_message *m)
{
    enum raft_status st = raft_step(n->raft, m);

    TRACE(cl,
          "n%" PRIu64 " <- n%" PRIu64 " %s term %" PRIu64 " log %" PRIu64
          "/%" PRIu64 " commit %" PRIu64 " n %zu%s%s",
          n->id, m->from, message_name(m->type), m->term, m->log_index,
          m->log_term, m->commit, m->n_entries, m->reject ? " rejects" : "",
          st == RAFT_OK ? "" : " (dropped)");
    /* A removed member, or one that does not have our configuration yet, may
     * send messages too. */
    if (st != RAFT_OK && replica_knows(n, m->from)) {
        oracle_fail(&cl->oracle, "%" PRIu64 " takes a message for malformed",
                    n->id);
    }
}

void replica_disk_done(struct core_cluster *cl, struct replica *n)
{
    uint64_t n_errors = disk_errors(n->disk);
    uint64_t batch = n->jobs[n->n_running - 1].batch;
    enum raft_store_status st = replica_run_disk(cl, n);

    if (st == RAFT_STORE_OK) {
        history_copy(&n->durable, &n->maybe);
        n->has_maybe = false;
        oracle_votes(&cl->oracle, n->id, n->durable.hard_state.term,
                     n->durable.hard_state.voted_for);
        n->n_jobs -= n->n_running;
        memmove(n->jobs, n->jobs + n->n_running, n->n_jobs * sizeof *n->jobs);
        n->n_running = 0;
        validate_raft_stable(cl->oracle.raft_spec, n->id, batch);
        raft_stable(n->raft, batch); /* 0 changes nothing */
        raft_store_postpone_checkpoints(n->store, cl->options.wal_pages % 2);
        st = raft_store_checkpoint(n->store, core_chance(cl, 20000));
        if (st == RAFT_STORE_OK && batch % 64 == 63) {
            st = raft_store_shrink(n->store, &(bool){});
        }
        st = st == RAFT_STORE_FULL ? RAFT_STORE_OK
                                   : st; /* it can be done later */
    } else if (st == RAFT_STORE_FULL && !core_chance(cl, 200000)) {
        n->has_maybe = false; /* the write is discarded, and retried */
        replica_disk_goes(cl, n);
        return;
    }
    if (st != RAFT_STORE_OK) {
        die_of_disk(cl, n, st, n_errors);
    }
}

void replica_transfer(struct core_cluster *cl, struct replica *n, raft_id to)
{
    enum raft_status st = raft_transfer(n->raft, to);

    TRACE(cl, "n%" PRIu64 " hands over to n%" PRIu64 ": %s", n->id, to,
          raft_status_text(st));
}

void replica_connection_lost(struct core_cluster *cl, struct replica *n,
                             raft_id id)
{
    TRACE(cl, "n%" PRIu64 " loses its connection to n%" PRIu64, n->id, id);
    raft_report_unreachable(n->raft, id);
}

static void propose(struct core_cluster *cl, struct replica *n,
                    uint64_t operation)
{
    uint8_t data[8192] = {};
    size_t size =
        OPERATION_SIZE + core_between(cl, 0, cl->options.data_size_max);
    struct proposal p = {.operation = operation};
    enum raft_status st;

    ASSERT(size <= sizeof data);
    memcpy(data, &operation, OPERATION_SIZE);
    st = raft_propose(n->raft, data, size, &p.index);
    if (st != RAFT_OK) {
        core_respond(cl, operation, ANSWER_NOT_APPLIED, 0,
                     raft_leader(n->raft));
        return;
    }
    p.term = raft_current_term(n->raft);
    if (n->n_proposals == n->proposals_capacity) {
        n->proposals_capacity = 2 * n->proposals_capacity + 16;
        n->proposals = raft_mem_realloc(n->proposals, n->proposals_capacity,
                                        sizeof *n->proposals);
    }
    n->proposals[n->n_proposals++] = p;
    TRACE(cl, "n%" PRIu64 " proposes %" PRIu64 " at %" PRIu64, n->id, operation,
          p.index);
}

static void read(struct core_cluster *cl, struct replica *n, uint64_t operation)
{
    struct read r = {.context = ++cl->next_context, .operation = operation};

    if (raft_read(n->raft, r.context) != RAFT_OK) {
        core_respond(cl, operation, ANSWER_UNKNOWN, 0, 0);
        return;
    }
    if (n->n_reads == n->reads_capacity) {
        n->reads_capacity = 2 * n->reads_capacity + 16;
        n->reads =
            raft_mem_realloc(n->reads, n->reads_capacity, sizeof *n->reads);
    }
    n->reads[n->n_reads++] = r;
}

void replica_request(struct core_cluster *cl, struct replica *n,
                     uint64_t operation)
{
    if (cl->oracle.operations[operation].is_write) {
        propose(cl, n, operation);
    } else {
        read(cl, n, operation);
    }
}
