/*
 * admit.c - checks a client's command before it is proposed. The lists at the
 * end show the order of the checks.
 *
 * Each check returns false if it has ended the call with an error.
 */
#include "server/request/admit.h"

#include <inttypes.h>
#include <string.h>
#define XXH_INLINE_ALL /* allows a hash state on the stack */
#include <xxhash.h>

#include "server/node/reports/memory.h"
#include "server/node/state.h"
#include "server/request/caller.h"
#include "server/statedb/statedb.h"

/*
 * This overhead is added to the size of each write, so that the number of tiny
 * writes is limited too.
 */
#define WRITE_OVERHEAD 256
/* Single-use leases leave this fraction of their client's share for its locks
 * and sessions. */
#define LOCK_RESERVE_DIVISOR 16

static bool reject(struct rpc_call *c, enum status st, const char *detail)
{
    rpc_call_set_detail(c, detail);
    service_fail(c, st, nullptr);
    return false;
}

/* ---- quotas -------------------------------------------------------------- */

static bool check_memory_quota(struct rpc_call *c)
{
    const char *problem =
        node_memory_full_message(service_of(c)->node, rpc_call_arena(c));

    return problem == nullptr || reject(c, ST_NO_SPACE, problem);
}

/*
 * As in etcd, the member that receives a write checks its own quota (LIM2). The
 * quota of a read replica never causes a rejection: see
 * server/node/reports/learner.c.
 */
static bool check_disk_quota(struct rpc_call *c)
{
    struct service *s = service_of(c);
    size_t size = rpc_call_request_bytes(c);
    uint64_t used;

    if (s->config.quota_bytes == 0 || service_is_learner(s)) {
        return true;
    }
    used = kv_quota_usage(applier_kv(s->applier),
                          statedb_data_bytes(s->config.statedb) +
                              node_unwritten_bytes(s->node));
    s->is_at_quota = used + size >= s->config.quota_bytes;
    return !s->is_at_quota ||
           reject(c, ST_NO_SPACE,
                  arena_printf(rpc_call_arena(c),
                               "%zu bytes requested, %" PRIu64
                               " in use, and the quota is %" PRIu64
                               "; see --quota-backend-bytes",
                               size, used, s->config.quota_bytes));
}

/* ---- fencing token, user and sequence number ----------------------------- */

/* The hash is computed incrementally, so it does not depend on how protobuf-c
 * divides the encoding into pieces. The pieces differ between two members if
 * only one of them has a field of the request in its .proto. */
struct hasher {
    ProtobufCBuffer buffer; /* must be first, for casts */
    XXH64_state_t state;
};

static void hash_piece(ProtobufCBuffer *b, size_t size, const uint8_t *data)
{
    struct hasher *h = (struct hasher *)b;

    (void)XXH64_update(&h->state, data, size); /* cannot fail */
}

/* All attempts of an exactly-once write must have the same hash. So it is the
 * hash of the request and not of the command, in which the member chooses some
 * values, such as the id of a lease. */
static uint64_t hash_request(const ProtobufCMessage *m)
{
    const char *type = m->descriptor->name;
    struct hasher h = {.buffer = {hash_piece}};

    /*
     * The name of the type is the seed of the hash, because a Proclaim and a
     * Resign may have the same encoding.
     */
    (void)XXH64_reset(&h.state, XXH64(type, strlen(type), 0));
    protobuf_c_message_pack_to_buffer(m, &h.buffer);
    return XXH64_digest(&h.state);
}

/*
 * Copies the fencing token, the user and the sequence number of the call into
 * the command. Only their syntax is checked here: the state machine validates
 * all three when it applies the command.
 */
static bool add_metadata(struct rpc_call *c, Pawl__Command__V1__Command *cmd)
{
    const struct call_metadata *md = &caller_of(c)->metadata;
    struct auth_subject who = caller_subject(c);

    if (md->has_fence && md->fence == nullptr) {
        rpc_call_fail(c, ST_INVALID_FENCE);
        return false;
    }
    if (md->has_sequence && md->sequence == nullptr) {
        rpc_call_fail(c, ST_INVALID_SEQUENCE);
        return false;
    }
    cmd->fence = md->fence;
    cmd->sequence = md->sequence;
    if (cmd->sequence != nullptr) {
        cmd->sequence->request_hash = hash_request(rpc_call_request(c));
    }
    if (who.user != nullptr) {
        cmd->user = (char *)(uintptr_t)who.user; /* never modified */
        /*
         * A new password may precede the command in the log, and must not
         * reject a certificate. The command therefore counts as a request that
         * arrives when it is applied, and needs the permissions of that moment.
         */
        cmd->auth_revision = md->has_token ? who.revision : UINT64_MAX;
    }
    return true;
}

/* ---- the client's shares of leases and memory ---------------------------- */

static bool reject_lease(struct rpc_call *c)
{
    const struct service *s = service_of(c);
    const char *text = arena_printf(
        rpc_call_arena(c),
        "%s: %zu of at most %zu are in use, and this address or user has "
        "reached its per-client limit; see --client-memory-bytes",
        status_text(ST_TOO_MANY_LEASES),
        leases_count(applier_leases(s->applier)), s->config.leases_max);

    rpc_call_report_rejected(c, text);
    rpc_call_fail_with(c, ST_TOO_MANY_LEASES, text);
    return false;
}

