/*
 * copy.c - the copy of state.db that is sent to members and clients. The
 * current copy has the name outgoing.db.
 *
 *     COPYING ──last step──► DESCRIBING ─────verified─────► READY
 *                                │                            │
 *              failed, not leader, stopping         unused for COPY_LINGER_MS
 *                                └────────► REMOVING ◄────────┘
 *
 * COPYING     the state thread copies incrementally, between its writes
 * DESCRIBING  the snapshot thread reads its index. For members it also syncs,
 *             hashes and verifies the file. The log is not compacted meanwhile,
 *             or the copy would be useless.
 * READY       it is sent to each user at the receiver's pace
 * REMOVING    the snapshot thread removes the file; then there is no copy
 *
 * A READY copy that is too old for a new user may still have other users, which
 * can be slow. Then only its name is removed (UNLINKING), so that a new copy
 * can begin. It is REPLACED until its last user ends, and then REMOVING.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/node/recovery.h"
#include "server/node/state.h"
#include "server/snapshot/internal.h"
#include "server/statedb/dump.h"

/* An unused copy is kept this long, because an interrupted transfer can resume
 * only with the same copy. */
#define COPY_LINGER_MS 30000

static void copy_remove(struct file_job *j)
{
    struct copy *c = CONTAINER_OF(j, struct copy, job);

    if (c->fd >= 0) {
        close(c->fd);
    }
    if (c->path != nullptr) {
        /* If this call fails, the next start removes the file. */
        (void)unlink(c->path);
    }
}

static void copy_removed(struct file_job *j)
{
    struct copy *c = CONTAINER_OF(j, struct copy, job);

    ASSERT(c->n_users == 0 && c->steps == nullptr);
    if (c->owner->copy == c) {
        c->owner->copy = nullptr;
    } else {
        LIST_REMOVE(c, link);
    }
    snapshot_header_release(&c->header);
    free(c->path);
    free(c);
}

static void copy_unlink(struct file_job *j)
{
    struct copy *c = CONTAINER_OF(j, struct copy, job);

    if (unlink(c->path) == 0 || errno == ENOENT) {
        free(c->path);
        c->path = nullptr;
    }
}

static void copy_unlinked(struct file_job *j)
{
    struct copy *c = CONTAINER_OF(j, struct copy, job);

    if (c->path != nullptr) {
        c->state = COPY_READY; /* the unlink failed: keep the name */
        return;
    }
    c->state = COPY_REPLACED;
    c->owner->copy = nullptr;
    LIST_INSERT_HEAD(&c->owner->replaced_copies, c, link);
}

static void copy_failed(struct copy *c)
{
    log_line(LOG_WARN, "cannot copy state.db for a snapshot: %s", c->error);
    c->failed = true;
}

/* The fault may be in the copy alone. The next start checks state.db itself,
 * and keeps its data if that is intact. */
static void report_corrupt(struct copy *c)
{
    struct snapshots *s = c->owner;

    if (c->is_corrupt && s->config.on_state_corrupt != nullptr) {
        s->config.on_state_corrupt(s->config.context, c->error);
    }
}

void snapshot_copy_report_corruption(struct copy *c, const char *error)
{
    if (!c->is_corrupt) {
        snprintf(c->error, sizeof(c->error), "%s", error);
        c->is_corrupt = true;
        c->unwanted = true;
        report_corrupt(c);
    }
}

static void described(struct file_job *j)
{
    struct copy *c = CONTAINER_OF(j, struct copy, job);

    if (c->fd < 0) {
        copy_failed(c);
        report_corrupt(c);
        return;
    }
    c->state = COPY_READY;
    c->owner->stats.copies++;
    c->used_ms = clock_ms();
    log_line(LOG_INFO,
             "copied state.db for a snapshot: entry %" PRIu64 ", %" PRIu64
             " bytes",
             c->header.index, c->header.size);
}

/* The copy is hashed before it is verified. So the verification covers the
 * hashed bytes, and any later corruption makes the hash wrong at the
 * receiver. */
static bool describe(struct copy *c)
{
    bool is_described =
        snapshot_describe(c->path, &c->header, c->error, sizeof(c->error));
    /*
     * After a failed sync, corruption in the copy proves nothing about
     * state.db.
     */
    bool has_failed_to_sync = c->header.size == 0;
    char why[SNAPSHOT_ERROR_BYTES];
    enum statedb_status st;

    if (has_failed_to_sync) {
        return false;
    }
    /*
     * After another failure of snapshot_describe(), corruption may be the
     * cause. Corruption must be detected twice, because SQLite's check also
     * reports a single failed read as corruption.
     */
    st = statedb_verify_file(c->path, why, sizeof(why));
    if (st == STATEDB_CORRUPT) {
        st = statedb_verify_file(c->path, why, sizeof(why));
    }
    c->is_corrupt = st == STATEDB_CORRUPT;
    if (st != STATEDB_OK) {
        snprintf(c->error, sizeof(c->error), "%s", why);
    }
    return st == STATEDB_OK && is_described;
}

