/*
 * join.h - decides which member a server is at its first start. The server asks
 * the others, in rounds, until one of these cases applies (README.md). Main
 * thread.
 *
 *     The server is a founding member, and
 *         no other one has data       the founder with the lowest id creates
 *                                     the cluster; the others wait for it.
 *                                     None does once a caller has shown that a
 *                                     founder has lost its data
 *         is listed with its key      it is that member
 *         is listed with another key  it continues as a joining member
 *         a cluster has other flags   it continues as a joining member
 *     The server joins, and the member with its peer URLs
 *         has no key yet              the server is that member
 *         has another key             that member has lost its data, so the
 *                                     server asks to replace it (F6)
 */
#ifndef PAWL_JOIN_H
#define PAWL_JOIN_H

#include "server/join/founding.h"
#include "server/join/identify.h"

/* All pointers are borrowed until joiner_free(). */
struct join_config {
    /* This server's Identify service, which will report "no data". */
    struct identify *identify;
    /* The founding members, ascending by id. For a joining member, the members
     * to ask. */
    const struct member *servers;
    size_t n_servers;
    struct member self; /* id and name are as in servers */
    bool is_founder;
    /* With waits_for_init, the creator is not the founder with the lowest id,
     * but the one that has_init: the operator has run `pawld --init` for it. */
    bool waits_for_init, has_init;
    struct founding_note restored; /* its revision is 0 without a restore */
};

enum join_outcome {
    JOIN_WAITING,
    JOIN_DONE,
    JOIN_REMOVED, /* this founding member was removed from its cluster */
    JOIN_FAILED,
};

struct join_result {
    /* These fields are set for JOIN_DONE. */
    uint64_t cluster_id, member_id;
    struct members members;   /* the members, with their keys */
    struct founding founding; /* the cluster's first entries; may be empty */
    /* One line: what the server waits for (JOIN_WAITING), or why it has failed
     * (JOIN_FAILED). */
    char text[512];
};

void join_result_release(struct join_result *r);

/* The key of this server must be on disk already, because its responses contain
 * the key from now on. */
struct joiner *joiner_new(const struct join_config *config);
void joiner_free(struct joiner *j); /* NULL is fine */
/* Call joiner_step() in each round of the loop, at least every JOIN_STEP_MS,
 * until it returns an outcome other than JOIN_WAITING. Do not call it from a
 * callback. Pass the same out each time, zero-initialised at first. */
#define JOIN_STEP_MS 50
enum join_outcome joiner_step(struct joiner *j, struct join_result *out);

#endif
