/*
 * hub.c - delivers events to watchers. hub.h has the two states of a watcher.
 *
 * Watchers with equal keys share a struct watch_range. Each watcher also
 * belongs to the struct hub_stream of its client. Events take one of two paths:
 *
 * SYNCED watchers: the node calls on_changes() for each applied entry. That
 * finds the ranges that contain the changed keys (struct match), encodes the
 * events once for each range and set of options, and sends them immediately. A
 * watcher that cannot get the events immediately becomes unsynced. If the
 * revision was written in several steps, or a snapshot was installed, the
 * changes only mark their ranges, whose watchers become unsynced when the
 * revision is complete.
 *
 * UNSYNCED watchers: the task of the stream, catch_up(), reads the missed
 * events from the history in batches (struct reader), starting at the
 * watcher's next revision. A watcher becomes synced when its range has no
 * change from that revision on. The check and the change of state are in the
 * same step, so no event is lost or duplicated between the two paths.
 *
 * Invariants, which hub_check() asserts: The hub has seen no revision that the
 * store does not have, and at most one revision is in progress. Every range has
 * a watcher, and no range has changed after the newest revision. Only an
 * unsynced watcher is pinned. The task of a stream is ready only while one of
 * its watchers is unsynced, and its reader is for the first of these. The
 * memory of a reader is charged to only one of its streams.
 */
#include "server/watch/hub.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/kv/cache.h"
#include "server/node/apply.h"
#include "server/watch/catchup.h"
#include "server/watch/intervals.h"

/* The default of hub_config.packed_bytes_max. */
#define PACKED_BYTES_MAX ((size_t)4 << 20)
/* A response with the events of several revisions has at most this size,
 * because gRPC clients reject more than 4 MiB by default. */
#define JOINED_BYTES_MAX ((size_t)1 << 20)
/*
 * The maximum number of matches (a change that falls into a range) that are
 * handled in one step. If a revision has more, all watchers become unsynced,
 * and read it incrementally.
 */
#define MATCHED_MAX 250000
/* Comparing a long key with the ends of ranges takes longer, so every
 * MATCH_KEY_BYTES of a key count as one more match. */
#define MATCH_KEY_BYTES 128
/* Visiting this many matches or watchers costs one unit of work (task.h), as
 * much as applying a small entry. */
#define VISITS_PER_ENTRY 32
/* A pinned watcher that lags by more than this many revisions loses its pin, so
 * that it cannot delay compaction forever. */
#define PINNED_REVISIONS_MAX 10000

/* All watchers of one range of keys. */
struct watch_range {
    struct interval_node node; /* must be first; its keys are in bytes[] */
    TAILQ_HEAD(, watcher) watchers;
    int64_t changed; /* no key of the range has changed after this revision */
    struct match *match; /* set only within find_matches() */
    /* The reader that was started last for this range, which other streams may
     * join; or NULL. */
    struct reader *reader;
    uint8_t bytes[];
};

/*
 * A reader builds the next batch of events that a watcher has missed. Thousands
 * of watchers of one key may become unsynced together, so watchers that miss
 * the same events share a reader, within a stream and among streams. Whichever
 * of these streams runs next takes the next step. The memory of the reader is
 * charged to only one stream: the one that took the last step, or
 * another stream if that one has left. The last stream to leave frees the
 * reader.
 *
 *     FETCHING <----> BUILDING ----> COMPLETE
 *                        ^--------------' the next batch, if it is not shared
 */
struct reader {
    enum reader_state { BUILDING, FETCHING, COMPLETE } state;
    struct watch_range *range;
    struct event_options options;
    int64_t first;  /* the first revision of the batch */
    bool is_pinned; /* equal to is_pinned of its watchers */
    LIST_HEAD(, hub_stream) streams;
    /* One of streams; NULL until memory is charged. */
    struct hub_stream *charged_stream;
    bool is_shared;           /* more than one watcher has used this reader */
    struct catchup *catchup;  /* NULL: the next step creates it */
    struct event_batch batch; /* valid in the state COMPLETE */
};

