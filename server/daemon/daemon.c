/*
 * daemon.c - creates the parts of a member, connects them, and frees them in
 * the right order.
 */
#include "server/daemon/daemon.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "proto/base/url.h"
#include "server/base/logger.h"
#include "server/base/stall.h"
#include "server/node/compact.h"
#include "server/node/level.h"
#include "server/node/node.h"
#include "server/node/recovery.h"
#include "server/node/reports/space.h"
#include "server/node/state.h"
#include "server/state/membership.h"

/* Lower the limits of the log and of unwritten changes on a small disk. raft.db
 * holds up to twice log_keep_bytes, and may hold more while a snapshot is sent.
 */
static void fit_to_disk(struct node_config *c, const struct space *space)
{
    uint64_t total = space_total_bytes(space), tail_bytes = total / 16;

    if (total > 0 && (c->storage_bytes == 0 || total < c->storage_bytes)) {
        c->storage_bytes = total;
    }
    if (tail_bytes > 0 && tail_bytes < c->log_keep_bytes) {
        c->log_keep_bytes = tail_bytes;
    }
    if (tail_bytes > 0 && 10 * tail_bytes < c->log_retained_bytes) {
        c->log_retained_bytes = 10 * tail_bytes;
    }
    if (space_wal_bytes(space) > 0 &&
        space_wal_bytes(space) < c->unwritten_bytes_max) {
        c->state_bytes_max = space_wal_bytes(space) / 2;
    }
}

void daemon_config_defaults(struct daemon_config *c, const struct start *s)
{
    const struct options *o = s->config.options;

    *c = (struct daemon_config){};
    c->bounds = ram_plan(o->ram_bytes, o->memory_bytes_max,
                         o->memory_quota_bytes, o->cache_bytes_max);
    node_config_defaults(&c->node);
    node_config_set_bounds(&c->node, &c->bounds);
    c->node.release = s->config.release;
    c->node.id = o->member_id;
    c->node.incarnation = s->config.incarnation;
    c->node.seed = random_u64();
    c->node.heartbeat_ms = o->heartbeat_ms;
    c->node.election_ms = o->election_ms;
    c->node.tick_ms = o->heartbeat_ms / 2;
    c->node.request_timeout_ms = 5000 + 2 * o->election_ms;
    c->node.leader_priority = o->priority;
    c->node.slow_apply_ms = o->slow_apply_ms;
    c->node.log_keep_entries = o->log_keep_entries;
    c->node.memory_quota_bytes = o->memory_quota_bytes;
    c->node.storage_bytes = o->quota_bytes;
    /* The log is kept in memory too, where it needs up to twice
     * log_keep_bytes. */
    if (o->memory_quota_bytes > 0 &&
        o->memory_quota_bytes / 4 < c->node.log_keep_bytes) {
        c->node.log_keep_bytes = o->memory_quota_bytes / 4 + 1;
    }
    fit_to_disk(&c->node, s->space);
    c->node.compact_keep_ms = o->compact_keep_ms;
    c->node.compact_keep_revisions = o->compact_keep_revisions;
    c->snapshots.member_dir = o->member_dir;
    c->snapshots.cluster_id = o->cluster_id;
    c->snapshots.self = o->member_id;
    c->snapshots.window_bytes = c->bounds.snapshot_window;
    c->snapshots.bytes_per_second = o->snapshot_rate;
}

/* ---- marker files for the next start ------------------------------------- */

static void write_marker_file(const struct daemon *d, enum marker marker)
{
    markers_write(d->start->dir.path, marker, d->start->space);
}

static void on_log_corruption(void *context)
{
    write_marker_file(context, MARKER_REWRITE_LOG);
}

static void on_statedb_corruption(void *context)
{
    write_marker_file(context, MARKER_REWRITE_STATE);
}

/*
 * The process must exit if it cannot make a valid copy of state.db: as a leader
 * it would block each member that needs a snapshot. The marker for the next
 * start (markers.h) requests that the content be copied to a new file, not
 * discarded, because the file may still be readable, and may be the only copy
 * of the state.
 */
static void on_state_corrupt(void *context, const char *why)
{
    const struct daemon *d = context;

    write_marker_file(d, MARKER_REWRITE_STATE);
    d->config.on_state_corrupt(d->config.context, why);
}

