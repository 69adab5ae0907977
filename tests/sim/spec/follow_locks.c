/*
 * follow_locks.c - translates applied entries into the actions of locks.h.
 */
#include "tests/sim/spec/follow_locks.h"

#include <inttypes.h>
#include <stdio.h>
#include <uthash.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "tests/sim/check/oracle.h"

typedef int64_t num;
#define LOCKS 64
#define LEASES 16384  /* at one time */
#define ENTRIES 16384 /* at one time */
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
    num revision, last_token[LOCKS], n_entries, n_leases;
    struct entry *entries;
    struct lease *leases;
};

/* An entry in the lock queues of an applier. */
struct real_entry {
    struct entry entry;
    bool holds;
};

struct follow_locks {
    struct follow_locks_config config;
    struct locks_spec spec;
    raft_index index; /* the last entry that was followed */
    num n_clusters;   /* that were started so far */
    bool is_stopped;
    struct arena arena;

    char *names[LOCKS]; /* the place of a name is the number of its lock */
    num n_names;
    struct real_entry *real; /* of the applier, in the order of their tokens */
    size_t n_real, room_real;
    struct entry *grants; /* all so far */
    size_t n_grants, room_grants;
    struct known_request *requests;
    struct saved *saved;
    size_t n_saved, room_saved;
};

#define FAIL(f, format, ...)                                                   \
    oracle_fail((f)->config.oracle, "locks.h: entry %" PRIu64 ": " format,     \
                (f)->index, __VA_ARGS__)

/* Take an action, which the specification must allow. */
#define STEP(f, action) step(f, action, #action)

static void step(struct follow_locks *f, bool is_allowed, const char *action)
{
    f->config.stats->steps++;
    if (!is_allowed) {
        FAIL(f, "%.*s() requires %s", (int)strcspn(action, "("), action,
             spec_refusal);
    } else if (locks_violation(&f->spec) != NULL) {
        FAIL(f, "%s", locks_violation(&f->spec));
    }
}

/* ---- the state of an applier --------------------------------------------- */

static num lock_named(struct follow_locks *f, struct slice name)
{
    for (num i = 0; i < f->n_names; i++) {
        if (slice_equal(slice_of_text(f->names[i]), name)) {
            return i;
        }
    }
    ASSERT(f->n_names < LOCKS);
    f->names[f->n_names] = mem_printf("%.*s", (int)name.size, name.data);
    return f->n_names++;
}

/* The lock and the lease in a key that the applier has taken for an entry. */
static struct entry entry_of_key(struct follow_locks *f, struct slice key)
{
    struct slice name = key;

    (void)lock_name_of_key(key, &name); /* else no entry will be found */
    return (struct entry){.lock = lock_named(f, name),
                          .lease = lock_lease_of_key(key)};
}

/* Lease, mode and token come from the key, so a wrong index cannot hide a
 * change of them. */
static void read_entry(struct follow_locks *f, struct applier *a, num lock,
                       const struct lock_entry *e)
{
    struct kv_change pair = {0};
    uint32_t mode;

    (void)kv_get(applier_kv(a), e->key, &pair); /* else the token is 0 */
    mode = lock_parse_value(pair.value).mode;
    ARRAY_PUSH(f->real, f->n_real, f->room_real,
               (struct real_entry){{.lock = lock,
                                    .lease = pair.lease,
                                    .mode = mode == LOCK_SHARED ? SHARED : mode,
                                    .token = pair.create_revision},
                                   e->holds});
}

static int compare_real(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    num difference =
        x->token != y->token ? x->token - y->token : x->lock - y->lock;

    return (difference > 0) - (difference < 0);
}

static void read_queues(struct follow_locks *f, struct applier *a)
{
    const struct locks *locks = applier_locks(a);
    struct slice from = slice_of_text("");
    struct lock_state state;
    struct lock_entry e;

    f->n_real = 0;
    while (locks_seek(locks, from, &state)) {
        num lock = lock_named(f, state.name);
        size_t first = f->n_real;

        for (int64_t token = 0; lock_seek_entry(locks, state.name, token, &e);
             token = e.token + 1) {
            read_entry(f, a, lock, &e);
        }
        if (f->n_real - first != state.queued) {
            FAIL(f, "two entries of %s have one token", f->names[lock]);
        }
        /* With its zero byte, the name is the next possible one. */
        from = slice_of_text(f->names[lock]);
        from.size++;
    }
    ASSERT(f->n_real < ENTRIES);
    if (f->n_real > 1) {
        qsort(f->real, f->n_real, sizeof *f->real, compare_real);
    }
}