/* The changes of one revision in one range. */
struct match {
    struct match *next;
    struct watch_range *range;
    const struct kv_change **changes;
    size_t n, capacity;
    /* The size of the keys and values of the changes, and of the key-value
     * pairs that they replaced. */
    size_t bytes, previous_bytes;
    bool has_cold_previous;
    /* The encoded events, for each set of options. A batch is encoded when the
     * first watcher needs it; until then its revision is 0. */
    struct event_batch batches[EVENT_OPTIONS];
};

struct hub {
    struct hub_config config;
    /* The watched ranges (struct watch_range), in an interval tree. */
    struct intervals intervals;
    int64_t seen; /* kv_revision() at the end of the last on_changes() */
    /* This is seen + 1 while a revision is written incrementally, and otherwise
     * equal to seen. */
    int64_t newest;
    /* Used only during on_changes(). */
    struct arena arena;
    struct match *matches;
    size_t n_matched;    /* matches so far: see MATCHED_MAX */
    size_t packed_bytes; /* size of the events that were encoded so far */
    /* The change that is being matched against the ranges. */
    const struct kv_change *change;
    /* Scratch space for encoding events. */
    struct buffer buffer;
};

static struct kv *the_kv(const struct hub *h)
{
    return applier_kv(node_applier(h->config.node));
}

/* ---- states -------------------------------------------------------------- */

static bool is_reader_for(const struct reader *r, const struct watcher *w)
{
    return w != nullptr && w->range == r->range && w->next == r->first &&
           w->is_pinned == r->is_pinned &&
           event_options_number(w->options) == event_options_number(r->options);
}

/* Charge the memory of r to s, and no longer to another stream. */
static void charge_stream(struct reader *r, struct hub_stream *s, size_t bytes)
{
    if (r->charged_stream != nullptr && r->charged_stream != s) {
        budget_set_charge(r->charged_stream->memory,
                          &r->charged_stream->charged, 0);
    }
    r->charged_stream = s;
    if (s != nullptr) {
        budget_set_charge(s->memory, &s->charged, bytes);
    }
}

static void leave_reader(struct hub_stream *s)
{
    struct reader *r = s->reader;

    if (r == nullptr) {
        return;
    }
    s->reader = nullptr;
    LIST_REMOVE(s, reader_link);
    if (r->charged_stream == s) {
        charge_stream(r, LIST_FIRST(&r->streams), s->charged);
    }
    if (LIST_EMPTY(&r->streams)) {
        if (r->range->reader == r) {
            r->range->reader = nullptr;
        }
        catchup_free(r->catchup);
        free(r);
    }
}

void hub_resume(struct hub_stream *s)
{
    if (!TAILQ_EMPTY(&s->unsynced)) {
        task_wake(node_tasks(s->hub->config.node), &s->task);
    }
}

/*
 * Pin or unpin a watcher. A watcher that becomes unsynced only because a
 * previous value is cold is not slow, so a compaction must not cancel it. It
 * keeps a pin until it is synced again, or turns out to be slow.
 */
static void set_pinned(struct watcher *w, bool is_pinned)
{
    struct hub_stream *s = w->stream;

    kv_unpin(&w->pin);
    s->n_pinned = s->n_pinned - w->is_pinned + is_pinned;
    w->is_pinned = is_pinned;
    if (is_pinned) {
        kv_pin(the_kv(s->hub), &w->pin);
    }
}

/* End the pins of all watchers of s, because its client is slow. The caller
 * must have called leave_reader(). */
static void unpin_stream(struct hub_stream *s)
{
    for (struct watcher *w = TAILQ_FIRST(&s->unsynced); s->n_pinned > 0;
         w = TAILQ_NEXT(w, unsynced_link)) {
        set_pinned(w, false);
    }
}

/*
 * Update the pin of w, the first watcher of its stream, before its step. The
 * pin ends if w lags too far. If w has passed the compacted revision, the pin
 * is renewed, so that older changes can be removed.
 */
