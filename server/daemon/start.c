/*
 * start.c - starts a member. The sections follow the order of startup:
 *
 * 1. Inspect the data directory. If it has data, continue with step 3.
 * 2. At the first start, ask the other servers whether to join their cluster or
 *    to bootstrap a new one. The answer is the cluster id and the member id.
 * 3. Create the log if this is the first start, and load the data directory.
 * 4. If the log is corrupt, fetch the missing entries from the other members,
 *    and load the data directory again.
 * 5. Before --force-new-cluster takes effect in step 2 or 3, make sure that no
 *    other server has a leader.
 *
 * start_step(), at the end of the file, runs the step that is due. A helper
 * that returns char * returns NULL, or an error message from malloc.
 */
#include "server/daemon/start.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/bytes.h"
#include "proto/base/url.h"
#include "server/backup/force.h"
#include "server/base/files.h"
#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/base/startup.h"
#include "server/join/advertise.h"
#include "server/options/discovery.h"
#include "server/options/initialcluster.h"
#include "server/peers/trust.h"
#include "server/recovery/claim.h"
#include "server/snapshot/snapshot.h"

struct start *start_new(const struct start_config *config)
{
    struct start *s = mem_alloc(1, sizeof(*s));

    s->config = *config;
    s->dir_fd = -1;
    s->peer_urls =
        url_list(config->options->initial_advertise_peer_urls, &s->n_peer_urls);
    s->repair = repair_new(config->loop, config->members);
    s->identify = (struct identify){.loop = config->loop,
                                    .trust = config->trust,
                                    .options = config->options};
    /* Serve the Identify RPC, which tells other servers the cluster of this
     * one, on the peer port (config->members). */
    identify_serve(&s->identify, config->members);
    return s;
}

void start_free(struct start *s)
{
    if (s == nullptr) {
        return;
    }
    joiner_free(s->joiner);
    identify_round_free(s->round);
    discovery_free(s->discovery);
    repair_free(s->repair);
    datadir_release(&s->dir);
    url_list_free(s->peer_urls, s->n_peer_urls);
    space_free(s->space);
    join_result_release(&s->joined);
    restored_cluster_release(&s->restored);
    members_release(&s->servers_to_ask);
    if (s->dir_fd >= 0) {
        close(s->dir_fd);
    }
    free(s);
}

const char *start_error(const struct start *s)
{
    return s->error;
}

struct member start_describe_self(const struct start *s)
{
    struct member self = {.id = s->config.options->member_id,
                          .name = s->config.options->name,
                          .peer_urls = s->peer_urls,
                          .n_peer_urls = s->n_peer_urls};

    member_set_key(&self, trust_own_key(s->config.trust));
    return self;
}

void start_record_removal(struct start *s)
{
    if (raft_store_set_removed(s->dir.store) != RAFT_STORE_OK) {
        log_line(LOG_ERROR, "%s", raft_store_error(s->dir.store));
    }
}

/* ---- shared by all steps ------------------------------------------------- */

/* start.h has the diagram of the states. STATE_IDENTIFIED means that the
 * cluster id and the member id are known. */
static void set_state(struct start *s, enum start_state next)
{
    static const unsigned allowed_from[] = {
        [STATE_INSPECTING] = 1u << STATE_JOINING, /* SRV records have changed */
        [STATE_JOINING] = 1u << STATE_INSPECTING | 1u << STATE_ASKING,
        [STATE_IDENTIFIED] = 1u << STATE_INSPECTING | 1u << STATE_JOINING |
                             1u << STATE_ASKING | 1u << STATE_REPAIRING,
        [STATE_ASKING] = 1u << STATE_INSPECTING | 1u << STATE_IDENTIFIED,
        [STATE_REPAIRING] = 1u << STATE_IDENTIFIED,
        [STATE_READY] = 1u << STATE_IDENTIFIED,
    };

    ASSERT((allowed_from[next] & 1u << s->state) != 0);
    ASSERT((s->joiner != nullptr) == (next == STATE_JOINING));
    s->state = next;
}

