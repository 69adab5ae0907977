/*
 * table.h - the last Report (peer.proto) of each other member. README.md has
 * the rule for when a report expires. Main thread.
 */
#ifndef PAWL_NODE_REPORTS_TABLE_H
#define PAWL_NODE_REPORTS_TABLE_H

#include "server/node/base.h"

/* The interval of the status reports that a member sends to the others. */
#define REPORT_INTERVAL_MS 1000

/* A row of the table. A pointer to it is valid until the next report arrives,
 * or until the next tick. */
struct member_report {
    raft_id id;
    Pawl__Peer__V1__Report *last; /* never NULL */
    uint64_t received_ms;         /* in node_now_ms() time */
    bool is_expired;              /* as of the last tick */

    /* Only digests.c uses these fields. */
    struct digest_check {
        raft_index index; /* of the digest that waits to be compared, or 0 */
        uint64_t digest;
        raft_index differs_at; /* 0 unless the last comparison has failed */
    } check;

    /* Only transfer.c uses these fields: see BACKOFF_TIMEOUTS_MIN. */
    unsigned backoff_timeouts;
    uint64_t backoff_end_ms;
};

/* Returns the row of a member, even if it has expired, or NULL. */
struct member_report *node_report_of(const struct node *n, raft_id id);
/* The number of rows, expired ones included. */
size_t node_report_count(const struct node *n);
/* Returns the row with index i, which must be below that number. */
struct member_report *node_report_at(const struct node *n, size_t i);
/* Returns the last report of a member, or NULL if it is missing or expired. */
const Pawl__Peer__V1__Report *node_current_report(const struct node *n,
                                                  raft_id id);

/* ---- for the other parts of the node ------------------------------------- */

struct node_reports *node_reports_new(void);
void node_reports_free(struct node_reports *t);
/* Store an encoded report, which is borrowed. An invalid one is ignored. */
void node_reports_put(struct node *n, raft_id from, struct slice encoded);
/* The connection to a member was lost, so that member may have restarted. Its
 * digest and its request for leadership no longer count. */
void node_reports_link_lost(struct node *n, raft_id id);
/* Mark the reports that are overdue, and remove those of former members. */
void node_reports_expire(struct node *n, uint64_t now_ms);

#endif