static void update_pin(struct watcher *w)
{
    const struct kv *kv = the_kv(w->stream->hub);

    if (w->pin.kv == nullptr || /* a snapshot has replaced the store */
        kv_revision(kv) - w->next > PINNED_REVISIONS_MAX) {
        leave_reader(w->stream);
        set_pinned(w, false);
    } else if (w->next > kv_compacted(kv)) {
        set_pinned(w, true);
    }
}

/*
 * Change the state of a watcher. A watcher that is set to UNSYNCED goes to the
 * end of its stream's queue, so setting UNSYNCED again moves on to the next
 * watcher. The stream leaves a reader that does not fit its new first watcher,
 * and its task stops if no watcher is unsynced.
 */
static void set_state(struct watcher *w, enum watcher_state state)
{
    struct hub_stream *s = w->stream;

    if (w->state == WATCHER_UNSYNCED) {
        TAILQ_REMOVE(&s->unsynced, w, unsynced_link);
    }
    w->state = state;
    if (state == WATCHER_UNSYNCED) {
        TAILQ_INSERT_TAIL(&s->unsynced, w, unsynced_link);
    } else {
        set_pinned(w, false);
    }
    if (s->reader != nullptr &&
        !is_reader_for(s->reader, TAILQ_FIRST(&s->unsynced))) {
        leave_reader(s);
    }
    if (TAILQ_EMPTY(&s->unsynced)) {
        task_dequeue(&s->task);
    }
}

/* Mark w as unsynced. It has received all events up to revision. */
static void mark_unsynced(struct watcher *w, int64_t revision)
{
    ASSERT(w->state == WATCHER_SYNCED);
    if (w->next <= revision) {
        w->next = revision + 1;
    }
    set_state(w, WATCHER_UNSYNCED);
    hub_resume(w->stream);
}

/* ---- synced watchers ----------------------------------------------------- */

static void add_match(void *context, struct interval_node *node)
{
    struct hub *h = context;
    struct watch_range *range = (struct watch_range *)node;
    struct match *m = range->match;

    if (m == nullptr) {
        m = arena_alloc(&h->arena, sizeof(*m));
        m->range = range;
        m->next = h->matches;
        range->match = h->matches = m;
        range->changed = h->newest;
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
    m->has_cold_previous |= h->change->replaced.is_cold;
    h->n_matched += 1 + h->change->key.size / MATCH_KEY_BYTES;
}

static Mvccpb__KeyValue pair_of(struct slice key, struct slice value)
{
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;

    pair.key = bytes_of(key);
    pair.value = bytes_of(value);
    return pair;
}

/*
 * Returns the pair that the key of change i had before this revision. The
 * revision may change a key twice; then the first change has that pair. Its
 * mod_revision is 0 if the key did not exist.
 */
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
        /* WAT20 in docs/internals/etcd-behaviour.md. */
        c->mod_revision - 1 >= kv_compacted(the_kv(h))) {
        pair = pair_of(c->key, old->value);
        pair.create_revision = old->create_revision;
        pair.mod_revision = old->mod_revision;
        pair.version = old->version;
        pair.lease = old->lease;
        event_set_previous(p, &pair);
    }
}

static void pack_match(struct hub *h, struct match *m, struct event_options o,
                       int64_t revision)
{
    struct event_batch *batch = &m->batches[event_options_number(o)];
    struct event_parts *parts = arena_alloc(&h->arena, m->n * sizeof(parts[0]));

    for (size_t i = 0; i < m->n; i++) {
        if (event_is_wanted(o, m->changes[i]->deleted)) {
            make_event(h, m, i, o.prev_kv, &parts[batch->n++]);
        }
    }
    h->buffer.size = 0;
    events_pack(&h->buffer, parts, batch->n);
    h->packed_bytes += h->buffer.size;
    batch->revision = revision;
    events_set_packed(batch, &h->buffer);
    if (batch->shared == nullptr) {
        batch->packed.data =
            arena_copy(&h->arena, batch->packed.data, batch->packed.size);
    }
}

