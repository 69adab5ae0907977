/*
 * salvage.c - reads the sources, finds a state that can be verified, and
 * reports the result.
 */
#include "server/salvage/salvage.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/options/options.h"
#include "server/recovery/claim.h"
#include "server/salvage/output.h"
#include "server/salvage/replay.h"

/* This file in the output directory holds the copy of each log in turn, and
 * then the new state. */
#define SCRATCH "temporary.db"

static const char *const no_names[] = {nullptr};

/* A state file, read with some of the frames of its WAL. */
struct view {
    const char *path;
    struct statefile *file;
    struct member_log *log; /* the log in the same directory */
};

struct salvage {
    struct arena arena;
    /* The path for temporary data, which is removed afterwards. */
    const char *scratch;
    uint64_t cluster_id; /* 0 until a file has shown it */
    int *fds;            /* the descriptors of all open files */
    struct view *views;
    size_t n_fds, n_views;
    struct statefile **files; /* one for each view, the newest first */
    struct logs logs;
    struct merge merge;
    int64_t known_revision; /* the highest one in any state file */
};

/* ---- the sources --------------------------------------------------------- */

/* id is 0 if the file at path is too corrupt to show its cluster. */
static void check_cluster(struct salvage *s, const char *path, uint64_t id)
{
    if (s->cluster_id == 0) {
        s->cluster_id = id;
    }
    if (id != 0 && id != s->cluster_id) {
        log_die("%s belongs to a different cluster than the other files; use "
                "files from only one cluster",
                path);
    }
}

/* Returns -1 if the file does not exist. */
static int open_file(struct salvage *s, const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);

    if (fd >= 0) {
        ARRAY_APPEND(s->fds, s->n_fds, fd);
    } else if (errno != ENOENT) {
        log_die("cannot open %s: %s", path, strerror(errno));
    }
    return fd;
}

/*
 * A file is read with all committed frames of its WAL. If the WAL is corrupt,
 * the file is also read with the frames before the corruption, and with none.
 * The last of these is consistent if the WAL had been checkpointed.
 */
static void add_state(void *context, const char *path)
{
    struct salvage *s = context;
    int fd = open_file(s, path);
    int wal_fd = open_file(s, arena_printf(&s->arena, "%s-wal", path));
    struct wal_summary wal = disk_summarize_wal(wal_fd);
    const uint32_t n_frames[] = {wal.n_committed, wal.n_valid, 0};

    log_line(LOG_INFO, "reading %s", path);
    for (size_t i = 0; i < ARRAY_LENGTH(n_frames); i++) {
        if (i == 0 || (!wal.is_intact && n_frames[i] < n_frames[i - 1])) {
            ARRAY_APPEND(s->views, s->n_views,
                         (struct view){arena_printf(&s->arena, "%s", path),
                                       statefile_open(fd, wal_fd, n_frames[i]),
                                       s->logs.list[s->logs.n - 1]});
        }
    }
}

static bool has_databases(const char *directory)
{
    static const char *const names[] = {"raft.db*", "state.db*", nullptr};
    char *name;
    int error = files_find(directory, names, no_names, &name);
    bool is_found = name != nullptr;

    if (error != 0) {
        log_die("cannot read %s: %s", directory, strerror(error));
    }
    free(name);
    return is_found;
}

static void add_source(struct salvage *s, const char *source)
{
    static const char *const names[] = {"state.db", "state.db.corrupt-*[0-9]",
                                        nullptr};
    char *member_dir = options_member_dir(source), *why;
    const char *directory = has_databases(member_dir) ? member_dir : source;
    int lock, error;

    if (!has_databases(directory)) {
        log_die("%s is not a pawl data directory", source);
    }
    /* No member may be running there. */
    why = claim_lock_to_read(directory, &lock);
    if (why != nullptr) {
        log_die("%s", why);
    }
    check_cluster(s, directory,
                  logs_add(&s->logs, directory, s->scratch)->cluster_id);
    error = files_each(directory, names, add_state, s);
    if (error != 0) {
        log_die("cannot read %s: %s", directory, strerror(error));
    }
    close(lock);
    free(member_dir);
}