/*
 * A lease that exists needs no free capacity, so that a client at its limit can
 * retry a request. Capacity is reserved for it nevertheless, because the lease
 * may expire before cmd is applied.
 */
static bool reserve_leases(struct rpc_call *c,
                           const Pawl__Command__V1__Command *cmd,
                           struct admission *a)
{
    const struct service *s = service_of(c);
    struct leases *leases = applier_leases(s->applier);
    const Pawl__Command__V1__Sequence *q = cmd->sequence;
    const char *user;
    /* A lease and a new session slot each count as one lease. */
    size_t n, n_needed;

    a->lease = command_lease_to_grant(cmd);
    a->is_acquire =
        cmd->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE;
    a->is_single_use =
        cmd->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT &&
        metadata_is_single_use(c);
    if (q != nullptr &&
        lease_find_slot(leases, q->lease, q->number % LEASE_SLOTS) == nullptr) {
        a->session = q->lease;
        a->slot = q->number % LEASE_SLOTS;
    }
    n = (size_t)(a->lease != 0) + (a->slot != 0);
    if (n == 0) {
        return true;
    }
    user = caller_subject(c).user;
    n_needed = n - lease_exists(leases, a->lease);
    if (a->is_single_use) {
        n_needed += leases_used_by(leases, user, rpc_call_peer(c)) /
                    LOCK_RESERVE_DIVISOR;
    }
    if (leases_available(leases, s->config.leases_max, user, rpc_call_peer(c)) <
        n_needed) {
        return reject_lease(c);
    }
    a->claim = leases_claim(leases, n, user, rpc_call_peer(c));
    return true;
}

/*
 * Counts the log entry of a write, which may outlive the call. The pending
 * writes of a connection have their own budget inside its memory, so they leave
 * space for its other requests. The first write is always accepted.
 */
static bool reserve_bytes(struct rpc_call *c,
                          const Pawl__Command__V1__Fence *fence,
                          struct admission *a)
{
    size_t bytes = WRITE_OVERHEAD + rpc_call_request_bytes(c) +
                   (fence != nullptr ? fence->key.len : 0);
    struct budget *writer = budget_open(rpc_call_memory(c), "writes");
    const char *text;

    if (writer->used == 0 || budget_allows(writer, bytes)) {
        a->writer = writer;
        budget_set_charge(writer, &a->bytes, bytes);
        budget_close(writer);
        return true;
    }
    text = arena_printf(rpc_call_arena(c),
                        "%zu bytes of writes are pending on this connection",
                        writer->used);
    budget_close(writer);
    admission_end(a, nullptr);
    rpc_call_report_rejected(c, text);
    return reject(c, ST_TOO_MANY_REQUESTS, text);
}

static bool check_connection_memory(struct rpc_call *c, size_t bytes)
{
    if (!budget_allows(rpc_call_memory(c), bytes)) {
        rpc_call_fail_with(c, ST_CLIENT_LIMIT_EXCEEDED,
                           rpc_call_report_over_share(c));
        return false;
    }
    return true;
}

/* A session slot cannot record the outcome of a request that waits. A lock
 * request is made idempotent by its lease instead. */
static bool check_no_sequence(struct rpc_call *c)
{
    if (caller_of(c)->metadata.has_sequence) {
        rpc_call_fail(c, ST_SEQUENCE_NOT_SUPPORTED);
        return false;
    }
    return true;
}

/* ---- the order of the checks --------------------------------------------- */

/* clang-format off */
bool admit_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                 struct admission *a)
{
    bool adds_data = command_adds_data(cmd);

    return (!adds_data || check_memory_quota(c)) &&
           (!adds_data || check_disk_quota(c)) &&
           add_metadata(c, cmd) &&
           reserve_leases(c, cmd, a) &&
           reserve_bytes(c, cmd->fence, a);
}

bool admit_lock_acquire(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                        size_t bytes, struct admission *a)
{
    return check_no_sequence(c) &&
           add_metadata(c, cmd) &&
           check_memory_quota(c) &&
           check_disk_quota(c) &&
           check_connection_memory(c, bytes) &&
           reserve_leases(c, cmd, a);
}
/* clang-format on */

bool admit_member_change(struct rpc_call *c, struct admission *a)
{
    return reserve_bytes(c, nullptr, a);
}

void admission_end(struct admission *a, const struct apply_result *result)
{
    if (result != nullptr && !result->is_replay) {
        bool has_granted = a->lease != 0 && result->status == ST_OK &&
                           (!a->is_acquire || result->lock_acquire.granted);

        if (has_granted) {
            lease_claim_assign(a->claim, a->lease, 0);
        }
        if (has_granted && a->is_single_use) {
            lease_claim_mark_single_use(a->claim, a->lease);
        }
        if (a->slot != 0 && result->is_recorded) {
            lease_claim_assign(a->claim, a->session, a->slot);
        }
    }
    lease_claim_free(a->claim);
    if (a->writer != nullptr) {
        budget_subtract(a->writer, a->bytes);
    }
    *a = (struct admission){};
}
