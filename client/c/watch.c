/*
 * watch.c - watches. Each watch is a stream on a shared connection. When a
 * stream ends, the next one continues at w->next_revision.
 *
 * Results go through a queue. When that is full, the watch closes its stream,
 * and the events stay in the server's history. So memory is bounded on both
 * sides, and a slow reader delays no other job.
 */
#include "client/c/engine.h"

#include <stdio.h>
#include <stdlib.h>

/* While the queue has fewer bytes than this limit, it accepts another result of
 * any size. */
#define QUEUE_BYTES_MAX ((size_t)4 << 20)
/* The overhead that is counted for each result: one block of its arena. */
#define RESULT_BYTES 4096
/* A progress request is resent at this interval, because a server drops it
 * while the watch is behind. */
#define PROGRESS_RETRY_MS 200
#define CANCEL_BACKOFF_MS 250 /* after a server has cancelled the watch */

struct batch {
    STAILQ_ENTRY(batch) link;
    struct pawl_watch_result *result;
    size_t bytes;
};

struct pawl_watch {
    struct job job; /* the watch has ended if its status is not PAWL_OK */
    struct range range;
    struct pawl_watch_options options;
    /*
     * The first revision that was not received. With 0 the watch starts at the
     * current revision, after a read of the keys if current_keys is set.
     */
    int64_t next_revision;
    bool has_begun; /* it was created once, so retries are unlimited */
    /* The revision at which the stream began; 0: there is no stream. */
    int64_t created_revision;
    /*
     * The watch is up to date: it has caught up with created_revision, or has
     * just read all keys.
     */
    bool is_current;
    int64_t current_ms;   /* when it was last up to date, by clock_wall_ms() */
    uint64_t stale_at_ms; /* when it becomes stale unless a message arrives */
    /*
     * The minimum revision of a requested progress notification; 0: none is
     * requested.
     */
    int64_t wanted_revision;
    unsigned n_tokens, token_rejections; /* for login_again() */
    /* Why take_events() closed the stream; valid until on_watch_reply(). */
    enum { STOP_NONE, STOP_CANCELLED, STOP_QUEUE_FULL } stop;
    STAILQ_HEAD(, batch) batches;
    size_t bytes; /* the size of all batches */
    Etcdserverpb__RangeRequest read;
    Etcdserverpb__WatchRequest message;
    Etcdserverpb__WatchCreateRequest create;
    Etcdserverpb__WatchCreateRequest__FilterType filters[2];
};

/* ---- the queue ----------------------------------------------------------- */

static size_t kv_bytes(const struct pawl_kv *kv)
{
    return kv != nullptr ? sizeof(*kv) + kv->key.size + kv->value.size : 0;
}

static void enqueue(struct pawl_watch *w, struct pawl_watch_result *result)
{
    struct batch *b = mem_alloc(1, sizeof(*b));

    b->result = result;
    b->bytes = RESULT_BYTES;
    for (size_t i = 0; i < result->n_events; i++) {
        b->bytes += kv_bytes(&result->events[i].kv) +
                    kv_bytes(result->events[i].prev_kv);
    }
    if (STAILQ_EMPTY(&w->batches)) {
        job_set_ready(&w->job, READY_NOW);
    }
    STAILQ_INSERT_TAIL(&w->batches, b, link);
    w->bytes += b->bytes;
}

static struct pawl_watch_result *dequeue(struct pawl_watch *w)
{
    struct batch *b = STAILQ_FIRST(&w->batches);
    struct pawl_watch_result *result = b->result;

    ASSERT(w->bytes >= b->bytes);
    STAILQ_REMOVE_HEAD(&w->batches, link);
    w->bytes -= b->bytes;
    free(b);
    if (STAILQ_EMPTY(&w->batches) && w->job.status == PAWL_OK) {
        job_set_ready(&w->job, READY_NEVER);
    }
    if (w->job.call == nullptr) {
        job_wake(&w->job); /* there may be space for a new stream now */
    }
    return result;
}

