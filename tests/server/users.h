/*
 * users.h - requests and commands as text, sent by users with different
 * permissions to the member of one_node.h.
 *
 * A message is its JSON, except that bytes are between < and >, with \0 for a
 * zero byte: {"key":<a/1>,"range_end":<\0>}.
 */
#ifndef PAWL_TESTS_SERVER_USERS_H
#define PAWL_TESTS_SERVER_USERS_H

#include "tests/server/one_node.h"

/*
 * Start a member that leads. It has these keys, and then authentication is
 * turned on:
 *
 *     a/1, a/2        and b, c with the value "secret"
 *     a/mine          lease 11
 *     b/theirs        lease 12
 *     a/both, b/both  lease 13
 *
 *     root            may do everything
 *     anna            reads and writes a/ to a0
 *     rita            reads a/ to a0
 *     willy           writes a/ to a0
 *     solo            reads and writes the key a/1
 *     nina            nothing
 */
void users_setup(void);
/* The same while authentication is off. */
void users_setup_without_auth(void);

/* Append the packed message. */
void users_pack(const ProtobufCMessageDescriptor *type, const char *text,
                struct buffer *packed);

/* Apply a command, such as {"auth":{"enable":{}}}, on behalf of root. */
void users_apply(const char *command);
/* The command has been proposed; it may not be applied yet. */
void users_propose(struct one_node_write *x, const char *command);

/* A call, and its result. It must live until the call is closed. */
struct users_call {
    struct rpc_call *call;
    int n_messages;
    bool closed;
    enum grpc_code code;
    /* Of the error; or why a watch was canceled. */
    char text[200];
    /* The last message, packed again; empty if it is larger. */
    uint8_t response[1024];
    size_t response_size;
    char session[40]; /* the metadata pawl-session of the response */
    enum rpc_outcome outcome;
};

/* Called with each message that a call receives; may be NULL. */
extern void (*users_on_response)(const ProtobufCMessage *m);
/* More metadata of all further requests: names and values, up to a NULL. */
extern const char *users_metadata[9];

/* Send a request with a token of that user; NULL: without one; "invalid": with
 * a wrong one. Streams of requests stay open. */
void users_start(struct users_call *x, const char *method, const char *user,
                 const char *request);
/* The same, and wait for the end, or for the first message; then the call is
 * canceled. */
void users_call(struct users_call *x, const char *method, const char *user,
                const char *request);
/* Another message, on a stream of requests. */
void users_send(struct users_call *x, const char *method, const char *request);

/* NULL: this member does not have the method. */
const struct rpc_method *users_method(const char *path);

#endif
