/*
 * model.c - a second, deliberately simple implementation of keys, leases and
 * locks.
 */
#include "tests/sim/model/model.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <xxhash.h>

#include "tests/sim/model/internal.h"

typedef Pawl__Command__V1__Command command;

static void *grow(void *array, size_t *capacity, size_t n, size_t size)
{
    if (n < *capacity) {
        return array;
    }
    array = mem_realloc(array, 2 * n + 64, size);
    memset((uint8_t *)array + *capacity * size, 0,
           (2 * n + 64 - *capacity) * size);
    *capacity = 2 * n + 64;
    return array;
}

/* Returns the number of the present retention in m->retentions. */
static size_t remember_retention(struct model *m)
{
    size_t n = m->n_retentions;

    if (n == 0 || memcmp(&m->retentions[n - 1], &m->retention,
                         sizeof m->retention) != 0) {
        m->retentions = grow(m->retentions, &m->retentions_capacity, n,
                             sizeof *m->retentions);
        m->retentions[m->n_retentions++] = m->retention;
    }
    return m->n_retentions - 1;
}

void model_init(struct model *m)
{
    *m = (struct model){.revision = 1, .retention.compacted = -1};
    (void)remember_retention(m);
}

void model_release(struct model *m)
{
    free(m->pairs);
    free(m->past);
    free(m->leases);
    free(m->retentions);
    free(m->outcomes);
    *m = (struct model){};
}

/* ---- hashes -------------------------------------------------------------- */

uint64_t model_value(const void *data, size_t size)
{
    return XXH3_64bits(data, size) | 1; /* 0 means no value */
}

uint64_t model_mix(uint64_t hash, struct slice key, uint64_t value,
                   int64_t create_revision, int64_t mod_revision,
                   int64_t version, int64_t lease)
{
    uint64_t numbers[] = {value, (uint64_t)create_revision,
                          (uint64_t)mod_revision, (uint64_t)version,
                          (uint64_t)lease};

    key.size = key.size < MODEL_KEY_SIZE ? key.size : MODEL_KEY_SIZE - 1;
    hash = XXH3_64bits_withSeed(key.data, key.size, hash);
    return XXH3_64bits_withSeed(numbers, sizeof numbers, hash);
}

uint64_t model_pair_part(struct slice key, uint64_t value,
                         int64_t create_revision, int64_t mod_revision,
                         int64_t version, int64_t lease)
{
    return model_mix(1, key, value, create_revision, mod_revision, version,
                     lease);
}

uint64_t model_lease_part(int64_t id, int64_t ttl_s)
{
    int64_t numbers[] = {id, ttl_s};

    return XXH3_64bits_withSeed(numbers, sizeof numbers, 2);
}

struct slice model_text(const char *s)
{
    return (struct slice){(const uint8_t *)s, strlen(s)};
}

static uint64_t part_of(const struct model_pair *p)
{
    return model_pair_part(model_text(p->key), p->value, p->create_revision,
                           p->mod_revision, p->version, p->lease);
}

/* ---- keys ---------------------------------------------------------------- */

struct model_pair *model_find(const struct model *m, const char *key)
{
    for (size_t i = 0; i < m->n_pairs; i++) {
        if (strcmp(m->pairs[i].key, key) == 0) {
            return &m->pairs[i];
        }
    }
    return nullptr;
}

static void remember(struct model *m, const struct model_pair *p)
{
    m->past = grow(m->past, &m->past_capacity, m->n_past, sizeof *m->past);
    m->past[m->n_past++] = *p;
}

struct model_pair *model_insert(struct model *m, const char *key)
{
    size_t i = m->n_pairs;

    m->pairs = grow(m->pairs, &m->pairs_capacity, i, sizeof *m->pairs);
    m->n_pairs++;
    while (i > 0 && strcmp(m->pairs[i - 1].key, key) > 0) {
        m->pairs[i] = m->pairs[i - 1];
        i--;
    }
    m->pairs[i] = (struct model_pair){};
    (void)snprintf(m->pairs[i].key, MODEL_KEY_SIZE, "%s", key);
    return &m->pairs[i];
}

