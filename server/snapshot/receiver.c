/*
 * receiver.c - receives a snapshot and installs it as the state of this member.
 *
 *     OPENING ──► RECEIVING ──► VERIFYING ──► VERIFIED ──► INSTALLING
 *        │            │             │            │             │
 *        └────────────┴─────────────┴──► freed ◄─┴─────────────┘
 *
 *  OPENING     the snapshot thread looks for a partly received file
 *  RECEIVING   chunks are checked, collected, written and acknowledged
 *  VERIFYING   the snapshot thread checks the file and loads it into a new
 *              applier
 *  VERIFIED    the file waits until the core and the state thread are ready
 *  INSTALLING  the core applies no entries, and the state thread renames the
 *              file
 *
 * Until the rename the old state is in use and unchanged, whatever is received
 * (D5). After the rename the main thread only exchanges two pointers, and the
 * snapshot thread frees the old state.
 *
 * One snapshot is received at a time. A broken stream leaves the file and its
 * header on disk, so the next transfer of the same copy is resumed.
 */
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zstd.h>

#include "proto/rpc/rpc.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/stall.h"
#include "server/node/node.h"
#include "server/node/recovery.h"
#include "server/peers/peers.h"
#include "server/snapshot/internal.h"

/*
 * The longest time between two acknowledgements to the sender. It is well below
 * IDLE_TIMEOUT_MS in sender.c.
 */
#define ALIVE_MS 1000
/* The file is synced after this many windows of data. With a sync for each
 * write, the disk would be idle while the next chunks are copied to the page
 * cache. */
#define SYNC_WINDOWS 8
#define TRIM_BYTES ((size_t)16 << 20)

enum incoming_state { OPENING, RECEIVING, VERIFYING, VERIFIED, INSTALLING };

struct incoming {
    struct snapshots *owner;
    enum incoming_state state;
    struct rpc_call *call; /* NULL after the stream has ended */
    raft_id from;
    struct snapshot_header header;
    struct file_job job;
    bool busy;         /* a thread is working on this transfer */
    bool has_ended;    /* the tick frees the transfer once it is not busy */
    bool must_discard; /* the received file must be removed */
    bool ok;           /* the result of the last job */
    bool lacks_space;  /* the disk has no space for the file */
    int fd;
    char *path;
    /*
     * The offsets up to which the data is received, and is written to the file.
     */
    uint64_t received, stored;
    /* The offset of the last sync; the snapshot thread uses it. */
    uint64_t synced;
    uint8_t *uncompressed; /* the bytes of the last compressed chunk */
    /* The bytes that are not written yet; they end at the offset `received`. */
    struct buffer buffered;
    /*
     * The bytes that the snapshot thread is writing; they start at the offset
     * `stored`.
     */
    struct buffer writing;
    struct applier *loaded; /* the new state; after the exchange, the old one */
    /* When the last acknowledgement was sent to the sender. */
    uint64_t acked_ms;
    char error[SNAPSHOT_ERROR_BYTES];
};

static struct incoming *incoming_of(struct file_job *j)
{
    return CONTAINER_OF(j, struct incoming, job);
}

static void submit(struct incoming *in, void (*work)(struct file_job *j),
                   void (*done)(struct file_job *j))
{
    in->busy = true;
    snapshots_submit(in->owner, &in->job, work, done);
}

static struct incoming *incoming_new(struct snapshots *s)
{
    struct incoming *in = mem_alloc(1, sizeof(*in));

    in->owner = s;
    in->fd = -1;
    in->path = mem_printf("%s/incoming.db", s->directory);
    s->incoming = in;
    return in;
}

/* ---- ending a transfer --------------------------------------------------- */

static void close_file(struct incoming *in)
{
    if (in->fd >= 0) {
        close(in->fd);
        in->fd = -1;
    }
}

static void incoming_free(struct incoming *in)
{
    close_file(in);
    applier_free(in->loaded);
    snapshot_header_release(&in->header);
    free(in->uncompressed);
    buffer_release(&in->buffered);
    buffer_release(&in->writing);
    free(in->path);
    free(in);
}

