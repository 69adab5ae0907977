/*
 * watch.c - what a watch should receive, from the changes in the model.
 */
#include "tests/sim/clients/watch.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/sim/clients/retention.h"
#include "tests/sim/node/cluster.h"

void watch_draw(struct cluster *c, struct watch *w)
{
    static const char *const ranges[][2] = {
        {"k/", "k0"}, {"e/", "e0"}, {"l/", "l0"}, {"a", "z"}};
    size_t range = (size_t)cluster_between(c, 0, 5);
    int64_t now = c->model.revision, back = now < 200 ? now : 200;
    unsigned start = (unsigned)cluster_between(c, 0, 9);

    *w = (struct watch){};
    if (range < ARRAY_LENGTH(ranges)) {
        (void)snprintf(w->key, sizeof w->key, "%s", ranges[range][0]);
        (void)snprintf(w->end, sizeof w->end, "%s", ranges[range][1]);
    } else {
        (void)snprintf(w->key, sizeof w->key, "k/%u",
                       (unsigned)cluster_between(c, 1, c->options.n_keys));
    }
    w->prev_kv = cluster_chance(c, 500000);
    w->no_put = cluster_chance(c, 100000);
    w->no_delete = cluster_chance(c, 100000);
    w->fragment = cluster_chance(c, 500000);
    if (start < 5) { /* it may be compacted */
        w->next = now + 1 - (int64_t)cluster_between(c, 0, (uint64_t)back);
    } else if (start < 7) { /* H6: the member may even lag */
        w->next = now + (int64_t)cluster_between(c, 1, 20);
    }
    if (c->model.retention.n_prefixes > 0 && cluster_chance(c, 700000)) {
        w->next = retention_draw_revision(c, w->key, w->end);
    }
}

void watch_restart(struct watch *w)
{
    w->state = WATCH_NEW;
    w->is_compacted = w->is_joining = false;
    w->id = 0;
    w->at = 0;
}

static bool is_wanted(const struct watch *w, const struct model_pair *p)
{
    return p->mod_revision >= w->next &&
           (w->end[0] == '\0'
                ? strcmp(p->key, w->key) == 0
                : strcmp(p->key, w->key) >= 0 && strcmp(p->key, w->end) < 0) &&
           !(p->deleted ? w->no_delete : w->no_put);
}

/* The next change that the watch must receive, or NULL if there is none yet. */
static const struct model_pair *next_change(const struct cluster *c,
                                            struct watch *w)
{
    while (w->at < c->model.n_past && !is_wanted(w, &c->model.past[w->at])) {
        w->at++;
    }
    return w->at < c->model.n_past ? &c->model.past[w->at] : nullptr;
}

static int64_t compacted_now(const struct cluster *c, const struct watch *w)
{
    return model_compacted(&c->model.retention, w->key, w->end);
}

/* The watch has received events or progress. */
static void check_not_compacted(struct cluster *c, const struct watch *w)
{
    if (w->next < w->compacted) {
        oracle_fail(&c->oracle,
                    "O9: a watch of %s runs from revision %" PRId64
                    ", but was compacted at %" PRId64 " before it was created",
                    w->key, w->next, w->compacted);
    }
}

/* ---- events -------------------------------------------------------------- */

/*
 * An event's previous pair may be missing if the revision before it is
 * compacted.
 */
static bool has_previous(const struct cluster *c, const struct watch *w,
                         const Mvccpb__Event *e)
{
    char key[MODEL_KEY_SIZE] = "";
    int64_t before = e->kv->mod_revision - 1;
    const struct model_pair *p;

    if (e->kv->create_revision == e->kv->mod_revision) {
        return e->prev_kv == nullptr; /* WAT20 */
    }
    memcpy(key, e->kv->key.data, e->kv->key.len);
    p = model_at(&c->model, key, before);
    if (e->prev_kv == nullptr) {
        return p == nullptr || before < compacted_now(c, w);
    }
    return p != nullptr && model_is_pair(p, e->prev_kv);
}