/* Store the message for start_error(), and free it. */
static void set_error(struct start *s, char *error)
{
    ASSERT(error != nullptr);
    (void)snprintf(s->error, sizeof(s->error), "%s", error); /* may truncate */
    free(error);
}

static enum start_status fail(struct start *s, char *error)
{
    set_error(s, error);
    return START_FAILED;
}

/* Is this the first start after --restore-from? s->marker holds the contents of
 * the marker file "bootstrap". */
static bool was_restored(const struct start *s)
{
    return s->marker.revision != 0;
}

/* Lock the data directory against other processes, unless it is locked. */
static char *lock_directory(struct start *s, bool create)
{
    const char *path = s->config.options->member_dir;

    return s->dir_fd < 0 ? claim_lock(path, create, &s->dir_fd) : nullptr;
}

/* Close any open databases, and find out which files the data directory has
 * now. */
static char *rescan_directory(struct start *s)
{
    datadir_release(&s->dir);
    if (datadir_scan(&s->dir, s->config.options->member_dir, nullptr) !=
        DATADIR_OK) {
        return mem_strdup(s->dir.error);
    }
    return nullptr;
}

static char *save_member_key(struct start *s)
{
    const char *member_dir = s->config.options->member_dir;
    int error = peer_key_save(s->config.key, member_dir);

    if (error != 0) {
        return mem_printf("cannot write the member key to %s: %s", member_dir,
                          strerror(error));
    }
    return nullptr;
}

/*
 * A member must not start with the name of another member. It would publish
 * that name, and an operator who removes a member by its name could then remove
 * the wrong one. Only a replacement may have the name of the member that it
 * replaces.
 */
static char *check_name(const struct start *s, const struct members *ms,
                        raft_id id)
{
    const struct member *self = members_find(ms, id);
    const char *name = s->config.options->name;

    if (self == nullptr || strcmp(self->name, name) == 0) {
        return nullptr;
    }
    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        if (strcmp(m->name, name) == 0 && m->id != self->replaces) {
            return mem_printf("--name %s belongs to member %" PRIx64
                              ", but the data directory belongs to member %s; "
                              "check --name and --data-dir",
                              name, m->id, members_label(ms, id).text);
        }
    }
    return nullptr;
}

/* ---- 1. inspect the data directory --------------------------------------- */

static enum start_status begin_join(struct start *s);
static enum start_status begin_asking(struct start *s);

static bool must_ask_before_forcing(const struct start *s)
{
    return s->config.options->force && s->asked_ms == 0;
}

/* A state.db without a raft.db belongs to a member that has lost its log,
 * unless a restore has just written it. */
static bool has_run_before(const struct start *s)
{
    return s->dir.has_log || (s->dir.has_state && !was_restored(s));
}

static enum start_status inspect_directory(struct start *s)
{
    const struct options *o = s->config.options;
    unsigned feature_level = s->config.release->level;
    char *error = claim_check_data_dir(o->data_dir, o->member_dir);

    if (error == nullptr && files_exist(o->member_dir)) {
        error = lock_directory(s, false);
    }
    if (error != nullptr) {
        return fail(s, error);
    }

    /* The marker files are checked before any step that may change a file. */
    if (markers_have_level(o->member_dir, feature_level + 1)) {
        set_error(s, mem_printf(DATADIR_TOO_NEW_FORMAT, o->member_dir,
                                feature_level));
        return START_BINARY_TOO_OLD;
    }
    /* An earlier run found that this data must not be used, for example because
     * it was rolled back; see splitbrain.h. */
    if (markers_have(o->member_dir, MARKER_REJECTED)) {
        return START_REJECTED;
    }

    /* This reads the marker "bootstrap", and completes a --force-new-cluster
     * that a crash has interrupted. */
    error = force_new_cluster_finish(o->member_dir, &s->marker);
    if (error == nullptr) {
        error = rescan_directory(s);
    }
    if (error != nullptr) {
        return fail(s, error);
    }

