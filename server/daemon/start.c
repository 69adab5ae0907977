/*
 * start.c - the steps of a start.
 */
#include "server/daemon/start.h"

#include <inttypes.h>
#include <stdarg.h>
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
    identify_serve(&s->identify, config->members);
    return s;
}

void start_free(struct start *s)
{
    if (s == NULL) {
        return;
    }
    joiner_free(s->joiner);
    discovery_free(s->discovery);
    repair_free(s->repair);
    datadir_release(&s->dir);
    url_list_free(s->peer_urls, s->n_peer_urls);
    space_free(s->space);
    join_result_release(&s->joined);
    restored_release(&s->restored);
    members_release(&s->asked);
    if (s->dir_fd >= 0) {
        close(s->dir_fd);
    }
    free(s);
}

const char *start_error(const struct start *s)
{
    return s->error;
}

__attribute__((format(printf, 2, 3))) static enum start_status
fail(struct start *s, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(s->error, sizeof(s->error), format, args);
    va_end(args);
    return START_FAILED;
}

/* Returns true if error is NULL. Otherwise error, which is from malloc, becomes
 * the error of the start, and is freed. */
static bool succeeds(struct start *s, char *error)
{
    if (error != NULL) {
        (void)fail(s, "%s", error);
        free(error);
        return false;
    }
    return true;
}

void start_note_removal(struct start *s)
{
    if (raft_store_set_removed(s->dir.store) != RAFT_STORE_OK) {
        log_line(LOG_ERROR, "%s", raft_store_error(s->dir.store));
    }
}

static bool lock_dir(struct start *s, bool create)
{
    const char *path = s->config.options->member_dir;

    return succeeds(s, claim_lock(path, create, &s->dir_fd)) &&
           succeeds(s, claim_check_writable(path, s->dir_fd));
}

/* ---- the member id ------------------------------------------------------- */

/* Is this the first start after --restore-from? */
static bool was_restored(const struct start *s)
{
    return s->marker.revision != 0;
}

/* Check again which files the data directory has. */
static bool look(struct start *s)
{
    datadir_release(&s->dir);
    return datadir_look(&s->dir, s->config.options->member_dir, NULL) ==
               DATADIR_OK ||
           succeeds(s, mem_strdup(s->dir.error));
}

static bool save_key(struct start *s)
{
    const char *member_dir = s->config.options->member_dir;
    int error = peer_key_save(s->config.key, member_dir);

    return error == 0 ||
           succeeds(s, mem_printf("cannot write this member's key to %s: %s",
                                  member_dir, strerror(error)));
}

/*
 * A member must not start with the name of another member. It would publish
 * that name, and an operator who removes a member by its name could then remove
 * the wrong one. Only a replacement may have the name of the member that it
 * replaces.
 */
static bool has_own_name(struct start *s, const struct members *ms, raft_id id)
{
    const struct member *self = members_find(ms, id);
    const char *name = s->config.options->name;

    if (self == NULL || strcmp(self->name, name) == 0) {
        return true;
    }
    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        if (strcmp(m->name, name) == 0 && m->id != self->replaces) {
            (void)fail(s,
                       "--name %s is the name of member %" PRIx64
                       ", but this is member %s: check --name and --data-dir",
                       name, m->id, members_label(ms, id).text);
            return false;
        }
    }
    return true;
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

