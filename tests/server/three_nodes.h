/*
 * three_nodes.h - three members in one process: the same node, core and applier
 * as in pawld, with a network, disks and clocks that the test controls.
 *
 *     three_nodes_new(), three_nodes_elect()
 *     three_nodes_start_put(), ...     requests
 *     three_nodes_settle()             deliver and sync until nothing is left
 *     three_nodes_pass_ms()            let time pass in ticks, settle after
 * each three_nodes_free()
 */
#ifndef PAWL_TESTS_SERVER_THREE_NODES_H
#define PAWL_TESTS_SERVER_THREE_NODES_H

#include "server/node/node.h"

#define THREE_NODES 3
#define PACKETS_MAX 100000

enum three_nodes_packet_kind { RAFT_PACKET, FORWARD_PACKET, RESULT_PACKET };

struct three_nodes_packet {
    enum three_nodes_packet_kind kind;
    raft_id from, to;
    uint8_t *data;
    size_t size;
};

struct three_nodes;

struct three_nodes_member {
    struct three_nodes *three_nodes;
    raft_id id;
    struct node *node;
    struct applier *applier;
    uint64_t batch;  /* newest given to the disk */
    uint64_t stable; /* newest reported as synced */
    bool disk_hangs;
    raft_index persisted, reported_persisted;
    raft_index compacted_to; /* up to which the log was compacted */
    bool state_hangs;
    size_t state_writes;
    uint64_t boot_ms;  /* its own clock, as node_env.boot_ms */
    unsigned clock_ms; /* by how much boot_ms advances in a tick */
    uint32_t wall_s;   /* its wall clock; only the test changes it */
    bool stopped;      /* neither runs nor receives, as after SIGSTOP */
    unsigned restarts;
    unsigned lists; /* number of member lists that the node reported */
};

struct three_nodes {
    uint64_t now_ms;
    struct three_nodes_member members[THREE_NODES];
    struct three_nodes_packet packets[PACKETS_MAX];
    size_t n_packets;
    bool disconnected[THREE_NODES + 1]
                     [THREE_NODES + 1]; /* lost packets: from, to */
};

/* The node_config of members that are started from now on. */
extern size_t three_nodes_log_keep_entries, three_nodes_log_keep_bytes;
extern uint64_t three_nodes_ram_bytes; /* see ram_plan() */
/* The log is compacted for a member that is down, too. No snapshot arrives. */
extern bool three_nodes_has_snapshots;
extern uint64_t three_nodes_incarnations;
extern uint64_t three_nodes_compact_keep_ms;
extern int64_t three_nodes_compact_keep_revisions;
extern unsigned three_nodes_lease_ms[THREE_NODES + 1]; /* by id */
extern bool three_nodes_is_upgraded[THREE_NODES + 1];  /* to next_release.h */

/* Members 1 to 3, all voters, without a leader. */
struct three_nodes *three_nodes_new(void);
void three_nodes_free(struct three_nodes *w);
/* Restart a member with its log, as after kill -9. Nothing may be in progress,
 * and the log not compacted. */
void three_nodes_restart(struct three_nodes *w, raft_id id);

/* Deliver the packets in flight, but not to stopped members. True if there was
 * one. */
bool three_nodes_deliver_all(struct three_nodes *w);
/* One round of all members: disks, packets, node_round(). False if nothing is
 * left. */
bool three_nodes_step(struct three_nodes *w);
void three_nodes_settle(struct three_nodes *w);
void three_nodes_pass_tick(
    struct three_nodes *w); /* one tick, without deliveries */
void three_nodes_pass_ms(struct three_nodes *w, unsigned ms);

/* A leader that this member can reach; 0: none. */
raft_id three_nodes_leader_of(const struct three_nodes *w, raft_id among);
void three_nodes_elect(struct three_nodes *w);
/* Disconnect a member from both others, in both directions; false: connect it
 * again. */
void three_nodes_isolate(struct three_nodes *w, raft_id id, bool disconnected);
/* Take the vote from a follower. */
void three_nodes_make_learner(struct three_nodes *w, raft_id id);
raft_id three_nodes_follower_of(raft_id leader);
raft_id three_nodes_other_follower_of(raft_id leader);

/* ---- requests ------------------------------------------------------------ */

struct three_nodes_write {
    struct node_proposal proposal;
    struct arena arena; /* the caller releases it */
    int done;
    enum status st;
    bool applied;
    int64_t revision;
};

/* proposal.done of a struct three_nodes_write. */
void three_nodes_write_done(struct node_proposal *p, enum status st,
                            const struct applied *result);
void three_nodes_propose_put(struct three_nodes *w, raft_id at,
                             struct three_nodes_write *out, const char *key,
                             const char *value, bool no_deadline);
void three_nodes_start_put(struct three_nodes *w, raft_id at,
                           struct three_nodes_write *out, const char *key,
                           const char *value);
/* Put a key, and settle. */
enum status three_nodes_put_at(struct three_nodes *w, raft_id at);
void three_nodes_start_grant(struct three_nodes *w, raft_id at,
                             struct three_nodes_write *out, int64_t id,
                             int64_t ttl_s);

struct three_nodes_read {
    struct node_read read;
    int done;
    enum status st;
};

void three_nodes_start_read(struct three_nodes *w, raft_id at,
                            struct three_nodes_read *out);

struct three_nodes_query {
    struct node_lease_query query;
    int done;
    enum status st;
    int64_t ttl_s;
};

void three_nodes_start_renew(struct three_nodes *w, raft_id at,
                             struct three_nodes_query *out, int64_t id);

/* ---- state --------------------------------------------------------------- */

/* 0: there is no such key. */
int64_t three_nodes_version_of(const struct three_nodes *w, raft_id at,
                               const char *key);
bool three_nodes_has_lease(const struct three_nodes *w, raft_id at, int64_t id);

#endif