/* Each file shows how far the cluster had come, even if it cannot be verified.
 */
static void examine_view(struct salvage *s, const struct view *v)
{
    struct position *p = &v->file->position;

    for (size_t i = 0; i < s->n_views; i++) {
        position_verify(p, &s->views[i].file->position, v->log->cluster_id,
                        v->log->member_id);
    }
    if (p->is_known) {
        check_cluster(s, v->path, p->cluster_id);
        logs_record_state(&s->logs, v->log, &p->state);
    }
    for (size_t i = 0; i < v->file->n_rows; i++) {
        const struct row *r = &v->file->rows[i];

        if (r->table == T_REVISIONS) {
            s->known_revision = MAX(s->known_revision, r->numbers[0]);
        }
    }
}

static int compare_newest_first(const void *a, const void *b)
{
    raft_index x = (*(struct statefile *const *)a)->position.state.index;
    raft_index y = (*(struct statefile *const *)b)->position.state.index;

    return (x < y) - (x > y);
}

static void read_sources(struct salvage *s, const struct salvage_options *o)
{
    for (size_t i = 0; i < o->n_sources; i++) {
        add_source(s, o->sources[i]);
    }
    s->files = mem_alloc(s->n_views + 1, sizeof(s->files[0]));
    for (size_t i = 0; i < s->n_views; i++) {
        examine_view(s, &s->views[i]);
        s->files[i] = s->views[i].file;
    }
    qsort(s->files, s->n_views, sizeof(s->files[0]), compare_newest_first);
    merge_init(&s->merge, s->files, s->n_views);
}

/* ---- the result ---------------------------------------------------------- */

static bool lacks_values(const struct merge *m)
{
    for (size_t i = 0; i < m->n_groups; i++) {
        if (m->groups[i].chosen != nullptr &&
            m->groups[i].chosen->lacks_value) {
            return true;
        }
    }
    return false;
}

/*
 * Write the first state that can be verified and brought up to date to the
 * scratch file. Returns false if there is none.
 *
 * A result is not used if any file shows that a member had applied more. It
 * would bring back the keys and users that were deleted in between.
 */
static bool rebuild(struct salvage *s, bool may_lack_values,
                    struct replayed *out)
{
    for (size_t i = 0; i < s->n_views; i++) {
        if (!merge_prove(&s->merge, s->files[i]) ||
            lacks_values(&s->merge) != may_lack_values) {
            continue;
        }
        *out = replay_to(s->scratch, &s->merge, s->files[i], &s->logs);
        if (out->index > 0 && out->index >= logs_last_applied(&s->logs) &&
            out->revision >= s->known_revision) {
            return true;
        }
        log_line(LOG_WARN,
                 "verified the state at revision %" PRId64
                 ", but cannot bring it up to date from the Raft logs",
                 out->revision);
        free(out->dropped);
    }
    return false;
}

/* A report has the whole key, with \xNN for each byte that needs quoting. */
static void print_quoted(struct slice key)
{
    putchar('"');
    for (size_t i = 0; i < key.size; i++) {
        uint8_t c = key.data[i];
        bool is_plain = c >= ' ' && c <= '~' && c != '"' && c != '\\';

        printf(is_plain ? "%c" : "\\x%02x", c);
    }
    putchar('"');
}

static void report_lost_key(struct slice key)
{
    fputs("lost: the key ", stdout);
    print_quoted(key);
    putchar('\n');
}