    if (has_run_before(s)) {
        set_state(s, STATE_IDENTIFIED);
        return START_IDENTIFIED;
    }
    if (o->force && !was_restored(s)) {
        return fail(s, mem_printf("--force-new-cluster: the data directory %s "
                                  "contains no data",
                                  o->data_dir));
    }
    error = was_restored(s) ? nullptr : claim_check_no_restore(o->data_dir);
    if (error != nullptr) {
        return fail(s, error);
    }
    return must_ask_before_forcing(s) ? begin_asking(s) : begin_join(s);
}

/* ---- 2. the first start: join or bootstrap a cluster --------------------- */

/* Configure the joiner with the members of --initial-cluster. */
static char *configure_from_flags(const struct start *s, struct join_config *c)
{
    const struct options *o = s->config.options;

    c->servers = c->initial_members = o->initial_members;
    c->n_servers = c->n_initial_members = o->n_initial_members;
    c->self = start_describe_self(s);
    c->joins_existing = o->join_existing;
    if (o->member_id == 0 ||
        (!o->join_existing && !initialcluster_have_own_urls(o))) {
        return mem_printf(
            "the peer URLs for %s in --initial-cluster do not match "
            "--initial-advertise-peer-urls %s; check both flags and --name",
            o->name, o->initial_advertise_peer_urls);
    }
    if (o->join_existing && o->n_initial_members == 1) {
        return mem_strdup(
            "--initial-cluster-state existing requires --initial-cluster to "
            "list the members of the cluster to join");
    }
    return nullptr;
}

/* Does the list have a member with the name or the peer URL of this server? */
static bool lists_server(const struct members *ms, const struct member *server)
{
    for (size_t i = 0; i < ms->n; i++) {
        if (strcmp(ms->list[i].name, server->name) == 0 ||
            member_has_url(&ms->list[i], server->peer_urls[0])) {
            return true;
        }
    }
    return false;
}

/* A restored member asks the members that were listed at restore time, and all
 * other servers of
 * --initial-cluster: they may still run the cluster that the backup is from.
 * With --force-new-cluster, the operator has declared them lost. */
static void list_servers_to_ask(struct start *s)
{
    const struct options *o = s->config.options;
    const struct members *initial_members = &s->restored.initial_members;

    members_release(&s->servers_to_ask);
    for (size_t i = 0; i < initial_members->n; i++) {
        members_put(&s->servers_to_ask, &initial_members->list[i]);
    }
    for (size_t i = 0; i < o->n_initial_members && !o->force; i++) {
        const struct member *server = &o->initial_members[i];

        if (server->id != o->member_id &&
            !lists_server(initial_members, server)) {
            members_put(&s->servers_to_ask, server);
        }
    }
}

/* After a restore, the initial members are those that the restore has stored
 * in state.db, not those of this start's flags. */
static char *configure_from_restore(struct start *s, struct join_config *c)
{
    const struct options *o = s->config.options;
    const struct members *initial_members = &s->restored.initial_members;
    char *error = restored_cluster_read(&s->restored, o->member_dir);

    if (error != nullptr) {
        return error;
    }
    /* With this flag, the member would immediately split off from the other
     * initial members. */
    if (initial_members->n > 1 && o->force) {
        return mem_printf("--force-new-cluster: %s was restored as one of %zu "
                          "members, so forcing a new cluster would cause a "
                          "split brain. Start the member without the flag",
                          o->data_dir, initial_members->n);
    }
    list_servers_to_ask(s);
    c->servers = s->servers_to_ask.list;
    c->n_servers = s->servers_to_ask.n;
    c->initial_members = initial_members->list;
    c->n_initial_members = initial_members->n;
    c->self = *members_find(initial_members, s->restored.member_id);
    member_set_key(&c->self, trust_own_key(s->config.trust));
    /* For a single initial member, advertise_check() logs this warning. */
    if (initial_members->n > 1) {
        advertise_warn_unless_listening(o, &c->self);
    }
    return nullptr;
}

/* Initialise the data directory for the first start. The member key, which
 * identifies this member to its peers, is saved before any other server can
 * learn it. */
