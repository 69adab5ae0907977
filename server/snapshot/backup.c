/*
 * backup.c - sends a copy of the state to a client, as a backup.
 *
 *     INDEX ──applied──► COPY ──it has that entry──► MEASURING ──► SENDING
 *
 * INDEX      a linearizable read: its index covers every write that was
 *            acknowledged before the request arrived. For a backup that may be
 *            stale, the applied index of this member is enough
 * COPY       wait until state.db has that entry. Then use the existing copy if
 *            it has the entry too, or make a new one
 * MEASURING  the snapshot thread reads the copy incrementally (export.h)
 * SENDING    the thread produces the chunks, at the client's pace; the last
 *            message is the SHA-256 of all of them
 */
#include <inttypes.h>
#include <stdlib.h>

#include <openssl/evp.h>

#include "proto/base/backup.h"
#include "proto/base/bytes.h"
#include "proto/rpc/rpc.h"
#include "server/backup/export.h"
#include "server/base/logger.h"
#include "server/node/read.h"
#include "server/node/recovery.h"
#include "server/node/state.h"
#include "server/snapshot/internal.h"

/*
 * The bytes that one step of MEASURING reads. Other transfers wait for the
 * snapshot thread during a step.
 */
#define MEASURE_STEP_BYTES ((size_t)4 << 20)

/*
 * The most chunks that one step of SENDING makes. The snapshot thread is idle
 * until the main thread has taken them, so single chunks would be slower.
 */
#define STEP_CHUNKS 8

#define STALLED_TEXT "pawl: " NODE_STALLED_TEXT "; use another endpoint"

struct backup {
    LIST_ENTRY(backup) link;
    struct snapshots *owner;
    struct rpc_call *call; /* NULL after the call has ended */
    /*
     * The client's share of the limit for concurrent backups; each backup
     * counts as 1.
     */
    struct budget *share;
    const char *version; /* the version string that the responses carry */
    /* The client has asked for a backup without a quorum (--stale). */
    bool is_stale;
    struct node_read read;
    /* `read` is pending: the backup waits until a read index is applied. */
    bool is_reading_index;
    raft_index wanted; /* the entry that the copy must have; 0: not known yet */
    struct copy *copy; /* NULL until a copy is ready */
    struct exporter *exporter; /* converts `copy` to etcd's file format */
    uint64_t size; /* the size of the file without its hash; 0: not known yet */
    uint64_t sent, started_ms;
    /* The job is one step of measuring, or reads and hashes some chunks. */
    struct file_job job;
    bool hash_failed;
    enum statedb_status status;
    struct buffer chunks;
    EVP_MD_CTX *hash;
};

static void backup_free(struct backup *b)
{
    ASSERT(b->call == nullptr && !b->job.is_busy);
    export_free(b->exporter);
    snapshot_copy_release(b->copy);
    EVP_MD_CTX_free(b->hash);
    LIST_REMOVE(b, link);
    budget_subtract(b->share, 1);
    buffer_release(&b->chunks);
    free(b);
}

/* Separate the backup from its call, which has ended. The tick frees the backup
 * as soon as no thread uses it. */
static void detach_call(struct backup *b)
{
    if (b->is_reading_index) {
        node_read_cancel(&b->read);
        b->is_reading_index = false;
    }
    rpc_call_set_context(b->call, nullptr);
    b->call = nullptr;
}

static void fail(struct backup *b, enum status st, const char *why)
{
    struct rpc_call *c = b->call;

    log_line(LOG_WARN, "backup for %s failed: %s", rpc_call_peer(c), why);
    detach_call(b);
    rpc_call_fail_with(c, st, why);
}

/* ---- sending ------------------------------------------------------------- */

static void send_message(struct backup *b, uint8_t *data, size_t size)
{
    Etcdserverpb__SnapshotResponse m = ETCDSERVERPB__SNAPSHOT_RESPONSE__INIT;

    m.remaining_bytes = b->size - b->sent;
    m.blob.data = data;
    m.blob.len = size;
    m.version = (char *)b->version; /* the string is not modified */
    rpc_call_send(b->call, &m.base);
}

