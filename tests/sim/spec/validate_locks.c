/*
 * validate_locks.c - translates applied entries into the actions of locks.h.
 */
#include "tests/sim/spec/validate_locks.h"

#include <inttypes.h>
#include <stdio.h>
#include <uthash.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "tests/sim/check/oracle.h"

typedef int64_t num;
#define LOCKS 64
#define LEASES 16384 /* at the same time */
#define KEYS 16384   /* at the same time */
#include "tests/spec/locks.h"

#define CHANGE(name) PAWL__COMMAND__V1__COMMAND__CHANGE_##name

typedef Pawl__Command__V1__Command command;

struct known_request {
    UT_hash_handle hh;
    num key[3]; /* lease, grant, sequence */
    struct request request;
};

/* A struct data of an earlier time, without the unused parts of its arrays. */
struct saved {
    uint64_t checksum; /* of the entry that has led to it */
    num revision, last_token[LOCKS], n_keys, n_leases;
    struct queued_key *keys;
    struct lease *leases;
};

/* A key in the lock queues of an applier. */
struct real_key {
    struct queued_key key;
    bool holds;
};

struct locks_validator {
    struct locks_validator_config config;
    struct locks_spec spec;
    raft_index index; /* the last entry that was validated */
    num n_clusters;   /* that were started so far */
    bool is_stopped;
    struct arena arena;

    char *names[LOCKS]; /* the index of a name is the number of its lock */
    num n_names;
    struct real_key *real; /* of the applier, in the order of their tokens */
    size_t n_real, real_capacity;
    struct queued_key *grants; /* all so far */
    size_t n_grants, grants_capacity;
    struct known_request *requests;
    struct saved *saved;
    size_t n_saved, saved_capacity;
};

#define FAIL(v, format, ...)                                                   \
    oracle_fail((v)->config.oracle, "locks.h: entry %" PRIu64 ": " format,     \
                (v)->index, __VA_ARGS__)

/* Take an action, which the specification must allow. */
#define STEP(v, action) step(v, action, #action)

static void step(struct locks_validator *v, bool is_allowed, const char *action)
{
    v->config.stats->steps++;
    if (!is_allowed) {
        FAIL(v, "%.*s() requires %s", (int)strcspn(action, "("), action,
             spec_rejection);
    } else if (locks_violation(&v->spec) != nullptr) {
        FAIL(v, "%s", locks_violation(&v->spec));
    }
}

/* ---- the state of an applier --------------------------------------------- */

static num lock_named(struct locks_validator *v, struct slice name)
{
    for (num i = 0; i < v->n_names; i++) {
        if (slice_equal(slice_of_text(v->names[i]), name)) {
            return i;
        }
    }
    ASSERT(v->n_names < LOCKS);
    v->names[v->n_names] = mem_printf("%.*s", (int)name.size, name.data);
    return v->n_names++;
}

/* The lock and the lease in a key that the applier treats as a lock key. */
static struct queued_key parse_key(struct locks_validator *v, struct slice key)
{
    struct slice name = key;

    (void)lock_name_of_key(key, &name); /* else no key will be found */
    return (struct queued_key){.lock = lock_named(v, name),
                               .lease = lock_lease_of_key(key)};
}

/* Lease, mode and token come from the key, so a wrong index cannot hide a
 * change of them. */
static void read_key(struct locks_validator *v, struct applier *a, num lock,
                     const struct lock_key *k)
{
    struct kv_change pair = {};
    uint32_t mode;

    (void)kv_get(applier_kv(a), k->key, &pair); /* else the token is 0 */
    mode = lock_parse_value(pair.value).mode;
    ARRAY_PUSH(v->real, v->n_real, v->real_capacity,
               (struct real_key){{.lock = lock,
                                  .lease = pair.lease,
                                  .mode = mode == LOCK_SHARED ? SHARED : mode,
                                  .token = pair.create_revision},
                                 k->holds});
}

static int compare_real(const void *a, const void *b)
{
    const struct queued_key *x = a, *y = b;
    num difference =
        x->token != y->token ? x->token - y->token : x->lock - y->lock;

    return (difference > 0) - (difference < 0);
}

static void read_queues(struct locks_validator *v, struct applier *a)
{
    const struct locks *locks = applier_locks(a);
    struct slice from = slice_of_text("");
    struct lock_state state;
    struct lock_key k;

    v->n_real = 0;
    while (locks_seek(locks, from, &state)) {
        num lock = lock_named(v, state.name);
        size_t first = v->n_real;

        for (int64_t token = 0; lock_seek_key(locks, state.name, token, &k);
             token = k.token + 1) {
            read_key(v, a, lock, &k);
        }
        if (v->n_real - first != state.queued) {
            FAIL(v, "two keys of %s have one token", v->names[lock]);
        }
        /* With its zero byte, the name is the next possible one. */
        from = slice_of_text(v->names[lock]);
        from.size++;
    }
    ASSERT(v->n_real < KEYS);
    if (v->n_real > 1) {
        qsort(v->real, v->n_real, sizeof *v->real, compare_real);
    }
}

