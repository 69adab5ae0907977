/*
 * access.c - the access rules of requests and commands, and a function for each
 * kind of message that touches keys. The request of each method must be in the
 * table.
 */
#include "server/state/access.h"

#include "etcd/health.pb-c.h"
#include "etcd/v3election.pb-c.h"
#include "etcd/v3lock.pb-c.h"
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/state/lock.h"

/*
 * An iteration over the key ranges that a request accesses. It calls fn for
 * each one.
 */
struct walk {
    access_fn *fn;
    void *context;
    enum status status; /* the first status that was not ST_OK */
};

static const ProtobufCBinaryData none = {0, nullptr};

/* ---- reporting one access ------------------------------------------------ */

/* Reports one access to the callback, unless an earlier one has failed. */
static void visit(struct walk *w, const struct access *a)
{
    if (w->status == ST_OK) {
        w->status = w->fn(w->context, a);
    }
}

/* Reports an access to a range of keys. */
static void report_range(struct walk *w, enum auth_access kind,
                         ProtobufCBinaryData key, ProtobufCBinaryData range_end)
{
    visit(w, &(struct access){
                 .kind = kind,
                 .key = slice_of(key),
                 .range_end = slice_of(range_end),
             });
}

static void report_lease(struct walk *w, enum auth_access kind, int64_t lease)
{
    if (lease != 0) {
        visit(w, &(struct access){.kind = kind, .lease = lease});
    }
}

/* ---- keys ---------------------------------------------------------------- */

static void on_range(struct walk *w, const void *m)
{
    const Etcdserverpb__RangeRequest *rq = m;

    report_range(w, AUTH_READ, rq->key, rq->range_end);
}

static void on_changes(struct walk *w, const void *m)
{
    const Pawl__V1__ChangesRequest *rq = m;

    report_range(w, AUTH_READ, rq->key, none);
    for (size_t i = 0; i < rq->n_next_keys; i++) {
        report_range(w, AUTH_READ, rq->next_keys[i], none);
    }
}

static void on_revision_at(struct walk *w, const void *m)
{
    const Pawl__V1__RevisionAtRequest *rq = m;

    if (rq->key.len > 0) {
        report_range(w, AUTH_READ, rq->key, none);
    }
}

/* A put with a lease needs write permission for all keys of that lease, as a
 * revoke or a keepalive does. */
static void on_put(struct walk *w, const void *m)
{
    const Etcdserverpb__PutRequest *rq = m;

    report_range(w, AUTH_WRITE, rq->key, none);
    if (rq->prev_kv) {
        report_range(w, AUTH_READ, rq->key, none);
    }
    report_lease(w, AUTH_WRITE, rq->lease);
}

static void on_delete_range(struct walk *w, const void *m)
{
    const Etcdserverpb__DeleteRangeRequest *rq = m;

    report_range(w, AUTH_WRITE, rq->key, rq->range_end);
    if (rq->prev_kv) {
        report_range(w, AUTH_READ, rq->key, rq->range_end);
    }
}

static void on_txn(struct walk *w, const void *m);

static void on_operations(struct walk *w, Etcdserverpb__RequestOp *const *ops,
                          size_t n)
{
    for (size_t i = 0; i < n && w->status == ST_OK; i++) {
        const Etcdserverpb__RequestOp *op = ops[i];

        switch (op->request_case) {
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
            on_range(w, op->request_range);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
            on_put(w, op->request_put);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
            on_delete_range(w, op->request_delete_range);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
            on_txn(w, op->request_txn);
            break;
        default: /* an unknown operation accesses no key */
            break;
        }
    }
}

/*
 * A comparison reveals something about its keys, so it counts as a read. Both
 * branches are checked, whichever is executed. Otherwise the error would reveal
 * the outcome of the comparisons.
 */
static void on_txn(struct walk *w, const void *m)
{
    const Etcdserverpb__TxnRequest *rq = m;

    for (size_t i = 0; i < rq->n_compare && w->status == ST_OK; i++) {
        report_range(w, AUTH_READ, rq->compare[i]->key,
                     rq->compare[i]->range_end);
    }
    on_operations(w, rq->success, rq->n_success);
    on_operations(w, rq->failure, rq->n_failure);
}

