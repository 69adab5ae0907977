/*
 * watcher.c - the streams of clients that watch.
 */
#include "tests/sim/clients/watcher.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/sim/node/cluster.h"
#include "tests/sim/node/convergence.h"

/* The value of an EVENT_WATCH. Those that the inbox schedules have 0. */
enum wake_reason {
    WAKE_TO_READ = 0, /* read the inbox, and open or close the stream if due */
    WAKE_TO_ACT,      /* the same, and then take a random action */
};

static struct watcher *watcher_of(struct client_call *a)
{
    return (struct watcher *)((char *)a -
                              offsetof(struct watcher, client_call));
}

static void wake_later(struct watcher *w, uint64_t after_us,
                       enum wake_reason reason)
{
    cluster_put(w->cluster, EVENT_WATCH, (unsigned)(w - w->cluster->watchers),
                after_us, reason, 0);
}

static void send_request(struct watcher *w)
{
    if (!w->request_due) {
        w->request_due = true;
        cluster_put(w->cluster, EVENT_WATCH_REQUEST, w->slot,
                    cluster_between(w->cluster, 10, 2000),
                    (uint64_t)(w - w->cluster->watchers), 0);
    }
}

/* ---- from the member ----------------------------------------------------- */

static uint8_t *take(struct client_call *a, size_t size)
{
    struct watcher *w = watcher_of(a);

    return inbox_add(&w->inbox, &w->cluster->processes[w->slot], size);
}

static bool has_space(struct client_call *a)
{
    return inbox_has_space(&watcher_of(a)->inbox);
}

static void ended(struct client_call *a, enum grpc_code code, const char *text,
                  const uint8_t *reply, size_t size)
{
    (void)code;
    (void)text;
    (void)reply;
    (void)size;
    inbox_end(&watcher_of(a)->inbox);
}

/* ---- responses ----------------------------------------------------------- */

static struct watch *find(struct watcher *w, int64_t id)
{
    for (size_t i = 0; i < w->n_watches; i++) {
        struct watch *x = &w->watches[i];

        if (x->id == id &&
            (x->state == WATCH_RUNNING || x->state == WATCH_CANCEL ||
             x->state == WATCH_CANCELING)) {
            return x;
        }
    }
    return nullptr;
}

static struct watch *first_asked(struct watcher *w)
{
    struct watch *first = nullptr;

    for (size_t i = 0; i < w->n_watches; i++) {
        struct watch *x = &w->watches[i];

        if (x->state == WATCH_ASKED &&
            (first == nullptr || x->order < first->order)) {
            first = x;
        }
    }
    return first;
}

static void on_created(struct watcher *w, const Etcdserverpb__WatchResponse *rs)
{
    struct watch *x = first_asked(w);

    if (x == nullptr || rs->canceled || find(w, rs->watch_id) != nullptr ||
        (x->chosen_id != 0 && x->chosen_id != rs->watch_id)) {
        oracle_fail(&w->cluster->oracle,
                    "H9: a watch is created with id %" PRId64 " (%s)",
                    rs->watch_id, rs->cancel_reason);
        return;
    }
    x->state = WATCH_RUNNING;
    x->id = rs->watch_id;
    if (x->next == 0) {
        x->next = rs->header->revision + 1;
    }
}

static void on_canceled(struct watcher *w, struct watch *x,
                        const Etcdserverpb__WatchResponse *rs)
{
    if (rs->compact_revision > 0) {
        watch_check_compacted(w->cluster, x, rs->compact_revision);
        x->is_compacted = true;
        if (x->state == WATCH_RUNNING) { /* its id is in use until then */
            x->state = WATCH_CANCEL;
            send_request(w);
        }
        return;
    }
    if (x->state != WATCH_CANCELING) {
        oracle_fail(&w->cluster->oracle,
                    "H9: watch %" PRId64 " is canceled, nobody asked for it",
                    rs->watch_id);
    } else if (x->is_compacted) {
        watch_restart(x);
    } else {
        watch_draw(w->cluster, x);
    }
    send_request(w);
}

