/*
 * join.h - which member is a server at its first start? It asks the others in
 * rounds until that is decided: README.md, "Identity". Main thread.
 *
 *     a founding member
 *         no other one has data    the one with the lowest id creates the
 *                                  cluster; the others wait for it
 *         listed with this key     it is that member
 *         listed with another key  it continues as a joining member
 *     a joining member: the member with its peer URLs
 *         has no key yet           it is that member
 *         has another key          it has lost its data, and requests a new
 *                                  member in place of that one (F6)
 */
#ifndef PAWL_JOIN_H
#define PAWL_JOIN_H

#include "server/join/founding.h"
#include "server/join/identify.h"

/* All pointers are borrowed until joiner_free(). */
struct join_config {
    struct identify *identify; /* of this server; reports that it has no data */
    /* The founding members, ascending by id; or the members to ask. */
    const struct member *servers;
    size_t n_servers;
    struct member self; /* its id and name in servers; its peer URLs and key */
    bool is_founder;
    struct founding_note restored; /* its revision is 0 without a restore */
};

enum join_outcome {
    JOIN_WAITING,
    JOIN_DONE,
    JOIN_REMOVED, /* this founding member was removed from its cluster */
    JOIN_FAILED,
};

struct join_result {
    /* JOIN_DONE */
    uint64_t cluster_id, member_id;
    struct members members;   /* with their keys */
    struct founding founding; /* the first entries of its log; may be none */
    /* JOIN_WAITING: for what, in one line. JOIN_FAILED: why. */
    char text[512];
};

void join_result_release(struct join_result *r);

/* The key must be on disk: the responses of this server name it from now on. */
struct joiner *joiner_new(const struct join_config *config);
void joiner_free(struct joiner *j); /* NULL is fine */
/*
 * Call it in each turn of the loop, at least every JOIN_STEP_MS, until it
 * returns another outcome than JOIN_WAITING; not from inside a callback. out is
 * the same each time, and zero-initialised at first.
 */
#define JOIN_STEP_MS 50
enum join_outcome joiner_step(struct joiner *j, struct join_result *out);

#endif
