/*
 * users.c - writers, lockers, and the record of what they were promised.
 */
#include "tests/sim/operator/users.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "pawl.pb-c.h"
#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "tests/sim/operator/pawld.h"

#define WRITERS 2
#define LOCKERS 4
#define LOCKS 2
#define TIMEOUT_US (3 * SECOND_US)
#define HISTORY_READS 8 /* of each member, in each check */

/* A put of the key "w/NUMBER", where NUMBER is its index in users.writes. */
struct write {
    int64_t revision; /* 0: it was not acknowledged */
    bool is_promised; /* the real cluster must have it */
    uint32_t backups; /* bit: that backup must have it */
    /* When it was sent: */
    unsigned recoveries; /* users.recoveries */
    bool is_retained;    /* users.is_retaining */
    int64_t token;       /* users.retained_token */
    bool may_be_forked;  /* a disk was rolled back before the response */
};

struct writer {
    struct query query; /* must be first */
    size_t number;      /* of its write */
    int64_t floor;      /* the highest revision when it was sent */
    bool must_fail;     /* it was sent to a frozen cluster */
};

/*
 * IDLE ──lease granted──► LEASED ──lock acquired──► HOLDING ──► LEAVING
 *
 * A locker moves to LEAVING even if it does not get the lock. There it revokes
 * its lease or lets it expire, and is IDLE again.
 */
enum locker_state { IDLE, LEASED, HOLDING, LEAVING };

struct locker {
    struct query query; /* must be first */
    unsigned number, lock;
    enum locker_state state;
    int64_t lease, token;
    char key[40], token_text[24];
    struct rpc_metadata fence[2];
    unsigned recoveries; /* users.recoveries when the lease was granted */
    uint64_t expiry_us;  /* earliest expiry of the lease */
    uint64_t leaves_us;  /* HOLDING: its work is done then */
    bool is_rejected;    /* it has learned that the lock is lost */
    bool is_cut_off;     /* it reaches no member until expiry_us */
    bool is_exempt;      /* its key is not in the recovered data */
};

struct users {
    struct write *writes;
    size_t n_writes, writes_capacity;
    struct writer writers[WRITERS];
    struct locker lockers[LOCKERS];
    unsigned recoveries; /* so far; planned migrations do not count */
    bool is_frozen;
    /* Since the last recovery: the prefixes were added; the last grant of lock
     * 0 after that, or 0. */
    bool is_retaining;
    int64_t retained_token;
    int64_t revision;      /* the highest of any write */
    int64_t tokens[LOCKS]; /* the highest of any grant */
    /* Since users_expect_progress(): */
    bool has_written;
    unsigned granted_locks; /* bit: lock */
};

static struct scenario *scenario_of(const struct query *q)
{
    return q->machine->scenario;
}

static uint64_t now_us(const struct scenario *s)
{
    return cluster_now(s->cluster);
}

static ProtobufCBinaryData bytes_of_text(const char *text)
{
    return bytes_of(slice_of_text(text));
}

/* ---- writers ------------------------------------------------------------- */

static void on_put(struct query *q)
{
    const struct writer *w = (struct writer *)q;
    const Etcdserverpb__PutResponse *rs = q->response;
    struct scenario *s = scenario_of(q);
    struct users *u = s->users;
    int64_t revision;

    if (rs == nullptr || !query_is_of_real_cluster(q)) {
        return;
    }
    revision = rs->header->revision;
    TRACE(s->cluster, "n%u puts w/%zu at revision %" PRId64, q->machine->number,
          w->number, revision);
    if (revision <= w->floor && !s->is_rolled_back) {
        SCENARIO_FAIL(s,
                      "R1: a put at n%u has revision %" PRId64
                      ", and an earlier one had %" PRId64,
                      q->machine->number, revision, w->floor);
    }
    if (w->must_fail) {
        SCENARIO_FAIL(s, "R4: n%u accepts a put in a frozen cluster",
                      q->machine->number);
    }
    u->writes[w->number].revision = revision;
    u->writes[w->number].is_promised = true;
    u->writes[w->number].may_be_forked = s->is_rolled_back;
    u->revision = revision > u->revision ? revision : u->revision;
    u->has_written = true;
    s->stats.writes++;
}

/* The value of a write: its number, and in runs with a small cache enough
 * spaces to make it a large value. */
