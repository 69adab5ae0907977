/*
 * pawld.c - the command line, the start, the loop and the exit of a process.
 */
#include "tests/sim/operator/pawld.h"

#include <inttypes.h>

#include "server/peers/trust.h"
#include "tests/sim/operator/fork_oracle.h"
#include "tests/sim/operator/users.h"
#include "tests/sim/system/threads.h"

/* No run has as many changes to remove, and each iteration removes some. */
#define TRIMMING_ITERATIONS_MAX 20000

/* ---- the command line ---------------------------------------------------- */

struct command_line {
    char *argv[24];
    int argc;
    struct arena arena;
};

#define ADD_FLAG(line, ...)                                                    \
    ((line)->argv[(line)->argc++] =                                            \
         (char *)arena_printf(&(line)->arena, __VA_ARGS__))

static const char *peer_url(const struct machine *m)
{
    return m->scenario->cluster->machines[m->number - 1].peer_urls[0];
}

static void add_cluster_flags(struct command_line *line, struct machine *m)
{
    const char *list = "";

    FOR_MACHINES (other, m->scenario, m->initial_cluster) {
        list = arena_printf(&line->arena, "%s,n%u=%s", list, other->number,
                            peer_url(other));
    }
    ADD_FLAG(line, "--initial-cluster=%s", list + 1);
    ADD_FLAG(line, "--initial-cluster-state=%s",
             m->joins             ? "existing"
             : m->scenario->waits ? "wait"
                                  : "new");
    ADD_FLAG(line, "--initial-advertise-peer-urls=%s", peer_url(m));
    ADD_FLAG(line, "--listen-peer-urls=%s", peer_url(m));
}

/* Fill the options of the process. restore_from may be NULL. */
static void parse_flags(struct machine *m, const char *restore_from,
                        bool keeps_revisions)
{
    const struct run_options *o = &m->scenario->cluster->options;
    struct process *p = m->process;
    struct command_line line = {};

    arena_init(&line.arena);
    ADD_FLAG(&line, "pawld");
    ADD_FLAG(&line, "--name=n%u", m->number);
    ADD_FLAG(&line, "--data-dir=/sim/n%u", m->number);
    ADD_FLAG(&line, "--heartbeat-interval=%" PRIu64,
             o->raft.heartbeat_ticks * o->tick_us / 1000);
    ADD_FLAG(&line, "--election-timeout=%" PRIu64,
             o->raft.election_ticks * o->tick_us / 1000);
    ADD_FLAG(&line, "--snapshot-catchup-entries=%zu", o->log_keep_entries);
    ADD_FLAG(&line, "--disk-reserve-bytes=0");
    ADD_FLAG(&line, "--value-cache-bytes=%zu", o->cache_bytes);
    add_cluster_flags(&line, m);
    if (m->forces) {
        ADD_FLAG(&line, "--force-new-cluster");
    }
    if (restore_from != nullptr) {
        ADD_FLAG(&line, "--restore-from=%s", restore_from);
    }
    if (keeps_revisions) {
        ADD_FLAG(&line, "--keep-revisions");
    }
    options_release(&p->flags);
    ASSERT(options_parse(&p->flags, line.argc, line.argv) == OPTIONS_RUN);
    arena_release(&line.arena);
    p->id = m->number; /* for the trace */
}

/* ---- the exit ------------------------------------------------------------ */

static void record_exit(struct machine *m, const char *why)
{
    struct scenario *s = m->scenario;

    TRACE(s->cluster, "n%u exits: %s", m->number, why);
    if ((s->members & set_of(m)) && !s->is_rolled_back) {
        SCENARIO_FAIL(s, "R4: n%u should be a member, and exits: %s", m->number,
                      why);
    }
}

static void exit_at_once(struct machine *m, const char *why)
{
    record_exit(m, why);
    process_end(m->process, false);
}

static void on_diverged(void *context, raft_index index)
{
    struct process *p = ((struct machine *)context)->process;

    (void)snprintf(p->exit_message, sizeof p->exit_message,
                   "its state differs from that of a majority at %" PRIu64,
                   index);
    p->is_over = true;
}

