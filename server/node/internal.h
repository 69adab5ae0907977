/*
 * internal.h - struct node: the few fields that all parts (modules) of a node
 * share, and a pointer to the state of each part. That state is defined in the
 * part's .c file, so no other file can use its fields.
 */
#ifndef PAWL_NODE_INTERNAL_H
#define PAWL_NODE_INTERNAL_H

#include "server/node/base.h"

/* As the result of an attempt to append an entry, this status means that
 * nothing was appended, and that a later attempt may succeed. */
#define NODE_TRY_LATER ST_NO_LEADER

struct node {
    /* These fields do not change after node_new(). */
    struct node_config config;
    struct node_env env;
    struct raft *raft;
    struct applier *applier;
    raft_term abstain_term; /* see struct raft_start */

    /* Only node.c changes these three fields. */
    bool in_ready; /* the Raft core must not be changed: see raft_get_ready() */
    bool restoring; /* a snapshot is being installed */
    /* The last term in which this member, as the leader, has applied an entry
     * of its own, and so all entries of earlier leaders. */
    raft_term settled_term;

    unsigned cluster_level; /* only level.c uses it: see struct node_levels */
    double disk_load;     /* only compact.c uses it: see node_set_disk_load() */
    bool memory_was_full; /* at the last tick; only reports/memory.c uses it */
    struct tasks tasks;
    struct node_stats stats;

    struct node_loop *loop;             /* node.c */
    struct node_apply *apply;           /* apply.c */
    struct node_proposals *proposals;   /* proposal.c */
    struct node_reads *reads;           /* read.c */
    struct node_leases *leases;         /* lease.c */
    struct node_appender *appender;     /* append.c */
    struct node_barrier *barrier;       /* member.c */
    struct node_state *state;           /* state.c */
    struct node_recovery *recovery;     /* recovery.c */
    struct node_transfers *transfers;   /* transfer.c */
    struct digests *digests;            /* reports/digests.c */
    struct node_space *space;           /* reports/space.c */
    struct node_reports *reports;       /* reports/table.c */
    struct node_lags *lags;             /* reports/lag.c */
    struct node_slow *slow;             /* reports/slow.c */
    struct node_lost_locks *lost_locks; /* reports/lostlocks.c */
};

bool node_leads(const struct node *n);
/* True if this member leads, and has applied an entry of its own term. */
bool node_is_settled_leader(const struct node *n);
/* The role of a member in the newest configuration in the log. Returns
 * RAFT_LEARNER also for an id that the configuration does not have. */
enum raft_server_role node_role_of(const struct node *n, raft_id id);
/* The status for a request that has timed out. was_sent is true if the request
 * may have reached a leader. */
enum status node_timeout_status(const struct node *n, bool was_sent);

#endif
