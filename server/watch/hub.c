/*
 * hub.c - see hub.h.
 */
#include "server/watch/hub.h"

#include <stdlib.h>
#include <string.h>

#include "server/base/looptimer.h"
#include "server/watch/catchup.h"
#include "server/watch/intervals.h"

/* Time for watchers that are behind, in one round. */
#define TURN_US 250
#define CATCHUPS_MAX 32 /* by default */
/* A revision may have any size. Only one batch at a time grows beyond this, and
 * no more is encoded at once for current watchers. */
#define LARGE_BYTES ((size_t)4 << 20)
/* Of several revisions in one response. gRPC clients refuse 4 MiB by default.
 */
#define JOINED_BYTES_MAX ((size_t)1 << 20)
/* Pairs of a change and a range that are handled at once. If a revision has
 * more, all watchers fall behind, and read it in steps. */
#define MATCHED_MAX 250000
/* So many matches or watchers are as much work as a small entry. */
#define VISITS_PER_ENTRY 32

TAILQ_HEAD(watcher_list, watcher);

/* All watchers of one range of keys. */
struct watch_range {
    struct interval_node node; /* first; its keys are in bytes */
    struct watcher_list watchers;
    struct match *match; /* its changes in this round, or NULL */
    uint8_t bytes[];
};

/* The changes of one revision in one range. */
struct match {
    struct match *next;
    struct watch_range *range;
    const struct kv_change **changes;
    size_t n, capacity;
    size_t bytes, previous_bytes; /* of their keys and values; with prev_kv */
    struct {
        bool is_packed;
        size_t n;
        struct slice events;
    } packed[EVENT_OPTIONS]; /* packed when the first watcher needs it */
};

struct hub {
    struct hub_config config;
    struct intervals intervals;
    struct watcher_list ready, waiting, deferred, blocked, pending;
    struct watcher *large; /* its batch may exceed LARGE_BYTES; or NULL */
    size_t n_catchups;
    struct looptimer *work;
    bool working;
    int64_t seen; /* hub_revision() at the end of the last on_changes() */
    /* Used only during on_changes(). */
    struct arena arena;
    struct match *matches;
    size_t n_matched;    /* changes, in all of them */
    size_t packed_bytes; /* likewise */
    const struct kv_change *change;
    struct buffer buffer;
};

static const struct kv *the_kv(const struct hub *h)
{
    return applier_kv(node_applier(h->config.node));
}

int64_t hub_revision(const struct hub *h)
{
    int64_t oldest, newest;

    return kv_pending(the_kv(h), &oldest, &newest) ? oldest - 1
                                                   : kv_revision(the_kv(h));
}

/* ---- states -------------------------------------------------------------- */

static struct watcher_list *queue_of(struct watcher *w)
{
    switch (w->state) {
    case WATCHER_READY:
        return &w->hub->ready;
    case WATCHER_WAITING:
        return &w->hub->waiting;
    case WATCHER_DEFERRED:
        return &w->hub->deferred;
    case WATCHER_BLOCKED:
        return &w->hub->blocked;
    case WATCHER_PENDING:
        return &w->hub->pending;
    case WATCHER_CURRENT:
    case WATCHER_FETCHING:
        break;
    }
    return NULL;
}

static void start_work(struct hub *h)
{
    ASSERT(h != NULL);
    if (!h->working) {
        h->working = true;
        looptimer_start(h->work, 0);
    }
}

static void set_state(struct watcher *w, enum watcher_state state)
{
    struct watcher_list *queue = queue_of(w);

    if (queue != NULL) {
        TAILQ_REMOVE(queue, w, queue);
    }
    w->state = state;
    queue = queue_of(w);
    if (queue != NULL) {
        TAILQ_INSERT_TAIL(queue, w, queue);
    }
    if (state == WATCHER_READY) {
        start_work(w->hub);
    }
}

static void resume_all(struct watcher_list *queue)
{
    struct watcher *w;

    while ((w = TAILQ_FIRST(queue)) != NULL) {
        set_state(w, WATCHER_READY);
    }
}

