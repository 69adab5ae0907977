/*
 * snapshot.c - snapshot save, snapshot status.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/evp.h>
#include <sqlite3.h>

#include "client/ctl/backups.h"
#include "client/ctl/child.h"
#include "client/ctl/connect.h"
#include "client/ctl/verbs.h"
#include "proto/base/backup.h"
#include "proto/base/outfile.h"

#define READ_BYTES ((size_t)1 << 16)

/* ---- looking into a file ------------------------------------------------- */

/* A database is whole pages; what comes after them is the hash. */
static bool has_hash(int64_t bytes)
{
    return bytes % 512 == SHA256_BYTES;
}

/* Is the file's last part the SHA-256 of the rest? */
static bool check_hash(int fd, struct ctl_backup *c)
{
    unsigned char bytes[READ_BYTES], digest[EVP_MAX_MD_SIZE];
    EVP_MD_CTX *hash = EVP_MD_CTX_new();
    int64_t left = c->bytes - SHA256_BYTES;
    bool ok = hash != NULL && EVP_DigestInit_ex(hash, EVP_sha256(), NULL) == 1;
    ssize_t n;

    while (ok && left > 0) {
        n = read(fd, bytes,
                 left < (int64_t)READ_BYTES ? (size_t)left : READ_BYTES);
        ok = n > 0 && EVP_DigestUpdate(hash, bytes, (size_t)n) == 1;
        left -= n > 0 ? n : 0;
    }
    ok = ok && EVP_DigestFinal_ex(hash, digest, NULL) == 1 &&
         read(fd, bytes, SHA256_BYTES) == SHA256_BYTES &&
         memcmp(bytes, digest, SHA256_BYTES) == 0;
    for (size_t i = 0; ok && i < SHA256_BYTES; i++) {
        snprintf(c->hash + 2 * i, 3, "%02x", digest[i]);
    }
    EVP_MD_CTX_free(hash);
    return ok;
}

/* For SQLite, which then reads the file alone and creates none beside it. */
static char *uri_of(const char *path)
{
    size_t size = 3 * strlen(path) + sizeof("file:?immutable=1");
    char *uri = malloc(size), *to = uri;

    if (uri == NULL) {
        abort();
    }
    to += snprintf(to, size, "file:");
    for (; *path != '\0'; path++) {
        to += snprintf(to, 4, strchr("%?#", *path) != NULL ? "%%%02X" : "%c",
                       (unsigned)*path);
    }
    snprintf(to, sizeof("?immutable=1"), "?immutable=1");
    return uri;
}

static bool read_database(const char *path, struct ctl_backup *c)
{
    static const char text[] =
        "SELECT revision, (SELECT count(*) FROM ("
        "SELECT deleted, row_number() OVER (PARTITION BY key "
        "ORDER BY mod_revision DESC, sub DESC) AS place FROM revisions) "
        "WHERE place = 1 AND NOT deleted) FROM state";
    char *uri = uri_of(path);
    sqlite3 *db = NULL;
    sqlite3_stmt *q = NULL;
    bool ok = sqlite3_open_v2(uri, &db, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI,
                              NULL) == SQLITE_OK &&
              sqlite3_prepare_v2(db, text, -1, &q, NULL) == SQLITE_OK &&
              sqlite3_step(q) == SQLITE_ROW;

    if (ok) {
        c->revision = sqlite3_column_int64(q, 0);
        c->keys = sqlite3_column_int64(q, 1);
    }
    (void)sqlite3_finalize(q); /* it has answered, or failed */
    (void)sqlite3_close(db);   /* only read */
    free(uri);
    return ok;
}

/* NULL, or what is wrong with the file. */
static const char *look_into(const char *path, struct ctl_backup *c)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    const char *wrong = NULL;

    *c = (struct ctl_backup){0};
    if (fd < 0) {
        return "cannot open it";
    }
    c->bytes = lseek(fd, 0, SEEK_END);
    c->is_stale = backup_is_stale(c->bytes);
    if (lseek(fd, 0, SEEK_SET) != 0) {
        wrong = "cannot read it";
    } else if (has_hash(c->bytes) && !check_hash(fd, c)) {
        wrong = "it is damaged: its SHA-256 is wrong";
    } else if (!read_database(path, c)) {
        wrong = "it is not a snapshot of pawl, or damaged";
    }
    close(fd);
    return wrong;
}

/* ---- the verbs ----------------------------------------------------------- */

struct progress {
    FILE *terminal;
    int percent; /* printed last */
};

static void print_progress(void *context, uint64_t received, uint64_t remaining)
{
    struct progress *p = context;
    uint64_t all = received + remaining;
    int percent = all > 0 ? (int)(received * 100 / all) : 100;
    char size[32];

    if (percent != p->percent) {
        p->percent = percent;
        ctl_bytes(size, sizeof(size), (int64_t)all);
        fprintf(p->terminal, "\r%3d %% of %s%s", percent, size,
                remaining == 0 ? "\n" : "");
        fflush(p->terminal);
    }
}

static int fail_to_save(struct ctl *ctl, enum pawl_status st)
{
    int code = ctl_fail(ctl, st);

    if (st != PAWL_UNAVAILABLE && st != PAWL_TIMEOUT) {
        return code;
    }
    if (!ctl->options.stale) {
        fprintf(ctl->err, "If there is no quorum, --stale saves what one "
                          "member has; it may lack acknowledged writes.\n");
    } else if (ctl->options.user != NULL) {
        fprintf(
            ctl->err,
            "A login with --user needs a quorum. Use a client certificate for "
            "root, or stop the member and restore from its state.db.\n");
    }
    return code;
}

