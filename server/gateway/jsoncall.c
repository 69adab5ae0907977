/*
 * jsoncall.c - etcd's JSON API.
 *
 * The body of a request is one JSON object, or for client-streaming methods any
 * number of them, each of which is passed on when it is complete. A response is
 * one object; each message of a stream is a line {"result":...}, and an error
 * that ends the stream is a line {"error":...}.
 */
#include "server/gateway/jsoncall.h"

#include <stdlib.h>
#include <string.h>

#include "etcd/rpc.pb-c.h"
#include "etcd/v3election.pb-c.h"
#include "etcd/v3lock.pb-c.h"
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "proto/base/text.h"
#include "proto/h2/grpc.h"
#include "proto/json/json.h"
#include "proto/rpc/http.h"
#include "server/base/startup.h"

/*
 * About this many bytes of a response are translated to JSON at a time, ahead
 * of the socket. The size is well below BUDGET_OWN_BYTES (proto/base/budget.h).
 */
#define TEXT_BYTES ((size_t)8 << 10)
/* measure_more() counts about this many bytes of a message before it lets other
 * calls run. */
#define MEASURE_BYTES ((size_t)64 << 10)
/* These texts enclose each message of a stream. */
#define RESULT_BEGIN "{\"result\":"
#define RESULT_END "}\n"
/* The JSON of a request may be this many times as large as the largest gRPC
 * message. Base64 adds a third, and there is white space. */
#define BODY_FACTOR 2
/* The limit for the JSON values in one message. It is several times what the
 * largest transaction has. Without a limit, parsing one megabyte of "0,0,0"
 * would need forty megabytes. */
#define VALUES_MAX 100000