static struct model_lock *lock_named(struct model *m, const char *name);

void model_put(struct model *m, const char *key, uint64_t value, int64_t lease)
{
    struct model_pair *p = model_find(m, key);
    char name[MODEL_KEY_SIZE];

    if (model_would_be_lock_key(key, lease, name)) {
        (void)lock_named(m, name);
    }
    if (p == nullptr) {
        p = model_insert(m, key);
        p->create_revision = m->revision + 1;
    } else {
        m->content -= part_of(p);
    }
    p->value = value;
    p->lease = lease;
    p->version++;
    p->mod_revision = m->revision + 1;
    m->content += part_of(p);
    remember(m, p);
}

void model_delete(struct model *m, struct model_pair *p)
{
    struct model_pair gone = {.deleted = true, .mod_revision = m->revision + 1};

    memcpy(gone.key, p->key, sizeof gone.key);
    m->content -= part_of(p);
    remember(m, &gone);
    m->n_pairs--;
    memmove(p, p + 1, (m->n_pairs - (size_t)(p - m->pairs)) * sizeof *m->pairs);
}

void model_take_text(char out[MODEL_KEY_SIZE], ProtobufCBinaryData b)
{
    b.len = b.len < MODEL_KEY_SIZE ? b.len : MODEL_KEY_SIZE - 1;
    memset(out, 0, MODEL_KEY_SIZE);
    if (b.len > 0) {
        memcpy(out, b.data, b.len);
    }
    if (b.len == 1 && b.data[0] == 0) {
        out[0] = 0x7f; /* the end of an unbounded range */
    }
}

/* ---- leases -------------------------------------------------------------- */

static struct model_lease *find_lease(const struct model *m, int64_t id)
{
    for (size_t i = 0; i < m->n_leases; i++) {
        if (m->leases[i].id == id) {
            return &m->leases[i];
        }
    }
    return nullptr;
}

const struct model_lease *model_lease(const struct model *m, int64_t id)
{
    return find_lease(m, id);
}

static void grant(struct model *m, int64_t id, int64_t ttl_s)
{
    m->leases =
        grow(m->leases, &m->leases_capacity, m->n_leases, sizeof *m->leases);
    m->leases[m->n_leases++] = (struct model_lease){
        .id = id, .ttl_s = ttl_s > 0 ? ttl_s : 1, .granted_index = m->index};
    m->content += model_lease_part(id, ttl_s > 0 ? ttl_s : 1);
}

/*
 * Revoke a lease, and delete its keys at one revision. Returns the number of
 * keys.
 */
static size_t revoke(struct model *m, int64_t id)
{
    struct model_lease *l = find_lease(m, id);
    size_t n = 0;

    for (size_t i = 0; i < m->n_pairs;) {
        if (m->pairs[i].lease == id) {
            model_delete(m, &m->pairs[i]);
            n++;
        } else {
            i++;
        }
    }
    m->content -= model_lease_part(id, l->ttl_s);
    *l = m->leases[--m->n_leases];
    return n;
}

/* ---- locks --------------------------------------------------------------- */

const struct model_mode_row model_modes[MODEL_MODES] = {
    [MODE_EXCLUSIVE] = {"", 1},
    [MODE_SHARED] = {"pawl-lock: shared\n", SIZE_MAX},
    [MODE_TWO] = {"pawl-lock: permits=2\n", 2},
    [MODE_THREE] = {"pawl-lock: permits=3\n", 3},
};

enum model_mode model_mode_of(uint64_t value)
{
    for (unsigned i = 0; i < MODEL_MODES; i++) {
        const char *text = model_modes[i].value;

        if (value == model_value(text, strlen(text))) {
            return (enum model_mode)i;
        }
    }
    return MODE_EXCLUSIVE;
}

