/*
 * three_nodes.c - three nodes with a network, disks and clocks that a test
 * controls.
 *
 */
#include "tests/server/three_nodes.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/peers/wire.h"
#include "server/state/changeset.h"
#include "server/state/members.h"
#include "tests/next_release.h"

uint64_t three_nodes_ram_bytes;
size_t three_nodes_log_keep_entries = 5000,
       three_nodes_log_keep_bytes = 1 << 20;
bool three_nodes_has_snapshots;
uint64_t three_nodes_incarnations;
unsigned three_nodes_lease_ms[THREE_NODES + 1];
bool three_nodes_is_upgraded[THREE_NODES + 1];
uint64_t three_nodes_compact_keep_ms;
int64_t three_nodes_compact_keep_revisions;

/* ---- effects ------------------------------------------------------------- */

static uint64_t now_ms(void *context)
{
    return ((struct three_nodes_member *)context)->three_nodes->now_ms;
}

static uint64_t boot_ms(void *context)
{
    return ((struct three_nodes_member *)context)->boot_ms;
}

static uint32_t wall_s(void *context)
{
    return ((struct three_nodes_member *)context)->wall_s;
}

static void log_append(void *context, const struct raft_ready *rd)
{
    ((struct three_nodes_member *)context)->batch = rd->batch;
}

static size_t log_bytes(const struct three_nodes_member *s, raft_index from,
                        raft_index to)
{
    size_t bytes = 0;

    for (raft_index i = from; i <= to; i++) {
        bytes += raft_entry_at(node_raft(s->node), i)->size;
    }
    return bytes;
}

/* D1: the log must continue from what state.db has synced. */
static void log_compact(void *context, raft_index index,
                        const struct raft_configuration *configuration)
{
    struct three_nodes_member *s = context;

    (void)configuration;
    ck_assert_uint_le(index, s->reported_persisted);
    ck_assert(index + three_nodes_log_keep_entries <= s->reported_persisted ||
              log_bytes(s, index + 1, s->reported_persisted) >=
                  three_nodes_log_keep_bytes);
    s->compacted_to = index;
}

static void put_packet(struct three_nodes_member *s,
                       enum three_nodes_packet_kind kind, raft_id to,
                       const ProtobufCMessage *m)
{
    struct three_nodes *w = s->three_nodes;
    struct three_nodes_packet *p;

    if (w->disconnected[s->id][to]) {
        return;
    }
    ck_assert_uint_lt(w->n_packets, PACKETS_MAX);
    p = &w->packets[w->n_packets++];
    p->kind = kind;
    p->from = s->id;
    p->to = to;
    p->size = protobuf_c_message_get_packed_size(m);
    p->data = mem_alloc(p->size, 1);
    protobuf_c_message_pack(m, p->data);
}

static void send_messages(void *context, const struct raft_message *messages,
                          size_t n)
{
    struct arena arena;

    arena_init(&arena);
    for (size_t i = 0; i < n; i++) {
        put_packet(context, RAFT_PACKET, messages[i].to,
                   &wire_encode(&messages[i], &arena)->base);
    }
    arena_release(&arena);
}

static void forward(void *context, raft_id to,
                    const Pawl__Peer__V1__Forward *item)
{
    put_packet(context, FORWARD_PACKET, to, &item->base);
}

static void forward_reply(void *context, raft_id to,
                          const Pawl__Peer__V1__ForwardResult *item)
{
    put_packet(context, RESULT_PACKET, to, &item->base);
}

static void state_write(void *context, struct changeset *c)
{
    struct three_nodes_member *s = context;

    s->persisted = changeset_index(c);
    s->state_writes++;
    changeset_free(c);
}

static void members(void *context, const struct member *list, size_t n)
{
    (void)list;
    ck_assert_uint_le(n, THREE_NODES);
    ((struct three_nodes_member *)context)->lists++;
}

/* ---- members ------------------------------------------------------------- */