static const struct path {
    const char *path; /* the path after "/v3" */
    const ProtobufCServiceDescriptor *service;
    const char *method;
} paths[] = {
#define KV &etcdserverpb__kv__descriptor
    {"/kv/range", KV, "Range"},
    {"/kv/put", KV, "Put"},
    {"/kv/deleterange", KV, "DeleteRange"},
    {"/kv/txn", KV, "Txn"},
    {"/kv/compaction", KV, "Compact"},
#define PAWL_KV &pawl__v1__kv__descriptor
    {"/pawl/kv/put", PAWL_KV, "Put"},
    {"/pawl/kv/deleterange", PAWL_KV, "DeleteRange"},
    {"/pawl/kv/txn", PAWL_KV, "Txn"},
    {"/pawl/session/open", &pawl__v1__session__descriptor, "Open"},
    {"/pawl/history/changes", &pawl__v1__history__descriptor, "Changes"},
    {"/pawl/history/revisionat", &pawl__v1__history__descriptor, "RevisionAt"},
    {"/watch", &etcdserverpb__watch__descriptor, "Watch"},
#define LEASE &etcdserverpb__lease__descriptor
    {"/lease/grant", LEASE, "LeaseGrant"},
    {"/lease/revoke", LEASE, "LeaseRevoke"},
    {"/kv/lease/revoke", LEASE, "LeaseRevoke"},
    {"/lease/keepalive", LEASE, "LeaseKeepAlive"},
    {"/lease/timetolive", LEASE, "LeaseTimeToLive"},
    {"/kv/lease/timetolive", LEASE, "LeaseTimeToLive"},
    {"/lease/leases", LEASE, "LeaseLeases"},
    {"/kv/lease/leases", LEASE, "LeaseLeases"},
#define CLUSTER &etcdserverpb__cluster__descriptor
    {"/cluster/member/add", CLUSTER, "MemberAdd"},
    {"/cluster/member/remove", CLUSTER, "MemberRemove"},
    {"/cluster/member/update", CLUSTER, "MemberUpdate"},
    {"/cluster/member/list", CLUSTER, "MemberList"},
    {"/cluster/member/promote", CLUSTER, "MemberPromote"},
#define MAINTENANCE &etcdserverpb__maintenance__descriptor
    {"/maintenance/alarm", MAINTENANCE, "Alarm"},
    {"/maintenance/status", MAINTENANCE, "Status"},
    {"/maintenance/defragment", MAINTENANCE, "Defragment"},
    {"/maintenance/hash", MAINTENANCE, "Hash"},
    {"/maintenance/hashkv", MAINTENANCE, "HashKV"},
    {"/maintenance/snapshot", MAINTENANCE, "Snapshot"},
    {"/maintenance/transfer-leadership", MAINTENANCE, "MoveLeader"},
    {"/maintenance/downgrade", MAINTENANCE, "Downgrade"},
    {"/pawl/maintenance/clusterstats", &pawl__v1__maintenance__descriptor,
     "ClusterStats"},
#define AUTH &etcdserverpb__auth__descriptor
    {"/auth/enable", AUTH, "AuthEnable"},
    {"/auth/disable", AUTH, "AuthDisable"},
    {"/auth/status", AUTH, "AuthStatus"},
    {"/auth/authenticate", AUTH, "Authenticate"},
    {"/auth/user/add", AUTH, "UserAdd"},
    {"/auth/user/get", AUTH, "UserGet"},
    {"/auth/user/list", AUTH, "UserList"},
    {"/auth/user/delete", AUTH, "UserDelete"},
    {"/auth/user/changepw", AUTH, "UserChangePassword"},
    {"/auth/user/grant", AUTH, "UserGrantRole"},
    {"/auth/user/revoke", AUTH, "UserRevokeRole"},
    {"/auth/role/add", AUTH, "RoleAdd"},
    {"/auth/role/get", AUTH, "RoleGet"},
    {"/auth/role/list", AUTH, "RoleList"},
    {"/auth/role/delete", AUTH, "RoleDelete"},
    {"/auth/role/grant", AUTH, "RoleGrantPermission"},
    {"/auth/role/revoke", AUTH, "RoleRevokePermission"},
    {"/lock/lock", &v3lockpb__lock__descriptor, "Lock"},
    {"/lock/unlock", &v3lockpb__lock__descriptor, "Unlock"},
#define ELECTION &v3electionpb__election__descriptor
    {"/election/campaign", ELECTION, "Campaign"},
    {"/election/proclaim", ELECTION, "Proclaim"},
    {"/election/leader", ELECTION, "Leader"},
    {"/election/observe", ELECTION, "Observe"},
    {"/election/resign", ELECTION, "Resign"},
#define PAWL_LOCK &pawl__v1__lock__descriptor
    {"/pawl/lock/acquire", PAWL_LOCK, "Acquire"},
    {"/pawl/lock/release", PAWL_LOCK, "Release"},
    {"/pawl/lock/break", PAWL_LOCK, "BreakLock"},
    {"/pawl/lock/check", PAWL_LOCK, "Check"},
    {"/pawl/lock/inspect", PAWL_LOCK, "Inspect"},
    {"/pawl/lock/list", PAWL_LOCK, "List"},
    {"/pawl/lock/subscribe", PAWL_LOCK, "Subscribe"},
    {"/pawl/lease/renew", &pawl__v1__lease__descriptor, "Renew"},
    {"/pawl/election/leader", &pawl__v1__election__descriptor, "Leader"},
    {"/pawl/election/observe", &pawl__v1__election__descriptor, "Observe"},
#define GUARDS &pawl__v1__guards__descriptor
    {"/pawl/guard/add", GUARDS, "Add"},
    {"/pawl/guard/remove", GUARDS, "Remove"},
    {"/pawl/guard/list", GUARDS, "List"},
#define RETENTION &pawl__v1__retention__descriptor
    {"/pawl/retention/add", RETENTION, "Add"},
    {"/pawl/retention/compact", RETENTION, "Compact"},
    {"/pawl/retention/remove", RETENTION, "Remove"},
    {"/pawl/retention/list", RETENTION, "List"},
};

struct json_call {
    struct http_request *request;
    struct rpc_call *call;
    const ProtobufCMethodDescriptor *method;

    struct json_scan scan;
    struct buffer value; /* the incomplete JSON value of the body */
    bool has_request;    /* a message was passed to the method */

    bool has_started; /* the headers of the response are sent */
    bool is_finished;
    enum grpc_code error_code;
    const char *error_text; /* the error that ends the stream, or NULL */
    bool is_writing;        /* a message is being written */
    /* The JSON bytes of the next message that measure_more() has counted. */
    size_t measured_bytes;
    struct json_writer writer;
    struct buffer text; /* JSON that is not sent yet */
    /* How many bytes of text have been sent since it was filled. */
    size_t text_start;
    /* The bytes of value that are counted as the client's memory. */
    size_t charged_bytes;
};

/* Returns NULL if the request is not for the JSON API. */
static struct json_call *json_of(const struct rpc_call *c)
{
    return ((struct http_request *)rpc_http_state(c))->json;
}

/* ---- errors -------------------------------------------------------------- */

