/*
 * call.c - requests to the services of a member, and their responses.
 */
#include "tests/sim/clients/call.h"

#include <inttypes.h>
#include <string.h>

#include "etcd/health.pb-c.h"
#include "etcd/v3election.pb-c.h"
#include "etcd/v3lock.pb-c.h"
#include "pawl.pb-c.h"
#include "tests/sim/clients/retention.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/observe.h"

/* How old the confirmation of a lease may be when a lock is granted:
 * FRESH_MS of server/locks/waiters.c. */
#define FRESH_MS 1000

#define UNKNOWN_LEASE 1 /* no client grants it */

static uint64_t fresh_ms(const struct process *p)
{
    uint64_t query_ms = 2 * (uint64_t)p->flags.election_ms;

    return query_ms > FRESH_MS ? query_ms : FRESH_MS;
}

bool call_is_for(const struct op *op)
{
    return op->kind == OP_TXN || op->kind == OP_COMPACT ||
           op->kind == OP_ACQUIRE || op->kind == OP_PROCLAIM ||
           op->kind == OP_LEADER || op->kind == OP_INCREMENT ||
           op->kind == OP_MONOTONIC || op->kind == OP_RENEW ||
           op->kind == OP_HEALTH || retention_is_for(op) ||
           (op->kind == OP_RELEASE && op->service != LOCKS_PAWL);
}

/* ---- requests ------------------------------------------------------------ */

/* Copy the text, because the array of operations may be reallocated. */
static ProtobufCBinaryData text(struct arena *arena, const char *s)
{
    return (ProtobufCBinaryData){strlen(s),
                                 (uint8_t *)arena_printf(arena, "%s", s)};
}

static void acquire(struct process *p, const struct op *op,
                    struct client_call *a, struct arena *arena)
{
    Pawl__V1__AcquireRequest rq = PAWL__V1__ACQUIRE_REQUEST__INIT;
    V3lockpb__LockRequest lock = V3LOCKPB__LOCK_REQUEST__INIT;
    V3electionpb__CampaignRequest campaign =
        V3ELECTIONPB__CAMPAIGN_REQUEST__INIT;

    switch (op->service) {
    case LOCKS_PAWL:
        rq.name = text(arena, op->key);
        rq.lease = op->lease;
        rq.try_only = op->try_only;
        rq.queue_only = op->queue_only;
        rq.campaign = op->campaign;
        rq.value = text(arena, op->campaign ? op->value : "");
        rq.shared = op->mode == MODE_SHARED;
        rq.permits = rq.shared ? 0 : (int64_t)model_modes[op->mode].limit;
        calls_send_request(p, "/pawl.v1.Lock/Acquire", &rq.base, a);
        break;
    case LOCKS_ETCD:
        lock.name = text(arena, op->key);
        lock.lease = op->lease;
        calls_send_request(p, "/v3lockpb.Lock/Lock", &lock.base, a);
        break;
    case ELECTIONS_ETCD:
        campaign.name = text(arena, op->key);
        campaign.lease = op->lease;
        campaign.value = text(arena, op->value);
        calls_send_request(p, "/v3electionpb.Election/Campaign", &campaign.base,
                           a);
        break;
    }
}

static void release(struct process *p, const struct op *op,
                    struct client_call *a, struct arena *arena)
{
    V3lockpb__UnlockRequest unlock = V3LOCKPB__UNLOCK_REQUEST__INIT;
    V3electionpb__ResignRequest resign = V3ELECTIONPB__RESIGN_REQUEST__INIT;
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;

    if (op->service == LOCKS_ETCD) {
        unlock.key = text(arena, op->key);
        calls_send_request(p, "/v3lockpb.Lock/Unlock", &unlock.base, a);
    } else {
        leader.key = text(arena, op->key);
        leader.rev = op->token;
        leader.lease = op->lease;
        resign.leader = &leader;
        calls_send_request(p, "/v3electionpb.Election/Resign", &resign.base, a);
    }
}

static void proclaim(struct process *p, const struct op *op,
                     struct client_call *a, struct arena *arena)
{
    V3electionpb__ProclaimRequest rq = V3ELECTIONPB__PROCLAIM_REQUEST__INIT;
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;

