/*
 * one_node.c - see one_node.h.
 */
#include "tests/server/one_node.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/base.h"
#include "server/state/changeset.h"
#include "server/state/members.h"
#include "server/state/membership.h"
#include "server/statedb/kvhistory.h"
#include "tests/suite.h"

struct one_node one_node;

/* ---- effects ------------------------------------------------------------- */

static uint64_t now_ms(void *context)
{
    return ((struct one_node *)context)->now_ms;
}

static uint64_t boot_ms(void *context)
{
    return now_ms(context) + ((struct one_node *)context)->slept_ms;
}

static uint32_t wall_s(void *context)
{
    return ((struct one_node *)context)->wall_s;
}

static void log_append(void *context, const struct raft_ready *rd)
{
    ((struct one_node *)context)->batch = rd->batch;
}

static void log_compact(void *context, raft_index index,
                        const struct raft_configuration *configuration)
{
    (void)context;
    (void)index;
    (void)configuration;
}

static void send_messages(void *context, const struct raft_message *messages,
                          size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (messages[i].type == RAFT_READ_INDEX) {
            ((struct one_node *)context)->read_index = messages[i].context;
        }
    }
}

static void forward(void *context, raft_id to,
                    const Pawl__Peer__V1__Forward *item)
{
    (void)to;
    ((struct one_node *)context)->forwarded = item->request;
}

static void state_write(void *context, struct changeset *c)
{
    struct one_node *s = context;

    s->persisted = changeset_index(c);
    s->state_writes++;
    if (s->statedb != NULL) {
        ck_assert_int_eq(statedb_write(s->statedb, &c, 1), STATEDB_OK);
    }
    changeset_free(c);
}

static void members(void *context, const struct member *list, size_t n)
{
    (void)list;
    ck_assert_uint_eq(n, ((struct one_node *)context)->n_voters);
}

static raft_id new_member_id(void *context, char *const *peer_urls, size_t n)
{
    (void)context;
    return membership_new_id(peer_urls, n, "t", 1);
}

/* ---- the world ----------------------------------------------------------- */

static void start_node(void)
{
    char *url = mem_strdup("http://127.0.0.1:1");
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    struct member list[] = {
        {.id = 1, .name = url, .peer_urls = &url, .n_peer_urls = 1},
        {.id = 2, .name = url, .peer_urls = &url, .n_peer_urls = 1},
    };
    struct raft_configuration c = {.servers = servers,
                                   .n_servers = one_node.n_voters};
    struct raft_entry e = {.index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG};
    struct raft_start start = {
        .hard_state = {.term = 1, .commit = 1}, .entries = &e, .n_entries = 1};
    struct node_env env = {
        .context = &one_node,
        .now_ms = now_ms,
        .boot_ms = boot_ms,
        .wall_s = wall_s,
        .log_append = log_append,
        .log_compact = log_compact,
        .send = send_messages,
        .forward = forward,
        .state_write = state_write,
        .members = members,
        .new_member_id = new_member_id,
    };
    struct node_config config;
    uint8_t *data;

    c.extra = members_encode(list, one_node.n_voters, NULL, &c.extra_size);
    data = raft_configuration_encode(&c, &e.size);
    e.data = data;
    node_config_defaults(&config);
    config.id = 1;
    config.incarnation = 7;
    config.seed = 1;
    one_node.applier = applier_new();
    one_node.node = node_new(&config, &env, &start, one_node.applier);
    free(data);
    free(c.extra);
    free(url);
}

void one_node_round(void)
{
    event_base_loop(one_node.base, EVLOOP_NONBLOCK);
    if (one_node.stable < one_node.batch && !one_node.disk_hangs) {
        one_node.stable = one_node.batch;
        node_stable(one_node.node, one_node.stable);
    }
    if (one_node.state_writes > 0) {
        one_node.state_writes--;
        node_persisted(one_node.node, one_node.persisted);
    }
    while (node_round(one_node.node) && !one_node.in_steps) {
    }
    if (one_node.service != NULL) {
        (void)service_round(one_node.service); /* the tests do not wait */
    }
    rpc_loop_flush(one_node.loop);
}

/* Rounds until x holds. */
void one_node_pass_ms(unsigned ms)
{
    for (unsigned i = 0; i < ms; i += 50) {
        one_node.now_ms += 50;
        node_tick(one_node.node);
        service_tick(one_node.service);
        one_node_round();
    }
}