static bool has_real_queues(const struct locks_validator *v,
                            const struct queued_key *keys, num n)
{
    bool is_equal = (size_t)n == v->n_real;

    for (num i = 0; i < n && is_equal; i++) {
        is_equal = memcmp(&keys[i], &v->real[i].key, sizeof *keys) == 0;
    }
    return is_equal;
}

static bool has_real_leases(struct applier *a, const struct lease *leases,
                            num n)
{
    const struct leases *real = applier_leases(a);
    bool is_equal = (size_t)n == leases_count(real);

    for (num i = 0; i < n && is_equal; i++) {
        is_equal =
            lease_exists(real, leases[i].id) &&
            lease_is_orphaned(real, leases[i].id) == leases[i].is_orphaned;
    }
    return is_equal;
}

static void compare_states(struct locks_validator *v, struct applier *a)
{
    const struct data *d = &v->spec.data;
    const char *difference =
        d->revision != kv_revision(applier_kv(a))      ? "revision"
        : !has_real_leases(a, d->leases, d->n_leases)  ? "leases"
        : !has_real_queues(v, d->queue.at, d->queue.n) ? "lock queues"
                                                       : nullptr;

    for (num i = 0; i < d->queue.n && difference == nullptr; i++) {
        if (holds(&d->queue, &d->queue.at[i]) != v->real[i].holds) {
            difference = "holders";
        }
    }
    if (difference != nullptr) {
        FAIL(v, "no action explains the applier's %s", difference);
    }
}

/* ---- earlier states ------------------------------------------------------ */

static void *copy_of(const void *items, num n, size_t size)
{
    return memcpy(mem_alloc((size_t)n + 1, size), items, (size_t)n * size);
}

static void save(struct locks_validator *v, uint64_t checksum)
{
    const struct data *d = &v->spec.data;
    struct saved s = {
        .checksum = checksum,
        .revision = d->revision,
        .n_keys = d->queue.n,
        .n_leases = d->n_leases,
        .keys = copy_of(d->queue.at, d->queue.n, sizeof *s.keys),
        .leases = copy_of(d->leases, d->n_leases, sizeof *s.leases),
    };

    memcpy(s.last_token, d->last_token, sizeof s.last_token);
    ARRAY_PUSH(v->saved, v->n_saved, v->saved_capacity, s);
}

static void go_back_to(struct locks_validator *v, const struct saved *s)
{
    struct data *d = mem_alloc(1, sizeof *d);

    d->revision = s->revision;
    d->queue.n = s->n_keys;
    d->n_leases = s->n_leases;
    memcpy(d->last_token, s->last_token, sizeof s->last_token);
    memcpy(d->queue.at, s->keys, (size_t)s->n_keys * sizeof *s->keys);
    memcpy(d->leases, s->leases, (size_t)s->n_leases * sizeof *s->leases);
    STEP(v, go_back(&v->spec, d));
    free(d);
}

static bool is_in_state(const struct locks_validator *v, struct applier *a,
                        const struct saved *s)
{
    return s->revision == kv_revision(applier_kv(a)) &&
           has_real_queues(v, s->keys, s->n_keys) &&
           has_real_leases(a, s->leases, s->n_leases);
}

/* ---- commands ------------------------------------------------------------ */

/* A new cluster may use the indexes of the old one again. A session also has
 * the cluster id, so this number includes the cluster. */
static num grant_number(const struct locks_validator *v, raft_index index)
{
    return (v->n_clusters << 40) + (num)index;
}

static struct request *request_of(struct locks_validator *v, const command *c)
{
    const Pawl__Command__V1__Sequence *s = c->sequence;
    const num key[] = {s->lease, grant_number(v, s->granted_index), s->number};
    struct known_request *r;

    ASSERT(s->number % LEASE_SLOTS == 0); /* locks.h has one slot */
    HASH_FIND(hh, v->requests, key, sizeof key, r);
    if (r == nullptr) {
        r = mem_alloc(1, sizeof *r);
        memcpy(r->key, key, sizeof key);
        r->request = (struct request){
            .lease = key[0], .grant = key[1], .sequence = key[2]};
        HASH_ADD(hh, v->requests, key, sizeof key, r);
    }
    return &r->request;
}