static bool has_mode_of(const struct model_pair *p, ProtobufCBinaryData value)
{
    return model_mode_of(p->value) ==
           model_mode_of(model_value(value.data, value.len));
}

/* Is the key NAME/<its own lease in hex>, and so in the lock's queue? */
static bool is_lock_key(const struct model_pair *p, const char *name)
{
    char key[2 * MODEL_KEY_SIZE];

    if (p->lease == 0 || strncmp(p->key, name, strlen(name)) != 0) {
        return false;
    }
    (void)snprintf(key, sizeof key, "%s/%" PRIx64, name, p->lease);
    return strcmp(p->key, key) == 0;
}

bool model_would_be_lock_key(const char *key, int64_t lease,
                             char name[MODEL_KEY_SIZE])
{
    struct model_pair p = {.lease = lease};

    (void)snprintf(p.key, sizeof p.key, "%s", key);
    memcpy(name, p.key, MODEL_KEY_SIZE);
    if (strrchr(name, '/') != nullptr) {
        *strrchr(name, '/') = '\0';
    }
    return is_lock_key(&p, name);
}

enum status model_check_put(const struct model *m,
                            const Etcdserverpb__PutRequest *rq)
{
    char key[MODEL_KEY_SIZE], name[MODEL_KEY_SIZE];
    const struct model_pair *p;
    bool was_lock_key;

    model_take_text(key, rq->key);
    p = model_find(m, key);
    if (rq->lease != 0 && find_lease(m, rq->lease) == nullptr) {
        return ST_LEASE_NOT_FOUND;
    }
    if (p == nullptr) {
        return rq->ignore_lease ? ST_KEY_NOT_FOUND : ST_OK;
    }
    was_lock_key = model_would_be_lock_key(key, p->lease, name);
    if (!rq->ignore_lease &&
        was_lock_key != model_would_be_lock_key(key, rq->lease, name)) {
        return ST_LOCK_LEASE_IMMUTABLE;
    }
    return was_lock_key && !has_mode_of(p, rq->value) ? ST_LOCK_MODE_MISMATCH
                                                      : ST_OK;
}

/* Does a key with this token and value hold the lock, or would it? */
static bool may_hold(const struct model *m, const char *name, int64_t token,
                     uint64_t value)
{
    enum model_mode mode = model_mode_of(value);
    size_t older = 0;

    for (size_t i = 0; i < m->n_pairs; i++) {
        const struct model_pair *p = &m->pairs[i];

        if (p->create_revision < token && is_lock_key(p, name) &&
            (model_mode_of(p->value) != mode ||
             ++older == model_modes[mode].limit)) {
            return false;
        }
    }
    return true;
}

/* The oldest key of a lock. */
static const struct model_pair *holder_of(const struct model *m,
                                          const char *name)
{
    const struct model_pair *oldest = nullptr;

    for (size_t i = 0; i < m->n_pairs; i++) {
        const struct model_pair *p = &m->pairs[i];

        if (is_lock_key(p, name) &&
            (oldest == nullptr ||
             p->create_revision < oldest->create_revision)) {
            oldest = p;
        }
    }
    return oldest;
}

static bool is_holder(const struct model *m, const char *key, int64_t token)
{
    char name[MODEL_KEY_SIZE];
    const struct model_pair *p = model_find(m, key);

    return p != nullptr && p->create_revision == token &&
           model_would_be_lock_key(key, p->lease, name) &&
           may_hold(m, name, token, p->value);
}

static void acquire(struct model *m, const Pawl__Command__V1__LockAcquire *rq,
                    struct model_outcome *out, size_t *changes)
{
    char name[MODEL_KEY_SIZE], key[2 * MODEL_KEY_SIZE];
    const struct model_pair *mine;
    uint64_t value = model_value(rq->value.data, rq->value.len);