static void on_watch(struct walk *w, const void *m)
{
    const Etcdserverpb__WatchRequest *rq = m;
    uint8_t zero = 0;
    ProtobufCBinaryData first = {1, &zero};

    if (rq->request_union_case ==
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST) {
        /* An empty key means the first possible key (WAT4). */
        report_range(w, AUTH_READ,
                     rq->create_request->key.len > 0 ? rq->create_request->key
                                                     : first,
                     rq->create_request->range_end);
    }
}

/* ---- leases -------------------------------------------------------------- */

static void on_revoke_request(struct walk *w, const void *m)
{
    report_lease(w, AUTH_WRITE,
                 ((const Etcdserverpb__LeaseRevokeRequest *)m)->id);
}

static void on_revoke(struct walk *w, const void *m)
{
    report_lease(w, AUTH_WRITE,
                 ((const Pawl__Command__V1__LeaseRevoke *)m)->id);
}

static void on_keep_alive(struct walk *w, const void *m)
{
    report_lease(w, AUTH_WRITE,
                 ((const Etcdserverpb__LeaseKeepAliveRequest *)m)->id);
}

static void on_time_to_live(struct walk *w, const void *m)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *rq = m;

    report_lease(w, AUTH_READ, rq->keys ? rq->id : 0);
}

/* Listing the leases needs read permission for all keys. etcd requires it for
 * the keys of all leases. */
static void on_leases(struct walk *w, const void *m)
{
    uint8_t zero = 0;
    ProtobufCBinaryData all = {1, &zero};

    (void)m; /* the request has no fields */
    report_range(w, AUTH_READ, all, all);
}

/* ---- locks and elections ------------------------------------------------- */

/* Reports an access to all keys of the lock with this name. */
static void report_queue(struct walk *w, enum auth_access kind,
                         ProtobufCBinaryData name)
{
    struct slice from, to;
    struct arena arena;

    arena_init(&arena);
    lock_keys_below(slice_of(name), &arena, &from, &to);
    report_range(w, kind, bytes_of(from), bytes_of(to));
    arena_release(&arena);
}

/*
 * A request for a lock writes a key into the queue, and its response names the
 * holder. If lease is 0, the key is not known yet, so the whole queue must be
 * writable.
 */
static void on_wait(struct walk *w, ProtobufCBinaryData name, int64_t lease)
{
    struct arena arena;

    report_queue(w, AUTH_READ, name);
    if (lease == 0) {
        report_queue(w, AUTH_WRITE, name);
        return;
    }
    arena_init(&arena);
    report_range(w, AUTH_WRITE,
                 bytes_of(lock_make_key(slice_of(name), lease, &arena)), none);
    report_lease(w, AUTH_WRITE, lease);
    arena_release(&arena);
}

static void on_acquire_request(struct walk *w, const void *m)
{
    const Pawl__V1__AcquireRequest *rq = m;

    on_wait(w, rq->name, rq->lease);
}

static void on_acquire(struct walk *w, const void *m)
{
    const Pawl__Command__V1__LockAcquire *rq = m;

    on_wait(w, rq->name, rq->lease);
}

static void on_lock(struct walk *w, const void *m)
{
    const V3lockpb__LockRequest *rq = m;

    on_wait(w, rq->name, rq->lease);
}

static void on_campaign(struct walk *w, const void *m)
{
    const V3electionpb__CampaignRequest *rq = m;

    on_wait(w, rq->name, rq->lease);
}

static void on_release_request(struct walk *w, const void *m)
{
    report_range(w, AUTH_WRITE, ((const Pawl__V1__ReleaseRequest *)m)->key,
                 none);
}

static void on_release(struct walk *w, const void *m)
{
    report_range(w, AUTH_WRITE,
                 ((const Pawl__Command__V1__LockRelease *)m)->key, none);
}

static void on_break(struct walk *w, const void *m)
{
    report_range(w, AUTH_WRITE, ((const Pawl__V1__BreakRequest *)m)->key, none);
}

static void on_unlock(struct walk *w, const void *m)
{
    report_range(w, AUTH_WRITE, ((const V3lockpb__UnlockRequest *)m)->key,
                 none);
}

static void on_check(struct walk *w, const void *m)
{
    report_queue(w, AUTH_READ, ((const Pawl__V1__CheckRequest *)m)->name);
}

static void on_inspect(struct walk *w, const void *m)
{
    report_queue(w, AUTH_READ, ((const Pawl__V1__InspectRequest *)m)->name);
}