/* A signal ends pawlctl only after the temporary file is removed. */
static enum pawl_status save_file(struct ctl *ctl, const char *path,
                                  struct pawl_snapshot_options o)
{
    enum pawl_status st;

    ctl_child_block();
    o.cancel_fd = ctl_child_ends();
    st = pawl_snapshot_save(ctl->pawl, path, &o, NULL);
    close(o.cancel_fd);
    ctl_child_unblock();
    return st;
}

static int save(struct ctl *ctl, const char *path)
{
    struct progress progress = {.terminal = ctl->err, .percent = -1};
    struct pawl_snapshot_options o = {.context = &progress,
                                      .stale = ctl->options.stale};
    enum pawl_status st;

    if (isatty(fileno(ctl->err))) {
        o.progress = print_progress;
    }
    st = outfile_is_stream(path) ? pawl_snapshot_save(ctl->pawl, path, &o, NULL)
                                 : save_file(ctl, path, o);
    return st == PAWL_OK ? CTL_OK : fail_to_save(ctl, st);
}

/* Reads the file again, and prints a summary. NULL, or what is wrong. */
static const char *report_saved(struct ctl *ctl, const char *path)
{
    struct ctl_backup c;
    const char *wrong;

    if (ctl_is_for_people(&ctl->options)) {
        fprintf(ctl->out, "Snapshot saved at %s\n", path);
    }
    wrong = look_into(path, &c);
    if (wrong == NULL) {
        ctl_print(ctl->out, &ctl->options, ctl_backup_result, &c);
    }
    return wrong;
}

static int save_to_directory(struct ctl *ctl, const char *directory)
{
    char name[CTL_BACKUP_NAME_BYTES], *path;
    const char *wrong;
    int code;

    ctl_backups_new_name(name);
    path = mem_printf("%s/%s", directory, name);
    code = save(ctl, path);
    wrong = code == CTL_OK ? report_saved(ctl, path) : NULL;
    if (wrong != NULL) {
        fprintf(ctl->err, "Error: %s: %s; it is removed, older backups stay\n",
                path, wrong);
        (void)unlink(path); /* the next run would count it as a backup */
        code = CTL_FAILED;
    } else if (code == CTL_OK) {
        code = ctl_backups_remove_old(ctl, directory, name, ctl->options.keep);
    }
    free(path);
    return code;
}

static int prepare_save(struct ctl *ctl)
{
    const char *path = ctl->arguments[0];
    struct stat st;
    bool is_directory = stat(path, &st) == 0 && S_ISDIR(st.st_mode);

    if (is_directory && ctl->options.keep == 0) {
        return ctl_usage(ctl, ctl->verb,
                         "'%s' is a directory: that needs --keep", path);
    }
    if (!is_directory && ctl->options.keep > 0) {
        return ctl_usage(ctl, ctl->verb,
                         "--keep needs a directory, and '%s' is none", path);
    }
    if (is_directory && ctl->options.stale) {
        return ctl_usage(ctl, ctl->verb,
                         "--stale needs a FILE: such a backup must not take "
                         "the place of a complete one");
    }
    return CTL_OK;
}

static int run_save(struct ctl *ctl)
{
    const char *path = ctl->arguments[0];
    int code;

    if (ctl->options.keep > 0) {
        return save_to_directory(ctl, path);
    }
    code = save(ctl, path);
    if (code == CTL_OK && !outfile_is_stream(path)) { /* else they would mix */
        (void)report_saved(ctl, path); /* it may be one of etcd */
    }
    return code;
}

static int run_status(struct ctl *ctl)
{
    const char *path = ctl->arguments[0];
    struct ctl_backup c;
    const char *wrong = look_into(path, &c);

    if (wrong != NULL) {
        fprintf(ctl->err, "Error: %s: %s\n", path, wrong);
        return CTL_FAILED;
    }
    ctl_print(ctl->out, &ctl->options, ctl_backup_result, &c);
    return CTL_OK;
}

const struct ctl_verb ctl_snapshot_verbs[] = {
    {"snapshot", "save", "FILE|DIR", "save a backup of the cluster to a file",
     "The file contains every write that was acknowledged before the command\n"
     "began, with all history. 'pawld --restore-from FILE' creates a new\n"
     "cluster from it. FILE is created, or replaced, when the backup is\n"
     "complete, checked and synced. Any member can send it. --command-timeout\n"
     "does not apply. If FILE is -, the backup goes to standard output; it is\n"
     "complete only if the exit code is 0.\n\n"
     "With --keep N the file is DIR/pawl-TIME.db. When it is verified, older\n"
     "files with such names are removed, so that N stay.\n",
     .min = 1, .max = 1, .expected = "one FILE or DIR",
     .flags = {CTL_FLAG(keep), CTL_FLAG(stale)}, .prepare = prepare_save,
     .run = run_save},
    {"snapshot", "status", "FILE", "verify a backup and print its revision",
     "Prints its revision, its number of keys and its size. Needs no server.\n",
     .min = 1, .max = 1, .expected = "one FILE", .is_local = true,
     .run = run_status},
    {0},
};