/* Runs on the snapshot thread. For a backup it is enough to read the index of
 * the copy. If that fails, the copy is verified too, because it may be
 * corrupt. */
static void open_copy(struct file_job *j)
{
    struct copy *c = CONTAINER_OF(j, struct copy, job);
    bool is_identified =
        c->use == COPY_FOR_BACKUPS &&
        snapshot_identify(c->path, &c->header, c->error, sizeof(c->error));

    if (!is_identified && !describe(c)) {
        return;
    }
    c->fd = open(c->path, O_RDONLY | O_CLOEXEC);
    if (c->fd < 0) {
        snprintf(c->error, sizeof(c->error), "%s: cannot open the file",
                 c->path);
    }
}

/* Give the copy a file in the temporary directory. */
static bool move_to_temporary_file(struct copy *c)
{
    const char *directory = getenv("TMPDIR");
    char *path = mem_printf("%s/pawl-backup-XXXXXX",
                            directory != nullptr ? directory : "/tmp");
    int fd = mkostemp(path, O_CLOEXEC);

    if (fd < 0) {
        free(path);
        return false;
    }
    close(fd);
    free(c->path);
    c->path = path;
    return true;
}

/*
 * Make sure that c->path is in a directory with space for this many bytes.
 *
 * If the directory of the copy was deleted, it is created again. A missing data
 * directory is not recreated, because the operator may be about to move the
 * real one back. But a backup may then be the last chance to save the data, so
 * the copy goes to the temporary directory.
 */
static bool prepare_file(struct copy *c, uint64_t bytes)
{
    const char *directory = c->owner->directory;
    int error = mkdir(directory, 0700) == 0 ? 0 : errno;

    if (error == 0 || error == EEXIST) {
        return files_have_space(directory, bytes, c->error, sizeof(c->error));
    }
    if (c->is_after_loss && move_to_temporary_file(c)) {
        return files_have_space(c->path, bytes, c->error, sizeof(c->error));
    }
    snprintf(c->error, sizeof(c->error), "cannot create %s: %s", directory,
             strerror(error));
    return false;
}

/* Runs on the state thread. It copies only one step, so that writes to state.db
 * can run between the steps. */
static void copy_step(void *context, struct statedb *db)
{
    struct copy *c = context;

    if (c->steps == nullptr && !c->unwanted) {
        if (prepare_file(c, statedb_bytes(db))) {
            c->steps =
                statedb_copy_begin(db, c->path, c->error, sizeof(c->error));
        }
        c->step_ok = c->steps != nullptr;
    } else if (!c->unwanted) {
        c->step_ok =
            files_have_space(c->path, 0, c->error, sizeof(c->error)) &&
            statedb_copy_step(c->steps, c->owner->config.copy_step_pages,
                              &c->all_done, c->error, sizeof(c->error));
    }
    if (c->all_done || c->unwanted || !c->step_ok) {
        statedb_copy_end(c->steps);
        c->steps = nullptr;
    }
}

static void copy_stepped(void *context)
{
    struct copy *c = context;
    struct snapshots *s = c->owner;

    /* End the copy here, because the state thread has ended. */
    if (c->steps != nullptr && s->stopping) {
        statedb_copy_end(c->steps);
        c->steps = nullptr;
    }
    if (c->steps != nullptr) { /* not done, and no error */
        statethread_call(s->parts.statethread, copy_step, copy_stepped, c);
        return;
    }
    if (!c->step_ok) {
        s->copy_failed_ms = clock_ms();
        copy_failed(c);
    }
    c->state = COPY_DESCRIBING;
    if (c->failed || c->unwanted || s->stopping) {
        c->failed = true; /* snapshot_copy_tick() removes the copy */
        return;
    }
    c->log_begin = raft_first_index(node_raft(s->parts.node));
    snapshots_submit(s, &c->job, open_copy, described);
    snapshot_copy_retain_log(s);
}

