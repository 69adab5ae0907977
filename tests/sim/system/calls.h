/*
 * calls.h - connections between members: proto/rpc/rpc.h on the simulated
 * network. server/peers/ and server/snapshot/ run over it unmodified.
 *
 * A call's messages arrive in order, and each once, in each direction; then the
 * call breaks, and messages in the network are lost from some point on. Both
 * sides detect that immediately, or as late as pings do. A partition delays a
 * call or breaks it.
 *
 * Raft does not need a reliable stream. So after the Hello, the messages of the
 * method Raft are lost, duplicated, delayed and reordered as net.h's quality
 * says.
 *
 * An address is "127.0.0.1:PORT", where a member's port is its slot + 1.
 */
#ifndef TESTS_SIM_CALLS_H
#define TESTS_SIM_CALLS_H

#include "proto/rpc/rpc.h"
#include "tests/sim/net.h"

struct cluster;
struct process;
struct rpc_call;
struct pair;

/*
 * A call of a client to a member's client port. Its owner allocates it. done()
 * is called once, unless the owner cancels the call; reply is the response of a
 * unary call, and is valid during done(). The other fields are optional.
 */
struct client_call {
    struct rpc_call *call; /* NULL: it has ended */
    void (*done)(struct client_call *a, enum grpc_code code, const char *text,
                 const uint8_t *reply, size_t size);
    const struct rpc_metadata *metadata; /* of the request; borrowed */
    size_t n_metadata;
    bool is_gone; /* the client does not respond any more */
    /*
     * For a stream: take() returns memory for a message, which the member
     * writes before the next event. has_space() returns whether the member may
     * send more.
     */
    uint8_t *(*take)(struct client_call *a, size_t size);
    bool (*has_space)(struct client_call *a);
    bool requires_leader;     /* set at the start: metadata has hasleader */
    unsigned ticks_behind;    /* see staleness.h */
    enum status status;       /* during done(), as rpc_call_status() */
    enum rpc_outcome outcome; /* likewise, as rpc_call_outcome() */
};

/*
 * A thin link: one machine's link has a low rate in each direction, which its
 * busy connections share evenly. A connection transmits one message after the
 * other, for all its calls. So a small message overtakes a large one only on
 * another connection. At until_us, everything that is still queued is
 * transmitted immediately.
 */
struct thin_link {
    unsigned slot;
    uint64_t bytes_per_s, until_us;
};

struct calls {
    struct cluster *cluster;
    struct rng rng;
    uint32_t break_chance;   /* in a million messages */
    uint32_t corrupt_chance; /* in a million chunks of a snapshot */
    struct thin_link thin_link;
    struct pair **pairs; /* NULL: free */
    size_t n_pairs;
    uint64_t generation;
    struct rpc_call *gone; /* freed when no handler uses them */
    uint64_t n_items, n_lost, n_duplicated, n_breaks, n_corrupted;
};

void calls_init(struct calls *s, struct cluster *c, uint64_t seed,
                uint32_t break_chance, uint32_t corrupt_chance);
void calls_release(struct calls *s);

/* Create the loop for a process's outgoing and incoming calls. */
struct rpc_loop *calls_loop(struct process *p);
void calls_loop_free(struct rpc_loop *l);

/*
 * Calls of clients to the running process p. They take no time, so a call that
 * the member closes immediately is done when these functions return.
 */
void calls_send_request(struct process *p, const char *path,
                        const ProtobufCMessage *m, struct client_call *a);
void calls_open_stream(struct process *p, const char *path,
                       struct client_call *a);
void calls_send_on_stream(struct client_call *a, const ProtobufCMessage *m);
/* The client sends nothing more on the stream. */
void calls_half_close(struct client_call *a);
/* All messages that the member has sent were read. */
void calls_has_read_all(struct client_call *a);
/* Cancel the call. done() is not called. */
void calls_cancel(struct client_call *a);

/* Visit the open calls of clients to p. visit() must not close one. */
void calls_each_client_call(struct process *p,
                            void (*visit)(struct process *p,
                                          struct client_call *a));

/* The slot of the machine at this address or peer URL. */
unsigned calls_slot_at(const char *address);

/* Handle an EVENT_CALL. */
void calls_arrive(struct calls *s, const struct event *e);
/* End the calls of a process that is gone without closing them. */
void calls_end(struct calls *s, const struct process *p);
/* Break all calls from and to this slot, because pings got no response. */
void calls_fail_pings(struct calls *s, unsigned slot);
/* Break a random open call. Returns false if no call is open. */
bool calls_break_one(struct calls *s);

#endif
