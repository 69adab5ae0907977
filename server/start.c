/*
 * start.c - the steps of a start.
 */
#include "server/start.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "proto/base/url.h"
#include "raft/store/store.h"
#include "server/base/files.h"
#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/recovery/founder.h"
#include "server/recovery/rescue.h"
#include "server/snapshot/snapshot.h"

struct start *start_new(const struct start_config *config)
{
    struct start *s = mem_alloc(1, sizeof(*s));

    s->config = *config;
    s->dir_fd = -1;
    s->peer_urls =
        url_list(config->options->initial_advertise_peer_urls, &s->n_peer_urls);
    s->fetch = fetch_new(config->members);
    s->statereceiver = statereceiver_new(config->members);
    s->identify = identify_new();
    identify_serve(s->identify, config->members);
    return s;
}

static void end_repair(struct start *s)
{
    repair_end(s->repair);
    repair_plan_free(s->repair_plan);
    s->repair = NULL;
    s->repair_plan = NULL;
}

void start_free(struct start *s)
{
    if (s == NULL) {
        return;
    }
    joiner_free(s->joiner);
    if (s->repair != NULL) {
        end_repair(s);
    }
    fetch_free(s->fetch);
    statereceiver_free(s->statereceiver);
    identify_free(s->identify);
    datadir_release(&s->dir);
    url_list_free(s->peer_urls, s->n_peer_urls);
    space_free(s->space);
    members_release(&s->bootstrap_peers);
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

void start_note_removal(struct start *s)
{
    if (store_set_removed(s->dir.store) != STORE_OK) {
        log_line(LOG_ERROR, "%s", store_error(s->dir.store));
    }
}

/* ---- the lock on the data directory -------------------------------------- */

int start_lock_directory(const char *path, bool create, char *error,
                         size_t error_size)
{
    int failure = create ? files_make_directory(path) : 0, fd;

    if (failure != 0) {
        (void)snprintf(error, error_size,
                       "cannot create the data directory %s: %s", path,
                       strerror(failure));
        return -1;
    }
    fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        (void)snprintf(error, error_size,
                       "cannot open the data directory %s: %s", path,
                       strerror(errno));
    } else if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        (void)snprintf(
            error, error_size, "cannot lock the data directory %s: %s", path,
            errno == EWOULDBLOCK
                ? "another process uses it; is another pawld running?"
                : strerror(errno));
        close(fd);
        fd = -1;
    }
    return fd;
}

static bool lock_dir(struct start *s, bool create)
{
    s->dir_fd = start_lock_directory(s->config.options->data_dir, create,
                                     s->error, sizeof(s->error));
    return s->dir_fd >= 0;
}

/* ---- the member id ------------------------------------------------------- */

/* past_id: as joiner_new(). */
static enum start_status begin_asking(struct start *s, raft_id past_id)
{
    s->past_id = past_id;
    s->joiner =
        joiner_new(s->config.loop, s->config.options, past_id, s->config.trust);
    s->state = STATE_ASKING;
    return START_WAITING;
}

static enum start_status inspect_directory(struct start *s)
{
    const struct options *o = s->config.options;

    if (files_exist(o->data_dir) && !lock_dir(s, false)) {
        return START_FAILED;
    }
    if (founder_is_rejected(o->data_dir)) {
        return START_REJECTED;
    }
    if (datadir_look(&s->dir, o->data_dir, NULL) != DATADIR_OK) {
        return fail(s, "%s", s->dir.error);
    }
    if (s->dir.has_log ||
        s->dir.has_state) { /* a state without a log is no first start: see
                               datadir_load() */
        identify_expect_node(s->identify);
        s->state = STATE_IDENTIFIED;
        return START_IDENTIFIED;
    }
    if (o->force) {
        return fail(
            s, "--force-new-cluster: the data directory %s contains no data",
            o->data_dir);
    }
    return begin_asking(s, 0);
}

/* It had joined in an earlier start, and asked only for the members of its
 * cluster. */
static enum start_status check_past(struct start *s, raft_id past_id,
                                    uint64_t past_cluster)
{
    const struct options *o = s->config.options;

    if (o->cluster_id != past_cluster || o->member_id != past_id) {
        return fail(s,
                    "the data directory %s belongs to member %" PRIx64
                    ", which was replaced before it received any data; empty "
                    "the directory and start again",
                    o->data_dir, past_id);
    }
    s->state = STATE_READY;
    return START_READY;
}

static void take_identity(struct start *s, struct join_result *r)
{
    s->joined = true;
    s->config.options->cluster_id = r->cluster_id;
    s->config.options->member_id = r->member_id;
    members_release(&s->bootstrap_peers);
    s->bootstrap_peers = r->members;
    log_line(LOG_INFO, "joining cluster %" PRIx64 " as member %" PRIx64,
             r->cluster_id, r->member_id);
}

static enum start_status continue_asking(struct start *s)
{
    uint64_t past_cluster = s->config.options->cluster_id;
    struct join_result r;
    enum join_outcome outcome = joiner_step(s->joiner, &r);

