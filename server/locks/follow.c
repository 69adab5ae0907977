/*
 * follow.c - pawl.v1.Lock/Follow.
 *
 * A stream follows one block of lease ids (follow.h). It starts when its read
 * index is applied, and then sends two kinds of reports:
 *
 * - the list: one report for each lock entry that the leases of the block have
 * - notices: one report for each grant or end of such an entry since the start
 *
 * The state machine only queues the notices. A stream sends reports in its
 * turns, each of which does a limited amount of work. A turn reads the present
 * state of an entry, so no report is older than an earlier one, and the list
 * needs no fixed revision.
 *
 * A stream with something to send is in one of three queues:
 *
 *     ready      it gets a turn as soon as a round has work left
 *     gathering  its notices are not urgent; the next tick makes it ready
 *     blocked    its client had no room at its turn; a tick makes it ready
 *
 * A stream that would miss a notice fails. Its client then gets a new list.
 */
#include "server/locks/follow.h"

#include <stdlib.h>
#include <string.h>

#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/kv/index.h"
#include "server/kv/pack.h"
#include "server/locks/waiters.h"
#include "server/request/caller.h"
#include "server/request/heartbeat.h"
#include "server/request/read.h"

/* One user may have this many streams of one block. The limit bounds the work
 * of a change. It is above 1 because two clients may choose the same block. */
#define SAME_STREAMS_MAX 4
/* A stream gets no turn while this size is queued for its client. */
#define WINDOW_BYTES ((size_t)32 << 10)
/* The units of work (task.h) of a turn: for notices, and again for the list. */
#define TURN_WORK 256
#define REPORT_WORK 3      /* the searches for one report */
#define HEARTBEAT_MS 10000 /* without pawl-progress-ms */
#define FIELD_REPORTS 2    /* a field number in FollowResponse */

/* A grant or an end that is not sent yet. */
struct notice {
    STAILQ_ENTRY(notice) link;
    uint64_t lock_number; /* with token and lease, it identifies the entry */
    int64_t token, lease;
    bool has_ended;
    size_t reason_size;
    uint8_t reason[]; /* see struct lock_event */
};

TAILQ_HEAD(follow_queue, follow_stream);

/* A call of Follow. In the call's arena. */
struct follow_stream {
    struct index_item item; /* must be first, for casts; its key is id */
    struct {
        int64_t block;
        uint64_t number; /* rises with each stream */
    } id;
    LIST_ENTRY(follow_stream) link;
    struct follow_queue *queue; /* one of struct follow_streams, or NULL */
    TAILQ_ENTRY(follow_stream) queue_link;
    struct follow_streams *owner;
    struct rpc_call *call;
    uint64_t user; /* auth_user_id(); 0 without authentication */
    struct node_read read;
    bool is_reading;        /* that read is in progress */
    bool is_started;        /* it has succeeded, and item is in the index */
    int64_t start_revision; /* the revision of the store at the start */
    struct heartbeat heartbeat;
    STAILQ_HEAD(, notice) notices;
    /* While is_listing, the list continues at this key of this lease. */
    bool is_listing;
    int64_t next_lease;
    struct buffer next_key;
    enum status failure; /* if not ST_OK, the next turn ends the stream */
    uint64_t end_tick;   /* follow_streams.tick when an entry last ended */
};

struct follow_streams {
    struct service *service;
    LIST_HEAD(, follow_stream) all;
    /* The started streams. Those of one block are neighbours, in no useful
     * order, because the key is in the byte order of the machine. */
    struct index *started;
    struct follow_queue ready, gathering, blocked;
    uint64_t tick;        /* counts the ticks, from 1 */
    uint64_t last_number; /* the id.number of the newest stream */
};

/* ---- streams ------------------------------------------------------------- */

/* Returns NULL unless item is a stream of this block. */
static struct follow_stream *in_block(struct index_item *item, int64_t block)
{
    struct follow_stream *f = (struct follow_stream *)item;

    return f != NULL && f->id.block == block ? f : NULL;
}

static struct follow_stream *first_in_block(const struct follow_streams *fs,
                                            int64_t block,
                                            struct index_cursor *cursor)
{
    struct slice prefix = {(const uint8_t *)&block, sizeof(block)};