static char *prepare_directory(struct start *s)
{
    char *error = lock_directory(s, true);

    if (error == nullptr) {
        error =
            markers_write_bootstrap(s->config.options->member_dir, s->marker);
    }
    return error != nullptr ? error : save_member_key(s);
}

static enum start_status continue_join(struct start *s);

static enum start_status begin_join(struct start *s)
{
    struct join_config c = {.identify = &s->identify, .restored = s->marker};
    char *error;

    ASSERT(!s->dir.has_log);
    s->marker.step = BOOTSTRAP_FIRST_START;
    error = was_restored(s) ? configure_from_restore(s, &c)
                            : configure_from_flags(s, &c);
    if (error == nullptr) {
        error = prepare_directory(s);
    }
    if (error != nullptr) {
        return fail(s, error);
    }
    s->joiner = joiner_new(&c);
    if (s->config.options->cluster_is_from_dns && s->discovery == nullptr) {
        s->discovery = discovery_new(s->config.options);
    }
    set_state(s, STATE_JOINING);
    return continue_join(s);
}

/* Has the operator asked this server for a new cluster? `pawld --init` can do
 * so while the server waits. */
static bool is_bootstrap_requested(const struct start *s)
{
    const struct options *o = s->config.options;
    bool cluster_state_is_new = !o->join_existing && !o->waits_for_init;

    return cluster_state_is_new || was_restored(s) ||
           markers_have_init(o->member_dir);
}

static enum start_status continue_join(struct start *s)
{
    enum join_outcome outcome;
    char *error;

    /* Identify responses report whether a bootstrap was requested. */
    s->identify.bootstrap_requested = is_bootstrap_requested(s);
    outcome = joiner_step(s->joiner, &s->joined);
    if (outcome == JOIN_WAITING) {
        return START_WAITING;
    }
    joiner_free(s->joiner);
    s->joiner = nullptr;
    discovery_free(s->discovery);
    s->discovery = nullptr;
    if (outcome == JOIN_REMOVED) {
        return START_REMOVED;
    }
    if (outcome != JOIN_DONE) {
        return fail(s, mem_strdup(s->joined.text));
    }
    error = check_name(s, &s->joined.members, s->joined.member_id);
    if (error != nullptr) {
        return fail(s, error);
    }
    s->config.options->cluster_id = s->joined.cluster_id;
    s->config.options->member_id = s->joined.member_id;
    set_state(s, STATE_IDENTIFIED);
    return START_IDENTIFIED;
}

/* The SRV records have changed, so startup begins again with the new list of
 * members. cluster is from malloc, and its ownership passes to the options. */
static enum start_status restart_join(struct start *s, char *cluster)
{
    log_line(LOG_INFO, "the SRV records have changed; the members are now %s",
             cluster);
    joiner_free(s->joiner);
    s->joiner = nullptr;
    set_state(s, STATE_INSPECTING);
    if (!initialcluster_replace(s->config.options, cluster)) {
        return fail(
            s, mem_strdup("the SRV records for --discovery-srv are invalid"));
    }
    return inspect_directory(s);
}

/* ---- 3. load the data directory ------------------------------------------ */

/* Write the first raft.db of a member, with the ids that step 2 has found. */
static char *create_log(struct start *s)
{
    const char *member_dir = s->config.options->member_dir;
    struct raft_store_options options = {.cluster_id = s->joined.cluster_id,
                                         .member_id = s->joined.member_id};
    bool has_restored_state = s->dir.has_state;
    char *error;

    startup_report("creating raft.db and state.db");
    /* The wait for the other members may have taken hours, so the files may
     * have changed. */
    error = rescan_directory(s);
    if (error != nullptr) {
        return error;
    }
    if (s->dir.has_log || s->dir.has_state != has_restored_state) {
        return mem_printf("the data directory %s was empty when this member "
                          "started, but now contains data; restart the member",
                          member_dir);
    }
    if (has_restored_state) {
        error = bootstrap_set_cluster(member_dir, options.cluster_id);
    }
    if (error == nullptr) {
        options.path = s->dir.raft_path;
        error = bootstrap_create_log(options, &s->restored.log,
                                     &s->joined.bootstrap);
    }
    return error != nullptr ? error : rescan_directory(s);
}

