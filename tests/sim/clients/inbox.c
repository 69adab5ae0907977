/*
 * inbox.c - a queue of messages with arrival times.
 */
#include "tests/sim/clients/inbox.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "tests/sim/node/cluster.h"

#define PROGRESS_MIN_MS 100 /* a member sends heartbeats no more often */

void stream_metadata_draw(struct cluster *c, struct stream_metadata *m)
{
    const struct run_options *o = &c->options;
    uint64_t election_ms = o->raft.election_ticks * o->tick_us / 1000;

    m->progress_ms =
        PROGRESS_MIN_MS + cluster_between(c, election_ms / 2, 2 * election_ms);
    (void)snprintf(m->text, sizeof m->text, "%" PRIu64, m->progress_ms);
    m->items[0] = (struct rpc_metadata){"hasleader", slice_of_text("true")};
    m->items[1] =
        (struct rpc_metadata){"pawl-progress-ms", slice_of_text(m->text)};
}

static struct inbox_message *add(struct inbox *in, size_t size, uint8_t *data)
{
    struct cluster *c = in->cluster;
    uint64_t delay_us = cluster_between(c, 10, 2000);
    struct inbox_message *m;

    if (cluster_chance(c, 50000)) { /* the client reads slowly */
        delay_us += cluster_between(c, 0, 500000);
    }
    if (in->n == in->capacity) {
        in->capacity = 2 * in->capacity + 8;
        in->messages =
            raft_mem_realloc(in->messages, in->capacity, sizeof *in->messages);
    }
    m = &in->messages[in->n++];
    *m = (struct inbox_message){
        .at_us = cluster_now(c) + delay_us, .size = size, .data = data};
    if (in->n > 1 && m[-1].at_us > m->at_us) {
        m->at_us = m[-1].at_us;
    }
    cluster_put(c, in->kind, in->target, m->at_us - cluster_now(c), 0, 0);
    return m;
}

uint8_t *inbox_add(struct inbox *in, const struct process *p, size_t size)
{
    struct inbox_message *m = add(in, size, raft_mem_alloc(size + 1, 1));

    m->has_diverged = p->corruption.diverged;
    m->is_within_entry = !applier_is_settled(p->applier);
    m->behind_us = staleness_behind_us(p);
    return m->data;
}

bool inbox_has_space(struct inbox *in)
{
    bool has_space = in->n < in->messages_max;

    in->was_full = in->was_full || !has_space;
    return has_space;
}

static void drop_messages(struct inbox *in, size_t kept)
{
    for (size_t i = kept; i < in->n; i++) {
        raft_mem_free(in->messages[i].data);
    }
    in->n = kept;
}

void inbox_end(struct inbox *in)
{
    drop_messages(in, (size_t)cluster_between(in->cluster, 0, in->n));
    (void)add(in, 0, nullptr); /* the end has no content */
}

bool inbox_take(struct inbox *in, struct inbox_message *m)
{
    if (in->n == 0 || in->messages[0].at_us > cluster_now(in->cluster)) {
        return false;
    }
    *m = in->messages[0];
    in->n--;
    memmove(in->messages, in->messages + 1, in->n * sizeof *in->messages);
    return true;
}

void inbox_clear(struct inbox *in)
{
    drop_messages(in, 0);
    raft_mem_free(in->messages);
    in->messages = nullptr;
    in->capacity = 0;
    in->was_full = false;
}
