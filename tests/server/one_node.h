/*
 * one_node.h - one member with a client port and a channel to it, for tests of
 * the gRPC services. The test controls its clock and its disk.
 *
 *     one_node_setup()                 or one_node_setup_with_state()
 *     one_node_until(x)                rounds of input and output until x
 *     one_node_pass_ms()               let time pass
 *     one_node_teardown()
 */
#ifndef PAWL_TESTS_SERVER_ONE_NODE_H
#define PAWL_TESTS_SERVER_ONE_NODE_H

#include <check.h>

#include "pawl.pb-c.h"
#include "server/request/service.h"
#include "tests/suite.h"

struct kvhistory;
struct statedb;

struct one_node {
    struct event_base *base;
    struct rpc_loop *loop;
    struct rpc_server *server;
    struct rpc_channel *channel;
    char address[32]; /* of the client port */
    struct applier *applier;
    struct node *node;
    struct service *service;
    struct member self;
    uint64_t now_ms;
    uint64_t slept_ms; /* time in which the machine was suspended, not part of
                          now_ms */
    uint32_t wall_s;
    uint64_t batch, stable; /* batches of the log: given to the disk, synced */
    bool disk_hangs;
    bool in_steps; /* postponed work waits for the next round */
    raft_index persisted;
    size_t state_writes;
    struct statedb *statedb; /* NULL: written changes are dropped */
    struct kvhistory *history;
    size_t n_voters; /* 2: the other member does not exist; the test may send
                        its messages */
    /* Numbers of the last forwarded request and read index, for responses. */
    uint64_t forwarded, read_index;
};

extern struct one_node one_node;

/* One round of input and output. */
void one_node_round(void);
/* Rounds until x holds. */
#define one_node_until(x) wait_until(x, one_node_round())

/* Let the node's clock advance, with its ticks. */
void one_node_pass_ms(unsigned ms);

void one_node_start(size_t n_voters);
/* A single member that leads. */
void one_node_setup(void);
/* The same with a state.db, so that old values can be read. */
void one_node_setup_with_state(void);
/* The services start again, with the present log and state. */
void one_node_restart_service(void);
void one_node_teardown(void);

/* The result of a call. */
struct one_node_call {
    struct rpc_call *call;
    int n_messages;
    bool closed;
    enum grpc_code code;
    char text[128];
    /* of a lock */
    bool acquired;
    int64_t token, lease;
    char key[64];
    /* of a put */
    int64_t revision;
    /* of a renewal */
    int64_t ttl;
};

/* rpc_call_events.on_close, into a struct one_node_call. */
void one_node_on_close(struct rpc_call *c, enum grpc_code code,
                       const char *text, bool maybe_processed);

/* A proposal without a call. */
struct one_node_write {
    struct node_proposal proposal;
    struct arena arena;
    bool done;
    enum status st;
};

void one_node_propose(struct one_node_write *x,
                      Pawl__Command__V1__Command *cmd);
/* Grant a lease, and wait until it exists. */
void one_node_grant(int64_t id, int64_t ttl_s);

#endif