    leader.key = text(arena, op->key);
    leader.rev = op->token;
    leader.lease = op->lease;
    rq.leader = &leader;
    rq.value = text(arena, op->value);
    calls_send_request(p, "/v3electionpb.Election/Proclaim", &rq.base, a);
}

/*
 * A library renews several leases in one call. Here one of them does not exist.
 */
static void renew(struct process *p, const struct op *op, struct client_call *a)
{
    Pawl__V1__RenewRequest rq = PAWL__V1__RENEW_REQUEST__INIT;
    int64_t leases[] = {UNKNOWN_LEASE, op->lease};

    rq.leases = leases;
    rq.n_leases = ARRAY_LENGTH(leases);
    calls_send_request(p, "/pawl.v1.Lease/Renew", &rq.base, a);
}

static void guard(const struct op *op, struct client_call *a,
                  struct arena *arena)
{
    struct rpc_metadata *m = arena_alloc(arena, 2 * sizeof *m);
    const char *key = arena_printf(arena, "%s", op->fence_key);
    const char *token = arena_printf(arena, "%" PRId64, op->token);

    m[0] = (struct rpc_metadata){"pawl-fence-key-bin",
                                 {(const uint8_t *)key, strlen(key)}};
    m[1] = (struct rpc_metadata){"pawl-fence-token",
                                 {(const uint8_t *)token, strlen(token)}};
    a->metadata = m;
    a->n_metadata = 2;
}

void call_start(struct process *p, const struct op *op, struct client_call *a,
                struct arena *arena)
{
    Etcdserverpb__CompactionRequest compact =
        ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    V3electionpb__LeaderRequest leader = V3ELECTIONPB__LEADER_REQUEST__INIT;
    Grpc__Health__V1__HealthCheckRequest health =
        GRPC__HEALTH__V1__HEALTH_CHECK_REQUEST__INIT;

    if (retention_is_for(op)) {
        retention_call(p, op, a, arena);
        return;
    }
    if (op->fenced) {
        guard(op, a, arena);
    }
    if (op->session != 0) {
        outcomes_add_metadata(op, p->daemon->service->config.cluster_id, a,
                              arena);
    }
    switch (op->kind) {
    case OP_TXN:
        calls_send_request(p, "/etcdserverpb.KV/Txn",
                           &txn_build(p->cluster, op, arena)->base, a);
        break;
    case OP_INCREMENT:
        counter_increment(p, op, a, arena);
        break;
    case OP_MONOTONIC:
        counter_read(p, op, a, arena);
        break;
    case OP_COMPACT:
        compact.revision = op->revision;
        compact.physical = op->is_physical;
        calls_send_request(p, "/etcdserverpb.KV/Compact", &compact.base, a);
        break;
    case OP_ACQUIRE:
        acquire(p, op, a, arena);
        break;
    case OP_RENEW:
        renew(p, op, a);
        break;
    case OP_HEALTH:
        calls_send_request(p, "/grpc.health.v1.Health/Check", &health.base, a);
        break;
    case OP_PROCLAIM:
        proclaim(p, op, a, arena);
        break;
    case OP_LEADER:
        leader.name = text(arena, op->key);
        calls_send_request(p, "/v3electionpb.Election/Leader", &leader.base, a);
        break;
    default:
        release(p, op, a, arena);
    }
}

/* ---- errors -------------------------------------------------------------- */

/* The errors that can result from applying a command, or from waiting. */
static const enum status results[] = {
    ST_LEASE_NOT_FOUND,
    ST_COMPACTED,
    ST_FUTURE_REVISION,
    ST_FENCED,
    ST_LOCK_LOST,
    ST_LOCK_LEASE_MISMATCH,
    ST_MUTEX_SESSION_EXPIRED,
    ST_CANDIDATE_KEY_DELETED,
    ST_ELECTION_NOT_LEADER,
    ST_ELECTION_NO_LEADER,
    ST_KEY_NOT_FOUND,
    ST_LOCK_LEASE_IMMUTABLE,
    ST_DUPLICATE_LOCK_KEY,
    ST_SESSION_ENDED,
    ST_SEQUENCE_TOO_OLD,
    ST_RESULT_LOST,
    ST_LOCK_MODE_MISMATCH,
    ST_SHARED_LOCK_READ_ONLY,
    ST_GUARDED,
    ST_COMPARISON_FAILED,
    ST_RETENTION_OVERLAP,
    ST_NOT_RETAINED,
};