    return in_block(index_seek(fs->started, prefix, true, cursor), block);
}

/* Moves f to the end of another queue, or out of its queue if that is NULL. */
static void set_queue(struct follow_stream *f, struct follow_queue *queue)
{
    if (f->queue == queue) {
        return;
    }
    if (f->queue != NULL) {
        TAILQ_REMOVE(f->queue, f, queue_link);
    }
    if (queue != NULL) {
        TAILQ_INSERT_TAIL(queue, f, queue_link);
    }
    f->queue = queue;
}

static void set_ready(struct follow_stream *f)
{
    set_queue(f, &f->owner->ready);
}

static bool has_more(const struct follow_stream *f)
{
    return f->is_listing || !STAILQ_EMPTY(&f->notices);
}

static void drop_first_notice(struct follow_stream *f)
{
    struct notice *n = STAILQ_FIRST(&f->notices);

    ASSERT(n != NULL);
    STAILQ_REMOVE_HEAD(&f->notices, link);
    rpc_call_drop(f->call, sizeof(*n) + n->reason_size);
    free(n);
}

static void release(struct follow_stream *f)
{
    if (f->is_started) {
        index_remove(f->owner->started, &f->item);
    }
    if (f->is_reading) {
        node_read_cancel(&f->read);
    }
    while (!STAILQ_EMPTY(&f->notices)) {
        drop_first_notice(f);
    }
    set_queue(f, NULL);
    LIST_REMOVE(f, link);
    heartbeat_stop(&f->heartbeat);
    buffer_release(&f->next_key);
    rpc_call_set_context(f->call, NULL);
}

static void fail(struct follow_stream *f, enum status st)
{
    release(f);
    rpc_call_fail_with(
        f->call, st, st == ST_OVER_SHARE ? rpc_call_over_share(f->call) : NULL);
}

/* A user gets the entries of its own leases even after it has lost the
 * permission to read. Otherwise its waiter could hold a lock unawares. */
static bool may_see(const struct follow_stream *f, const struct lock_entry *e)
{
    const struct leases *leases = applier_leases(f->owner->service->applier);
    struct slice name;
    bool is_own;

    if (!auth_is_enabled(service_auth(f->call))) {
        return true;
    }
    is_own = f->user != 0 && lease_owner(leases, e->lease).user == f->user;
    return is_own ||
           (lock_name_of_key(e->key, &name) && waiters_may_read(f->call, name));
}

/* ---- notices: these functions run inside the state machine --------------- */

/* The stream cannot end at once, because the caller walks over the streams. */
static void fail_soon(struct follow_stream *f, enum status st)
{
    ASSERT(st != ST_OK);
    f->failure = st;
    set_ready(f);
}

static void add_notice(struct follow_stream *f, const struct lock_event *e)
{
    struct notice *n = mem_alloc(1, sizeof(*n) + e->reason.size);
    /* Most ends are the client's own releases. Those that follow each other
     * closely wait for the next tick, and share one message. */
    bool is_plain_end = e->has_ended && e->reason.size == 0;
    bool can_wait = is_plain_end && f->end_tick == f->owner->tick;

    ASSERT(f->is_started);
    n->lock_number = e->entry.lock_number;
    n->token = e->entry.token;
    n->lease = e->entry.lease;
    n->has_ended = e->has_ended;
    n->reason_size = e->reason.size;
    if (e->reason.size > 0) {
        memcpy(n->reason, e->reason.data, e->reason.size);
    }
    STAILQ_INSERT_TAIL(&f->notices, n, link);
    if (!rpc_call_hold(f->call, sizeof(*n) + n->reason_size)) {
        fail_soon(f, ST_OVER_SHARE);
    }
    if (!can_wait) {
        set_ready(f);
    } else if (f->queue == NULL) {
        set_queue(f, &f->owner->gathering);
    }
    if (e->has_ended) {
        f->end_tick = f->owner->tick;
    }
}

