/*
 * detector.c - the failure detector: it computes the suspicion timeout (the
 * field wait), after which a follower suspects an unresponsive leader. It does
 * not use struct raft; election.c acts on the result.
 *
 * The idle time is the gap between two messages from the leader. The timeout is
 * twice the longest recent idle time, at least suspect_ticks, and at most an
 * election timeout. But an idle time above suspect_ticks counts as an outage,
 * which must not slow down the next failover. If outages recur, each adds one
 * tick to the timeout, so that an overloaded cluster or a lossy link does not
 * cause elections forever. After an election, only the new leader gets a
 * message from the old one, so only that member counts the outage.
 *
 *     messages of the leader   |  |  |     |  |  |  |  |
 *     idle time in ticks         2  2   5    2  2  2  2 ...... the leader dies
 *     wait in ticks              6  6  10   10 10 10 10 ......... suspected
 *
 * The timeout only decides when a member campaigns, so no value of it is
 * unsafe.
 */
#include "raft/internal.h"

/*
 * The part of the timeout above its minimum is halved after this many heartbeat
 * intervals in which no idle time needed it. So a link that loses one heartbeat
 * in a hundred keeps its longer timeout, and a single pause is forgotten after
 * about a thousand heartbeats.
 */
#define MEMORY_HEARTBEATS 200

void detector_init(struct detector *d, const struct raft_options *o)
{
    bool is_off = o->suspect_ticks == 0 || o->suspect_ticks > o->election_ticks;

    *d = (struct detector){
        .wait_min = is_off ? o->election_ticks : o->suspect_ticks,
        .wait_max = o->election_ticks,
        .memory = (uint64_t)MEMORY_HEARTBEATS * o->heartbeat_ticks,
    };
    d->wait = d->wait_min;
}

/* Adapt the timeout after the watched member was idle for this many ticks. */
static void learn(struct detector *d, uint64_t idle_ticks, uint64_t now)
{
    uint64_t wanted = 2 * idle_ticks;

    if (idle_ticks >= d->wait_max) {
        return; /* no timeout would have been long enough */
    }
    if (idle_ticks > d->wait_min) {
        uint64_t most = now < d->outage_recurs_until ? d->wait + 1 : 0;

        wanted = wanted < most ? wanted : most;
        d->outage_recurs_until = now + d->memory;
    }
    /* An idle time that needs exactly the current timeout renews it. */
    if (wanted >= d->wait) {
        d->wait = wanted < d->wait_max ? (unsigned)wanted : d->wait_max;
        d->confirmed_at = now;
    }
}

void detector_received(struct detector *d, raft_id from, bool is_leader,
                       uint64_t now)
{
    ASSERT(from != 0);
    ASSERT(now >= d->received_at);
    if (from == d->watched) {
        learn(d, now - d->received_at, now);
        d->watched = 0;
    }
    if (is_leader) {
        d->watched = from;
        d->received_at = now;
    }
}

void detector_forget(struct detector *d, raft_id id)
{
    if (d->watched == id) {
        d->watched = 0;
    }
}

bool detector_suspects(const struct detector *d, raft_id leader, uint64_t now)
{
    return leader != 0 && leader == d->watched &&
           now - d->received_at >= d->wait;
}

void detector_tick(struct detector *d, uint64_t now)
{
    if (d->wait > d->wait_min && now - d->confirmed_at >= d->memory) {
        d->wait = d->wait_min + (d->wait - d->wait_min) / 2;
        d->confirmed_at = now;
    }
    ASSERT(d->wait >= d->wait_min);
    ASSERT(d->wait <= d->wait_max);
}
