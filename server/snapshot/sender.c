/*
 * sender.c - sends snapshots to members. All transfers share one copy (copy.c).
 *
 * A transfer begins because Raft requests a snapshot, which only a leader does,
 * or because another member requests one. A leader that has no space for the
 * copy delegates its transfer: it asks the other members one after another to
 * send their snapshot, and keeps its log as it would for its own transfer.
 *
 * A transfer reads a chunk on the snapshot thread, sends it, and reads the next
 * one. It waits while a window of data is not acknowledged, while too much is
 * queued on the connection, and while the rate limit is used up. After a
 * failure Raft requests the snapshot again, and the receiver replies with the
 * offset at which to resume.
 *
 * After the receiver has installed the snapshot, it still needs the entries
 * that were written meanwhile. Until it has them, the log is not compacted
 * beyond its match index; otherwise it would need another snapshot.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <zstd.h>

#include "proto/rpc/rpc.h"
#include "server/base/deadline.h"
#include "server/base/logger.h"
#include "server/node/node.h"
#include "server/node/recovery.h"
#include "server/node/state.h"
#include "server/node/transfer.h"
#include "server/peers/peers.h"
#include "server/snapshot/internal.h"

/* A transfer fails after this time without a message. A working receiver sends
 * an acknowledgement at least every second. */
#define IDLE_TIMEOUT_MS 15000
/* A delegated transfer moves on to the next member after this many requests
 * without a response. One is not enough, because it may arrive before the
 * state.db of that member has the entry. */
#define UNANSWERED_MAX 2
/* Chunks are compressed while a transfer is slower than this rate, which is
 * about 1 Gbit/s. On a faster link, compression would be the slowest step. */
#define SLOW_BYTES_PER_MS 100000
#define COMPRESSION_LEVEL 1

/*
 *     WAITING ──copy is ready──► OPENING ──first acknowledgement──► SENDING
 *        │                          │                                  │
 *        │ no space for a copy      │ the member has that entry        │
 *        ▼                          ▼                                  │
 *     DELEGATED ───────────────► INSTALLED ◄───────────────────────────┘
 *
 * Each of the first four states can also lead to FAILED. A transfer that has
 * ended is freed by the tick, when the snapshot thread no longer reads for it.
 */
enum transfer_state {
    /* The transfer waits for a copy of state.db. */
    WAITING,
    DELEGATED, /* another member, the source, is asked to send its snapshot */
    OPENING,   /* the header is sent; the receiver replies where to begin */
    SENDING,   /* chunks are sent; after the last one, the receiver installs */
    INSTALLED, /* the log is kept until the receiver has caught up */
    FAILED,
};

struct transfer {
    LIST_ENTRY(transfer) link;
    struct snapshots *owner;
    enum transfer_state state; /* changed only by set_state() */
    raft_id to;
    /* The snapshot must include this entry. It is 0 if the Raft core has
     * requested the transfer: see is_requested_by_raft(). */
    raft_index min_index;
    raft_term term; /* the term in which the transfer began */
    /*
     * The log index of the snapshot; 0 while WAITING. While DELEGATED, the
     * lowest index that a snapshot must have to be useful.
     */
    raft_index index;
    uint64_t started_ms;
    uint64_t received_ms; /* when the receiver last sent a message */

    /* These fields are used from OPENING on. */
    struct copy *copy;
    struct rpc_channel *channel;
    struct rpc_call *call; /* NULL after the stream is closed */

    /*
     * These fields are used from SENDING on. The offsets are bytes of the file.
     */
    uint64_t first_offset; /* above 0 if an earlier transfer is resumed */
    uint64_t sent_offset, acknowledged_offset;
    uint64_t sending_since_ms;
    struct file_job job; /* reads one chunk */
    uint8_t *chunk;
    size_t chunk_size;
    ssize_t n_read; /* the result of the job's read */
    bool is_slow;   /* the job also compresses the chunk */
    ZSTD_CCtx *compressor;
    uint8_t *compressed;
    size_t compressed_size; /* 0 if the chunk is sent as it is */

    /* These fields are used while DELEGATED. */
    raft_id source; /* the member that was asked to send the snapshot */
    /* Consecutive requests to source without a response. */
    unsigned n_unanswered;
    uint64_t request_due_ms; /* when the next request to source is due */
};

static bool has_ended(const struct transfer *t)
{
    return t->state == INSTALLED || t->state == FAILED;
}

