/*
 * reports.c - the keys of a block, and the reports about them.
 */
#include "tests/sim/clients/reports.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "tests/sim/node/cluster.h"

void reports_release(struct reports *r)
{
    free(r->keys);
}

/* One revision adds at most one key to the queues, so a token names a key. */
static struct block_key *find_token(const struct reports *r, int64_t token)
{
    for (size_t i = r->n_keys; i > 0 && r->keys[i - 1].token >= token; i--) {
        if (r->keys[i - 1].token == token) {
            return &r->keys[i - 1];
        }
    }
    return nullptr;
}

/* Is the revision of a grant or a deletion at most `limit`? 0 is "not yet". */
static bool is_reached(int64_t revision, int64_t limit)
{
    return revision != 0 && revision <= limit;
}

/* ---- the model ----------------------------------------------------------- */

static bool is_new_key(const struct reports *r, const struct model_pair *p)
{
    const char *slash = strrchr(p->key, '/');

    return !p->deleted && p->create_revision == p->mod_revision &&
           p->lease >> BLOCK_SHIFT == r->block && slash != nullptr &&
           strtoll(slash + 1, nullptr, 16) == p->lease;
}

static void record_change(struct reports *r, const struct model_pair *p)
{
    if (is_new_key(r, p)) {
        struct block_key k = {.lease = p->lease, .token = p->create_revision};

        memcpy(k.key, p->key, sizeof k.key);
        ARRAY_PUSH(r->keys, r->n_keys, r->keys_capacity, k);
        return;
    }
    for (size_t i = r->first; i < r->n_keys; i++) {
        struct block_key *k = &r->keys[i];

        if (k->ended != 0 || strcmp(k->key, p->key) != 0) {
            continue;
        }
        if (p->deleted) {
            k->ended = p->mod_revision;
        } else {
            k->is_broken =
                p->value == model_value(BREAK_VALUE, strlen(BREAK_VALUE));
        }
    }
}

static void record_holders(struct reports *r, const struct model_lock *l,
                           int64_t revision)
{
    for (size_t i = 0; i < l->n_holders; i++) {
        const struct model_pair *p = &l->holders[i];
        struct block_key *k = p->lease >> BLOCK_SHIFT == r->block
                                  ? find_token(r, p->create_revision)
                                  : nullptr;

        if (k != nullptr && k->granted == 0) {
            k->granted = revision;
        }
    }
}

void reports_record_commit(struct reports *r, const struct model *m)
{
    while (r->n_past < m->n_past) {
        record_change(r, &m->past[r->n_past++]);
    }
    for (size_t i = 0; i < m->n_locks; i++) {
        record_holders(r, &m->locks[i], m->revision);
    }
}

/* ---- a stream ------------------------------------------------------------ */

void reports_begin(struct cluster *c, struct reports *r)
{
    for (size_t i = 0; i < r->n_keys; i++) {
        r->keys[i].report = REPORT_NONE;
    }
    r->floor = c->revision_seen;
    r->listed = 0;
}

static enum report report_of(const Pawl__V1__LockReport *x)
{
    return x->ended ? REPORT_ENDED : x->holds ? REPORT_HOLDS : REPORT_WAITS;
}

/* Returns what is wrong with a report at this revision, or NULL. */
static const char *find_error(const struct block_key *k,
                              const Pawl__V1__LockReport *x, int64_t revision)
{
    if (k == nullptr || k->lease != x->lease || k->token > revision) {
        return "the block has no such key";
    }
    if (report_of(x) < k->report) {
        return "an earlier report had a later state";
    }
    if (x->ended != is_reached(k->ended, revision)) {
        return x->ended ? "it has not ended" : "it has ended";
    }
    if (x->ended) {
        struct slice reason = slice_of_text(k->is_broken ? BREAK_REASON : "");

        return slice_equal(slice_of(x->reason), reason) ? nullptr
                                                        : "the reason is wrong";
    }
    if (x->holds != is_reached(k->granted, revision)) {
        return x->holds ? "it waits" : "it holds the lock";
    }
    return nullptr;
}

static void check_report(struct cluster *c, struct reports *r,
                         const Pawl__V1__LockReport *x, int64_t revision)
{
    struct block_key *k = find_token(r, x->token);
    const char *error = find_error(k, x, revision);

    if (error != nullptr) {
        oracle_fail(&c->oracle,
                    "O10: Subscribe reports token %" PRId64 " of lease %" PRIx64
                    " at revision %" PRId64 " with holds %d, ended %d, but %s",
                    x->token, x->lease, revision, x->holds, x->ended, error);
        return;
    }
    k->report = report_of(x);
    c->stats.reports++;
    c->stats.reported_breaks += x->reason.len > 0;
}

static void check_list(struct cluster *c, struct reports *r, int64_t listed,
                       int64_t revision)
{
    if (r->listed != 0 || listed < r->floor || listed > revision) {
        oracle_fail(&c->oracle,
                    "O10: Subscribe lists revision %" PRId64 " at %" PRId64
                    "; it has listed %" PRId64 ", and %" PRId64
                    " was seen before it began",
                    listed, revision, r->listed, r->floor);
    }
    r->listed = listed;
    for (size_t i = r->first; i < r->n_keys; i++) {
        const struct block_key *k = &r->keys[i];
        bool exists = k->token <= listed && !is_reached(k->ended, revision);

        if (exists && k->report == REPORT_NONE) {
            oracle_fail(&c->oracle,
                        "O10: the list of Subscribe at revision %" PRId64
                        " lacks %s",
                        listed, k->key);
        }
        c->stats.listed_keys += exists;
    }
}

/* The list of each later stream is at least as new as these deletions. */
static void skip_ended_keys(struct reports *r)
{
    while (r->first < r->n_keys &&
           (r->keys[r->first].report == REPORT_ENDED ||
            is_reached(r->keys[r->first].ended, r->listed))) {
        r->first++;
    }
}

void reports_check(struct cluster *c, struct reports *r,
                   const Pawl__V1__SubscribeResponse *rs)
{
    for (size_t i = 0; i < rs->n_reports; i++) {
        check_report(c, r, rs->reports[i], rs->header->revision);
    }
    if (rs->listed_revision != 0) {
        check_list(c, r, rs->listed_revision, rs->header->revision);
    }
    skip_ended_keys(r);
}

enum report reports_find(const struct reports *r, int64_t token)
{
    const struct block_key *k = find_token(r, token);

    return k != nullptr ? k->report : REPORT_NONE;
}

const struct block_key *reports_missing(const struct reports *r, int64_t due,
                                        int64_t shown)
{
    ASSERT(r->listed != 0);
    for (size_t i = r->first; i < r->n_keys; i++) {
        const struct block_key *k = &r->keys[i];
        bool is_end_due = is_reached(k->ended, due) && k->ended > r->listed;
        bool is_listed_or_waited =
            k->token <= r->listed || k->granted > k->token;
        bool is_grant_due = is_reached(k->granted, due) &&
                            is_listed_or_waited && !is_reached(k->ended, shown);

        if ((is_end_due && k->report < REPORT_ENDED) ||
            (is_grant_due && k->report < REPORT_HOLDS)) {
            return k;
        }
    }
    return nullptr;
}