/* ---- effects of the node ------------------------------------------------- */

static uint64_t env_now_ms(void *context)
{
    (void)context;
    return clock_ms();
}

static uint64_t env_boot_ms(void *context)
{
    (void)context;
    return clock_boot_ms();
}

static uint64_t env_cpu_ms(void *context)
{
    struct timespec ts = {};

    (void)context;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &ts); /* or it stays 0 */
    return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

static uint32_t env_wall_s(void *context)
{
    (void)context;
    return (uint32_t)(clock_wall_ms() / 1000);
}

/*
 * A member whose database files were deleted or moved drops the batch. The core
 * then never learns that it is synced, and so sends no acknowledgement and no
 * vote.
 */
static void env_log_append(void *context, const struct raft_ready *rd)
{
    const struct daemon *d = context;

    if (!d->scrub.has_lost_files) {
        logthread_append(d->logthread, rd);
    }
}

static void env_log_compact(void *context, raft_index index,
                            const struct raft_configuration *configuration)
{
    const struct daemon *d = context;

    /*
     * A raft.db that was deleted or moved may not have that entry. At shutdown,
     * the log thread exits first.
     */
    if (!d->scrub.has_lost_files && d->logthread != nullptr) {
        logthread_compact(d->logthread, index, configuration);
    }
}

static void env_send(void *context, const struct raft_message *messages,
                     size_t n)
{
    peers_send(((struct daemon *)context)->peers, messages, n);
}

static void env_forward(void *context, raft_id to,
                        const Pawl__Peer__V1__Forward *item)
{
    peers_forward(((struct daemon *)context)->peers, to, item);
}

static void env_forward_reply(void *context, raft_id to,
                              const Pawl__Peer__V1__ForwardResult *item)
{
    peers_forward_reply(((struct daemon *)context)->peers, to, item);
}

static void env_report(void *context, const Pawl__Peer__V1__Report *of_node)
{
    const struct daemon *d = context;
    Pawl__Peer__V1__Report report = *of_node;
    struct arena arena;

    arena_init(&arena);
    /* The service is NULL while the member is stopping. */
    if (d->service != nullptr) {
        report.stats = stats_of_self(d->api->stats, &arena);
    }
    peers_report(d->peers, &report);
    arena_release(&arena);
}

static void env_state_write(void *context, struct changeset *c)
{
    statethread_write(((struct daemon *)context)->statethread, c);
}

static void env_snapshots(void *context, const raft_id *members, size_t n)
{
    snapshots_send(((struct daemon *)context)->snapshots, members, n);
}

static bool env_snapshot_requested(void *context, raft_id to, raft_index from)
{
    return snapshots_send_requested(((struct daemon *)context)->snapshots, to,
                                    from);
}

static void env_snapshot_delegated(void *context, raft_id to,
                                   raft_index installed)
{
    snapshots_on_delegated(((struct daemon *)context)->snapshots, to,
                           installed);
}

static void env_members(void *context, const struct member *members, size_t n)
{
    peers_set_members(((struct daemon *)context)->peers, members, n);
}

static raft_id env_new_member_id(void *context, char *const *peer_urls,
                                 size_t n)
{
    const struct daemon *d = context;
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now); /* the time only makes the id unique */
    return membership_new_id(
        peer_urls, n, d->start->config.options->initial_cluster_token,
        (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec);
}

static void env_diverged(void *context, raft_index index)
{
    const struct daemon *d = context;

    write_marker_file(d, MARKER_DIVERGED);
    d->config.on_diverged(d->config.context, index);
}

static unsigned env_member_level(void *context, raft_id id)
{
    return peers_level_of(((struct daemon *)context)->peers, id);
}

struct level_marker {
    const char *member_dir;
    unsigned level;
};

/*
 * Runs on the state thread, before it writes data of that feature level. A
 * failure is harmless, because an older version also finds the level in
 * state.db.
 */
static void write_level_marker(void *context, struct statedb *db)
{
    const struct level_marker *marker = context;
    const char *path = marker->member_dir;
    unsigned level = marker->level;
    int error;

    (void)db;
    if (markers_have_level(path, level)) {
        return;
    }
    log_line(LOG_INFO,
             "the cluster now uses feature level %u; pawl versions that do not "
             "support this level can no longer run as members",
             level);
    error = markers_write_level(path, level);
    if (error != 0) {
        log_line(LOG_ERROR,
                 "cannot write %s/level-%u: %s; will retry at the next start",
                 path, level, strerror(error));
    }
}

