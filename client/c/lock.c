/* lock.c - releases, breaks and inspects locks. hold.c acquires them. */
#include "client/c/internal.h"

static void *release_convert(const void *m)
{
    const Pawl__V1__ReleaseResponse *from = m;
    struct pawl_release_result *to = result_for(m, sizeof(*to));

    to->released = from->released;
    return to;
}

enum pawl_status pawl_lock_release(struct pawl *p, struct pawl_bytes key,
                                   int64_t token,
                                   struct pawl_release_result **result)
{
    Pawl__V1__ReleaseRequest m = PAWL__V1__RELEASE_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Lock/Release", &m, pawl__v1, release),
        .retry = RETRY_IDEMPOTENT,
        .has_effect = true,
        .sequence = SEQUENCE_IF_OPEN,
        .convert = release_convert,
    };

    m.key = bytes_to(key);
    m.token = token;
    return call_run_into(p, &r, result);
}

enum pawl_status pawl_lock_break(struct pawl *p, struct pawl_bytes key,
                                 int64_t token, const char *reason,
                                 struct pawl_release_result **result)
{
    Pawl__V1__BreakRequest m = PAWL__V1__BREAK_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Lock/BreakLock", &m, pawl__v1, release),
        .retry = RETRY_IDEMPOTENT,
        .has_effect = true,
        .convert = release_convert,
    };

    m.key = bytes_to(key);
    m.token = token;
    m.reason = (char *)(uintptr_t)reason; /* only read */
    return call_run_into(p, &r, result);
}

/* ---- reading queues ------------------------------------------------------ */

static void *check_convert(const void *m)
{
    const Pawl__V1__CheckResponse *from = m;
    struct pawl_check_result *to = result_for(m, sizeof(*to));

    to->held = from->held;
    to->holder = result_bytes(to, from->holder);
    to->holder_token = from->holder_token;
    to->waiters = from->waiters;
    to->owner = result_bytes(to, from->owner);
    return to;
}

enum pawl_status pawl_lock_check(struct pawl *p, struct pawl_bytes name,
                                 int64_t token,
                                 struct pawl_check_result **result)
{
    Pawl__V1__CheckRequest m = PAWL__V1__CHECK_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Lock/Check", &m, pawl__v1, check),
        .retry = RETRY_IDEMPOTENT,
        .convert = check_convert,
    };

    m.name = bytes_to(name);
    m.token = token;
    return call_run_into(p, &r, result);
}

static struct pawl_lock_key lock_key_from(void *result,
                                          const Pawl__V1__LockKey *from)
{
    return (struct pawl_lock_key){
        .key = result_bytes(result, from->key),
        .token = from->token,
        .lease = from->lease,
        .holds = from->holds,
        .orphaned = from->orphaned,
        .shared = from->shared,
        .permits = from->permits,
        .campaign = from->campaign,
        .since_s = from->since,
        .owner = result_bytes(result, from->owner),
    };
}

static void *queue_convert(const void *m)
{
    const Pawl__V1__InspectResponse *from = m;
    struct pawl_queue_result *to = result_for(m, sizeof(*to));
    struct pawl_lock_key *keys = result_alloc(to, from->n_keys, sizeof(*keys));

    for (size_t i = 0; i < from->n_keys; i++) {
        keys[i] = lock_key_from(to, from->keys[i]);
    }
    to->keys = keys;
    to->n_keys = from->n_keys;
    to->more = from->more;
    return to;
}

enum pawl_status pawl_lock_inspect(struct pawl *p, struct pawl_bytes name,
                                   int64_t limit,
                                   struct pawl_queue_result **result)
{
    Pawl__V1__InspectRequest m = PAWL__V1__INSPECT_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Lock/Inspect", &m, pawl__v1, inspect),
        .retry = RETRY_IDEMPOTENT,
        .convert = queue_convert,
    };

    m.name = bytes_to(name);
    m.limit = limit;
    return call_run_into(p, &r, result);
}

static void *list_convert(const void *m)
{
    const Pawl__V1__ListResponse *from = m;
    struct pawl_lock_list_result *to = result_for(m, sizeof(*to));
    struct pawl_lock_summary *locks =
        result_alloc(to, from->n_locks, sizeof(*locks));

    for (size_t i = 0; i < from->n_locks; i++) {
        const Pawl__V1__LockSummary *lock = from->locks[i];

        locks[i].name = result_bytes(to, lock->name);
        if (lock->holder != nullptr) {
            locks[i].holder = lock_key_from(to, lock->holder);
        }
        locks[i].holders = lock->holders;
        locks[i].waiters = lock->waiters;
    }
    to->locks = locks;
    to->n_locks = from->n_locks;
    to->more = from->more;
    return to;
}

enum pawl_status pawl_lock_list(struct pawl *p, struct pawl_bytes prefix,
                                int64_t limit,
                                struct pawl_lock_list_result **result)
{
    Pawl__V1__ListRequest m = PAWL__V1__LIST_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Lock/List", &m, pawl__v1, list),
        .retry = RETRY_IDEMPOTENT,
        .convert = list_convert,
    };

    m.prefix = bytes_to(prefix);
    m.limit = limit;
    return call_run_into(p, &r, result);
}
