/*
 * digests.c - keeps this member's digests of the last entries, and compares
 * them with the digests that other members send.
 */
#include "server/node/reports/digests.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/internal.h"

/* The number of own digests that are kept; a power of two. A received digest of
 * an older entry is not compared. */
#define KEPT 16384
#define OTHERS_MAX 64

/* What this member has received from another member. */
struct other {
    raft_id id;
    raft_index index; /* index of the digest that waits to be compared, or 0 */
    uint64_t digest;
    bool differs;          /* the last comparison found a difference */
    raft_index differs_at; /* the index of the last comparison */
};

struct digests {
    uint64_t kept[KEPT];    /* by index modulo KEPT */
    raft_index first, last; /* the indexes in kept; both 0 if it is empty */
    struct other others[OTHERS_MAX];
    size_t n_others;
    size_t next_to_go;    /* the place to reuse next when others is full */
    raft_index reported;  /* the index of the last digest that was sent */
    uint64_t reported_ms; /* when that digest was sent */
    bool doubted;         /* DIGEST_DOUBTFUL was returned */
};

struct digests *digests_new(void)
{
    return mem_alloc(1, sizeof(struct digests));
}

static bool is_kept(const struct digests *d, raft_index index)
{
    return d->last != 0 && index >= d->first && index <= d->last;
}

/* Compare the digest of o, if this member has applied its entry. */
static void settle(struct digests *d, struct other *o)
{
    if (o->index == 0 || o->index > d->last) {
        return;
    }
    if (is_kept(d, o->index)) {
        o->differs = d->kept[o->index % KEPT] != o->digest;
        o->differs_at = o->index;
    }
    o->index = 0;
}

void digests_applied(struct digests *d, raft_index index, uint64_t digest)
{
    if (index != d->last + 1) {
        d->first = index;
    }
    d->kept[index % KEPT] = digest;
    d->last = index;
    if (d->last - d->first >= KEPT) {
        d->first = d->last - KEPT + 1;
    }
    for (size_t i = 0; i < d->n_others; i++) {
        if (d->others[i].index == index) {
            settle(d, &d->others[i]);
        }
    }
}

/*
 * A digest that waits until this member has applied its entry is not replaced
 * by a newer digest. Otherwise a member that always lags would never compare
 * any digest.
 */
void digests_received(struct digests *d, raft_id from, raft_index index,
                      uint64_t digest)
{
    struct other *o = d->others;

    while (o < d->others + d->n_others && o->id != from) {
        o++;
    }
    if (o == d->others + d->n_others) {
        if (d->n_others < OTHERS_MAX) {
            d->n_others++;
            /*
             * Reuse a place. If its member still exists, that member sends a
             * digest again.
             */
        } else {
            o = &d->others[d->next_to_go++ % OTHERS_MAX];
        }
        *o = (struct other){.id = from};
    }
    /*
     * Finish the waiting digest first: a snapshot may have skipped its entry.
     */
    settle(d, o);
    if (index != 0 && o->index == 0) {
        o->index = index;
        o->digest = digest;
        settle(d, o);
    }
}

void digests_forget(struct digests *d, raft_id id)
{
    for (size_t i = 0; i < d->n_others; i++) {
        if (d->others[i].id == id) {
            d->others[i] = (struct other){.id = id};
        }
    }
}

bool digests_due(struct digests *d, uint64_t now_ms, raft_index *index,
                 uint64_t *digest)
{
    if (d->last <= d->reported ||
        (d->last - d->reported < DIGEST_EVERY_ENTRIES &&
         now_ms - d->reported_ms < DIGEST_EVERY_MS)) {
        return false;
    }
    d->reported = *index = d->last;
    d->reported_ms = now_ms;
    *digest = d->kept[d->last % KEPT];
    return true;
}

enum digest_verdict digests_compare(struct digests *d,
                                    const struct raft_configuration *c,
                                    raft_index *index)
{
    size_t n_voters = 0, n_differ = 0;

    for (size_t i = 0; i < c->n_servers; i++) {
        bool is_voter = c->servers[i].role != RAFT_LEARNER;

        n_voters += is_voter;
        for (size_t k = 0; k < d->n_others; k++) {
            const struct other *o = &d->others[k];

            if (is_voter && o->id == c->servers[i].id && o->differs) {
                n_differ++;
                *index = o->differs_at;
            }
        }
    }
    if (n_differ == 0) {
        return DIGEST_AGREES;
    }
    if (n_differ > n_voters / 2) {
        return DIGEST_DIVERGED;
    }
    if (d->doubted) {
        return DIGEST_AGREES;
    }
    d->doubted = true;
    return DIGEST_DOUBTFUL;
}

void node_digests_round(struct node *n)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;
    raft_index index = 0;
    enum digest_verdict verdict =
        digests_compare(n->digests, raft_configuration_now(n->raft), &index);

    if (verdict == DIGEST_DOUBTFUL) {
        log_line(LOG_ERROR,
                 "the state of another member differs from this one at entry "
                 "%" PRIu64 "; no majority has either state, so it is unknown "
                 "which is wrong",
                 index);
    } else if (verdict == DIGEST_DIVERGED && n->env.diverged != NULL) {
        n->env.diverged(n->env.context, index);
    }
    if (digests_due(n->digests, node_now_ms(n), &item.index, &item.digest)) {
        item.what_case = PAWL__PEER__V1__FORWARD__WHAT_DIGEST;
        node_send_to_all(n, &item);
    }
}
