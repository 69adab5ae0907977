/*
 * cursor.c - see cursor.h.
 */
#include "server/statedb/cursor.h"

#include <stdlib.h>

#include "server/kv/cache.h"
#include "server/kv/pack.h"
#include "server/kv/scan.h"

/*
 * The length of a field is known only after its value is encoded, so five bytes
 * are reserved for it. protobuf allows a varint to be longer than necessary.
 */
#define LENGTH_BYTES 5
/*
 * cursor_free() does at most this much work synchronously; a task does the
 * rest.
 */
#define FREE_WORK 16

struct cursor_part {
    STAILQ_ENTRY(cursor_part) link;
    enum part_kind { BYTES, BEGIN, END, RANGE, LIST } kind;
    struct slice bytes; /* for BYTES */
    unsigned field;     /* for BEGIN */
    size_t start;       /* BEGIN, RANGE: where its value starts in out */
    struct cursor_part *beginning; /* END: the matching BEGIN */
    struct kv_read read;           /* for RANGE */
};

struct cursor {
    struct task task;
    struct cursors *cursors;
    uint64_t client;         /* see history_batch_new() */
    LIST_ENTRY(cursor) link; /* in cursors->freed */
    struct arena *arena;
    struct buffer *out;
    cursor_on_step *on_step; /* NULL after cursor_free() */
    void *context;
    STAILQ_HEAD(, cursor_part) parts; /* the parts left to encode */
    struct cursor_list *list;         /* NULL: the cursor has no list */
    /*
     * A part of the response was sent (cursor_sent()), so a range can no longer
     * be restarted.
     */
    bool has_sent;
    int64_t revision;
    enum status status;

    /*
     * Both are set while the first element of `parts` is a RANGE that is being
     * encoded. If only `scan` is set, the scan was abandoned and is being freed
     * incrementally.
     */
    struct scan *scan;
    struct history_batch *batch;
};

/* ---- parts --------------------------------------------------------------- */

static struct cursor_part *add_part(struct cursor *c, enum part_kind kind)
{
    struct cursor_part *p = arena_alloc(c->arena, sizeof(*p));

    ASSERT(c->list == nullptr);
    p->kind = kind;
    STAILQ_INSERT_TAIL(&c->parts, p, link);
    return p;
}

void cursor_add_fields(struct cursor *c, const ProtobufCMessage *m)
{
    add_part(c, BYTES)->bytes = arena_pack(c->arena, m);
}

struct cursor_part *cursor_begin_field(struct cursor *c, unsigned field)
{
    struct cursor_part *p = add_part(c, BEGIN);

    p->field = field;
    return p;
}

void cursor_end_field(struct cursor *c, struct cursor_part *beginning)
{
    add_part(c, END)->beginning = beginning;
}

void cursor_add_range(struct cursor *c, const struct kv_read *read)
{
    struct arena *a = c->arena;
    Etcdserverpb__RangeRequest *rq = arena_copy(a, read->rq, sizeof(*rq));
    struct cursor_part *p = add_part(c, RANGE);

    rq->key.data = arena_copy(a, rq->key.data, rq->key.len);
    rq->range_end.data = arena_copy(a, rq->range_end.data, rq->range_end.len);
    p->read = *read;
    p->read.rq = rq;
}

void cursor_add_list(struct cursor *c, struct cursor_list *l)
{
    ASSERT(STAILQ_EMPTY(&c->parts));
    add_part(c, LIST);
    c->list = l;
}

/* ---- ranges -------------------------------------------------------------- */

static void on_fetched(void *context)
{
    struct cursor *c = context;

    task_wake(c->cursors->tasks, &c->task);
}

static void begin_range(struct cursor *c, struct cursor_part *p)
{
    const struct kv *kv = applier_kv(c->cursors->applier);

    c->scan = scan_new(kv, &p->read, &c->status);
    c->revision = kv_revision(kv);
    p->start = c->out->size;
    if (c->scan != nullptr) {
        c->batch =
            history_batch_new(c->cursors->history, c->client, on_fetched, c);
    } else if (c->status == ST_COMPACTED && p->read.revision != 0) {
        /*
         * A pinned revision can only be gone because a snapshot has replaced
         * the store. Report a timeout, not ST_COMPACTED: the transaction may
         * have been applied, and must not seem rejected.
         */
        c->status = ST_TIMEOUT;
    }
}

/* Free the scan incrementally. Returns false while it still holds memory. */
static bool end_range(struct cursor *c, size_t work_max)
{
    history_batch_free(c->batch);
    c->batch = nullptr;
    if (c->scan != nullptr && scan_free(c->scan, work_max)) {
        c->scan = nullptr;
    }
    return c->scan == nullptr;
}

/* True if the range needs a state or a revision that is gone. */
static bool is_outdated(const struct cursor *c, bool is_compacted)
{
    if (scan_has_walked(c->scan) &&
        batch_count(history_batch_pairs(c->batch)) == 0) {
        /* The scan has read everything, and only sorts or encodes. */
        return false;
    }
    return !history_batch_is_valid(c->batch, is_compacted) || is_compacted;
}

