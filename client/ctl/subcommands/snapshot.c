/*
 * snapshot.c - snapshot save, snapshot status, snapshot restore.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uthash.h>

#include "client/ctl/base/backups.h"
#include "client/ctl/base/child.h"
#include "client/ctl/base/connect.h"
#include "client/ctl/base/download.h"
#include "client/ctl/base/restore.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/outfile.h"
#include "proto/etcdfile/etcdfile.h"

/* ---- inspecting a backup ------------------------------------------------- */

struct live_key {
    UT_hash_handle hh;
    uint8_t key[];
};

/* Applies one change to context, which is the table of the keys that exist. */
static void track_key(void *context, const struct etcdfile_change *change)
{
    struct live_key **table = context, *k;
    ProtobufCBinaryData key = change->pair->key;

    HASH_FIND(hh, *table, key.data, (unsigned)key.len, k);
    if (k != nullptr && change->deleted) {
        HASH_DEL(*table, k);
        free(k);
    } else if (k == nullptr && !change->deleted) {
        k = mem_alloc(1, sizeof(*k) + key.len);
        memcpy(k->key, key.data, key.len);
        HASH_ADD_KEYPTR(hh, *table, k->key, (unsigned)key.len, k);
    }
}

static bool count_keys(struct etcdfile *f, int64_t *n)
{
    struct live_key *table = nullptr, *next;
    bool ok = etcdfile_each_change(f, track_key, &table);
    struct live_key *k = table;

    *n = HASH_COUNT(table);
    HASH_CLEAR(hh, table);
    for (; k != nullptr; k = next) {
        next = k->hh.next;
        free(k);
    }
    return ok;
}

/* Verifies the file, and prints a summary or an error. */
static int print_status(struct ctl *ctl, const char *path,
                        ctl_describe *describe)
{
    struct ctl_backup c = {};
    struct etcdfile f;
    int code = CTL_OK;

    if (!etcdfile_open(&f, path) || !count_keys(&f, &c.keys)) {
        code = ctl_error(ctl, "%s: %s", path, f.error);
    } else {
        if (f.hash.size == 0) {
            ctl_say(ctl->err,
                    "Warning: %s has no SHA-256 checksum, so its values cannot "
                    "be verified",
                    path);
        }
        c.revision = f.revision;
        c.bytes = (int64_t)f.bytes.size;
        c.is_stale = f.is_stale;
        for (size_t i = 0; i < f.hash.size; i++) {
            snprintf(c.hash + 2 * i, 3, "%02x", f.hash.data[i]);
        }
        ctl_print(ctl->out, &ctl->options, describe, &c);
    }
    etcdfile_close(&f);
    return code;
}

/* ---- the subcommands ----------------------------------------------------- */

struct progress {
    FILE *terminal;
    int percent; /* the percentage that was printed last */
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
        fprintf(ctl->err,
                "If there is no quorum, use --stale to save one member's local "
                "data, which may be missing acknowledged writes.\n");
    } else if (ctl->options.user != nullptr) {
        fprintf(ctl->err, "Logging in with --user requires a quorum. Use a "
                          "client certificate for root, or stop the member and "
                          "restore from its state.db.\n");
    }
    return code;
}

static int save(struct ctl *ctl, const char *path)
{
    struct progress progress = {.terminal = ctl->err, .percent = -1};
    struct ctl_download_options o = {.context = &progress,
                                     .stale = ctl->options.stale};
    enum pawl_status st;

    if (isatty(fileno(ctl->err))) {
        o.progress = print_progress;
    }
    if (outfile_is_stream(path)) {
        st = ctl_download(ctl->pawl, path, &o);
    } else {
        /*
         * Block the signals, so that they terminate pawlctl only after the
         * temporary file is removed.
         */
        int signals = ctl_child_block();

        o.cancel_fd = &signals;
        st = ctl_download(ctl->pawl, path, &o);
        close(signals);
        ctl_child_unblock();
    }
    return st == PAWL_OK ? CTL_OK : fail_to_save(ctl, st);
}

static int report_saved(struct ctl *ctl, const char *path)
{
    if (ctl_is_human_readable(&ctl->options)) {
        fprintf(ctl->out, "Snapshot saved at %s\n", path);
    }
    return print_status(ctl, path, ctl_backup_result);
}

static int save_to_directory(struct ctl *ctl, const char *directory)
{
    char name[CTL_BACKUP_NAME_BYTES], *path;
    int code;

    ctl_backups_new_name(name);
    path = ctl_keep(ctl, mem_printf("%s/%s", directory, name));
    code = save(ctl, path);
    if (code != CTL_OK) {
        return code;
    }
    if (report_saved(ctl, path) != CTL_OK) {
        ctl_say(ctl->err, "Removed %s; older backups were kept", path);
        /* Remove the file, or the next run would count it as a backup. */
        (void)unlink(path);
        return CTL_FAILED;
    }
    return ctl_backups_remove_old(ctl, directory, name, ctl->options.keep);
}