static void stop_catchup(struct watcher *w)
{
    struct hub *h = w->hub;

    if (w->catchup == NULL) {
        return;
    }
    catchup_free(w->catchup);
    w->catchup = NULL;
    h->n_catchups--;
    if (h->large == w) {
        h->large = NULL;
        resume_all(&h->deferred);
    }
    if (!TAILQ_EMPTY(&h->waiting)) {
        start_work(h); /* see next_watcher() */
    }
}

/* w received all events up to revision, and misses the later ones. */
static void fall_behind(struct watcher *w, int64_t revision)
{
    if (w->next <= revision) {
        w->next = revision + 1;
    }
    set_state(w, WATCHER_READY);
}

void hub_resume_all(struct hub *h)
{
    resume_all(&h->blocked);
}

void hub_resume(struct watcher *w)
{
    if (w->state == WATCHER_BLOCKED) {
        set_state(w, WATCHER_READY);
    }
}

/* ---- current watchers ---------------------------------------------------- */

static void add_match(void *context, struct interval_node *node)
{
    struct hub *h = context;
    struct watch_range *range = (struct watch_range *)node;
    struct match *m = range->match;

    if (m == NULL) {
        m = arena_alloc(&h->arena, sizeof(*m));
        m->range = range;
        m->next = h->matches;
        range->match = h->matches = m;
    }
    if (m->n == m->capacity) {
        const struct kv_change **old = m->changes;

        m->capacity = m->n > 0 ? 2 * m->n : 1;
        m->changes =
            arena_alloc(&h->arena, m->capacity * sizeof(m->changes[0]));
        for (size_t i = 0; i < m->n; i++) {
            m->changes[i] = old[i];
        }
    }
    m->changes[m->n++] = h->change;
    m->bytes += h->change->key.size + h->change->value.size;
    m->previous_bytes += h->change->key.size + h->change->replaced.value.size;
    h->n_matched++;
}

static Mvccpb__KeyValue pair_of(struct slice key, struct slice value)
{
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;

    pair.key.data = (uint8_t *)(uintptr_t)key.data; /* only read */
    pair.key.len = key.size;
    pair.value.data = (uint8_t *)(uintptr_t)value.data;
    pair.value.len = value.size;
    return pair;
}

/* What the key had before this revision, which may have changed it before:
 * mod_revision is 0 if it had nothing. */
static const struct kv_replaced *find_replaced(const struct match *m, size_t i)
{
    const struct kv_change *c = m->changes[i];
    size_t first = i;

    if (c->replaced.mod_revision == c->mod_revision) {
        for (first = 0; !slice_equal(m->changes[first]->key, c->key); first++) {
        }
    }
    return &m->changes[first]->replaced;
}

static void make_event(const struct hub *h, const struct match *m, size_t i,
                       bool prev_kv, struct event_parts *p)
{
    const struct kv_change *c = m->changes[i];
    const struct kv_replaced *old = find_replaced(m, i);
    Mvccpb__KeyValue pair = pair_of(c->key, c->value);

    if (c->deleted) {
        event_delete(p, c->key, c->mod_revision);
    } else {
        pair.create_revision = c->create_revision;
        pair.mod_revision = c->mod_revision;
        pair.version = c->version;
        pair.lease = c->lease;
        event_put(p, &pair);
    }
    if (prev_kv && old->mod_revision > 0 &&
        c->mod_revision - 1 >= kv_compacted(the_kv(h))) { /* WAT20 */
        pair = pair_of(c->key, old->value);
        pair.create_revision = old->create_revision;
        pair.mod_revision = old->mod_revision;
        pair.version = old->version;
        pair.lease = old->lease;
        event_set_previous(p, &pair);
    }
}

static void pack_match(struct hub *h, struct match *m, struct event_options o)
{
    unsigned number = event_options_number(o);
    struct event_parts *parts = arena_alloc(&h->arena, m->n * sizeof(parts[0]));
    size_t n = 0;

    for (size_t i = 0; i < m->n; i++) {
        if (event_is_wanted(o, m->changes[i]->deleted)) {
            make_event(h, m, i, o.prev_kv, &parts[n++]);
        }
    }
    h->buffer.size = 0;
    events_pack(&h->buffer, parts, n);
    h->packed_bytes += h->buffer.size;
    m->packed[number].is_packed = true;
    m->packed[number].n = n;
    m->packed[number].events = (struct slice){
        arena_copy(&h->arena, h->buffer.data, h->buffer.size), h->buffer.size};
}

