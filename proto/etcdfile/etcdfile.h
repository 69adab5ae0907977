/*
 * etcdfile.h - a backup, which is a snapshot file of etcd: what its buckets
 * hold, and how it is checked and read. README.md has the format.
 *
 *     etcdfile_open()       checks the SHA-256 and the version
 *     etcdfile_each_change(), etcdfile_each()
 *     etcdfile_close()
 *
 * Any thread. The functions block while the disk reads.
 */
#ifndef PAWL_ETCDFILE_H
#define PAWL_ETCDFILE_H

#include <signal.h>

#include "etcd/kv.pb-c.h"
#include "proto/etcdfile/bolt.h"

/* ---- the format ---------------------------------------------------------- */

/* The buckets of a file, ascending by name. */
enum etcdfile_bucket {
    BUCKET_ALARM,
    BUCKET_AUTH,
    BUCKET_ROLES,
    BUCKET_USERS,
    BUCKET_CLUSTER,
    BUCKET_KEY,
    BUCKET_LEASE,
    BUCKET_MEMBERS,
    BUCKET_MEMBERS_REMOVED,
    BUCKET_META,
    BUCKET_PAWL,
    BUCKET_COUNT
};
extern const char *const etcdfile_buckets[BUCKET_COUNT];

/* Keys of the bucket auth. */
#define ETCDFILE_AUTH_ENABLED "authEnabled"
#define ETCDFILE_AUTH_REVISION "authRevision"
/* Keys of the bucket meta. */
#define ETCDFILE_COMPACTED "finishedCompactRev"
#define ETCDFILE_COMPACTING "scheduledCompactRev"
/* Keys of the bucket pawl; the last four are prefixes of keys. */
#define ETCDFILE_CLUSTER_ID "backup/cluster-id"
#define ETCDFILE_FORMAT "backup/format"
#define ETCDFILE_STALE "backup/stale"
#define ETCDFILE_LEVEL "cluster-level/"
#define ETCDFILE_GUARD "guard/"
#define ETCDFILE_RETENTION "retention/"
#define ETCDFILE_REVMETA "stamp/" /* the name in existing backups */

/*
 * The value of ETCDFILE_FORMAT. It is raised if an older pawl would lose data
 * when it reads the file.
 */
#define ETCDFILE_FORMAT_NOW "1"

#define ETCDFILE_HASH_BYTES 32

/* A row of the bucket key. */
struct etcdfile_change {
    /* sub is the position of the change within its revision. */
    int64_t revision, sub;
    bool deleted;
    const Mvccpb__KeyValue *pair; /* for a delete, only the key is set */
};

/* Append a number as etcd does: 8 bytes, big-endian. */
void etcdfile_put_number(struct buffer *to, int64_t number);
/*
 * Remove such a number from the beginning of *from. Returns false if *from is
 * too short.
 */
bool etcdfile_take_number(struct slice *from, int64_t *number);
/*
 * Append the key of a row of the bucket key. A compacted revision is stored in
 * the same form.
 */
void etcdfile_put_revision(struct buffer *to, int64_t revision, int64_t sub,
                           bool deleted);

/* ---- reading ------------------------------------------------------------- */

struct etcdfile {
    struct slice bytes; /* the whole file */
    /*
     * The verified SHA-256 of the file. If it is empty, the file is not a
     * snapshot but the database of a member, and corruption may go unnoticed.
     */
    struct slice hash;
    /*
     * The file was written by pawl, and not opened by etcd since. Otherwise the
     * bucket pawl is ignored, because etcd keeps that bucket but does not
     * update it.
     */
    bool is_of_pawl;
    /* it was saved without a quorum: see BACKUP_NOTE in proto/base/backup.h */
    bool is_stale;
    uint64_t cluster_id; /* of the cluster that saved it; 0: unknown */
    /*
     * The revision of the store and its compacted revision. Both are final
     * after etcdfile_each_change(). compacted is -1 if the store was never
     * compacted.
     */
    int64_t revision, compacted;
    char error[256]; /* the error message; it calls the file "it" */

    struct bolt bolt;
    bool is_mapped;
    /* The action for SIGBUS that is restored when the file is unmapped. */
    struct sigaction previous_action;
};

/*
 * Returns false on failure, and sets f->error. Call etcdfile_close() in any
 * case. A process has one file open at a time, which must not change meanwhile.
 * If the disk fails or the file shrinks, the process prints that and exits with
 * status 1.
 */
bool etcdfile_open(struct etcdfile *f, const char *path);
/* The same for a file in memory, which is borrowed until etcdfile_close(). */
bool etcdfile_open_bytes(struct etcdfile *f, struct slice bytes);
void etcdfile_close(struct etcdfile *f);
/*
 * The revision and cluster id of a file, from a few of its pages; its SHA-256
 * is not checked. Both are 0 if the file is not a backup, or cannot be read. No
 * other file may be open.
 */
struct etcdfile_origin {
    int64_t revision;
    uint64_t cluster_id;
};
struct etcdfile_origin etcdfile_peek(const char *path);

/*
 * Visit the pairs of a bucket, ascending by key. visit returns false for a pair
 * that is invalid. Returns false if the file is corrupt; see f->error.
 */
bool etcdfile_each(struct etcdfile *f, enum etcdfile_bucket bucket,
                   bolt_visit *visit, void *context);

/* The change is valid during the call. */
typedef void etcdfile_visit(void *context, const struct etcdfile_change *c);

/*
 * Visit all changes of keys, in the order of their revisions. Returns false if
 * the file is corrupt.
 */
bool etcdfile_each_change(struct etcdfile *f, etcdfile_visit *visit,
                          void *context);

#endif
