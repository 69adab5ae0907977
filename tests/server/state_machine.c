/*
 * state_machine.c - commands into entries into an applier.
 */
#include "tests/server/state_machine.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "server/kv/scan.h"
#include "server/statedb/statedb.h"

static ProtobufCBinaryData bytes_of(const char *text)
{
    return (ProtobufCBinaryData){text != NULL ? strlen(text) : 0,
                                 (uint8_t *)(uintptr_t)text};
}

struct slice text_slice(const char *text)
{
    return (struct slice){(const uint8_t *)text, strlen(text)};
}

bool slice_is(struct slice s, const char *text)
{
    return slice_equal(s, text_slice(text));
}

void state_machine_init(struct state_machine *m, state_machine_fetch *fetch,
                        void *context)
{
    *m = (struct state_machine){.term = 1,
                                .work_max = SIZE_MAX,
                                .fetch = fetch,
                                .fetch_context = context};
    m->applier = applier_new();
    arena_init(&m->arena);
}

void state_machine_release(struct state_machine *m)
{
    applier_free(m->applier);
    arena_release(&m->arena);
}

struct kv *state_machine_kv(struct state_machine *m)
{
    return applier_kv(m->applier);
}

struct leases *state_machine_leases(struct state_machine *m)
{
    return applier_leases(m->applier);
}

enum status state_machine_entry(struct state_machine *m,
                                enum raft_entry_type type, const void *data,
                                size_t size)
{
    struct raft_entry e = {
        .index = applier_index(m->applier) + 1,
        .term = m->term,
        .type = type,
        .size = size,
        .data = size > 0 ? data : NULL,
    };

    while (!applier_step(m->applier, &e, m->work_max, &m->arena, &m->out)) {
        if (kv_is_waiting(state_machine_kv(m))) {
            state_machine_supply(m);
        } else if (m->between_steps != NULL) {
            m->between_steps();
        }
    }
    return m->out.status;
}

enum status state_machine_command(struct state_machine *m,
                                  Pawl__Command__V1__Command *c)
{
    Pawl__Command__V1__Fence fence = PAWL__COMMAND__V1__FENCE__INIT;
    size_t size;
    uint8_t *data;
    enum status st;

    c->member = 7;
    c->incarnation = 8;
    c->request = 9;
    if (m->fence_key != NULL) {
        fence.key = bytes_of(m->fence_key);
        fence.token = m->fence_token;
        c->fence = &fence;
    }
    size = pawl__command__v1__command__get_packed_size(c);
    data = mem_alloc(size, 1);
    pawl__command__v1__command__pack(c, data);
    st = state_machine_entry(m, RAFT_ENTRY_COMMAND, data, size);
    free(data); /* what stays must have been copied */
    c->fence = NULL;
    return st;
}

enum status state_machine_put(struct state_machine *m, const char *key,
                              const char *value, int64_t lease)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;

    rq.key = bytes_of(key);
    rq.value = bytes_of(value);
    rq.lease = lease;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    c.put = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_delete(struct state_machine *m, const char *key,
                                 const char *range_end)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    rq.key = bytes_of(key);
    rq.range_end = bytes_of(range_end);
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    c.delete_range = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_auth(struct state_machine *m,
                               Pawl__Command__V1__AuthChange *change)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;

    c.user = AUTH_ROOT;
    c.auth_revision = auth_revision(applier_auth(m->applier));
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_AUTH;
    c.auth = change;
    return state_machine_command(m, &c);
}

static void add_role(struct state_machine *m, const char *name, const char *key)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthRoleAddRequest role =
        ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthRoleGrantPermissionRequest grant =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission p = AUTHPB__PERMISSION__INIT;

    role.name = grant.name = (char *)name;
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_ADD;
    c.role_add = &role;
    ck_assert_int_eq(state_machine_auth(m, &c), ST_OK);
    p.permtype = AUTHPB__PERMISSION__TYPE__READWRITE;
    p.key = bytes_of(key);
    grant.perm = &p;
    c.change_case =
        PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_GRANT_PERMISSION;
    c.role_grant_permission = &grant;
    ck_assert_int_eq(state_machine_auth(m, &c), ST_OK);
}

