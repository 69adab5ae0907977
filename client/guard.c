/*
 * guard.c - guarded prefixes: pawl.v1.Guards.
 */
#include "client/internal.h"

#include "pawl.pb-c.h"

static void *change_convert(const void *m)
{
    const Pawl__V1__GuardResponse *from = m;
    struct pawl_guard_result *to = result_for(m, sizeof(*to));

    to->changed = from->changed;
    return to;
}

/* A late repetition could undo the change of another client. */
static enum pawl_status change(struct pawl *p, const char *path,
                               const ProtobufCMessage *m,
                               struct pawl_guard_result **result)
{
    const struct request r = {
        .path = path,
        .message = m,
        .response = &pawl__v1__guard_response__descriptor,
        .retry = RETRY_IF_NOT_APPLIED,
        .has_effect = true,
        .convert = change_convert,
    };

    return call_run_into(p, &r, result);
}

enum pawl_status pawl_guard_add(struct pawl *p, struct pawl_bytes prefix,
                                struct pawl_bytes lock,
                                struct pawl_guard_result **result)
{
    Pawl__V1__Guard m = PAWL__V1__GUARD__INIT;

    m.prefix = bytes_to(prefix);
    m.lock = bytes_to(lock);
    return change(p, "/pawl.v1.Guards/Add", &m.base, result);
}

enum pawl_status pawl_guard_remove(struct pawl *p, struct pawl_bytes prefix,
                                   struct pawl_guard_result **result)
{
    Pawl__V1__RemoveGuardRequest m = PAWL__V1__REMOVE_GUARD_REQUEST__INIT;

    m.prefix = bytes_to(prefix);
    return change(p, "/pawl.v1.Guards/Remove", &m.base, result);
}

static void *list_convert(const void *m)
{
    const Pawl__V1__ListGuardsResponse *from = m;
    struct pawl_guard_list_result *to = result_for(m, sizeof(*to));
    struct pawl_guard *guards =
        result_alloc(to, from->n_guards, sizeof(*guards));

    for (size_t i = 0; i < from->n_guards; i++) {
        guards[i].prefix = result_bytes(to, from->guards[i]->prefix);
        guards[i].lock = result_bytes(to, from->guards[i]->lock);
    }
    to->guards = guards;
    to->n_guards = from->n_guards;
    return to;
}

enum pawl_status pawl_guard_list(struct pawl *p,
                                 struct pawl_guard_list_result **result)
{
    Pawl__V1__ListGuardsRequest m = PAWL__V1__LIST_GUARDS_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Guards/List", &m, pawl__v1, list_guards),
        .retry = RETRY_IDEMPOTENT,
        .convert = list_convert,
    };

    return call_run_into(p, &r, result);
}
