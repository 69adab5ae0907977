/*
 * changeset.h - what the applier changed, as rows in the order in which
 * state.db gets them. Written by the applier on the main thread, read by
 * statedb on the state thread; it stays in one process, so its form may change
 * with any release, and a reader may trust it.
 */
#ifndef PAWL_CHANGESET_H
#define PAWL_CHANGESET_H

#include <sys/queue.h>

#include "raft/raft.h"
#include "server/auth/auth.h"
#include "server/kv/kv.h"
#include "server/state/guard.h"
#include "server/state/lease.h"
#include "server/state/stamps.h"

enum changeset_kind {
    CHANGESET_KV = 1,
    CHANGESET_LEASE_GRANTED,
    CHANGESET_LEASE_REVOKED = 4, /* the numbers are part of the digest */
    CHANGESET_MEMBERS_CLEARED,   /* the rows of the new list follow */
    CHANGESET_MEMBER,            /* new or changed */
    CHANGESET_CONFIGURATION,     /* Raft's, encoded; not in the digest */
    CHANGESET_MEMBER_REMOVED,    /* member.id alone; it may be known already */
    CHANGESET_KV_REMOVED,        /* by compaction; not in the digest, since each
                                    member removes in its own time */
    CHANGESET_LEASE_TIME, /* the end of a lease, or with id 0 the lease time */
    CHANGESET_AUTH,       /* a user or role, new, changed or deleted */
    CHANGESET_ALARM,      /* activated or deactivated */
    CHANGESET_GUARD,      /* added; or removed, if its lock is empty */
    CHANGESET_STAMP,      /* a new one, or with revision 0 the uptime */
    CHANGESET_STAMP_REMOVED, /* stamp.revision alone; as CHANGESET_KV_REMOVED */
    CHANGESET_SLOT, /* of a session, as of the end of the changeset; not in the
                       digest, which has each write in it instead */
    CHANGESET_SLOT_REMOVED, /* slot.lease and slot.slot alone */
    CHANGESET_LEVEL,        /* the level of the cluster has risen */
};

struct changeset_member {
    uint64_t id;
    bool is_learner, auto_promote;
    uint64_t replaces;
    struct slice name;
    struct slice peer_urls, client_urls; /* one a line */
    struct slice peer_key;               /* empty until published */
};

struct changeset_row {
    enum changeset_kind kind;
    union {
        struct kv_change kv;
        struct {
            int64_t id, ttl_s;
            raft_index granted_index;
            struct lease_owner owner;
        } lease;
        struct {
            int64_t id, ms; /* ms 0: the lease has no recorded end any more */
        } lease_time;
        struct changeset_member member;
        struct slice configuration;
        struct kv_place removed;
        struct stamp stamp;
        struct guard guard;
        struct auth_record auth;
        struct lease_slot slot;
        unsigned level;
        struct {
            uint64_t member;
            int64_t type;
            bool is_active;
        } alarm;
    };
};

/*
 * Each kind of row is a list of fields. Code that copies, stores or sums rows
 * goes through that list, and so needs no case for each kind.
 */
#define CHANGESET_FIELDS_MAX 9

struct changeset_field {
    /* An id is a number that people know in hexadecimal. */
    enum { FIELD_NUMBER, FIELD_ID, FIELD_TEXT, FIELD_BYTES } type;
    size_t offset, size; /* in struct changeset_row; size 0 ends the list */
};

struct changeset_value {
    int64_t number;      /* of a text or bytes: the size */
    struct slice string; /* of a number or id: empty */
};

const struct changeset_field *changeset_fields(enum changeset_kind kind);
/* One value for each field; returns how many. Strings are borrowed. */
size_t changeset_get_values(const struct changeset_row *row,
                            struct changeset_value *values);
void changeset_set_values(struct changeset_row *row, enum changeset_kind kind,
                          const struct changeset_value *values);

struct changeset {
    raft_index index;  /* applied up to here ... */
    raft_term term;    /* ... the term of that entry */
    uint64_t checksum; /* ... and its checksum */
    int64_t revision;  /* the store's after it */
    int64_t compacted; /* kv_compacted() after it */
    uint64_t digest;   /* applier_digest() after it */
    STAILQ_HEAD(changeset_pages, changeset_page) pages;
    struct changeset_page *last;
    size_t bytes; /* of all rows */
};

/* Rows, whole ones. To grow by pages copies nothing: a large delete has
 * megabytes of rows. */
struct changeset_page {
    STAILQ_ENTRY(changeset_page) link;
    size_t size, capacity;
    uint8_t data[];
};

struct changeset *changeset_new(void);
void changeset_free(struct changeset *c); /* NULL is fine */
raft_index changeset_index(const struct changeset *c);
/*
 * Returns what the row adds to the digest: a sum, so it is the same in whatever
 * order rows come. What must count is which entry a row is of: a change of a
 * key shows that by its revision, for others the caller passes the entry.
 */
uint64_t changeset_append(struct changeset *c, const struct changeset_row *row,
                          raft_index entry);
/* What n numbers of that entry add to the digest, without a row. */
uint64_t changeset_digest(const uint64_t *numbers, size_t n, raft_index entry);
/*
 * Rows in order: *at starts as all zero. False at the end. Slices point into
 * the changeset.
 */
struct changeset_place {
    const struct changeset_page *page;
    size_t at;
};
bool changeset_next(const struct changeset *c, struct changeset_place *at,
                    struct changeset_row *row);

#endif
