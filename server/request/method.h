/*
 * method.h - the table of a gRPC service's methods. Main thread.
 *
 * Once a request is authorized (authorize.h), the columns of its method's row
 * are applied from left to right:
 *
 *   kind     may this member serve it, and may it have a fencing token or a
 *            sequence number?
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
     * The handler proposes a command, with the fencing token and the sequence
     * number of the request. The kinds above reject a request that has a
     * fencing token or a sequence number, because they would ignore it.
     */
    METHOD_WRITE,
    /* As METHOD_WRITE, and the request must have a fencing token or a sequence
     * number. */
    METHOD_FENCED,
};

struct method {
    struct rpc_method rpc; /* must be first, for casts */
    enum method_kind kind;
    /* Validates the request before the handler runs. May be NULL. */
    enum status (*check)(struct rpc_call *c, const void *request);
    method_handler *handler;
    /*
     * For a client-streaming call: responds to a message that its user may not
     * send, and keeps the stream open. If NULL, such a message ends the stream.
     */
    void (*reject_message)(struct rpc_call *c, enum status why);
    /*
     * The method is not a METHOD_WRITE, but its only effect is a proposal or a
     * leadership transfer. An earlier error has the outcome "not applied".
     */
    bool proposes;
};

/*
 * Defines a row of a method table. The last arguments initialise further
 * members of its struct rpc_method. type is the name of the request in
 * protobuf-c's functions.
 */
#define METHOD_WITH(name, type, kind, check, handler, ...)                     \
    {{.path = name, .request = &type##__descriptor, __VA_ARGS__},              \
     kind,                                                                     \
     check,                                                                    \
     handler,                                                                  \
     nullptr,                                                                  \
     false}
/* A row for a unary method. The context of its calls must be NULL or begin with
 * a struct call_context. */
#define METHOD(name, type, kind, check, handler)                               \
    METHOD_WITH(name, type, kind, check, handler,                              \
                .on_message = method_dispatch, .on_close = service_closed)
/* The same for a method of the package etcdserverpb. */
#define ETCD_METHOD(name, type, kind, check, handler)                          \
    METHOD("/etcdserverpb." name, etcdserverpb__##type, kind, check, handler)
/* A row for a unary method that has `proposes` set. */
#define CHANGE_METHOD(name, type, kind, check, handler)                        \
    {{.path = name,                                                            \
      .request = &type##__descriptor,                                          \
      .on_message = method_dispatch,                                           \
      .on_close = service_closed},                                             \
     kind,                                                                     \
     check,                                                                    \
     handler,                                                                  \
     nullptr,                                                                  \
     true}

struct method_table {
    const struct method *methods;
    size_t n;
};

/*
 * Adds the methods to the client port. The table and the binding are borrowed
 * as long as calls arrive. The process aborts if the request of a method has no
 * row in server/state/access.c.
 */
void method_add_table(const struct method_table *t, struct service_binding *b);
/* The on_message of each method with a single request. */
void method_dispatch(struct rpc_call *c, const ProtobufCMessage *request);
/* The on_open of each client-streaming method. */
void method_dispatch_stream(struct rpc_call *c);

/*
 * The first check of method_dispatch(): does the metadata suit the kind of the
 * method, and does this member serve it? request is NULL for a client-streaming
 * call.
 */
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
