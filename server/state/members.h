/*
 * members.h - the list of members in the state machine: from the Raft
 * configuration, and what members published. Main thread.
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
/* The same for each member of a message. */
void members_put_all(struct members *ms, Pawl__Command__V1__Member *const *list,
                     size_t n);
void members_put_removed(struct members *ms, uint64_t id);
/* For log lines: the id, and the name if there is one. A value, so that it can
 * stand in a call: members_label(ms, id).text */
struct member_label {
    char text[96]; /* a long name is cut */
};
struct member_label members_label(const struct members *ms, uint64_t id);
bool members_is_removed(const struct members *ms, uint64_t id);
/*
 * The configuration's servers become the members, and those that it does not
 * name any more the removed. Names and URLs come from list, the configuration's
 * extra; a name or client URLs that a member published and list does not give
 * are kept. Of two keys, the first one stays.
 */
void members_update(struct members *ms, const struct raft_configuration *c,
                    const Pawl__Command__V1__MemberList *list);
/* A configuration's extra. NULL if it does not parse. */
Pawl__Command__V1__MemberList *
members_decode(const struct raft_configuration *c, struct arena *arena);

/* What a cluster gets when it is created, beside its random id. Each of its
 * configurations has a copy. */
struct cluster_identity {
    /* Of --initial-cluster and its token; --force-new-cluster keeps it. */
    uint64_t flags_hash;
    uint64_t cookie;   /* a random number that only members know */
    bool is_recovered; /* by a restore, or by --force-new-cluster */
};
/* Zero if c has none: a new member has no configuration yet. */
struct cluster_identity members_identity(const struct raft_configuration *c);
/* Add the identity to c->extra, which is from members_encode(). */
void members_add_identity(struct raft_configuration *c,
                          struct cluster_identity identity);
/* Is this member in c, with any role? */
bool members_is_configured(const struct raft_configuration *c, uint64_t id);

/* Fill a message with m; strings are borrowed. */
void member_fill(Pawl__Command__V1__Member *to, const struct member *m);
/* A copy on the heap; member_release() frees it. */
struct member member_copy(const struct member *m);
void member_release(struct member *m);
/* Its peer_key; empty if it is unknown. Borrowed. */
struct slice member_key(const struct member *m);
/* False, too, if m has none. */
bool member_has_key(const struct member *m, struct slice key);
bool member_has_url(const struct member *m, const char *url);
/* A key of another size is ignored. */
void member_set_key(struct member *m, struct slice key);

/* URLs as one text, one a line, and back (arrays from the arena). */
struct slice urls_join(char *const *urls, size_t n, struct arena *arena);
char **urls_split(struct slice text, struct arena *arena, size_t *n);

#endif
