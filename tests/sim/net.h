/*
 * net.h - the simulated network: messages are lost, duplicated, delayed and
 * reordered. Links are partitioned in one direction or both, or clogged, which
 * delays their messages until the clog ends.
 */
#ifndef TESTS_SIM_NET_H
#define TESTS_SIM_NET_H

#include "raft/base.h"
#include "raft/raft.h"
#include "tests/sim/events.h"

#define NODES_MAX 12 /* the number of machine slots */
#define IDS_MAX 60   /* the number of member ids, from 1 */

/* Probabilities are per million messages, and times are in microseconds. */
struct net_quality {
    uint32_t loss, duplication, delay_spike; /* a spike: a much longer delay */
    uint64_t delay_min_us, delay_max_us, spike_max_us;
};

struct net {
    struct rng rng;
    unsigned n_nodes;
    struct net_quality quality;
    bool blocked[NODES_MAX][NODES_MAX]; /* [from][to], by slot */
    uint64_t clogged_until_us[NODES_MAX][NODES_MAX];
    uint64_t n_sent, n_lost, n_duplicated;
};

/* Copy a message, with its entries and their data, into one allocation. */
struct raft_message *message_copy(const struct raft_message *m);
void message_free(struct raft_message *m); /* NULL is fine */
const char *message_name(enum raft_message_type type);

void net_init(struct net *net, uint64_t seed, unsigned n_nodes,
              const struct net_quality *quality);
/* Member ids are slots + 1. */
void net_send(struct net *net, struct events *events,
              const struct raft_message *m);
/* Would a message arriving now get through? */
bool net_delivers(const struct net *net, const struct raft_message *m);
void net_heal(struct net *net);
/* Block all links from and to the member in this slot. */
void net_isolate(struct net *net, unsigned slot);
/*
 * Clog the links from or to this member, or those between it and one other
 * member, at random.
 */
void net_clog(struct net *net, unsigned slot, uint64_t until_us);

/*
 * The graphs of links that are known to keep clusters without a leader, though
 * one member sees a quorum (A13), for the members in list, by slot.
 */
enum net_graph {
    NET_HUB,         /* "quorum loss": all reach list[0] and no other member */
    NET_CONSTRAINED, /* the same, and list[1] reaches no member at all */
    NET_CHAIN,       /* "chained": list[0] - list[1] - list[2] - ... */
    NET_DEAD_LINK,   /* list[0] and list[1] do not see each other */
    NET_GRAPHS
};
void net_shape(struct net *net, enum net_graph graph, const unsigned *list,
               unsigned n);
/* The partitioned links, as text. */
void net_show(const struct net *net, char *text, size_t size);
/* Partition some links at random; text gets a description. */
void net_break(struct net *net, bool one_way, char *text, size_t size);

#endif
