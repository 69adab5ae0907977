/*
 * api.c - starts, ticks and stops the services of the client port.
 */
#include "server/api/api.h"

#include <stdlib.h>

#include "server/api/services.h"
#include "server/base/logger.h"
#include "server/kv/txn.h"
#include "server/locks/waiters.h"
#include "server/node/apply.h"
#include "server/peers/quorum.h"
#include "server/request/heartbeat.h"
#include "server/request/redirect.h"

/* The interval of ping_idle_calls(). */
#define IDLE_PING_INTERVAL_MS 20000

/* These defaults are the same as etcd's. */
#define PROGRESS_INTERVAL_MS 600000
#define AUTH_TOKEN_TTL_S 300
#define BCRYPT_COST 10

/* The default of service_config.bulk_bytes. */
#define BULK_BYTES ((size_t)4 << 10)
/* WAT22 in docs/internals/etcd-behaviour.md. */
#define FRAGMENT_OVERHEAD ((size_t)512 << 10)

#define SET_DEFAULT(field, value) ((field) = (field) ? (field) : (value))

static void set_defaults(struct api_config *c)
{
    SET_DEFAULT(c->service.txn_ops_max, TXN_OPS_MAX);
    SET_DEFAULT(c->watch.progress_interval_ms, PROGRESS_INTERVAL_MS);
    SET_DEFAULT(c->service.leases_max, SIZE_MAX);
    SET_DEFAULT(c->service.bulk_bytes, BULK_BYTES);
    SET_DEFAULT(c->watch.fragment_bytes, c->service.request_bytes_max +
                                             FRAGMENT_OVERHEAD -
                                             RPC_HEAD_BYTES_MAX);
    SET_DEFAULT(c->login.token, "simple");
    SET_DEFAULT(c->login.token_ttl_s, AUTH_TOKEN_TTL_S);
    SET_DEFAULT(c->login.bcrypt_cost, BCRYPT_COST);
}

struct api *api_new(struct rpc_loop *loop, struct node *node,
                    const struct api_config *config)
{
    struct api *api = mem_alloc(1, sizeof(*api));
    struct service *s = &api->service;
    struct api_config c = *config;
    char error[256];

    set_defaults(&c);
    api->parts = c.parts;
    api->watch_config = c.watch;
    *s = (struct service){
        .config = c.service,
        .loop = loop,
        .node = node,
        .applier = node_applier(node),
        .writes = &api->writes,
        .responses = &api->responses,
        .parts = &api->parts,
    };
    s->tokens = tokens_new(c.login.token, c.login.token_ttl_s,
                           c.service.cluster_id, error, sizeof(error));
    /* A key file of --auth-token has changed since options.c checked it. */
    if (s->tokens == nullptr) {
        log_die("--auth-token: %s", error);
    }
    s->heartbeats = heartbeats_new(s);
    responses_init(&api->responses, s);
    logins_init(&api->logins, s, c.login.bcrypt_cost);
    api->waiters = api->elections.waiters = waiters_new(s);
    api->subscriptions = subscriptions_new(s);
    api->stats = stats_new(s, api->waiters);
    api->watches = watch_streams_new(s, &api->watch_config);
    return api;
}

void api_free(struct api *api)
{
    if (api == nullptr) {
        return;
    }
    publisher_stop(&api->publisher, &api->service);
    spent_revokes_stop(&api->spent, &api->service);
    canceled_writes_stop(&api->writes);
    node_on_permissions(api->service.node, nullptr, nullptr);
    watch_streams_free(api->watches);
    storage_calls_stop(&api->storage);
    stats_free(api->stats);
    cursors_release(&api->responses.cursors);
    subscriptions_free(api->subscriptions);
    heartbeats_free(api->service.heartbeats);
    health_watches_stop(&api->health_watches);
    waiters_free(api->waiters);
    logins_release(&api->logins);
    tokens_free(api->service.tokens);
    free(api->bindings);
    free(api);
}

static const char *quorum_detail(void *quorum)
{
    return quorum_problem(quorum);
}

static void on_permissions(void *context)
{
    struct api *api = context;

    if (auth_is_enabled(applier_auth(api->service.applier))) {
        authorizer_check_calls(&api->authorizer);
        watch_streams_check(api->watches);
    }
}