/* Returns true if the events of m can be encoded and queued for w in this
 * event loop iteration. */
static bool can_send(const struct hub *h, const struct match *m,
                     const struct watcher *w)
{
    const struct event_batch *batch =
        &m->batches[event_options_number(w->options)];
    size_t size = batch->shared != nullptr ? shared_bytes_needed(batch->shared)
                                           : batch->packed.size;

    if (batch->revision == 0) {
        size = m->bytes + (w->options.prev_kv ? m->previous_bytes : 0);
        if (h->packed_bytes + size > h->config.packed_bytes_max) {
            return false;
        }
    }
    return h->config.has_space(h->config.context, w->stream, size);
}

static void send_match(struct hub *h, struct match *m, struct watcher *w,
                       int64_t revision)
{
    const struct event_batch *batch =
        &m->batches[event_options_number(w->options)];

    if (revision < w->next) {
        return; /* the watcher starts at a later revision */
    }
    if (!can_send(h, m, w)) {
        mark_unsynced(w, revision - 1);
        return;
    }
    if (w->options.prev_kv && m->has_cold_previous) {
        mark_unsynced(w, revision - 1);
        set_pinned(w, true);
        return;
    }
    if (batch->revision == 0) {
        pack_match(h, m, w->options, revision);
    }
    if (batch->n > 0) {
        h->config.send(h->config.context, w, batch);
    }
}

/* Collect the changes of each range in h->matches. Returns false if there are
 * more than MATCHED_MAX matches; then the list is incomplete. */
static bool find_matches(struct hub *h, const struct kv_change *changes,
                         size_t n)
{
    size_t i;

    arena_reset(&h->arena);
    h->matches = nullptr;
    h->n_matched = h->packed_bytes = 0;
    for (i = 0; i < n && h->n_matched <= MATCHED_MAX; i++) {
        h->change = &changes[i];
        intervals_visit(&h->intervals, changes[i].key, add_match, h);
    }
    for (struct match *m = h->matches; m != nullptr; m = m->next) {
        m->range->match = nullptr;
    }
    tasks_spend(node_tasks(h->config.node), h->n_matched / VISITS_PER_ENTRY);
    return i == n;
}

static void send_matches(struct hub *h, int64_t revision)
{
    size_t n_visits = 0;

    for (struct match *m = h->matches; m != nullptr; m = m->next) {
        struct watcher *w;

        TAILQ_FOREACH(w, &m->range->watchers, range_link)
        {
            n_visits++;
            if (w->state == WATCHER_SYNCED) {
                send_match(h, m, w, revision);
            }
        }
        for (size_t i = 0; i < EVENT_OPTIONS; i++) {
            if (m->batches[i].shared != nullptr) {
                shared_release(m->batches[i].shared);
            }
        }
    }
    tasks_spend(node_tasks(h->config.node), n_visits / VISITS_PER_ENTRY);
}

/* Records that a key of this range has changed in the newest revision. */
static void mark_changed(void *context, struct interval_node *node)
{
    const struct hub *h = context;

    ((struct watch_range *)node)->changed = h->newest;
}

static void mark_unsynced_if_changed(void *context, struct interval_node *node)
{
    const struct hub *h = context;
    struct watch_range *range = (struct watch_range *)node;
    struct watcher *w;

    if (range->changed <= h->seen) {
        return;
    }
    TAILQ_FOREACH(w, &range->watchers, range_link)
    {
        if (w->state == WATCHER_SYNCED) {
            mark_unsynced(w, h->seen);
        }
    }
}

/*
 * The node calls this after each step of an entry, and with n = 0 if any key
 * may have changed. The changes are sent immediately only if they are the whole
 * next revision. Otherwise they only mark their ranges. When the revision is
 * complete, the watchers of these ranges become unsynced, and read it from the
 * history.
 */