static void on_leader(struct walk *w, const void *m)
{
    report_queue(w, AUTH_READ, ((const V3electionpb__LeaderRequest *)m)->name);
}

static void on_pawl_leader(struct walk *w, const void *m)
{
    report_queue(w, AUTH_READ, ((const Pawl__V1__LeaderRequest *)m)->name);
}

/* Proclaim and Resign are transactions that compare the leader's key and write
 * it. */
static void write_as_leader(struct walk *w, const V3electionpb__LeaderKey *l)
{
    if (l != nullptr) {
        report_range(w, AUTH_READ, l->key, none);
        report_range(w, AUTH_WRITE, l->key, none);
    }
}

static void on_proclaim(struct walk *w, const void *m)
{
    write_as_leader(w, ((const V3electionpb__ProclaimRequest *)m)->leader);
}

static void on_resign(struct walk *w, const void *m)
{
    write_as_leader(w, ((const V3electionpb__ResignRequest *)m)->leader);
}

/* ---- maintenance --------------------------------------------------------- */

static void on_alarm(struct walk *w, const void *m)
{
    const Etcdserverpb__AlarmRequest *rq = m;

    if (rq->action != ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET) {
        visit(w, &(struct access){.kind = 0});
    }
}

/* ---- the table ----------------------------------------------------------- */

struct access_policy {
    enum access_rule rule;
    /* Lists the accesses of a message. Set only for ACCESS_KEYS. */
    void (*each)(struct walk *w, const void *m);
};

const struct access_policy access_public = {ACCESS_PUBLIC, nullptr};
const struct access_policy access_user = {ACCESS_USER, nullptr};
const struct access_policy access_root = {ACCESS_ROOT, nullptr};
const struct access_policy access_unchecked = {ACCESS_UNCHECKED, nullptr};
const struct access_policy access_put = {ACCESS_KEYS, on_put};
const struct access_policy access_delete_range = {ACCESS_KEYS, on_delete_range};
const struct access_policy access_txn = {ACCESS_KEYS, on_txn};
const struct access_policy access_lease_revoke = {ACCESS_KEYS, on_revoke};
const struct access_policy access_lock_acquire = {ACCESS_KEYS, on_acquire};
const struct access_policy access_lock_release = {ACCESS_KEYS, on_release};
const struct access_policy access_alarm = {ACCESS_KEYS, on_alarm};

/* The type of a request, and the two fields of its policy. */
struct row {
    const ProtobufCMessageDescriptor *type;
    enum access_rule rule;
    void (*each)(struct walk *w, const void *m);
};

#define ETCD(name) &etcdserverpb__##name##__descriptor
#define LOCK(name) &v3lockpb__##name##__descriptor
#define ELECTION(name) &v3electionpb__##name##__descriptor
#define PAWL(name) &pawl__v1__##name##__descriptor