static void end(struct pawl_watch *w, enum pawl_status status, const char *text)
{
    w->is_current = false;
    job_set_status(&w->job, status, text);
    job_set_ready(&w->job, READY_NOW);
}

/* ---- responses ----------------------------------------------------------- */

/* Converts the keys of a RangeResponse to events, as if they had just been
 * put. */
static void *keys_convert(const void *m)
{
    const Etcdserverpb__RangeResponse *from = m;
    struct pawl_watch_result *to = result_for(m, sizeof(*to));
    struct pawl_event *events = result_alloc(to, from->n_kvs, sizeof(*events));

    to->events = events;
    to->n_events = from->n_kvs;
    to->current_keys = true;
    for (size_t i = 0; i < from->n_kvs; i++) {
        events[i].kv = kv_from(to, from->kvs[i]);
    }
    return to;
}

static struct pawl_watch_result *
result_from(const Etcdserverpb__WatchResponse *from)
{
    struct pawl_watch_result *to = result_for(from, sizeof(*to));
    struct pawl_event *events =
        result_alloc(to, from->n_events, sizeof(*events));

    to->events = events;
    to->n_events = from->n_events;
    for (size_t i = 0; i < from->n_events; i++) {
        const Mvccpb__Event *j = from->events[i];

        events[i].deleted = j->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
        events[i].kv = kv_from(to, j->kv);
        events[i].prev_kv = kv_or_null(to, j->prev_kv);
    }
    return to;
}

/*
 * Fails the watch with a permission error. A watch response has no field for
 * the details, so they are added here.
 */
static void end_as_denied(struct pawl_watch *w, const char *reason)
{
    const char *user = w->job.engine->p->shared->user;
    struct arena arena;

    arena_init(&arena);
    end(w, PAWL_DENIED,
        arena_printf(&arena, "%s: %s is not allowed to watch \"%s\"", reason,
                     user != nullptr ? arena_printf(&arena, "user \"%s\"", user)
                                     : "the client certificate's user",
                     arena_printable(&arena, slice_from(w->range.key))));
    arena_release(&arena);
}

/*
 * The server has cancelled the watch, or has rejected it if m->created is set.
 * Unless this function ends the watch too, a new stream follows.
 */
static void take_cancel(struct pawl_watch *w,
                        const Etcdserverpb__WatchResponse *m)
{
    struct pawl *p = w->job.engine->p;
    enum cause cause = cause_of_cancel_reason(m->cancel_reason);
    char text[PAWL_ERROR_BYTES];

    if (cause == CAUSE_TOKEN) {
        bool is_transient = w->has_begun && p->shared->has_logged_in;

        if (!login_again(p, w->n_tokens, &w->token_rejections) &&
            !is_transient) {
            end(w, PAWL_DENIED, m->cancel_reason);
        }
    } else if (cause == CAUSE_PERMISSION) {
        end_as_denied(w, m->cancel_reason);
    } else if (!m->created && w->options.current_keys) {
        w->next_revision = 0; /* read the keys again */
    } else if (m->compact_revision != 0) {
        snprintf(text, sizeof(text),
                 "revision %lld was compacted; the oldest available revision "
                 "is %lld",
                 (long long)w->next_revision, (long long)m->compact_revision);
        end(w, PAWL_OUT_OF_RANGE, text);
    } else if (m->created && w->has_begun) {
        /*
         * The same keys were accepted before, so this rejection is transient.
         */
        job_set_status(&w->job, PAWL_OK, m->cancel_reason);
    } else {
        end(w, PAWL_INVALID, m->cancel_reason);
    }
}

/* Heartbeats and requested notifications have the id -1, unlike periodic ones.
 */