/* No disk is corrupt in this target. */
static void on_state_corrupt(void *context, const char *why)
{
    struct machine *m = context;

    if (!m->process->dying) { /* all reads of a killed process fail */
        SCENARIO_FAIL(m->scenario, "R4: n%u reports a corrupt state.db: %s",
                      m->number, why);
    }
}

/* ---- the start ----------------------------------------------------------- */

static void record_cluster(struct machine *m)
{
    struct scenario *s = m->scenario;
    uint64_t id = m->process->flags.cluster_id;

    TRACE(s->cluster, "n%u starts as member %" PRIx64 " of cluster %" PRIx64,
          m->number, m->process->flags.member_id, id);
    if (!(s->members & set_of(m))) {
        return;
    }
    if (s->cluster_id == 0) {
        s->cluster_id = id;
        validate_locks_start(s->locks_validator,
                             m->process->start->dir.applier);
    } else if (id != s->cluster_id) {
        SCENARIO_FAIL(s,
                      "R2: n%u should be a member of cluster %" PRIx64
                      ", and starts in cluster %" PRIx64,
                      m->number, s->cluster_id, id);
    }
}

static void begin(struct machine *m)
{
    static const struct rpc_limits limits;
    struct process *p = m->process;
    struct daemon_config config;

    validate_identity_run(p, m->is_new && m->forces);
    record_cluster(m);
    fork_oracle_record_start(m);
    if (m->is_new && m->forces && (m->scenario->members & set_of(m))) {
        users_record_forced_data(m->scenario, &p->start->dir);
    }
    m->is_new = false;
    m->led_term = 0;
    daemon_config_defaults(&config, p->start);
    config.is_exposed = true;
    config.context = m;
    config.on_diverged = on_diverged;
    config.on_state_corrupt = on_state_corrupt;
    config.observe = fork_oracle_observe;
    p->applier = p->start->dir.applier;
    p->clients = rpc_server_new(p->loop, &limits);
    p->start->identify.serves_any_peer_as_client = true; /* for a rejoin */
    p->daemon = daemon_new(&config, p->start, p->clients);
    p->node = p->daemon->node;
    process_schedule_tick(p);
}

static void continue_start(struct machine *m)
{
    struct process *p = m->process;
    enum start_status status = start_step(p->start);

    validate_identity_start_step(p);
    if (status == START_IDENTIFIED && !disk_stopped(p->disk)) {
        status = start_step(p->start);
    }
    if (disk_stopped(p->disk)) {
        TRACE(p->cluster, "n%u crashes during its start", m->number);
        m->scenario->stats.interrupted_starts++;
        process_end(p, scenario_one_in(m->scenario, 2));
    } else if (status == START_WAITING) {
        process_schedule_tick(p);
    } else if (status == START_READY) {
        disk_cancel_stop(p->disk);
        begin(m);
    } else {
        exit_at_once(m, status == START_REMOVED    ? "it was removed"
                        : status == START_REJECTED ? "it was rejected before"
                                                   : start_error(p->start));
    }
}

static void start(struct machine *m)
{
    static const struct rpc_limits limits;
    struct process *p = m->process;
    struct start_config config = {
        .release = &this_release,
        .options = &p->flags,
        .key = &p->key,
        .log_wal_pages = p->cluster->options.wal_pages,
        .state_wal_pages = p->cluster->options.state_wal_pages,
    };

    threads_enter(p);
    parse_flags(m, nullptr, false);
    ASSERT(peer_key_load(&p->key, p->root) == 0);
    config.incarnation = p->incarnation = rng_next(&p->cluster->rng) | 1;
    config.loop = p->loop = calls_loop(p);
    config.members = p->server = rpc_server_new(p->loop, &limits);
    config.trust = p->trust = trust_new(nullptr, &p->key, m->scenario->has_ca);
    p->start = start_new(&config);
    if (m->scenario->has_faults &&
        cluster_chance(p->cluster, p->cluster->options.start_crash)) {
        disk_stop_at(p->disk, scenario_between(m->scenario, 1, 600));
    }
    continue_start(m);
    threads_enter(nullptr);
}

/* ---- what the operator does ---------------------------------------------- */

void pawld_enable(struct machine *m)
{
    m->is_enabled = true;
    if (!process_is_running(m->process)) {
        start(m);
    }
}