/*
 * Remove the markers "init" and "bootstrap". The second one stays if
 * --force-new-cluster has taken effect and is still set, and then makes this
 * start ignore the flag. Otherwise a service manager that keeps the flag would,
 * at each restart, exclude the members that have joined since.
 */
static char *remove_markers(struct start *s)
{
    struct options *o = s->config.options;
    char *error = markers_remove_init(o->member_dir);

    if (error != nullptr) {
        return error;
    }
    if (s->marker.step != BOOTSTRAP_FORCED || !o->force) {
        return markers_remove_bootstrap(o->member_dir);
    }
    log_line(LOG_WARN,
             "--force-new-cluster is ignored, because the new cluster was "
             "already created at an earlier start. Remove the flag. To force a "
             "new cluster again, first start once without it");
    o->force = false;
    return nullptr;
}

/* Returns the size of a WAL, in pages. Unless it is configured, it is chosen so
 * that a checkpoint fits into the disk reserve. 0 means the default. */
static unsigned wal_pages(const struct start *s, unsigned configured,
                          unsigned page_bytes)
{
    return configured > 0
               ? configured
               : (unsigned)((space_wal_bytes(s->space) + page_bytes - 1) /
                            page_bytes);
}

static enum datadir_status load_directory(struct start *s)
{
    struct options *o = s->config.options;
    const struct datadir_config config = {
        .level = s->config.release->level,
        .initial_member_id = o->member_id,
        .initial_members = o->initial_members,
        .n_initial_members = o->n_initial_members,
        .force = o->force,
        .wal_pages =
            wal_pages(s, s->config.log_wal_pages, RAFT_STORE_PAGE_SIZE),
        .state_wal_pages =
            wal_pages(s, s->config.state_wal_pages, STATEDB_PAGE_BYTES),
    };
    enum datadir_status status = datadir_load(&s->dir, &config);

    o->cluster_id = s->dir.cluster_id;
    o->member_id = s->dir.member_id;
    return status;
}

/* Put the members of the newest configuration in the log into ms. */
static void read_logged_members(const struct raft_store_content *log,
                                struct members *ms)
{
    for (size_t i = log->n_entries; i > 0 && ms->n == 0; i--) {
        const struct raft_entry *e = &log->entries[i - 1];
        struct raft_configuration c;
        struct arena arena;

        if (e->type == RAFT_ENTRY_CONFIG &&
            raft_configuration_decode(&c, e->data, e->size)) {
            arena_init(&arena);
            members_update(ms, &c, members_decode(&c, &arena));
            arena_release(&arena);
            raft_configuration_release(&c);
        }
    }
}

/* Check --name against the loaded member list. After a crash in its first
 * seconds, a member has that list only in the log. */
static char *check_stored_name(const struct start *s)
{
    const struct members *applied = applier_member_set(s->dir.applier);
    struct members logged = {};
    char *error;

    if (applied->n > 0) {
        return check_name(s, applied, s->dir.member_id);
    }
    read_logged_members(&s->dir.log, &logged);
    error = check_name(s, &logged, s->dir.member_id);
    members_release(&logged);
    return error;
}

/* Carry out --force-new-cluster. This closes the data directory, so it must be
 * loaded again. */
static char *force_new_cluster(struct start *s)
{
    struct options *o = s->config.options;
    char *cause = force_prepare(&s->dir, start_describe_self(s));
    char *error;

    if (cause != nullptr) {
        error = mem_printf("--force-new-cluster: %s", cause);
        free(cause);
        return error;
    }
    o->force = false;
    datadir_release(&s->dir);
    error = force_new_cluster_finish(o->member_dir, &s->marker);
    return error != nullptr ? error : rescan_directory(s);
}

static enum start_status fail_directory(struct start *s,
                                        enum datadir_status status)
{
    set_error(s, mem_strdup(s->dir.error));
    return status == DATADIR_TOO_NEW         ? START_BINARY_TOO_OLD
           : status == DATADIR_BEYOND_REPAIR ? START_BEYOND_REPAIR
                                             : START_FAILED;
}