#define VALUE_BYTES 600
static struct slice value_of(const struct scenario *s, size_t number,
                             char text[VALUE_BYTES])
{
    int width = s->cluster->options.cache_bytes > 0 ? VALUE_BYTES - 1 : 1;

    (void)snprintf(text, VALUE_BYTES, "%-*zu", width, number);
    return slice_of_text(text);
}

static void put(struct users *u, struct writer *w, struct machine *m)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    char key[32], value[VALUE_BYTES];

    w->number = u->n_writes;
    w->floor = u->revision;
    w->must_fail = u->is_frozen;
    ARRAY_PUSH(u->writes, u->n_writes, u->writes_capacity,
               (struct write){.recoveries = u->recoveries,
                              .is_retained = u->is_retaining,
                              .token = u->retained_token});
    (void)snprintf(key, sizeof key, "w/%zu", w->number);
    rq.key = bytes_of_text(key);
    rq.value = bytes_of(value_of(m->scenario, w->number, value));
    w->query.done = on_put;
    query_send(&w->query, m, "/etcdserverpb.KV/Put", &rq.base,
               &etcdserverpb__put_response__descriptor);
}

/* ---- lockers: responses -------------------------------------------------- */

static bool relies_on_lock(const struct scenario *s, const struct locker *l)
{
    return l->state == HOLDING && !l->is_rejected && now_us(s) < l->expiry_us;
}

static void on_lease(struct query *q)
{
    struct locker *l = (struct locker *)q;
    const Etcdserverpb__LeaseGrantResponse *rs = q->response;

    if (rs != nullptr && query_is_of_real_cluster(q)) {
        l->state = LEASED;
        l->lease = rs->id;
        l->expiry_us = q->sent_us + (uint64_t)rs->ttl * SECOND_US;
        l->recoveries = scenario_of(q)->users->recoveries;
        l->is_rejected = l->is_cut_off = false;
        l->is_exempt = scenario_of(q)->is_rolled_back;
    }
}

static void check_grant(struct scenario *s, const struct locker *l)
{
    const struct users *u = s->users;
    char name[16];

    (void)snprintf(name, sizeof name, "lock%u", l->lock);
    validate_locks_granted(s->locks_validator, name, l->token);
    for (const struct locker *o = u->lockers; o < u->lockers + LOCKERS; o++) {
        if (o != l && o->lock == l->lock && relies_on_lock(s, o) &&
            !o->is_exempt) {
            SCENARIO_FAIL(s,
                          "R1: client %u gets lock %u with token %" PRId64
                          ", and client %u counts on it for %" PRIu64
                          " ms more, with token %" PRId64,
                          l->number, l->lock, l->token, o->number,
                          (o->expiry_us - now_us(s)) / 1000, o->token);
        }
    }
    if (l->token <= u->tokens[l->lock]) {
        SCENARIO_FAIL(s,
                      "R1: client %u gets lock %u with token %" PRId64
                      ", and an earlier grant had %" PRId64,
                      l->number, l->lock, l->token, u->tokens[l->lock]);
    }
}

static void on_acquire(struct query *q)
{
    struct locker *l = (struct locker *)q;
    const Pawl__V1__AcquireResponse *rs = q->response;
    struct scenario *s = scenario_of(q);
    struct users *u = s->users;

    if (rs == nullptr || !rs->acquired || !query_is_of_real_cluster(q) ||
        now_us(s) >= l->expiry_us) {
        return;
    }
    l->state = HOLDING;
    l->token = rs->token;
    l->leaves_us = now_us(s) + scenario_between(s, 0, 10 * SECOND_US);
    l->is_exempt |= s->is_rolled_back;
    (void)snprintf(l->key, sizeof l->key, "%.*s", (int)rs->key.len,
                   (const char *)rs->key.data);
    TRACE(s->cluster, "client %u gets %s with token %" PRId64 " from n%u",
          l->number, l->key, l->token, q->machine->number);
    if (!s->is_rolled_back) {
        check_grant(s, l);
    }
    if (l->token > u->tokens[l->lock]) {
        u->tokens[l->lock] = l->token;
    }
    if (l->lock == 0 && u->is_retaining) {
        u->retained_token = l->token;
    }
    u->granted_locks |= 1u << l->lock;
    s->stats.grants++;
}

