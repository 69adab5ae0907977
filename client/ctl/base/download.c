/*
 * download.c - saves a backup by writing the server's snapshot stream to a
 * file.
 *
 * The file gets its final name only after the SHA-256 has been verified
 * (outfile.h).
 */
#include "client/ctl/base/download.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <openssl/evp.h>
#include <stdarg.h>

#include "client/c/call/call.h"
#include "proto/base/backup.h"
#include "proto/base/bytes.h"
#include "proto/base/outfile.h"
#include "proto/base/writeback.h"

#define MIB ((uint64_t)1 << 20)
/* A backup must leave this much space free, since a member may use the same
 * disk. On a small file system the reserve is an eighth of its size. */
#define SPARE_BYTES (64 * MIB)
#define ROUND_DELAY_MS 500 /* between two rounds over the endpoints */

/* Each attempt passes through these states in order. */
enum save_state {
    SAVE_DATABASE, /* the database is being received */
    SAVE_HASH,     /* the next message is its hash */
    SAVE_COMPLETE, /* the hash has arrived, and is correct */
};

struct save {
    struct pawl *p;
    const struct ctl_download_options *options;
    struct outfile file;
    EVP_MD_CTX *hash; /* the SHA-256 of all bytes so far */
    uint64_t bytes;
    uint64_t next_check; /* the value of bytes at the next check of space */
    enum save_state state;
    bool may_have_begun;     /* a member may have begun to make the backup */
    enum pawl_status failed; /* a local failure; PAWL_OK: none */
    char error[PAWL_ERROR_BYTES];
};

__attribute__((format(printf, 3, 4))) static bool
fail(struct save *s, enum pawl_status status, const char *format, ...)
{
    va_list ap;

    s->failed = status;
    va_start(ap, format);
    (void)vsnprintf(s->error, sizeof(s->error), format, ap);
    va_end(ap);
    return false;
}

/* Checks that the disk has space for the given number of additional bytes.
 * Returns true if it has, or if the free space is unknown. */
static bool check_space(struct save *s, uint64_t bytes)
{
    struct statvfs fs;
    uint64_t free_bytes, spare_bytes;

    if (s->file.path == nullptr || fstatvfs(s->file.fd, &fs) != 0 ||
        fs.f_blocks == 0) {
        return true;
    }
    free_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;
    spare_bytes = (uint64_t)fs.f_blocks * fs.f_frsize / 8;
    spare_bytes = spare_bytes < SPARE_BYTES ? spare_bytes : SPARE_BYTES;
    if (free_bytes >= spare_bytes && free_bytes - spare_bytes >= bytes) {
        return true;
    }
    return fail(s, PAWL_LIMIT_EXCEEDED,
                "not enough disk space for the backup: %" PRIu64
                " MiB available, at least %" PRIu64
                " MiB required (including %" PRIu64
                " MiB left free for other programs)",
                free_bytes / MIB, bytes / MIB + spare_bytes / MIB + 1,
                spare_bytes / MIB);
}

/* ---- the stream ---------------------------------------------------------- */

/* The last message is the SHA-256 of all preceding data. */
static bool check_hash(struct save *s, const ProtobufCBinaryData *blob)
{
    uint8_t digest[EVP_MAX_MD_SIZE];
    unsigned size = 0;
    bool matches = EVP_DigestFinal_ex(s->hash, digest, &size) == 1 &&
                   size == blob->len && memcmp(digest, blob->data, size) == 0;

    return matches ||
           fail(s, PAWL_INTERNAL,
                "the snapshot was corrupted in transit: SHA-256 mismatch");
}

static bool take(void *context, const ProtobufCMessage *message)
{
    struct save *s = context;
    const Etcdserverpb__SnapshotResponse *m =
        (const Etcdserverpb__SnapshotResponse *)message;

    if (s->state == SAVE_COMPLETE) {
        return fail(s, PAWL_INTERNAL,
                    "the server sent data after the end of the snapshot");
    }
    /* Other programs use the disk too, and a member may be one of them. */
    if (s->bytes >= s->next_check) {
        s->next_check = s->bytes + WRITEBACK_BYTES;
        if (writeback_pace(s->file.fd) != 0) {
            return fail(s, PAWL_LIMIT_EXCEEDED, "cannot write the snapshot: %s",
                        strerror(errno));
        }
        if (!check_space(s, m->blob.len + m->remaining_bytes)) {
            return false;
        }
    }
    /* The hash is written even if it is wrong. Without a hash, a corrupt backup
     * on standard output could be restored unnoticed. */
    if (!outfile_write(&s->file, m->blob.data, m->blob.len)) {
        return fail(s, PAWL_LIMIT_EXCEEDED, "cannot write the snapshot: %s",
                    strerror(errno));
    }
    if (s->state == SAVE_HASH && !check_hash(s, &m->blob)) {
        return false;
    }
    if (s->state == SAVE_DATABASE &&
        EVP_DigestUpdate(s->hash, m->blob.data, m->blob.len) != 1) {
        return fail(s, PAWL_INTERNAL, "SHA-256 is not available");
    }
    s->bytes += m->blob.len;
    if (s->state == SAVE_HASH) {
        s->state = SAVE_COMPLETE;
    } else if (m->remaining_bytes == 0) {
        s->state = SAVE_HASH;
    }
    if (s->options->progress != nullptr) {
        s->options->progress(s->options->context, s->bytes, m->remaining_bytes);
    }
    return true;
}