/* Has the Raft core of this leader requested the transfer? Otherwise another
 * member has: the receiver, or a leader that has delegated its transfer. */
static bool is_requested_by_raft(const struct transfer *t)
{
    return t->min_index == 0;
}

static void set_state(struct transfer *t, enum transfer_state next)
{
    static const unsigned allowed_from[] = {
        [DELEGATED] = 1u << WAITING | 1u << DELEGATED, /* the next source */
        [OPENING] = 1u << WAITING,
        [SENDING] = 1u << OPENING,
        [INSTALLED] = 1u << DELEGATED | 1u << OPENING | 1u << SENDING,
        [FAILED] = ~(1u << INSTALLED | 1u << FAILED),
    };

    ASSERT((allowed_from[next] & 1u << t->state) != 0);
    ASSERT(next != DELEGATED ||
           (is_requested_by_raft(t) && t->copy == nullptr));
    ASSERT((next != OPENING && next != SENDING) || t->copy != nullptr);
    t->state = next;
}

/* ---- transfers ----------------------------------------------------------- */

/* Report an installed snapshot to the leader, which may have delegated this
 * transfer. The receiver reports it at most once, and that message may be
 * lost. */
static void report_installed(const struct transfer *t)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    const struct snapshots_parts *parts = &t->owner->parts;

    result.sends_snapshot = true;
    result.snapshot_for = t->to;
    result.installed_index = t->index;
    if (node_has_other_leader(parts->node)) {
        peers_forward_reply(parts->peers, raft_leader(node_raft(parts->node)),
                            &result);
    }
}

/* Finish the transfer, and notify its requester. outcome is INSTALLED or
 * FAILED. */
static void end(struct transfer *t, enum transfer_state outcome)
{
    struct snapshots *s = t->owner;
    bool is_installed = outcome == INSTALLED;
    bool was_sending = t->state == SENDING;

    if (is_installed && t->state != DELEGATED) {
        s->stats.sent++;
    }
    set_state(t, outcome);
    if (is_requested_by_raft(t)) {
        if (raft_current_term(node_raft(s->parts.node)) == t->term) {
            node_snapshot_sent(s->parts.node, t->to, t->index, is_installed);
        }
    } else if (is_installed) {
        report_installed(t);
    } else if (!was_sending) {
        /*
         * This member could not even begin, so it declines the next request.
         * That does not apply to a transfer that was interrupted, because it
         * can be resumed.
         */
        s->request_failed = true;
    }
}

static void fail_transfer(struct transfer *t, const char *why)
{
    if (!has_ended(t)) {
        log_line(LOG_WARN,
                 "sending a snapshot to member %" PRIx64 " failed: %s", t->to,
                 why);
        end(t, FAILED);
    }
}

/* End the call, and free what an ended transfer no longer needs. Do not call
 * this from a callback of that call. */
static void end_call(struct transfer *t)
{
    ASSERT(has_ended(t) && !t->job.is_busy);
    if (t->call != nullptr) {
        rpc_call_cancel(t->call);
    }
    rpc_channel_free(t->channel);
    t->channel = nullptr;
    snapshot_copy_release(t->copy);
    t->copy = nullptr;
    ZSTD_freeCCtx(t->compressor);
    t->compressor = nullptr;
    free(t->chunk);
    free(t->compressed);
    t->chunk = t->compressed = nullptr;
}

static void transfer_free(struct transfer *t)
{
    end_call(t);
    LIST_REMOVE(t, link);
    free(t);
}

static void send_next_chunk(struct transfer *t);

/* Returns the compressed size, or 0 if the chunk would not become smaller. */
static size_t compress_chunk(struct transfer *t)
{
    size_t size =
        ZSTD_compressCCtx(t->compressor, t->compressed, t->chunk_size - 1,
                          t->chunk, t->chunk_size, COMPRESSION_LEVEL);

    return ZSTD_isError(size) ? 0 : size;
}

static void read_chunk(struct file_job *j)
{
    struct transfer *t = CONTAINER_OF(j, struct transfer, job);

    t->n_read =
        snapshot_read(t->copy->fd, t->sent_offset, t->chunk, t->chunk_size);
    t->compressed_size = t->is_slow ? compress_chunk(t) : 0;
}