/* The real cluster has accepted or rejected a renewal, or a write with the
 * token. */
static void check_verdict(struct locker *l, bool is_accepted, const char *what)
{
    struct scenario *s = scenario_of(&l->query);
    bool is_old = l->recoveries != s->users->recoveries;

    TRACE(s->cluster, "n%u %s the %s of client %u", l->query.machine->number,
          is_accepted ? "accepts" : "refuses", what, l->number);
    if (is_accepted && is_old) {
        SCENARIO_FAIL(
            s,
            "R1: n%u accepts the %s of client %u, whose grant is from "
            "before the recovery",
            l->query.machine->number, what, l->number);
    }
    if (!is_accepted && !is_old && relies_on_lock(s, l) && !s->is_rolled_back) {
        SCENARIO_FAIL(s, "R1: n%u refuses the %s of client %u, which holds %s",
                      l->query.machine->number, what, l->number, l->key);
    }
    s->stats.old_tokens_rejected += is_old;
    l->is_rejected |= !is_accepted;
}

static void on_renewal(struct query *q)
{
    struct locker *l = (struct locker *)q;
    const Etcdserverpb__LeaseKeepAliveResponse *rs = q->response;

    if (rs != nullptr && query_is_of_real_cluster(q)) {
        check_verdict(l, rs->ttl > 0, "renewal");
        if (rs->ttl > 0 && relies_on_lock(scenario_of(q), l)) {
            l->expiry_us = q->sent_us + (uint64_t)rs->ttl * SECOND_US;
        }
    }
}

static void on_guarded_put(struct query *q)
{
    if ((q->response != nullptr || q->status == ST_FENCED) &&
        query_is_of_real_cluster(q)) {
        check_verdict((struct locker *)q, q->response != nullptr, "token");
    }
}

/* ---- lockers: requests --------------------------------------------------- */

static void grant_lease(struct locker *l, struct machine *m)
{
    Etcdserverpb__LeaseGrantRequest rq =
        ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    struct scenario *s = m->scenario;

    rq.ttl = (int64_t)scenario_between(s, 3,
                                       (uint64_t)s->cluster->options.ttl_max_s);
    l->query.done = on_lease;
    query_send(&l->query, m, "/etcdserverpb.Lease/LeaseGrant", &rq.base,
               &etcdserverpb__lease_grant_response__descriptor);
}

/* Each lease is used for one attempt. */
static void acquire(struct locker *l, struct machine *m)
{
    Pawl__V1__AcquireRequest rq = PAWL__V1__ACQUIRE_REQUEST__INIT;
    char name[16];

    (void)snprintf(name, sizeof name, "lock%u", l->lock);
    rq.name = bytes_of_text(name);
    rq.lease = l->lease;
    rq.try_only = scenario_one_in(m->scenario, 2);
    l->state = LEAVING; /* unless it gets the lock */
    l->query.done = on_acquire;
    query_send(&l->query, m, "/pawl.v1.Lock/Acquire", &rq.base,
               &pawl__v1__acquire_response__descriptor);
}

static void renew(struct locker *l, struct machine *m)
{
    Etcdserverpb__LeaseKeepAliveRequest rq =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;

    rq.id = l->lease;
    l->query.done = on_renewal;
    query_send(&l->query, m, "/etcdserverpb.Lease/LeaseKeepAlive", &rq.base,
               &etcdserverpb__lease_keep_alive_response__descriptor);
}

static void put_with_token(struct locker *l, struct machine *m)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;

    (void)snprintf(l->token_text, sizeof l->token_text, "%" PRId64, l->token);
    l->fence[0] =
        (struct rpc_metadata){"pawl-fence-key-bin", slice_of_text(l->key)};
    l->fence[1] =
        (struct rpc_metadata){"pawl-fence-token", slice_of_text(l->token_text)};
    rq.key = bytes_of_text("guarded");
    l->query.client_call.metadata = l->fence;
    l->query.client_call.n_metadata = 2;
    l->query.done = on_guarded_put;
    query_send(&l->query, m, "/etcdserverpb.KV/Put", &rq.base,
               &etcdserverpb__put_response__descriptor);
}