static uint8_t *founding_entry(struct raft_entry *e)
{
    struct raft_server servers[THREE_NODES];
    struct member list[THREE_NODES] = {0};
    struct raft_configuration c = {.servers = servers,
                                   .n_servers = THREE_NODES};
    char *url = mem_strdup("http://127.0.0.1:1");
    uint8_t *data;

    for (size_t i = 0; i < THREE_NODES; i++) {
        servers[i] = (struct raft_server){i + 1, RAFT_VOTER};
        list[i] = (struct member){
            .id = i + 1, .name = url, .peer_urls = &url, .n_peer_urls = 1};
    }
    c.extra = members_encode(list, THREE_NODES, NULL, &c.extra_size);
    data = raft_configuration_encode(&c, &e->size);
    *e = (struct raft_entry){
        .index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG, .size = e->size};
    e->data = data;
    free(c.extra);
    free(url);
    return data;
}

static void send_no_snapshots(void *context, const raft_id *to, size_t n)
{
    (void)context;
    (void)to;
    (void)n;
}

static unsigned member_level(void *context, raft_id id)
{
    const struct three_nodes_member *s = context;
    const struct three_nodes *w = s->three_nodes;

    return w->disconnected[s->id][id]
               ? 0
               : node_levels(w->members[id - 1].node).supported;
}

static void member_start(struct three_nodes *w, raft_id id,
                         const struct raft_start *start)
{
    struct three_nodes_member *s = &w->members[id - 1];
    const struct ram_plan bounds = ram_plan(three_nodes_ram_bytes, 0, 0, 0);
    struct node_config config;
    struct node_env env = {
        .context = s,
        .now_ms = now_ms,
        .boot_ms = boot_ms,
        .wall_s = wall_s,
        .log_append = log_append,
        .log_compact = log_compact,
        .send = send_messages,
        .forward = forward,
        .forward_reply = forward_reply,
        .state_write = state_write,
        .snapshots = three_nodes_has_snapshots ? send_no_snapshots : NULL,
        .members = members,
        .member_level = member_level,
    };

    node_config_defaults(&config);
    node_config_set_bounds(&config, &bounds);
    config.slow_apply_ms = 100;
    config.id = id;
    config.incarnation =
        100 + id + three_nodes_incarnations + 1000 * s->restarts;
    config.seed = id;
    config.release =
        three_nodes_is_upgraded[id] ? &next_release : &this_release;
    config.lease_ms = three_nodes_lease_ms[id];
    config.log_keep_entries = three_nodes_log_keep_entries;
    config.log_keep_bytes = three_nodes_log_keep_bytes;
    config.log_retained_bytes = 10 * three_nodes_log_keep_bytes;
    config.compact_keep_ms = three_nodes_compact_keep_ms;
    config.compact_keep_revisions = three_nodes_compact_keep_revisions;
    s->clock_ms = config.tick_ms;
    s->three_nodes = w;
    s->id = id;
    s->applier = applier_new();
    s->node = node_new(&config, &env, start, s->applier);
}

struct three_nodes *three_nodes_new(void)
{
    struct three_nodes *w = mem_alloc(1, sizeof(*w));
    struct raft_entry e;
    uint8_t *data = founding_entry(&e);
    const struct raft_start start = {
        .hard_state = {.term = 1, .commit = 1}, .entries = &e, .n_entries = 1};

    for (raft_id id = 1; id <= THREE_NODES; id++) {
        member_start(w, id, &start);
    }
    raft_mem_free(data);
    return w;
}

void three_nodes_restart(struct three_nodes *w, raft_id id)
{
    struct three_nodes_member *s = &w->members[id - 1];
    struct node *node = s->node;
    struct applier *applier = s->applier;
    struct raft *r = node_raft(node);
    size_t n = (size_t)raft_stable_index(r);
    struct raft_entry *entries = mem_alloc(n, sizeof(*entries));
    const struct raft_start start = {
        .hard_state = {raft_current_term(r), raft_voted_for(r), 1},
        .entries = entries,
        .n_entries = n};

    ck_assert_uint_eq(s->batch, s->stable);
    ck_assert_uint_eq(s->compacted_to + s->state_writes, 0);
    for (size_t i = 0; i < n; i++) {
        entries[i] = *raft_entry_at(r, i + 1);
    }
    s->restarts++;
    s->batch = s->stable = 0;
    member_start(w, id, &start);
    free(entries);
    node_free(node);
    applier_free(applier);
}

void three_nodes_free(struct three_nodes *w)
{
    for (size_t i = 0; i < THREE_NODES; i++) {
        node_free(w->members[i].node);
        applier_free(w->members[i].applier);
    }
    for (size_t i = 0; i < w->n_packets; i++) {
        free(w->packets[i].data);
    }
    free(w);
}

