/*
 * table.c - keeps the last report of each other member, and lets it expire.
 */
#include "server/node/reports/table.h"

#include "proto/base/array.h"
#include "server/base/deadline.h"
#include "server/node/internal.h"
#include "server/state/members.h"

/* A report expires when the next three reports are overdue. */
#define EXPIRY_MS (3 * REPORT_INTERVAL_MS + REPORT_INTERVAL_MS / 2)

struct node_reports {
    struct member_report *rows; /* at most one for each id, in no order */
    size_t n_rows;
};

struct member_report *node_report_of(const struct node *n, raft_id id)
{
    for (size_t i = 0; i < n->reports->n_rows; i++) {
        if (n->reports->rows[i].id == id) {
            return &n->reports->rows[i];
        }
    }
    return nullptr;
}

size_t node_report_count(const struct node *n)
{
    return n->reports->n_rows;
}

struct member_report *node_report_at(const struct node *n, size_t i)
{
    ASSERT(i < n->reports->n_rows);
    return &n->reports->rows[i];
}

const Pawl__Peer__V1__Report *node_current_report(const struct node *n,
                                                  raft_id id)
{
    const struct member_report *r = node_report_of(n, id);

    return r != nullptr && !r->is_expired ? r->last : nullptr;
}

struct node_reports *node_reports_new(void)
{
    return mem_alloc(1, sizeof(struct node_reports));
}

void node_reports_free(struct node_reports *t)
{
    for (size_t i = 0; i < t->n_rows; i++) {
        pawl__peer__v1__report__free_unpacked(t->rows[i].last, nullptr);
    }
    free(t->rows);
    free(t);
}

void node_reports_put(struct node *n, raft_id from, struct slice encoded)
{
    struct node_reports *t = n->reports;
    struct member_report *r = node_report_of(n, from);
    Pawl__Peer__V1__Report *report =
        pawl__peer__v1__report__unpack(nullptr, encoded.size, encoded.data);

    if (report == nullptr) {
        return;
    }
    if (r == nullptr) {
        ARRAY_APPEND(t->rows, t->n_rows, (struct member_report){.id = from});
        r = &t->rows[t->n_rows - 1];
    }
    pawl__peer__v1__report__free_unpacked(r->last, nullptr);
    r->last = report;
    r->received_ms = node_now_ms(n);
    r->is_expired = false;
}

void node_reports_link_lost(struct node *n, raft_id id)
{
    struct member_report *r = node_report_of(n, id);

    if (r != nullptr) {
        r->last->is_willing = false;
        r->last->digest_index = 0;
        r->check = (struct digest_check){};
    }
}

/* A new voter is in the configuration before it is in the applied list. */
static bool is_member(const struct node *n, raft_id id)
{
    return node_is_voter(n, id) ||
           members_find(applier_member_set(n->applier), id) != nullptr;
}

void node_reports_expire(struct node *n, uint64_t now_ms)
{
    struct node_reports *t = n->reports;
    uint64_t expiry_ms = deadline_scaled_ms(EXPIRY_MS, n->config.election_ms);

    /* The loop runs backwards, because a removal moves the later rows. */
    for (size_t i = t->n_rows; i > 0; i--) {
        struct member_report *r = &t->rows[i - 1];

        r->is_expired = now_ms - r->received_ms >= expiry_ms;
        if (r->is_expired && !is_member(n, r->id)) {
            pawl__peer__v1__report__free_unpacked(r->last, nullptr);
            ARRAY_REMOVE(t->rows, t->n_rows, i - 1);
        }
    }
}
