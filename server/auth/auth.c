/*
 * auth.c - permission checks (RBAC). Whenever a role changes, its permissions
 * are merged into two lists of key ranges, which all of its users share. A
 * check searches the lists of each role of the user.
 */
#include "server/auth/auth.h"

#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "proto/base/array.h"
#include "server/auth/internal.h"

/*
 * The lowest possible key, "\0". As a range_end it means that there is no upper
 * bound.
 */
static const struct slice first_key = {(const uint8_t *)"", 1};

/* ---- ranges -------------------------------------------------------------- */

/*
 * The range that key and range_end of a request or a permission stand for. If
 * range_end is empty, the range ends at key_successor, which must be the key
 * followed by a zero byte.
 */
static struct auth_range range_of(struct slice key, struct slice range_end,
                                  struct slice key_successor)
{
    struct auth_range r = {key, range_end};

    if (range_end.size == 0) {
        r.end = key_successor;
    } else if (slice_equal(range_end, first_key)) {
        r.end.data = nullptr;
    }
    return r;
}

/* Compares two range ends. Returns true if a is before b or equal to it. */
static bool is_at_or_before(struct slice a, struct slice b)
{
    return b.data == nullptr || (a.data != nullptr && slice_compare(a, b) <= 0);
}

static int compare_begin(const void *a, const void *b)
{
    const struct auth_range *x = a, *y = b;

    return slice_compare(x->begin, y->begin);
}

/* Sort the ranges, and join those that overlap or touch. */
static void merge(struct auth_ranges *rs)
{
    size_t n = 0;

    if (rs->n == 0) {
        return;
    }
    qsort(rs->list, rs->n, sizeof(rs->list[0]), compare_begin);
    for (size_t i = 1; i < rs->n; i++) {
        struct auth_range *last = &rs->list[n];

        if (!is_at_or_before(rs->list[i].begin, last->end)) {
            rs->list[++n] = rs->list[i];
        } else if (!is_at_or_before(rs->list[i].end, last->end)) {
            last->end = rs->list[i].end;
        }
    }
    rs->n = n + 1;
}

void auth_update_ranges(struct auth *a, struct auth_role *role)
{
    role->may_read.n = role->may_write.n = 0;
    for (size_t i = 0; i < role->n_permissions; i++) {
        const struct auth_permission *p = &role->permissions[i];
        /* The stored key is followed by a zero byte; see copy() in table.c. */
        struct slice key_successor = {p->key.data, p->key.size + 1};
        struct auth_range r = range_of(p->key, p->range_end, key_successor);

        if (p->access & AUTH_READ) {
            ARRAY_APPEND(role->may_read.list, role->may_read.n, r);
        }
        if (p->access & AUTH_WRITE) {
            ARRAY_APPEND(role->may_write.list, role->may_write.n, r);
        }
    }
    a->work += role->may_read.n + role->may_write.n;
    merge(&role->may_read);
    merge(&role->may_write);
}

size_t auth_work(const struct auth *a)
{
    return a->work;
}

/* The range that has this key, or NULL. */
static const struct auth_range *find_range(const struct auth_ranges *rs,
                                           struct slice key)
{
    size_t low = 0, high = rs->n; /* ranges before low begin at or before key */

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (slice_compare(rs->list[middle].begin, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low == 0 || (rs->list[low - 1].end.data != nullptr &&
                     slice_compare(rs->list[low - 1].end, key) <= 0)) {
        return nullptr;
    }
    return &rs->list[low - 1];
}

const struct auth_range *auth_find_range(const struct auth *a,
                                         const struct auth_user *u,
                                         enum auth_access access,
                                         struct slice key)
{
    const struct auth_range *r = nullptr;

    for (size_t i = 0; i < u->n_roles && r == nullptr; i++) {
        const struct auth_role *role = auth_find_role(a, u->roles[i]);

        if (role != nullptr) {
            r = find_range(
                access == AUTH_READ ? &role->may_read : &role->may_write, key);
        }
    }
    return r;
}

/* The requested range may span adjacent ranges of several roles. */
static bool covers(const struct auth *a, const struct auth_user *u,
                   enum auth_access access, struct slice key,
                   struct slice range_end)
{
    const struct auth_range *r = auth_find_range(a, u, access, key);

    while (r != nullptr && range_end.size > 0 &&
           !is_at_or_before(range_of(key, range_end, key).end, r->end)) {
        r = auth_find_range(a, u, access, r->end);
    }
    return r != nullptr;
}

/* ---- permission checks --------------------------------------------------- */

/*
 * Set *u to the user of a request. If there is no such user, returns the status
 * `unknown`.
 */
static enum status identify(const struct auth *a, struct auth_subject who,
                            enum status unknown, const struct auth_user **u)
{
    if (who.user == nullptr || who.user[0] == '\0') {
        return ST_USER_EMPTY;
    }
    *u = auth_find_user(a, who.user);
    if (*u == nullptr) {
        return unknown;
    }
    return who.revision < (*u)->valid_from ? ST_AUTH_OLD_REVISION : ST_OK;
}

enum status auth_check(const struct auth *a, struct auth_subject who,
                       struct slice key, struct slice range_end,
                       enum auth_access access)
{
    const struct auth_user *u;
    enum status st;

    if (!a->enabled) {
        return ST_OK;
    }
    st = identify(a, who, ST_PERMISSION_DENIED, &u);
    if (st != ST_OK || u->is_root) {
        return st;
    }
    if (((access & AUTH_READ) && !covers(a, u, AUTH_READ, key, range_end)) ||
        ((access & AUTH_WRITE) && !covers(a, u, AUTH_WRITE, key, range_end))) {
        return ST_PERMISSION_DENIED;
    }
    return ST_OK;
}

enum status auth_check_user(const struct auth *a, struct auth_subject who)
{
    const struct auth_user *u;

    return a->enabled ? identify(a, who, ST_PERMISSION_DENIED, &u) : ST_OK;
}

enum status auth_check_root(const struct auth *a, struct auth_subject who)
{
    const struct auth_user *u;
    enum status st;

    if (!a->enabled) {
        return ST_OK;
    }
    st = identify(a, who, ST_USER_NOT_FOUND, &u);
    return st == ST_OK && !u->is_root ? ST_PERMISSION_DENIED : st;
}

/* Only root chooses user names, so this hash need not resist an attack. */
uint64_t auth_user_id(const struct auth *a, const char *name)
{
    const struct auth_user *u = auth_find_user(a, name);

    if (name[0] == '\0') {
        return 0;
    }
    return XXH64(name, strlen(name), u != nullptr ? u->created : 0) | 1;
}
