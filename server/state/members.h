/*
 * members.h - the member list in the state machine: their ids and roles from
 * the Raft configuration, and the names, URLs and keys that they have
 * published. Main thread.
 */
#ifndef PAWL_MEMBERS_H
#define PAWL_MEMBERS_H

#include "server/state/applier.h"

/* Zero-initialised is empty. */
struct members {
    struct member *list; /* ascending by id */
    size_t n;
    uint64_t *removed; /* ids of removed members; ascending */
    size_t n_removed;
};

void members_release(struct members *ms);
struct member *members_find(const struct members *ms, uint64_t id);
/* Store a copy of m. It replaces the member with the same id. */
void members_put(struct members *ms, const struct member *m);
/* Call members_put() for each member of a message. */
void members_put_all(struct members *ms, Pawl__Command__V1__Member *const *list,
                     size_t n);
void members_put_removed(struct members *ms, uint64_t id);
/*
 * A label for log lines: the id of a member, and its name if it has one. It is
 * returned by value, so it can be used as an argument: members_label(ms,
 * id).text
 */
struct member_label {
    char text[96]; /* a long name is truncated */
};
struct member_label members_label(const struct members *ms, uint64_t id);
bool members_is_removed(const struct members *ms, uint64_t id);
/*
 * Make the servers of a configuration the members. Members that it no longer
 * has are recorded as removed. Names and URLs come from list, the decoded field
 * extra of the configuration. If list is missing a name or client URLs that a
 * member has published, these are kept. A known peer key is never replaced.
 */
void members_update(struct members *ms, const struct raft_configuration *c,
                    const Pawl__Command__V1__MemberList *list);
/* Decode the field extra of a configuration. Returns NULL if it is
 * malformed. */
Pawl__Command__V1__MemberList *
members_decode(const struct raft_configuration *c, struct arena *arena);

/* The values that a cluster gets when it is created, in addition to its random
 * id. Each of its configurations has a copy. */
struct cluster_identity {
    /* The hash of --initial-cluster and its token. --force-new-cluster keeps
     * it. */
    uint64_t flags_hash;
    uint64_t token_hash; /* of --initial-cluster-token alone */
    uint64_t cookie;     /* a random number that only members know */
};
/* Returns all zero if c has no identity, as on a new member that has no
 * configuration yet. */
struct cluster_identity members_identity(const struct raft_configuration *c);
/* Add the identity to c->extra, which is from members_encode(). */
void members_add_identity(struct raft_configuration *c,
                          struct cluster_identity identity);
/* Returns true if the member is in c, with any role. */
bool members_is_configured(const struct raft_configuration *c, uint64_t id);

/* Fill a message with m; strings are borrowed. */
void member_fill(Pawl__Command__V1__Member *to, const struct member *m);
/* Returns the peer_key of m, borrowed, or an empty slice if it is unknown. */
struct slice member_key(const struct member *m);
/* Returns true if key is the peer key of m, and false if m has no key yet. */
bool member_has_key(const struct member *m, struct slice key);
bool member_has_url(const struct member *m, const char *url);
/* Does one of the peer URLs of m have this host:port? */
bool member_has_address(const struct member *m, const char *wanted);
/* A key whose size is not PEER_KEY_BYTES is ignored. */
void member_set_key(struct member *m, struct slice key);

/* Join URLs with line feeds, and split such a string again. The results are in
 * the arena. */
struct slice urls_join(char *const *urls, size_t n, struct arena *arena);
char **urls_split(struct slice text, struct arena *arena, size_t *n);

#endif