static char *plan_from_flags(const struct start *s, struct join_config *c)
{
    const struct options *o = s->config.options;

    c->servers = c->initial_members = o->initial_members;
    c->n_servers = c->n_initial_members = o->n_initial_members;
    c->self = start_describe_self(s);
    c->joins_existing = o->join_existing;
    if (o->member_id == 0 ||
        (!o->join_existing && !initialcluster_have_own_urls(o))) {
        return mem_printf("the peer URLs of %s in --initial-cluster differ "
                          "from --initial-advertise-peer-urls %s: they must be "
                          "the same; check --name too",
                          o->name, o->initial_advertise_peer_urls);
    }
    return o->join_existing && o->n_initial_members == 1
               ? mem_strdup("--initial-cluster-state existing needs an "
                            "--initial-cluster that names the members to join")
               : NULL;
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

/* A restored member asks the members of its restore, and all other servers of
 * --initial-cluster: they may still run the cluster that the backup is from.
 * With --force-new-cluster, the operator has declared them lost. */
static void list_servers_to_ask(struct start *s)
{
    const struct options *o = s->config.options;
    const struct members *initial_members = &s->restored.initial_members;

    members_release(&s->asked);
    for (size_t i = 0; i < initial_members->n; i++) {
        members_put(&s->asked, &initial_members->list[i]);
    }
    for (size_t i = 0; i < o->n_initial_members && !o->force; i++) {
        const struct member *server = &o->initial_members[i];

        if (server->id != o->member_id &&
            !lists_server(initial_members, server)) {
            members_put(&s->asked, server);
        }
    }
}

/* After a restore, the initial members are those that the restore has stored
 * in state.db, not those of this start's flags. */
static char *plan_from_restore(struct start *s, struct join_config *c)
{
    const struct options *o = s->config.options;
    const struct members *initial_members = &s->restored.initial_members;
    char *error = restored_read(&s->restored, o->member_dir);

    if (error != NULL) {
        return error;
    }
    /* Refuse the flag: this member would leave the other initial members at
     * once. */
    if (initial_members->n > 1 && o->force) {
        return mem_printf("--force-new-cluster: %s was restored as one of %zu "
                          "members, and this member would cause a split "
                          "brain. Start it without the flag",
                          o->data_dir, initial_members->n);
    }
    list_servers_to_ask(s);
    c->servers = s->asked.list;
    c->n_servers = s->asked.n;
    c->initial_members = initial_members->list;
    c->n_initial_members = initial_members->n;
    c->self = *members_find(initial_members, s->restored.member_id);
    member_set_key(&c->self, trust_own_key(s->config.trust));
    /* For a single initial member, advertise_check() logs this warning. */
    if (initial_members->n > 1) {
        advertise_warn_unless_listening(o, &c->self);
    }
    return NULL;
}

/* Has the operator asked this server for a new cluster? `pawld --init` can do
 * so while the server waits. */
static bool is_bootstrap_requested(const struct start *s)
{
    const struct options *o = s->config.options;
    bool has_state_new = !o->join_existing && !o->waits_for_init;

    return has_state_new || was_restored(s) || markers_have_init(o->member_dir);
}

static enum start_status continue_asking(struct start *s)
{
    enum join_outcome outcome;

    s->identify.is_requested = is_bootstrap_requested(s);
    outcome = joiner_step(s->joiner, &s->joined);
    if (outcome == JOIN_WAITING) {
        return START_WAITING;
    }
    joiner_free(s->joiner);
    s->joiner = NULL;
    discovery_free(s->discovery);
    s->discovery = NULL;
    if (outcome != JOIN_DONE) {
        return outcome == JOIN_REMOVED ? START_REMOVED
                                       : fail(s, "%s", s->joined.text);
    }
    if (!has_own_name(s, &s->joined.members, s->joined.member_id)) {
        return START_FAILED;
    }
    s->config.options->cluster_id = s->joined.cluster_id;
    s->config.options->member_id = s->joined.member_id;
    s->state = STATE_IDENTIFIED;
    return START_IDENTIFIED;
}

static enum start_status begin_asking(struct start *s)
{
    struct join_config c = {.identify = &s->identify, .restored = s->marker};

    s->marker.step = BOOTSTRAP_FIRST_START;
    if (!succeeds(s, was_restored(s) ? plan_from_restore(s, &c)
                                     : plan_from_flags(s, &c)) ||
        (s->dir_fd < 0 && !lock_dir(s, true)) ||
        !succeeds(s, markers_write_bootstrap(s->config.options->member_dir,
                                             s->marker)) ||
        !save_key(s)) {
        return START_FAILED;
    }
    s->joiner = joiner_new(&c);
    if (s->config.options->cluster_is_from_dns && s->discovery == NULL) {
        s->discovery = discovery_new(s->config.options);
    }
    s->state = STATE_ASKING;
    return continue_asking(s);
}

static enum start_status inspect_directory(struct start *s)
{
    struct options *o = s->config.options;

    if (!succeeds(s, claim_check_data_dir(o->data_dir, o->member_dir))) {
        return START_FAILED;
    }
    if (s->dir_fd < 0 && files_exist(o->member_dir) && !lock_dir(s, false)) {
        return START_FAILED;
    }
    /*
     * The marker files of earlier processes (markers.h) are checked before any
     * step that may change a file.
     */
    if (markers_have_level(o->member_dir, s->config.release->level + 1)) {
        (void)fail(s, DATADIR_TOO_NEW_FORMAT, o->member_dir,
                   s->config.release->level);
        return START_TOO_OLD;
    }
    if (markers_have(o->member_dir, MARKER_REJECTED)) {
        return START_REJECTED;
    }
    if (!succeeds(s, force_finish(o->member_dir, &s->marker)) || !look(s)) {
        return START_FAILED;
    }
    /* A state.db without a raft.db belongs to a member that has lost its log,
     * unless a restore has just written it. */
    if (s->dir.has_log || (s->dir.has_state && !was_restored(s))) {
        s->state = STATE_IDENTIFIED;
        return START_IDENTIFIED;
    }
    if (o->force && !was_restored(s)) {
        return fail(
            s, "--force-new-cluster: the data directory %s contains no data",
            o->data_dir);
    }
    return begin_asking(s);
}

static bool create_log(struct start *s)
{
    const char *member_dir = s->config.options->member_dir;
    struct raft_store_options options = {.cluster_id = s->joined.cluster_id,
                                         .member_id = s->joined.member_id};
    bool had_state = s->dir.has_state;

    /*
     * Look at the files again, because the wait for the other members may have
     * taken hours.
     */
    if (!look(s)) {
        return false;
    }
    if (s->dir.has_log || s->dir.has_state != had_state) {
        return succeeds(s, mem_printf("the data directory %s was empty when "
                                      "this member started, but contains data "
                                      "now: start it again",
                                      member_dir));
    }
    if (had_state && /* a restore wrote state.db */
        !succeeds(s, bootstrap_set_cluster(member_dir, options.cluster_id))) {
        return false;
    }
    options.path = s->dir.raft_path;
    return succeeds(s, bootstrap_create_log(options, &s->restored.log,
                                            &s->joined.bootstrap)) &&
           look(s);
}

/* ---- the data directory -------------------------------------------------- */

static enum start_status fail_directory(struct start *s,
                                        enum datadir_status status)
{
    (void)fail(s, "%s", s->dir.error);
    return status == DATADIR_TOO_NEW         ? START_TOO_OLD
           : status == DATADIR_BEYOND_REPAIR ? START_BEYOND_REPAIR
                                             : START_FAILED;
}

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
    s->state = STATE_REPAIRING;
    return START_WAITING;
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

/* Carry out --force-new-cluster. This closes the data directory, so it must be
 * loaded again. */
static bool force_new_cluster(struct start *s)
{
    struct options *o = s->config.options;
    char *error = force_prepare(&s->dir, start_describe_self(s));

    if (error != NULL) {
        (void)fail(s, "--force-new-cluster: %s", error);
        free(error);
        return false;
    }
    o->force = false;
    datadir_release(&s->dir);
    return succeeds(s, force_finish(o->member_dir, &s->marker)) && look(s);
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

/* After a crash in its first seconds, a member has its list only in the log. */
static bool directory_has_own_name(struct start *s)
{
    const struct members *applied = applier_member_set(s->dir.applier);
    struct members logged = {0};
    bool is_own;

    if (applied->n > 0) {
        return has_own_name(s, applied, s->dir.member_id);
    }
    read_logged_members(&s->dir.log, &logged);
    is_own = has_own_name(s, &logged, s->dir.member_id);
    members_release(&logged);
    return is_own;
}

/* Continue after an attempt to load the data directory. */
static enum start_status use_directory(struct start *s,
                                       enum datadir_status status)
{
    /* The name is checked before --force-new-cluster, which cannot be
     * undone. */
    if (status == DATADIR_OK && !directory_has_own_name(s)) {
        return START_FAILED;
    }
    if (status == DATADIR_OK && s->config.options->force) {
        if (!force_new_cluster(s)) {
            return START_FAILED;
        }
        status = load_directory(s);
    }
    lockwait_end();
    switch (status) {
    case DATADIR_OK:
        break;
    case DATADIR_DAMAGED: /* the start waits until it is repaired */
        return begin_repair(s);
    case DATADIR_REMOVED:
        return START_REMOVED;
    case DATADIR_FAILED:
    case DATADIR_BEYOND_REPAIR:
    case DATADIR_TOO_NEW:
        return fail_directory(s, status);
    }
    s->state = STATE_READY;
    return START_READY;
}

/*
 * Remove the marker "bootstrap", unless --force-new-cluster has taken effect
 * and is still set. The marker then makes this start ignore the flag. Otherwise
 * a service manager that keeps the flag would, at each restart, exclude the
 * members that have joined since.
 */
static bool end_bootstrap(struct start *s)
{
    struct options *o = s->config.options;

    if (s->marker.step != BOOTSTRAP_FORCED || !o->force) {
        return succeeds(s, markers_remove_bootstrap(o->member_dir));
    }
    log_line(LOG_WARN,
             "--force-new-cluster is ignored: an earlier start has created "
             "the new cluster. Remove the flag; if a quorum is lost again, "
             "start once without the flag before you use it");
    o->force = false;
    return true;
}

static enum start_status open_directory(struct start *s)
{
    struct options *o = s->config.options;

    /* The Identify service must no longer report "no data". */
    ASSERT(s->identify.initial_member == NULL);
    if (s->joined.member_id != 0 && !create_log(s)) {
        return START_FAILED;
    }
    s->space = space_new(o->member_dir, o->disk_reserve_bytes);
    snapshots_clean(o->member_dir, space_is_low(s->space));
    if (!succeeds(s, markers_remove_init(o->member_dir)) || !end_bootstrap(s) ||
        !save_key(s)) {
        return START_FAILED;
    }
    return use_directory(s, load_directory(s));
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
    s->state = STATE_IDENTIFIED;
    return use_directory(s, datadir_repair_end(&s->dir));
}

/* The SRV records have changed, so the start begins again with the new list of
 * members. */
static enum start_status ask_other_members(struct start *s, char *cluster)
{
    log_line(LOG_INFO, "the SRV records have changed; the members are now %s",
             cluster);
    joiner_free(s->joiner);
    s->joiner = NULL;
    s->state = STATE_LOOKING;
    return initialcluster_replace(s->config.options, cluster)
               ? inspect_directory(s)
               : fail(s, "the SRV records of --discovery-srv are not valid");
}

enum start_status start_step(struct start *s)
{
    char *cluster = discovery_take_change(s->discovery);

    if (cluster != NULL) {
        return ask_other_members(s, cluster);
    }
    switch (s->state) {
    case STATE_LOOKING:
        return inspect_directory(s);
    case STATE_ASKING:
        return continue_asking(s);
    case STATE_IDENTIFIED:
        return open_directory(s);
    case STATE_REPAIRING:
        return continue_repair(s);
    case STATE_READY:
        break;
    }
    return START_READY;
}