static void on_event(void *context, const struct lock_event *e)
{
    struct follow_streams *fs = context;
    int64_t block = e->entry.lease >> FOLLOW_BLOCK_SHIFT;
    struct index_cursor cursor;

    for (struct follow_stream *f = first_in_block(fs, block, &cursor);
         f != NULL; f = in_block(index_next(&cursor), block)) {
        /* The permission for an end is checked now, while its key is known.
         * add_entry() checks the permission for a grant. */
        if (f->failure == ST_OK && (!e->has_ended || may_see(f, &e->entry))) {
            add_notice(f, e);
        }
    }
}

/* A snapshot has replaced the state, so each stream may have missed notices. */
static void on_replaced(void *context)
{
    struct follow_streams *fs = context;
    struct follow_stream *f;

    LIST_FOREACH(f, &fs->all, link)
    {
        if (f->is_started) {
            fail_soon(f, ST_NOT_CAUGHT_UP);
        }
    }
}

/* ---- turns: these functions return their units of work ------------------- */

/* Appends the report of an existing entry. If a recovery has orphaned its
 * lease (state/lease.h), it is reported as ended. */
static size_t add_entry(const struct follow_stream *f,
                        const struct lock_entry *e, struct buffer *out)
{
    struct applier *applier = f->owner->service->applier;
    Pawl__V1__LockReport report = PAWL__V1__LOCK_REPORT__INIT;
    struct lock_state ls;
    struct slice name;

    report.lease = e->lease;
    report.token = e->token;
    report.ended = lease_is_orphaned(applier_leases(applier), e->lease);
    report.holds = e->holds && !report.ended;
    if (report.holds && lock_name_of_key(e->key, &name)) {
        lock_inspect(applier_locks(applier), name, &ls);
        report.holder_token = ls.token;
    }
    if (may_see(f, e)) {
        pack_item(out, FIELD_REPORTS, &report.base);
    }
    return REPORT_WORK + e->key.size / LOCK_SEARCH_UNIT_BYTES;
}

/* A grant counts only if its entry still exists. A delete of a whole queue
 * passes the lock to each waiter, and deletes that in the same revision. */
static size_t add_first_notice(struct follow_stream *f, struct buffer *out)
{
    const struct locks *locks = applier_locks(f->owner->service->applier);
    struct notice *n = STAILQ_FIRST(&f->notices);
    Pawl__V1__LockReport report = PAWL__V1__LOCK_REPORT__INIT;
    size_t work = 1 + n->reason_size / LOCK_SEARCH_UNIT_BYTES;
    struct lock_entry e;

    if (n->has_ended) {
        report.lease = n->lease;
        report.token = n->token;
        report.ended = true;
        report.reason = (ProtobufCBinaryData){n->reason_size, n->reason};
        pack_item(out, FIELD_REPORTS, &report.base);
    } else if (locks_find_entry(locks, n->lock_number, n->token, n->lease,
                                &e)) {
        work += add_entry(f, &e, out);
    }
    drop_first_notice(f);
    return work;
}

/* Moves the list to the next lease of the block, or completes it. */
static void list_next_lease(struct follow_stream *f, struct buffer *out)
{
    const struct leases *leases = applier_leases(f->owner->service->applier);
    Pawl__V1__FollowResponse end = PAWL__V1__FOLLOW_RESPONSE__INIT;
    bool has_lease =
        f->next_lease < INT64_MAX &&
        leases_ids_from(leases, f->next_lease + 1, &f->next_lease, 1) > 0;

    f->next_key.size = 0;
    if (!has_lease || f->next_lease >> FOLLOW_BLOCK_SHIFT != f->id.block) {
        f->is_listing = false;
        end.listed_revision = f->start_revision;
        pack_fields(out, &end.base);
    }
}

/* Advances the list by one key, and reports that key if it is a lock entry. */
static size_t list_next_key(struct follow_stream *f, struct buffer *out)
{
    struct applier *applier = f->owner->service->applier;
    struct slice key, name;
    struct kv_change pair;
    struct lock_entry e;

    ASSERT(f->is_listing);
    if (lease_keys_from(applier_leases(applier), f->next_lease,
                        slice_of_buffer(&f->next_key), &key, 1) == 0) {
        list_next_lease(f, out);
        return 1;
    }
    f->next_key.size = 0;
    buffer_append(&f->next_key, key.data, key.size);
    buffer_append(&f->next_key, "", 1); /* the first possible key after it */
    if (lock_is_entry(key, f->next_lease, &name) &&
        kv_get(applier_kv(applier), key, &pair) &&
        lock_seek_entry(applier_locks(applier), name, pair.create_revision,
                        &e)) {
        return add_entry(f, &e, out);
    }
    return 1 + key.size / LOCK_SEARCH_UNIT_BYTES;
}

