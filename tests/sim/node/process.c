/* process.c - the simulated process of one member, which runs the real code. */
#include "tests/sim/node/process.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/api/watch.h"
#include "server/kv/cache.h"
#include "server/node/transfer.h"
#include "server/peers/trust.h"
#include "tests/sim/node/boot.h"
#include "tests/sim/node/bounds.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/observe.h"
#include "tests/sim/node/upgrades.h"
#include "tests/sim/system/threads.h"

#define CHECKED_ITERATIONS 16 /* one in this many: see check_invariants() */

static void put(struct process *p, enum event_kind kind, uint64_t after_us)
{
    struct event e = {.kind = kind,
                      .target = p->slot,
                      .generation = p->generation,
                      .at_us = cluster_now(p->cluster) + after_us};

    events_put(&p->cluster->events, e);
}

static void new_disk(struct process *p)
{
    struct cluster *c = p->cluster;
    char name[16];

    p->disk = disk_new(rng_next(&c->rng), c->options.sector_size);
    (void)snprintf(name, sizeof name, "n%u", p->slot + 1);
    files_mount(p->disk, name, p->root);
    if (c->options.lost_writes > 0) {
        disk_remember(p->disk);
    }
}

void process_init(struct process *p, unsigned slot, struct cluster *c)
{
    *p = (struct process){
        .cluster = c, .slot = slot, .generation = 1, .rate_ppm = 1000000};
    new_disk(p);
    history_init(&p->submitted);
    history_init(&p->durable);
    history_init(&p->maybe);
    history_init(&p->corruption.lost);
}

/* ---- the parts of a process, as in server/daemon/main.c ------------------ */

static void stop_parts(struct process *p)
{
    rpc_server_free(p->clients);
    p->clients = nullptr;
    rpc_server_free(p->server);
    p->server = nullptr;
    if (p->daemon != nullptr) {
        requests_stop_cursors(p);
        daemon_stop(p->daemon, !p->dying);
    }
}

static void free_parts(struct process *p)
{
    if (p->daemon != nullptr) {
        daemon_free(p->daemon); /* requests that wait get their answers */
    }
    p->daemon = nullptr;
    p->node = nullptr;
    requests_drop(p);
    start_free(p->start);
    p->start = nullptr;
    trust_free(p->trust);
    p->trust = nullptr;
    p->applier = nullptr;
    calls_loop_free(p->loop);
    p->loop = nullptr;
    p->n_workers = 0;
}

/*
 * Close and free everything that a process has; the disk stays. Unless the
 * process was stopped before, no client or member is notified.
 */
static void clear(struct process *p)
{
    threads_enter(p);
    p->dying = p->gone = true;
    if (p->server != nullptr) {
        stop_parts(p);
    }
    free_parts(p);
    p->is_over = false;
    p->iteration_due = p->failed = p->dying = p->gone = false;
    p->generation++;
    threads_enter(nullptr);
}

static void forget(struct history *h)
{
    history_release(h);
    history_init(h);
}

bool process_has_log(const struct process *p)
{
    return disk_file_size(p->disk, "raft.db") >= 0 ||
           disk_file_size(p->disk, "raft.db.repaired") >= 0;
}

/*
 * A first start that is interrupted before its log is in place leaves no log.
 */
static void forget_unfinished_log(struct process *p)
{
    if (!process_has_log(p) && disk_file_size(p->disk, BOOTSTRAP_MARKER) >= 0) {
        forget(&p->durable);
        p->has_maybe = false;
    }
}

void process_clean(struct process *p)
{
    ASSERT(p->loop == nullptr);
    if (p->id != 0) {
        history_copy(&p->cluster->gone[p->id - 1], &p->durable);
    }
    p->cluster->stats.disk_errors += disk_errors(p->disk);
    files_unmount(p->disk);
    disk_free(p->disk);
    new_disk(p);
    forget(&p->submitted);
    forget(&p->durable);
    forget(&p->maybe);
    forget(&p->corruption.lost);
    p->corruption = (struct corruption){.lost = p->corruption.lost};
    p->has_maybe = false;
    p->log_peak = (struct log_peak){};
    p->id = p->saved = p->log_prev = 0;
    p->n_saving = 0;
    p->n_quarantined = 0;
    p->generation++;
}