static void chunk_read(struct file_job *j)
{
    struct transfer *t = CONTAINER_OF(j, struct transfer, job);
    Pawl__Peer__V1__SnapshotChunk m = PAWL__PEER__V1__SNAPSHOT_CHUNK__INIT;

    if (t->state != SENDING) {
        return;
    }
    if (t->n_read != (ssize_t)t->chunk_size) {
        fail_transfer(t, "cannot read the copy of state.db");
        return;
    }
    m.offset = t->sent_offset;
    m.is_compressed = t->compressed_size != 0;
    m.data.data = m.is_compressed ? t->compressed : t->chunk;
    m.data.len = m.is_compressed ? t->compressed_size : t->chunk_size;
    m.checksum = snapshot_checksum(t->sent_offset, t->chunk, t->chunk_size);
    rpc_call_send(t->call, &m.base);
    t->sent_offset += t->chunk_size;
    send_next_chunk(t);
}

/* Begin to read the next chunk, if the window, the connection and the rate
 * limit have capacity for it. */
static void send_next_chunk(struct transfer *t)
{
    struct snapshots *s = t->owner;
    uint64_t left;

    if (t->state != SENDING || t->job.is_busy) {
        return;
    }
    left = t->copy->header.size - t->sent_offset;
    t->chunk_size = snapshots_chunk_bytes(s, left);
    if (left == 0 || s->tokens < t->chunk_size ||
        t->sent_offset + t->chunk_size - t->acknowledged_offset >
            s->config.window_bytes ||
        rpc_call_queued(t->call) > s->config.window_bytes) {
        return;
    }
    s->tokens -= t->chunk_size;
    t->is_slow = t->acknowledged_offset - t->first_offset <=
                 (clock_ms() - t->sending_since_ms) * SLOW_BYTES_PER_MS;
    snapshots_submit(s, &t->job, read_chunk, chunk_read);
}

static void on_ack(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__SnapshotAck *ack =
        (const Pawl__Peer__V1__SnapshotAck *)m;
    struct transfer *t = rpc_call_context(c);

    t->received_ms = clock_ms();
    if (has_ended(t)) {
        return;
    }
    if (t->state == OPENING &&
        !peers_is_server(t->owner->parts.peers, t->to, t->channel)) {
        fail_transfer(t, status_text(ST_MEMBER_KEY_MISMATCH));
        return;
    }
    if (ack->installed) {
        log_line(LOG_INFO,
                 "member %" PRIx64 " has installed the snapshot: entry %" PRIu64
                 ", %" PRIu64 " bytes in %" PRIu64 " ms",
                 t->to, t->copy->header.index, t->sent_offset - t->first_offset,
                 t->received_ms - t->started_ms);
        end(t, INSTALLED);
        return;
    }
    if (ack->offset > t->copy->header.size ||
        (t->state == SENDING && (ack->offset > t->sent_offset ||
                                 ack->offset < t->acknowledged_offset))) {
        fail_transfer(t, "the member acknowledged data that was not sent");
        return;
    }
    if (t->state == OPENING) {
        set_state(t, SENDING);
        t->sent_offset = t->first_offset = ack->offset;
        t->sending_since_ms = t->received_ms;
    }
    t->acknowledged_offset = ack->offset;
    send_next_chunk(t);
}

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct transfer *t = rpc_call_context(c);

    (void)code;
    /* It does not matter whether the receiver has processed the call, because
     * the receiver reports where to resume. */
    (void)maybe_processed;
    t->call = nullptr;
    fail_transfer(t, text != nullptr ? text : "the connection was lost");
}

static const struct rpc_call_events events = {
    .on_message = on_ack,
    .on_close = on_close,
};

static void open_stream(struct transfer *t)
{
    struct snapshots *s = t->owner;
    Pawl__Peer__V1__SnapshotChunk first = PAWL__PEER__V1__SNAPSHOT_CHUNK__INIT;
    Pawl__Peer__V1__SnapshotHeader header;
    Pawl__Peer__V1__Hello hello;

    t->channel = peers_open_channel(s->parts.peers, t->to);
    if (t->channel == nullptr) {
        fail_transfer(t, "the member's address is unknown");
        return;
    }
    set_state(t, OPENING);
    t->chunk = mem_alloc(SNAPSHOT_CHUNK_BYTES, 1);
    t->compressed = mem_alloc(SNAPSHOT_CHUNK_BYTES, 1);
    t->compressor = ZSTD_createCCtx();
    ASSERT(t->compressor != nullptr);
    t->call = rpc_call_start(t->channel, "/pawl.peer.v1.Peer/Snapshot",
                             &pawl__peer__v1__snapshot_ack__descriptor, nullptr,
                             0, 0, &events, t);
    peers_hello(s->parts.peers, t->to, &hello);
    snapshot_header_encode(&t->copy->header, &header);
    first.hello = &hello;
    first.header = &header;
    rpc_call_send(t->call, &first.base);
    log_line(LOG_INFO,
             "sending a snapshot to member %" PRIx64 ": entry %" PRIu64
             ", %" PRIu64 " bytes",
             t->to, t->copy->header.index, t->copy->header.size);
}