static enum salvage_status finish_verified(const struct salvage *s,
                                           const struct replayed *r,
                                           const char *path, bool accepts_loss)
{
    printf("Verified the state at applied index %" PRIu64
           " and revision %" PRId64 ". Authentication is %s.\n",
           r->index, r->revision, r->is_auth_enabled ? "on" : "off");
    for (size_t i = 0; i < r->n_dropped; i++) {
        report_lost_key(r->dropped[i]);
    }
    for (size_t i = 0; i < r->n_shortened; i++) {
        fputs("lost: the history of the prefix ", stdout);
        print_quoted(r->shortened[i].prefix);
        printf(" before revision %" PRId64 "\n", r->shortened[i].revision);
    }
    if (r->may_lack_writes) {
        puts("lost: any later writes, including deletes and changes to users "
             "and authentication");
    }
    if (r->n_dropped == 0 && r->n_shortened == 0 && !r->may_lack_writes) {
        puts("No current data was lost, unless pawld had already discarded it; "
             "check the members' logs for \"discarded an invalid "
             "transaction\".");
    } else if (!accepts_loss) {
        puts("No backup was written. Add the data directories of other "
             "members, or run again with --accept-loss.");
        return SALVAGE_NEEDS_CONFIRMATION;
    }
    output_backup(path, s->scratch, r->may_lack_writes);
    printf("Wrote %s. Restore it with 'pawld --restore-from', without "
           "--keep-revisions.\n",
           path);
    return SALVAGE_OK;
}

static enum salvage_status finish_unverified(const struct salvage *s,
                                             const char *path)
{
    struct exported e = output_keys(path, &s->merge);

    puts("The state cannot be verified, so no backup was written.");
    for (size_t i = 0; i < s->merge.n_newest; i++) {
        if (s->merge.newest[i]->lacks_value) {
            report_lost_key(s->merge.newest[i]->name);
        }
    }
    printf("Wrote %zu keys to %s, for 'pawlctl import --format pawlctl'.\n"
           "Keys may be missing or outdated, and deleted keys may reappear.\n"
           "The file omits %zu keys that are attached to a lease, and all "
           "users, roles and guards.\n"
           "Import it into a restored cluster, because a new cluster would "
           "reuse fencing tokens.\n",
           e.n_written, path, e.n_leased);
    return SALVAGE_UNVERIFIED;
}

/* An empty directory cannot be a source, and has no result of an earlier run.
 * Only the files of an interrupted run may be there. */
static void create_output(const char *directory)
{
    static const char *const all[] = {"[!.]*", nullptr};
    static const char *const leftovers[] = {SCRATCH "*", nullptr};
    char *name = nullptr;
    int error = files_make_directory(directory);

    if (error == 0) {
        error = files_find(directory, all, leftovers, &name);
    }
    if (error != 0) {
        log_die("cannot create %s: %s", directory, strerror(error));
    }
    if (name != nullptr) {
        log_die("%s is not empty (it contains %s); use an empty or new "
                "directory for --output",
                directory, name);
    }
}

static void release(struct salvage *s)
{
    files_remove_unsynced(s->scratch);
    merge_release(&s->merge);
    logs_release(&s->logs);
    for (size_t i = 0; i < s->n_views; i++) {
        statefile_close(s->files[i]);
    }
    for (size_t i = 0; i < s->n_fds; i++) {
        close(s->fds[i]);
    }
    free(s->fds);
    free(s->files);
    free(s->views);
    arena_release(&s->arena);
}

enum salvage_status salvage_run(const struct salvage_options *o)
{
    struct salvage s = {};
    struct replayed result;
    enum salvage_status st;

    arena_init(&s.arena);
    s.scratch = arena_printf(&s.arena, "%s/" SCRATCH, o->output);
    create_output(o->output);
    read_sources(&s, o);
    /* A state with all values is tried first, even if it is older: the logs may
     * still have a value that a newer state has lost. */
    if (rebuild(&s, false, &result) || rebuild(&s, true, &result)) {
        st = finish_verified(
            &s, &result,
            arena_printf(&s.arena, "%s/" SALVAGE_BACKUP, o->output),
            o->accepts_loss);
        free(result.dropped);
        free(result.shortened);
    } else {
        st = finish_unverified(
            &s, arena_printf(&s.arena, "%s/" SALVAGE_KEYS, o->output));
    }
    release(&s);
    return st;
}