    if (outcome == JOIN_UNDECIDED) {
        return START_WAITING;
    }
    joiner_free(s->joiner);
    s->joiner = NULL;
    if (outcome == JOIN_FAILED) {
        return fail(s, "%s", r.error);
    }
    if (outcome == JOIN_REMOVED) {
        if (s->past_id != 0) {
            start_note_removal(s); /* else there is no file to note it in, and
                                      each start asks */
        }
        return START_REMOVED;
    }
    if (outcome == JOIN_JOINED) {
        take_identity(s, &r);
    }
    if (s->past_id != 0) {
        return check_past(s, s->past_id, past_cluster);
    }
    s->state = STATE_IDENTIFIED;
    return START_IDENTIFIED;
}

/* ---- the data directory -------------------------------------------------- */

static enum start_status begin_repair(struct start *s)
{
    const struct options *o = s->config.options;
    struct repair_net net = {
        .loop = s->config.loop,
        .fetch = s->fetch,
        .statereceiver = s->statereceiver,
        .data_dir = o->data_dir,
        .cluster_id = o->cluster_id,
        .self = o->member_id,
        .incarnation = s->config.incarnation,
        .trust = s->config.trust,
    };

    s->repair_plan = datadir_repair_begin(&s->dir);
    if (s->repair_plan == NULL) {
        (void)fail(s, "%s", s->dir.error);
        return s->dir.is_alone ? START_BEYOND_REPAIR : START_FAILED;
    }
    net.store_id = s->dir.repair.store_id;
    net.applier = s->dir.applier;
    net.members = s->dir.repair.members;
    net.n_members = s->dir.repair.n_members;
    s->repair = repair_begin(&net, s->repair_plan);
    s->state = STATE_REPAIRING;
    return START_WAITING;
}

/* Continue after an attempt to load the data directory. */
static enum start_status use_directory(struct start *s,
                                       enum datadir_status status)
{
    struct options *o = s->config.options;

    lockwait_end();
    switch (status) {
    case DATADIR_OK:
        break;
    case DATADIR_DAMAGED: /* the start waits until it is repaired */
        return begin_repair(s);
    case DATADIR_REMOVED:
        return START_REMOVED;
    case DATADIR_FAILED:
        return fail(s, "%s", s->dir.error);
    }
    if (o->n_founders > 1 &&
        rescue_is_restored_alone(s->dir.store, &s->dir.log)) {
        return fail(s,
                    "--initial-cluster lists %zu members, but %s was restored "
                    "as a cluster of one; members that are restored separately "
                    "never form one cluster. Start one of them without "
                    "--initial-cluster, then use 'pawlctl member add'",
                    o->n_founders, o->data_dir);
    }
    if (o->force) {
        rescue_is_done(o->data_dir);
    }
    if (!s->joined && datadir_knows_nobody(&s->dir)) {
        o->join_existing = true; /* whatever the flags are now */
        return begin_asking(s, o->member_id);
    }
    s->state = STATE_READY;
    return START_READY;
}

static uint64_t draw_u64(void *context)
{
    (void)context;
    return random_u64();
}

/* After raft.db exists, so that a first start that is interrupted leaves no key
 * alone; and before another member has accepted a Hello with it. */
static enum datadir_status save_key(struct start *s)
{
    struct peer_key *key = s->config.key;
    const char *data_dir = s->config.options->data_dir;
    int error = key != NULL ? peer_key_save(key, data_dir) : 0;

    if (error != 0) {
        (void)snprintf(s->dir.error, sizeof(s->dir.error),
                       "cannot write this member's key to %s: %s", data_dir,
                       strerror(error));
    }
    return error == 0 ? DATADIR_OK : DATADIR_FAILED;
}

static enum datadir_status load_directory(struct start *s)
{
    struct options *o = s->config.options;
    const struct datadir_config config = {
        .cluster_id = o->cluster_id,
        .member_id = o->member_id,
        .must_match = o->cluster_given && !o->join_existing,
        .joined = s->joined,
        .founders = o->founders,
        .n_founders = o->n_founders,
        .force = o->force,
        .peer_urls = s->peer_urls,
        .n_peer_urls = s->n_peer_urls,
        .wal_pages = s->config.log_wal_pages,
        .state_wal_pages = s->config.state_wal_pages,
        .observer = s->config.log_observer,
        .random_u64 = draw_u64,
    };
    enum datadir_status status = datadir_open(&s->dir, &config);

    if (status == DATADIR_OK) {
        status = save_key(s);
    }
    if (status == DATADIR_OK) {
        o->cluster_id = s->dir.cluster_id;
        o->member_id = s->dir.member_id;
        status = datadir_load(&s->dir);
    }
    return status;
}

static enum start_status open_directory(struct start *s)
{
    struct options *o = s->config.options;

    if (s->dir_fd < 0 && !lock_dir(s, true)) {
        return START_FAILED;
    }
    s->space = space_new(o->data_dir, o->disk_reserve_bytes);
    snapshots_clean(o->data_dir, space_is_low(s->space));
    o->force = rescue_is_due(o->data_dir, o->force);
    return use_directory(s, load_directory(s));
}

static enum start_status continue_repair(struct start *s)
{
    enum datadir_status status;

    switch (repair_result(s->repair)) {
    case REPAIR_UNDER_WAY:
        return START_WAITING;
    case REPAIR_REMOVED:
        return START_REMOVED;
    case REPAIR_THROUGH:
        break;
    }
    repair_end(s->repair);
    s->repair = NULL;
    status = datadir_repair_end(&s->dir, s->repair_plan);
    repair_plan_free(s->repair_plan);
    s->repair_plan = NULL;
    return use_directory(s, status);
}

enum start_status start_step(struct start *s)
{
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