static void revoke(struct locker *l, struct machine *m)
{
    Etcdserverpb__LeaseRevokeRequest rq =
        ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;

    rq.id = l->lease;
    l->state = IDLE;
    l->query.done = nullptr;
    query_send(&l->query, m, "/etcdserverpb.Lease/LeaseRevoke", &rq.base,
               &etcdserverpb__lease_revoke_response__descriptor);
}

/*
 * A holder continues for a while after it has lost the lock, like a process
 * that was paused. So its token is tried after a recovery.
 */
static void hold(struct locker *l, struct machine *m)
{
    struct scenario *s = m->scenario;

    if (l->is_cut_off && now_us(s) < l->expiry_us) {
        return;
    }
    if (relies_on_lock(s, l) ? now_us(s) >= l->leaves_us
                             : scenario_one_in(s, 4)) {
        l->state = LEAVING;
    } else if (scenario_one_in(s, 2)) {
        renew(l, m);
    } else {
        put_with_token(l, m);
    }
}

static void continue_locking(struct locker *l, struct machine *m)
{
    l->query.client_call.n_metadata = 0;
    switch (l->state) {
    case IDLE:
        grant_lease(l, m);
        break;
    case LEASED:
        acquire(l, m);
        break;
    case HOLDING:
        hold(l, m);
        break;
    case LEAVING:
        revoke(l, m);
        break;
    }
}

/* ---- all clients --------------------------------------------------------- */

static void wake_later(struct scenario *s, unsigned client)
{
    cluster_put(s->cluster, EVENT_CLIENT, client,
                scenario_between(s, 1, s->cluster->options.think_us), 0, 0);
}

struct users *users_new(struct scenario *s)
{
    struct users *u = mem_alloc(1, sizeof *u);

    for (unsigned i = 0; i < LOCKERS; i++) {
        u->lockers[i].number = WRITERS + i;
        u->lockers[i].lock = i % LOCKS;
    }
    for (unsigned i = 0; i < WRITERS + LOCKERS; i++) {
        wake_later(s, i);
    }
    return u;
}

static struct query *query_of(struct users *u, unsigned client)
{
    return client < WRITERS ? &u->writers[client].query
                            : &u->lockers[client - WRITERS].query;
}

void users_free(struct users *u)
{
    for (unsigned i = 0; i < WRITERS + LOCKERS; i++) {
        query_release(query_of(u, i));
    }
    free(u->writes);
    free(u);
}

void users_wake(struct scenario *s, unsigned client)
{
    struct users *u = s->users;
    struct query *q = query_of(u, client);
    struct machine *m;

    wake_later(s, client);
    if (query_is_open(q) && now_us(s) < q->sent_us + TIMEOUT_US) {
        return;
    }
    query_cancel(q);
    m = query_draw_machine(s, ALL_MACHINES);
    if (m != nullptr && client < WRITERS) {
        put(u, &u->writers[client], m);
    } else if (m != nullptr) {
        continue_locking(&u->lockers[client - WRITERS], m);
    }
}

/* ---- what the operator has done ------------------------------------------ */

void users_record_backup(struct scenario *s, unsigned backup)
{
    struct users *u = s->users;

    for (struct write *w = u->writes; w < u->writes + u->n_writes; w++) {
        w->backups &= ~(1u << backup);
        w->backups |= w->is_promised ? 1u << backup : 0;
    }
}

static void set_promise(struct scenario *s, struct write *w, bool is_promised)
{
    s->stats.lost_writes += w->is_promised && !is_promised;
    w->is_promised = is_promised;
}

void users_promise_backup(struct scenario *s, unsigned backup)
{
    struct users *u = s->users;

    for (struct write *w = u->writes; w < u->writes + u->n_writes; w++) {
        set_promise(s, w, w->backups & 1u << backup);
    }
}

void users_promise_revision(struct scenario *s, int64_t revision)
{
    struct users *u = s->users;

    for (struct write *w = u->writes; w < u->writes + u->n_writes; w++) {
        set_promise(s, w, w->is_promised && w->revision <= revision);
    }
}

void users_record_retention(struct scenario *s)
{
    s->users->is_retaining = true;
}

/*
 * A holder that reaches the new cluster learns immediately that its lock is
 * lost. Only holders that do not are a danger, so half of all holders are cut
 * off.
 */