/* ---- delegated transfers ------------------------------------------------- */

/*
 * Delegate to the next member, by id, that is connected and up to date. A
 * member whose removal is not committed yet qualifies too, because that commit
 * may need the receiver. If no member is left, the transfer fails, and the next
 * transfer tries to make a copy again.
 */
static void delegate_to_next(struct transfer *t)
{
    const struct snapshots_parts *parts = &t->owner->parts;
    size_t n;
    const struct member *members =
        applier_members(node_applier(parts->node), &n);

    for (size_t i = 0; i < n; i++) {
        raft_id id = members[i].id;

        if (id > t->source && id != t->owner->config.self && id != t->to &&
            peers_is_linked(parts->peers, id) &&
            !node_member_needs_snapshot(parts->node, id)) {
            log_line(LOG_INFO,
                     "asking member %" PRIx64
                     " to send a snapshot to member %" PRIx64,
                     id, t->to);
            set_state(t, DELEGATED);
            t->source = id;
            t->index = raft_first_index(node_raft(parts->node)) - 1;
            t->n_unanswered = 0;
            return;
        }
    }
    fail_transfer(t, "no member can make a copy of state.db; free disk space "
                     "on a member that is up to date");
}

static void delegated_tick(struct transfer *t)
{
    struct snapshots *s = t->owner;

    if (!node_member_needs_snapshot(s->parts.node, t->to)) {
        end(t, INSTALLED);
    } else if (clock_ms() < t->request_due_ms) {
        return;
    } else if (t->n_unanswered >= UNANSWERED_MAX) {
        delegate_to_next(t);
    } else {
        t->n_unanswered++;
        t->request_due_ms = clock_ms() + s->config.election_ms;
        node_delegate_snapshot(s->parts.node, t->source, t->to);
    }
}

/* Returns the transfer to the member `to` that began in the current term, and
 * that this leader has asked another member to perform. Returns NULL if there
 * is no such transfer. */
static struct transfer *find_delegated(const struct snapshots *s, raft_id to)
{
    struct transfer *t;

    LIST_FOREACH(t, &s->transfers, link)
    {
        if (t->to == to && t->state == DELEGATED &&
            t->term == raft_current_term(node_raft(s->parts.node))) {
            break;
        }
    }
    return t;
}

void snapshots_on_delegated(struct snapshots *s, raft_id to,
                            raft_index installed)
{
    struct transfer *t = find_delegated(s, to);

    if (t != nullptr && installed != 0) {
        t->index = installed;
        end(t, INSTALLED);
    } else if (t != nullptr && t->n_unanswered > 0) {
        t->n_unanswered--;
    }
}

/* ---- the start of a transfer --------------------------------------------- */

/* Use the existing copy, or request a new one. */
static void find_copy(struct transfer *t)
{
    struct snapshots *s = t->owner;
    bool failed;

    t->received_ms = clock_ms();
    if (is_requested_by_raft(t) && !peers_is_linked(s->parts.peers, t->to)) {
        /*
         * No copy is made for a member that is not connected, because it would
         * be too old when the member returns. Raft may request the snapshot
         * before it knows that the member is down. A member that has just
         * returned is given time for one connection attempt.
         */
        if (t->received_ms - t->started_ms >=
            peers_attempt_ms(s->config.election_ms)) {
            fail_transfer(t, "the member is unreachable");
        }
        return;
    }
    t->copy = snapshot_copy_acquire(s, t->min_index, COPY_FOR_MEMBERS, &failed);
    if (t->copy != nullptr) {
        t->index = t->copy->header.index;
        open_stream(t);
    } else if (failed && is_requested_by_raft(t) && !s->copy->is_corrupt) {
        delegate_to_next(t);
    } else if (failed) {
        end(t, FAILED); /* copy.c has logged the failure */
    }
}

