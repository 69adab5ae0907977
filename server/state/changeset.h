/*
 * changeset.h - the changes that the applier has made, as rows in the order in
 * which state.db gets them. The applier writes a changeset on the main thread,
 * and statedb reads it on the state thread. It never leaves the process, so its
 * format may change with any release, and a reader need not validate it.
 */
#ifndef PAWL_CHANGESET_H
#define PAWL_CHANGESET_H

#include <sys/queue.h>

#include "raft/raft.h"
#include "server/auth/auth.h"
#include "server/kv/kv.h"
#include "server/state/guard.h"
#include "server/state/lease.h"
#include "server/state/revmeta.h"

enum changeset_kind {
    CHANGESET_KV = 1,
    CHANGESET_LEASE_GRANTED,
    /* Fixed, because kinds are part of the digest. */
    CHANGESET_LEASE_REVOKED = 4,
    CHANGESET_MEMBERS_CLEARED, /* the rows of the new list follow */
    CHANGESET_MEMBER,          /* a new or changed member */

    /* Raft's encoded configuration. It is not in the digest. */
    CHANGESET_CONFIGURATION,

    /* Only member.id is set. The id may already be stored. */
    CHANGESET_MEMBER_REMOVED,
    /* A change that compaction has removed. It is not in the digest, because
     * members remove changes at different times. */
    CHANGESET_KV_REMOVED,
    /* A lease's expiry time, or with id 0 the lease time. */
    CHANGESET_LEASE_TIME,
    CHANGESET_AUTH,    /* a user or role, new, changed or deleted */
    CHANGESET_ALARM,   /* an alarm was activated or deactivated */
    CHANGESET_GUARD,   /* a guard was added, or removed if lock is empty */
    CHANGESET_REVMETA, /* revision metadata; revision 0: the uptime */
    /*
     * Revision metadata that compaction has removed. Only revmeta.revision is
     * set. It is not in the digest.
     */
    CHANGESET_REVMETA_REMOVED,
    /* A slot of a session, as of the end of the changeset. It is not in the
     * digest, which includes each write to the slot instead. */
    CHANGESET_SLOT,
    CHANGESET_SLOT_REMOVED, /* only slot.lease and slot.slot are set */
    CHANGESET_LEVEL,        /* the cluster's feature level has risen */
    CHANGESET_RETENTION,    /* a retained prefix, a gap, or their limit */
};

/* A struct member (applier.h) in the form in which it is stored. */
struct changeset_member {
    uint64_t id;
    bool is_learner, auto_promote;
    /* The member that the promotion of this one removes, or 0. */
    uint64_t replaces;
    struct slice name;
    struct slice peer_urls, client_urls; /* separated by line feeds */
    struct slice peer_key;               /* empty until published */
};

/* One change to write to state.db. kind selects the member of the union. */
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
            int64_t id, ms; /* ms is 0 if the recorded expiry was removed */
        } lease_time;
        struct changeset_member member;
        struct slice configuration;
        /* A key-value change that compaction has removed. */
        struct kv_position removed;
        struct revmeta_record revmeta;
        struct guard guard;
        struct retention_row retention;
        struct auth_record auth;
        struct lease_slot slot;
        /* The feature level of the cluster. */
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
    /* FIELD_ID is a number that is shown in hexadecimal. */
    enum { FIELD_NUMBER, FIELD_ID, FIELD_TEXT, FIELD_BYTES } type;
    size_t offset, size; /* in struct changeset_row; size 0 ends the list */
};

struct changeset_value {
    int64_t number;      /* the number; for a text or bytes, the size */
    struct slice string; /* the text or bytes; empty for a number or id */
};

const struct changeset_field *changeset_fields(enum changeset_kind kind);
/* Get one value for each field of a row, and return how many. Strings are
 * borrowed. */
size_t changeset_get_values(const struct changeset_row *row,
                            struct changeset_value *values);
void changeset_set_values(struct changeset_row *row, enum changeset_kind kind,
                          const struct changeset_value *values);

struct changeset {
    raft_index index;  /* the last applied entry */
    raft_term term;    /* the term of that entry */
    uint64_t checksum; /* the checksum of that entry */
    int64_t revision;  /* kv_revision() after that entry */
    int64_t compacted; /* kv_compacted() after that entry */
    uint64_t digest;   /* applier_digest() after that entry */
    STAILQ_HEAD(changeset_pages, changeset_page) pages;
    struct changeset_page *last;
    size_t bytes; /* total size of the rows */
    /* How much more than `bytes` the rows may use in state.db. */
    size_t extra_disk_bytes;
    /* state.db must be checkpointed after the write. The node sets this. */
    bool needs_checkpoint;
};

/* A page holds only whole rows. A changeset grows by pages, so that nothing is
 * copied: a large delete has megabytes of rows. */
struct changeset_page {
    STAILQ_ENTRY(changeset_page) link;
    size_t size, capacity;
    uint8_t data[];
};

struct changeset *changeset_new(void);
void changeset_free(struct changeset *c); /* accepts NULL */
raft_index changeset_index(const struct changeset *c);
/*
 * Append a row, and return the number that it adds to the digest. The digest is
 * a sum, so it does not depend on the order of rows. But it must depend on
 * which entry made a change, so the caller passes the index of that entry. For
 * a change of a key the caller passes 0, because the revision identifies the
 * entry.
 */
uint64_t changeset_append(struct changeset *c, const struct changeset_row *row,
                          raft_index entry);
/* Returns what n numbers of an entry add to the digest, for a change that has
 * no row. */
uint64_t changeset_digest(const uint64_t *numbers, size_t n, raft_index entry);
/* Iterate over the rows in order; *at must start as all zero. Returns false at
 * the end. The slices of a row point into the changeset. */
struct changeset_iterator {
    const struct changeset_page *page;
    /* The byte offset of the next row in the page. */
    size_t at;
};
bool changeset_next(const struct changeset *c, struct changeset_iterator *at,
                    struct changeset_row *row);

#endif