void users_record_recovery(struct scenario *s)
{
    struct users *u = s->users;

    u->recoveries++;
    u->is_retaining = false;
    u->retained_token = 0;
    validate_locks_stop(s->locks_validator);
    for (struct locker *l = u->lockers; l < u->lockers + LOCKERS; l++) {
        l->is_cut_off |= scenario_one_in(s, 2);
    }
}

static void record_grant(struct scenario *s, struct locker *l, bool is_in_data)
{
    if (relies_on_lock(s, l) && !l->is_exempt) {
        TRACE(s->cluster, "the recovered data %s %s",
              is_in_data ? "has" : "lacks", l->key);
        l->is_exempt = !is_in_data;
        s->stats.kept_grants += is_in_data;
        s->stats.lost_grants += !is_in_data;
    }
}

/* A token is the revision that has created the key. */
void users_record_restored_data(struct scenario *s, int64_t revision)
{
    struct users *u = s->users;

    for (struct locker *l = u->lockers; l < u->lockers + LOCKERS; l++) {
        record_grant(s, l, l->token <= revision);
    }
}

static bool has_acquire(const struct raft_store_content *log, int64_t lease)
{
    struct arena arena;
    bool found = false;

    arena_init(&arena);
    for (size_t i = 0; i < log->n_entries && !found; i++) {
        const struct raft_entry *e = &log->entries[i];
        const Pawl__Command__V1__Command *c =
            e->type != RAFT_ENTRY_COMMAND
                ? nullptr
                : pawl__command__v1__command__unpack(&arena.allocator, e->size,
                                                     e->data);

        found =
            c != nullptr &&
            c->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE &&
            c->lock_acquire->lease == lease;
    }
    arena_release(&arena);
    return found;
}

void users_record_forced_data(struct scenario *s, const struct datadir *d)
{
    struct users *u = s->users;
    int64_t revision = kv_revision(applier_kv(d->applier));

    for (struct locker *l = u->lockers; l < u->lockers + LOCKERS; l++) {
        record_grant(s, l,
                     l->token <= revision || has_acquire(&d->log, l->lease));
    }
}

void users_record_migration(struct scenario *s)
{
    struct users *u = s->users;

    for (struct locker *l = u->lockers; l < u->lockers + LOCKERS; l++) {
        s->stats.migrated_grants += relies_on_lock(s, l);
    }
}

void users_record_frozen(struct scenario *s, bool is_frozen)
{
    s->users->is_frozen = is_frozen;
    for (unsigned i = 0; i < WRITERS; i++) {
        s->users->writers[i].must_fail = false;
    }
}

/* ---- checks -------------------------------------------------------------- */

bool users_rely_on(void *scenario, int64_t lease, int64_t token)
{
    const struct scenario *s = scenario;
    const struct users *u = s->users;

    for (const struct locker *l = u->lockers; l < u->lockers + LOCKERS; l++) {
        if (relies_on_lock(s, l) && l->lease == lease && l->token == token &&
            now_us(s) + COARSE_US < l->expiry_us) {
            return true;
        }
    }
    return false;
}

void users_expect_progress(struct scenario *s)
{
    s->users->has_written = false;
    s->users->granted_locks = 0;
}

bool users_have_progressed(struct scenario *s)
{
    return s->users->has_written &&
           s->users->granted_locks == (1u << LOCKS) - 1;
}

/*
 * Compare a read with the first n writes. Those up to the revision `newest`
 * were acknowledged before the read was sent.
 */
static void compare_writes(struct machine *m,
                           const Etcdserverpb__RangeResponse *rs, size_t n,
                           int64_t newest)
{
    struct scenario *s = m->scenario;
    const struct write *writes = s->users->writes;
    int64_t *found = mem_alloc(s->users->n_writes + 1, sizeof *found);

    for (size_t i = 0; i < rs->n_kvs; i++) {
        char key[32], value[VALUE_BYTES];
        size_t number;

        (void)snprintf(key, sizeof key, "%.*s", (int)rs->kvs[i]->key.len,
                       (const char *)rs->kvs[i]->key.data);
        number = strtoul(key + strlen("w/"), nullptr, 10);
        ASSERT(number < s->users->n_writes);
        found[number] = rs->kvs[i]->mod_revision;
        if (!slice_equal(slice_of(rs->kvs[i]->value),
                         value_of(s, number, value))) {
            SCENARIO_FAIL(s, "R4: n%u has a wrong value for %s", m->number,
                          key);
        }
    }
    for (size_t i = 0; i < n; i++) {
        if (!writes[i].is_promised || writes[i].revision > newest) {
            continue;
        }
        s->stats.checked_writes++;
        if (found[i] != writes[i].revision) {
            SCENARIO_FAIL(s,
                          "R4: n%u should have w/%zu with revision %" PRId64
                          ", and has %" PRId64 " (0: none)",
                          m->number, i, writes[i].revision, found[i]);
        }
    }
    free(found);
}