    model_take_text(name, rq->name);
    if (rq->ttl == 0 && find_lease(m, rq->lease) == nullptr) {
        out->status = ST_LEASE_NOT_FOUND;
        return;
    }
    (void)snprintf(key, sizeof key, "%s/%" PRIx64, name, rq->lease);
    mine = model_find(m, key);
    if (mine != nullptr && mine->lease != rq->lease) {
        out->status = ST_LOCK_LEASE_MISMATCH;
        return;
    }
    if (mine != nullptr && !has_mode_of(mine, rq->value)) {
        out->status = ST_LOCK_MODE_MISMATCH;
        return;
    }
    if (!rq->try_only || mine != nullptr ||
        may_hold(m, name, INT64_MAX, value)) {
        if (find_lease(m, rq->lease) == nullptr) {
            grant(m, rq->lease, rq->ttl);
            out->granted = rq->lease;
        }
        if (mine == nullptr || mine->mod_revision == mine->create_revision ||
            (rq->campaign && mine->value != value)) {
            model_put(m, key,
                      rq->campaign || mine == nullptr ? value : mine->value,
                      rq->lease);
            *changes += 1;
        }
    }
    mine = model_find(m, key);
    out->lease = rq->lease;
    out->holder_token = holder_of(m, name)->create_revision;
    if (mine != nullptr) {
        out->token = mine->create_revision;
        out->acquired = is_holder(m, key, out->token);
        out->queued = !out->acquired;
    }
}

static bool has_older_key(const struct model *m, const char *name,
                          int64_t token)
{
    size_t size = strlen(name);

    for (size_t i = 0; i < m->n_pairs; i++) {
        const struct model_pair *p = &m->pairs[i];

        if (strncmp(p->key, name, size) == 0 && p->key[size] == '/' &&
            p->create_revision < token) {
            return true;
        }
    }
    return false;
}

static void release(struct model *m, const Pawl__Command__V1__LockRelease *rq,
                    struct model_outcome *out, size_t *changes)
{
    char key[MODEL_KEY_SIZE], name[MODEL_KEY_SIZE];
    struct model_pair *p;

    model_take_text(key, rq->key);
    p = model_find(m, key);
    memcpy(name, key, sizeof name);
    if (strrchr(name, '/') != nullptr) {
        *strrchr(name, '/') = '\0';
    }
    if (p == nullptr || p->create_revision != rq->token ||
        !is_lock_key(p, name)) {
        return;
    }
    if (rq->only_if_waiting && is_holder(m, key, rq->token) &&
        !(rq->after_all_keys && has_older_key(m, name, rq->token)) &&
        !(rq->abandoned && p->mod_revision == p->create_revision)) {
        out->holds = true;
        return;
    }
    if (rq->last_value.len > 0) {
        model_put(m, key, model_value(rq->last_value.data, rq->last_value.len),
                  p->lease);
    }
    if (rq->revoke_lease) {
        *changes += revoke(m, p->lease);
    } else {
        model_delete(m, p);
        *changes += 1;
    }
    out->released = true;
}

static struct model_lock *lock_named(struct model *m, const char *name)
{
    for (size_t i = 0; i < m->n_locks; i++) {
        if (strcmp(m->locks[i].name, name) == 0) {
            return &m->locks[i];
        }
    }
    ASSERT(m->n_locks < MODEL_LOCKS_MAX);
    (void)snprintf(m->locks[m->n_locks].name, MODEL_KEY_SIZE, "%s", name);
    return &m->locks[m->n_locks++];
}

static int compare_tokens(const void *a, const void *b)
{
    const struct model_pair *x = a, *y = b;

    return (x->create_revision > y->create_revision) -
           (x->create_revision < y->create_revision);
}

static void record_holders(struct model *m, struct model_lock *l)
{
    size_t n = 0;

    for (size_t i = 0; i < m->n_pairs; i++) {
        const struct model_pair *p = &m->pairs[i];

        if (is_lock_key(p, l->name) &&
            may_hold(m, l->name, p->create_revision, p->value)) {
            ASSERT(n < MODEL_HOLDERS_MAX);
            l->holders[n++] = *p;
        }
    }
    qsort(l->holders, n, sizeof l->holders[0], compare_tokens);
    l->n_holders = n;
}