static const struct row rows[] = {
    {ETCD(range_request), ACCESS_KEYS, on_range},
    {ETCD(put_request), ACCESS_KEYS, on_put},
    {ETCD(txn_request), ACCESS_KEYS, on_txn},
    {ETCD(delete_range_request), ACCESS_KEYS, on_delete_range},
    {ETCD(watch_request), ACCESS_KEYS, on_watch},
    {ETCD(compaction_request), ACCESS_ROOT, nullptr},
    {PAWL(changes_request), ACCESS_KEYS, on_changes},
    {PAWL(revision_at_request), ACCESS_KEYS, on_revision_at},
    {PAWL(retention_request), ACCESS_ROOT, nullptr},
    {PAWL(compact_retention_request), ACCESS_ROOT, nullptr},
    {PAWL(list_retention_request), ACCESS_ROOT, nullptr},

    {ETCD(lease_grant_request), ACCESS_USER, nullptr},
    {ETCD(lease_revoke_request), ACCESS_KEYS, on_revoke_request},
    {ETCD(lease_keep_alive_request), ACCESS_KEYS, on_keep_alive},
    {ETCD(lease_time_to_live_request), ACCESS_KEYS, on_time_to_live},
    {ETCD(lease_leases_request), ACCESS_KEYS, on_leases},
    /* The handler checks each lease as a keepalive. */
    {PAWL(renew_request), ACCESS_USER, nullptr},

    {PAWL(acquire_request), ACCESS_KEYS, on_acquire_request},
    {PAWL(release_request), ACCESS_KEYS, on_release_request},
    {PAWL(break_request), ACCESS_KEYS, on_break},
    {PAWL(check_request), ACCESS_KEYS, on_check},
    {PAWL(inspect_request), ACCESS_KEYS, on_inspect},
    /* The handler omits the locks that the user may not read. */
    {PAWL(list_request), ACCESS_USER, nullptr},
    {PAWL(subscribe_request), ACCESS_USER, nullptr},
    {LOCK(lock_request), ACCESS_KEYS, on_lock},
    {LOCK(unlock_request), ACCESS_KEYS, on_unlock},
    {ELECTION(campaign_request), ACCESS_KEYS, on_campaign},
    {ELECTION(proclaim_request), ACCESS_KEYS, on_proclaim},
    {ELECTION(resign_request), ACCESS_KEYS, on_resign},
    {ELECTION(leader_request), ACCESS_KEYS, on_leader},
    {PAWL(leader_request), ACCESS_KEYS, on_pawl_leader},

    {PAWL(guard), ACCESS_ROOT, nullptr},
    {PAWL(remove_guard_request), ACCESS_ROOT, nullptr},
    {PAWL(list_guards_request), ACCESS_ROOT, nullptr},

    {ETCD(member_list_request), ACCESS_USER, nullptr},
    {ETCD(member_add_request), ACCESS_ROOT, nullptr},
    {ETCD(member_remove_request), ACCESS_ROOT, nullptr},
    {ETCD(member_update_request), ACCESS_ROOT, nullptr},
    {ETCD(member_promote_request), ACCESS_ROOT, nullptr},
    {PAWL(add_request), ACCESS_ROOT, nullptr},
    {PAWL(replace_request), ACCESS_ROOT, nullptr},

    {ETCD(status_request), ACCESS_USER, nullptr},
    {ETCD(alarm_request), ACCESS_KEYS, on_alarm},
    {ETCD(hash_request), ACCESS_ROOT, nullptr},
    {ETCD(hash_kvrequest), ACCESS_ROOT, nullptr},
    {ETCD(defragment_request), ACCESS_ROOT, nullptr},
    {ETCD(snapshot_request), ACCESS_ROOT, nullptr},
    {ETCD(move_leader_request), ACCESS_ROOT, nullptr},
    {ETCD(downgrade_request), ACCESS_ROOT, nullptr},
    {&grpc__health__v1__health_check_request__descriptor, ACCESS_PUBLIC,
     nullptr},

    /* auth_apply() checks changes of users and roles again when they are
     * applied. The handlers let a user read its own record and its roles. */
    {ETCD(authenticate_request), ACCESS_PUBLIC, nullptr},
    {ETCD(auth_status_request), ACCESS_PUBLIC, nullptr},
    {ETCD(auth_user_get_request), ACCESS_USER, nullptr},
    {ETCD(auth_role_get_request), ACCESS_USER, nullptr},
    {ETCD(auth_user_list_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_role_list_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_enable_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_disable_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_user_add_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_user_delete_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_user_change_password_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_user_grant_role_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_user_revoke_role_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_role_add_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_role_delete_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_role_grant_permission_request), ACCESS_ROOT, nullptr},
    {ETCD(auth_role_revoke_permission_request), ACCESS_ROOT, nullptr},
};

static struct access_policy policy_of(const ProtobufCMessageDescriptor *type)
{
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        if (rows[i].type == type) {
            return (struct access_policy){rows[i].rule, rows[i].each};
        }
    }
    return (struct access_policy){ACCESS_UNKNOWN, nullptr};
}

/* Returns the message in the oneof of c. All its members are pointers to
 * messages, so c->put can be used for any of them. */
static const void *change_of(const Pawl__Command__V1__Command *c)
{
    return c->put;
}

static enum status walk_message(struct access_policy policy, const void *m,
                                access_fn *fn, void *context)
{
    struct walk w = {fn, context, ST_OK};

    if (policy.each != nullptr) {
        policy.each(&w, m);
    }
    return w.status;
}

enum access_rule access_rule(const ProtobufCMessageDescriptor *type)
{
    return policy_of(type).rule;
}

enum status access_each(const ProtobufCMessage *m, access_fn *fn, void *context)
{
    return walk_message(policy_of(m->descriptor), m, fn, context);
}

enum status access_each_of_command(const struct access_policy *policy,
                                   const Pawl__Command__V1__Command *c,
                                   access_fn *fn, void *context)
{
    return walk_message(*policy, change_of(c), fn, context);
}