/* Returns the HTTP status for a gRPC code. The table is indexed by the code. */
static const char *http_status_line(enum grpc_code code)
{
    static const char *const lines[] = {
        "200 OK",
        "499 Client Closed Request",
        "500 Internal Server Error",
        "400 Bad Request",
        "504 Gateway Timeout",
        "404 Not Found",
        "409 Conflict",
        "403 Forbidden",
        "429 Too Many Requests",
        "400 Bad Request",
        "409 Conflict",
        "400 Bad Request",
        "501 Not Implemented",
        "500 Internal Server Error",
        "503 Service Unavailable",
        "500 Internal Server Error",
        "401 Unauthorized",
    };

    ASSERT((unsigned)code < ARRAY_LENGTH(lines));
    return lines[code];
}

static int http_status(enum grpc_code code)
{
    return (int)strtol(http_status_line(code), nullptr, 10);
}

/* Appends the last fields of an error object, and its closing brace. */
static void append_error(struct buffer *b, enum status st, enum grpc_code code,
                         const char *text)
{
    if (st != ST_OK) {
        text_printf(b, ",\"name\":\"%s\",\"retry\":%s", status_name(st),
                    status_may_retry(st) ? "true" : "false");
    }
    text_printf(b, ",\"code\":%d,\"message\":", (int)code);
    json_write_string(b, text, strlen(text));
    text_add(b, "}");
}

/* The first three fields are those that etcd sent up to version 3.5.
 * lua-resty-etcd needs them. */
static void append_stream_error(struct buffer *b, enum status st,
                                enum grpc_code code, const char *text)
{
    text_printf(
        b,
        "{\"error\":{\"grpc_code\":%d,\"http_code\":%d,\"http_status\":\"%s\"",
        (int)code, http_status(code), strchr(http_status_line(code), ' ') + 1);
    append_error(b, st, code, text);
    text_add(b, "}\n");
}

/*
 * A proxy in front of the web UI may ask for a password of its own. A browser
 * forgets that password when it gets status 401, so the web UI gets 403
 * instead. server/request/metadata.c does not take the password for a token.
 */
static bool is_from_web_ui(const struct http_request *r)
{
    struct slice value;

    return rpc_call_metadata(r->call, "pawl-web-ui", &value);
}

/* Clients of etcd up to 3.5 read the text from "error". */
static void respond_with_error(struct http_request *r, int status,
                               enum grpc_code code, const char *text)
{
    const char *detail = rpc_http_detail(r->call, code);
    struct buffer body = {};

    text_add(&body, "{\"error\":");
    json_write_string(&body, text, strlen(text));
    if (detail != nullptr) {
        text_add(&body, ",\"detail\":");
        json_write_string(&body, detail, strlen(detail));
    }
    append_error(&body, rpc_call_status(r->call), code, text);
    http_respond(r, status == 401 && is_from_web_ui(r) ? 403 : status,
                 "application/json", body.data, body.size);
    buffer_release(&body);
}

/* ---- requests ------------------------------------------------------------ */

/*
 * Counts the incomplete JSON value as memory of the call, so that the RPC layer
 * cancels a request that needs too much.
 */
static void count_memory(struct json_call *j)
{
    size_t bytes = j->value.capacity;

    if (bytes > j->charged_bytes) {
        (void)rpc_call_charge(j->call, bytes - j->charged_bytes);
    } else {
        rpc_call_uncharge(j->call, j->charged_bytes - bytes);
    }
    j->charged_bytes = bytes;
}

/* Returns the part of the path after "/v3" or "/v3beta", or NULL if the path
 * has neither prefix. */
static const char *path_in_api(const char *path)
{
    if (strncmp(path, "/v3/", 4) == 0) {
        return path + 3;
    }
    return strncmp(path, "/v3beta/", 8) == 0 ? path + 7 : nullptr;
}

bool json_call_has_path(const char *path)
{
    return path_in_api(path) != nullptr;
}

/* Returns the gRPC path of the method of p. */
static const char *method_of(const struct path *p, struct arena *arena)
{
    return arena_printf(arena, "/%s/%s", p->service->name, p->method);
}

const char *json_call_path_of(const char *method)
{
    struct arena arena;
    const char *path = nullptr;

    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LENGTH(paths) && path == nullptr; i++) {
        if (strcmp(method_of(&paths[i], &arena), method) == 0) {
            path = paths[i].path;
        }
    }
    arena_release(&arena);
    return path;
}

