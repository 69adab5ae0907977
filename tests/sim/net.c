/*
 * net.c - the simulated network.
 */
#include "tests/sim/net.h"

#include <stdio.h>
#include <string.h>

struct raft_message *message_copy(const struct raft_message *m)
{
    size_t size = sizeof *m + m->n_entries * sizeof *m->entries;
    struct raft_message *copy;
    struct raft_entry *entries;
    uint8_t *data;

    for (size_t i = 0; i < m->n_entries; i++) {
        size += m->entries[i].size;
    }
    copy = raft_mem_alloc(1, size);
    *copy = *m;
    entries = (struct raft_entry *)(copy + 1);
    data = (uint8_t *)(entries + m->n_entries);
    copy->entries = m->n_entries == 0 ? nullptr : entries;
    for (size_t i = 0; i < m->n_entries; i++) {
        entries[i] = m->entries[i];
        if (entries[i].size > 0) {
            memcpy(data, m->entries[i].data, entries[i].size);
            entries[i].data = data;
            data += entries[i].size;
        }
    }
    return copy;
}

void message_free(struct raft_message *m)
{
    raft_mem_free(m);
}

const char *message_name(enum raft_message_type type)
{
    static const char *const names[] = {
        [RAFT_PRE_VOTE] = "pre-vote?",
        [RAFT_PRE_VOTE_RESPONSE] = "pre-vote!",
        [RAFT_REQUEST_VOTE] = "vote?",
        [RAFT_REQUEST_VOTE_RESPONSE] = "vote!",
        [RAFT_APPEND_ENTRIES] = "append?",
        [RAFT_APPEND_ENTRIES_RESPONSE] = "append!",
        [RAFT_HEARTBEAT] = "heartbeat?",
        [RAFT_HEARTBEAT_RESPONSE] = "heartbeat!",
        [RAFT_TIMEOUT_NOW] = "timeout-now",
        [RAFT_READ_INDEX] = "read?",
        [RAFT_READ_INDEX_RESPONSE] = "read!",
        [RAFT_HISTORY_CONFLICT] = "conflict",
    };

    if ((size_t)type >= sizeof names / sizeof names[0] || !names[type]) {
        return "unknown";
    }
    return names[type];
}

void net_init(struct net *net, uint64_t seed, unsigned n_nodes,
              const struct net_quality *quality)
{
    *net = (struct net){.n_nodes = n_nodes, .quality = *quality};
    rng_init(&net->rng, seed);
}

static bool happens(struct net *net, uint32_t chance)
{
    return chance > 0 && rng_below(&net->rng, 1000000) < chance;
}

static uint64_t draw_delay(struct net *net)
{
    const struct net_quality *q = &net->quality;
    uint64_t max =
        happens(net, q->delay_spike) ? q->spike_max_us : q->delay_max_us;

    return q->delay_min_us + rng_below(&net->rng, max - q->delay_min_us + 1);
}

static void send_once(struct net *net, struct events *events,
                      const struct raft_message *m)
{
    uint64_t clogged = net->clogged_until_us[m->from - 1][m->to - 1];
    struct event e = {.at_us =
                          clogged > events->now_us ? clogged : events->now_us,
                      .kind = EVENT_MESSAGE,
                      .target = (unsigned)m->to - 1,
                      .message = message_copy(m)};

    e.at_us += draw_delay(net);
    events_put(events, e);
}

void net_send(struct net *net, struct events *events,
              const struct raft_message *m)
{
    ASSERT(m->to >= 1 && m->to <= net->n_nodes && m->to != m->from);
    net->n_sent++;
    if (happens(net, net->quality.loss)) {
        net->n_lost++;
        return;
    }
    send_once(net, events, m);
    while (happens(net, net->quality.duplication)) {
        net->n_duplicated++;
        send_once(net, events, m);
    }
}

bool net_delivers(const struct net *net, const struct raft_message *m)
{
    return !net->blocked[m->from - 1][m->to - 1];
}

void net_heal(struct net *net)
{
    memset(net->blocked, 0, sizeof net->blocked);
    memset(net->clogged_until_us, 0, sizeof net->clogged_until_us);
}

void net_isolate(struct net *net, unsigned slot)
{
    for (unsigned a = 0; a < net->n_nodes; a++) {
        net->blocked[a][slot] = net->blocked[slot][a] = a != slot;
    }
}