/* Sends a header, followed by fields, which are encoded already. */
static void send_fields(const struct follow_stream *f, struct slice fields)
{
    const struct service *s = f->owner->service;
    Pawl__V1__FollowResponse rs = PAWL__V1__FOLLOW_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header;
    uint8_t *out;

    service_fill_header(s, &header, kv_revision(applier_kv(s->applier)));
    rs.header = &header;
    out = rpc_call_reserve_with_tail(
        f->call, protobuf_c_message_get_packed_size(&rs.base), fields, NULL);
    if (out != NULL) {
        protobuf_c_message_pack(&rs.base, out);
    }
}

static size_t take_turn(struct follow_stream *f)
{
    struct buffer out = {0};
    size_t work = 1, list_work = 0;

    ASSERT(f->is_started);
    set_queue(f, NULL);
    if (f->failure != ST_OK) {
        fail(f, f->failure);
        return work;
    }
    if (!rpc_call_has_room(f->call, WINDOW_BYTES, 0)) {
        set_queue(f, &f->owner->blocked);
        return work;
    }
    while (work < TURN_WORK && !STAILQ_EMPTY(&f->notices)) {
        work += add_first_notice(f, &out);
    }
    while (list_work < TURN_WORK && f->is_listing) {
        list_work += list_next_key(f, &out);
    }
    if (has_more(f)) {
        set_ready(f);
    }
    if (out.size > 0) {
        send_fields(f, slice_of_buffer(&out));
    }
    buffer_release(&out);
    return work + list_work;
}

/* ---- the method ---------------------------------------------------------- */

static size_t send_heartbeat(struct heartbeat *h)
{
    const struct follow_stream *f =
        CONTAINER_OF(h, struct follow_stream, heartbeat);

    if (rpc_call_queued(f->call) == 0) {
        send_fields(f, (struct slice){0});
    }
    return 0;
}

/* Keeps the streams of one user and block within SAME_STREAMS_MAX. The oldest
 * one is ended, because its connection may be dead. */
static void make_room_for(const struct follow_stream *newest)
{
    int64_t block = newest->id.block;
    struct follow_stream *oldest = NULL;
    struct index_cursor cursor;
    size_t n = 0;

    for (struct follow_stream *f =
             first_in_block(newest->owner, block, &cursor);
         f != NULL; f = in_block(index_next(&cursor), block)) {
        if (f->user != newest->user) {
            continue;
        }
        n++;
        if (oldest == NULL || f->id.number < oldest->id.number) {
            oldest = f;
        }
    }
    if (n >= SAME_STREAMS_MAX) {
        rpc_call_set_detail(oldest->call,
                            "newer streams follow the same block");
        fail(oldest, ST_OVERLOADED);
    }
}

static void start(struct node_read *r, enum status st)
{
    struct follow_stream *f = CONTAINER_OF(r, struct follow_stream, read);
    const struct service *s = f->owner->service;
    const char *user = caller_subject(f->call).user;
    uint64_t heartbeat_ms = metadata_progress_ms(f->call);

    ASSERT(f->is_reading && !f->is_started);
    f->is_reading = false;
    if (st != ST_OK) {
        fail(f, st);
        return;
    }
    f->user = user != NULL ? auth_user_id(service_auth(f->call), user) : 0;
    make_room_for(f);
    f->item = (struct index_item){(const uint8_t *)&f->id, sizeof(f->id),
                                  .live = true};
    index_insert(f->owner->started, &f->item);
    f->is_started = f->is_listing = true;
    f->start_revision = kv_revision(applier_kv(s->applier));
    ASSERT(f->start_revision > 0); /* listed_revision marks the list's end */
    f->next_lease = f->id.block << FOLLOW_BLOCK_SHIFT;
    f->heartbeat.send = send_heartbeat;
    heartbeat_start(&f->heartbeat, f->call,
                    heartbeat_ms > 0 ? heartbeat_ms : HEARTBEAT_MS);
    set_ready(f);
}