static enum start_status begin_repair(struct start *s);

/* Act on the result of loading the data directory, in step 3 or 4. */
static enum start_status finish_load(struct start *s,
                                     enum datadir_status status)
{
    /* The name is checked before --force-new-cluster, which cannot be
     * undone. */
    char *error = status == DATADIR_OK ? check_stored_name(s) : nullptr;

    if (error != nullptr) {
        return fail(s, error);
    }
    if (status == DATADIR_OK && must_ask_before_forcing(s)) {
        return begin_asking(s);
    }
    if (status == DATADIR_OK && s->config.options->force) {
        error = force_new_cluster(s);
        if (error != nullptr) {
            return fail(s, error);
        }
        status = load_directory(s);
    }
    /* Log the end of any wait for a file that another process had locked. */
    lockwait_end();
    switch (status) {
    case DATADIR_OK:
        break;
    case DATADIR_CORRUPT: /* the log is corrupt */
        return begin_repair(s);
    case DATADIR_REMOVED:
        return START_REMOVED;
    case DATADIR_FAILED:
    case DATADIR_BEYOND_REPAIR:
    case DATADIR_TOO_NEW:
        return fail_directory(s, status);
    }
    ASSERT(s->dir.store != nullptr);
    ASSERT(s->dir.applier != nullptr);
    set_state(s, STATE_READY);
    return START_READY;
}

static enum start_status open_directory(struct start *s)
{
    struct options *o = s->config.options;
    bool is_first_start = s->joined.member_id != 0;
    char *error;

    ASSERT(s->space == nullptr);
    /* The Identify service reports "no data" while initial_member is set, and
     * must no longer do so. */
    ASSERT(s->identify.initial_member == nullptr);
    error = is_first_start ? create_log(s) : nullptr;
    if (error != nullptr) {
        return fail(s, error);
    }
    claim_remove_temporary_files(o->member_dir);
    /* Start to monitor free disk space, and to manage the disk reserve. */
    s->space = space_new(o->member_dir, o->disk_reserve_bytes);
    snapshots_clean(o->member_dir, space_is_low(s->space));
    error = remove_markers(s);
    if (error == nullptr) {
        error = save_member_key(s);
    }
    return error != nullptr ? fail(s, error)
                            : finish_load(s, load_directory(s));
}

/* ---- 4. repair a corrupt log --------------------------------------------- */

static enum start_status begin_repair(struct start *s)
{
    struct repair_config config = {
        .salvage = &s->dir.salvage,
        .others = &s->dir.others,
        .hello = PAWL__PEER__V1__HELLO__INIT,
        .trust = s->config.trust,
        .election_ms = s->config.options->election_ms,
    };
    enum datadir_status status = datadir_repair_begin(&s->dir);

    if (status != DATADIR_OK) {
        return fail_directory(s, status);
    }
    config.hello.version = PEERS_PROTOCOL_VERSION;
    config.hello.cluster = s->dir.cluster_id;
    config.hello.from = s->dir.member_id;
    config.hello.key = bytes_of(trust_own_key(s->config.trust));
    repair_begin(s->repair, &config);
    set_state(s, STATE_REPAIRING);
    return START_WAITING;
}

static enum start_status continue_repair(struct start *s)
{
    switch (repair_result(s->repair)) {
    case REPAIR_FETCHING:
        return START_WAITING;
    case REPAIR_REMOVED:
        return START_REMOVED;
    case REPAIR_DONE:
        break;
    }
    repair_end(s->repair);
    set_state(s, STATE_IDENTIFIED);
    return finish_load(s, datadir_repair_end(&s->dir));
}

/* ---- 5. look for a leader before forcing a new cluster ------------------- */

static void add_servers(struct start *s, const struct member *list, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        members_put(&s->servers_to_ask, &list[i]);
    }
}

/* Only a member of a cluster with a leader can answer this request with data.
 * It waits for an election that is in progress. */