static void copy_begin(struct snapshots *s, enum copy_use use)
{
    struct copy *c = mem_alloc(1, sizeof(*c));

    c->owner = s;
    c->use = use;
    c->fd = -1;
    c->step_ok = true;
    c->is_after_loss = node_has_lost_files(s->parts.node);
    c->path = mem_printf("%s/outgoing.db", s->directory);
    s->copy = c;
    statethread_call(s->parts.statethread, copy_step, copy_stepped, c);
}

/* Does the log still have the entry after this copy? */
static bool is_recent_enough(const struct copy *c)
{
    return c->header.index + 1 >=
           raft_first_index(node_raft(c->owner->parts.node));
}

static bool is_usable_for(const struct copy *c, raft_index from,
                          enum copy_use use)
{
    bool was_lost_with_the_directory =
        node_has_lost_files(c->owner->parts.node) && !c->is_after_loss;

    if (was_lost_with_the_directory ||
        (use == COPY_FOR_MEMBERS && c->use != COPY_FOR_MEMBERS)) {
        return false;
    }
    return from != 0 ? c->header.index >= from : is_recent_enough(c);
}

struct copy *snapshot_copy_acquire(struct snapshots *s, raft_index from,
                                   enum copy_use use, bool *failed)
{
    struct copy *c = s->copy;

    *failed = c != nullptr && c->failed && c->state != COPY_REMOVING;
    if (c == nullptr) {
        copy_begin(s, use);
    } else if (c->state == COPY_READY && !c->unwanted &&
               is_usable_for(c, from, use)) {
        c->n_users++;
        return c;
    } else if (c->state == COPY_READY) {
        c->unwanted = true; /* the tick replaces it with a new copy */
    }
    s->copy->is_requested = true;
    return nullptr;
}

void snapshot_copy_release(struct copy *c)
{
    if (c != nullptr) {
        ASSERT(c->n_users > 0);
        c->n_users--;
    }
}

/* The snapshot thread removes the file, because that takes time for a large
 * one. */
static void begin_removal(struct copy *c)
{
    c->state = COPY_REMOVING;
    snapshots_submit(c->owner, &c->job, copy_remove, copy_removed);
}

static void remove_replaced(struct snapshots *s)
{
    struct copy *c;

    LIST_FOREACH(c, &s->replaced_copies, link)
    {
        if (c->state == COPY_REPLACED && c->n_users == 0) {
            begin_removal(c);
        }
    }
}

void snapshot_copy_tick(struct snapshots *s, bool leading)
{
    struct copy *c = s->copy;
    bool is_requested;

    remove_replaced(s);
    if (c == nullptr || c->state == COPY_REMOVING) {
        return;
    }
    is_requested = c->is_requested;
    c->is_requested = false;
    if (c->n_users > 0) {
        c->used_ms = clock_ms();
    } else if ((!leading && !is_requested) ||
               (c->state == COPY_READY &&
                (!is_recent_enough(c) ||
                 clock_ms() - c->used_ms >= COPY_LINGER_MS))) {
        c->unwanted = true;
    }
    if (c->n_users == 0 &&
        (c->failed || (c->unwanted && c->state == COPY_READY))) {
        begin_removal(c);
    } else if (c->unwanted && c->state == COPY_READY) {
        c->state = COPY_UNLINKING;
        snapshots_submit(s, &c->job, copy_unlink, copy_unlinked);
    }
}

bool snapshots_want_space(const struct snapshots *s)
{
    return s->copy_failed_ms != 0 &&
           clock_ms() - s->copy_failed_ms < COPY_LINGER_MS;
}

bool snapshot_copy_is_in_progress(struct snapshots *s)
{
    if (s->copy == nullptr || s->copy->state != COPY_COPYING) {
        return false;
    }
    s->copy->unwanted = true;
    return true;
}

/* The index of a copy is known only after COPY_DESCRIBING. Until then the log
 * keeps the entries that it had when the last step of the copy ended. */
void snapshot_copy_retain_log(const struct snapshots *s)
{
    const struct copy *c = s->copy;
    bool is_describing = c != nullptr && c->state == COPY_DESCRIBING &&
                         !c->failed && !c->unwanted;

    node_retain_log(s->parts.node,
                    snapshots_lower_index(s->needed_index,
                                          is_describing ? c->log_begin : 0));
}

void snapshot_copy_stop(struct snapshots *s)
{
    if (s->copy != nullptr) {
        s->copy->unwanted = true;
    }
}

void snapshot_copy_free(struct snapshots *s)
{
    struct copy *c;

    while ((c = s->copy) != nullptr ||
           (c = LIST_FIRST(&s->replaced_copies)) != nullptr) {
        copy_remove(&c->job);
        copy_removed(&c->job);
    }
}
