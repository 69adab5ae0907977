/*
 * configs.c - configurations as the oracles see them.
 */
#include "tests/sim/configs.h"

#include "raft/base.h"

void configs_release(struct configs *c)
{
    raft_mem_free(c->items);
    *c = (struct configs){};
}

/* ---- the bytes of an entry ----------------------------------------------- */

static uint64_t number(const uint8_t *at, size_t n)
{
    uint64_t value = 0;

    while (n-- > 0) {
        value = value << 8 | at[n];
    }
    return value;
}

static bool read_servers(struct seen_config *c, const struct raft_entry *e)
{
    const uint8_t *at = e->data + 5;

    if (e->size < 9 || e->data[0] != 1) {
        return false;
    }
    c->n = (unsigned)number(e->data + 1, 4);
    if (c->n > CONFIG_SERVERS_MAX || e->size < 9 + (size_t)c->n * 9) {
        return false;
    }
    for (unsigned i = 0; i < c->n; i++, at += 9) {
        c->servers[i] = (struct raft_server){
            number(at, 8), (enum raft_server_role)number(at + 8, 1)};
    }
    return true;
}

/* ---- what a configuration says ------------------------------------------- */

enum half { OLD, NEW };

static bool votes(enum raft_server_role role, enum half half)
{
    return role == RAFT_VOTER || (role == RAFT_VOTER_JOINING && half == NEW) ||
           ((role == RAFT_VOTER_LEAVING || role == RAFT_VOTER_DEMOTING) &&
            half == OLD);
}

static uint64_t bit(raft_id id)
{
    ASSERT(id < 64);
    return UINT64_C(1) << id;
}

static uint64_t voters(const struct seen_config *c, enum half half)
{
    uint64_t ids = 0;

    for (unsigned i = 0; i < c->n; i++) {
        if (votes(c->servers[i].role, half)) {
            ids |= bit(c->servers[i].id);
        }
    }
    return ids;
}

static uint64_t members(const struct seen_config *c)
{
    uint64_t ids = 0;

    for (unsigned i = 0; i < c->n; i++) {
        ids |= bit(c->servers[i].id);
    }
    return ids;
}

static unsigned count(uint64_t ids)
{
    return (unsigned)__builtin_popcountll(ids);
}

static bool is_majority(uint64_t ids, uint64_t of)
{
    return 2 * count(ids & of) > count(of);
}

bool seen_config_is_quorum(const struct seen_config *c, uint64_t ids)
{
    return is_majority(ids, voters(c, OLD)) && is_majority(ids, voters(c, NEW));
}

bool seen_config_is_joint(const struct seen_config *c)
{
    for (unsigned i = 0; i < c->n; i++) {
        if (c->servers[i].role > RAFT_VOTER) {
            return true;
        }
    }
    return false;
}

bool seen_config_names(const struct seen_config *c, raft_id id)
{
    return (members(c) & bit(id)) != 0;
}

bool seen_config_votes(const struct seen_config *c, raft_id id)
{
    return ((voters(c, OLD) | voters(c, NEW)) & bit(id)) != 0;
}

bool seen_config_is(const struct seen_config *c,
                    const struct raft_configuration *r)
{
    if (r->n_servers != (c == nullptr ? 0 : c->n)) {
        return false;
    }
    for (size_t i = 0; i < r->n_servers; i++) {
        if (c->servers[i].id != r->servers[i].id ||
            c->servers[i].role != r->servers[i].role) {
            return false;
        }
    }
    return true;
}

/* ---- transitions between configurations ---------------------------------- */

static uint64_t leaving(const struct seen_config *c)
{
    uint64_t ids = 0;

    for (unsigned i = 0; i < c->n; i++) {
        if (c->servers[i].role == RAFT_VOTER_LEAVING) {
            ids |= bit(c->servers[i].id);
        }
    }
    return ids;
}

static const char *check_step(const struct seen_config *from,
                              const struct seen_config *to)
{
    uint64_t old = voters(from, OLD), new = voters(from, NEW);

    if (seen_config_is_joint(from)) {
        return seen_config_is_joint(to) || voters(to, NEW) != new ||
                       members(to) != (members(from) & ~leaving(from))
                   ? "C6: a joint configuration is not left for its target"
                   : nullptr;
    }
    if (seen_config_is_joint(to)) {
        return voters(to, OLD) != old
                   ? "C6: the old voters of a joint configuration are others"
                   : nullptr;
    }
    return count(voters(to, NEW) ^ new) > 1
               ? "C6: more than one voter changes, and no joint configuration"
               : nullptr;
}

/* ---- the set of all configurations --------------------------------------- */

const struct seen_config *configs_at(const struct configs *c,
                                     const struct history *h, raft_index upto)
{
    for (size_t i = c->n; i > 0; i--) {
        const struct seen_config *s = &c->items[i - 1];

        if (s->index <= upto && history_holds(h, s->index, &s->entry)) {
            return s;
        }
    }
    return nullptr;
}

static bool is_known(const struct configs *c, const struct seen_config *s)
{
    for (size_t i = 0; i < c->n; i++) {
        if (c->items[i].index == s->index &&
            c->items[i].entry.prefix == s->entry.prefix) {
            return true;
        }
    }
    return false;
}

static void insert(struct configs *c, const struct seen_config *s)
{
    size_t at = c->n;

    if (c->n == c->capacity) {
        c->capacity = 2 * c->capacity + 8;
        c->items = raft_mem_realloc(c->items, c->capacity, sizeof *c->items);
    }
    for (; at > 0 && c->items[at - 1].index > s->index; at--) {
        c->items[at] = c->items[at - 1];
    }
    c->items[at] = *s;
    c->n++;
}

const char *configs_record(struct configs *c, const struct history *h,
                           const struct raft_entry *e)
{
    struct seen_config s = {.index = e->index, .entry = h->entries[e->index]};
    const struct seen_config *before = configs_at(c, h, e->index - 1);
    const char *wrong = nullptr;

    if (is_known(c, &s)) {
        return nullptr;
    }
    if (!read_servers(&s, e)) {
        return "a configuration that can not be read";
    }
    if (before != nullptr) {
        wrong = check_step(before, &s);
    }
    insert(c, &s);
    return wrong;
}