static void on_progress(struct watcher *w,
                        const Etcdserverpb__WatchResponse *rs,
                        uint64_t behind_us)
{
    w->cluster->stats.progress++;
    if (w->client_call.requires_leader) {
        check_staleness(&w->cluster->processes[w->slot], behind_us,
                        "the progress of a watch");
    }
    for (size_t i = 0; i < w->n_watches; i++) {
        struct watch *x = &w->watches[i];
        /* A response for the whole stream is about its running watches. */
        bool is_addressed =
            rs->watch_id == -1 ? !x->is_compacted : rs->watch_id == x->id;

        if (find(w, x->id) == x && is_addressed) {
            watch_check_progress(w->cluster, x, rs->header->revision);
        }
    }
}

static void on_response(struct watcher *w,
                        const Etcdserverpb__WatchResponse *rs,
                        uint64_t behind_us)
{
    struct watch *x = find(w, rs->watch_id);

    if (rs->created) {
        on_created(w, rs);
    } else if (rs->n_events == 0 &&
               (rs->watch_id == -1 || (x != nullptr && !rs->canceled))) {
        on_progress(w, rs, behind_us);
    } else if (x == nullptr) {
        oracle_fail(&w->cluster->oracle,
                    "H9: a response for watch %" PRId64
                    ", which does not exist",
                    rs->watch_id);
    } else if (rs->canceled) {
        on_canceled(w, x, rs);
    } else {
        watch_check_events(w->cluster, x, rs);
    }
}

/* ---- the client ---------------------------------------------------------- */

static void stream_ended(struct watcher *w)
{
    inbox_clear(&w->inbox);
    for (size_t i = 0; i < w->n_watches; i++) {
        if (w->watches[i].state == WATCH_CANCELING &&
            !w->watches[i].is_compacted) {
            watch_draw(w->cluster, &w->watches[i]);
        }
        watch_restart(&w->watches[i]);
    }
    w->state = WATCHER_IDLE;
    w->member_has_diverged = w->wants_progress = false;
    wake_later(w, cluster_between(w->cluster, 1000, 200000), WAKE_TO_READ);
}

static void leave(struct watcher *w)
{
    if (w->state == WATCHER_OPEN) {
        w->state = WATCHER_LEAVING;
        send_request(w);
    }
}

static void take_message(struct watcher *w, const struct inbox_message *m)
{
    Etcdserverpb__WatchResponse *rs;
    V3electionpb__LeaderResponse *leader;
    struct arena arena;

    arena_init(&arena);
    if (w->n_watches > 0) {
        rs = etcdserverpb__watch_response__unpack(&arena.allocator, m->size,
                                                  m->data);
        ASSERT(rs != nullptr);
        on_response(w, rs, m->behind_us);
    } else {
        leader = v3electionpb__leader_response__unpack(&arena.allocator,
                                                       m->size, m->data);
        ASSERT(leader != nullptr);
        elections_check_observed(w->cluster, &w->observed, leader);
    }
    arena_release(&arena);
}

static void read_message(struct watcher *w, const struct inbox_message *m)
{
    if (m->data == nullptr) {
        stream_ended(w);
    } else if (w->state == WATCHER_OPEN && !w->member_has_diverged) {
        take_message(w, m);
    }
    raft_mem_free(m->data);
}

/* The member waits until the client has read all messages. */
static bool has_emptied_inbox(const struct watcher *w)
{
    return w->inbox.was_full && w->inbox.n == 0;
}