void api_serve(struct api *api, struct rpc_server *server)
{
    /* Each gRPC service, and the state that service_state() returns for its
     * calls. A new service needs a row here. */
    const struct {
        const struct method_table *table;
        void *state;
    } services[] = {
        {&auth_service, &api->logins},
        {&kv_service, nullptr},
        {&guard_service, nullptr},
        {&history_service, nullptr},
        {&retention_service, nullptr},
        {&lease_service, &api->keep_alives},
        {&pawl_lease_service, &api->keep_alives},
        {&cluster_service, nullptr},
        {&stats_service, api->stats},
        {&maintenance_service, &api->moves},
        {&storage_service, &api->storage},
        {&lock_service, api->waiters},
        {&subscribe_service, api->subscriptions},
        {&v3lock_service, api->waiters},
        {&election_service, &api->elections},
        {&health_service, &api->health_watches},
        {&watch_service, api->watches},
    };
    struct service *s = &api->service;

    s->server = server;
    rpc_server_on_unavailable(server, redirect_text);
    if (s->parts->quorum != nullptr) {
        rpc_server_set_detail(server, quorum_detail, s->parts->quorum);
    }
    api->bindings = mem_alloc(ARRAY_LENGTH(services), sizeof(api->bindings[0]));
    for (size_t i = 0; i < ARRAY_LENGTH(services); i++) {
        api->bindings[i] = (struct service_binding){s, services[i].state};
        method_add_table(services[i].table, &api->bindings[i]);
    }
    authorizer_start(&api->authorizer, s);
    node_on_permissions(s->node, on_permissions, api);
}

bool api_iteration(struct api *api)
{
    bool more = subscriptions_iteration(api->subscriptions);

    spent_revokes_iteration(&api->spent, &api->service);
    more = heartbeats_iteration(api->service.heartbeats) || more;
    return waiters_iteration(api->waiters) || more;
}

/*
 * Returns true if a call is open whose client concludes from the absence of
 * messages that nothing has changed. That conclusion is valid only if the
 * member is in sync (node/read.h).
 */
static bool calls_need_in_sync(const struct api *api)
{
    return keep_alives_need_in_sync(&api->keep_alives) ||
           elections_need_in_sync(&api->elections) ||
           waiters_need_in_sync(api->waiters) ||
           subscriptions_need_in_sync(api->subscriptions) ||
           watch_streams_need_in_sync(api->watches);
}

/*
 * Keeps this member in sync while calls depend on that. If the member is stale,
 * these calls fail, so that their clients try another member before their
 * leases expire.
 *
 * A member that starts, or has no leader, tries to confirm that it is in sync
 * even without such calls, so that it can reject the first one immediately if
 * the outage lasts.
 */
static void end_calls_if_stale(struct api *api)
{
    struct node *node = api->service.node;
    enum status stale = node_check_stale(node);
    bool is_starting = !node_has_caught_up(node);
    bool has_leader = raft_leader(node_raft(node)) != 0;

    if (calls_need_in_sync(api) || is_starting || !has_leader) {
        node_stay_in_sync(node);
    }
    if (stale != ST_OK) {
        keep_alives_fail_stale(&api->keep_alives, stale);
        elections_fail_stale(&api->elections, stale);
        waiters_fail_all(api->waiters);
        subscriptions_fail_all(api->subscriptions, stale);
        watch_streams_fail_stale(api->watches, stale);
    }
}

/*
 * Sends pings on the connections of idle calls. Proxies close a connection on
 * which nothing was sent for 60 s. Waiters, observers and watches may have
 * nothing to send for hours.
 */
static void ping_idle_calls(struct api *api)
{
    uint64_t now_ms = node_now_ms(api->service.node);

    if (now_ms - api->idle_ping_ms >= IDLE_PING_INTERVAL_MS) {
        api->idle_ping_ms = now_ms;
        waiters_ping_idle(api->waiters);
        elections_ping_idle(&api->elections);
        watch_streams_ping_idle(api->watches);
    }
}

void api_flush_warnings(struct api *api, uint64_t now_ms)
{
    warnlimit_flush(&api->authorizer.invalid_tokens, now_ms);
    warnlimit_flush(&api->authorizer.ignored_certificates, now_ms);
    warnlimit_flush(&api->logins.wrong_passwords, now_ms);
}

void api_tick(struct api *api)
{
    publisher_tick(&api->publisher, &api->service);
    logins_tick(&api->logins);
    end_calls_if_stale(api);
    health_watches_tick(&api->health_watches, &api->service);
    leader_moves_tick(&api->moves, &api->service);
    stats_tick(api->stats);
    storage_calls_tick(&api->storage);
    waiters_tick(api->waiters);
    subscriptions_tick(api->subscriptions);
    elections_tick(&api->elections);
    watch_streams_tick(api->watches);
    ping_idle_calls(api);
}