static void transfer_tick(struct transfer *t, bool leading)
{
    struct raft *r = node_raft(t->owner->parts.node);

    if (has_ended(t)) {
        return;
    }
    if (is_requested_by_raft(t) &&
        (!leading || raft_current_term(r) != t->term)) {
        fail_transfer(t, "the local member is no longer the leader");
    } else if (t->state == DELEGATED) {
        delegated_tick(t);
    } else if (t->state == WAITING) {
        find_copy(t);
    } else if (clock_ms() - t->received_ms >=
               deadline_scaled_ms(IDLE_TIMEOUT_MS,
                                  t->owner->config.election_ms)) {
        fail_transfer(t, "the member is not responding");
    } else {
        send_next_chunk(t);
    }
}

static void transfer_begin(struct snapshots *s, raft_id to,
                           raft_index min_index)
{
    struct transfer *t = mem_alloc(1, sizeof(*t));

    t->owner = s;
    t->to = to;
    t->min_index = min_index;
    t->term = raft_current_term(node_raft(s->parts.node));
    t->started_ms = t->received_ms = clock_ms();
    LIST_INSERT_HEAD(&s->transfers, t, link);
    snapshots_wake(s);
}

void snapshots_send(void *context, const raft_id *members, size_t n)
{
    struct snapshots *s = context;

    for (size_t i = 0; i < n && !s->stopping; i++) {
        if (find_delegated(s, members[i]) == nullptr) {
            transfer_begin(s, members[i], 0);
        }
    }
}

bool snapshots_send_requested(void *context, raft_id to, raft_index from)
{
    struct snapshots *s = context;
    struct transfer *t;

    LIST_FOREACH(t, &s->transfers, link)
    {
        if (t->to == to && !has_ended(t)) {
            return true; /* a transfer to that member is in progress */
        }
    }
    if (s->request_failed) {
        /*
         * Report the failure only once, so that a later request is tried again.
         */
        s->request_failed = false;
        return false;
    }
    if (s->stopping || node_state_index(s->parts.node) < from) {
        return false;
    }
    transfer_begin(s, to, from);
    return true;
}

/* ---- log retention, tick and shutdown ------------------------------------ */

static bool find_progress(struct raft *r, raft_id id, struct raft_progress *p)
{
    for (size_t i = 0; raft_progress_at(r, i, p); i++) {
        if (p->id == id) {
            return true;
        }
    }
    return false;
}

/* Returns the match index of a member that has installed the snapshot and is
 * still catching up. Returns 0 if it has caught up, is down, or has not
 * installed the snapshot. */
static raft_index catch_up_index(const struct transfer *t)
{
    struct raft *r = node_raft(t->owner->parts.node);
    struct raft_progress p;

    if (t->state != INSTALLED || raft_current_term(r) != t->term) {
        return 0;
    }
    if (!find_progress(r, t->to, &p) || !p.recently_active ||
        p.state == RAFT_PROGRESS_SNAPSHOT ||
        node_is_nearly_caught_up(t->owner->parts.node, p.match_index)) {
        return 0;
    }
    return p.match_index > 0 ? p.match_index : t->index;
}

raft_index snapshot_sender_needed_index(const struct snapshots *s)
{
    raft_index lowest = 0;
    const struct transfer *t;

    LIST_FOREACH(t, &s->transfers, link)
    {
        lowest = snapshots_lower_index(lowest, has_ended(t) ? catch_up_index(t)
                                                            : t->index);
    }
    return lowest;
}

bool snapshot_sender_tick(struct snapshots *s, bool leading)
{
    struct transfer *t, *next;

    for (t = LIST_FIRST(&s->transfers); t != nullptr; t = next) {
        next = LIST_NEXT(t, link);
        transfer_tick(t, leading);
        if (has_ended(t) && !t->job.is_busy) {
            end_call(t);
            if (!leading || catch_up_index(t) == 0) {
                transfer_free(t);
            }
        }
    }
    return !LIST_EMPTY(&s->transfers);
}

void snapshot_sender_stop(struct snapshots *s)
{
    struct transfer *t, *next;

    for (t = LIST_FIRST(&s->transfers); t != nullptr; t = next) {
        next = LIST_NEXT(t, link);
        if (!has_ended(t)) {
            end(t, FAILED);
        }
        if (!t->job.is_busy) {
            transfer_free(t);
        }
    }
}

/* All threads have ended. */
void snapshot_sender_free(struct snapshots *s)
{
    struct transfer *t;

    while ((t = LIST_FIRST(&s->transfers)) != nullptr) {
        transfer_free(t);
    }
}