static void env_level_reached(void *context, unsigned level)
{
    const struct daemon *d = context;
    struct level_marker *marker = mem_alloc(1, sizeof(*marker));

    *marker =
        (struct level_marker){d->start->config.options->member_dir, level};
    statethread_call(d->statethread, write_level_marker, free, marker);
}

static struct node_env effects(struct daemon *d)
{
    struct node_env env = {
        .context = d,
        .now_ms = env_now_ms,
        .boot_ms = env_boot_ms,
        .cpu_ms = env_cpu_ms,
        .wall_s = env_wall_s,
        .log_append = env_log_append,
        .log_compact = env_log_compact,
        .send = env_send,
        .forward = env_forward,
        .forward_reply = env_forward_reply,
        .report = env_report,
        .state_write = env_state_write,
        .snapshots = env_snapshots,
        .snapshot_requested = env_snapshot_requested,
        .snapshot_delegated = env_snapshot_delegated,
        .members = env_members,
        .new_member_id = env_new_member_id,
        .diverged = env_diverged,
        .member_level = env_member_level,
        .level_reached = env_level_reached,
    };

    if (d->config.observe != nullptr) {
        d->config.observe(d->config.context, &env);
    }
    return env;
}

/* ---- what threads and peers report --------------------------------------- */

static void on_stable(void *context, uint64_t batch)
{
    node_stable(((struct daemon *)context)->node, batch);
}

static void on_persisted(void *context, raft_index index)
{
    struct daemon *d = context;

    node_persisted(d->node, index,
                   statedb_checkpointed_index(d->start->dir.statedb));
}

static void on_rejected(void *context, enum peers_rejection why)
{
    /* Only record the rejection here; daemon_tick() acts on it. */
    struct daemon *d = context;

    if (why == PEERS_REMOVED) {
        d->removal.is_reported = true;
    } else {
        d->rejection = why;
    }
}

static void on_hello(void *context, const Pawl__Peer__V1__Hello *h,
                     const char *peer_address)
{
    splitbrain_on_hello(&((struct daemon *)context)->splitbrain, h,
                        peer_address);
}

/* ---- building ------------------------------------------------------------ */

static void build_peers(struct daemon *d)
{
    const struct start *s = d->start;
    const struct node_config *nc = &d->config.node;
    const struct peers_config config = {
        .cluster_id = s->config.options->cluster_id,
        .self = nc->id,
        .incarnation = nc->incarnation,
        .trust = s->config.trust,
        .peer_urls = d->self.peer_urls,
        .n_peer_urls = d->self.n_peer_urls,
        .election_ms = nc->election_ms,
        .removed_contact_ms = 3 * (uint64_t)nc->election_ms,
        .reconnect_ms = nc->election_ms,
        .queued_bytes_max = d->config.bounds.peer_queue,
        .on_rejected = on_rejected,
        .on_hello = on_hello,
        .context = d,
    };

    d->peers = peers_new(s->config.loop, &config);
}

static void build_threads(struct daemon *d)
{
    struct start *s = d->start;
    struct event_base *base = rpc_loop_base(s->config.loop);

    d->logthread = logthread_new(base, s->dir.store, on_stable, d);
    logthread_set_metadata(d->logthread, s->dir.path, &s->dir.metadata);
    logthread_set_space(d->logthread, s->space);
    logthread_set_on_corruption(d->logthread, on_log_corruption, d);
    d->statethread = statethread_new(base, s->dir.statedb, on_persisted, d);
    statethread_set_space(d->statethread, s->space);
    statethread_set_on_corruption(d->statethread, on_statedb_corruption, d);
}

static void build_node(struct daemon *d)
{
    struct start *s = d->start;
    struct node_env env = effects(d);
    struct raft_start from = datadir_start(&s->dir);

    d->config.node.memory = rpc_server_memory(d->clients);
    d->node = node_new(&d->config.node, &env, &from, s->dir.applier);
    peers_set_node(d->peers, d->node);
    peers_bootstrap(d->peers, s->joined.members.list, s->joined.members.n);
    s->identify.node = d->node;
    s->identify.peers = d->peers;
}