void pawld_kill(struct machine *m)
{
    if (process_is_running(m->process)) {
        bool power_failure = scenario_one_in(m->scenario, 2);

        TRACE(m->scenario->cluster, "n%u %s", m->number,
              power_failure ? "loses power" : "is killed");
        process_kill(m->process, power_failure);
    }
}

void pawld_disable(struct machine *m, bool is_clean)
{
    m->is_enabled = false;
    if (is_clean && process_is_up(m->process)) {
        TRACE(m->scenario->cluster, "n%u gets SIGTERM", m->number);
        process_stop(m->process);
    }
    pawld_kill(m);
}

void pawld_wipe(struct machine *m)
{
    pawld_disable(m, false);
    TRACE(m->scenario->cluster, "n%u gets an empty disk", m->number);
    process_clean(m->process);
    m->is_new = true;
    m->is_rejected = false;
    m->revision = 0;
}

void pawld_lose_log(struct machine *m)
{
    const struct bootstrap_marker marker = {.step = BOOTSTRAP_FIRST_START};
    struct process *p = m->process;
    struct peer_key key = p->key;

    pawld_wipe(m);
    TRACE(p->cluster, "n%u gets its old key", m->number);
    key.is_saved = false;
    threads_enter(p);
    ASSERT(markers_write_bootstrap(p->root, marker) == nullptr);
    ASSERT(peer_key_save(&key, p->root) == 0);
    threads_enter(nullptr);
    validate_identity_lose_log(p);
}

void pawld_init(struct machine *m)
{
    struct process *p = m->process;

    TRACE(p->cluster, "the operator runs pawld --init on n%u", m->number);
    m->scenario->stats.inits++;
    threads_enter(p);
    ASSERT(markers_write_init(p->root) == nullptr);
    threads_enter(nullptr);
    validate_identity_init(p);
}

static void restore(void *context)
{
    const struct options *o = context;

    restore_backup(o);
}

void pawld_restore(struct machine *m, const char *path, bool keeps_revisions)
{
    struct process *p = m->process;

    threads_enter(p);
    parse_flags(m, path, keeps_revisions);
    if (!threads_try(p, restore, &p->flags)) {
        SCENARIO_FAIL(m->scenario, "R4: the restore on n%u fails: %s",
                      m->number, p->exit_message);
    }
    threads_enter(nullptr);
}

void pawld_take_image(struct machine *m)
{
    pawld_kill(m);
    TRACE(m->scenario->cluster, "the disk of n%u is copied", m->number);
    disk_free(m->image);
    m->image =
        disk_clone(m->process->disk, rng_next(&m->scenario->cluster->rng));
}

/* Returns the disk that m had. */
static struct disk *replace_disk(struct machine *m, struct disk *disk)
{
    struct process *p = m->process;
    struct disk *old = p->disk;
    char name[8];

    ASSERT(!process_is_running(p));
    files_unmount(old);
    p->disk = disk;
    (void)snprintf(name, sizeof name, "n%u", m->number);
    files_mount(disk, name, p->root);
    return old;
}

void pawld_roll_back(struct machine *m)
{
    struct process *p = m->process;

    pawld_disable(m, false);
    TRACE(p->cluster, "the disk of n%u is rolled back to its copy", m->number);
    fork_oracle_record_rollback(m->scenario);
    disk_free(replace_disk(m, m->image));
    m->image = nullptr;
    validate_identity_roll_back(p);
}

static struct disk *empty_disk(struct cluster *c)
{
    return disk_new(rng_next(&c->rng), c->options.sector_size);
}

void pawld_exchange(struct machine *m, struct data_directory *other)
{
    struct cluster *c = m->scenario->cluster;
    struct data_directory next = *other;

    TRACE(c, "n%u puts its directory aside, and gets %s", m->number,
          next.disk != nullptr ? "the one that was there" : "an empty one");
    if (next.disk == nullptr) {
        next = (struct data_directory){.disk = empty_disk(c), .is_new = true};
    }
    *other = (struct data_directory){replace_disk(m, next.disk), m->is_new,
                                     m->is_rejected, m->revision};
    m->is_new = next.is_new;
    m->is_rejected = next.is_rejected;
    m->revision = next.revision;
    validate_identity_exchange(m->process);
}