void state_machine_add_user(struct state_machine *m, const char *name,
                            const char *key)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthUserAddRequest user =
        ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Etcdserverpb__AuthUserGrantRoleRequest grant =
        ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;

    if (strcmp(name, AUTH_ROOT) != 0) {
        add_role(m, name, key);
    }
    user.name = grant.user = grant.role = (char *)name;
    user.hashedpassword = "a hash";
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_ADD;
    c.user_add = &user;
    ck_assert_int_eq(state_machine_auth(m, &c), ST_OK);
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_GRANT_ROLE;
    c.user_grant_role = &grant;
    ck_assert_int_eq(state_machine_auth(m, &c), ST_OK);
}

void state_machine_delete_user(struct state_machine *m, const char *name)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthUserDeleteRequest rq =
        ETCDSERVERPB__AUTH_USER_DELETE_REQUEST__INIT;

    rq.name = (char *)name;
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_DELETE;
    c.user_delete = &rq;
    ck_assert_int_eq(state_machine_auth(m, &c), ST_OK);
}

void state_machine_enable_auth(struct state_machine *m)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Pawl__Command__V1__AuthEnable rq = PAWL__COMMAND__V1__AUTH_ENABLE__INIT;

    rq.token_key = bytes_of("token key");
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ENABLE;
    c.enable = &rq;
    ck_assert_int_eq(state_machine_auth(m, &c), ST_OK);
}

enum status state_machine_grant(struct state_machine *m, int64_t id,
                                int64_t ttl)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseGrant rq = PAWL__COMMAND__V1__LEASE_GRANT__INIT;

    rq.id = id;
    rq.ttl = ttl;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT;
    c.lease_grant = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_revoke(struct state_machine *m, int64_t id,
                                 uint64_t expiry_term)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseRevoke rq = PAWL__COMMAND__V1__LEASE_REVOKE__INIT;

    rq.id = id;
    rq.expiry_term = expiry_term;
    rq.applied_index = applier_index(m->applier);
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE;
    c.lease_revoke = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_checkpoint(struct state_machine *m, uint64_t time_ms,
                                     int64_t id, uint64_t remaining_ms)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseCheckpoint rq =
        PAWL__COMMAND__V1__LEASE_CHECKPOINT__INIT;

    rq.time = time_ms;
    rq.n_ids = rq.n_remaining = id != 0;
    rq.ids = &id;
    rq.remaining = &remaining_ms;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_CHECKPOINT;
    rq.applied_index = applier_index(m->applier);
    c.lease_checkpoint = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_acquire(struct state_machine *m, const char *name,
                                  int64_t lease, int64_t ttl, bool try)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LockAcquire rq = PAWL__COMMAND__V1__LOCK_ACQUIRE__INIT;

    rq.name = bytes_of(name);
    rq.lease = lease;
    rq.ttl = ttl;
    rq.try_ = try;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE;
    c.lock_acquire = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_release_lock(struct state_machine *m, const char *key,
                                       int64_t token, bool only_if_waiting,
                                       bool revoke_lease)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LockRelease rq = PAWL__COMMAND__V1__LOCK_RELEASE__INIT;

    rq.key = bytes_of(key);
    rq.token = token;
    rq.only_if_waiting = only_if_waiting;
    rq.revoke_lease = revoke_lease;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE;
    c.lock_release = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_guard(struct state_machine *m, const char *prefix,
                                const char *lock)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__GuardChange rq = PAWL__COMMAND__V1__GUARD_CHANGE__INIT;

    rq.prefix = bytes_of(prefix);
    rq.lock = bytes_of(lock);
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_GUARD;
    c.guard = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_compact(struct state_machine *m, int64_t revision)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__Compact rq = PAWL__COMMAND__V1__COMPACT__INIT;

    rq.revision = revision;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_COMPACT;
    c.compact = &rq;
    return state_machine_command(m, &c);
}

enum status state_machine_publish(struct state_machine *m, uint64_t id,
                                  const char *name, const char *url)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__MemberPublish rq =
        PAWL__COMMAND__V1__MEMBER_PUBLISH__INIT;
    char *urls[] = {(char *)(uintptr_t)url};

    rq.id = id;
    rq.name = (char *)(uintptr_t)name;
    rq.n_client_urls = 1;
    rq.client_urls = urls;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH;
    c.member_publish = &rq;
    return state_machine_command(m, &c);
}