static void open_state(void)
{
    char path[300], error[256];

    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    ck_assert_int_eq(
        statedb_open(path, NULL, 1, 1, &one_node.statedb, error, sizeof(error)),
        STATEDB_OK);
    one_node.history =
        kvhistory_new(one_node.base, one_node.statedb, STATEDB_FOR_READS,
                      node_tasks(one_node.node));
}

static void start_service(void)
{
    struct service_config config = {
        .cluster_id = 1,
        .member_id = 1,
        .request_bytes_max = 1 << 20,
        .election_ms = 1000,
    };
    struct rpc_channel_config channel = {.connect_timeout_ms = 5000};
    struct rpc_limits limits;
    int port;

    config.statedb = one_node.statedb;
    config.history = one_node.history;
    config.self = &one_node.self;
    one_node.service = service_new(one_node.loop, one_node.node, &config);
    rpc_limits_defaults(&limits);
    one_node.server = rpc_server_new(one_node.loop, &limits);
    service_serve(one_node.service, one_node.server);
    ck_assert_int_eq(rpc_server_listen(one_node.server, "127.0.0.1:0", &port),
                     0);
    snprintf(one_node.address, sizeof(one_node.address), "127.0.0.1:%d", port);
    channel.address = one_node.address;
    channel.limits = limits;
    one_node.channel = rpc_channel_new(one_node.loop, &channel);
}

static void stop_service(void)
{
    rpc_channel_free(one_node.channel);
    rpc_server_free(one_node.server);
    service_free(one_node.service);
}

void one_node_restart_service(void)
{
    stop_service();
    start_service();
}

static void start(size_t n_voters, bool with_state)
{
    one_node = (struct one_node){.n_voters = n_voters};
    one_node.base = event_base_new();
    one_node.loop = rpc_loop_new(one_node.base);
    start_node();
    if (with_state) {
        open_state();
    }
    one_node.self = (struct member){.id = 1, .name = "http://127.0.0.1:1"};
    start_service();
}

void one_node_start(size_t n_voters)
{
    start(n_voters, false);
}

static void wait_to_lead(void)
{
    while (!raft_has_committed_in_term(node_raft(one_node.node))) {
        one_node_pass_ms(50);
    }
}

void one_node_setup(void)
{
    one_node_start(1);
    wait_to_lead();
}

void one_node_setup_with_state(void)
{
    start(1, true);
    wait_to_lead();
}

void one_node_teardown(void)
{
    stop_service();
    kvhistory_free(one_node.history);
    node_free(one_node.node);
    rpc_loop_free(one_node.loop);
    applier_free(one_node.applier);
    if (one_node.statedb != NULL) {
        statedb_close(one_node.statedb);
        suite_cleanup();
    }
    event_base_free(one_node.base);
}

/* ---- calls --------------------------------------------------------------- */

void one_node_on_close(struct rpc_call *c, enum grpc_code code,
                       const char *text, bool maybe_processed)
{
    struct one_node_call *r = rpc_call_context(c);

    (void)maybe_processed;
    r->closed = true;
    r->code = code;
    snprintf(r->text, sizeof(r->text), "%s", text);
}

/* ---- proposals that come from no call ------------------------------------ */

static void write_done(struct node_proposal *p, enum status st,
                       const struct applied *result)
{
    struct one_node_write *x = (struct one_node_write *)p;

    (void)result;
    x->st = st;
    x->done = true;
    arena_release(&x->arena);
}

void one_node_propose(struct one_node_write *x, Pawl__Command__V1__Command *cmd)
{
    *x = (struct one_node_write){.proposal.done = write_done};
    arena_init(&x->arena);
    node_propose(one_node.node, &x->proposal, cmd, &x->arena, false);
}

void one_node_grant(int64_t id, int64_t ttl_s)
{
    struct one_node_write x;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseGrant rq = PAWL__COMMAND__V1__LEASE_GRANT__INIT;

    rq.id = id;
    rq.ttl = ttl_s;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT;
    cmd.lease_grant = &rq;
    one_node_propose(&x, &cmd);
    one_node_until(x.done);
    ck_assert_int_eq(x.st, ST_OK);
}