void process_start_within(struct process *p, uint64_t max_us)
{
    put(p, EVENT_START, cluster_between(p->cluster, 1000, max_us));
}

void process_release(struct process *p)
{
    disk_stop_at(p->disk, 1);
    p->dying = true;
    clear(p);
    calls_end(&p->cluster->calls, p);
    disk_restart(p->disk, false);
    files_unmount(p->disk);
    disk_free(p->disk);
    history_release(&p->submitted);
    history_release(&p->durable);
    history_release(&p->maybe);
    history_release(&p->corruption.lost);
    raft_mem_free(p->saving);
    index_times_release(&p->applied_times);
}

bool process_is_up(const struct process *p)
{
    return p->node != nullptr;
}

bool process_is_running(const struct process *p)
{
    return p->loop != nullptr;
}

bool process_leads(const struct process *p)
{
    return process_is_up(p) && raft_role(node_raft(p->node)) == RAFT_LEADER;
}

/* ---- the clock ----------------------------------------------------------- */

uint64_t process_clock_us(const struct process *p)
{
    uint64_t now_us = cluster_now(p->cluster);

    return now_us <= p->since_us
               ? p->clock_us
               : p->clock_us + (now_us - p->since_us) * p->rate_ppm / 1000000;
}

uint64_t process_boot_clock_us(const struct process *p)
{
    uint64_t now_us = cluster_now(p->cluster);
    uint64_t left_us = p->since_us > now_us ? p->since_us - now_us : 0;

    return process_clock_us(p) + p->slept_us - left_us;
}

void process_set_clock(struct process *p, uint64_t rate_ppm)
{
    uint64_t now_us = cluster_now(p->cluster);

    p->clock_us = process_clock_us(p);
    p->since_us = now_us > p->since_us ? now_us : p->since_us;
    p->rate_ppm = rate_ppm;
}

void process_pause(struct process *p, uint64_t until_us, bool clock_stops)
{
    if (until_us < p->paused_until_us) {
        return;
    }
    p->paused_until_us = until_us;
    staleness_suspect_reports(p, until_us);
    if (clock_stops) {
        process_set_clock(p, p->rate_ppm);
        if (until_us > p->since_us) {
            p->slept_us += until_us - p->since_us;
            p->since_us = until_us;
        }
    }
}

void process_schedule_tick(struct process *p)
{
    put(p, EVENT_TICK, p->cluster->options.tick_us * 1000000 / p->rate_ppm);
}

/* ---- the log thread ------------------------------------------------------ */

uint64_t process_draw_disk_time(struct process *p)
{
    struct cluster *c = p->cluster;
    const struct run_options *o = &c->options;

    if (!c->faults_over && cluster_chance(c, o->disk_stall)) {
        uint64_t us = cluster_between(c, o->disk_max_us, o->disk_stall_max_us);

        c->stalled_until_us = MAX(c->stalled_until_us, cluster_now(c) + us);
        return us;
    }
    return minority_disk_us(p) +
           cluster_between(c, o->disk_min_us, o->disk_max_us);
}

/* ---- the end ------------------------------------------------------------- */

/* A supervisor may restart it quickly: then responses to its requests are still
 * in the network. */
static void start_later(struct process *p)
{
    process_start_within(p,
                         cluster_chance(p->cluster, 500000) ? 5000 : 2000000);
}

void process_end(struct process *p, bool power_failure)
{
    disk_stop_at(p->disk, 1); /* closing writes nothing more */
    p->dying = true;
    clear(p);
    calls_end(&p->cluster->calls, p);
    disk_restart(p->disk, power_failure);
    forget_unfinished_log(p);
    if (power_failure) { /* a new boot, a new clock */
        process_set_clock(p, p->rate_ppm);
        p->clock_us = options_draw_boot_clock_us(p->cluster->options.seed ^
                                                 p->generation);
    }
    start_later(p);
}