static void take_progress(struct pawl_watch *w,
                          const Etcdserverpb__WatchResponse *m,
                          int64_t revision)
{
    bool is_wanted = w->wanted_revision > 0 &&
                     revision >= MAX(w->wanted_revision, w->created_revision);
    bool is_periodic = m->watch_id >= 0;

    if (revision_after(revision) < w->next_revision) {
        return; /* this member is behind what the watch has received */
    }
    w->next_revision = revision_after(revision);
    if (is_wanted) {
        w->wanted_revision = 0;
    }
    if (is_wanted || (is_periodic && w->options.progress)) {
        enqueue(w, result_from(m));
    }
}

static void set_current(struct pawl_watch *w)
{
    w->is_current = true;
    w->current_ms = clock_wall_ms();
    w->stale_at_ms =
        clock_boot_ms() + pawl_scaled_ms(w->job.engine->p, IDLE_TIMEOUT_MS);
}

static void take_created(struct pawl_watch *w, int64_t revision)
{
    w->has_begun = true;
    w->created_revision = revision;
    w->token_rejections = 0;
    if (w->next_revision <= 0) {
        w->next_revision = revision_after(revision);
    }
    job_set_status(&w->job, PAWL_OK, "");
    job_wake(&w->job);
}

/* protobuf makes every field optional, so a faulty server can leave one out. */
static bool has_event_without_key(const Etcdserverpb__WatchResponse *m)
{
    for (size_t i = 0; i < m->n_events; i++) {
        const Mvccpb__KeyValue *kv = m->events[i]->kv;

        if (kv == nullptr || kv->key.len == 0 || kv->mod_revision == 0) {
            return true;
        }
    }
    return false;
}

static bool take_events(void *context, const ProtobufCMessage *message)
{
    const Etcdserverpb__WatchResponse *m = (const void *)message;
    int64_t revision = m->header != nullptr ? m->header->revision : 0;
    bool is_malformed = has_event_without_key(m);
    bool ends_stream = m->canceled || is_malformed;
    struct pawl_watch *w = context;

    job_lock(&w->job);
    if (m->canceled) {
        take_cancel(w, m);
    } else if (is_malformed) {
        /* The next stream asks for the same revisions again. */
        job_set_status(&w->job, PAWL_OK,
                       "the server sent an event without a key");
    } else if (m->created) {
        take_created(w, revision);
    } else if (m->n_events > 0) {
        w->next_revision =
            revision_after(m->events[m->n_events - 1]->kv->mod_revision);
        enqueue(w, result_from(m));
    } else {
        take_progress(w, m, revision);
    }
    if (!ends_stream && w->next_revision > w->created_revision) {
        set_current(w);
    }
    if (ends_stream) {
        w->stop = STOP_CANCELLED;
    } else if (w->bytes >= QUEUE_BYTES_MAX) {
        w->stop = STOP_QUEUE_FULL;
    }
    job_unlock(&w->job);
    return w->stop == STOP_NONE;
}

/* Handles the end of a stream or of a read. */
static void on_watch_reply(struct job *j, struct reply *reply)
{
    struct pawl_watch *w = (struct pawl_watch *)j;
    struct pawl_watch_result *keys = reply->result;

    w->is_current = false;
    w->created_revision = 0;
    if (keys != nullptr) {
        reply->result = nullptr; /* the queue owns it from now on */
        w->has_begun = true;
        w->next_revision = revision_after(keys->header.revision);
        set_current(w);
        enqueue(w, keys);
    } else if (w->stop != STOP_NONE) {
        j->backoff_ms = w->stop == STOP_CANCELLED ? CANCEL_BACKOFF_MS : 0;
        w->stop = STOP_NONE;
    } else if (reply->is_transient && w->has_begun) {
        job_set_status(j, PAWL_OK, nullptr); /* for pawl_watch_error() */
    } else {
        end(w, reply->status == PAWL_TIMEOUT ? PAWL_UNAVAILABLE : reply->status,
            nullptr);
    }
}

/* ---- detecting etcd ------------------------------------------------------ */

/*
 * A watch without heartbeats is normal with etcd, but a fault with pawld. This
 * job finds out which kind of server it is by sending a Renew request without
 * leases: etcd does not have that method.
 */