static void on_changes(void *context, const struct kv_change *changes, size_t n)
{
    struct hub *h = context;
    int64_t complete = kv_revision(the_kv(h));
    bool is_whole = n > 0 && h->newest == h->seen && complete == h->seen + 1;

    h->newest = kv_is_writing(the_kv(h)) ? complete + 1 : complete;
    if (n == 0 || !find_matches(h, changes, n)) { /* any key may have changed */
        is_whole = false;
        intervals_visit_all(&h->intervals, mark_changed, h);
    }
    if (is_whole) {
        send_matches(h, complete);
    } else if (complete > h->seen) {
        intervals_visit_all(&h->intervals, mark_unsynced_if_changed, h);
    }
    h->seen = complete;
}

/* ---- unsynced watchers --------------------------------------------------- */

static void join_reader(struct hub_stream *s, const struct watcher *w)
{
    struct reader *r = w->range->reader;

    if (r != nullptr && is_reader_for(r, w)) {
        r->is_shared = true;
    } else {
        r = w->range->reader = mem_alloc(1, sizeof(*r));
        r->state = BUILDING;
        r->range = w->range;
        r->options = w->options;
        r->first = w->next;
        r->is_pinned = w->is_pinned;
        LIST_INIT(&r->streams);
    }
    s->reader = r;
    LIST_INSERT_HEAD(&r->streams, s, reader_link);
}

/*
 * Charge the memory of the stream's reader to its client. Returns false if that
 * exceeds the client's share. The stream has then dropped the reader, and its
 * next watcher is served after hub_resume().
 */
static bool charge_reader(struct hub_stream *s)
{
    const struct hub_config *c = &s->hub->config;
    struct watcher *w = TAILQ_FIRST(&s->unsynced);
    struct reader *r = s->reader;
    size_t bytes;

    if (r == nullptr || r->catchup == nullptr) {
        return true;
    }
    bytes = catchup_bytes(r->catchup);
    charge_stream(r, s, bytes);
    /* A protobuf message cannot exceed INT32_MAX bytes. */
    if (budget_allows(s->memory, 1) && bytes <= INT32_MAX) {
        return true;
    }
    leave_reader(s);
    unpin_stream(s);
    set_state(w, WATCHER_UNSYNCED);
    c->on_rejected(c->context, w, bytes);
    return false;
}

static void on_fetched(void *context)
{
    struct reader *r = context;
    struct hub_stream *s;

    ASSERT(r->state == FETCHING);
    r->state = BUILDING;
    LIST_FOREACH(s, &r->streams, reader_link)
    {
        hub_resume(s);
    }
}

/* It is a small part of what each client has left, because a client may have
 * many streams that catch up. */
static size_t spare_bytes(void *context)
{
    const struct reader *r = context;
    const struct hub_stream *s;
    size_t available = SIZE_MAX;

    LIST_FOREACH(s, &r->streams, reader_link)
    {
        available = MIN(available, budget_available(s->memory));
    }
    return available / 32;
}

/* Take one step of building the batch of r. Returns the units of work. */
static size_t build_batch(const struct hub *h, struct reader *r)
{
    size_t work = 1;

    ASSERT(r->state == BUILDING);
    if (r->catchup == nullptr) {
        r->catchup = catchup_new(&(struct catchup_config){
            .history = h->config.history,
            .applier = node_applier(h->config.node),
            .from = r->range->node.from,
            .to = r->range->node.to,
            .first = r->first,
            .last = kv_revision(the_kv(h)),
            .options = r->options,
            .is_pinned = r->is_pinned,
            .on_fetched = on_fetched,
            .spare_bytes = spare_bytes,
            .context = r,
        });
    }
    switch (catchup_step(r->catchup, &r->batch, &work)) {
    case CATCHUP_MORE:
        break;
    case CATCHUP_FETCHING:
        r->state = FETCHING;
        break;
    case CATCHUP_OUTDATED:
        catchup_free(r->catchup);
        r->catchup = nullptr;
        break;
    case CATCHUP_BATCH:
        r->state = COMPLETE;
        break;
    }
    return work;
}