void process_kill(struct process *p, bool power_failure)
{
    size_t n = p->n_workers;
    size_t first = (size_t)rng_below(&p->cluster->rng, n + 1);

    threads_enter(p);
    p->dying = true;
    disk_stop_at(
        p->disk,
        1 + cluster_between(p->cluster, 0,
                            cluster_chance(p->cluster, 500000) ? 60 : 400));
    for (size_t i = 0; i < n; i++) {
        threads_crash(p, (first + i) % n);
    }
    process_end(p, power_failure);
}

static void die_of_disk(struct process *p, const char *error, bool corrupt,
                        uint64_t n_errors)
{
    const struct corruption *w = &p->corruption;

    TRACE(p->cluster, "n%" PRIu64 " dies: %s", p->id, error);
    if ((disk_errors(p->disk) == n_errors || corrupt) && !w->log && !w->state &&
        !w->diverged && !volumes_allow_exit(p)) {
        oracle_fail(&p->cluster->oracle,
                    "n%" PRIu64 ": the disk is fine, and %s", p->id, error);
    }
    p->cluster->stats.fatal_disk_errors++;
    process_end(p, false);
}

/* ---- the start ----------------------------------------------------------- */

static void on_diverged(void *context, raft_index index)
{
    struct process *p = context;

    TRACE(p->cluster, "n%" PRIu64 " has diverged at %" PRIu64, p->id, index);
    if (!p->corruption.diverged) {
        oracle_fail(&p->cluster->oracle,
                    "F11: n%" PRIu64 " wrongly reports that it has diverged",
                    p->id);
    }
    if (disk_file_size(p->disk, "diverged") >= 0) {
        p->corruption.state = true;
        p->cluster->stats.divergences++;
    }
    p->is_over = true;
}

static void on_state_corrupt(void *context, const char *why)
{
    struct process *p = context;

    /*
     * All reads of a killed process fail, which SQLite's check reports as
     * corruption.
     */
    if (p->dying) {
        return;
    }
    TRACE(p->cluster, "n%" PRIu64 " has a state.db that is corrupt: %s", p->id,
          why);
    if (!p->corruption.state) {
        oracle_fail(&p->cluster->oracle,
                    "n%" PRIu64 " takes its state.db for corrupt: %s", p->id,
                    why);
    }
    p->is_over = true;
}

static void configure(struct process *p, struct daemon_config *config)
{
    const struct run_options *o = &p->cluster->options;
    struct node_config *nc = &config->node;

    daemon_config_defaults(config, p->start);
    nc->tick_ms = (unsigned)(o->tick_us / 1000);
    nc->heartbeat_ms = nc->tick_ms * o->raft.heartbeat_ticks;
    nc->election_ms = nc->tick_ms * o->raft.election_ticks;
    nc->request_timeout_ms = o->request_timeout_ms;
    nc->iteration_work_max = 3; /* so that much is left for later iterations */
    nc->bulk_bytes_max = 1000;  /* so that writes are queued */
    nc->log_keep_entries = o->log_keep_entries;
    if (o->log_keep_entries >= LOG_IS_KEPT) {
        nc->log_stored_bytes = SIZE_MAX;
    } else if (o->log_keep_entries % 2 ==
               0) { /* raft.db has less than memory */
        nc->log_stored_bytes = 10 * o->log_keep_entries;
    }
    /* Some members have little memory. As slow leaders, they reject writes. */
    if (cluster_between(p->cluster, 0, 3) == 0 && !o->has_slow_minority) {
        nc->state_bytes_max = 2000;
        nc->unwritten_bytes_max = 4000;
        nc->unapplied_bytes_max = 8000;
    }
    nc->disk_stall_timeouts = o->disk_stall_timeouts;
    nc->compact_keep_ms = o->compact_keep_ms;
    /*
     * Some runs keep more history while there is space, as pawld does by
     * default.
     */
    if (o->compact_keep_ms > 0 && o->seed % 4 == 2) {
        nc->compact_keep_revisions = 100;
    }
    config->snapshots.bytes_per_second = o->snapshot_rate;
    config->snapshots.window_bytes = o->snapshot_window;
    config->snapshots.copy_step_pages = o->copy_step_pages;
    config->context = p;
    config->on_diverged = on_diverged;
    config->on_state_corrupt = on_state_corrupt;
    config->observe = observe_effects;
}