static bool is_too_large(const struct hub *h, const struct match *m,
                         struct event_options o)
{
    size_t bytes = m->bytes + (o.prev_kv ? m->previous_bytes : 0);

    return !m->packed[event_options_number(o)].is_packed &&
           h->packed_bytes + bytes > LARGE_BYTES;
}

static void send_match(struct hub *h, struct match *m, struct watcher *w,
                       int64_t revision)
{
    unsigned number = event_options_number(w->options);
    struct event_batch batch = {.revision = revision};

    if (revision < w->next) {
        return; /* it starts later */
    }
    if (is_too_large(h, m, w->options) ||
        !h->config.has_room(h->config.context, w)) {
        fall_behind(w, revision - 1);
        return;
    }
    if (!m->packed[number].is_packed) {
        pack_match(h, m, w->options);
    }
    batch.n = m->packed[number].n;
    batch.packed = m->packed[number].events;
    if (batch.n > 0) {
        h->config.send(h->config.context, w, &batch);
    }
}

/*
 * True if these are all changes of the next revision. While a large delete is
 * pending, its events are mixed with those of later revisions. Then watchers of
 * these keys fall behind, and read the events when the delete is complete.
 */
static bool is_next_revision(const struct hub *h,
                             const struct kv_change *changes, size_t n,
                             int64_t complete)
{
    return complete == h->seen + 1 && changes[0].mod_revision == complete &&
           changes[n - 1].mod_revision == complete;
}

/* False: there are too many, and some are missing. */
static bool find_matches(struct hub *h, const struct kv_change *changes,
                         size_t n)
{
    arena_reset(&h->arena);
    h->matches = NULL;
    h->n_matched = h->packed_bytes = 0;
    for (size_t i = 0; i < n; i++) {
        if (h->n_matched > MATCHED_MAX) {
            return false;
        }
        h->change = &changes[i];
        intervals_visit(&h->intervals, changes[i].key, add_match, h);
    }
    return true;
}

static void send_matches(struct hub *h, bool is_next, int64_t revision)
{
    size_t n_visits = h->n_matched;

    for (struct match *m = h->matches; m != NULL; m = m->next) {
        struct watcher *w;

        m->range->match = NULL;
        TAILQ_FOREACH(w, &m->range->watchers, range_link)
        {
            n_visits++;
            if (w->state != WATCHER_CURRENT) {
                continue;
            }
            if (is_next) {
                send_match(h, m, w, revision);
            } else {
                fall_behind(w, h->seen);
            }
        }
    }
    tasks_spend(node_tasks(h->config.node), n_visits / VISITS_PER_ENTRY);
}

static void range_falls_behind(void *context, struct interval_node *node)
{
    struct hub *h = context;
    struct watcher *w;

    TAILQ_FOREACH(w, &((struct watch_range *)node)->watchers, range_link)
    {
        if (w->state == WATCHER_CURRENT) {
            fall_behind(w, h->seen);
        }
    }
}

static void on_changes(void *context, const struct kv_change *changes, size_t n)
{
    struct hub *h = context;
    int64_t complete = hub_revision(h);
    bool has_all = n > 0; /* else a snapshot was installed */

    if (has_all && h->intervals.root != NULL) {
        has_all = find_matches(h, changes, n);
        send_matches(h, has_all && is_next_revision(h, changes, n, complete),
                     complete);
    }
    if (!has_all) {
        intervals_visit_all(&h->intervals, range_falls_behind, h);
    }
    h->seen = complete;
    if (complete == kv_revision(the_kv(h))) {
        resume_all(&h->pending);
    }
}

/* ---- watchers that are behind -------------------------------------------- */

static void on_fetched(void *context)
{
    set_state(context, WATCHER_READY);
}

/*
 * If catchups_max are in progress, stop one whose watcher has no room to send.
 * It starts again later, after the last batch that was sent.
 */
static bool free_a_catchup(struct hub *h)
{
    struct watcher *w;

    if (h->n_catchups < h->config.catchups_max) {
        return true;
    }
    TAILQ_FOREACH(w, &h->blocked, queue)
    {
        if (w->catchup != NULL) {
            stop_catchup(w);
            return true;
        }
    }
    return false;
}