/* Let the client take a random action. */
static void do_something(struct watcher *w)
{
    struct cluster *c = w->cluster;
    struct watch *x = &w->watches[cluster_between(
        c, 0, w->n_watches > 0 ? w->n_watches - 1 : 0)];
    unsigned draw = (unsigned)cluster_between(c, 0, 99);

    if (c->requests_over) {
        return;
    }
    wake_later(w, cluster_between(c, 1000, 1000 + 20 * c->options.think_us),
               WAKE_TO_ACT);
    if (w->state != WATCHER_OPEN) {
        return;
    }
    if (draw < 5) {
        leave(w);
    } else if (w->n_watches == 0) {
        return;
    } else if (draw < 15 && x->state == WATCH_RUNNING) {
        x->state = WATCH_CANCEL;
        send_request(w);
    } else if (draw < 50) {
        w->wants_progress = true;
        send_request(w);
    }
}

void watcher_wake(struct cluster *c, const struct event *e)
{
    struct watcher *w = &c->watchers[e->target];
    struct inbox_message m;

    while (inbox_take(&w->inbox, &m)) {
        read_message(w, &m);
    }
    if (w->member_has_diverged || c->watches_over) {
        leave(w);
    } else if (has_emptied_inbox(w)) {
        send_request(w);
    }
    if (w->state == WATCHER_IDLE && !w->request_due && !c->watches_over) {
        w->slot = cluster_draw_slot(c)->slot;
        w->state = WATCHER_OPENING;
        send_request(w);
    }
    if (e->value == WAKE_TO_ACT) {
        do_something(w);
    }
}

/* ---- at the member ------------------------------------------------------- */

static ProtobufCBinaryData text(char *s)
{
    return (ProtobufCBinaryData){strlen(s), (uint8_t *)s};
}

static void create(struct watcher *w, struct watch *x)
{
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType filters[2];
    const struct model_retention *retention = model_retention_at(
        &w->cluster->model,
        applier_index(w->cluster->processes[w->slot].applier));

    x->compacted = model_compacted(retention, x->key, x->end);
    x->cluster_compacted = retention->compacted;
    x->state = WATCH_ASKED;
    x->order = ++w->n_asked;
    x->chosen_id =
        cluster_chance(w->cluster, 300000) ? 1000 + (int64_t)w->n_asked : 0;
    create.key = text(x->key);
    create.range_end = text(x->end);
    create.start_revision = x->next;
    create.watch_id = x->chosen_id;
    create.prev_kv = x->prev_kv;
    create.fragment = x->fragment;
    create.progress_notify = cluster_chance(w->cluster, 500000);
    create.filters = filters;
    if (x->no_put) {
        filters[create.n_filters++] =
            ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    }
    if (x->no_delete) {
        filters[create.n_filters++] =
            ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE;
    }
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    rq.create_request = &create;
    calls_send_on_stream(&w->client_call, &rq.base);
}

static void cancel(struct watcher *w, struct watch *x)
{
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCancelRequest cancel =
        ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;

    x->state = WATCH_CANCELING;
    cancel.watch_id = x->id;
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST;
    rq.cancel_request = &cancel;
    calls_send_on_stream(&w->client_call, &rq.base);
}

static void ask_for_progress(struct watcher *w)
{
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress =
        ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;

    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    rq.progress_request = &progress;
    calls_send_on_stream(&w->client_call, &rq.base);
}

static void observe(struct watcher *w, struct process *p)
{
    V3electionpb__LeaderRequest rq = V3ELECTIONPB__LEADER_REQUEST__INIT;

    rq.name = text(w->observed.name);
    w->observed.is_first = true;
    calls_send_request(p, "/v3electionpb.Election/Observe", &rq.base,
                       &w->client_call);
}

static void open_stream(struct watcher *w, struct process *p)
{
    w->state = WATCHER_OPEN;
    w->member_has_diverged = p->corruption.diverged;
    stream_metadata_draw(w->cluster, &w->metadata);
    w->inbox.messages_max = (size_t)cluster_between(w->cluster, 1, 20);
    w->client_call =
        (struct client_call){.done = ended,
                             .take = take,
                             .has_space = has_space,
                             .metadata = w->metadata.items,
                             .n_metadata = cluster_between(w->cluster, 0, 2)};
    if (w->n_watches == 0) {
        observe(w, p);
        return;
    }
    w->cluster->stats.watch_streams++;
    calls_open_stream(p, "/etcdserverpb.Watch/Watch", &w->client_call);
}