/* Runs on the snapshot thread, because it takes time to free an applier with
 * millions of keys. */
static void clean_up(struct file_job *j)
{
    struct incoming *in = incoming_of(j);
    bool is_large =
        in->loaded != nullptr && applier_memory_bytes(in->loaded) >= TRIM_BYTES;

    close_file(in);
    stall_timer_stop();
    applier_free(in->loaded);
    in->loaded = nullptr;
    /* Each thread has its own heap, so the next snapshot may not reuse the
     * memory of the old state. Unless that memory returns to the system, the
     * process would need space for three states. */
    if (is_large) {
        mem_trim();
    }
    stall_timer_restart();
    if (in->must_discard) {
        snapshot_receive_drop(in->path);
    }
}

static void cleaned_up(struct file_job *j)
{
    incoming_of(j)->busy = false; /* the tick frees the transfer */
}

static void end_call(struct incoming *in, enum grpc_code code, const char *text)
{
    struct rpc_call *c = in->call;

    in->call = nullptr;
    if (c != nullptr) {
        rpc_call_set_context(c, nullptr);
        rpc_call_finish(c, code, text);
    }
}

/* End the transfer. If must_discard is true, the received file is removed. */
static void end(struct incoming *in, enum grpc_code code, const char *text,
                bool must_discard)
{
    if (code != GRPC_OK) {
        log_line(LOG_WARN,
                 "receiving a snapshot from member %" PRIx64 " failed: %s",
                 in->from, text);
        in->owner->stats.rejected++;
    }
    end_call(in, code, text);
    node_expect_snapshot(in->owner->parts.node, 0);
    in->has_ended = true;
    in->must_discard = in->must_discard || must_discard;
    if (!in->owner->stopping && !in->busy) {
        submit(in, clean_up, cleaned_up);
    }
}

static void send_ack(struct incoming *in, bool with_hello, bool installed)
{
    Pawl__Peer__V1__SnapshotAck ack = PAWL__PEER__V1__SNAPSHOT_ACK__INIT;
    Pawl__Peer__V1__Hello hello;

    if (in->call == nullptr) {
        return;
    }
    if (with_hello) {
        peers_hello(in->owner->parts.peers, in->from, &hello);
        ack.hello = &hello;
    }
    ack.offset = in->stored;
    ack.installed = installed;
    rpc_call_send(in->call, &ack.base);
    in->acked_ms = clock_ms();
}

/* ---- installing ---------------------------------------------------------- */

/*
 * Runs on the state thread. If afterwards neither the old nor the new state.db
 * is open, the process exits, because the next job of this thread would have no
 * database.
 */
static void install(void *context, struct statedb *db)
{
    struct incoming *in = context;

    in->ok = statedb_install(db, in->path) == STATEDB_OK;
    if (statedb_is_lost(db)) {
        log_die("cannot install a snapshot: %s; exiting. On restart, the "
                "member will use either the old or the new state, both of "
                "which are intact",
                statedb_error(db));
    }
    if (!in->ok) {
        snprintf(in->error, sizeof(in->error), "%s", statedb_error(db));
    }
}

static void installed(void *context)
{
    struct incoming *in = context;
    struct snapshots *s = in->owner;

    in->busy = false;
    if (s->stopping) {
        /*
         * Do not complete the installation during a shutdown: the state thread
         * may have abandoned earlier writes to state.db.
         */
        return;
    }
    if (!in->ok) {
        node_restore_end(s->parts.node, false, nullptr);
        end(in, GRPC_UNAVAILABLE, in->error, true);
        return;
    }
    statedb_installed(s->parts.statedb);
    node_restore_end(s->parts.node, true, in->loaded);
    s->stats.installed++;
    log_line(LOG_INFO,
             "installed a snapshot from member %" PRIx64 ": entry %" PRIu64
             " of term %" PRIu64 ", %" PRIu64 " bytes",
             in->from, in->header.index, in->header.term, in->header.size);
    send_ack(in, false, true);
    end(in, GRPC_OK, nullptr, true);
}

