/*
 * request.c - sends any protobuf message through the retry loop of libpawl.
 */
#include "client/ctl/base/request.h"

#include <stdlib.h>

#include "client/c/call/call.h"

/* A request to one endpoint should show its current state, so it is not retried
 * until the timeout. The second attempt is for a connection that has broken
 * since the last call. */
#define ENDPOINT_ATTEMPTS 2

static const ProtobufCServiceDescriptor *const services[] = {
    &etcdserverpb__auth__descriptor,    &etcdserverpb__cluster__descriptor,
    &etcdserverpb__kv__descriptor,      &etcdserverpb__maintenance__descriptor,
    &pawl__v1__cluster__descriptor,     &pawl__v1__guards__descriptor,
    &pawl__v1__maintenance__descriptor, &pawl__v1__retention__descriptor,
};

/* These methods are idempotent. Any other method is retried only if it
 * certainly was not applied: a second MemberAdd would add another member. */
static const struct {
    const char *method;
    bool may_block; /* the server may need the whole timeout */
} idempotent[] = {
    {"Auth/AuthStatus", false},       {"Auth/RoleGet", false},
    {"Auth/RoleList", false},         {"Auth/UserGet", false},
    {"Auth/UserList", false},         {"Cluster/MemberList", false},
    {"Guards/List", false},           {"KV/Range", false},
    {"Maintenance/Alarm", false},     {"Maintenance/ClusterStats", false},
    {"Maintenance/Defragment", true}, {"Maintenance/Stats", false},
    {"Maintenance/HashKV", true},     {"Maintenance/MoveLeader", true},
    {"Maintenance/Status", false},    {"Retention/Add", false},
    {"Retention/Compact", false},     {"Retention/List", false},
};

/* Finds a method, which must exist. *service gets its service. */
static const ProtobufCMethodDescriptor *
find_method(const char *method, const ProtobufCServiceDescriptor **service)
{
    size_t size = strcspn(method, "/");
    const ProtobufCMethodDescriptor *found = nullptr;

    for (size_t i = 0; found == nullptr; i++) {
        ASSERT(i < ARRAY_LENGTH(services));
        *service = services[i];
        if (strncmp(services[i]->short_name, method, size) == 0) {
            found = protobuf_c_service_descriptor_get_method_by_name(
                services[i], method + size + 1);
        }
    }
    return found;
}

/* Returns true if this request of an idempotent method changes something. */
static bool has_effect(const ProtobufCMessage *m)
{
    if (m->descriptor == &etcdserverpb__alarm_request__descriptor) {
        return ((const Etcdserverpb__AlarmRequest *)m)->action !=
               ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
    }
    return m->descriptor == &pawl__v1__retention_request__descriptor ||
           m->descriptor == &pawl__v1__compact_retention_request__descriptor;
}

static enum pawl_status call(struct pawl *p, const size_t *endpoint,
                             const char *method, const void *request,
                             void *response)
{
    const ProtobufCServiceDescriptor *service;
    const ProtobufCMethodDescriptor *m = find_method(method, &service);
    char *path = mem_printf("/%s/%s", service->name, m->name);
    ProtobufCMessage *empty = ctl_request_new(method, (char *[]){nullptr});
    struct request r = {
        .path = path,
        .message = request != nullptr ? request : empty,
        .response = m->output,
        .retry = RETRY_IF_NOT_APPLIED,
        .has_effect = true,
        .endpoint = endpoint,
        .attempts_max = endpoint != nullptr ? ENDPOINT_ATTEMPTS : 0,
        .convert = message_convert,
    };
    enum pawl_status st;

    ASSERT(r.message->descriptor == m->input);
    for (size_t i = 0; i < ARRAY_LENGTH(idempotent); i++) {
        if (strcmp(idempotent[i].method, method) == 0) {
            r.retry = RETRY_IDEMPOTENT;
            r.has_effect = has_effect(r.message);
            r.may_block = idempotent[i].may_block;
        }
    }
    /* These are work to be done, so they wait for a member that is restarting.
     * The other calls at one endpoint report its state. */
    if (strcmp(method, "Maintenance/Defragment") == 0 ||
        strcmp(method, "Maintenance/HashKV") == 0) {
        r.attempts_max = 0;
    }
    st = call_run_into(p, &r, response);
    free(empty);
    free(path);
    return st;
}

enum pawl_status ctl_call(struct pawl *p, const char *method,
                          const void *request, void *response)
{
    return call(p, nullptr, method, request, response);
}

enum pawl_status ctl_call_endpoint(struct pawl *p, size_t endpoint,
                                   const char *method, const void *request,
                                   void *response)
{
    return call(p, &endpoint, method, request, response);
}

ProtobufCMessage *ctl_request_new(const char *method, char *const *words)
{
    const ProtobufCServiceDescriptor *service;
    const ProtobufCMessageDescriptor *d = find_method(method, &service)->input;
    void *m = mem_alloc(1, d->sizeof_message);

    protobuf_c_message_init(d, m);
    for (size_t i = 0; words[i] != nullptr; i++) {
        void *field;

        ASSERT(i < d->n_fields);
        field = (char *)m + d->fields[i].offset;
        if (d->fields[i].type == PROTOBUF_C_TYPE_BYTES) {
            *(ProtobufCBinaryData *)field = bytes_to(pawl_text(words[i]));
        } else {
            ASSERT(d->fields[i].type == PROTOBUF_C_TYPE_STRING);
            *(char **)field = words[i];
        }
    }
    return m;
}

enum pawl_status ctl_call_words(struct pawl *p, const char *method,
                                char *const *words, void *response)
{
    ProtobufCMessage *m = ctl_request_new(method, words);
    enum pawl_status st = ctl_call(p, method, m, response);

    free(m);
    return st;
}

enum cause ctl_last_cause(const struct pawl *p)
{
    return p->cause;
}

unsigned ctl_last_symptoms(const struct pawl *p)
{
    return p->symptoms;
}

enum pawl_status ctl_list_members(struct pawl *p,
                                  Etcdserverpb__MemberListResponse **response)
{
    Etcdserverpb__MemberListRequest m = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;

    m.linearizable = true;
    return ctl_call(p, "Cluster/MemberList", &m, response);
}

enum pawl_status ctl_check_health(struct pawl *p)
{
    Etcdserverpb__RangeRequest m = ETCDSERVERPB__RANGE_REQUEST__INIT;
    enum pawl_status st;

    m.key = bytes_to(pawl_text("health"));
    st = ctl_call_endpoint(p, 0, "KV/Range", &m, nullptr);
    /* A member needs a quorum even to deny the read, so that error also shows
     * that the endpoint is healthy. */
    return st == PAWL_DENIED ? pawl_succeed(p) : st;
}

uint64_t ctl_cluster(const struct pawl *p)
{
    return p->shared->cluster_id;
}

void ctl_set_cluster(struct pawl *p, uint64_t cluster_id)
{
    p->shared->cluster_id = cluster_id;
}
