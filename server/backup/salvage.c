/*
 * salvage.c - reads the files, makes a draft from each possible base, and keeps
 * the best draft.
 *
 * A "view" is a state file together with some of the frames of its WAL. Each
 * view is tried as the base of merge.h, the newest first.
 *
 *     state.db ── remains.h ──► merge.h ──┐
 *                                         ├─► draft.h ──► the report
 *     raft.db ───── logs.h ───────────────┘
 */
#include "server/backup/salvage.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "proto/base/url.h"
#include "server/backup/draft.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/options/options.h"
#include "server/recovery/claim.h"

/* A state file, with some of the frames of its WAL. */
struct view {
    const char *name;
    struct remains *file;
    struct member_log *log; /* of the same directory */
    bool has_all_commits;   /* it has all committed frames of the WAL */
    bool has_damaged_wal;   /* so its pages may be of different times */
};

struct salvage {
    const char *path;
    struct arena arena;
    uint64_t cluster_id; /* 0 until a file has shown it */
    int *fds;            /* of all open files */
    size_t n_fds;
    /* There is one view for each of `files`. order_bases() sorts the views, and
     * may add one for `empty`. */
    struct view *views;
    struct remains **files; /* in the order of reading */
    size_t n_views, n_files;
    struct remains empty;
    struct logs logs;
    struct member_log *log; /* of the directory that is being read */
    struct merge merge;
    raft_index known_index; /* see struct draft */
    int64_t known_revision;
};

/* ---- the sources --------------------------------------------------------- */