bool users_check_writes(struct scenario *s, struct machine *m)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    size_t n = s->users->n_writes;
    int64_t newest = s->users->revision;
    struct query q = {};
    bool ok;

    rq.key = bytes_of_text("w/");
    rq.range_end = bytes_of_text("w0");
    query_send(&q, m, "/etcdserverpb.KV/Range", &rq.base,
               &etcdserverpb__range_response__descriptor);
    ok = query_wait(&q);
    if (ok) {
        compare_writes(m, q.response, n, newest);
    }
    query_release(&q);
    return ok;
}

/* Each key of a writer is put once, and a token is the revision that created
 * the key of its lock. */
static bool ends_with_creation(const Etcdserverpb__RangeResponse *rs,
                               int64_t revision)
{
    int64_t newest = 0;

    for (size_t i = 0; i < rs->n_kvs; i++) {
        newest = MAX(newest, rs->kvs[i]->create_revision);
    }
    return newest == revision;
}

/* Read the keys NAME/ at a revision that created one of them, no later than w.
 * Returns false if there is no answer. */
static bool check_old_read(struct machine *m, const char *name,
                           int64_t revision, struct write w)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct scenario *s = m->scenario;
    struct query q = {};
    char key[16], end[16];
    bool ok, is_refused;

    (void)snprintf(key, sizeof key, "%s/", name);
    (void)snprintf(end, sizeof end, "%s0", name);
    rq.key = bytes_of_text(key);
    rq.range_end = bytes_of_text(end);
    rq.revision = revision;
    query_send(&q, m, "/etcdserverpb.KV/Range", &rq.base,
               &etcdserverpb__range_response__descriptor);
    ok = query_wait(&q);
    is_refused = q.status == ST_COMPACTED;
    if (ok ? !ends_with_creation(q.response, revision)
           : is_refused && w.is_promised && w.is_retained) {
        SCENARIO_FAIL(s, "R6: n%u %s of %s at revision %" PRId64, m->number,
                      ok ? "has other keys" : "has lost the history", key,
                      revision);
    }
    s->stats.retained_reads += ok && w.recoveries != s->users->recoveries;
    s->stats.lost_reads += is_refused && w.is_retained;
    query_release(&q);
    return ok || is_refused;
}

bool users_check_history(struct scenario *s, struct machine *m)
{
    const struct users *u = s->users;
    bool ok = true;

    for (int i = 0; i < HISTORY_READS && ok && !s->is_rolled_back; i++) {
        struct write w = u->writes[scenario_between(s, 0, u->n_writes - 1)];

        if (w.revision != 0 && !w.may_be_forked && pawld_serves(m)) {
            ok = w.token != 0 && i % 2 == 0
                     ? check_old_read(m, "lock0", w.token, w)
                     : check_old_read(m, "w", w.revision, w);
        }
    }
    return ok;
}

void users_check_replication(struct machine *m, unsigned set)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct scenario *s = m->scenario;
    struct query q = {};
    struct kv_change pair;
    bool is_missing;
    char key[32];

    (void)snprintf(key, sizeof key, "probe/%" PRIu64, now_us(s));
    rq.key = bytes_of_text(key);
    query_send(&q, m, "/etcdserverpb.KV/Put", &rq.base,
               &etcdserverpb__put_response__descriptor);
    is_missing = query_wait(&q);
    query_release(&q);
    (void)scenario_wait(s, is_missing ? 5 * SECOND_US : 0, nullptr);
    FOR_MACHINES (other, s, set) {
        is_missing &= !process_is_up(other->process) ||
                      !kv_get(applier_kv(other->process->applier),
                              slice_of_text(key), &pair);
    }
    if (is_missing) {
        SCENARIO_FAIL(s,
                      "R2: n%u was rolled back and accepts writes of its own, "
                      "although the newer members can reach it",
                      m->number);
    }
}
