/*
 * member.c - what server/daemon/main.c does, without signals, TLS and HTTP/1.1.
 */
#include "tests/hostile/member.h"

#include <stdlib.h>

#include "server/base/logger.h"
#include "server/peers/trust.h"
#include "tests/hostile/machine.h"

static struct rpc_server *open_port(struct pawld *m,
                                    const struct rpc_limits *limits, int *port)
{
    struct rpc_server *s = rpc_server_new(m->loop, limits);

    if (rpc_server_listen(s, "127.0.0.1:0", port) != 0) {
        log_die("cannot listen");
    }
    return s;
}

static void open_ports(struct pawld *m)
{
    struct rpc_limits limits;

    m->loop = rpc_loop_new(event_base_new());
    rpc_limits_defaults(&limits);
    limits.message_bytes_max = PEERS_MESSAGE_BYTES_MAX;
    m->peers = open_port(m, &limits, &m->peer_port);

    rpc_limits_defaults(&limits);
    m->memory.max = MEMORY_LIMIT;
    limits.memory = &m->memory;
    limits.shares_input = true;
    m->clients = open_port(m, &limits, &m->client_port);
}

static void begin_start(struct pawld *m, size_t i, const char *directory,
                        const char *cluster)
{
    char *argv[] = {
        mem_strdup("pawld"),
        mem_printf("--name=m%zu", i),
        mem_printf("--data-dir=%s/m%zu", directory, i),
        mem_printf("--initial-cluster=%s", cluster),
        mem_printf("--initial-advertise-peer-urls=http://127.0.0.1:%d",
                   m->peer_port),
        mem_printf("--client-memory-bytes=%zu", MEMORY_LIMIT),
        mem_strdup("--bcrypt-cost=4"),
    };
    const struct start_config config = {
        .options = &m->options,
        .loop = m->loop,
        .members = m->peers,
        .incarnation = i + 1,
        .release = &this_release,
        .key = &m->key,
        /* As with a CA, keys are not compared: there is no TLS. */
        .trust = trust_new(NULL, &m->key, true),
    };

    if (options_parse(&m->options, ARRAY_LENGTH(argv), argv) != OPTIONS_RUN) {
        log_die("the flags were refused");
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
        begin_start(&members[i], i, directory, cluster);
    }
    free(cluster);
}

static void on_diverged(void *context, raft_index index)
{
    (void)context;
    log_die("the members differ at entry %llu", (unsigned long long)index);
}

static void on_state_damaged(void *context, const char *why)
{
    (void)context;
    log_die("state.db is damaged: %s", why);
}

static void continue_start(struct pawld *m)
{
    enum start_status status = start_step(m->start);
    struct daemon_config config;

    if (status == START_READY) {
        daemon_config_defaults(&config, m->start);
        config.on_diverged = on_diverged;
        config.on_state_damaged = on_state_damaged;
        m->daemon = daemon_new(&config, m->start, m->clients);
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
    if (m->daemon == NULL) {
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