/* Adds the work done to *work. Returns true if the range is complete. */
static bool step_range(struct cursor *c, struct cursor_part *p, size_t *work,
                       size_t work_max)
{
    struct kv *kv = applier_kv(c->cursors->applier);
    bool is_compacted = c->batch != nullptr && scan_is_compacted(c->scan, kv);

    if (c->scan != nullptr &&
        (c->batch == nullptr || is_outdated(c, is_compacted))) {
        if (c->has_sent) {
            c->status = is_compacted ? ST_COMPACTED : ST_NOT_CAUGHT_UP;
            return false;
        }
        c->out->size = p->start;
        if (!end_range(c, work_max)) {
            *work += work_max;
            return false;
        }
    }
    if (c->scan == nullptr) {
        begin_range(c, p);
    }
    if (c->status != ST_OK) {
        return false;
    }
    kv_cache_add_fetched(kv, history_batch_pairs(c->batch));
    *work +=
        scan_step(c->scan, kv, history_batch_pairs(c->batch), c->out, work_max);
    return scan_is_done(c->scan) && end_range(c, work_max);
}

/* ---- steps --------------------------------------------------------------- */

static void write_length(struct buffer *out, size_t start)
{
    uint8_t *at = out->data + start - LENGTH_BYTES;
    size_t length = out->size - start;

    for (int i = 0; i < LENGTH_BYTES; i++) {
        at[i] = (uint8_t)((length & 0x7f) | (i < LENGTH_BYTES - 1 ? 0x80 : 0));
        length >>= 7;
    }
    ASSERT(length == 0);
}

/* Adds the work done to *work. Returns true if the part is complete. */
static bool step_part(struct cursor *c, struct cursor_part *p, size_t *work,
                      size_t work_max)
{
    const uint8_t tag_and_length[1 + LENGTH_BYTES] = {PACK_TAG(p->field)};

    switch (p->kind) {
    case BYTES:
        buffer_append(c->out, p->bytes.data, p->bytes.size);
        *work += p->bytes.size / WORK_UNIT_BYTES;
        break;
    case BEGIN:
        buffer_append(c->out, tag_and_length, sizeof(tag_and_length));
        p->start = c->out->size;
        break;
    case END:
        write_length(c->out, p->beginning->start);
        break;
    case RANGE:
        return step_range(c, p, work, work_max);
    case LIST:
        if (!applier_is_settled(c->cursors->applier)) {
            /*
             * End this step and wait: a Raft entry is only partly applied, and
             * the list would show that partial state.
             */
            *work += work_max;
            return false;
        }
        *work += c->list->step(c->list, c->out, work_max);
        c->status = c->list->status;
        c->revision = kv_revision(applier_kv(c->cursors->applier));
        return c->list->is_done;
    }
    return true;
}

/* Release more memory of a cursor after cursor_free(). */
static void release(struct cursor *c, size_t work_max)
{
    if (!end_range(c, work_max)) {
        task_wake(c->cursors->tasks, &c->task);
        return;
    }
    task_dequeue(&c->task);
    LIST_REMOVE(c, link);
    free(c);
}

static size_t step(struct task *t, size_t work_max)
{
    struct cursor *c = CONTAINER_OF(t, struct cursor, task);
    struct cursor_part *p;
    size_t work = 0;

    if (c->on_step == nullptr) {
        release(c, work_max);
        return work_max;
    }
    while (work < work_max && (p = STAILQ_FIRST(&c->parts)) != nullptr &&
           step_part(c, p, &work, work_max - work)) {
        STAILQ_REMOVE_HEAD(&c->parts, link);
        work++;
    }
    c->on_step(c->context, c->status, STAILQ_EMPTY(&c->parts)); /* may free c */
    return work;
}

/* ---- the owner ----------------------------------------------------------- */

struct cursor *cursor_new(struct cursors *cs, uint64_t client,
                          struct arena *arena, struct buffer *out,
                          cursor_on_step *on_step, void *context)
{
    struct cursor *c = mem_alloc(1, sizeof(*c));

    c->task.step = step;
    c->cursors = cs;
    c->client = client;
    c->arena = arena;
    c->out = out;
    c->on_step = on_step;
    c->context = context;
    STAILQ_INIT(&c->parts);
    return c;
}

void cursor_free(struct cursor *c)
{
    ASSERT(c->on_step != nullptr);
    if (c->list != nullptr) {
        buffer_release(&c->list->next);
        sorter_release(&c->list->sorter);
    }
    c->on_step = nullptr;
    LIST_INSERT_HEAD(&c->cursors->freed, c, link);
    release(c, FREE_WORK);
}

void cursors_release(struct cursors *cs)
{
    struct cursor *c, *next;

    for (c = LIST_FIRST(&cs->freed); c != nullptr; c = next) {
        next = LIST_NEXT(c, link);
        release(c, SIZE_MAX);
    }
}

void cursor_continue(struct cursor *c)
{
    ASSERT(c->status == ST_OK && c->task.run_queue == nullptr);
    if (c->batch != nullptr && batch_count(history_batch_pairs(c->batch)) > 0) {
        history_batch_fetch(c->batch);
    } else {
        task_wake(c->cursors->tasks, &c->task);
    }
}

void cursor_sent(struct cursor *c)
{
    c->has_sent = true;
    c->out->size = 0;
}

size_t cursor_bytes(const struct cursor *c)
{
    size_t bytes = sizeof(*c) + c->out->size;

    if (c->scan != nullptr) {
        bytes += scan_bytes(c->scan);
    }
    if (c->batch != nullptr) {
        bytes += batch_bytes(history_batch_pairs(c->batch));
    }
    if (c->list != nullptr) {
        bytes += c->list->next.capacity + c->list->sorter.n * sizeof(void *);
    }
    return bytes;
}

size_t cursor_count_collected(const struct cursor *c)
{
    return c->scan != nullptr ? scan_count_collected(c->scan) : 0;
}

int64_t cursor_revision(const struct cursor *c)
{
    return c->revision;
}