/* The revision in a result stands for the outcome of its request. */
static void validate_session(struct locks_validator *v, const command *c,
                             const struct apply_result *result)
{
    if (result->is_replay) {
        STEP(v, replay(&v->spec, request_of(v, c), result->revision));
        v->config.stats->replays++;
    } else if (result->is_recorded || result->status == ST_OK) {
        STEP(v, execute(&v->spec, request_of(v, c), result->revision));
    }
}

static void validate_fence(struct locks_validator *v,
                           const Pawl__Command__V1__Fence *fence, bool is_write)
{
    struct queued_key k = parse_key(v, slice_of(fence->key));

    STEP(v, accept_token(&v->spec, k.lock, k.lease, fence->token, is_write));
    v->config.stats->tokens_accepted++;
}

static void validate_grant(struct locks_validator *v, int64_t id)
{
    ASSERT(v->spec.data.n_leases < LEASES);
    STEP(v, grant_lease(&v->spec, id, grant_number(v, v->index)));
}

static void validate_expiry(struct locks_validator *v, int64_t id)
{
    for (num i = v->spec.assumed_held.n; i > 0; i--) {
        struct queued_key k = v->spec.assumed_held.at[i - 1];

        if (k.lease == id &&
            !v->config.is_relied_on(v->config.context, id, k.token)) {
            STEP(v, give_up(&v->spec, k.lock, id, k.token));
        }
    }
    STEP(v, expire_lease(&v->spec, id));
    v->config.stats->expiries++;
}

/* A forced member may commit an expiry that the old cluster has discarded. The
 * grant is then missing from the recovered data, as after a revoke. */
static void validate_revoke(struct locks_validator *v,
                            const Pawl__Command__V1__LeaseRevoke *rq)
{
    if (rq->expiry_term != 0 && !v->spec.is_recovering) {
        validate_expiry(v, rq->id);
    } else {
        STEP(v, revoke_lease(&v->spec, rq->id));
    }
}

static void validate_release(struct locks_validator *v,
                             const Pawl__Command__V1__LockRelease *rq)
{
    struct queued_key k = parse_key(v, slice_of(rq->key));

    STEP(v, release(&v->spec, k.lock, k.lease, rq->token));
    if (rq->revoke_lease) {
        STEP(v, revoke_lease(&v->spec, k.lease));
    }
}

/* A plain delete of a lock key breaks the lock. */
static void validate_deletes(struct locks_validator *v)
{
    for (num i = v->spec.data.queue.n; i > 0; i--) {
        struct queued_key k = v->spec.data.queue.at[i - 1];

        if (v->n_real == 0 || bsearch(&k, v->real, v->n_real, sizeof *v->real,
                                      compare_real) == nullptr) {
            STEP(v, release(&v->spec, k.lock, k.lease, k.token));
        }
    }
}

static void validate_puts(struct locks_validator *v)
{
    for (size_t i = 0; i < v->n_real; i++) {
        const struct queued_key *k = &v->real[i].key;

        if (k->token == v->spec.data.revision) {
            STEP(v, enqueue(&v->spec, k->lock, k->lease, k->mode));
        }
    }
}

/*
 * A forced member applies its log again, which may contain the end of an
 * earlier recovery. Its own recovery continues after that entry.
 */
static void validate_skip(struct locks_validator *v, const struct raft_entry *e,
                          int64_t revision)
{
    for (size_t i = 0; i < v->n_saved; i++) {
        if (v->saved[i].checksum == e->checksum) {
            go_back_to(v, &v->saved[i]);
            return;
        }
    }
    STEP(v, recover(&v->spec, revision));
    v->config.stats->recoveries++;
}

/* Take the actions of a command that has succeeded. is_write: it has made a new
 * revision. */
static void validate_change(struct locks_validator *v, const command *c,
                            const struct apply_result *result, bool is_write)
{
    if (c->fence != nullptr) {
        validate_fence(v, c->fence, is_write);
    }
    if (is_write) {
        STEP(v, add_revisions(&v->spec, 1));
    }
    switch (c->change_case) {
    case CHANGE(LEASE_GRANT):
        validate_grant(v, c->lease_grant->id);
        break;
    case CHANGE(LEASE_REVOKE):
        validate_revoke(v, c->lease_revoke);
        break;
    case CHANGE(LOCK_ACQUIRE):
        if (result->lock_acquire.granted) {
            validate_grant(v, c->lock_acquire->lease);
        }
        break;
    case CHANGE(LOCK_RELEASE):
        if (result->lock_release.released) {
            validate_release(v, c->lock_release);
        }
        break;
    case CHANGE(DELETE_RANGE):
    case CHANGE(TXN):
        validate_deletes(v);
        break;
    default:
        break;
    }
    if (is_write) {
        validate_puts(v);
    }
}