static void look_at_locks(struct model *m)
{
    for (size_t i = 0; i < m->n_locks; i++) {
        record_holders(m, &m->locks[i]);
    }
}

static enum status check_fence(struct model *m, const command *c)
{
    char key[MODEL_KEY_SIZE];
    int64_t token = c->fence->token;
    struct model_lock *l;

    model_take_text(key, c->fence->key);
    if (!is_holder(m, key, token)) {
        return ST_FENCED;
    }
    *strrchr(key, '/') = '\0';
    l = lock_named(m, key);
    return model_mode_of(l->holders[0].value) == MODE_SHARED &&
                   model_may_write(c, "", "\x7f")
               ? ST_SHARED_LOCK_READ_ONLY
               : ST_OK;
}

/* ---- guards -------------------------------------------------------------- */

bool model_begins_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

static enum status apply_guard(struct model *m,
                               const Pawl__Command__V1__GuardChange *rq)
{
    struct model_guard g;

    model_take_text(g.prefix, rq->prefix);
    model_take_text(g.lock, rq->lock);
    for (size_t i = 0; i < m->n_guards; i++) {
        struct model_guard *old = &m->guards[i];

        if (rq->lock.len == 0 && strcmp(old->prefix, g.prefix) == 0) {
            *old = m->guards[--m->n_guards];
        } else if (rq->lock.len > 0 &&
                   (model_begins_with(old->prefix, g.prefix) ||
                    model_begins_with(g.prefix, old->prefix))) {
            return memcmp(old, &g, sizeof g) == 0 ? ST_OK : ST_GUARD_OVERLAP;
        }
    }
    if (rq->lock.len > 0) {
        ASSERT(m->n_guards < MODEL_LOCKS_MAX);
        m->guards[m->n_guards++] = g;
    }
    return ST_OK;
}

/*
 * Check a write against the guards. Its fence, if any, is known to be a
 * holder's. No guard covers a lock queue.
 */
static enum status check_guards(const struct model *m, const command *c)
{
    char lock[MODEL_KEY_SIZE] = "", end[MODEL_KEY_SIZE];

    if (c->fence != nullptr) {
        model_take_text(lock, c->fence->key);
        *strrchr(lock, '/') = '\0';
    }
    for (size_t i = 0; i < m->n_guards; i++) {
        const struct model_guard *g = &m->guards[i];

        memcpy(end, g->prefix, sizeof end);
        end[strlen(end) - 1]++;
        if (strcmp(g->lock, lock) != 0 && model_may_write(c, g->prefix, end)) {
            return ST_GUARDED;
        }
    }
    return ST_OK;
}

/* ---- commands ------------------------------------------------------------ */

static void apply_put(struct model *m, const Etcdserverpb__PutRequest *rq,
                      struct model_outcome *out, size_t *changes)
{
    char key[MODEL_KEY_SIZE];
    const struct model_pair *p;

    model_take_text(key, rq->key);
    out->status = model_check_put(m, rq);
    if (out->status != ST_OK) {
        return;
    }
    p = model_find(m, key);
    out->previous = p != nullptr ? p->value : 0;
    model_put(m, key, model_value(rq->value.data, rq->value.len), rq->lease);
    *changes += 1;
}

/* One key, or all from key up to range_end. */
static void apply_delete(struct model *m,
                         const Etcdserverpb__DeleteRangeRequest *rq,
                         struct model_outcome *out, size_t *changes)
{
    char from[MODEL_KEY_SIZE], to[MODEL_KEY_SIZE];

    model_take_text(from, rq->key);
    model_take_text(to, rq->range_end);
    for (size_t i = 0; i < m->n_pairs;) {
        struct model_pair *p = &m->pairs[i];

        if (!model_is_in(p->key, from, to)) {
            i++;
            continue;
        }
        out->previous = p->value;
        out->deleted++;
        *changes += 1;
        model_delete(m, p);
    }
}