void process_begin(struct process *p)
{
    static const struct rpc_limits limits;
    const struct datadir *dir = &p->start->dir;
    struct raft_start start = datadir_start(dir);
    struct daemon_config config;

    validate_raft_start(p->cluster->oracle.raft_spec, p->id, &start);
    p->commit_index = 0; /* so that the initial commit index is checked too */
    p->led_term = 0;
    p->cache_misses = 0;
    p->applied = applier_index(p->applier);
    p->applied_times.last = 0;
    p->revision = kv_revision(applier_kv(p->applier));
    p->snapshots_seen = (struct snapshots_stats){};
    TRACE(p->cluster,
          "n%" PRIu64 " starts: term %" PRIu64 " log %" PRIu64 "..%" PRIu64
          " applied %" PRIu64 "%s",
          p->id, p->durable.hard_state.term, dir->log.first_prev_index + 1,
          p->durable.last, p->applied,
          boot_must_abstain(p) ? ", abstains" : "");
    configure(p, &config);
    p->clients = rpc_server_new(p->loop, &limits);
    p->start->identify.serves_any_peer_as_client = true; /* for a rejoin */
    p->daemon = daemon_new(&config, p->start, p->clients);
    p->daemon->api->watch_config.fragment_bytes =
        p->cluster->options.fragment_bytes;
    p->daemon->service->config.bulk_bytes = 300;
    p->node = p->daemon->node;

    process_schedule_tick(p);
    put(p, EVENT_SCRUB, DAEMON_SCRUB_MS * 1000);
    process_wake(p);
}

void process_end_permanently(struct process *p, const char *why)
{
    TRACE(p->cluster, "n%" PRIu64 " is not to go on: %s", p->id, why);
    disk_stop_at(p->disk, 1);
    p->dying = true;
    clear(p);
    calls_end(&p->cluster->calls, p);
    disk_restart(p->disk, false);
    machines_need_new_disk(p->cluster, p);
}

static void stop(struct process *p, bool removed);

void process_stop(struct process *p)
{
    stop(p, false);
}

/* Act on a rejection by the peers. Returns false if the process has ended. */
static bool survives_rejection(struct process *p, enum peers_rejection verdict)
{
    struct cluster *c = p->cluster;

    switch (verdict) {
    case PEERS_REMOVED:
        TRACE(c, "n%" PRIu64 " was removed and ends", p->id);
        oracle_removed(&c->oracle, p->id);
        c->stats.retired++;
        stop(p, true);
        return false;
    case PEERS_LOST_DATA:
        c->stats.lost_data_detected++;
        process_end_permanently(
            p, "it is known to have had another data directory");
        machines_restart_empty(c, p);
        return false;
    case PEERS_TOO_OLD:
        upgrades_record_too_old(p);
        stop(p, false);
        return false;
    case PEERS_TOO_SMALL:
        limits_record_too_small(p);
        stop(p, false);
        return false;
    case PEERS_SPLIT_BRAIN:
        oracle_fail(&c->oracle,
                    "F6: n%" PRIu64 " takes the only cluster for a second one",
                    p->id);
        return false;
    case PEERS_DUPLICATE_MEMBER:
        oracle_fail(&c->oracle,
                    "n%" PRIu64 " ends for another process of its member, and "
                    "there is none",
                    p->id);
        return false;
    default:
        return true;
    }
}

/* ---- inputs -------------------------------------------------------------- */

