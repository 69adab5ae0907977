/*
 * model.h - a second implementation of the state machine: keys, leases and
 * locks in plain arrays, simple rather than fast, to compare with.
 *
 * It applies every committed entry once. For each index it keeps the expected
 * response and a hash of the whole content, and for each key all revisions. It
 * shares no code with server/ except the encoding of commands.
 */
#ifndef TESTS_SIM_MODEL_H
#define TESTS_SIM_MODEL_H

#include "etcd/rpc.pb-c.h"
#include "proto/base/base.h"
#include "proto/base/status.h"
#include "raft/raft.h"

#define MODEL_KEY_SIZE 48 /* longer keys are truncated */
#define MODEL_LOCKS_MAX 16
#define MODEL_HOLDERS_MAX 256

/* The modes that clients use. Only their values are known, without an owner. */
enum model_mode { MODE_EXCLUSIVE, MODE_SHARED, MODE_TWO, MODE_THREE };
#define MODEL_MODES 4
extern const struct model_mode_row {
    const char *value;
    size_t limit; /* maximum number of holders */
} model_modes[MODEL_MODES];

/* A version of a key, either the newest or an earlier one. */
struct model_pair {
    char key[MODEL_KEY_SIZE];
    uint64_t value; /* hash of its bytes */
    bool deleted;
    int64_t create_revision, mod_revision, version, lease;
};

/* The expected result of a command. */
struct model_outcome {
    uint64_t member, incarnation, request;
    enum status status;
    int64_t revision;
    /* For a put or delete: the hash of the previous value, or 0. */
    uint64_t previous;
    int64_t deleted;
    uint64_t answer;            /* txn: model_txn_answer() of its response */
    bool has_failed_comparison; /* txn: it executed its failure operations */
    /* lock acquire */
    bool acquired, queued;
    int64_t lease, token, holder_token;
    /* lock release */
    bool released, holds;
    int64_t granted;  /* the lease that was granted */
    int64_t expired;  /* a lease that this command expired */
    uint64_t content; /* hash of all keys and leases after it */
    bool is_own;      /* proposed by a member, not a client */
    size_t retention; /* the one after it, in model.retentions */
};

struct model_lease {
    int64_t id, ttl_s;
    raft_index granted_index;
    /* The last write of its session. Clients use one slot. */
    int64_t sequence;
    raft_index written_index;
};

/* The holders of one lock. */
struct model_lock {
    char name[MODEL_KEY_SIZE];
    struct model_pair holders[MODEL_HOLDERS_MAX]; /* the oldest first */
    size_t n_holders;
};

struct model_guard {
    char prefix[MODEL_KEY_SIZE], lock[MODEL_KEY_SIZE];
};

#define MODEL_PREFIXES_MAX 12

struct model_prefix {
    char prefix[MODEL_KEY_SIZE];
    int64_t compacted;
};

/* How far the history is compacted. Each revision is -1 at first. */
struct model_retention {
    int64_t compacted; /* below it, only retained prefixes can be read */
    struct model_prefix prefixes[MODEL_PREFIXES_MAX]; /* in no order */
    size_t n_prefixes;
    int64_t limit_bytes;
};

#define MODEL_MEMBERS_MAX 64

struct model_member {
    raft_id id;
    uint64_t key; /* the first bytes of its first key; 0: none yet */
};

struct model {
    raft_index index;
    raft_term term;
    int64_t revision;
    struct model_retention retention;
    struct model_retention *retentions; /* all that it has been, in order */
    size_t n_retentions, retentions_capacity;
    struct model_pair *pairs; /* live, in key order */
    size_t n_pairs, pairs_capacity;
    struct model_pair *past; /* all changes, in order */
    size_t n_past, past_capacity;
    struct model_lease *leases;
    size_t n_leases, leases_capacity;
    struct model_lock locks[MODEL_LOCKS_MAX];
    size_t n_locks;
    struct model_guard guards[MODEL_LOCKS_MAX];
    size_t n_guards;
    struct model_member members[MODEL_MEMBERS_MAX];
    size_t n_members;
    uint64_t content;
    struct model_outcome *outcomes; /* by index */
    size_t outcomes_capacity;
};

void model_init(struct model *m);
void model_release(struct model *m);

/*
 * Apply the next committed entry. Its outcome stays in m->outcomes[e->index].
 */
const struct model_outcome *model_apply(struct model *m,
                                        const struct raft_entry *e);

/* The pair as of this revision, or NULL if the key did not exist. */
const struct model_pair *model_at(const struct model *m, const char *key,
                                  int64_t revision);
/*
 * Does kv, which a member sent, equal p? For a deletion, only the key and the
 * revision are compared.
 */
bool model_is_pair(const struct model_pair *p, const Mvccpb__KeyValue *kv);
/*
 * The pair below NAME/ with the lowest create_revision, as of a revision: the
 * holder of that lock, or the leader. Returns false if there is no such pair.
 */
bool model_oldest(const struct model *m, const char *name, int64_t revision,
                  struct model_pair *oldest);
/*
 * The pairs from key up to end as of a revision, in key order. An empty end
 * selects the key alone. A view must be released.
 */
struct model_view {
    const struct model_pair *pairs;
    size_t n;
    struct model_pair *memory;
};
void model_view(const struct model *m, const char *key, const char *end,
                int64_t revision, struct model_view *v);
void model_view_release(struct model_view *v);
/*
 * Count the pairs with this prefix as of a revision, and hash them in key order
 * with model_mix().
 */
size_t model_range(const struct model *m, const char *prefix, int64_t revision,
                   uint64_t *hash);
/*
 * Execute a read-only transaction as of a revision. *answer gets a hash of the
 * response, except for the revisions in its headers. With ST_COMPACTED, it is
 * the hash from before the compaction.
 */
enum status model_read(struct model *m, const Etcdserverpb__TxnRequest *rq,
                       int64_t revision, uint64_t *answer);
uint64_t model_txn_answer(const Etcdserverpb__TxnResponse *rs);
uint64_t model_mix(uint64_t hash, struct slice key, uint64_t value,
                   int64_t create_revision, int64_t mod_revision,
                   int64_t version, int64_t lease);
uint64_t model_value(const void *data, size_t size);

/*
 * The contribution of one pair or lease to a content hash, which is the sum of
 * them.
 */
uint64_t model_pair_part(struct slice key, uint64_t value,
                         int64_t create_revision, int64_t mod_revision,
                         int64_t version, int64_t lease);
uint64_t model_lease_part(int64_t id, int64_t ttl_s);

/* The retention after this entry, or the newest one if the entry is not
 * committed. The pointer is valid until the next entry is applied. */
const struct model_retention *model_retention_at(const struct model *m,
                                                 raft_index index);
/* Returns NULL if exactly this prefix is not retained. */
const struct model_prefix *model_find_prefix(const struct model_retention *r,
                                             const char *prefix);
/* The oldest revision at which a range or a watch, but not a transaction, can
 * read the keys from key up to end. An empty end selects the key alone. */
int64_t model_compacted(const struct model_retention *r, const char *key,
                        const char *end);
/* The number of changes that remain when all compacted ones are removed. */
size_t model_count_stored(const struct model *m);

enum model_mode model_mode_of(uint64_t value);

/* Has this member published its key? */
bool model_has_key(const struct model *m, raft_id id);

const struct model_lease *model_lease(const struct model *m, int64_t id);

#endif