static enum start_status begin_asking(struct start *s)
{
    const struct options *o = s->config.options;
    Pawl__Peer__V1__IdentifyRequest rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    struct members logged = {};

    /* The newer address of a member replaces the older one. */
    add_servers(s, o->initial_members, o->n_initial_members);
    if (s->state == STATE_IDENTIFIED) {
        const struct members *applied = applier_member_set(s->dir.applier);

        add_servers(s, applied->list, applied->n);
        read_logged_members(&s->dir.log, &logged);
        add_servers(s, logged.list, logged.n);
        members_release(&logged);
    }
    rq.linearizable = true;
    startup_report("checking that the old cluster has no leader");
    s->round = identify_ask(&s->identify, s->servers_to_ask.list,
                            s->servers_to_ask.n, o->name, &rq);
    s->asked_ms = clock_ms();
    set_state(s, STATE_ASKING);
    return START_WAITING;
}

/* Returns the error if the server that got this call may have a leader. */
static char *check_old_server(const struct start *s,
                              const struct identify_call *call)
{
    const Pawl__Peer__V1__IdentifyResponse *rs = call->response;
    const char *rejection = rpc_channel_rejection(call->channel);

    if (rejection != nullptr) {
        return mem_printf(
            "--force-new-cluster: a server is running at %s, but the TLS "
            "handshake was rejected (%s). If it has a leader, a new cluster "
            "would cause a split brain. Stop that server or block its port, "
            "and try again; see docs/recover/recovery.md",
            call->address, rejection);
    }
    if (rs == nullptr || !rs->has_data) {
        return nullptr;
    }
    if (has_run_before(s) && rs->cluster != s->dir.cluster_id) {
        return mem_printf(
            "--force-new-cluster: %s is a member of cluster %" PRIx64
            ", which has a leader, but this member's cluster is %" PRIx64
            ". If that cluster was recovered from this one, join it with a new "
            "data directory. If it is unrelated, block its port on this "
            "machine, and try again; see docs/recover/recovery.md",
            call->address, rs->cluster, s->dir.cluster_id);
    }
    return mem_printf(
        "--force-new-cluster: %s is a member of cluster %" PRIx64
        ", which has a leader, so a new cluster would cause a split brain. "
        "Start this member without the flag, or first stop all members of that "
        "cluster. To use the data in a separate cluster, restore it; see "
        "docs/recover/recovery.md",
        call->address, rs->cluster);
}

static enum start_status continue_asking(struct start *s)
{
    uint64_t wait_ms = peers_attempt_ms(s->config.options->election_ms);

    for (size_t i = 0; i < s->round->n; i++) {
        char *error = check_old_server(s, &s->round->calls[i]);

        if (error != nullptr) {
            set_error(s, error);
            return START_NOT_FORCED;
        }
    }
    if (s->round->n_open > 0 && clock_ms() - s->asked_ms < wait_ms) {
        return START_WAITING;
    }
    for (size_t i = 0; i < s->round->n; i++) {
        const struct identify_call *call = &s->round->calls[i];

        log_line(LOG_WARN, "--force-new-cluster: %s has reported no leader: %s",
                 call->address,
                 call->response != nullptr ? "it has no data"
                 : call->error != nullptr  ? call->error
                                           : "no response in time");
    }
    identify_round_free(s->round);
    s->round = nullptr;
    if (!has_run_before(s)) {
        return begin_join(s);
    }
    set_state(s, STATE_IDENTIFIED);
    return finish_load(s, DATADIR_OK);
}

/* ---- the next step ------------------------------------------------------- */

enum start_status start_step(struct start *s)
{
    char *cluster;

    switch (s->state) {
    case STATE_INSPECTING:
        return inspect_directory(s);
    case STATE_JOINING:
        cluster = discovery_take_change(s->discovery);
        return cluster != nullptr ? restart_join(s, cluster) : continue_join(s);
    case STATE_IDENTIFIED:
        return open_directory(s);
    case STATE_ASKING:
        return continue_asking(s);
    case STATE_REPAIRING:
        return continue_repair(s);
    case STATE_READY:
        break;
    }
    return START_READY;
}