void watcher_request(struct process *p, uint64_t number)
{
    struct watcher *w = &p->cluster->watchers[number];

    w->request_due = false;
    if (w->state == WATCHER_OPENING && !p->cluster->watches_over) {
        open_stream(w, p);
    } else if (w->state != WATCHER_OPEN) { /* the client has closed it */
        calls_cancel(&w->client_call);
        stream_ended(w);
    }
    for (size_t i = 0; i < w->n_watches && w->client_call.call != nullptr;
         i++) {
        if (w->watches[i].state == WATCH_NEW) {
            create(w, &w->watches[i]);
        } else if (w->watches[i].state == WATCH_CANCEL) {
            cancel(w, &w->watches[i]);
        }
    }
    if (w->client_call.call != nullptr && w->wants_progress) {
        w->wants_progress = false;
        ask_for_progress(w);
    }
    if (w->client_call.call != nullptr && has_emptied_inbox(w)) {
        w->inbox.was_full = false;
        calls_has_read_all(&w->client_call);
    }
    process_wake(p);
}

void watcher_reject(struct cluster *c, uint64_t number)
{
    struct watcher *w = &c->watchers[number];

    w->request_due = false;
    /* Otherwise the end of the stream is on its way. */
    if (w->state != WATCHER_OPEN) {
        stream_ended(w);
    }
}

/* ---- all ----------------------------------------------------------------- */

void watchers_init(struct cluster *c)
{
    c->n_watchers = (size_t)cluster_between(c, 0, WATCHERS_MAX);
    for (size_t i = 0; i < c->n_watchers; i++) {
        struct watcher *w = &c->watchers[i];

        w->cluster = c;
        w->inbox = (struct inbox){
            .cluster = c, .kind = EVENT_WATCH, .target = (unsigned)i};
        w->n_watches = (size_t)cluster_between(c, 0, WATCHES_MAX);
        (void)snprintf(w->observed.name, sizeof w->observed.name, "l/%u",
                       (unsigned)cluster_between(c, 1, c->options.n_locks));
        for (size_t k = 0; k < w->n_watches; k++) {
            watch_draw(c, &w->watches[k]);
        }
        wake_later(w, cluster_between(c, 0, c->options.length_us / 2),
                   WAKE_TO_ACT);
    }
}

void watchers_release(struct cluster *c)
{
    for (size_t i = 0; i < c->n_watchers; i++) {
        inbox_clear(&c->watchers[i].inbox);
    }
}

void watchers_distrust(struct cluster *c, const struct process *p)
{
    for (size_t i = 0; i < c->n_watchers; i++) {
        struct watcher *w = &c->watchers[i];

        if (w->client_call.call != nullptr && w->slot == p->slot) {
            w->member_has_diverged = true;
            wake_later(w, 0, WAKE_TO_READ);
        }
    }
}

bool watchers_are_complete(const struct cluster *c)
{
    for (size_t i = 0; i < c->n_watchers; i++) {
        const struct watcher *w = &c->watchers[i];

        if (w->state == WATCHER_OPEN &&
            convergence_is_cut_off(c, &c->processes[w->slot])) {
            continue; /* there are no events at this member */
        }
        for (size_t k = 0; k < w->n_watches; k++) {
            struct watch x = w->watches[k];

            if (!watch_is_complete(c, &x)) {
                return false;
            }
        }
    }
    return true;
}

void watchers_end(struct cluster *c)
{
    c->watches_over = true;
    for (size_t i = 0; i < c->n_watchers; i++) {
        wake_later(&c->watchers[i], 0, WAKE_TO_READ);
    }
}

bool watchers_are_gone(const struct cluster *c)
{
    for (size_t i = 0; i < c->n_watchers; i++) {
        if (c->watchers[i].state != WATCHER_IDLE) {
            return false;
        }
    }
    return true;
}