/* Begin the installation if the core and the state thread are ready for it.
 * Otherwise the tick tries again. */
static void begin_install(struct incoming *in)
{
    struct snapshots *s = in->owner;
    struct raft_snapshot rs = {.index = in->header.index,
                               .term = in->header.term,
                               .checksum = in->header.checksum};
    enum raft_status st;

    if (snapshot_copy_is_in_progress(s) ||
        !raft_configuration_decode(&rs.configuration,
                                   in->header.configuration.data,
                                   in->header.configuration.size)) {
        /*
         * Wait until the copy of state.db has ended. The decoding cannot fail,
         * because the header was checked.
         */
        return;
    }
    st = node_restore_begin(s->parts.node, &rs);
    raft_configuration_release(&rs.configuration);
    switch (st) {
    case RAFT_OK:
        in->state = INSTALLING;
        in->busy = true;
        in->ok = false; /* until install() succeeds */
        statethread_call(s->parts.statethread, install, installed, in);
        break;
    case RAFT_BUSY:
        break; /* the tick tries again */
    case RAFT_STALE_SNAPSHOT:
        /* This member has applied that entry from its log in the meantime. */
        send_ack(in, false, true);
        end(in, GRPC_OK, nullptr, true);
        break;
    default:
        end(in, GRPC_FAILED_PRECONDITION, raft_status_text(st), true);
        break;
    }
}

/* ---- verifying ----------------------------------------------------------- */

static void verify(struct file_job *j)
{
    struct incoming *in = incoming_of(j);
    struct snapshots *s = in->owner;

    close_file(in);
    in->ok = snapshot_adopt(in->path, &in->header, s->config.cluster_id,
                            s->config.self, in->loaded, in->error,
                            sizeof(in->error));
}

static void verified(struct file_job *j)
{
    struct incoming *in = incoming_of(j);

    in->busy = false;
    if (in->owner->stopping) {
        return;
    }
    if (!in->ok) {
        end(in, GRPC_DATA_LOSS, in->error, true);
        return;
    }
    in->state = VERIFIED;
    begin_install(in);
}

static void begin_verify(struct incoming *in)
{
    in->state = VERIFYING;
    in->loaded = applier_new();
    submit(in, verify, verified);
}

/* ---- receiving ----------------------------------------------------------- */

static void write_buffered(struct file_job *j)
{
    struct incoming *in = incoming_of(j);
    uint64_t end_offset = in->stored + in->writing.size;
    bool sync = end_offset == in->header.size ||
                end_offset - in->synced >=
                    SYNC_WINDOWS * in->owner->config.window_bytes;

    in->ok = files_have_space(in->path, in->writing.size, in->error,
                              sizeof(in->error)) &&
             snapshot_receive_write(in->fd, in->stored, in->writing.data,
                                    in->writing.size, sync, in->error,
                                    sizeof(in->error));
    if (sync) {
        in->synced = end_offset;
    }
}

static void process_next(struct incoming *in);

static void written(struct file_job *j)
{
    struct incoming *in = incoming_of(j);

    in->busy = false;
    if (in->owner->stopping) {
        return;
    }
    if (!in->ok) {
        /* Remove the received file too, because the disk may be full. */
        end(in, GRPC_UNAVAILABLE, in->error, true);
        return;
    }
    in->stored += in->writing.size;
    buffer_consume(&in->writing, in->writing.size);
    send_ack(in, false, false);
    process_next(in);
}

static void process_next(struct incoming *in)
{
    if (in->busy) {
        return;
    }
    if (in->has_ended) {
        submit(in, clean_up, cleaned_up);
    } else if (in->stored == in->header.size) {
        begin_verify(in);
    } else if (in->buffered.size > 0) {
        struct buffer empty = in->writing;

        in->writing = in->buffered;
        in->buffered = empty;
        submit(in, write_buffered, written);
    }
}