void net_clog(struct net *net, unsigned slot, uint64_t until_us)
{
    uint64_t shape = rng_below(&net->rng, 3);
    unsigned other = (unsigned)rng_below(&net->rng, net->n_nodes);

    for (unsigned a = 0; a < net->n_nodes; a++) {
        if (shape != 1 && (shape != 2 || a == other)) {
            net->clogged_until_us[a][slot] = until_us;
        }
        if (shape != 0 && (shape != 2 || a == other)) {
            net->clogged_until_us[slot][a] = until_us;
        }
    }
}

/* ---- shapes -------------------------------------------------------------- */

static bool graph_has(enum net_graph graph, unsigned i, unsigned k)
{
    unsigned low = i < k ? i : k, high = i < k ? k : i;

    switch (graph) {
    case NET_HUB:
        return low == 0;
    case NET_CONSTRAINED:
        return low == 0 && high != 1;
    case NET_CHAIN:
        return high == low + 1;
    default:
        return low != 0 || high != 1;
    }
}

void net_shape(struct net *net, enum net_graph graph, const unsigned *list,
               unsigned n)
{
    memset(net->blocked, 0, sizeof net->blocked);
    for (unsigned i = 0; i < n; i++) {
        for (unsigned k = 0; k < n; k++) {
            net->blocked[list[i]][list[k]] = i != k && !graph_has(graph, i, k);
        }
    }
}

/* Split the network in two, with each member on a random side. */
static void cut_in_two(struct net *net, bool one_way)
{
    uint64_t side = rng_next(&net->rng);

    for (unsigned a = 0; a < net->n_nodes; a++) {
        for (unsigned b = 0; b < net->n_nodes; b++) {
            bool left = (side >> a) & 1, right = (side >> b) & 1;

            net->blocked[a][b] = one_way ? left && !right : left != right;
        }
    }
}

/* One member receives nothing, or sends nothing, or both. */
static void cut_off_one(struct net *net, bool one_way)
{
    unsigned slot = (unsigned)rng_below(&net->rng, net->n_nodes);
    bool isolates_input = one_way && rng_below(&net->rng, 2);

    for (unsigned a = 0; a < net->n_nodes; a++) {
        net->blocked[a][slot] = a != slot && !isolates_input;
        net->blocked[slot][a] = a != slot && (isolates_input || !one_way);
    }
}

/*
 * Block links independently, so that some members are connected only through
 * others (A13).
 */
static void partition_links(struct net *net, bool one_way)
{
    for (unsigned a = 0; a < net->n_nodes; a++) {
        for (unsigned b = 0; b < a; b++) {
            net->blocked[a][b] = rng_below(&net->rng, 3) == 0;
            net->blocked[b][a] =
                one_way ? rng_below(&net->rng, 3) == 0 : net->blocked[a][b];
        }
    }
}

/* Apply one of the named graphs to the members, in a random order. */
static void cut_to_graph(struct net *net)
{
    unsigned list[NODES_MAX] = {};

    for (unsigned i = 0; i < net->n_nodes; i++) {
        unsigned k = (unsigned)rng_below(&net->rng, i + 1);

        list[i] = list[k];
        list[k] = i;
    }
    net_shape(net, (enum net_graph)rng_below(&net->rng, NET_GRAPHS), list,
              net->n_nodes);
}

void net_show(const struct net *net, char *text, size_t size)
{
    (void)snprintf(text, size, "cut:");
    for (unsigned a = 0; a < net->n_nodes; a++) {
        for (unsigned b = 0; b < net->n_nodes; b++) {
            size_t end = strlen(text);

            if (net->blocked[a][b]) {
                (void)snprintf(text + end, size - end, " %u>%u", a + 1, b + 1);
            }
        }
    }
}

void net_break(struct net *net, bool one_way, char *text, size_t size)
{
    memset(net->blocked, 0, sizeof net->blocked);
    switch (rng_below(&net->rng, one_way ? 3 : 5)) {
    case 0:
        cut_in_two(net, one_way);
        break;
    case 1:
        cut_off_one(net, one_way);
        break;
    case 2:
        partition_links(net, one_way);
        break;
    default:
        cut_to_graph(net);
    }
    net_show(net, text, size);
}