static void deliver(struct three_nodes *w, const struct three_nodes_packet *p)
{
    struct node *n = w->members[p->to - 1].node;
    struct arena arena;

    arena_init(&arena);
    if (p->kind == RAFT_PACKET) {
        struct raft_message m;

        ck_assert(wire_decode(
            pawl__peer__v1__message__unpack(&arena.allocator, p->size, p->data),
            &arena, &m));
        (void)node_step(n, &m); /* it may reject stale ones */
    } else if (p->kind == FORWARD_PACKET) {
        node_on_forward(n, p->from,
                        pawl__peer__v1__forward__unpack(&arena.allocator,
                                                        p->size, p->data));
    } else {
        node_on_forward_result(n, pawl__peer__v1__forward_result__unpack(
                                      &arena.allocator, p->size, p->data));
    }
    arena_release(&arena);
}

bool three_nodes_deliver_all(struct three_nodes *w)
{
    size_t n = w->n_packets, kept = 0;

    for (size_t i = 0; i < n; i++) {
        struct three_nodes_packet p = w->packets[i];

        if (w->members[p.to - 1].stopped) {
            w->packets[kept++] = p;
            continue;
        }
        if (!w->disconnected[p.from][p.to]) {
            deliver(w, &p);
        }
        free(p.data);
    }
    memmove(w->packets + kept, w->packets + n,
            (w->n_packets - n) * sizeof(*w->packets));
    w->n_packets -= n - kept;
    return n > kept;
}

static bool is_under_way(const struct three_nodes *w)
{
    for (size_t i = 0; i < w->n_packets; i++) {
        if (!w->members[w->packets[i].to - 1].stopped) {
            return true;
        }
    }
    for (size_t i = 0; i < THREE_NODES; i++) {
        const struct three_nodes_member *s = &w->members[i];

        if (s->stable < s->batch && !s->disk_hangs && !s->stopped) {
            return true;
        }
    }
    return false;
}

bool three_nodes_step(struct three_nodes *w)
{
    bool busy = three_nodes_deliver_all(w);

    for (size_t i = 0; i < THREE_NODES; i++) {
        struct three_nodes_member *s = &w->members[i];

        if (s->stopped) {
            continue;
        }
        if (s->stable < s->batch && !s->disk_hangs) {
            s->stable = s->batch;
            node_stable(s->node, s->stable);
            busy = true;
        }
        if (s->state_writes > 0 && !s->state_hangs) {
            s->state_writes--;
            s->reported_persisted = s->persisted;
            node_persisted(s->node, s->persisted);
        }
        busy = node_round(s->node) || busy;
    }
    return busy || is_under_way(w);
}

void three_nodes_settle(struct three_nodes *w)
{
    while (three_nodes_step(w)) {
    }
}

void three_nodes_pass_tick(struct three_nodes *w)
{
    w->now_ms += 50;
    for (size_t i = 0; i < THREE_NODES; i++) {
        w->members[i].boot_ms += w->members[i].clock_ms;
        if (!w->members[i].stopped) {
            node_tick(w->members[i].node);
        }
    }
}

void three_nodes_pass_ms(struct three_nodes *w, unsigned ms)
{
    for (unsigned i = 0; i < ms; i += 50) {
        three_nodes_pass_tick(w);
        three_nodes_settle(w);
    }
}

raft_id three_nodes_leader_of(const struct three_nodes *w, raft_id among)
{
    for (size_t i = 0; i < THREE_NODES; i++) {
        struct raft *r = node_raft(w->members[i].node);

        if (raft_role(r) == RAFT_LEADER && !w->disconnected[among][i + 1]) {
            return i + 1;
        }
    }
    return 0;
}

void three_nodes_elect(struct three_nodes *w)
{
    three_nodes_settle(w);
    while (three_nodes_leader_of(w, 1) == 0) {
        ck_assert_uint_lt(w->now_ms, 60000);
        three_nodes_pass_ms(w, 50);
    }
    three_nodes_pass_ms(w, 200);
}

void three_nodes_isolate(struct three_nodes *w, raft_id id, bool disconnected)
{
    for (raft_id other = 1; other <= THREE_NODES; other++) {
        if (other != id) {
            w->disconnected[id][other] = w->disconnected[other][id] =
                disconnected;
        }
    }
}