/* The errors of a request that was never proposed to a leader. */
static const enum status rejections[] = {
    ST_NO_LEADER,     ST_TOO_MANY_REQUESTS,         ST_STOPPED,
    ST_NOT_CAUGHT_UP, ST_NOT_SUPPORTED_FOR_LEARNER, ST_OVERLOADED,
    ST_NO_SPACE,      ST_CLUSTER_NOT_UPGRADED,
};

/*
 * Find the call's status in the list. etcd's Lock and Election services send
 * only an error message, so messages are compared too.
 */
static bool is_one_of(const enum status *list, size_t n,
                      const struct client_call *a, const char *text,
                      enum status *st)
{
    for (size_t i = 0; i < n; i++) {
        if (a->status == list[i] ||
            (a->status == ST_OK && strcmp(text, status_text(list[i])) == 0)) {
            *st = list[i];
            return true;
        }
    }
    return false;
}

static struct op_answer error_answer(const struct op *op,
                                     const struct client_call *client_call,
                                     const char *text)
{
    struct op_answer a = {};

    if (is_one_of(results, ARRAY_LENGTH(results), client_call, text,
                  &a.status)) {
        return a;
    }
    /* A pending lock request may fail long after the acquire was applied. */
    a.not_applied = is_one_of(rejections, ARRAY_LENGTH(rejections), client_call,
                              text, &a.status) &&
                    op->kind != OP_ACQUIRE;
    a.unknown = !a.not_applied;
    return a;
}

/* ---- responses ----------------------------------------------------------- */

/*
 * The model's outcome of this attempt's entry, or of the earlier entry whose
 * success it replayed. Returns NULL if the attempt is not in the log.
 */
static const struct model_outcome *outcome_of(struct process *p,
                                              uint64_t attempt)
{
    const struct cluster *c = p->cluster;
    raft_index index;

    observe_response(p);
    index = c->attempts[attempt].committed;
    if (index != 0 && c->model.outcomes[index].status == ST_OK &&
        c->ops[c->attempts[attempt].op].executed != 0) {
        index = c->ops[c->attempts[attempt].op].executed;
    }
    return index != 0 ? &c->model.outcomes[index] : nullptr;
}

static void mismatch(struct process *p, const struct op *op, const char *what,
                     int64_t revision)
{
    oracle_fail(&p->cluster->oracle,
                "O8: n%" PRIu64 " responds to %s at revision %" PRId64
                " with another %s than the model",
                p->id, op_name(op->kind), revision, what);
}

/*
 * All reads and writes of a transaction must match the model at one revision.
 */
static void read_txn(struct process *p, uint64_t attempt, const struct op *op,
                     struct arena *arena, const uint8_t *reply, size_t size,
                     struct op_answer *a)
{
    struct cluster *c = p->cluster;
    Etcdserverpb__TxnRequest *rq = txn_build(c, op, arena);
    const Etcdserverpb__TxnResponse *rs =
        etcdserverpb__txn_response__unpack(&arena->allocator, size, reply);
    const struct model_outcome *m = outcome_of(p, attempt);
    uint64_t expected = 0;
    int64_t revision;

    ASSERT(rs != nullptr);
    revision = rs->header->revision;
    a->revision = revision;
    if (m != nullptr) {
        a->changed = m->revision > m[-1].revision;
        expected = m->answer;
        if (m->status != ST_OK || m->revision != revision) {
            mismatch(p, op, "revision", revision);
        }
    } else if (revision > c->model.revision ||
               model_read(&c->model, rq, revision, &expected) ==
                   ST_FUTURE_REVISION) {
        mismatch(p, op, "status", revision);
    }
    if (model_txn_answer(rs) != expected) {
        mismatch(p, op, "result", revision);
    }
    txn_record_parts(c, attempt, rq, rs);
    c->stats.txns++;
    c->stats.txns_else += !rs->succeeded;
}