static void start_catchup(struct watcher *w, int64_t last)
{
    struct hub *h = w->hub;
    const struct catchup_config config = {
        .history = h->config.history,
        .applier = node_applier(h->config.node),
        .from = w->range->node.from,
        .to = w->range->node.to,
        .first = w->next,
        .last = last,
        .options = w->options,
        .on_fetched = on_fetched,
        .context = w,
    };

    w->catchup = catchup_new(&config);
    h->n_catchups++;
}

static void send_missed(struct watcher *w, const struct event_batch *batch)
{
    struct event_batch rest = *batch;

    while (rest.n > 0) {
        struct event_batch part =
            events_take_revisions(&rest, JOINED_BYTES_MAX);

        w->hub->config.send(w->hub->config.context, w, &part);
    }
    w->next = batch->revision + 1;
}

static bool wants_the_same(const struct watcher *a, const struct watcher *b)
{
    return a->range == b->range &&
           event_options_number(a->options) == event_options_number(b->options);
}

/*
 * Thousands of watchers of one key fall behind together if a client is slow.
 * So what was read for w, from revision first on, is also sent to those that
 * wait for their turn to read it.
 */
static void send_to_waiting(struct watcher *w, int64_t first,
                            const struct event_batch *batch)
{
    struct hub *h = w->hub;
    uint64_t end_us = clock_us() + TURN_US;
    struct watcher *other;

    while ((other = TAILQ_FIRST(&h->waiting)) != NULL && other->next == first &&
           wants_the_same(other, w) && clock_us() < end_us) {
        if (h->config.has_room(h->config.context, other)) {
            send_missed(other, batch);
        }
        set_state(other, WATCHER_READY);
    }
}

/* False: w was removed. */
static bool check_size(struct watcher *w, size_t bytes)
{
    const struct hub_config *c = &w->hub->config;

    return bytes <= LARGE_BYTES || c->check_size == NULL ||
           c->check_size(c->context, w, bytes);
}

static void catch_up(struct watcher *w)
{
    int64_t first = w->next;
    struct event_batch batch;
    enum catchup_result result = catchup_step(w->catchup, &batch);

    if (!check_size(w, result == CATCHUP_BATCH ? batch.packed.size
                                               : catchup_bytes(w->catchup))) {
        return;
    }
    switch (result) {
    case CATCHUP_MORE:
        set_state(w, WATCHER_READY);
        break;
    case CATCHUP_FETCHING:
        set_state(w, WATCHER_FETCHING);
        break;
    case CATCHUP_OUTDATED:
        stop_catchup(w);
        set_state(w, WATCHER_READY);
        break;
    case CATCHUP_BATCH:
        send_missed(w, &batch);
        send_to_waiting(w, first, &batch);
        if (catchup_is_done(w->catchup) || w->hub->large == w) {
            stop_catchup(w);
        }
        set_state(w, WATCHER_READY);
        break;
    }
}

static void remove_compacted(struct watcher *w, int64_t compacted)
{
    struct hub *h = w->hub;

    hub_remove(w);
    h->config.on_compacted(h->config.context, w, compacted);
}

/* False: w must wait for another large batch. It does not wait for a client
 * that has no room. */
static bool claim_memory(struct watcher *w)
{
    struct hub *h = w->hub;

    if (catchup_bytes(w->catchup) <= LARGE_BYTES) {
        return true;
    }
    if (h->large != NULL && h->large->state == WATCHER_BLOCKED) {
        stop_catchup(h->large);
    }
    if (h->large == NULL) {
        h->large = w;
    }
    return h->large == w;
}

/* One step for a watcher that is READY or WAITING. */
static void step(struct watcher *w)
{
    struct hub *h = w->hub;
    const struct kv *kv = the_kv(h);

    if (w->next < kv_compacted(kv)) {
        remove_compacted(w, kv_compacted(kv));
    } else if (w->next > kv_revision(kv)) {
        set_state(w, WATCHER_CURRENT);
    } else if (w->next > hub_revision(h)) {
        set_state(w, WATCHER_PENDING);
    } else if (!h->config.has_room(h->config.context, w)) {
        set_state(w, WATCHER_BLOCKED);
        if (h->large == w) {
            resume_all(&h->deferred);
        }
        if (!TAILQ_EMPTY(&h->waiting)) {
            stop_catchup(w); /* none waits for a client that does not read */
        }
    } else if (w->catchup == NULL && !free_a_catchup(h)) {
        set_state(w, WATCHER_WAITING);
    } else if (w->catchup != NULL && !claim_memory(w)) {
        set_state(w, WATCHER_DEFERRED);
    } else {
        if (w->catchup == NULL) {
            start_catchup(w, hub_revision(h));
        }
        catch_up(w);
    }
}