void process_wake(struct process *p)
{
    if (!p->iteration_due) {
        p->iteration_due = true;
        put(p, EVENT_ITERATION, cluster_between(p->cluster, 0, 100));
    }
}

void process_tick(struct process *p)
{
    enum peers_rejection verdict;

    if (p->daemon == nullptr) {
        boot_step(p);
        return;
    }
    verdict = daemon_tick(p->daemon);
    if (p->owes_snapshot) {
        p->owes_snapshot = process_leads(p);
        (void)node_transfer_leadership(p->node);
    }
    bounds_tick(p);
    staleness_tick(p);
    if (survives_rejection(p, verdict) && limits_tick(p)) {
        process_schedule_tick(p);
        process_wake(p);
    }
}

void process_work_done(struct process *p, uint64_t number)
{
    uint64_t n_errors = disk_errors(p->disk);
    raft_index saved = p->saved;

    if (!threads_work_done(p, number)) {
        p->cluster->stats.scrub_finds +=
            p->daemon->scrub.is_running && disk_errors(p->disk) == n_errors;
        die_of_disk(p, p->exit_message, false, n_errors);
        return;
    }
    if (p->saved != saved) {
        bounds_check_compaction(p, p->saved);
    }
    observe_snapshots(p);
    process_wake(p);
}

/* A watch that catches up handles a failed read in a later step, so the error
 * of the disk came before this timer. */
void process_timer(struct process *p, uint64_t number)
{
    if (!threads_timer(p, number)) {
        die_of_disk(p, p->exit_message, false, p->boot_errors);
    } else if (process_is_up(p)) {
        process_wake(p);
    }
}

static void stop(struct process *p, bool removed)
{
    uint64_t n_errors = disk_errors(p->disk);

    threads_enter(p);
    stop_parts(p);
    if (p->failed) {
        die_of_disk(p, p->exit_message, false, n_errors);
        return;
    }
    if (removed) {
        start_record_removal(p->start);
    }
    free_parts(p);
    clear(p);
    calls_end(&p->cluster->calls, p);
    disk_restart(p->disk, false);
    start_later(p);
}

static void run_iteration(void *context)
{
    struct process *p = context;

    if (daemon_iteration(p->daemon)) {
        process_wake(p);
    }
}

static void count_cache_use(struct process *p)
{
    const struct kv *kv = applier_kv(p->applier);

    p->cluster->stats.cache_misses +=
        kv_cache_stats(kv).misses - p->cache_misses;
    p->cache_misses = kv_cache_stats(kv).misses;
    p->cluster->stats.cold_iterations += kv_is_waiting(kv);
}

/* These checks visit every key and watcher, so they skip most event loop
 * iterations. */
static void check_invariants(struct process *p)
{
    if (p->n_iterations++ % CHECKED_ITERATIONS == 0) {
        applier_check(p->applier);
        watch_streams_check_hub(p->daemon->api->watches);
    }
}

void process_iteration(struct process *p)
{
    p->iteration_due = false;
    /* A cursor handles a failed read of old values in a later iteration. */
    if (!threads_try(p, run_iteration, p)) {
        observe_node(p);
        die_of_disk(p, p->exit_message, false, p->boot_errors);
        return;
    }
    count_cache_use(p);
    observe_snapshots(p);
    observe_node(p);
    if (!p->cluster->oracle.failed) {
        observe_state(p);
        bounds_check(p);
        volumes_check(p);
        elections_check_member(p);
        upgrades_check_member(p);
        check_invariants(p);
    }
    if (p->is_over) {
        die_of_disk(p, "its state is of no use", true, disk_errors(p->disk));
    }
}

void process_scrub(struct process *p)
{
    put(p, EVENT_SCRUB, DAEMON_SCRUB_MS * 1000);
    daemon_scrub(p->daemon);
    /*
     * Some runs pack after each compaction, so that faults hit the packing
     * steps.
     */
    if (p->cluster->options.seed % 4 == 3) {
        statethread_pack(p->daemon->statethread, STATEDB_DEFRAGMENT);
    }
}