void three_nodes_make_learner(struct three_nodes *w, raft_id id)
{
    struct raft *r =
        node_raft(w->members[three_nodes_leader_of(w, id) - 1].node);
    struct raft_configuration target = *raft_configuration_now(r);
    struct raft_server servers[THREE_NODES];
    raft_index index;

    memcpy(servers, target.servers, sizeof(servers));
    servers[id - 1].role = RAFT_LEARNER;
    target.servers = servers;
    ck_assert_int_eq(raft_propose_configuration(r, &target, &index), RAFT_OK);
    three_nodes_settle(w);
}

raft_id three_nodes_follower_of(raft_id leader)
{
    return leader % THREE_NODES + 1;
}

raft_id three_nodes_other_follower_of(raft_id leader)
{
    return three_nodes_follower_of(three_nodes_follower_of(leader));
}

/* ---- requests ------------------------------------------------------------ */

void three_nodes_write_done(struct node_proposal *p, enum status st,
                            const struct applied *result)
{
    struct three_nodes_write *w = (struct three_nodes_write *)p;

    w->done++;
    w->st = st;
    w->applied = result != NULL;
    w->revision = result != NULL ? result->revision : 0;
}

void three_nodes_propose_put(struct three_nodes *w, raft_id at,
                             struct three_nodes_write *out, const char *key,
                             const char *value, bool no_deadline)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;

    memset(out, 0, sizeof(*out));
    arena_init(&out->arena);
    out->proposal.done = three_nodes_write_done;
    put.key.data = (uint8_t *)key;
    put.key.len = strlen(key);
    put.value.data = (uint8_t *)value;
    put.value.len = strlen(value);
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &put;
    node_propose(w->members[at - 1].node, &out->proposal, &cmd, &out->arena,
                 no_deadline);
}

void three_nodes_start_put(struct three_nodes *w, raft_id at,
                           struct three_nodes_write *out, const char *key,
                           const char *value)
{
    three_nodes_propose_put(w, at, out, key, value, false);
}

enum status three_nodes_put_at(struct three_nodes *w, raft_id at)
{
    struct three_nodes_write put;

    three_nodes_start_put(w, at, &put, "k", "v");
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
    arena_release(&put.arena);
    return put.st;
}

void three_nodes_start_grant(struct three_nodes *w, raft_id at,
                             struct three_nodes_write *out, int64_t id,
                             int64_t ttl_s)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseGrant grant = PAWL__COMMAND__V1__LEASE_GRANT__INIT;

    memset(out, 0, sizeof(*out));
    arena_init(&out->arena);
    out->proposal.done = three_nodes_write_done;
    grant.id = id;
    grant.ttl = ttl_s;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT;
    cmd.lease_grant = &grant;
    node_propose(w->members[at - 1].node, &out->proposal, &cmd, &out->arena,
                 false);
}

static void read_done(struct node_read *r, enum status st)
{
    struct three_nodes_read *x = (struct three_nodes_read *)r;

    x->done++;
    x->st = st;
}

void three_nodes_start_read(struct three_nodes *w, raft_id at,
                            struct three_nodes_read *out)
{
    *out = (struct three_nodes_read){.read.done = read_done};
    node_read(w->members[at - 1].node, &out->read);
}

static void query_done(struct node_lease_query *q, enum status st,
                       int64_t ttl_s, int64_t granted_ttl_s)
{
    struct three_nodes_query *x = (struct three_nodes_query *)q;

    (void)granted_ttl_s;
    x->done++;
    x->st = st;
    x->ttl_s = ttl_s;
}

void three_nodes_start_renew(struct three_nodes *w, raft_id at,
                             struct three_nodes_query *out, int64_t id)
{
    *out = (struct three_nodes_query){
        .query = {.renew = true, .id = id, .done = query_done}};
    node_lease_query(w->members[at - 1].node, &out->query);
}

int64_t three_nodes_version_of(const struct three_nodes *w, raft_id at,
                               const char *key)
{
    struct kv_change pair;
    struct slice k = {(const uint8_t *)key, strlen(key)};

    return kv_get(applier_kv(w->members[at - 1].applier), k, &pair)
               ? pair.version
               : 0;
}

bool three_nodes_has_lease(const struct three_nodes *w, raft_id at, int64_t id)
{
    return lease_exists(applier_leases(w->members[at - 1].applier), id);
}