/* Receives the whole backup from one endpoint, and overwrites what an earlier
 * attempt has written. */
static enum pawl_status receive(struct save *s, size_t endpoint)
{
    Etcdserverpb__SnapshotRequest m = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    const struct rpc_metadata stale = {BACKUP_STALE_METADATA,
                                       slice_of_text("true")};
    const struct request r = {
        ETCD_REQUEST("Maintenance/Snapshot", &m, snapshot),
        .retry = RETRY_IDEMPOTENT,
        .attempts_max = 1,
        .endpoint = &endpoint,
        .timeout_ms = NO_DEADLINE,
        .cancel_fd = s->options->cancel_fd,
        .metadata = &stale,
        .n_metadata = s->options->stale ? 1 : 0,
        .take = take,
        .context = s,
    };
    struct reply reply;

    if ((s->bytes > 0 && (ftruncate(s->file.fd, 0) != 0 ||
                          lseek(s->file.fd, 0, SEEK_SET) != 0)) ||
        EVP_DigestInit_ex(s->hash, EVP_sha256(), nullptr) != 1) {
        (void)fail(s, PAWL_LIMIT_EXCEEDED,
                   "cannot start saving the snapshot: %s", strerror(errno));
        return s->failed;
    }
    s->bytes = s->next_check = 0;
    s->state = SAVE_DATABASE;
    reply = call_run(s->p, &r);
    s->may_have_begun |= reply.maybe_applied || s->bytes > 0;
    if (reply.status == PAWL_OK && s->state != SAVE_COMPLETE) {
        (void)fail(s, PAWL_INTERNAL, "the snapshot is incomplete");
    }
    return s->failed != PAWL_OK ? s->failed : reply.status;
}

/* Another attempt is impossible after a local failure, or once data has been
 * written to a pipe or a device. */
static bool can_begin(const struct save *s)
{
    return s->failed == PAWL_OK && (s->bytes == 0 || s->file.path != nullptr);
}

/* Tries each endpoint in order: a member may be partitioned from the others, or
 * have no disk space for the copy. */
static enum pawl_status receive_from_any(struct save *s)
{
    const struct pawl *p = s->p;
    enum pawl_status status = PAWL_UNAVAILABLE;

    for (size_t i = 0; i < p->endpoints.n && can_begin(s) &&
                       (status == PAWL_UNAVAILABLE || status == PAWL_TIMEOUT);
         i++) {
        status = receive(s, (p->current + i) % p->endpoints.n);
    }
    return status;
}

/* Retries until the call timeout while all members are unreachable or not
 * ready. A backup that has failed is too costly to retry in a loop. */
static enum pawl_status receive_when_available(struct save *s)
{
    const int *fd = s->options->cancel_fd;
    struct pollfd cancel = {.fd = fd != nullptr ? *fd : -1, .events = POLLIN};
    uint64_t deadline_ms = clock_ms() + s->p->call_timeout_ms;
    enum pawl_status status = receive_from_any(s);

    while (status == PAWL_UNAVAILABLE && !s->may_have_begun &&
           clock_ms() + ROUND_DELAY_MS < deadline_ms) {
        status = poll(&cancel, 1, ROUND_DELAY_MS) > 0
                     ? pawl_fail(s->p, PAWL_TIMEOUT, "interrupted")
                     : receive_from_any(s);
    }
    return status;
}

/* ---- the file ------------------------------------------------------------ */

enum pawl_status ctl_download(struct pawl *p, const char *path,
                              const struct ctl_download_options *options)
{
    static const struct ctl_download_options defaults;
    struct save s = {.p = p,
                     .options = options != nullptr ? options : &defaults};
    enum pawl_status status;

    if (!outfile_open_private(&s.file, path)) {
        outfile_close(&s.file);
        return pawl_fail(
            p, PAWL_INVALID, "cannot create %s: %s", path,
            errno != EEXIST
                ? strerror(errno)
                : "it leads to a pipe, a device or standard output; to write "
                  "to that, save to - and redirect the output");
    }
    if (isatty(s.file.fd)) {
        outfile_close(&s.file);
        return pawl_fail(p, PAWL_INVALID,
                         "cannot write a backup to a terminal");
    }
    s.hash = EVP_MD_CTX_new();
    ASSERT(s.hash != nullptr);
    /* The space is checked before the request too, because a member records
     * every backup that it has sent as successful. */
    status = check_space(&s, 0) ? receive_when_available(&s) : s.failed;
    if (status == PAWL_OK && !outfile_commit(&s.file)) {
        (void)fail(&s, PAWL_LIMIT_EXCEEDED,
                   "cannot move the snapshot into place: %s", strerror(errno));
    }
    if (s.failed != PAWL_OK) {
        status = pawl_fail(p, s.failed, "%s", s.error);
    }
    outfile_close(&s.file);
    EVP_MD_CTX_free(s.hash);
    return status;
}