static void read_grant(struct process *p, const struct op *op,
                       struct arena *arena, const uint8_t *reply, size_t size,
                       struct op_answer *a)
{
    const Pawl__V1__AcquireResponse *rs;
    const V3lockpb__LockResponse *lock;
    const V3electionpb__CampaignResponse *leader;
    const struct model_pair *pair;
    char key[MODEL_KEY_SIZE] = "";

    a->acquired = true;
    switch (op->service) {
    case LOCKS_PAWL:
        rs = pawl__v1__acquire_response__unpack(&arena->allocator, size, reply);
        a->revision = rs->header->revision;
        a->acquired = rs->acquired;
        a->token = rs->token;
        break;
    case LOCKS_ETCD: /* the response has no token */
        lock = v3lockpb__lock_response__unpack(&arena->allocator, size, reply);
        a->revision = lock->header->revision;
        memcpy(key, lock->key.data, lock->key.len);
        pair = model_at(&p->cluster->model, key, a->revision);
        a->token = pair != nullptr ? pair->create_revision : 0;
        break;
    case ELECTIONS_ETCD:
        leader = v3electionpb__campaign_response__unpack(&arena->allocator,
                                                         size, reply);
        a->revision = leader->header->revision;
        a->token = leader->leader->rev;
        break;
    }
    if (a->acquired) {
        elections_check_grant(p->cluster, p, op->key, a->token, fresh_ms(p));
    }
}

/* Every response to queue_only has the token of its key. */
static void check_token(struct process *p, uint64_t attempt,
                        const struct op *op, const struct op_answer *a)
{
    const struct model_outcome *m = outcome_of(p, attempt);

    if (op->queue_only && (m == nullptr || m->token != a->token)) {
        mismatch(p, op, "token", a->revision);
    }
}

static void read_proclaim(struct process *p, uint64_t attempt,
                          const struct op *op, struct arena *arena,
                          const uint8_t *reply, size_t size,
                          struct op_answer *a)
{
    const struct model_outcome *m = outcome_of(p, attempt);

    a->changed = true;
    a->revision =
        v3electionpb__proclaim_response__unpack(&arena->allocator, size, reply)
            ->header->revision;
    if (m == nullptr || m->revision != a->revision) {
        mismatch(p, op, "revision", a->revision);
    } else {
        elections_check_proclaim(p->cluster, op, a->revision, true);
    }
}

static void read_leader(struct process *p, const struct op *op,
                        struct arena *arena, const uint8_t *reply, size_t size,
                        struct op_answer *a)
{
    const V3electionpb__LeaderResponse *rs =
        v3electionpb__leader_response__unpack(&arena->allocator, size, reply);

    a->revision = rs->header->revision;
    elections_check_leader(p->cluster, op->key, rs);
}

static void read_renewal(struct process *p, const struct op *op,
                         struct arena *arena, const uint8_t *reply, size_t size,
                         struct op_answer *a)
{
    const Pawl__V1__RenewResponse *rs =
        pawl__v1__renew_response__unpack(&arena->allocator, size, reply);

    if (rs->n_ttls != 2 || rs->ttls[0] > 0 || rs->ttls[1] > op->ttl_s) {
        mismatch(p, op, "TTL", rs->header->revision);
        return;
    }
    a->ttl_s = rs->ttls[1];
    a->unknown = a->ttl_s < 0;
    p->cluster->stats.renewals++;
    if (a->ttl_s > 0) {
        check_staleness(p, staleness_behind_us(p), "a renewal");
    }
}

static void read_health(struct process *p, struct arena *arena,
                        const uint8_t *reply, size_t size)
{
    const Grpc__Health__V1__HealthCheckResponse *rs =
        grpc__health__v1__health_check_response__unpack(&arena->allocator, size,
                                                        reply);

    if (rs->status ==
        GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING) {
        check_staleness(p, staleness_behind_us(p), "the status SERVING");
    }
}

static void read_revision(const struct op *op, struct arena *arena,
                          const uint8_t *reply, size_t size,
                          struct op_answer *a)
{
    if (op->kind == OP_COMPACT) {
        a->revision = etcdserverpb__compaction_response__unpack(
                          &arena->allocator, size, reply)
                          ->header->revision;
    } else if (op->service == LOCKS_ETCD) {
        a->revision =
            v3lockpb__unlock_response__unpack(&arena->allocator, size, reply)
                ->header->revision;
    } else {
        a->revision = v3electionpb__resign_response__unpack(&arena->allocator,
                                                            size, reply)
                          ->header->revision;
    }
}

