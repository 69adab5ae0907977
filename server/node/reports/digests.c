/*
 * digests.c - keeps this member's digests of the last entries, and compares
 * them with the digests that other members send.
 */
#include "server/node/reports/digests.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/internal.h"
#include "server/node/reports/table.h"

/* The number of this member's digests that are kept; a power of two. A received
 * digest of an older entry is not compared. */
#define KEPT 16384

/*
 * The state digests (hashes) of this member after its most recent entries, for
 * comparison with those of other members.
 */
struct digests {
    uint64_t kept[KEPT];    /* by index modulo KEPT */
    raft_index first, last; /* the indexes in kept; both 0 if it is empty */
    bool has_logged;        /* a difference without a majority was logged */
};

struct digests *digests_new(void)
{
    return mem_alloc(1, sizeof(struct digests));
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
}

void digests_report(const struct digests *d, Pawl__Peer__V1__Report *report)
{
    report->digest_index = d->last;
    report->digest = d->kept[d->last % KEPT];
}

/*
 * Compare another member's digest with this member's digest of the same entry,
 * and store the result in r->check. A digest that waits until this member has
 * applied its entry is not replaced by a newer digest. Otherwise a member that
 * always lags would never compare any digest.
 */
static void compare(const struct digests *d, struct member_report *r)
{
    struct digest_check *c = &r->check;

    if (c->index == 0) {
        c->index = r->last->digest_index;
        c->digest = r->last->digest;
    }
    if (c->index == 0) {
        return; /* the report has no digest */
    }
    if (c->index > d->last) {
        return; /* the digest waits */
    }
    if (c->index >= d->first) {
        bool differs = d->kept[c->index % KEPT] != c->digest;

        c->differs_at = differs ? c->index : 0;
    }
    c->index = 0; /* the next call takes the digest of the newest report */
}

void node_digests_iteration(struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    size_t n_voters = 0, n_differ = 0;
    raft_index index = 0; /* the newest entry at which a voter differs */

    for (size_t i = 0; i < c->n_servers; i++) {
        struct member_report *r = node_report_of(n, c->servers[i].id);
        bool is_voter = c->servers[i].role != RAFT_LEARNER;

        n_voters += is_voter;
        if (is_voter && r != nullptr && !r->is_expired) {
            compare(n->digests, r);
            n_differ += r->check.differs_at != 0;
            index = MAX(index, r->check.differs_at);
        }
    }
    if (n_differ > n_voters / 2 && n->env.diverged != nullptr) {
        n->env.diverged(n->env.context, index);
    } else if (n_differ > 0 && !n->digests->has_logged) {
        n->digests->has_logged = true;
        log_line(LOG_ERROR,
                 "the local member's state differs from another member's at "
                 "entry %" PRIu64 "; cannot tell which is correct, because "
                 "neither state is shared by a majority",
                 index);
    }
}
