/*
 * statereceiver.c - receives a copy of state.db before the node starts.
 *
 */
#include "server/snapshot/statereceiver.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/snapshot/internal.h"

struct statereceiver {
    bool is_expecting;
    struct statereceiver_config config;
    char *data_dir, *path;
    struct rpc_call *call; /* the sender's; NULL: none */
    struct snapshot_header header;
    int fd; /* of the file that is being received; -1: none */
    uint64_t durable;
    char error[SNAPSHOT_ERROR_BYTES];
};

char *statereceiver_path(const char *data_dir)
{
    return mem_printf("%s/snapshot/incoming.db", data_dir);
}

/* The transfer has ended. */
static void detach_call(struct statereceiver *s)
{
    if (s->fd >= 0) {
        close(s->fd);
    }
    s->fd = -1;
    s->call = NULL;
    snapshot_header_release(&s->header);
}

static void fail(struct statereceiver *s, struct rpc_call *c,
                 enum grpc_code code, const char *why)
{
    log_line(LOG_WARN, "receiving a copy of state.db failed: %s", why);
    if (c == s->call) {
        detach_call(s);
    }
    rpc_call_finish(c, code, why);
}

static void send_ack(const struct statereceiver *s, bool installed)
{
    Pawl__Peer__V1__SnapshotAck ack = PAWL__PEER__V1__SNAPSHOT_ACK__INIT;

    ack.offset = s->durable;
    ack.installed = installed;
    rpc_call_send(s->call, &ack.base);
}

/* ---- complete ------------------------------------------------------------ */

static void adopt(struct statereceiver *s)
{
    struct applier *loaded =
        applier_new(); /* only for the check: the start loads it again */
    struct rpc_call *c = s->call;
    bool ok;

    close(s->fd);
    s->fd = -1;
    ok = snapshot_adopt(s->path, &s->header, s->config.cluster_id,
                        s->config.self, loaded, s->error, sizeof(s->error));
    applier_free(loaded);
    if (!ok) {
        snapshot_receive_drop(s->path);
        fail(s, c, GRPC_DATA_LOSS, s->error);
        return;
    }
    log_line(LOG_INFO,
             "received a copy of state.db: entry %" PRIu64 " of term %" PRIu64
             ", %" PRIu64 " bytes",
             s->header.index, s->header.term, s->header.size);
    send_ack(s, true);
    detach_call(s);
    rpc_call_finish(c, GRPC_OK, NULL);
    s->is_expecting = false;
    if (s->config.on_received != NULL) {
        s->config.on_received(s->config.context);
    }
}

/* ---- chunks -------------------------------------------------------------- */

/* NULL, or why the copy is rejected. */
static const char *find_fault(const struct statereceiver *s,
                              const struct rpc_call *c,
                              const Pawl__Peer__V1__SnapshotChunk *m)
{
    if (!s->is_expecting) {
        return "pawl: this member does not need a copy of state.db";
    }
    if (m->hello == NULL) {
        return status_text(ST_NO_HELLO);
    }
    if (m->hello->cluster != s->config.cluster_id) {
        return status_text(ST_OTHER_CLUSTER);
    }
    if (m->hello->to != s->config.self) {
        return status_text(ST_OTHER_MEMBER);
    }
    if (s->config.check_caller != NULL) {
        enum status why =
            s->config.check_caller(s->config.context, c, m->hello);

        if (why != ST_OK) {
            return status_text(why);
        }
    }
    if (m->header == NULL || m->header->index < s->config.from) {
        return "pawl: the copy of state.db is too old";
    }
    return NULL;
}