static void apply_compact(struct model *m, const Pawl__Command__V1__Compact *rq,
                          struct model_outcome *out)
{
    if (rq->revision <= m->retention.compacted) {
        out->status = ST_COMPACTED;
    } else if (rq->revision > m->revision) {
        out->status = ST_FUTURE_REVISION;
    } else {
        m->retention.compacted = rq->revision;
    }
}

static void apply_revoke(struct model *m,
                         const Pawl__Command__V1__LeaseRevoke *rq,
                         struct model_outcome *out, size_t *changes)
{
    out->is_own = rq->expiry_term != 0;
    if (rq->expiry_term != 0 && rq->expiry_term != m->term) {
        out->status = ST_COMMAND_NOT_APPLIED;
    } else if (find_lease(m, rq->id) == nullptr ||
               (rq->expiry_term != 0 &&
                find_lease(m, rq->id)->granted_index > rq->applied_index)) {
        out->status = ST_LEASE_NOT_FOUND;
    } else {
        out->expired = rq->expiry_term != 0 ? rq->id : 0;
        *changes += revoke(m, rq->id);
    }
}

static struct model_member *find_member(struct model *m, raft_id id)
{
    for (size_t i = 0; i < m->n_members; i++) {
        if (m->members[i].id == id) {
            return &m->members[i];
        }
    }
    return nullptr;
}

bool model_has_key(const struct model *m, raft_id id)
{
    for (size_t i = 0; i < m->n_members; i++) {
        if (m->members[i].id == id) {
            return m->members[i].key != 0;
        }
    }
    return false;
}

static uint64_t short_key(ProtobufCBinaryData key)
{
    uint64_t first = 0;

    if (key.len >= sizeof first) {
        memcpy(&first, key.data, sizeof first);
    }
    return first;
}

/* A member's first key counts, unless the member is alone (F6). */
static void apply_publish(struct model *m,
                          const Pawl__Command__V1__MemberPublish *rq,
                          struct model_outcome *out)
{
    struct model_member *known = find_member(m, rq->id);
    uint64_t key = short_key(rq->peer_key);

    out->is_own = true;
    if (known == nullptr || (m->n_members > 1 && known->key != 0 && key != 0 &&
                             known->key != key)) {
        out->status = ST_COMMAND_NOT_APPLIED;
    } else if (key != 0) {
        known->key = key;
    }
}

/* The keys of the initial members are in the first configuration. */
static void take_keys(struct model *m, const struct raft_configuration *c)
{
    Pawl__Command__V1__MemberList *list =
        pawl__command__v1__member_list__unpack(nullptr, c->extra_size,
                                               c->extra);

    for (size_t i = 0; list != nullptr && i < list->n_members; i++) {
        struct model_member *known = find_member(m, list->members[i]->id);

        if (known != nullptr && known->key == 0) {
            known->key = short_key(list->members[i]->peer_key);
        }
    }
    pawl__command__v1__member_list__free_unpacked(list, nullptr);
}

static void apply_configuration(struct model *m, const struct raft_entry *e)
{
    struct model_member members[MODEL_MEMBERS_MAX];
    struct raft_configuration c;
    size_t n = 0;

    ASSERT(raft_configuration_decode(&c, e->data, e->size) &&
           c.n_servers <= MODEL_MEMBERS_MAX);
    for (size_t i = 0; i < c.n_servers; i++) {
        const struct model_member *known = find_member(m, c.servers[i].id);

        members[n++] = (struct model_member){c.servers[i].id,
                                             known != nullptr ? known->key : 0};
    }
    memcpy(m->members, members, n * sizeof members[0]);
    m->n_members = n;
    take_keys(m, &c);
    raft_configuration_release(&c);
}