static bool has_real_queues(const struct follow_locks *f,
                            const struct entry *entries, num n)
{
    bool is_equal = (size_t)n == f->n_real;

    for (num i = 0; i < n && is_equal; i++) {
        is_equal = memcmp(&entries[i], &f->real[i].entry, sizeof *entries) == 0;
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

static void compare_states(struct follow_locks *f, struct applier *a)
{
    const struct data *d = &f->spec.data;
    const char *difference =
        d->revision != kv_revision(applier_kv(a))      ? "revision"
        : !has_real_leases(a, d->leases, d->n_leases)  ? "leases"
        : !has_real_queues(f, d->queue.at, d->queue.n) ? "lock queues"
                                                       : NULL;

    for (num i = 0; i < d->queue.n && difference == NULL; i++) {
        if (holds(&d->queue, &d->queue.at[i]) != f->real[i].holds) {
            difference = "holders";
        }
    }
    if (difference != NULL) {
        FAIL(f, "no action explains the applier's %s", difference);
    }
}

/* ---- earlier states ------------------------------------------------------ */

static void *copy_of(const void *items, num n, size_t size)
{
    return memcpy(mem_alloc((size_t)n + 1, size), items, (size_t)n * size);
}

static void save(struct follow_locks *f, uint64_t checksum)
{
    const struct data *d = &f->spec.data;
    struct saved s = {
        .checksum = checksum,
        .revision = d->revision,
        .n_entries = d->queue.n,
        .n_leases = d->n_leases,
        .entries = copy_of(d->queue.at, d->queue.n, sizeof *s.entries),
        .leases = copy_of(d->leases, d->n_leases, sizeof *s.leases),
    };

    memcpy(s.last_token, d->last_token, sizeof s.last_token);
    ARRAY_PUSH(f->saved, f->n_saved, f->room_saved, s);
}

static void go_back_to(struct follow_locks *f, const struct saved *s)
{
    struct data *d = mem_alloc(1, sizeof *d);

    d->revision = s->revision;
    d->queue.n = s->n_entries;
    d->n_leases = s->n_leases;
    memcpy(d->last_token, s->last_token, sizeof s->last_token);
    memcpy(d->queue.at, s->entries, (size_t)s->n_entries * sizeof *s->entries);
    memcpy(d->leases, s->leases, (size_t)s->n_leases * sizeof *s->leases);
    STEP(f, go_back(&f->spec, d));
    free(d);
}

static bool is_in_state(const struct follow_locks *f, struct applier *a,
                        const struct saved *s)
{
    return s->revision == kv_revision(applier_kv(a)) &&
           has_real_queues(f, s->entries, s->n_entries) &&
           has_real_leases(a, s->leases, s->n_leases);
}

/* ---- commands ------------------------------------------------------------ */

/* A new cluster may use the indexes of the old one again. A session also has
 * the cluster id, so this number includes the cluster. */
static num grant_number(const struct follow_locks *f, raft_index index)
{
    return (f->n_clusters << 40) + (num)index;
}

static struct request *request_of(struct follow_locks *f, const command *c)
{
    const Pawl__Command__V1__Sequence *s = c->sequence;
    const num key[] = {s->lease, grant_number(f, s->granted_index), s->number};
    struct known_request *r;

    ASSERT(s->number % LEASE_SLOTS == 0); /* locks.h has one slot */
    HASH_FIND(hh, f->requests, key, sizeof key, r);
    if (r == NULL) {
        r = mem_alloc(1, sizeof *r);
        memcpy(r->key, key, sizeof key);
        r->request = (struct request){
            .lease = key[0], .grant = key[1], .sequence = key[2]};
        HASH_ADD(hh, f->requests, key, sizeof key, r);
    }
    return &r->request;
}

/* The revision in a result stands for the outcome of its request. */
static void follow_session(struct follow_locks *f, const command *c,
                           const struct applied *result)
{
    if (result->is_replay) {
        STEP(f, replay(&f->spec, request_of(f, c), result->revision));
        f->config.stats->replays++;
    } else if (result->is_recorded || result->status == ST_OK) {
        STEP(f, execute(&f->spec, request_of(f, c), result->revision));
    }
}

static void follow_fence(struct follow_locks *f,
                         const Pawl__Command__V1__Fence *fence, bool is_write)
{
    struct entry e = entry_of_key(f, slice_of(fence->key));

    STEP(f, accept_token(&f->spec, e.lock, e.lease, fence->token, is_write));
    f->config.stats->tokens_accepted++;
}

static void follow_grant(struct follow_locks *f, int64_t id)
{
    ASSERT(f->spec.data.n_leases < LEASES);
    STEP(f, grant_lease(&f->spec, id, grant_number(f, f->index)));
}

static void follow_expiry(struct follow_locks *f, int64_t id)
{
    for (num i = f->spec.relied.n; i > 0; i--) {
        struct entry e = f->spec.relied.at[i - 1];

        if (e.lease == id &&
            !f->config.is_relied_on(f->config.context, id, e.token)) {
            STEP(f, give_up(&f->spec, e.lock, id, e.token));
        }
    }
    STEP(f, expire_lease(&f->spec, id));
    f->config.stats->expiries++;
}

/* A forced member may commit an expiry that the old cluster has discarded. The
 * grant is then missing from the recovered data, as after a revoke. */
static void follow_revoke(struct follow_locks *f,
                          const Pawl__Command__V1__LeaseRevoke *rq)
{
    if (rq->expiry_term != 0 && !f->spec.is_recovering) {
        follow_expiry(f, rq->id);
    } else {
        STEP(f, revoke_lease(&f->spec, rq->id));
    }
}

static void follow_release(struct follow_locks *f,
                           const Pawl__Command__V1__LockRelease *rq)
{
    struct entry e = entry_of_key(f, slice_of(rq->key));

    STEP(f, release(&f->spec, e.lock, e.lease, rq->token));
    if (rq->revoke_lease) {
        STEP(f, revoke_lease(&f->spec, e.lease));
    }
}

/* A plain delete of an entry breaks the lock. */
static void follow_deletes(struct follow_locks *f)
{
    for (num i = f->spec.data.queue.n; i > 0; i--) {
        struct entry e = f->spec.data.queue.at[i - 1];

        if (f->n_real == 0 || bsearch(&e, f->real, f->n_real, sizeof *f->real,
                                      compare_real) == NULL) {
            STEP(f, release(&f->spec, e.lock, e.lease, e.token));
        }
    }
}

static void follow_puts(struct follow_locks *f)
{
    for (size_t i = 0; i < f->n_real; i++) {
        const struct entry *e = &f->real[i].entry;

        if (e->token == f->spec.data.revision) {
            STEP(f, enqueue(&f->spec, e->lock, e->lease, e->mode));
        }
    }
}

/* A forced member applies its log again, which may contain the end of an
 * earlier recovery. Its own recovery goes on after that entry. */
static void follow_skip(struct follow_locks *f, const struct raft_entry *e,
                        int64_t revision)
{
    for (size_t i = 0; i < f->n_saved; i++) {
        if (f->saved[i].checksum == e->checksum) {
            go_back_to(f, &f->saved[i]);
            return;
        }
    }
    STEP(f, recover(&f->spec, revision));
    f->config.stats->recoveries++;
}

/* Take the actions of a command that has succeeded. is_write: it has made a new
 * revision. */
static void follow_change(struct follow_locks *f, const command *c,
                          const struct applied *result, bool is_write)
{
    if (c->fence != NULL) {
        follow_fence(f, c->fence, is_write);
    }
    if (is_write) {
        STEP(f, add_revisions(&f->spec, 1));
    }
    switch (c->change_case) {
    case CHANGE(LEASE_GRANT):
        follow_grant(f, c->lease_grant->id);
        break;
    case CHANGE(LEASE_REVOKE):
        follow_revoke(f, c->lease_revoke);
        break;
    case CHANGE(LOCK_ACQUIRE):
        if (result->lock_acquire.granted) {
            follow_grant(f, c->lock_acquire->lease);
        }
        break;
    case CHANGE(LOCK_RELEASE):
        if (result->lock_release.released) {
            follow_release(f, c->lock_release);
        }
        break;
    case CHANGE(DELETE_RANGE):
    case CHANGE(TXN):
        follow_deletes(f);
        break;
    default:
        break;
    }
    if (is_write) {
        follow_puts(f);
    }
}

/* A command that has failed, or is replayed, must change nothing. */
static void follow_command(struct follow_locks *f, const struct raft_entry *e,
                           const struct applied *result, int64_t revision)
{
    const command *c = pawl__command__v1__command__unpack(&f->arena.allocator,
                                                          e->size, e->data);

    ASSERT(c != NULL);
    if (c->sequence != NULL) {
        follow_session(f, c, result);
    }
    if (c->change_case == CHANGE(SKIP_REVISIONS)) {
        follow_skip(f, e, revision);
    } else if (result->status == ST_OK && !result->is_replay) {
        follow_change(f, c, result, revision != f->spec.data.revision);
    }
    arena_reset(&f->arena);
}

/* A member may grant a lock as soon as an entry holds it. The response can
 * arrive after the entry is gone, so the action is taken now. */
static void grant_locks(struct follow_locks *f, struct applier *a)
{
    for (size_t i = 0; i < f->n_real && !f->spec.is_recovering; i++) {
        const struct entry *e = &f->real[i].entry;

        if (f->real[i].holds &&
            !lease_is_orphaned(applier_leases(a), e->lease) &&
            find_entry(&f->spec.relied, e->lock, e->lease) == NULL) {
            STEP(f, grant_lock(&f->spec, e->lock, e->lease));
            ARRAY_PUSH(f->grants, f->n_grants, f->room_grants, *e);
            f->config.stats->grants++;
        }
    }
}

/* ---- the interface ------------------------------------------------------- */

struct follow_locks *follow_locks_new(const struct follow_locks_config *config)
{
    struct follow_locks *f = mem_alloc(1, sizeof *f);

    f->config = *config;
    arena_init(&f->arena);
    (void)add_revisions(&f->spec, 1); /* that of an empty store; no guard */
    save(f, 0);
    return f;
}

void follow_locks_free(struct follow_locks *f)
{
    struct known_request *r = f->requests, *next;

    HASH_CLEAR(hh, f->requests);
    for (; r != NULL; r = next) {
        next = r->hh.next;
        free(r);
    }
    for (size_t i = 0; i < f->n_saved; i++) {
        free(f->saved[i].entries);
        free(f->saved[i].leases);
    }
    for (num i = 0; i < f->n_names; i++) {
        free(f->names[i]);
    }
    arena_release(&f->arena);
    free(f->saved);
    free(f->grants);
    free(f->real);
    free(f);
}

void follow_locks_applied(struct follow_locks *f, struct applier *a,
                          const struct raft_entry *e,
                          const struct applied *result)
{
    if (e->index <= f->index || f->config.oracle->failed) {
        return;
    }
    if (e->index != ++f->index) {
        FAIL(f, "no member has applied it before entry %" PRIu64, e->index);
    }
    read_queues(f, a);
    if (e->type == RAFT_ENTRY_COMMAND) {
        follow_command(f, e, result, kv_revision(applier_kv(a)));
    }
    compare_states(f, a);
    grant_locks(f, a);
    if (f->config.has_recoveries) {
        save(f, e->checksum);
    }
}

void follow_locks_granted(struct follow_locks *f, const char *name,
                          int64_t token)
{
    num lock = lock_named(f, slice_of_text(name));

    for (size_t i = f->n_grants; i > 0; i--) {
        if (f->grants[i - 1].lock == lock && f->grants[i - 1].token == token) {
            return;
        }
    }
    FAIL(f, "a client gets %s with token %" PRId64 " without grant_lock()",
         name, token);
}

void follow_locks_stop(struct follow_locks *f)
{
    f->is_stopped = true;
}

void follow_locks_start(struct follow_locks *f, struct applier *a)
{
    size_t i = f->n_saved;

    f->n_clusters++;
    f->index = applier_index(a);
    read_queues(f, a);
    if (f->is_stopped) {
        while (i > 0 && !is_in_state(f, a, &f->saved[i - 1])) {
            i--;
        }
        if (i == 0) {
            FAIL(f, "%s", "the recovered data is not an earlier state");
            return;
        }
        go_back_to(f, &f->saved[i - 1]);
        f->is_stopped = false;
    }
    compare_states(f, a);
}

void follow_locks_show_stats(const char *target,
                             const struct follow_locks_stats *sum)
{
    (void)printf("%s: %" PRIu64 " actions of locks.h: %" PRIu64
                 " grants, %" PRIu64 " tokens accepted, %" PRIu64
                 " expiries, %" PRIu64 " replays, %" PRIu64 " recoveries\n",
                 target, sum->steps, sum->grants, sum->tokens_accepted,
                 sum->expiries, sum->replays, sum->recoveries);
}
