/*
 * retention.h - the limit for the history of retained prefixes
 * (kv/retention.h), which the leader enforces. Main thread.
 */
#ifndef PAWL_NODE_RETENTION_H
#define PAWL_NODE_RETENTION_H

#include "server/node/base.h"

struct node_retention {
    uint64_t bytes; /* the history of all retained prefixes */
    /* The limit that the quotas give. If it has fallen, the previous limit
     * still applies for a day. */
    uint64_t limit_bytes;
    const struct retained *largest; /* borrowed; NULL: bytes is 0 */
};
/* The result is valid until the next entry is applied. */
struct node_retention node_retention(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

/* The times are those of node_boot_ms(). Initially all zero. */
struct retention_timers {
    uint64_t check_ms; /* when the next check is due */
    uint64_t lower_ms; /* when a lower limit takes effect; 0: none is pending */
};
/* On the leader, propose a new limit or a compaction of a prefix, if one is
 * due. Every member must call this, because each keeps the timers. */
void node_retention_tick(struct node *n, struct retention_timers *t);

#endif