/*
 * Returns true if the range of the watcher has not changed since its last
 * event.
 */
static bool has_all_events(const struct hub *h, const struct watcher *w)
{
    return w->next > kv_revision(the_kv(h)) || w->next > w->range->changed;
}

/*
 * Send the batch to the first watcher, and move on to the next one. The same
 * watcher continues only if the reader is not shared, has found more changes
 * than fit in one batch, and the stream has space. Returns the units of work.
 */
static size_t send_batch(const struct hub *h, struct watcher *w)
{
    const struct hub_config *c = &h->config;
    struct reader *r = w->stream->reader;
    struct event_batch rest = r->batch;
    size_t work = 1 + rest.packed.size / WORK_UNIT_BYTES;

    ASSERT(r->state == COMPLETE && r->batch.revision >= w->next);
    while (rest.n > 0) {
        struct event_batch part =
            events_take_revisions(&rest, JOINED_BYTES_MAX);

        c->send(c->context, w, &part);
    }
    w->next = r->batch.revision + 1;
    r->is_shared =
        r->is_shared || is_reader_for(r, TAILQ_NEXT(w, unsynced_link));
    if (has_all_events(h, w)) {
        set_state(w, WATCHER_SYNCED);
    } else if (r->is_shared || catchup_is_done(r->catchup) ||
               !c->has_space(c->context, w->stream, 0)) {
        set_state(w, WATCHER_UNSYNCED);
    } else {
        r->state = BUILDING;
        r->first = w->next;
    }
    return work;
}

/*
 * Returns the revision at which the events of w can continue, which is w->next
 * unless that is compacted. A watcher may pass a gap (kv/retention.h), but must
 * not start in one: its client may have seen changes that were lost.
 */
static int64_t first_available(const struct hub *h, const struct watcher *w)
{
    const struct kv *kv = the_kv(h);
    int64_t start = retention_skip_gap(kv_retention(kv), w->first);

    return MAX(MAX(w->next, start), catchup_compacted(kv, w->from, w->to));
}

/*
 * The task of a stream: one step for its first unsynced watcher. Over several
 * steps the watcher joins a reader, builds the batch, and sends it. If the
 * stream must wait for space, memory or a fetch, the task stays idle until
 * hub_resume().
 */
static size_t catch_up(struct task *t, size_t work_max)
{
    struct hub_stream *s = CONTAINER_OF(t, struct hub_stream, task);
    struct watcher *w = TAILQ_FIRST(&s->unsynced);
    const struct hub *h = s->hub;
    int64_t compacted = first_available(h, w);
    size_t work = 1;

    (void)work_max;
    ASSERT(w != nullptr && w->state == WATCHER_UNSYNCED);
    ASSERT(s->reader == nullptr || is_reader_for(s->reader, w));
    if (w->is_pinned) {
        update_pin(w);
    }
    if (w->next < compacted && !w->is_pinned) {
        hub_remove(w);
        h->config.on_compacted(h->config.context, w, compacted);
        return work;
    }
    if (has_all_events(h, w)) {
        set_state(w, WATCHER_SYNCED);
    } else if (!h->config.has_space(h->config.context, s, 0)) {
        /* A client that does not read must not hold memory or pins. */
        leave_reader(s);
        unpin_stream(s);
        return work;
    } else if (s->reader == nullptr) {
        join_reader(s, w);
    } else if (!charge_reader(s) || s->reader->state == FETCHING) {
        /*
         * Wait: the client has no memory left, or values are being fetched.
         * charge_reader() is called here too, because other streams may have
         * enlarged the reader since the last step.
         */
        return work;
    } else if (s->reader->state == BUILDING) {
        work = build_batch(h, s->reader);
    } else {
        work = send_batch(h, w);
    }
    if (charge_reader(s)) {
        hub_resume(s);
    }
    return work;
}

/* ---- adding and removing ------------------------------------------------- */

