/*
 * join.h - decides which member a server is at its first start. The server asks
 * the others, in rounds (identify.h), until one of these cases applies
 * (README.md). Main thread.
 *
 *     no listed server is in a cluster    on request, one of them bootstraps it
 *     a cluster lists this server as a member that
 *         has never run                   the server is that member
 *         has run before                  that member has lost its log, so the
 *                                         server asks to replace it (F6)
 */
#ifndef PAWL_JOIN_H
#define PAWL_JOIN_H

#include "server/join/bootstrap.h"
#include "server/join/identify.h"

/* All pointers are borrowed until joiner_free(). */
struct join_config {
    /* This server's Identify service, which reports that it has no data. */
    struct identify *identify;
    /* The servers to ask, including this one, ascending by id. */
    const struct member *servers;
    size_t n_servers;
    /* The initial members of a new cluster, ascending by id. They are the
     * servers, unless a restore has named only some of them. */
    const struct member *initial_members;
    size_t n_initial_members;
    struct member self;               /* id and name are as in servers */
    bool joins_existing;              /* --initial-cluster-state existing */
    struct bootstrap_marker restored; /* its revision is 0 without a restore */
};

enum [[nodiscard]] join_outcome {
    JOIN_WAITING,
    JOIN_DONE,
    JOIN_REMOVED, /* this initial member was removed from its cluster */
    JOIN_FAILED,
};

struct join_result {
    /* These fields are set for JOIN_DONE. */
    uint64_t cluster_id, member_id;
    struct members members;     /* the members, with their keys */
    struct bootstrap bootstrap; /* the cluster's first entries; may be empty */
    /* One line: what the server waits for (JOIN_WAITING), or why it has failed
     * (JOIN_FAILED). */
    char text[512];
};

void join_result_release(struct join_result *r);

/* The key of this server must be on disk already, because its responses contain
 * the key from now on. */
struct joiner *joiner_new(const struct join_config *config);
void joiner_free(struct joiner *j); /* NULL is fine */
/* Call joiner_step() in each event loop iteration, at least every JOIN_STEP_MS,
 * until it returns an outcome other than JOIN_WAITING. Do not call it from a
 * callback. Pass the same out each time, zero-initialised at first. */
#define JOIN_STEP_MS 50
enum join_outcome joiner_step(struct joiner *j, struct join_result *out);

#endif