static int prepare_save(struct ctl *ctl)
{
    const char *path = ctl->arguments[0];
    struct stat st;
    bool is_directory = stat(path, &st) == 0 && S_ISDIR(st.st_mode);

    if (ctl->options.as_etcdctl &&
        ctl->options.command_timeout_ms != CTL_COMMAND_TIMEOUT_MS) {
        fputs("Warning: --command-timeout does not limit the download\n",
              ctl->err);
    }
    if (is_directory && ctl->options.keep == 0) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "'%s' is a directory; use --keep to save backups into a directory",
            path);
    }
    if (!is_directory && ctl->options.keep > 0) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--keep requires a directory, but '%s' is not one",
                         path);
    }
    if (is_directory && ctl->options.stale) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--stale requires a FILE rather than a directory, so "
                         "that a stale backup never replaces a complete one");
    }
    if (outfile_is_closed_descriptor(path)) {
        return ctl_error(ctl,
                         "cannot write to %s: that file descriptor is not "
                         "open (sudo passes only descriptors 0, 1 and 2)",
                         path);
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
    /* If the backup goes to a stream, print no summary after it. */
    if (code == CTL_OK && !outfile_is_stream(path)) {
        code = report_saved(ctl, path);
    }
    return code;
}

/* etcdutl's hash has 32 bits, so this prints the beginning of the SHA-256. */
static void describe_as_etcdutl(struct ctl_printer *p, const void *result)
{
    const struct ctl_backup *b = result;
    char *digits = mem_printf("%.8s", b->hash);
    const struct ctl_field fields[] = {
        {"hash", "HASH", CTL_MEMBER(strtoul(digits, nullptr, 16)),
         .json = CTL_ALWAYS},
        {"revision", "REVISION", CTL_NUMBER(b->revision), .json = CTL_ALWAYS},
        {"totalKey", "TOTAL KEYS", CTL_NUMBER(b->keys), .json = CTL_ALWAYS},
        {"totalSize", "TOTAL SIZE", CTL_SIZE(b->bytes), .json = CTL_ALWAYS},
        {"version", "VERSION", CTL_TEXT(""), .json = CTL_ALWAYS},
        {"stale", nullptr, CTL_BOOL(b->is_stale)},
        {},
    };

    ctl_record(p, fields, nullptr);
    free(digits);
}

static int run_status(struct ctl *ctl)
{
    return print_status(ctl, ctl->arguments[0],
                        ctl->options.as_etcdctl ? describe_as_etcdutl
                                                : ctl_backup_result);
}

const struct ctl_subcommand ctl_snapshot_subcommands[] = {
    {"snapshot", "save", "FILE|DIR", "save a backup of the cluster to a file",
     "The backup contains every write that was acknowledged before the\n"
     "command started, with the full history. It is a snapshot in etcd's\n"
     "format: 'pawld --restore-from FILE' and 'etcdutl snapshot restore'\n"
     "create a new cluster from it. FILE is created or replaced only after\n"
     "the backup is complete, verified and synced. Any member can serve the\n"
     "backup. While none is available, the command retries until\n"
     "--command-timeout, which does not limit the download. If FILE is -, the\n"
     "backup is written to standard output, and is complete only if the\n"
     "exit code is 0. Otherwise, a new file of mode 0600 replaces the name\n"
     "FILE, even if that is a symbolic link.\n\n"
     "With --keep N, the file is DIR/pawl-TIME.db. After it has been\n"
     "verified, older files with such names are removed, so that N remain.\n"
     "If a backup in DIR has a lower revision than an older one, the\n"
     "cluster may have lost its data; in that case nothing is removed, and\n"
     "the command exits with 1. The last backup of each cluster ID is kept.\n"
     "The disk needs space for N + 1 backups, and 64 MiB more.\n",
     .min = 1, .max = 1, .expected = "one FILE or DIR",
     .flags = {CTL_FLAG(keep), CTL_FLAG(stale)}, .prepare = prepare_save,
     .run = run_save},
    {"snapshot", "status", "FILE", "verify a backup and print its revision",
     "Prints the backup's revision, number of keys and size. Needs no\n"
     "server. FILE may also be an etcd snapshot.\n",
     .min = 1, .max = 1, .expected = "one FILE", .is_local = true,
     .flags = {CTL_FLAG(file_lock_ms)}, .run = run_status},
    {"snapshot", "restore", "FILE", "create a data directory from a backup",
     "Runs 'pawld --restore-from FILE' with the flags of etcdutl. The server\n"
     "must be beside this program or in PATH, as pawld or as etcd. Its\n"
     "variables, PAWL_* and ETCD_*, have no effect. A restore raises the\n"
     "revision and orphans all leases; see docs/recover/restore.md.\n\n"
     "Under the names etcdctl and etcdutl, the default directory is "
     "NAME.etcd.\n",
     .min = 1, .max = 1, .expected = "one FILE", .is_local = true,
     .flags = {CTL_FLAG(data_dir), CTL_FLAG(name), CTL_FLAG(initial_cluster),
               CTL_FLAG(cluster_token), CTL_FLAG(advertise_urls),
               CTL_FLAG(bump), CTL_FLAG(mark_compacted),
               CTL_FLAG(skip_hash_check), CTL_FLAG(wal_dir),
               CTL_FLAG(map_bytes), CTL_FLAG(file_lock_ms)},
     .run = ctl_restore},
    {},
};