static void on_follow(struct rpc_call *c, const void *m)
{
    const Pawl__V1__FollowRequest *rq = m;
    struct follow_stream *f = arena_alloc(rpc_call_arena(c), sizeof(*f));
    enum status stale = node_check_stale(service_of(c)->node);

    if (rq->block < 1 || rq->block > INT64_MAX >> FOLLOW_BLOCK_SHIFT) {
        rpc_call_finish(c, GRPC_INVALID_ARGUMENT,
                        "pawl: the block must be from 1 to 2^39 - 1");
        return;
    }
    if (stale != ST_OK) {
        rpc_call_fail(c, stale);
        return;
    }
    f->owner = service_state(c);
    f->call = c;
    f->id.block = rq->block;
    f->id.number = ++f->owner->last_number;
    STAILQ_INIT(&f->notices);
    buffer_count_in(&f->next_key, rpc_call_memory(c));
    LIST_INSERT_HEAD(&f->owner->all, f, link);
    rpc_call_set_context(c, f);
    f->is_reading = true;
    f->read.done = start;
    f->read.give_up_ms = service_give_up_ms(c);
    node_read(service_of(c)->node, &f->read);
}

static void on_close(struct rpc_call *c)
{
    if (rpc_call_context(c) != NULL) {
        release(rpc_call_context(c));
    }
}

static const struct method methods[] = {
    METHOD_WITH("/pawl.v1.Lock/Follow", pawl__v1__follow_request, METHOD_VOTER,
                NULL, on_follow, .server_streams = true,
                .on_message = method_dispatch, .on_close = on_close),
};

const struct method_table follow_service = {methods, ARRAY_LENGTH(methods)};

/* ---- all streams --------------------------------------------------------- */

struct follow_streams *follow_streams_new(struct service *s)
{
    struct follow_streams *fs = mem_alloc(1, sizeof(*fs));

    fs->service = s;
    fs->started = index_new();
    fs->tick = 1;
    TAILQ_INIT(&fs->ready);
    TAILQ_INIT(&fs->gathering);
    TAILQ_INIT(&fs->blocked);
    applier_listen_to_locks(s->applier,
                            (struct lock_listener){on_event, on_replaced, fs});
    return fs;
}

void follow_streams_free(struct follow_streams *fs)
{
    follow_streams_fail_all(fs, ST_STOPPED);
    applier_listen_to_locks(fs->service->applier, (struct lock_listener){0});
    ASSERT(index_count(fs->started) == 0);
    index_free(fs->started, NULL);
    free(fs);
}

/* As in waiters_round(), the turns do not wait for bulk work. */
bool follow_streams_round(struct follow_streams *fs)
{
    struct tasks *tasks = node_tasks(fs->service->node);
    size_t work = 0;

    if (!read_is_settled(fs->service)) {
        return false;
    }
    while (work < tasks->allowance && !TAILQ_EMPTY(&fs->ready)) {
        work += take_turn(TAILQ_FIRST(&fs->ready));
    }
    tasks_spend(tasks, work);
    return !TAILQ_EMPTY(&fs->ready);
}

/* A client may keep any number of streams blocked, so a tick retries only as
 * many as one round can serve. */
void follow_streams_tick(struct follow_streams *fs)
{
    size_t retries_max = node_tasks(fs->service->node)->allowance;

    fs->tick++;
    while (!TAILQ_EMPTY(&fs->gathering)) {
        set_ready(TAILQ_FIRST(&fs->gathering));
    }
    for (size_t i = 0; i < retries_max && !TAILQ_EMPTY(&fs->blocked); i++) {
        set_ready(TAILQ_FIRST(&fs->blocked));
    }
}

bool follow_streams_need_current(const struct follow_streams *fs)
{
    return !LIST_EMPTY(&fs->all);
}

void follow_streams_fail_all(struct follow_streams *fs, enum status st)
{
    while (!LIST_EMPTY(&fs->all)) {
        fail(LIST_FIRST(&fs->all), st);
    }
}