/* Subtract the size of the file from the bytes at context, at most to 0. */
static void subtract_size(void *context, const char *path)
{
    uint64_t *bytes = context;
    struct stat st;

    if (stat(path, &st) == 0) {
        *bytes -= MIN(*bytes, (uint64_t)st.st_size);
    }
}

static void remove_kept(void *context, const char *path)
{
    (void)context;
    log_line(LOG_WARN, "removing %s to free space for a snapshot", path);
    files_remove_unsynced(path);
}

/*
 * Remove the quarantined copies of state.db, if the sender's next attempt then
 * has space. They are not the last copy: the sender has verified all of its
 * snapshot, and this member's log continues it.
 */
static void reclaim_space(const struct incoming *in)
{
    static const char *const kept[] = {"state.db.corrupt-*", nullptr};
    char *copy = mem_strdup(in->owner->directory), *member_dir = dirname(copy);
    char ignored[SNAPSHOT_ERROR_BYTES];
    /* In addition to the quarantined files. */
    uint64_t needed = in->header.size;
    bool is_listed = files_each(member_dir, kept, subtract_size, &needed) == 0;
    bool would_fit = needed == 0 || files_have_space(member_dir, needed,
                                                     ignored, sizeof(ignored));

    if (is_listed && would_fit) {
        (void)files_each(member_dir, kept, remove_kept, nullptr);
    }
    free(copy);
}

static void open_file(struct file_job *j)
{
    struct incoming *in = incoming_of(j);
    char ignored[SNAPSHOT_ERROR_BYTES];

    /* The directory may have been deleted. The next call reports a failure. */
    (void)mkdir(in->owner->directory, 0700);
    in->fd = snapshot_receive_open(in->path, &in->header,
                                   2 * in->owner->config.window_bytes,
                                   &in->stored, in->error, sizeof(in->error));
    in->lacks_space =
        in->fd < 0 && !files_have_space(in->owner->directory, in->header.size,
                                        ignored, sizeof(ignored));
    if (in->lacks_space) {
        reclaim_space(in);
    }
}

static void opened(struct file_job *j)
{
    struct incoming *in = incoming_of(j);

    in->busy = false;
    if (in->owner->stopping) {
        return;
    }
    if (in->has_ended) {
        submit(in, clean_up, cleaned_up);
        return;
    }
    in->owner->oversized_index = in->lacks_space ? in->header.index : 0;
    if (in->fd < 0) {
        end(in, GRPC_UNAVAILABLE, in->error, false);
        return;
    }
    in->state = RECEIVING;
    in->received = in->stored;
    in->owner->stats.resumed += in->stored > 0;
    log_line(LOG_INFO,
             "receiving a snapshot from member %" PRIx64 ": entry %" PRIu64
             ", from byte %" PRIu64 " of %" PRIu64,
             in->from, in->header.index, in->stored, in->header.size);
    send_ack(in, true, false);
}

/* Returns NULL if this is the expected next chunk, or else the reason to reject
 * it. */
static const char *check_chunk(const struct incoming *in,
                               const Pawl__Peer__V1__SnapshotChunk *m)
{
    if (in->state != RECEIVING) {
        return "pawl: unexpected snapshot chunk";
    }
    if (m->offset != in->received || m->data.len == 0 ||
        m->data.len > in->header.size - in->received) {
        return "pawl: snapshot chunk is out of order";
    }
    /*
     * The limit does not depend on this member's own window, because the sender
     * may have more memory than this member, and a larger window.
     */
    if (in->received + m->data.len - in->stored > 2 * SNAPSHOT_WINDOW_BYTES) {
        return "pawl: too many unacknowledged snapshot chunks";
    }
    if (m->checksum !=
        snapshot_checksum(m->offset, m->data.data, m->data.len)) {
        return "pawl: snapshot chunk checksum mismatch";
    }
    return nullptr;
}

