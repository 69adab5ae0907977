/*
 * query.c - requests to the services of a member.
 */
#include "tests/sim/operator/query.h"

#include <inttypes.h>
#include <string.h>

#include "tests/sim/operator/pawld.h"

#define OPERATOR_TIMEOUT_US (10 * SECOND_US)

struct machine *query_draw_machine(struct scenario *s, unsigned set)
{
    unsigned serving = 0;

    FOR_MACHINES (m, s, set & ~s->avoided_machines) {
        bool is_avoided =
            s->avoids_other_clusters && pawld_cluster_id(m) != s->cluster_id;

        serving |= pawld_serves(m) && !is_avoided ? set_of(m) : 0;
    }
    return serving != 0 ? scenario_draw_machine(s, serving) : nullptr;
}

bool query_is_of_real_cluster(const struct query *q)
{
    return q->cluster_id == q->machine->scenario->cluster_id;
}

static void ended(struct client_call *a, enum grpc_code code, const char *text,
                  const uint8_t *reply, size_t size)
{
    struct query *q = (struct query *)a;
    struct scenario *s = q->machine->scenario;

    (void)text;
    q->status = a->status;
    if (code == GRPC_OK) {
        q->response = protobuf_c_message_unpack(q->type, &q->arena.allocator,
                                                size, reply);
        ASSERT(q->response != nullptr);
        if (!query_is_of_real_cluster(q) && !s->allows_split_brain) {
            SCENARIO_FAIL(s,
                          "R2: n%u serves cluster %" PRIx64
                          ", although members of cluster %" PRIx64
                          " can reach it",
                          q->machine->number, q->cluster_id, s->cluster_id);
        }
    }
    if (q->done != nullptr) {
        q->done(q);
    }
}

struct sending {
    struct query *query;
    const char *path;
    const ProtobufCMessage *request;
};

static void send_request(void *context)
{
    const struct sending *x = context;
    struct process *p = x->query->machine->process;
    struct client_call *a = &x->query->client_call;

    if (strstr(x->path, "KeepAlive") == nullptr) {
        calls_send_request(p, x->path, x->request, a);
        return;
    }
    calls_open_stream(p, x->path, a);
    if (a->call != nullptr) {
        calls_send_on_stream(a, x->request);
    }
    if (a->call != nullptr) {
        calls_half_close(a);
    }
}

void query_send(struct query *q, struct machine *m, const char *path,
                const ProtobufCMessage *request,
                const ProtobufCMessageDescriptor *type)
{
    ASSERT(!query_is_open(q) && pawld_serves(m));
    query_release(q);
    arena_init(&q->arena);
    q->client_call.done = ended;
    q->machine = m;
    q->sent_us = cluster_now(m->scenario->cluster);
    q->cluster_id = pawld_cluster_id(m);
    q->type = type;
    q->status = ST_OK;
    m->scenario->has_written_elsewhere |= !query_is_of_real_cluster(q);
    pawld_run(m, send_request, &(struct sending){q, path, request});
}

bool query_is_open(const struct query *q)
{
    return q->client_call.call != nullptr;
}

static void cancel(void *context)
{
    calls_cancel(context);
}

void query_cancel(struct query *q)
{
    if (query_is_open(q)) {
        pawld_run(q->machine, cancel, &q->client_call);
    }
}

void query_release(struct query *q)
{
    if (q->machine != nullptr) {
        arena_release(&q->arena);
    }
    q->machine = nullptr;
    q->response = nullptr;
}

bool query_wait(struct query *q)
{
    struct scenario *s = q->machine->scenario;

    while (query_is_open(q) && !scenario_has_failed(s) &&
           cluster_now(s->cluster) < q->sent_us + OPERATOR_TIMEOUT_US) {
        (void)scenario_wait(s, 1, nullptr);
    }
    query_cancel(q);
    return q->response != nullptr;
}