static uint8_t *copy_key(uint8_t *to, struct slice key, struct slice *copy)
{
    if (key.data == nullptr) {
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
    range->changed = h->newest;
    intervals_insert(&h->intervals, &range->node);
    return range;
}

void hub_stream_init(struct hub *h, struct hub_stream *s, struct budget *memory)
{
    *s = (struct hub_stream){.hub = h, .memory = memory, .task.step = catch_up};
    TAILQ_INIT(&s->unsynced);
}

void hub_add(struct hub_stream *s, struct watcher *w)
{
    struct hub *h = s->hub;
    struct interval_node *node = intervals_find(&h->intervals, w->from, w->to);

    w->stream = s;
    w->first = w->next;
    w->range = node != nullptr ? (struct watch_range *)node : range_new(h, w);
    w->from = w->range->node.from;
    w->to = w->range->node.to;
    TAILQ_INSERT_TAIL(&w->range->watchers, w, range_link);
    w->state = WATCHER_SYNCED;
    if (w->options.prev_kv) {
        kv_count_previous_watcher(the_kv(h), 1);
    }
    if (w->next <= kv_revision(the_kv(h))) {
        mark_unsynced(w, w->next - 1);
    }
}

void hub_remove(struct watcher *w)
{
    struct watch_range *range = w->range;

    set_state(w, WATCHER_SYNCED);
    /*
     * Resume the stream: its next watcher may be able to continue, even if w
     * had to wait.
     */
    hub_resume(w->stream);
    if (w->options.prev_kv) {
        kv_count_previous_watcher(the_kv(w->stream->hub), -1);
    }
    TAILQ_REMOVE(&range->watchers, w, range_link);
    if (TAILQ_EMPTY(&range->watchers)) {
        ASSERT(range->reader == nullptr);
        intervals_remove(&w->stream->hub->intervals, &range->node);
        free(range);
    }
    w->range = nullptr;
}

/* ---- new, free ----------------------------------------------------------- */

struct hub *hub_new(const struct hub_config *config)
{
    struct hub *h = mem_alloc(1, sizeof(*h));

    h->config = *config;
    if (config->packed_bytes_max == 0) {
        h->config.packed_bytes_max = PACKED_BYTES_MAX;
    }
    arena_init(&h->arena);
    h->seen = h->newest = kv_revision(the_kv(h));
    node_listen(config->node, on_changes, h);
    return h;
}

void hub_free(struct hub *h)
{
    if (h == nullptr) {
        return;
    }
    node_unlisten(h->config.node, on_changes, h);
    while (h->intervals.root != nullptr) {
        struct watch_range *range = (struct watch_range *)h->intervals.root;

        hub_remove(TAILQ_FIRST(&range->watchers));
    }
    arena_release(&h->arena);
    buffer_release(&h->buffer);
    free(h);
}

/* ---- invariants ---------------------------------------------------------- */

static void check_range(void *context, struct interval_node *node)
{
    const struct hub *h = context;
    const struct watch_range *range = (struct watch_range *)node;
    const struct watcher *w;

    ASSERT(!TAILQ_EMPTY(&range->watchers) && range->changed <= h->newest);
    TAILQ_FOREACH(w, &range->watchers, range_link)
    {
        const struct hub_stream *s = w->stream;
        const struct watcher *first = TAILQ_FIRST(&s->unsynced);

        ASSERT(w->range == range);
        ASSERT(w->state == WATCHER_UNSYNCED ? first != nullptr : !w->is_pinned);
        ASSERT(first != nullptr ? first->state == WATCHER_UNSYNCED
                                : s->task.run_queue == nullptr);
        ASSERT(s->reader == nullptr || is_reader_for(s->reader, first));
        ASSERT(s->charged == 0 ||
               (s->reader != nullptr && s->reader->charged_stream == s));
    }
}

void hub_check(struct hub *h)
{
    ASSERT(h->seen <= kv_revision(the_kv(h)));
    ASSERT(h->newest == h->seen || h->newest == h->seen + 1);
    intervals_visit_all(&h->intervals, check_range, h);
}