static void wrong_status(struct process *p, const struct op *op, enum status st)
{
    oracle_fail(&p->cluster->oracle,
                "O8: n%" PRIu64
                " responds to %s with status %d (%s), the model "
                "does not",
                p->id, op_name(op->kind), (int)st, status_text(st));
}

/*
 * Can a read-only transaction result in the error st? The error does not
 * include the revision of the comparisons, and at an older revision they may
 * select other operations than at the newest one.
 */
static bool may_result_in(struct cluster *c, const struct op *op,
                          enum status st)
{
    struct arena arena;
    const Etcdserverpb__TxnRequest *rq;
    uint64_t answer;
    bool found = false;

    arena_init(&arena);
    rq = txn_build(c, op, &arena);
    for (int64_t r = op->floor; r <= c->model.revision && !found; r++) {
        found = model_read(&c->model, rq, r, &answer) == st;
    }
    arena_release(&arena);
    return found;
}

/* Check an error that results from applying the command. */
static void check_error(struct process *p, uint64_t attempt,
                        const struct op *op, enum status st)
{
    const struct model_outcome *m = outcome_of(p, attempt);

    if (op->kind == OP_LEADER) {
        elections_check_vacancy(p->cluster, op->key, op->floor);
        return;
    }
    if (st == ST_ELECTION_NOT_LEADER && m != nullptr) {
        elections_check_proclaim(p->cluster, op, m->revision, false);
        return;
    }
    if (op->kind == OP_TXN && m == nullptr) { /* it only reads */
        if (st != ST_FUTURE_REVISION &&       /* this member may lag */
            !may_result_in(p->cluster, op, st)) {
            wrong_status(p, op, st);
        }
    } else if (op->kind != OP_ACQUIRE && (m == nullptr || m->status != st)) {
        wrong_status(p, op, st);
    }
}

struct op_answer call_answer(struct process *p, uint64_t attempt,
                             const struct client_call *client_call,
                             enum grpc_code code, const char *text,
                             const uint8_t *reply, size_t size)
{
    const struct op op = p->cluster->ops[p->cluster->attempts[attempt].op];
    struct op_answer a = {};
    struct arena arena;

    if (p->corruption.diverged) {
        return a; /* the response is not delivered */
    }
    if (retention_is_for(&op)) {
        a = code == GRPC_OK ? a : error_answer(&op, client_call, text);
        if (!a.not_applied && !a.unknown) {
            a.revision = retention_check_response(p, attempt, a.status,
                                                  (struct slice){reply, size});
        }
        return a;
    }
    if (code != GRPC_OK) {
        outcomes_check(p, attempt, client_call->outcome);
        a = error_answer(&op, client_call, text);
        if (!a.not_applied && !a.unknown) {
            check_error(p, attempt, &op, a.status);
        }
        return a;
    }
    arena_init(&arena);
    observe_response(p);
    if (op.kind == OP_TXN) {
        read_txn(p, attempt, &op, &arena, reply, size, &a);
    } else if (op.kind == OP_INCREMENT) {
        a = counter_check_response(p, attempt, &arena, reply, size);
    } else if (op.kind == OP_MONOTONIC) {
        a = counter_check_read(p, &op, &arena, reply, size);
    } else if (op.kind == OP_ACQUIRE) {
        read_grant(p, &op, &arena, reply, size, &a);
        check_token(p, attempt, &op, &a);
    } else if (op.kind == OP_PROCLAIM) {
        read_proclaim(p, attempt, &op, &arena, reply, size, &a);
    } else if (op.kind == OP_RENEW) {
        read_renewal(p, &op, &arena, reply, size, &a);
    } else if (op.kind == OP_HEALTH) {
        read_health(p, &arena, reply, size);
    } else if (op.kind == OP_LEADER) {
        read_leader(p, &op, &arena, reply, size, &a);
    } else {
        read_revision(&op, &arena, reply, size, &a);
    }
    arena_release(&arena);
    return a;
}