static const struct path *find_path(const char *path)
{
    for (size_t i = 0; i < ARRAY_LENGTH(paths); i++) {
        if (strcmp(paths[i].path, path_in_api(path)) == 0) {
            return &paths[i];
        }
    }
    return nullptr;
}

void json_call_open(struct http_request *r)
{
    struct arena *arena = rpc_call_arena(r->call);
    const struct path *path = find_path(r->path);
    struct json_call *j;

    if (path == nullptr) {
        respond_with_error(r, 404, GRPC_NOT_FOUND, "Not Found");
        return;
    }
    if (strcmp(rpc_http_method(r->call), "POST") != 0) {
        respond_with_error(r, 501, GRPC_UNIMPLEMENTED, "Method Not Allowed");
        return;
    }
    j = arena_alloc(arena, sizeof(*j));
    j->request = r;
    j->call = r->call;
    buffer_charge_to(&j->text, rpc_call_memory(j->call));
    j->method = protobuf_c_service_descriptor_get_method_by_name(path->service,
                                                                 path->method);
    ASSERT(j->method != nullptr);
    r->json = j;
    if (rpc_http_call(r->call, method_of(path, arena))) {
        return;
    }
    rpc_call_set_outcome(r->call, RPC_OUTCOME_NOT_APPLIED);
    if (r->service == nullptr) {
        rpc_call_set_status(r->call, ST_STARTING);
        respond_with_error(
            r, 503, GRPC_UNAVAILABLE,
            arena_printf(arena, "pawl: not applied: %s", startup_text().text));
    } else {
        respond_with_error(r, 501, GRPC_UNIMPLEMENTED,
                           arena_printf(arena,
                                        "unknown method %s for service %s",
                                        path->method, path->service->name));
    }
}

/* Translates a complete JSON value of the body, and passes the message to the
 * method. */
static void pass_message(struct json_call *j)
{
    struct buffer message = {};
    char error[JSON_ERROR_BYTES];

    if (!rpc_call_may_decode(j->call, j->value.size)) {
        return;
    }
    buffer_reserve(&message, GRPC_PREFIX_BYTES);
    message.size = GRPC_PREFIX_BYTES;
    j->has_request = true;
    if (json_read(j->method->input, slice_of_buffer(&j->value), &message,
                  error)) {
        rpc_http_message(j->call, message.data, message.size);
    } else {
        rpc_call_abort(j->call, GRPC_INVALID_ARGUMENT, error);
    }
    buffer_release(&message);
    /* Free the buffer, because a stream may be idle for a long time. */
    buffer_release(&j->value);
    j->scan = (struct json_scan){};
}

void json_call_data(struct rpc_call *c, const uint8_t *data, size_t size)
{
    struct json_call *j = json_of(c);

    if (j == nullptr) {
        return; /* other routes ignore the body */
    }
    while (size > 0 && !j->is_finished &&
           (rpc_http_called(c)->client_streams || !j->has_request)) {
        size_t max = BODY_FACTOR * rpc_http_message_bytes_max(c);
        size_t n = json_scan(&j->scan, data, size);

        if (j->scan.n_values > VALUES_MAX) {
            rpc_call_abort(j->call, GRPC_INVALID_ARGUMENT,
                           "proto: the message has too many values");
            return;
        }
        if (j->value.size + n > max) {
            rpc_call_set_status(j->call, ST_MESSAGE_TOO_LARGE);
            rpc_call_abort(j->call, GRPC_RESOURCE_EXHAUSTED,
                           arena_printf(rpc_call_arena(j->call),
                                        "grpc: received message larger than "
                                        "max (%zu vs. %zu)",
                                        j->value.size + n, max));
            return;
        }
        buffer_append(&j->value, data, n);
        data += n;
        size -= n;
        if (j->scan.state == JSON_SCAN_COMPLETE) {
            pass_message(j);
        }
    }
    rpc_http_set_unparsed_bytes(c, j->value.size);
    count_memory(j);
}

void json_call_end(struct rpc_call *c)
{
    struct json_call *j = json_of(c);

    if (j == nullptr) {
        return;
    }
    if (j->scan.state != JSON_SCAN_START) {
        rpc_call_abort(j->call, GRPC_INVALID_ARGUMENT, "unexpected EOF");
        return;
    }
    if (!rpc_http_called(c)->client_streams && !j->has_request) {
        /* A request without a body is a message without fields. */
        j->value.size = 0;
        text_add(&j->value, "{}");
        pass_message(j);
    }
    buffer_release(&j->value);
    count_memory(j);
    rpc_http_half_close(j->call);
}

