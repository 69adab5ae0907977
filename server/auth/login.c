/*
 * login.c - the logins whose simple tokens have not expired: an array that is
 * sorted by log index. server/login/README.md describes their life cycle.
 */
#include <inttypes.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/auth/internal.h"

/* The name of a record has a fixed width, so records load in index order. */
#define NAME_FORMAT "%020" PRIu64

static int compare_index(const void *index, const void *login)
{
    uint64_t a = *(const uint64_t *)index;
    uint64_t b = ((const struct auth_login *)login)->index;

    return (a > b) - (a < b);
}

static struct auth_login *find(const struct auth *a, uint64_t index)
{
    return a->n_logins > 0 ? bsearch(&index, a->logins, a->n_logins,
                                     sizeof(a->logins[0]), compare_index)
                           : nullptr;
}

bool auth_has_login(const struct auth *a, uint64_t index)
{
    return find(a, index) != nullptr;
}

size_t auth_login_count(const struct auth *a)
{
    return a->n_logins;
}

static void emit_record(const struct auth_login_change *c,
                        const struct auth_login *l, bool is_deleted)
{
    Pawl__Command__V1__AuthLogin m = PAWL__COMMAND__V1__AUTH_LOGIN__INIT;
    struct auth_record r = {.kind = AUTH_RECORD_LOGIN,
                            .is_deleted = is_deleted};

    r.name = slice_of_text(arena_printf(c->arena, NAME_FORMAT, l->index));
    if (!is_deleted) {
        m.expiry = l->expiry_s;
        r.data = arena_pack(c->arena, &m.base);
    }
    c->on_record(c->context, &r);
}

static void remove_next_to_expire(struct auth *a,
                                  const struct auth_login_change *c)
{
    size_t first = 0;

    for (size_t i = 1; i < a->n_logins; i++) {
        if (a->logins[i].expiry_s < a->logins[first].expiry_s) {
            first = i;
        }
    }
    emit_record(c, &a->logins[first], true);
    ARRAY_REMOVE(a->logins, a->n_logins, first);
}

void auth_add_login(struct auth *a, uint64_t index,
                    const struct auth_login_change *c)
{
    const struct auth_login l = {index, c->uptime_s + c->ttl_s};

    if (a->n_logins >= AUTH_LOGINS_MAX) {
        remove_next_to_expire(a, c);
    }
    ARRAY_PUSH(a->logins, a->n_logins, a->logins_capacity, l);
    emit_record(c, &l, false);
}

void auth_renew_login(struct auth *a, uint64_t index,
                      const struct auth_login_change *c)
{
    struct auth_login *l = find(a, index);

    if (l != nullptr && l->expiry_s < c->uptime_s + c->ttl_s) {
        l->expiry_s = c->uptime_s + c->ttl_s;
        emit_record(c, l, false);
    }
}

void auth_expire_logins(struct auth *a, const struct auth_login_change *c)
{
    size_t n_kept = 0;

    for (size_t i = 0; i < a->n_logins; i++) {
        if (a->logins[i].expiry_s < c->uptime_s) {
            emit_record(c, &a->logins[i], true);
        } else {
            a->logins[n_kept++] = a->logins[i];
        }
    }
    a->n_logins = n_kept;
}

bool auth_load_login(struct auth *a, const char *name,
                     const Pawl__Command__V1__AuthLogin *m)
{
    uint64_t previous = a->n_logins > 0 ? a->logins[a->n_logins - 1].index : 0;
    struct auth_login l = {.expiry_s = m->expiry};

    /* The state machine must not call strtoull(), which uses the locale. */
    for (; *name >= '0' && *name <= '9'; name++) {
        l.index = 10 * l.index + (uint64_t)(*name - '0');
    }
    if (*name != '\0' || l.index <= previous) {
        return false;
    }
    ARRAY_PUSH(a->logins, a->n_logins, a->logins_capacity, l);
    return true;
}