/* id is 0 if the file at path is too damaged to show its cluster. */
static void check_cluster(struct salvage *s, const char *path, uint64_t id)
{
    if (id == 0) {
        return;
    }
    if (s->cluster_id == 0) {
        s->cluster_id = id;
    }
    if (s->cluster_id != id) {
        log_die("salvage: %s belongs to another cluster than the other files: "
                "move the wrong files away",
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
        log_die("salvage: cannot open %s: %s", path, strerror(errno));
    }
    return fd;
}

/* A state file and its WAL, both open. */
struct state_file {
    const char *path;
    int fd, wal_fd; /* wal_fd is -1 if there is no WAL */
    struct wal_survey wal;
};

static void add_view(struct salvage *s, const struct state_file *f,
                     uint32_t n_frames)
{
    struct view v = {.log = s->log,
                     .has_all_commits = n_frames == f->wal.n_committed,
                     .has_damaged_wal =
                         f->wal.has_bad_frame || f->wal.is_truncated};

    ASSERT(s->log != NULL && n_frames <= f->wal.n_committed);
    if (f->wal.n_committed == 0) {
        v.name = arena_printf(&s->arena, "%s", f->path);
    } else {
        v.name =
            arena_printf(&s->arena, "%s with %" PRIu32 " frames of its WAL",
                         f->path, n_frames);
    }
    log_line(LOG_INFO, "salvage: reading %s", v.name);
    v.file = remains_open(f->fd, f->wal_fd, n_frames);
    ARRAY_APPEND(s->views, s->n_views, v);
    ARRAY_APPEND(s->files, s->n_files, v.file);
}

/*
 * The rule "views of a WAL": a file is read with all committed frames of its
 * WAL, with those before the first bad one, and with none. For example, a bit
 * is wrong in a frame that a later frame replaces; then the first view is
 * intact. After an incomplete write, the second one is.
 */
static void add_state(void *context, const char *path)
{
    struct salvage *s = context;
    struct state_file f = {.path = path};

    f.fd = open_file(s, path);
    if (f.fd < 0) {
        return;
    }
    f.wal_fd = open_file(s, arena_printf(&s->arena, "%s-wal", path));
    f.wal = pages_survey_wal(f.wal_fd);
    add_view(s, &f, f.wal.n_committed);
    if (f.wal.n_valid < f.wal.n_committed) {
        add_view(s, &f, f.wal.n_valid);
    }
    if (f.wal.n_valid > 0) {
        add_view(s, &f, 0);
    }
}

/* The lock shows that no member runs there. It is not kept, because a directory
 * may be listed twice, for two of its files. */
static void add_directory(struct salvage *s, const char *directory)
{
    int lock;
    char *error = claim_lock_to_read(directory, &lock);

    if (error != NULL) {
        log_die("salvage: %s", error);
    }
    s->log = logs_add(&s->logs, directory,
                      arena_printf(&s->arena, "%s.log", s->path));
    check_cluster(s, directory, s->log->dir.cluster_id);
    close(lock);
}

/* Returns the member directory of a data directory. Any other directory, such
 * as a copy of a member directory, is returned itself. */
static const char *find_databases(struct salvage *s, const char *directory)
{
    static const char *const names[] = {"raft.db*", "state.db*", NULL};
    static const char *const none[] = {NULL};
    char *member_dir = options_member_dir(directory), *name;
    int error = files_find(member_dir, names, none, &name);

    if (error != 0) {
        log_die("salvage: cannot read %s: %s", member_dir, strerror(error));
    }
    if (name != NULL) {
        directory = arena_printf(&s->arena, "%s", member_dir);
    }
    free(name);
    free(member_dir);
    return directory;
}

/* path is a directory, or one state file in it. */
static void add_source(struct salvage *s, const char *path)
{
    static const char *const names[] = {"state.db", "state.db.damaged-*[0-9]",
                                        NULL};
    struct stat st;
    int error = stat(path, &st) == 0 ? 0 : errno;

    if (error == 0 && S_ISDIR(st.st_mode)) {
        path = find_databases(s, path);
        add_directory(s, path);
        error = files_each(path, names, add_state, s);
    } else if (error == 0) {
        add_directory(s, dirname(arena_printf(&s->arena, "%s", path)));
        add_state(s, path);
    }
    if (error != 0) {
        log_die("salvage: cannot read %s: %s", path, strerror(error));
    }
}

/* Each file shows how far the cluster has come, even if it is of no use as a
 * base. A result that ends earlier has lost writes. */
static void examine_view(struct salvage *s, const struct view *v)
{
    const struct position *p = &v->file->position;

    remains_find_position(v->file, s->files, s->n_files, v->log->dir.cluster_id,
                          v->log->dir.member_id);
    check_cluster(s, v->name, p->cluster_id);
    logs_compare(&s->logs, v->log,
                 (struct last_applied){p->state.index, p->state.term,
                                       p->state.checksum, p->is_snapshot});
    s->known_index = MAX(s->known_index, p->state.index);
    for (size_t i = 0; i < v->file->n_rows; i++) {
        const struct remnant *r = &v->file->rows[i];

        if (r->key.kind == CHANGESET_KV) {
            s->known_revision = MAX(s->known_revision, r->key.numbers[0]);
        }
    }
}

/* ---- the attempts -------------------------------------------------------- */

static int compare_newest_first(const void *a, const void *b)
{
    raft_index x = ((const struct view *)a)->file->position.state.index;
    raft_index y = ((const struct view *)b)->file->position.state.index;

    if (x == y) {
        return 0;
    }
    return x > y ? -1 : 1;
}

/* Returns false, and writes nothing, if the view is of no use as a base. */
static bool try_base(struct salvage *s, const struct view *v, struct draft *d)
{
    bool is_proven = merge_choose(&s->merge, v->file);

    /* A view without the last commits needs a proof, because a checkpoint may
     * have copied some of their pages into the file. */
    if (!is_proven && !v->has_all_commits) {
        return false;
    }
    log_line(LOG_INFO, "salvage: starting from %s, whose rows are %s", v->name,
             is_proven ? "proven" : "not proven");
    *d = (struct draft){.path = s->path,
                        .merge = &s->merge,
                        .logs = &s->logs,
                        .is_proven = is_proven,
                        .may_be_mixed = v->has_damaged_wal,
                        .known_index = s->known_index,
                        .known_revision = s->known_revision};
    draft_write(d);
    return true;
}

/*
 * The rule "newest result": the result with the most writes is best, even if it
 * is not proven. For example, an old file is intact, but the logs do not reach
 * back to it, and the newest file lacks only one page.
 */
static bool is_better(const struct draft *a, const struct draft *b)
{
    if (a->revision != b->revision) {
        return a->revision > b->revision;
    }
    if (a->index != b->index) {
        return a->index > b->index;
    }
    if (a->is_proven != b->is_proven) {
        return a->is_proven;
    }
    return a->n_losses < b->n_losses;
}

/* Does a log still have entry 1? It follows the index 0 with the checksum 0. */
static bool has_first_entry(const struct logs *logs)
{
    size_t n;

    free(logs_continue(logs, 0, 0, &n));
    return n > 0;
}

/*
 * Put the views in the order in which they are tried.
 *
 * The rule "empty base": the state before the first entry is proven too, and is
 * the last view. For example, state.db is destroyed, but the log was never
 * compacted.
 */
static void order_bases(struct salvage *s)
{
    ASSERT(s->n_views == s->n_files);
    if (s->n_files > 0) {
        qsort(s->views, s->n_views, sizeof(s->views[0]), compare_newest_first);
    }
    if (s->n_files == 0 || has_first_entry(&s->logs)) {
        /* These are the revisions of a new store. */
        s->empty = (struct remains){
            .has_position = true,
            .position.state = {.revision = 1, .compacted = -1}};
        ARRAY_APPEND(
            s->views, s->n_views,
            (struct view){.name = "an empty state", .file = &s->empty});
    }
}

/* All drafts are written to one path, to save space. So the best one is written
 * again if a worse one has replaced it. */
static struct draft write_best_draft(struct salvage *s)
{
    const struct view *best_base = NULL;
    struct draft best = {0};
    bool is_best_on_disk = false;

    for (size_t i = 0; i < s->n_views; i++) {
        struct draft d;

        if (!try_base(s, &s->views[i], &d)) {
            continue;
        }
        if (best_base != NULL && !is_better(&d, &best)) {
            draft_release(&d);
            is_best_on_disk = false;
            continue;
        }
        draft_release(&best);
        best = d;
        best_base = &s->views[i];
        is_best_on_disk = true;
        if (best.n_losses == 0) {
            break;
        }
    }
    /* Each file has a view with all commits, which is always of use. If there
     * is no file, there is the empty state, which is always proven. */
    ASSERT(best_base != NULL);
    if (!is_best_on_disk) {
        draft_release(&best);
        is_best_on_disk = try_base(s, best_base, &best);
    }
    ASSERT(is_best_on_disk);
    return best;
}

/* A file with another schema version may have tables or writes that this
 * program cannot see, even if it is not the base. The file is not refused,
 * because the version number may be damaged. */
static void name_other_versions(const struct salvage *s, struct draft *d)
{
    for (size_t i = 0; i < s->n_views; i++) {
        const struct view *v = &s->views[i];

        if (v->has_all_commits && v->file->has_other_version) {
            ARRAY_APPEND(d->losses, d->n_losses,
                         mem_printf("any data that this version of pawl cannot "
                                    "read: %s has schema version %" PRIu32
                                    ". Unless that number is damaged, use the "
                                    "version that wrote the file",
                                    v->name, v->file->version));
        }
    }
}

static void report(const struct draft *d, bool accepts_loss)
{
    if (d->n_old_values > 0) {
        log_line(LOG_WARN,
                 "salvage: damaged values of the history: %zu; the history is "
                 "compacted",
                 d->n_old_values);
    }
    for (size_t i = 0; i < d->n_losses; i++) {
        log_line(LOG_ERROR, "salvage: lost: %s", d->losses[i]);
        logger_flush(); /* a full logger drops lines */
    }
    if (d->n_losses == 0) {
        log_line(LOG_INFO, "salvage: no current data is lost");
    } else if (!accepts_loss) {
        log_die(
            "salvage: nothing is restored. Add the data directories of other "
            "members, or add --accept-loss to continue without this data");
    }
}

static void release(struct salvage *s)
{
    merge_release(&s->merge);
    logs_release(&s->logs);
    for (size_t i = 0; i < s->n_files; i++) {
        remains_close(s->files[i]);
    }
    for (size_t i = 0; i < s->n_fds; i++) {
        close(s->fds[i]);
    }
    free(s->fds);
    free(s->files);
    free(s->views);
    arena_release(&s->arena);
}

void salvage_to(const char *sources, bool accepts_loss, const char *path)
{
    struct salvage s = {.path = path};
    struct draft best;
    bool has_no_data;
    size_t n;
    char **list = url_list(sources, &n);

    arena_init(&s.arena);
    for (size_t i = 0; i < n; i++) {
        add_source(&s, list[i]);
    }
    for (size_t i = 0; i < s.n_views; i++) {
        examine_view(&s, &s.views[i]);
    }
    merge_init(&s.merge, s.files, s.n_files);
    order_bases(&s);
    best = write_best_draft(&s);
    has_no_data = best.index == 0 && s.merge.n_groups == 0;
    if (has_no_data) {
        log_die("salvage: no row is intact in %s: restore a backup", sources);
    }
    name_other_versions(&s, &best);
    report(&best, accepts_loss);
    draft_release(&best);
    release(&s);
    url_list_free(list, n);
}