void json_call_close(struct json_call *j)
{
    buffer_release(&j->value);
    buffer_release(&j->text);
}

/* ---- responses ----------------------------------------------------------- */

static bool has_stream(const struct json_call *j)
{
    const struct rpc_method *m = rpc_http_called(j->call);

    return m->client_streams || m->server_streams;
}

void json_call_start(struct rpc_call *c)
{
    struct json_call *j = json_of(c);

    j->has_started = true;
    if (has_stream(j)) { /* Otherwise nginx keeps messages in its buffer. */
        http_add_header(j->request, "X-Accel-Buffering", "no");
    }
    http_start_response(j->request, "application/json");
}

void json_call_finish(struct rpc_call *c, enum grpc_code code, const char *text)
{
    struct json_call *j = json_of(c);

    j->is_finished = true;
    if (!j->has_started) {
        if (code == GRPC_OK) { /* a stream without messages */
            http_respond(j->request, 200, "application/json", nullptr, 0);
        } else {
            respond_with_error(j->request, http_status(code), code, text);
        }
        return;
    }
    if (code != GRPC_OK) {
        j->error_code = code;
        j->error_text = arena_printf(rpc_call_arena(j->call), "%s", text);
    }
    rpc_http_end(j->call);
}

/* Writes the next part of the response into j->text. Returns false if there is
 * nothing to write now. */
static bool write_more(struct json_call *j)
{
    bool is_stream = has_stream(j);
    struct slice message, tail;

    if (rpc_http_peek(j->call, &message, &tail)) {
        if (!j->is_writing) {
            text_add(&j->text, is_stream ? RESULT_BEGIN : "");
            json_writer_init(&j->writer, j->method->output, message.size);
            j->writer.tail = tail;
        }
        j->is_writing =
            !json_write(&j->writer, message.data, &j->text, TEXT_BYTES);
        if (!j->is_writing) {
            text_add(&j->text, is_stream ? RESULT_END : "");
            rpc_http_skip(j->call);
        }
        return true;
    }
    if (j->error_text != nullptr) {
        append_stream_error(&j->text, rpc_call_status(j->call), j->error_code,
                            j->error_text);
        j->error_text = nullptr;
        return true;
    }
    return false;
}

/*
 * Counts the size of the next message's JSON, and begins a chunk of that size.
 * Returns false if more is left to count.
 *
 * etcd3gw and other clients parse each chunk of a stream as one message. A
 * chunk begins with its size, but the JSON of a message may be too large to
 * keep in memory. So it is generated twice, the first time only to count its
 * bytes.
 */
static bool measure_more(struct json_call *j)
{
    size_t until = j->measured_bytes + MEASURE_BYTES;
    struct slice message, tail;
    bool is_complete = false;

    if (!rpc_http_peek(j->call, &message, &tail)) {
        return true;
    }
    if (j->measured_bytes == 0) {
        json_writer_init(&j->writer, j->method->output, message.size);
        j->writer.tail = tail;
    }
    while (!is_complete && j->measured_bytes < until) {
        is_complete =
            json_write(&j->writer, message.data, &j->text, TEXT_BYTES);
        j->measured_bytes += j->text.size;
        j->text.size = 0;
    }
    if (is_complete) {
        rpc_http_begin_chunk(j->call, strlen(RESULT_BEGIN RESULT_END) +
                                          j->measured_bytes);
        j->measured_bytes = 0;
    }
    return is_complete;
}

size_t json_call_translate(struct rpc_call *c, uint8_t *text, size_t size,
                           bool *more)
{
    struct json_call *j = json_of(c);
    size_t n = 0;
    bool has_more = true;

    while (n < size && has_more) {
        size_t part = j->text.size - j->text_start;
        bool is_between_messages = part == 0 && !j->is_writing && has_stream(j);

        if (is_between_messages && n > 0) {
            break; /* the chunk ends here */
        }
        if (part == 0) {
            j->text.size = 0;
            j->text_start = 0;
            if (is_between_messages && !measure_more(j)) {
                rpc_http_yield(j->call);
                break;
            }
            has_more = write_more(j);
            continue;
        }
        part = part < size - n ? part : size - n;
        memcpy(text + n, j->text.data + j->text_start, part);
        j->text_start += part;
        n += part;
    }
    if (!has_more) {
        /* Free the buffer, because a stream may be idle for a long time. */
        buffer_release(&j->text);
    }
    *more = has_more || !j->is_finished;
    return n;
}