struct detector {
    struct job job;
    /* The kind of server is known, and is stored in the handle's is_etcd. */
    bool has_decided;
};

static void on_detected(struct job *j, struct reply *reply)
{
    struct detector *d = (struct detector *)j;

    d->has_decided = !reply->is_transient;
    j->engine->p->is_etcd = d->has_decided && reply->status == PAWL_UNSUPPORTED;
}

static void step_detector(struct job *j)
{
    static const Pawl__V1__RenewRequest m = PAWL__V1__RENEW_REQUEST__INIT;

    if (!((struct detector *)j)->has_decided) {
        job_call(j,
                 &(struct request){
                     REQUEST("/pawl.v1.Lease/Renew", &m, pawl__v1, renew),
                     .is_bulk = true},
                 on_detected);
    }
}

static const struct job_kind detector = {sizeof(struct detector), step_detector,
                                         nullptr};

/* ---- requests ------------------------------------------------------------ */

static void prepare_create(void *context)
{
    struct pawl_watch *w = context;
    Etcdserverpb__WatchCreateRequest *rq = &w->create;

    w->n_tokens = w->job.engine->p->n_tokens;
    etcdserverpb__watch_create_request__init(rq);
    rq->filters = w->filters;
    if (w->options.no_puts) {
        rq->filters[rq->n_filters++] =
            ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    }
    if (w->options.no_deletes) {
        rq->filters[rq->n_filters++] =
            ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE;
    }
    rq->key = bytes_to(w->range.key);
    rq->range_end = bytes_to(w->range.end);
    rq->start_revision = w->next_revision;
    rq->prev_kv = w->options.prev_kv;
    rq->progress_notify = true; /* makes next_revision advance with etcd too */
    etcdserverpb__watch_request__init(&w->message);
    w->message.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    w->message.create_request = rq;
}

static void ask_for_progress(struct pawl_watch *w)
{
    Etcdserverpb__WatchRequest m = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest rq =
        ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;

    m.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    m.progress_request = &rq;
    call_send_more(w->job.call, &m.base);
    job_wake_at(&w->job, clock_boot_ms() + PROGRESS_RETRY_MS);
}

static void read_keys(struct pawl_watch *w)
{
    w->read = build_get_request(&w->range, &(struct pawl_get_options){});
    job_call(&w->job,
             &(struct request){ETCD_REQUEST("KV/Range", &w->read, range),
                               .retries_rejections = true, .is_bulk = true,
                               .convert = keys_convert},
             on_watch_reply);
}

static void open_stream(struct pawl_watch *w)
{
    struct request r = {
        ETCD_REQUEST("Watch/Watch", &w->message, watch),
        .retries_rejections = true,
        .is_bulk = true,
        .is_stream = true,
        .stays_open = true,
        .prepare = prepare_create,
        .take = take_events,
    };

    if (w->is_current) {
        /*
         * The watch has just read all keys, which keeps it up to date for this
         * long.
         */
        r.timeout_ms = pawl_scaled_ms(w->job.engine->p, IDLE_TIMEOUT_MS);
    }
    job_call(&w->job, &r, on_watch_reply);
}

static void step_watch(struct job *j)
{
    struct pawl_watch *w = (struct pawl_watch *)j;
    bool has_stream = w->created_revision > 0;
    bool has_ended = j->status != PAWL_OK;
    /*
     * A watch that has just read all keys counts as up to date, so it needs a
     * stream immediately.
     */
    bool waits_for_space = w->bytes > QUEUE_BYTES_MAX / 2 && !w->is_current;

    if (has_stream && j->engine->detector == nullptr) {
        j->engine->detector = job_new(j->engine, nullptr, &detector);
    }
    if (has_stream && w->wanted_revision > 0) {
        ask_for_progress(w);
    }
    if (j->call != nullptr || has_ended || waits_for_space) {
        return;
    }
    if (w->options.current_keys && w->next_revision == 0) {
        read_keys(w);
    } else {
        open_stream(w);
    }
}