static void build_snapshots(struct daemon *d)
{
    struct start *s = d->start;
    const struct snapshots_parts parts = {
        .loop = s->config.loop,
        .peers = d->peers,
        .node = d->node,
        .statedb = s->dir.statedb,
        .statethread = d->statethread,
    };

    d->config.snapshots.election_ms = d->config.node.election_ms;
    d->config.snapshots.on_state_corrupt = on_state_corrupt;
    d->config.snapshots.context = d;
    d->snapshots = snapshots_new(&d->config.snapshots, &parts);
    snapshots_serve(d->snapshots, s->config.members);
}

static void build_service(struct daemon *d)
{
    struct start *s = d->start;
    const struct options *o = s->config.options;
    struct api_config config = {
        .service = {.cluster_id = o->cluster_id,
                    .member_id = o->member_id,
                    .request_bytes_max = o->request_bytes_max,
                    .txn_ops_max = o->txn_ops_max,
                    .quota_bytes = o->quota_bytes,
                    .leases_max = o->memory_bytes_max / LEASE_SHARE_BYTES,
                    .is_read_replica = o->is_read_replica,
                    .certificates_name_users = o->certificates_name_users,
                    .election_ms = d->config.node.election_ms,
                    .self = &d->self,
                    .statedb = s->dir.statedb,
                    .history = d->history,
                    .entry_history = d->entry_history,
                    .audit = d->config.audit},
        .watch = {.progress_interval_ms = o->progress_interval_ms,
                  .event_bytes_max = d->config.bounds.events},
        .login = {.token = o->auth_token,
                  .token_ttl_s = o->auth_token_ttl_s,
                  .bcrypt_cost = o->bcrypt_cost},
        .parts = {.statethread = d->statethread,
                  .logthread = d->logthread,
                  .space = s->space,
                  .peers = d->peers,
                  .snapshots = d->snapshots,
                  .ports = d->config.ports,
                  .bootstraps_alone = o->n_initial_members == 1 &&
                                      !o->join_existing && !o->waits_for_init,
                  .foreign_server = s->identify.foreign_server,
                  .foreign_peer = d->splitbrain.foreign_peer},
    };

    d->quorum =
        quorum_new(d->node, d->peers, o->member_id, d->config.node.election_ms);
    config.parts.quorum = d->quorum;
    d->api = api_new(s->config.loop, d->node, &config);
    d->service = &d->api->service;
    api_serve(d->api, d->clients);
    peers_serve(d->peers, s->config.members);
}

static struct kvhistory *
build_history(struct daemon *d, enum statedb_fetcher who, size_t n_threads)
{
    struct kvhistory *h = kvhistory_new(rpc_loop_base(d->start->config.loop),
                                        d->start->dir.statedb, who, n_threads,
                                        node_tasks(d->node));

    kvhistory_set_on_corruption(h, on_statedb_corruption, d);
    return h;
}

struct daemon *daemon_new(const struct daemon_config *config, struct start *s,
                          struct rpc_server *clients)
{
    struct daemon *d = mem_alloc(1, sizeof(*d));

    d->config = *config;
    d->start = s;
    d->clients = clients;
    d->self = start_describe_self(s);
    d->self.client_urls = url_list(s->config.options->advertise_client_urls,
                                   &d->self.n_client_urls);
    build_peers(d);
    build_threads(d);
    build_node(d);
    splitbrain_init(&d->splitbrain, s->config.options, &d->self, d->node);
    if (config->is_exposed) {
        splitbrain_delay_clients(&d->splitbrain, config->node.tick_ms);
    }
    build_snapshots(d);
    d->history = build_history(d, STATEDB_FOR_READS, config->bounds.n_readers);
    d->entry_history = build_history(d, STATEDB_FOR_ENTRIES, 1);
    build_service(d);
    d->scrub = (struct scrub){.member_dir = s->dir.path,
                              .log_path = s->dir.raft_path,
                              .space = s->space};
    inodes_record(&d->scrub.log_inodes, s->dir.raft_path);
    scrub_resume(&d->scrub, s->dir.statedb);
    d->capacity =
        (struct capacity){.node = d->node,
                          .config = &d->config.node,
                          .statedb = s->dir.statedb,
                          .space = s->space,
                          .quota_bytes = s->config.options->quota_bytes};
    repair_serve_node(s->repair, node_raft(d->node), d->peers);
    /*
     * Skip the check of the peer URLs for a simulated member, which listens on
     * no address.
     */
    d->advertise.is_done = s->config.options->listen_peer_urls == nullptr;
    datadir_loaded(&s->dir);
    return d;
}

