/*
 * method.h - the table of a gRPC service's methods. Main thread.
 *
 * A request that its user may send (authorize.h) goes through the columns of
 * its row from left to right:
 *
 *   kind     may this member serve it, and may it have a fence or a sequence?
 *   check    is the request valid? If not, the client gets the error.
 *   handler  sends the response, or starts something that will send it:
 *            see read.h, write.h and response.h
 *
 * So a handler sees only valid requests.
 */
#ifndef PAWL_METHOD_H
#define PAWL_METHOD_H

#include "server/request/service.h"

enum method_kind {
    /* Learners serve the method too, and so does a member without a leader. */
    METHOD_ANY_MEMBER,
    /* This kind and those below must pass method_check_member(). */
    METHOD_VOTER,
    /* The handler runs after a read index; for a range, see read_keys(). */
    METHOD_READ,
    /*
     * The handler proposes a command, with the fence and the sequence of the
     * request. The kinds above refuse a request that has a fence or a sequence,
     * because they would ignore it.
     */
    METHOD_WRITE,
    /* As METHOD_WRITE, and the request must have a fence or a sequence. */
    METHOD_GUARDED,
};

struct method {
    struct rpc_method rpc; /* must be first, for casts */
    enum method_kind kind;
    enum status (*check)(struct rpc_call *c, const void *request); /* or NULL */
    method_handler *handler;
    /* For a stream of requests: responds to a message that its user may not
     * send, and keeps the stream open. If NULL, such a message ends the stream.
     */
    void (*refuse_message)(struct rpc_call *c, enum status why);
};

/* A row whose last arguments are further members of its struct rpc_method. type
 * is the name of the request in protobuf-c's functions. */
#define METHOD_WITH(name, type, kind, check, handler, ...)                     \
    {                                                                          \
        {.path = name, .request = &type##__descriptor, __VA_ARGS__}, kind,     \
            check, handler, NULL                                               \
    }
/* A row for a unary method. The context of its calls must be NULL or begin with
 * a struct call_context. */
#define METHOD(name, type, kind, check, handler)                               \
    METHOD_WITH(name, type, kind, check, handler,                              \
                .on_message = method_dispatch, .on_close = service_closed)
/* The same for a method of the package etcdserverpb. */
#define ETCD_METHOD(name, type, kind, check, handler)                          \
    METHOD("/etcdserverpb." name, etcdserverpb__##type, kind, check, handler)

struct method_table {
    const struct method *methods;
    size_t n;
};

/* Adds the methods to the client port. The table and the binding are borrowed
 * as long as calls arrive. The process ends if the request of a method has no
 * row in server/state/access.c. */
void method_add_table(const struct method_table *t, struct service_binding *b);
/* The on_message of each method with a single request. */
void method_dispatch(struct rpc_call *c, const ProtobufCMessage *request);
/* The on_open of each method with a stream of requests. */
void method_dispatch_stream(struct rpc_call *c);

/* The first check of method_dispatch(): do the metadata suit the kind of the
 * method, and does this member serve it? request is NULL for a stream of
 * requests. */
enum status method_check_kind(struct rpc_call *c,
                              const ProtobufCMessage *request);
/* Returns true if the request is a range with the flag serializable. */
bool method_is_serializable(const ProtobufCMessage *request);
/*
 * Checks whether this member may serve the call.
 *
 * ST_NOT_SUPPORTED_FOR_LEARNER  see service_is_restricted()
 * ST_NO_LEADER                  the call requires a leader, and
 *                               node_check_stale() returns this status
 */
enum status method_check_member(struct rpc_call *c);

#endif