static void release_watch(struct job *j)
{
    struct pawl_watch *w = (struct pawl_watch *)j;

    while (!STAILQ_EMPTY(&w->batches)) {
        pawl_free(dequeue(w));
    }
}

static const struct job_kind kind = {sizeof(struct pawl_watch), step_watch,
                                     release_watch};

static void watch_init(struct pawl_watch *w, const struct range *range,
                       const struct pawl_watch_options *o)
{
    w->options = *o;
    w->next_revision = o->revision;
    w->range.key = result_bytes(w, bytes_to(range->key));
    w->range.end = result_bytes(w, bytes_to(range->end));
    w->current_ms = clock_wall_ms();
    STAILQ_INIT(&w->batches);
}

struct pawl_watch *watch_key(struct job *owner, struct pawl_bytes key)
{
    struct pawl_watch *w = job_new(owner->engine, owner, &kind);

    watch_init(w, &(struct range){.key = key},
               &(struct pawl_watch_options){.current_keys = true});
    w->has_begun = true;
    return w;
}

/* ---- the public functions ------------------------------------------------ */

enum pawl_status pawl_watch_start(struct pawl *p, struct pawl_bytes key,
                                  const struct pawl_watch_options *options,
                                  struct pawl_watch **watch)
{
    struct pawl_watch_options o;
    struct range range;

    *watch = nullptr;
    options_copy(&o, sizeof(o), options);
    if (o.revision < 0) {
        return pawl_fail(p, PAWL_INVALID, "revision must not be negative");
    }
    if (!range_init(&range, key, o.end, o.prefix, o.from_key)) {
        return pawl_fail(p, PAWL_INVALID, RANGE_ERROR);
    }
    *watch = job_open(p, &kind);
    if (*watch != nullptr) {
        watch_init(*watch, &range, &o);
        job_unlock(&(*watch)->job);
    }
    free(range.own);
    return *watch != nullptr ? PAWL_OK : PAWL_LIMIT_EXCEEDED;
}

int pawl_watch_fd(struct pawl_watch *w)
{
    return job_fd(&w->job);
}

enum pawl_status pawl_watch_next(struct pawl_watch *w, int64_t wait_ms,
                                 struct pawl_watch_result **result)
{
    struct pawl_watch_result *next = nullptr;
    enum pawl_status status = PAWL_TIMEOUT;

    job_lock(&w->job);
    if (job_await(&w->job, wait_ms)) {
        /* The results in the queue come before the end of the watch. */
        next = STAILQ_EMPTY(&w->batches) ? nullptr : dequeue(w);
        status = next != nullptr ? PAWL_OK : w->job.status;
    }
    job_unlock(&w->job);
    result_give(next, result);
    return status;
}

void pawl_watch_request_progress(struct pawl_watch *w)
{
    int64_t known = w->job.engine->p->shared->revision;

    job_lock(&w->job);
    w->wanted_revision = MAX(MAX(known, w->options.revision), 1);
    job_wake(&w->job);
    job_unlock(&w->job);
}

bool pawl_watch_is_current(struct pawl_watch *w)
{
    return pawl_watch_stale_since(w) == 0;
}

/*
 * Check the clock as well as is_current, because a stream stays open while a
 * large message arrives, and the engine may not get to run. An etcd server
 * sends no heartbeats.
 */
int64_t pawl_watch_stale_since(struct pawl_watch *w)
{
    bool is_stale;
    int64_t ms;

    job_lock(&w->job);
    is_stale = !w->job.engine->p->is_etcd && clock_boot_ms() >= w->stale_at_ms;
    ms = w->is_current && !is_stale ? 0 : w->current_ms;
    job_unlock(&w->job);
    return ms;
}

void pawl_watch_error(struct pawl_watch *w, char *text, size_t text_bytes)
{
    job_copy_error(&w->job, text, text_bytes);
}

void pawl_watch_stop(struct pawl_watch *w)
{
    if (w != nullptr) {
        job_close(&w->job);
    }
}
