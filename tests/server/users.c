/*
 * users.c - see users.h.
 */
#include "tests/server/users.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "etcd/health.pb-c.h"
#include "etcd/v3election.pb-c.h"
#include "etcd/v3lock.pb-c.h"
#include "proto/base/bytes.h"
#include "proto/json/json.h"
#include "server/login/tokens.h"

/* ---- messages ------------------------------------------------------------ */

static void append_base64(struct buffer *out, const uint8_t *data, size_t size)
{
    static const char digits[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

    for (size_t i = 0; i < size; i += 3) {
        uint32_t bits = (uint32_t)data[i] << 16;
        char four[4];

        bits |= i + 1 < size ? (uint32_t)data[i + 1] << 8 : 0;
        bits |= i + 2 < size ? data[i + 2] : 0;
        for (int j = 0; j < 4; j++) {
            four[j] =
                i + (size_t)j <= size ? digits[bits >> (18 - 6 * j) & 63] : '=';
        }
        buffer_append(out, four, 4);
    }
}

/* <text> becomes "base64". */
static void expand(struct buffer *out, const char *text)
{
    while (*text != '\0') {
        struct buffer bytes = {0};

        if (*text != '<') {
            buffer_append(out, text++, 1);
            continue;
        }
        for (text++; *text != '>'; text++) {
            bool is_zero = text[0] == '\\' && text[1] == '0';

            buffer_append(&bytes, is_zero ? "" : text, 1);
            text += is_zero ? 1 : 0;
        }
        text++;
        buffer_append(out, "\"", 1);
        append_base64(out, bytes.data, bytes.size);
        buffer_release(&bytes);
        buffer_append(out, "\"", 1);
    }
}

void users_pack(const ProtobufCMessageDescriptor *type, const char *text,
                struct buffer *packed)
{
    struct buffer json = {0};
    char error[JSON_ERROR_BYTES] = "";

    expand(&json, text);
    ck_assert_msg(
        json_read(type, (struct slice){json.data, json.size}, packed, error),
        "%s: %s", text, error);
    buffer_release(&json);
}

/* ---- commands ------------------------------------------------------------ */

void users_propose(struct one_node_write *x, const char *command)
{
    struct buffer packed = {0};
    Pawl__Command__V1__Command *cmd;
    char *nobody;

    users_pack(&pawl__command__v1__command__descriptor, command, &packed);
    cmd = pawl__command__v1__command__unpack(NULL, packed.size, packed.data);
    ck_assert_ptr_nonnull(cmd);
    nobody = cmd->user;
    cmd->user = AUTH_ROOT;
    cmd->auth_revision = UINT64_MAX;
    one_node_propose(x, cmd);
    cmd->user = nobody;
    pawl__command__v1__command__free_unpacked(cmd, NULL);
    buffer_release(&packed);
}

void users_apply(const char *command)
{
    struct one_node_write x;

    users_propose(&x, command);
    one_node_until(x.done);
    ck_assert_msg(x.st == ST_OK, "%s: %s", command, status_text(x.st));
}

/* ---- calls --------------------------------------------------------------- */

static const ProtobufCMessageDescriptor *response_of(const char *path)
{
    static const ProtobufCServiceDescriptor *const services[] = {
        &etcdserverpb__kv__descriptor,
        &etcdserverpb__watch__descriptor,
        &etcdserverpb__lease__descriptor,
        &etcdserverpb__cluster__descriptor,
        &etcdserverpb__maintenance__descriptor,
        &etcdserverpb__auth__descriptor,
        &v3lockpb__lock__descriptor,
        &v3electionpb__election__descriptor,
        &grpc__health__v1__health__descriptor,
        &pawl__v1__lock__descriptor,
        &pawl__v1__guards__descriptor,
        &pawl__v1__kv__descriptor,
        &pawl__v1__history__descriptor,
        &pawl__v1__session__descriptor,
        &pawl__v1__cluster__descriptor,
        &pawl__v1__maintenance__descriptor,
    };

    for (size_t i = 0; i < ARRAY_LENGTH(services); i++) {
        size_t n = strlen(services[i]->name);

        if (strncmp(path + 1, services[i]->name, n) == 0 &&
            path[n + 1] == '/') {
            return protobuf_c_service_descriptor_get_method_by_name(
                       services[i], path + n + 2)
                ->output;
        }
    }
    ck_abort_msg("no service has %s", path);
}

struct search {
    const char *path;
    const struct rpc_method *found;
};

static void compare_method(void *context, const struct rpc_method *m,
                           const struct rpc_method_figures *f)
{
    struct search *s = context;

    (void)f;
    s->found = strcmp(m->path, s->path) == 0 ? m : s->found;
}

const struct rpc_method *users_method(const char *path)
{
    struct search s = {path, NULL};

    rpc_server_each_method(one_node.server, compare_method, &s);
    return s.found;
}

void (*users_on_response)(const ProtobufCMessage *m);

static void on_message(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct users_call *x = rpc_call_context(c);
    struct slice session;

    x->n_messages++;
    if (users_on_response != NULL) {
        users_on_response(m);
    }
    if (protobuf_c_message_get_packed_size(m) <= sizeof(x->response)) {
        x->response_size = protobuf_c_message_pack(m, x->response);
    }
    if (rpc_call_metadata(c, "pawl-session", &session)) {
        snprintf(x->session, sizeof(x->session), "%.*s", (int)session.size,
                 (const char *)session.data);
    }
    if (m->descriptor == &etcdserverpb__watch_response__descriptor) {
        snprintf(x->text, sizeof(x->text), "%s",
                 ((const Etcdserverpb__WatchResponse *)m)->cancel_reason);
    }
}

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct users_call *x = rpc_call_context(c);

    (void)maybe_processed;
    x->closed = true;
    x->code = code;
    x->outcome = rpc_call_outcome(c);
    snprintf(x->text, sizeof(x->text), "%s", text);
}