void state_machine_configure(struct state_machine *m, size_t n)
{
    struct raft_configuration c = {.n_servers = n};
    struct member *members = mem_alloc(n, sizeof(*members));
    char **urls = mem_alloc(n, sizeof(*urls));
    uint8_t *data;
    size_t size;

    c.servers = mem_alloc(n, sizeof(*c.servers));
    for (size_t i = 0; i < n; i++) {
        c.servers[i] = (struct raft_server){i + 1, RAFT_VOTER};
        urls[i] = mem_printf("http://10.0.0.%zu:2380", i + 1);
        members[i] = (struct member){
            .id = i + 1,
            .name = (char *)(uintptr_t) "",
            .peer_urls = &urls[i],
            .n_peer_urls = 1,
        };
    }
    c.extra = members_encode(members, n, NULL, &c.extra_size);
    data = raft_configuration_encode(&c, &size);
    state_machine_entry(m, RAFT_ENTRY_CONFIG, data, size);
    free(data);
    free(c.extra);
    free(c.servers);
    for (size_t i = 0; i < n; i++) {
        free(urls[i]);
    }
    free(urls);
    free(members);
}

bool state_machine_fetch_statedb(void *statedb, int64_t mod_revision,
                                 int64_t sub, struct arena *arena,
                                 Mvccpb__KeyValue *kv)
{
    return statedb_fetch(statedb, STATEDB_FOR_READS, mod_revision, sub, arena,
                         kv);
}

/* The answer as a client gets it, but for the header. */
static void unpack(struct buffer packed, struct arena *arena,
                   Etcdserverpb__RangeResponse *rs)
{
    Etcdserverpb__RangeResponse *got = etcdserverpb__range_response__unpack(
        &arena->allocator, packed.size, packed.data);

    ck_assert_ptr_nonnull(got);
    *rs = *got;
    buffer_release(&packed);
}

enum status scan_all(const struct kv *kv, const Etcdserverpb__RangeRequest *rq,
                     state_machine_fetch *fetch, void *context,
                     struct arena *arena, Etcdserverpb__RangeResponse *rs)
{
    return scan_within(kv, &(struct kv_read){.rq = rq}, fetch, context, arena,
                       rs);
}

struct fetcher {
    state_machine_fetch *fetch;
    void *context;
};

static bool read_pair(void *context, int64_t sub, struct arena *arena,
                      Mvccpb__KeyValue *pair)
{
    const struct fetcher *f = context;

    return f->fetch != NULL &&
           f->fetch(f->context, pair->mod_revision, sub, arena, pair);
}

void state_machine_supply(struct state_machine *m)
{
    struct fetcher f = {m->fetch, m->fetch_context};
    struct batch b;

    batch_init(&b);
    kv_add_wanted(state_machine_kv(m), &b);
    ck_assert(batch_fetch(&b, read_pair, &f, &(size_t){0}));
    kv_supply_wanted(state_machine_kv(m), &b);
    batch_release(&b);
}

enum status scan_within(const struct kv *kv, const struct kv_read *read,
                        state_machine_fetch *fetch, void *context,
                        struct arena *arena, Etcdserverpb__RangeResponse *rs)
{
    enum status st;
    struct buffer packed = {0};
    struct scan *s = scan_new(kv, read, &st);
    struct fetcher f = {fetch, context};
    struct batch b;
    size_t work = 0;

    if (s == NULL) {
        return st;
    }
    batch_init(&b);
    while (st == ST_OK && !scan_is_done(s)) {
        scan_step(s, kv, &b, &packed, 100);
        if (!batch_fetch(&b, read_pair, &f, &work)) {
            st = ST_COMPACTED;
        }
    }
    if (st == ST_OK) {
        unpack(packed, arena, rs);
    } else {
        buffer_release(&packed);
    }
    batch_release(&b);
    ck_assert(scan_free(s, SIZE_MAX));
    return st;
}

enum status state_machine_range(struct state_machine *m,
                                const Etcdserverpb__RangeRequest *rq,
                                Etcdserverpb__RangeResponse *rs)
{
    const struct kv *kv = state_machine_kv(m);

    return !kv_is_writing(kv) &&
                   kv_range(kv, rq, &m->arena, rs, &(size_t){0}, KV_QUICK_WORK)
               ? ST_OK
               : scan_all(kv, rq, m->fetch, m->fetch_context, &m->arena, rs);
}

int64_t state_machine_revision(struct state_machine *m)
{
    return kv_revision(state_machine_kv(m));
}

struct kv_change state_machine_get(struct state_machine *m, const char *key)
{
    struct kv_change pair;

    if (!kv_get(state_machine_kv(m), text_slice(key), &pair)) {
        return (struct kv_change){0};
    }
    return pair;
}