/* Replace the data of the chunk by its uncompressed bytes, which are valid
 * until the next call. Returns false if they are invalid, or larger than a
 * chunk. */
static bool decompress_chunk(struct incoming *in,
                             Pawl__Peer__V1__SnapshotChunk *m)
{
    if (in->uncompressed == nullptr) {
        in->uncompressed = mem_alloc(SNAPSHOT_CHUNK_BYTES, 1);
    }
    m->data.len = ZSTD_decompress(in->uncompressed, SNAPSHOT_CHUNK_BYTES,
                                  m->data.data, m->data.len);
    m->data.data = in->uncompressed;
    return !ZSTD_isError(m->data.len);
}

static void take_chunk(struct incoming *in,
                       const Pawl__Peer__V1__SnapshotChunk *received)
{
    Pawl__Peer__V1__SnapshotChunk m = *received;
    const char *wrong = m.is_compressed && !decompress_chunk(in, &m)
                            ? "pawl: cannot decompress the snapshot chunk"
                            : check_chunk(in, &m);

    if (wrong != nullptr) {
        end(in, GRPC_DATA_LOSS, wrong, false);
        return;
    }
    buffer_append(&in->buffered, m.data.data, m.data.len);
    in->received += m.data.len;
    process_next(in);
}

/* ---- the method ---------------------------------------------------------- */

static void incoming_begin(struct snapshots *s, struct rpc_call *c,
                           raft_id from, struct snapshot_header *header)
{
    struct incoming *in = incoming_new(s);

    in->call = c;
    in->from = from;
    in->header = *header; /* in takes over the header's buffer */
    node_expect_snapshot(s->parts.node, header->index);
    rpc_call_set_context(c, in);
    snapshots_wake(s);
    submit(in, open_file, opened);
}

static void reject(struct snapshots *s, struct rpc_call *c, raft_id from,
                   enum grpc_code code, const char *why)
{
    log_line(LOG_INFO, "rejected a snapshot from member %" PRIx64 ": %s", from,
             why);
    s->stats.rejected++;
    rpc_call_finish(c, code, why);
}

static void respond_installed(struct snapshots *s, struct rpc_call *c,
                              raft_id from)
{
    Pawl__Peer__V1__SnapshotAck ack = PAWL__PEER__V1__SNAPSHOT_ACK__INIT;
    Pawl__Peer__V1__Hello hello;

    peers_hello(s->parts.peers, from, &hello);
    ack.hello = &hello;
    ack.installed = true;
    rpc_call_send(c, &ack.base);
    rpc_call_finish(c, GRPC_OK, nullptr);
}

/* End a transfer that is still receiving, because a new stream has arrived. The
 * sender will try again, and can resume with the data on disk. */
static void replace_stream(struct snapshots *s)
{
    struct incoming *in = s->incoming;

    if (in != nullptr && !in->has_ended && in->state <= RECEIVING) {
        end(in, GRPC_ABORTED, "pawl: superseded by a newer snapshot stream",
            false);
    }
}

static void on_first(struct snapshots *s, struct rpc_call *c,
                     const Pawl__Peer__V1__SnapshotChunk *m)
{
    raft_id from = peers_accept_hello(s->parts.peers, c, m->hello);
    struct snapshot_header header;

    if (from == 0) {
        return; /* peers_accept_hello() has rejected the call. */
    }
    if (m->header == nullptr || !snapshot_header_decode(m->header, &header)) {
        reject(s, c, from, GRPC_INVALID_ARGUMENT,
               "pawl: a snapshot stream must begin with a header");
        return;
    }
    if (!raft_wants_snapshot(node_raft(s->parts.node), header.index)) {
        respond_installed(s, c, from); /* this member has that entry (D5) */
    } else if (node_has_lost_files(s->parts.node)) {
        reject(s, c, from, GRPC_UNAVAILABLE, "pawl: " NODE_LOST_FILES_TEXT);
    } else if (s->stopping || s->incoming != nullptr) {
        replace_stream(s);
        reject(s, c, from, GRPC_UNAVAILABLE,
               "pawl: another snapshot is being received");
    } else {
        incoming_begin(s, c, from, &header);
        return;
    }
    snapshot_header_release(&header);
}