void users_send(struct users_call *x, const char *method, const char *request)
{
    struct buffer packed = {0};
    uint8_t *out;

    users_pack(users_method(method)->request, request, &packed);
    out = rpc_call_reserve(x->call, packed.size);
    ck_assert_ptr_nonnull(out);
    if (packed.size > 0) {
        memcpy(out, packed.data, packed.size);
    }
    buffer_release(&packed);
}

/* From malloc. As of a login with the next entry, which needs a mark before it.
 * A member without a quorum would get none by itself. */
static char *token_of(const char *user)
{
    struct tokens *t = one_node.service->tokens;
    const struct auth *a = applier_auth(one_node.applier);
    struct auth_subject who = {user, auth_revision(a)};
    raft_index index = applier_index(one_node.applier);

    if (!auth_is_enabled(a) || strcmp(user, "invalid") == 0) {
        return strdup("invalid");
    }
    tokens_mark(t, index, one_node.now_ms);
    return tokens_issue(t, a, who, index + 1, (struct tokens_time){0});
}

const char *users_metadata[9];

void users_start(struct users_call *x, const char *method, const char *user,
                 const char *request)
{
    static const struct rpc_call_events events = {on_message, on_close};
    struct rpc_metadata metadata[5];
    char *token = user != NULL ? token_of(user) : NULL;
    size_t n = 0;

    for (const char **m = users_metadata; *m != NULL; m += 2) {
        metadata[n++] = (struct rpc_metadata){m[0], slice_of_text(m[1])};
    }
    if (token != NULL) {
        metadata[n++] = (struct rpc_metadata){"token", slice_of_text(token)};
    }
    *x = (struct users_call){0};
    x->call = rpc_call_start(one_node.channel, method, response_of(method),
                             metadata, n, 0, &events, x);
    free(token);
    users_send(x, method, request);
    if (!users_method(method)->client_streams) {
        rpc_call_half_close(x->call);
    }
}

void users_call(struct users_call *x, const char *method, const char *user,
                const char *request)
{
    struct users_call result;

    users_start(x, method, user, request);
    wait_until(x->closed || x->n_messages > 0, one_node_pass_ms(50));
    if (!x->closed) {
        result = *x;
        rpc_call_cancel(x->call);
        *x = result;
    }
}

/* ---- the member ---------------------------------------------------------- */

static void add_user(const char *name, const char *type, const char *key,
                     const char *end)
{
    char text[200];

    snprintf(text, sizeof(text), "{\"auth\":{\"user_add\":{\"name\":\"%s\"}}}",
             name);
    users_apply(text);
    snprintf(text, sizeof(text), "{\"auth\":{\"role_add\":{\"name\":\"%s\"}}}",
             name);
    users_apply(text);
    snprintf(text, sizeof(text),
             "{\"auth\":{\"user_grant_role\":"
             "{\"user\":\"%s\",\"role\":\"%s\"}}}",
             name, name);
    users_apply(text);
    if (type != NULL) {
        snprintf(text, sizeof(text),
                 "{\"auth\":{\"role_grant_permission\":{\"name\":\"%s\","
                 "\"perm\":{\"permType\":\"%s\",\"key\":<%s>,"
                 "\"range_end\":<%s>}}}}",
                 name, type, key, end);
        users_apply(text);
    }
}

void users_setup_without_auth(void)
{
    one_node_setup_with_state();
    one_node.service->config.quota_bytes =
        INT64_MAX; /* there is no disk to ask */
    one_node_grant(11, 1000);
    one_node_grant(12, 1000);
    one_node_grant(13, 1000);
    users_apply("{\"put\":{\"key\":<a/1>,\"value\":<x>}}");
    users_apply("{\"put\":{\"key\":<a/2>,\"value\":<x>}}");
    users_apply("{\"put\":{\"key\":<b>,\"value\":<secret>}}");
    users_apply("{\"put\":{\"key\":<c>,\"value\":<secret>}}");
    users_apply("{\"put\":{\"key\":<a/mine>,\"lease\":11}}");
    users_apply("{\"put\":{\"key\":<b/theirs>,\"lease\":12}}");
    users_apply("{\"put\":{\"key\":<a/both>,\"lease\":13}}");
    users_apply("{\"put\":{\"key\":<b/both>,\"lease\":13}}");
    users_apply("{\"auth\":{\"user_add\":{\"name\":\"root\"}}}");
    users_apply("{\"auth\":{\"user_grant_role\":"
                "{\"user\":\"root\",\"role\":\"root\"}}}");
    add_user("anna", "READWRITE", "a/", "a0");
    add_user("rita", "READ", "a/", "a0");
    add_user("willy", "WRITE", "a/", "a0");
    add_user("solo", "READWRITE", "a/1", "");
    add_user("nina", NULL, NULL, NULL);
}

void users_setup(void)
{
    users_setup_without_auth();
    users_apply("{\"auth\":{\"enable\":{\"token_key\":<key>}}}");
}
