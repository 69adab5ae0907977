/*
 * query.h - one request of a client or of the operator to a member. Request and
 * response take no time, and no partition affects them.
 */
#ifndef TESTS_SIM_QUERY_H
#define TESTS_SIM_QUERY_H

#include "etcd/rpc.pb-c.h"
#include "tests/sim/operator/scenario.h"

/* Zero-initialised before its first use. */
struct query {
    struct client_call
        client_call; /* must be first; the caller may set its metadata */
    /* Called when the request ends, unless it is canceled; may be NULL. It runs
     * inside the member, so it must not send a request. */
    void (*done)(struct query *q);
    struct machine *machine;
    uint64_t sent_us;
    uint64_t cluster_id; /* of the member */
    const ProtobufCMessageDescriptor *type;
    /* The result. The response is valid until the next request. */
    const void *response; /* NULL: it has failed */
    enum status status;   /* of a failure */
    struct arena arena;
};

/*
 * Draw a machine of the set that accepts clients. Returns NULL if there is
 * none.
 */
struct machine *query_draw_machine(struct scenario *s, unsigned set);

/*
 * Send a request to m, which must accept clients. q must not be open. type is
 * the type of the response.
 */
void query_send(struct query *q, struct machine *m, const char *path,
                const ProtobufCMessage *request,
                const ProtobufCMessageDescriptor *type);
bool query_is_open(const struct query *q);
/* Is the result from the real cluster? R2: no other one may serve a request. */
bool query_is_of_real_cluster(const struct query *q);
void query_cancel(struct query *q); /* if it is open */
void query_release(struct query *q);

/* For the operator: let time pass until q has ended, or cancel it after some
 * seconds. Returns whether it has ended with success. */
bool query_wait(struct query *q);

#endif