static void on_chunk(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__SnapshotChunk *chunk =
        (const Pawl__Peer__V1__SnapshotChunk *)m;
    struct incoming *in = rpc_call_context(c);

    if (in == nullptr) {
        on_first(rpc_call_service(c), c, chunk);
    } else {
        take_chunk(in, chunk);
    }
}

/*
 * The connection was lost. A completely received snapshot is installed anyway.
 */
static void on_lost(struct rpc_call *c)
{
    struct incoming *in = rpc_call_context(c);

    if (in == nullptr) {
        return;
    }
    in->call = nullptr;
    if (in->state <= RECEIVING && !in->has_ended) {
        end(in, GRPC_CANCELLED, "the connection was lost", false);
    }
}

static const struct rpc_method methods[] = {
    {
        .path = "/pawl.peer.v1.Peer/Snapshot",
        .client_streams = true,
        .request = &pawl__peer__v1__snapshot_chunk__descriptor,
        .on_message = on_chunk,
        .on_close = on_lost,
    },
};

void snapshots_serve(struct snapshots *s, struct rpc_server *server)
{
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), s);
}

/* ---- startup, ticks and cleanup ------------------------------------------ */

void snapshot_receiver_start(struct snapshots *s)
{
    char *path = mem_printf("%s/incoming.db", s->directory);

    s->partial_index = snapshot_receive_index(path);
    if (s->partial_index != 0) {
        snapshots_wake(s);
    }
    free(path);
}

/* A partly received snapshot is kept so that a later transfer can resume. It is
 * removed once this member has reached its index through the log. Returns true
 * if the removal has begun. */
static bool remove_obsolete_partial(struct snapshots *s)
{
    struct incoming *in;

    if (s->partial_index == 0 ||
        raft_wants_snapshot(node_raft(s->parts.node), s->partial_index)) {
        return false;
    }
    in = incoming_new(s);
    in->has_ended = in->must_discard = true;
    submit(in, clean_up, cleaned_up);
    return true;
}

bool snapshot_receiver_tick(struct snapshots *s)
{
    struct incoming *in = s->incoming;

    if (in == nullptr) {
        return remove_obsolete_partial(s);
    }
    if (in->has_ended && !in->busy) {
        s->partial_index = in->must_discard ? 0 : in->header.index;
        incoming_free(in);
        s->incoming = nullptr;
        return false;
    }
    if (in->state == VERIFIED && !in->has_ended) {
        begin_install(in);
    } else if (in->state != OPENING && !in->has_ended &&
               clock_ms() - in->acked_ms >= ALIVE_MS) {
        send_ack(in, false, false); /* so that the sender does not time out */
    }
    return true;
}

bool snapshots_lack_space(const struct snapshots *s)
{
    return s->oversized_index != 0 &&
           raft_wants_snapshot(node_raft(s->parts.node), s->oversized_index);
}

const char *snapshots_progress(const struct snapshots *s, struct arena *arena)
{
    const struct incoming *in = s->incoming;

    if (in == nullptr || in->has_ended || in->state == OPENING) {
        return nullptr;
    }
    if (in->state != RECEIVING) {
        return "verifying and loading a snapshot";
    }
    return arena_printf(
        arena, "receiving a snapshot: %" PRIu64 " of %" PRIu64 " bytes",
        in->received, in->header.size);
}

void snapshot_receiver_stop(struct snapshots *s)
{
    if (s->incoming != nullptr) {
        end_call(s->incoming, GRPC_UNAVAILABLE,
                 "pawl: this member is shutting down");
    }
}

void snapshot_receiver_free(struct snapshots *s)
{
    if (s->incoming != nullptr) {
        incoming_free(s->incoming);
    }
}