/* A command that has failed, or is replayed, must change nothing. */
static void validate_command(struct locks_validator *v,
                             const struct raft_entry *e,
                             const struct apply_result *result,
                             int64_t revision)
{
    const command *c = pawl__command__v1__command__unpack(&v->arena.allocator,
                                                          e->size, e->data);

    ASSERT(c != nullptr);
    if (c->sequence != nullptr) {
        validate_session(v, c, result);
    }
    if (c->change_case == CHANGE(SKIP_REVISIONS)) {
        validate_skip(v, e, revision);
    } else if (result->status == ST_OK && !result->is_replay) {
        validate_change(v, c, result, revision != v->spec.data.revision);
    }
    arena_reset(&v->arena);
}

/* A member may grant a lock as soon as a key holds it. The response can
 * arrive after the key is gone, so the action is taken now. */
static void grant_locks(struct locks_validator *v, struct applier *a)
{
    for (size_t i = 0; i < v->n_real && !v->spec.is_recovering; i++) {
        const struct queued_key *k = &v->real[i].key;

        if (v->real[i].holds &&
            !lease_is_orphaned(applier_leases(a), k->lease) &&
            find_key(&v->spec.assumed_held, k->lock, k->lease) == nullptr) {
            STEP(v, grant_lock(&v->spec, k->lock, k->lease));
            ARRAY_PUSH(v->grants, v->n_grants, v->grants_capacity, *k);
            v->config.stats->grants++;
        }
    }
}

/* ---- the interface ------------------------------------------------------- */

struct locks_validator *
validate_locks_new(const struct locks_validator_config *config)
{
    struct locks_validator *v = mem_alloc(1, sizeof *v);

    v->config = *config;
    arena_init(&v->arena);
    (void)add_revisions(&v->spec, 1); /* that of an empty store; no guard */
    save(v, 0);
    return v;
}

void validate_locks_free(struct locks_validator *v)
{
    struct known_request *r = v->requests, *next;

    HASH_CLEAR(hh, v->requests);
    for (; r != nullptr; r = next) {
        next = r->hh.next;
        free(r);
    }
    for (size_t i = 0; i < v->n_saved; i++) {
        free(v->saved[i].keys);
        free(v->saved[i].leases);
    }
    for (num i = 0; i < v->n_names; i++) {
        free(v->names[i]);
    }
    arena_release(&v->arena);
    free(v->saved);
    free(v->grants);
    free(v->real);
    free(v);
}

void validate_locks_applied(struct locks_validator *v, struct applier *a,
                            const struct raft_entry *e,
                            const struct apply_result *result)
{
    if (e->index <= v->index || v->config.oracle->failed) {
        return;
    }
    if (e->index != ++v->index) {
        FAIL(v, "no member has applied it before entry %" PRIu64, e->index);
    }
    read_queues(v, a);
    if (e->type == RAFT_ENTRY_COMMAND) {
        validate_command(v, e, result, kv_revision(applier_kv(a)));
    }
    compare_states(v, a);
    grant_locks(v, a);
    if (v->config.has_recoveries) {
        save(v, e->checksum);
    }
}

void validate_locks_granted(struct locks_validator *v, const char *name,
                            int64_t token)
{
    num lock = lock_named(v, slice_of_text(name));

    for (size_t i = v->n_grants; i > 0; i--) {
        if (v->grants[i - 1].lock == lock && v->grants[i - 1].token == token) {
            return;
        }
    }
    FAIL(v, "a client gets %s with token %" PRId64 " without grant_lock()",
         name, token);
}

void validate_locks_stop(struct locks_validator *v)
{
    v->is_stopped = true;
}

void validate_locks_start(struct locks_validator *v, struct applier *a)
{
    size_t i = v->n_saved;

    v->n_clusters++;
    v->index = applier_index(a);
    read_queues(v, a);
    if (v->is_stopped) {
        while (i > 0 && !is_in_state(v, a, &v->saved[i - 1])) {
            i--;
        }
        if (i == 0) {
            FAIL(v, "%s", "the recovered data is not an earlier state");
            return;
        }
        go_back_to(v, &v->saved[i - 1]);
        v->is_stopped = false;
    }
    compare_states(v, a);
}

void validate_locks_show_stats(const char *target,
                               const struct locks_validator_stats *sum)
{
    (void)printf("%s: %" PRIu64 " actions of locks.h: %" PRIu64
                 " grants, %" PRIu64 " tokens accepted, %" PRIu64
                 " expiries, %" PRIu64 " replays, %" PRIu64 " recoveries\n",
                 target, sum->steps, sum->grants, sum->tokens_accepted,
                 sum->expiries, sum->replays, sum->recoveries);
}