/* ---- the loop ------------------------------------------------------------ */

/*
 * The expected disk usage is updated in each event loop iteration, because
 * clients can fill a disk between two ticks.
 */
static void expect_disk_use(struct daemon *d)
{
    space_expect(d->start->space, applier_delete_bytes(node_applier(d->node)),
                 node_expected_disk_bytes(d->node));
    node_set_disk_low(d->node, space_is_low(d->start->space));
}

bool daemon_iteration(struct daemon *d)
{
    bool more;

    if (d->scrub.has_lost_files) {
        node_set_files_lost(d->node);
    }
    if (!d->advertise.is_done) {
        advertise_check(&d->advertise, d->node, d->start->config.options,
                        &d->self);
    }
    kvhistory_close_replaced(d->history);
    kvhistory_close_replaced(d->entry_history);
    kvhistory_supply_entry(d->entry_history, applier_kv(node_applier(d->node)));
    expect_disk_use(d);
    more = node_iteration(d->node);
    kvhistory_fetch_for_entry(d->entry_history,
                              applier_kv(node_applier(d->node)));
    more = api_iteration(d->api) || more;
    peers_flush(d->peers);
    rpc_loop_flush(d->start->config.loop);
    return more || tasks_are_ready(node_tasks(d->node));
}

enum peers_rejection daemon_tick(struct daemon *d)
{
    node_check_disk(d->node, stall_tick());
    node_set_out_of_space(
        d->node, capacity_is_exhausted(&d->capacity, d->service->is_at_quota));
    node_set_disk_load(
        d->node, capacity_disk_load(statedb_data_bytes(d->capacity.statedb),
                                    space_free_bytes(d->capacity.space),
                                    d->capacity.quota_bytes));
    node_tick(d->node);
    quorum_tick(d->quorum);
    identify_tick(&d->start->identify);
    kvhistory_tick(d->entry_history);
    api_tick(d->api);
    if (splitbrain_tick(&d->splitbrain)) {
        /*
         * Write a marker file, so that later starts stop too. By then the real
         * cluster may be down, and unable to stop this member.
         */
        write_marker_file(d, MARKER_REJECTED);
        d->rejection = PEERS_SPLIT_BRAIN;
    }
    if (node_is_too_old(d->node)) {
        d->rejection = PEERS_TOO_OLD;
    }
    if (d->rejection == 0 &&
        capacity_is_too_small(&d->capacity, d->snapshots)) {
        d->rejection = PEERS_TOO_SMALL;
    }
    return removal_is_due(&d->removal, node_raft(d->node), clock_ms(),
                          d->config.node.election_ms)
               ? PEERS_REMOVED
               : d->rejection;
}

void daemon_scrub(struct daemon *d)
{
    bool wants_space = snapshots_want_space(d->snapshots);
    bool packs = capacity_wants_packing(&d->capacity, d->service->is_at_quota);

    statethread_pack(d->statethread,
                     packs || wants_space ? STATEDB_PACK : STATEDB_CONTINUE);
    scrub_step(&d->scrub, d->logthread, d->statethread, wants_space);
}

/* ---- the end ------------------------------------------------------------- */

void daemon_stop(struct daemon *d, bool write)
{
    api_free(d->api);
    d->api = nullptr;
    d->service = nullptr;
    /* The log is synced first, because the last changes wait for that. */
    logthread_free(d->logthread);
    d->logthread = nullptr;
    if (write) {
        node_flush_state(d->node);
    }
    snapshots_stop(d->snapshots);
    statethread_free(d->statethread);
    d->statethread = nullptr;
    if (write) {
        scrub_stop(&d->scrub, d->start->dir.statedb);
    }
}

void daemon_free(struct daemon *d)
{
    identify_round_free(d->start->identify.round);
    snapshots_free(d->snapshots);
    kvhistory_free(d->history);
    kvhistory_free(d->entry_history);
    node_free(d->node);
    quorum_free(d->quorum);
    peers_free(d->peers);
    url_list_free(d->self.client_urls, d->self.n_client_urls);
    free(d);
}