/* ---- permission checks --------------------------------------------------- */

/* The inputs of a permission check: the state, and the user who is checked. */
struct decision {
    const struct access_state *state;
    struct auth_subject who;
};

/* Returns true if the permitted ranges contain all keys of a lease. The search
 * jumps from one range to the next, because a lease may have a million keys. */
static bool covers_lease(const struct access_state *s,
                         const struct auth_user *u, const struct access *a)
{
    struct slice key = {(const uint8_t *)"", 0};

    while (lease_keys_from(s->leases, a->lease, key, &key, 1) > 0) {
        const struct auth_range *r = auth_find_range(
            s->auth, u, a->kind == AUTH_READ ? AUTH_READ : AUTH_WRITE, key);

        if (r == nullptr || r->end.data == nullptr) {
            return r != nullptr;
        }
        key = r->end;
    }
    return true;
}

/*
 * Check the permission for all keys of a lease. The result is cached in the
 * lease. Otherwise each keepalive, and each put of a transaction, would search
 * once for each range of the user.
 */
static enum status check_lease(const struct decision *d, const struct access *a)
{
    const struct access_state *s = d->state;
    const struct auth_user *u = auth_find_user(s->auth, d->who.user);
    struct lease_access_cache *kept = lease_access_cache(s->leases, a->lease);
    uint64_t user = auth_user_id(s->auth, u->name);
    bool is_read = a->kind == AUTH_READ;
    enum lease_verdict *verdict;

    if (u->is_root || kept == nullptr) {
        return ST_OK;
    }
    if (!is_read && lease_is_session_of_another(s->leases, a->lease, user)) {
        return ST_PERMISSION_DENIED;
    }
    if (kept->user != user || kept->auth_revision != auth_revision(s->auth)) {
        *kept = (struct lease_access_cache){
            .user = user, .auth_revision = auth_revision(s->auth)};
    }
    verdict = is_read ? &kept->read : &kept->write;
    if (*verdict == LEASE_UNDECIDED) {
        *verdict = covers_lease(s, u, a) ? LEASE_PERMITTED : LEASE_DENIED;
    }
    return *verdict == LEASE_PERMITTED ? ST_OK : ST_PERMISSION_DENIED;
}

/* Checks that the user has the permission for one access. */
static enum status check_one(void *context, const struct access *a)
{
    const struct decision *d = context;

    if (a->kind == 0) {
        return auth_check_root(d->state->auth, d->who);
    }
    return a->lease != 0 ? check_lease(d, a)
                         : auth_check(d->state->auth, d->who, a->key,
                                      a->range_end, a->kind);
}

static enum status check_message(const struct access_state *s,
                                 struct auth_subject who,
                                 struct access_policy policy, const void *m)
{
    struct decision d = {s, who};
    enum status st;

    switch (policy.rule) {
    case ACCESS_PUBLIC:
    case ACCESS_UNCHECKED:
        return ST_OK;
    case ACCESS_USER:
        return auth_check_user(s->auth, who);
    case ACCESS_KEYS:
        st = auth_check_user(s->auth, who);
        return st == ST_OK ? walk_message(policy, m, check_one, &d) : st;
    case ACCESS_ROOT:
    case ACCESS_UNKNOWN:
        break;
    }
    return auth_check_root(s->auth, who);
}

enum status access_check(const struct access_state *s, struct auth_subject who,
                         const ProtobufCMessage *m)
{
    if (!auth_is_enabled(s->auth)) {
        return ST_OK;
    }
    return check_message(s, who, policy_of(m->descriptor), m);
}

enum status access_check_command(const struct access_state *s,
                                 const struct access_policy *policy,
                                 const Pawl__Command__V1__Command *c)
{
    const struct auth_subject who = {c->user, c->auth_revision};
    enum status st = ST_OK;

    if (c->by_member || !auth_is_enabled(s->auth) ||
        policy->rule == ACCESS_UNCHECKED) {
        return ST_OK;
    }
    /*
     * The user must be able to read the lock key that the fencing token names.
     * Otherwise the user could guess tokens.
     */
    if (c->fence != nullptr) {
        st = auth_check(s->auth, who, slice_of(c->fence->key),
                        (struct slice){nullptr, 0}, AUTH_READ);
    }
    return st == ST_OK ? check_message(s, who, *policy, change_of(c)) : st;
}
