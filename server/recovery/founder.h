/*
 * founder.h - a member that founds a cluster alone has no member to ask whether
 * it had data before. Only a call from a member of its former cluster shows
 * that. This decides when such a caller is believed: SECURITY.md,
 * "A sole founding member". Main thread.
 */
#ifndef PAWL_FOUNDER_H
#define PAWL_FOUNDER_H

#include "server/node/node.h"

/* Zero-initialised: only this machine reaches the peer port, without a
 * secret. */
struct founder_config {
    bool is_exposed;    /* other machines can reach the peer port */
    bool authenticates; /* each caller has the secret, or a certificate */
};

struct founder {
    struct founder_config config;
    uint64_t ticks_left; /* in which any caller is believed */
};

/* At each start, before the node has applied an entry. */
void founder_init(struct founder *f, const struct founder_config *config,
                  const struct raft *r, const struct node_config *node);
void founder_tick(struct founder *f);

bool founder_believes_callers(const struct founder *f, struct node *n);
/* True: accept no client yet. */
bool founder_is_waiting(const struct founder *f);

/* Log what the operator has to do after the note DATADIR_REJECTED. */
void founder_log_rejection(const char *data_dir);

#endif
