/*
 * method.h - the table of a service's methods, and what every handler needs.
 *
 * A request that its user may send (authorize.h) goes through the columns of
 * its row from left to right:
 *
 *   kind     may this member serve it, and may it have a fence?
 *   check    is the request valid? An error is sent to the client.
 *   handler  sends the response, or starts something that will send it
 *
 * So a handler sees only valid requests. Main thread.
 */
#ifndef PAWL_METHOD_H
#define PAWL_METHOD_H

#include "server/request/service.h"

enum method_kind {
    /* Learners serve it too, and so does a member without a leader. */
    METHOD_ANY_MEMBER,
    /* This kind and those below need service_check(). */
    METHOD_VOTER,
    /* The handler runs after a read index; for a range, see
     * service_read_keys(). */
    METHOD_READ,
    /* The handler proposes a command, with the fence and the sequence of the
     * request. The kinds above refuse these, because they would ignore them. */
    METHOD_WRITE,
    /* The same, and the request must have a fence or a sequence. */
    METHOD_GUARDED,
};

/* request has the type of the method, and is valid as long as the call. It is
 * NULL for a stream of requests: the handler gets that when it is opened. */
typedef void method_handler(struct rpc_call *c, const void *request);

struct method {
    struct rpc_method rpc; /* first */
    enum method_kind kind;
    enum status (*check)(struct rpc_call *c, const void *request); /* or NULL */
    method_handler *handler;
};

/* A row, with more members of its struct rpc_method at the end. type is the
 * name of the request in protobuf-c's functions. */
#define METHOD_WITH(name, type, kind, check, handler, ...)                     \
    {                                                                          \
        {.path = name, .request = &type##__descriptor, __VA_ARGS__}, kind,     \
            check, handler                                                     \
    }
/* One request. The context of the call is NULL or a struct call_context. */
#define METHOD(name, type, kind, check, handler)                               \
    METHOD_WITH(name, type, kind, check, handler,                              \
                .on_message = service_dispatch, .on_close = service_closed)
/* The same in etcd's main package. */
#define ETCD_METHOD(name, type, kind, check, handler)                          \
    METHOD("/etcdserverpb." name, etcdserverpb__##type, kind, check, handler)

/* methods is borrowed until the server is freed. */
void service_add(struct service *s, struct rpc_server *server,
                 const struct method *methods, size_t n);
/* The on_message of each method with one request, and the on_open of the
 * others. */
void service_dispatch(struct rpc_call *c, const ProtobufCMessage *request);
void service_dispatch_stream(struct rpc_call *c);

/* ---- checks -------------------------------------------------------------- */

bool service_is_serializable(const ProtobufCMessage *request); /* a range */
/* The request's metadata have hasleader: fail the call if there is no leader.
 */
bool service_requires_leader(const struct rpc_call *c);
/*
 * May this member serve the call?
 *
 * ST_NOT_SUPPORTED_FOR_LEARNER  see service_is_restricted()
 * ST_NO_LEADER                  for three election timeouts, and the call
 * requires one
 */
enum status service_check(const struct service *s, struct rpc_call *c);
/* ST_REQUEST_TOO_LARGE, with details for the client, or ST_OK. */
enum status service_check_size(struct rpc_call *c, size_t request_bytes);
/* A check for the table: service_check_size() of the whole request. */
enum status service_check_request_size(struct rpc_call *c, const void *request);

/* ---- responses ----------------------------------------------------------- */

/* A response header in the call's arena. revision: of the store. */
Etcdserverpb__ResponseHeader *
service_header(const struct service *s, struct rpc_call *c, int64_t revision);
/* The same in memory of the caller, for streams: their arena is freed late. */
void service_fill_header(const struct service *s,
                         Etcdserverpb__ResponseHeader *h, int64_t revision);

/*
 * End a call with an error. text has more details than status_text(), or is
 * NULL. Errors of etcd's Lock and Election services get the code Unknown, as in
 * etcd, except those that clients should retry.
 */
void service_fail(struct rpc_call *c, enum status st, const char *text);

/* ---- calls that wait ----------------------------------------------------- */

/* The time (clock_ms()) at which a waiting call fails. It is shortly before
 * the client's deadline, so that the client still receives the reason. 0: the
 * call has no deadline. */
uint64_t service_give_up_ms(const struct rpc_call *c);

/*
 * The first member of a waiting call's context. If the call ends before it has
 * a response, service_closed() calls cancel().
 */
struct call_context {
    void (*cancel)(struct call_context *w);
    bool is_decided; /* by the log: a change of permissions does not end it */
};
/* The rpc_method.on_close of such methods. */
void service_closed(struct rpc_call *c);

/*
 * Call serve() with the request when the state of this member may be read:
 * after a read index, or at once if the read is serializable. If that is not
 * possible, the call fails.
 */
void service_read(struct rpc_call *c, const void *request, bool serializable,
                  method_handler *serve);
/* The same for ranges and transactions. With the metadata pawl-min-revision,
 * they wait for that revision instead of a read index. */
void service_read_keys(struct rpc_call *c, const void *request,
                       bool serializable, method_handler *serve);

#endif