static void check_event(struct cluster *c, struct watch *w,
                        const Mvccpb__Event *e)
{
    const struct model_pair *p = next_change(c, w);
    bool deleted = e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;

    if (p == nullptr || p->deleted != deleted || !model_is_pair(p, e->kv)) {
        oracle_fail(&c->oracle,
                    "O9: a watch of %s from revision %" PRId64
                    " receives %.*s of revision %" PRId64
                    ", the next event is %s of %" PRId64,
                    w->key, w->next, (int)e->kv->key.len,
                    (const char *)e->kv->key.data, e->kv->mod_revision,
                    p != nullptr ? p->key : "none",
                    p != nullptr ? p->mod_revision : 0);
        return;
    }
    if (w->prev_kv ? !has_previous(c, w, e) : e->prev_kv != nullptr) {
        oracle_fail(&c->oracle,
                    "O9: an event of %s at revision %" PRId64
                    " has a wrong previous pair",
                    p->key, p->mod_revision);
    }
    w->at++;
}

static void check_size(struct cluster *c, const struct watch *w,
                       const Etcdserverpb__WatchResponse *rs)
{
    Etcdserverpb__WatchResponse events = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    size_t size;

    events.events = rs->events;
    events.n_events = rs->n_events;
    size = protobuf_c_message_get_packed_size(&events.base);
    if (w->fragment ? rs->n_events > 1 && size >= c->options.fragment_bytes
                    : rs->fragment) {
        oracle_fail(&c->oracle,
                    "H8: a watch %s fragments receives %zu events of %zu "
                    "bytes in one%s",
                    w->fragment ? "with" : "without", rs->n_events, size,
                    rs->fragment ? " fragment" : "");
    }
}

void watch_check_events(struct cluster *c, struct watch *w,
                        const Etcdserverpb__WatchResponse *rs)
{
    const struct model_pair *p;
    int64_t last = rs->events[rs->n_events - 1]->kv->mod_revision;

    check_not_compacted(c, w);
    c->stats.retained_events += last < w->cluster_compacted ? rs->n_events : 0;
    for (size_t i = 0; i < rs->n_events && !c->oracle.failed; i++) {
        check_event(c, w, rs->events[i]);
    }
    check_size(c, w, rs);
    c->stats.events += rs->n_events;
    c->stats.fragments += w->is_joining || rs->fragment;
    w->is_joining = rs->fragment;
    if (rs->fragment || c->oracle.failed) {
        return;
    }
    p = next_change(c, w);
    if (p != nullptr && p->mod_revision == last) {
        oracle_fail(&c->oracle,
                    "O9: the events of revision %" PRId64
                    " are in two responses",
                    last);
    }
    w->next = last + 1;
}

/* ---- progress, compaction, end ------------------------------------------- */

void watch_check_progress(struct cluster *c, struct watch *w, int64_t revision)
{
    const struct model_pair *p = next_change(c, w);

    /* A heartbeat may precede the cancellation, but must not pass w->next. */
    if (revision >= w->next) {
        check_not_compacted(c, w);
    }
    if (w->is_joining || (p != nullptr && p->mod_revision <= revision) ||
        revision > c->model.revision) {
        oracle_fail(&c->oracle,
                    "O9: progress %" PRId64 " of a watch of %s, which has not "
                    "received revision %" PRId64,
                    revision, w->key, p != nullptr ? p->mod_revision : 0);
    }
    if (w->next <= revision) {
        w->next = revision + 1;
    }
}

void watch_check_compacted(struct cluster *c, struct watch *w,
                           int64_t compacted)
{
    if (w->is_joining || w->next >= compacted ||
        compacted > compacted_now(c, w)) {
        oracle_fail(&c->oracle,
                    "O9: a watch of %s from revision %" PRId64
                    " ends for a compaction at %" PRId64
                    ", the newest one was at %" PRId64,
                    w->key, w->next, compacted, compacted_now(c, w));
    }
    c->stats.watches_compacted++;
    w->next = compacted; /* the client has to read what it missed */
}

bool watch_is_complete(const struct cluster *c, struct watch *w)
{
    return w->state == WATCH_RUNNING && next_change(c, w) == nullptr;
}