static void finish(struct backup *b)
{
    struct rpc_call *c = b->call;
    uint8_t digest[EVP_MAX_MD_SIZE];
    unsigned size = 0;

    if (b->hash_failed || EVP_DigestFinal_ex(b->hash, digest, &size) != 1) {
        fail(b, ST_BACKUP_FAILED, "pawl: cannot compute the SHA-256 checksum");
        return;
    }
    send_message(b, digest, size);
    log_line(LOG_INFO,
             "sent a %sbackup to %s: entry %" PRIu64 ", %" PRIu64
             " bytes in %" PRIu64 " ms",
             b->is_stale ? "possibly stale " : "", rpc_call_peer(c),
             b->copy->header.index, b->sent, clock_ms() - b->started_ms);
    b->owner->stats.backups++;
    /*
     * Record the time only for an up-to-date backup: a stale one must not
     * suppress the alert for old backups.
     */
    if (!b->is_stale) {
        b->owner->stats.backup_time = clock_wall_ms() / 1000;
    }
    detach_call(b);
    rpc_call_finish(c, GRPC_OK, nullptr);
}

static struct backup *backup_of(struct file_job *j)
{
    return CONTAINER_OF(j, struct backup, job);
}

static void measure(struct file_job *j)
{
    struct backup *b = backup_of(j);

    b->status = export_measure(b->exporter, MEASURE_STEP_BYTES);
}

static void read_chunks(struct file_job *j)
{
    struct backup *b = backup_of(j);

    b->status = export_read(b->exporter, b->chunks.data, b->chunks.size);
    b->hash_failed |=
        EVP_DigestUpdate(b->hash, b->chunks.data, b->chunks.size) != 1;
}

static void send_chunks(struct backup *b)
{
    for (size_t at = 0, size; at < b->chunks.size; at += size) {
        size = snapshots_chunk_bytes(b->owner, b->chunks.size - at);
        b->sent += size;
        send_message(b, b->chunks.data + at, size);
    }
}

/* The size of the next chunks for which the connection and the rate limit have
 * capacity. All but the first must fit into a quarter of the window. */
static size_t next_step_bytes(const struct backup *b)
{
    const struct snapshots *s = b->owner;
    size_t window = s->config.window_bytes, size = 0;

    for (int n = 0; n < STEP_CHUNKS; n++) {
        uint64_t left = b->size - b->sent - size;
        size_t with_next = size + snapshots_chunk_bytes(s, left);
        bool is_small_enough = n == 0 || with_next <= window / 4;
        bool is_within_rate = with_next <= s->tokens;

        if (!is_small_enough || !is_within_rate ||
            !rpc_call_has_space(b->call, window, with_next)) {
            break;
        }
        size = with_next;
    }
    return size;
}

static void take_next_step(struct backup *b);

static void step_done(struct file_job *j)
{
    struct backup *b = backup_of(j);

    if (b->status == STATEDB_CORRUPT) {
        snapshot_copy_report_corruption(b->copy, export_error(b->exporter));
    }
    if (b->call == nullptr) {
        return; /* the tick frees the backup */
    }
    if (b->status != STATEDB_OK) {
        fail(b, ST_BACKUP_FAILED, export_error(b->exporter));
        return;
    }
    if (b->size == 0) {
        b->size = export_size(b->exporter);
    } else {
        send_chunks(b);
    }
    take_next_step(b);
}

static void take_next_step(struct backup *b)
{
    struct snapshots *s = b->owner;
    size_t size;

    if (b->size == 0) {
        snapshots_submit(s, &b->job, measure, step_done);
        return;
    }
    if (b->sent == b->size) {
        finish(b);
        return;
    }
    size = next_step_bytes(b);
    if (size == 0) {
        return; /* the tick tries again */
    }
    s->tokens -= size;
    b->chunks.size = 0;
    buffer_reserve(&b->chunks, size);
    b->chunks.size = size;
    snapshots_submit(s, &b->job, read_chunks, step_done);
}

/* ---- the copy ------------------------------------------------------------ */

static void find_copy(struct backup *b)
{
    struct node *n = b->owner->parts.node;
    bool failed;

    if (node_has_lost_files(n) && raft_stable_index(node_raft(n)) < b->wanted) {
        /*
         * This member's log may never sync that entry, although a quorum of the
         * others has synced it.
         */
        if (!b->is_stale || node_state_index(n) == 0) {
            fail(b, ST_DATA_FILES_LOST, status_text(ST_DATA_FILES_LOST));
            return;
        }
        b->wanted = node_state_index(n);
    }
    if (node_state_index(n) < b->wanted) {
        return; /* the tick tries again */
    }
    b->copy =
        snapshot_copy_acquire(b->owner, b->wanted, COPY_FOR_BACKUPS, &failed);
    if (b->copy != nullptr) {
        /* The first step opens the file. The thread runs its jobs in order, so
         * a later request cannot unlink the file before that. */
        b->exporter = export_new(b->copy->path, b->is_stale);
        take_next_step(b);
    } else if (failed) {
        /*
         * Fail with UNAVAILABLE, because another member may be able to serve
         * the backup.
         */
        fail(
            b, ST_BACKUP_FAILED,
            b->owner->copy->error[0] != '\0'
                ? b->owner->copy->error
                : "pawl: this member is receiving a snapshot; try again later");
    }
}