/* Those that wait come first, as long as a catch-up can start. Not each of them
 * starts one: it may be compacted by now, or have no room. NULL: no work. */
static struct watcher *next_watcher(struct hub *h)
{
    if (h->n_catchups < h->config.catchups_max && !TAILQ_EMPTY(&h->waiting)) {
        return TAILQ_FIRST(&h->waiting);
    }
    return TAILQ_FIRST(&h->ready);
}

static void on_work(void *context)
{
    struct hub *h = context;
    uint64_t end_us = clock_us() + TURN_US;
    struct watcher *w;

    h->working = true; /* set_state() does not start the timer meanwhile */
    while ((w = next_watcher(h)) != NULL && clock_us() < end_us) {
        step(w);
    }
    h->working = false;
    if (w != NULL) {
        start_work(h);
    }
}

/* ---- adding and removing ------------------------------------------------- */

static uint8_t *copy_key(uint8_t *to, struct slice key, struct slice *copy)
{
    if (key.data == NULL) {
        *copy = key;
        return to;
    }
    memcpy(to, key.data, key.size);
    *copy = (struct slice){to, key.size};
    return to + key.size;
}

static struct watch_range *range_new(struct hub *h, const struct watcher *w)
{
    struct watch_range *range =
        mem_alloc(1, sizeof(*range) + w->from.size + w->to.size);
    uint8_t *end = copy_key(range->bytes, w->from, &range->node.from);

    copy_key(end, w->to, &range->node.to);
    TAILQ_INIT(&range->watchers);
    intervals_insert(&h->intervals, &range->node);
    return range;
}

void hub_add(struct hub *h, struct watcher *w)
{
    struct interval_node *node = intervals_find(&h->intervals, w->from, w->to);

    w->hub = h;
    w->range = node != NULL ? (struct watch_range *)node : range_new(h, w);
    w->from = w->range->node.from;
    w->to = w->range->node.to;
    TAILQ_INSERT_TAIL(&w->range->watchers, w, range_link);
    w->state = WATCHER_CURRENT;
    if (w->next <= kv_revision(the_kv(h))) {
        set_state(w, WATCHER_READY);
    }
}

void hub_remove(struct watcher *w)
{
    struct watch_range *range = w->range;

    stop_catchup(w);
    set_state(w, WATCHER_CURRENT);
    TAILQ_REMOVE(&range->watchers, w, range_link);
    if (TAILQ_EMPTY(&range->watchers)) {
        intervals_remove(&w->hub->intervals, &range->node);
        free(range);
    }
    w->range = NULL;
}

/* ---- new, free ----------------------------------------------------------- */

struct hub *hub_new(const struct hub_config *config)
{
    struct hub *h = mem_alloc(1, sizeof(*h));

    h->config = *config;
    if (h->config.catchups_max == 0) {
        h->config.catchups_max = CATCHUPS_MAX;
    }
    TAILQ_INIT(&h->ready);
    TAILQ_INIT(&h->waiting);
    TAILQ_INIT(&h->deferred);
    TAILQ_INIT(&h->blocked);
    TAILQ_INIT(&h->pending);
    arena_init(&h->arena);
    h->work = looptimer_new(config->base, on_work, h);
    h->seen = hub_revision(h);
    node_listen(config->node, on_changes, h);
    return h;
}

void hub_free(struct hub *h)
{
    if (h == NULL) {
        return;
    }
    node_unlisten(h->config.node, on_changes, h);
    while (h->intervals.root != NULL) {
        struct watch_range *range = (struct watch_range *)h->intervals.root;

        hub_remove(TAILQ_FIRST(&range->watchers));
    }
    looptimer_free(h->work);
    arena_release(&h->arena);
    buffer_release(&h->buffer);
    free(h);
}