static void begin(struct statereceiver *s, struct rpc_call *c,
                  const Pawl__Peer__V1__SnapshotChunk *m)
{
    const char *fault = find_fault(s, c, m);
    struct snapshot_header header;
    char *directory;

    if (fault == NULL && !snapshot_header_decode(m->header, &header)) {
        fault = "pawl: a snapshot must begin with its header";
    }
    if (fault != NULL) {
        rpc_call_finish(c, GRPC_FAILED_PRECONDITION, fault);
        return;
    }
    if (s->call !=
        NULL) { /* its connection may be dead; what it sent stays on disk */
        struct rpc_call *former = s->call;

        detach_call(s);
        rpc_call_finish(former, GRPC_ABORTED,
                        "pawl: replaced by a newer stream");
    }
    rpc_call_admit(c);
    s->call = c;
    s->header = header;
    rpc_call_set_context(c, s);
    directory = mem_printf("%s/snapshot", s->data_dir);
    (void)files_make_directory(
        directory); /* errors are seen when the file is opened */
    free(directory);
    /* The last bytes that an earlier process wrote may not be on disk. */
    s->fd =
        snapshot_receive_open(s->path, &s->header, 2 * SNAPSHOT_WINDOW_BYTES,
                              &s->durable, s->error, sizeof(s->error));
    if (s->fd < 0) {
        fail(s, c, GRPC_UNAVAILABLE, s->error);
        return;
    }
    log_line(LOG_INFO,
             "receiving a copy of state.db from member %" PRIx64
             ": entry %" PRIu64 ", from byte %" PRIu64 " of %" PRIu64,
             m->hello->from, s->header.index, s->durable, s->header.size);
    send_ack(s, false);
}

static void take(struct statereceiver *s,
                 const Pawl__Peer__V1__SnapshotChunk *m)
{
    if (m->offset != s->durable || m->data.len == 0 ||
        m->data.len > s->header.size - s->durable ||
        m->checksum !=
            snapshot_checksum(m->offset, m->data.data, m->data.len)) {
        fail(s, s->call, GRPC_DATA_LOSS,
             "pawl: chunk of a snapshot out of order");
        return;
    }
    if (!snapshot_receive_write(s->fd, s->durable, m->data.data, m->data.len,
                                s->error, sizeof(s->error))) {
        snapshot_receive_drop(s->path); /* makes room as well */
        fail(s, s->call, GRPC_UNAVAILABLE, s->error);
        return;
    }
    s->durable += m->data.len;
    if (s->durable == s->header.size) {
        adopt(s);
    } else {
        send_ack(s, false);
    }
}

static void on_chunk(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct statereceiver *s = rpc_call_service(c);

    if (rpc_call_context(c) == NULL) {
        begin(s, c, (const Pawl__Peer__V1__SnapshotChunk *)m);
    } else {
        take(s, (const Pawl__Peer__V1__SnapshotChunk *)m);
    }
}

static void on_half_close(struct rpc_call *c)
{
    fail(rpc_call_service(c), c, GRPC_CANCELLED, "the stream ended early");
}

static void on_lost(struct rpc_call *c)
{
    struct statereceiver *s = rpc_call_service(c);

    if (c == s->call) {
        detach_call(s); /* the file stays and can be resumed */
    }
}

static const struct rpc_method methods[] = {
    {
        .path = "/pawl.peer.v1.Peer/State",
        .client_streams = true,
        .request = &pawl__peer__v1__snapshot_chunk__descriptor,
        .on_message = on_chunk,
        .on_half_close = on_half_close,
        .on_close = on_lost,
    },
};

/* ---- life ---------------------------------------------------------------- */

struct statereceiver *statereceiver_new(struct rpc_server *server)
{
    struct statereceiver *s = mem_alloc(1, sizeof(*s));

    s->fd = -1;
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), s);
    return s;
}

void statereceiver_expect(struct statereceiver *s,
                          const struct statereceiver_config *c)
{
    if (s->call != NULL) {
        struct rpc_call *call = s->call;

        detach_call(s);
        rpc_call_finish(call, GRPC_UNAVAILABLE, "pawl: starting");
    }
    free(s->data_dir);
    free(s->path);
    s->data_dir = s->path = NULL;
    s->is_expecting = c != NULL;
    if (c != NULL) {
        s->config = *c;
        s->data_dir = mem_strdup(c->data_dir);
        s->path = statereceiver_path(c->data_dir);
        s->config.data_dir = s->data_dir;
    }
}

void statereceiver_free(struct statereceiver *s)
{
    if (s == NULL) {
        return;
    }
    detach_call(s);
    free(s->data_dir);
    free(s->path);
    free(s);
}