static void apply_change(struct model *m, const command *c,
                         struct model_outcome *out, size_t *changes)
{
    switch (c->change_case) {
    case PAWL__COMMAND__V1__COMMAND__CHANGE_PUT:
        apply_put(m, c->put, out, changes);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE:
        apply_delete(m, c->delete_range, out, changes);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT:
        if (find_lease(m, c->lease_grant->id) != nullptr) {
            out->status = ST_LEASE_EXIST;
        } else {
            grant(m, c->lease_grant->id, c->lease_grant->ttl);
            out->granted = c->lease_grant->id;
        }
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE:
        apply_revoke(m, c->lease_revoke, out, changes);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_CHECKPOINT:
        out->is_own = true; /* changes no keys, and revokes no lease */
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH:
        apply_publish(m, c->member_publish, out);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE:
        acquire(m, c->lock_acquire, out, changes);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE:
        release(m, c->lock_release, out, changes);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_TXN:
        out->status = model_txn(m, c->txn, out, changes);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_GUARD:
        out->status = apply_guard(m, c->guard);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_COMPACT:
        out->is_own = c->request == 0; /* automatic */
        apply_compact(m, c->compact, out);
        break;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_RETENTION:
        out->is_own = c->request == 0; /* for the limit */
        out->status = model_change_retention(m, c->retention);
        break;
    default:
        break;
    }
}

/*
 * The status of a command that duplicates the one at index. Of the transactions
 * with a sequence number, only increments read, and they do that first.
 */
static enum status replay(const struct model *m, const command *c,
                          raft_index index)
{
    const struct model_outcome *first = &m->outcomes[index];
    bool reads = c->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_TXN &&
                 c->txn->success[0]->request_case ==
                     ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;

    if (first->status == ST_OK && reads &&
        first[-1].revision < m->retention.compacted) {
        return first->has_failed_comparison ? ST_COMPARISON_FAILED
                                            : ST_RESULT_LOST;
    }
    return first->status;
}

/*
 * Returns false if the command is not to be executed. All leases are granted
 * without a user.
 */
static bool admit_sequence(struct model *m, const command *c,
                           struct model_outcome *out)
{
    const Pawl__Command__V1__Sequence *s = c->sequence;
    struct model_lease *l = find_lease(m, s->lease);

    if (l == nullptr || l->granted_index != s->granted_index ||
        c->user[0] != '\0') {
        out->status = ST_SESSION_ENDED;
    } else if (s->number < l->sequence) {
        out->status = ST_SEQUENCE_TOO_OLD;
    } else if (s->number > l->sequence) {
        l->sequence = s->number;
        l->written_index = m->index;
        return true;
    } else {
        out->status = replay(m, c, l->written_index);
    }
    return false;
}

static void apply_command(struct model *m, const struct raft_entry *e,
                          struct model_outcome *out)
{
    command *c = pawl__command__v1__command__unpack(nullptr, e->size, e->data);
    size_t changes = 0;

    ASSERT(c != nullptr);
    out->member = c->member;
    out->incarnation = c->incarnation;
    out->request = c->request;
    if (c->fence != nullptr) {
        out->status = check_fence(m, c);
    }
    if (out->status == ST_OK) {
        out->status = check_guards(m, c);
    }
    if (out->status == ST_OK &&
        (c->sequence == nullptr || admit_sequence(m, c, out))) {
        apply_change(m, c, out, &changes);
    }
    m->revision += changes > 0;
    pawl__command__v1__command__free_unpacked(c, nullptr);
}

const struct model_outcome *model_apply(struct model *m,
                                        const struct raft_entry *e)
{
    struct model_outcome out = {};

    ASSERT(e->index == m->index + 1);
    m->outcomes =
        grow(m->outcomes, &m->outcomes_capacity, e->index, sizeof *m->outcomes);
    m->index = e->index;
    m->term = e->term;
    if (e->type == RAFT_ENTRY_COMMAND) {
        apply_command(m, e, &out);
        look_at_locks(m);
    } else if (e->type == RAFT_ENTRY_CONFIG) {
        apply_configuration(m, e);
    }
    out.revision = m->revision;
    out.content = m->content;
    out.retention = remember_retention(m);
    m->outcomes[e->index] = out;
    return &m->outcomes[e->index];
}