void pawld_swap_disks(struct machine *a, struct machine *b)
{
    struct disk *of_a;

    pawld_disable(a, true);
    pawld_disable(b, true);
    TRACE(a->scenario->cluster, "n%u and n%u swap their disks", a->number,
          b->number);
    /*
     * An empty disk is used as a placeholder, because a disk cannot be mounted
     * twice.
     */
    of_a = replace_disk(a, empty_disk(a->scenario->cluster));
    disk_free(replace_disk(a, replace_disk(b, of_a)));
}

bool pawld_serves(const struct machine *m)
{
    return process_is_up(m->process) &&
           !splitbrain_is_waiting(&m->process->daemon->splitbrain);
}

uint64_t pawld_cluster_id(const struct machine *m)
{
    return process_is_up(m->process) ? m->process->flags.cluster_id : 0;
}

/* ---- the loop ------------------------------------------------------------ */

static void tick(struct machine *m)
{
    struct process *p = m->process;
    enum peers_rejection rejection = daemon_tick(p->daemon);

    validate_identity_look(p);
    if (rejection == 0) {
        process_schedule_tick(p);
        return;
    }
    if (rejection == PEERS_SPLIT_BRAIN) {
        validate_identity_stop(p);
        m->is_rejected = true;
        m->scenario->stats.history_conflicts +=
            raft_has_history_conflict(node_raft(p->node));
    }
    m->scenario->stats.rejections += rejection != PEERS_REMOVED;
    record_exit(m, rejection == PEERS_REMOVED ? "it was removed"
                                              : "another member rejects it");
    process_stop(p);
}

/* A loop that never rests would only make the run slow, not fail it. */
static void check_trimming(struct machine *m, bool has_work)
{
    bool is_trimming =
        has_work && !kv_is_trimmed(applier_kv(m->process->applier));

    m->trimming_iterations = is_trimming ? m->trimming_iterations + 1 : 0;
    if (m->trimming_iterations > TRIMMING_ITERATIONS_MAX) {
        SCENARIO_FAIL(m->scenario, "R4: n%u never completes a compaction",
                      m->number);
    }
}

static void run_iteration(void *context)
{
    struct machine *m = context;
    struct process *p = m->process;
    int64_t revision;
    bool has_work;

    p->iteration_due = false;
    has_work = daemon_iteration(p->daemon);
    if (has_work) {
        process_wake(p);
    }
    check_trimming(m, has_work);
    revision = kv_revision(applier_kv(p->applier));
    m->revision = revision > m->revision ? revision : m->revision;
    fork_oracle_check_state(m);
}

/*
 * Call it after each input. survived is false if the input ended in log_die().
 */
static void leave(struct machine *m, bool survived, bool needs_iteration)
{
    struct process *p = m->process;

    if (!survived || p->is_over) {
        exit_at_once(m, p->exit_message);
    } else if (process_is_up(p)) {
        fork_oracle_record_role(m);
        if (needs_iteration) {
            process_wake(p);
        }
    }
    threads_enter(nullptr);
}

void pawld_run(struct machine *m, void (*fn)(void *context), void *context)
{
    threads_enter(m->process);
    leave(m, threads_try(m->process, fn, context), true);
}

void pawld_handle(struct machine *m, const struct event *e)
{
    struct process *p = m->process;
    bool survived = true;

    if (e->generation != 0 && e->generation != p->generation) {
        return; /* that process is gone */
    }
    threads_enter(p);
    switch (e->kind) {
    case EVENT_START:
        if (m->is_enabled) {
            pawld_enable(m);
        }
        break;
    case EVENT_TICK:
        if (process_is_up(p)) {
            tick(m);
        } else {
            continue_start(m);
        }
        break;
    case EVENT_CALL:
        calls_arrive(&p->cluster->calls, e);
        break;
    case EVENT_THREAD:
        survived = threads_work_done(p, e->value);
        break;
    case EVENT_TIMER:
        survived = threads_timer(p, e->value);
        break;
    default:
        ASSERT(e->kind == EVENT_ITERATION);
        survived = threads_try(p, run_iteration, m);
    }
    leave(m, survived, e->kind != EVENT_ITERATION);
}

void pawld_release(struct machine *m)
{
    if (process_is_running(m->process)) {
        process_end(m->process, false);
    }
    options_release(&m->process->flags);
    disk_free(m->image);
}
