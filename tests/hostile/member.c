/*
 * member.c - what server/daemon/main.c does, without signals and TLS.
 */
#include "tests/hostile/member.h"

#include <stdlib.h>

#include "server/base/logger.h"
#include "server/base/startup.h"
#include "server/daemon/connections.h"
#include "server/gateway/gateway.h"
#include "server/peers/trust.h"
#include "server/request/redirect.h"
#include "tests/hostile/machine.h"

static struct rpc_server *open_port(struct rpc_server *s, int *port)
{
    if (rpc_server_listen(s, "127.0.0.1:0", port) != 0) {
        log_die("cannot listen");
    }
    return s;
}

static struct rpc_limits client_limits(struct pawld *m)
{
    struct rpc_limits limits;

    rpc_limits_defaults(&limits);
    limits.memory = &m->memory;
    limits.shares_input = true;
    if (m->limits_connections) {
        connections_limit_clients(&limits, MEMORY_LIMIT);
        limits.charges_sockets = true;
    }
    return limits;
}

static const char *starting_text(struct rpc_call *c)
{
    return arena_printf(rpc_call_arena(c), "%s", startup_text().text);
}

static void open_starting_port(struct pawld *m)
{
    struct rpc_limits limits = client_limits(m);

    m->starting_memory.max = MEMORY_LIMIT / 2;
    limits.memory = &m->starting_memory;
    m->starting =
        open_port(rpc_server_new(m->loop, &limits), &m->ports[PORT_STARTING]);
    rpc_server_set_starting(m->starting, starting_text);
    rpc_server_on_unavailable(m->starting, redirect_text);
    gateway_serve(m->starting_gateway, m->starting);
}

static void open_ports(struct pawld *m)
{
    const struct gateway_config config = {.serves_json = true};
    struct rpc_limits limits;

    m->loop = rpc_loop_new(event_base_new());
    rpc_limits_defaults(&limits);
    limits.message_bytes_max = PEERS_MESSAGE_BYTES_MAX;
    m->peers = open_port(rpc_server_new(m->loop, &limits), &m->peer_port);

    m->memory.max = MEMORY_LIMIT;
    limits = client_limits(m);
    m->clients =
        open_port(rpc_server_new(m->loop, &limits), &m->ports[PORT_CLIENTS]);
    m->metrics =
        open_port(connections_new_metrics_server(m->loop, m->clients, &limits),
                  &m->ports[PORT_METRICS]);
    m->gateway = gateway_new(&config);
    gateway_serve(m->gateway, m->clients);
    gateway_serve(m->gateway, m->metrics);
    m->starting_gateway = gateway_new(&config);
    open_starting_port(m);
}

static void begin_start(struct pawld *m, size_t i, const char *directory,
                        const char *cluster)
{
    struct arena *a = &m->arguments;
    char *argv[] = {
        arena_printf(a, "pawld"),
        arena_printf(a, "--name=m%zu", i),
        arena_printf(a, "--data-dir=%s/m%zu", directory, i),
        arena_printf(a, "--initial-cluster=%s", cluster),
        arena_printf(a, "--initial-advertise-peer-urls=http://127.0.0.1:%d",
                     m->peer_port),
        arena_printf(a, "--client-memory-bytes=%zu", MEMORY_LIMIT),
        arena_printf(a, "--bcrypt-cost=4"),
    };
    const struct start_config config = {
        .options = &m->options,
        .loop = m->loop,
        .members = m->peers,
        .incarnation = i + 1,
        .release = &this_release,
        .key = &m->key,
        /* As with a CA, keys are not compared: there is no TLS. */
        .trust = trust_new(nullptr, &m->key, true),
    };

    if (options_parse(&m->options, ARRAY_LENGTH(argv), argv) != OPTIONS_RUN) {
        log_die("the flags were rejected");
    }
    if (peer_key_load(&m->key, m->options.member_dir) != 0) {
        log_die("the member's key cannot be read");
    }
    m->start = start_new(&config);
}

void members_bootstrap(struct pawld *members, size_t n, const char *directory)
{
    char *cluster = mem_strdup("");

    logger_set_level(LOG_ERROR);
    for (size_t i = 0; i < n; i++) {
        char *others = cluster;

        open_ports(&members[i]);
        cluster = mem_printf("%s%sm%zu=http://127.0.0.1:%d", others,
                             i > 0 ? "," : "", i, members[i].peer_port);
        free(others);
    }
    for (size_t i = 0; i < n; i++) {
        arena_init(&members[i].arguments);
        begin_start(&members[i], i, directory, cluster);
    }
    free(cluster);
}

static void on_diverged(void *context, raft_index index)
{
    (void)context;
    log_die("the members differ at entry %llu", (unsigned long long)index);
}

static void on_state_corrupt(void *context, const char *why)
{
    (void)context;
    log_die("state.db is corrupt: %s", why);
}

static void continue_start(struct pawld *m)
{
    enum start_status status = start_step(m->start);
    struct daemon_config config;

    if (status == START_READY) {
        daemon_config_defaults(&config, m->start);
        config.on_diverged = on_diverged;
        config.on_state_corrupt = on_state_corrupt;
        m->daemon = daemon_new(&config, m->start, m->clients);
        gateway_set_api(m->gateway, m->daemon->api);
    } else if (status != START_WAITING && status != START_IDENTIFIED) {
        log_die("%s", start_error(m->start));
    }
    rpc_loop_flush(m->loop);
}

bool member_iteration(struct pawld *m)
{
    struct event_base *base = rpc_loop_base(m->loop);
    bool is_busy = machine_run_workers(base);

    event_base_loop(base, EVLOOP_ONCE | EVLOOP_NONBLOCK);
    if (m->daemon == nullptr) {
        continue_start(m);
        return false;
    }
    if (clock_ms() >= m->tick_ms) {
        m->tick_ms = clock_ms() + m->daemon->config.node.tick_ms;
        if (daemon_tick(m->daemon) != 0) {
            log_die("the member was rejected");
        }
    }
    return daemon_iteration(m->daemon) || is_busy;
}

static void on_drained(void *context)
{
    (void)context;
}

void member_end_startup(struct pawld *m)
{
    rpc_server_drain(m->starting, on_drained, nullptr);
    (void)member_iteration(m);
    rpc_server_free(m->starting);
    open_starting_port(m);
}

uint64_t member_count_connections(const struct pawld *m, enum port port)
{
    struct rpc_server *servers[PORTS] = {m->clients, m->metrics, m->starting};
    struct rpc_stats stats;

    rpc_server_get_stats(servers[port], &stats);
    return stats.connections + stats.rejected;
}