static void index_applied(struct node_read *r, enum status st)
{
    struct backup *b = CONTAINER_OF(r, struct backup, read);
    struct node *n = b->owner->parts.node;

    b->is_reading_index = false;
    if (st != ST_OK) {
        fail(b, st, status_text(st));
        return;
    }
    b->wanted = applier_index(node_applier(n));
    /* Write state.db now, because the copy must have that entry. */
    node_flush_state(n);
}

static void find_index(struct backup *b)
{
    struct node *n = b->owner->parts.node;
    struct slice value;

    b->is_stale = rpc_call_metadata(b->call, BACKUP_STALE_METADATA, &value) &&
                  slice_is(value, "true");
    if (b->is_stale) {
        index_applied(&b->read, applier_index(node_applier(n)) > 0
                                    ? ST_OK
                                    : ST_NOT_CAUGHT_UP);
        return;
    }
    b->read.done = index_applied;
    b->is_reading_index = true;
    node_read(n, &b->read);
}

void snapshots_send_backup(struct snapshots *s, struct rpc_call *c,
                           const char *version)
{
    struct budget *share;
    struct backup *b;

    if (node_disk_is_stalled(s->parts.node)) {
        rpc_call_fail_with(c, ST_BACKUP_FAILED, STALLED_TEXT);
        return;
    }
    share = budget_open_client(&s->backup_shares, nullptr, rpc_call_peer(c));
    if (s->stopping || budget_available(share) == 0) {
        budget_close(share);
        if (!s->stopping) {
            rpc_call_report_rejected(c, "too many backups are in progress");
        }
        rpc_call_fail(c, s->stopping ? ST_STOPPED : ST_OVERLOADED);
        return;
    }
    budget_add(share, 1);
    budget_close(share);
    b = mem_alloc(1, sizeof(*b));
    b->share = share;
    b->owner = s;
    b->call = c;
    b->version = version;
    b->started_ms = clock_ms();
    b->hash = EVP_MD_CTX_new();
    rpc_call_set_context(c, b);
    LIST_INSERT_HEAD(&s->backups, b, link);
    snapshots_wake(s); /* the tick runs until the backup is freed */
    if (b->hash == nullptr ||
        EVP_DigestInit_ex(b->hash, EVP_sha256(), nullptr) != 1) {
        fail(b, ST_BACKUP_FAILED, "pawl: SHA-256 is not available");
        return;
    }
    find_index(b);
}

void snapshots_backup_closed(struct rpc_call *c)
{
    struct backup *b = rpc_call_context(c);

    if (b != nullptr) {
        log_line(LOG_WARN,
                 "backup for %s was aborted after %" PRIu64
                 " bytes: the client canceled it or stopped reading",
                 rpc_call_peer(c), b->sent);
        detach_call(b);
    }
}

/* ---- ticks and cleanup --------------------------------------------------- */

/* Runs on the snapshot thread, because close() may wait for the disk. */
static void close_exporter(struct file_job *j)
{
    export_free(backup_of(j)->exporter);
    backup_of(j)->exporter = nullptr;
}

static void exporter_closed(struct file_job *j)
{
    backup_free(backup_of(j));
}

/* Continue a backup whose call is still open, if it waits for the tick. */
static void continue_backup(struct backup *b)
{
    bool has_copy = b->copy != nullptr, has_index = b->wanted != 0;

    if (node_disk_is_stalled(b->owner->parts.node)) {
        fail(b, ST_BACKUP_FAILED, STALLED_TEXT);
    } else if (has_copy && !b->job.is_busy) {
        take_next_step(b);
    } else if (!has_copy && has_index) {
        find_copy(b);
    }
}

bool snapshot_backup_tick(struct snapshots *s)
{
    struct backup *b, *next;

    for (b = LIST_FIRST(&s->backups); b != nullptr; b = next) {
        next = LIST_NEXT(b, link);
        if (b->call != nullptr) {
            continue_backup(b); /* this may end the call */
        }
        if (b->call == nullptr && !b->job.is_busy) {
            snapshots_submit(s, &b->job, close_exporter, exporter_closed);
        }
    }
    return !LIST_EMPTY(&s->backups);
}

/* All threads and calls have ended. */
void snapshot_backup_free(struct snapshots *s)
{
    struct backup *b;

    while ((b = LIST_FIRST(&s->backups)) != nullptr) {
        b->job.is_busy = false;
        backup_free(b);
    }
}
