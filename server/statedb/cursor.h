/*
 * cursor.h - builds a response of many items in steps, so that no other request
 * waits for it: a large range, an old revision, the ranges and previous pairs
 * of a transaction, a list of leases or of their keys.
 *
 * A cursor is a list of parts and a task (task.h). The owner adds the parts in
 * the order in which they are sent. Each step encodes the next few items into
 * the owner's buffer, on the main thread, and then calls on_step(). There the
 * owner counts the memory for its client, may send what is encoded, and asks
 * for the next step now or later. Only the values that memory does not have are
 * read by another thread (kvhistory.h).
 *
 *     cursor_new(), cursor_add_...()
 *         |
 *         v     cursor_continue()
 *       idle ----------------------> [waits for values] --> waits for its turn
 *         ^---------------------------- on_step() <-------------'
 *
 * A range shows one revision of one state. If a snapshot replaces the state, or
 * a compaction removes what the range still needs, it begins again: at the
 * newest revision, or it fails if the request names one that is gone. Main
 * thread.
 */
#ifndef PAWL_CURSOR_H
#define PAWL_CURSOR_H

#include "server/kv/sorter.h"
#include "server/state/applier.h"
#include "server/statedb/kvhistory.h"

struct cursor;
struct cursor_part;

/* What the cursors of a member share. The pointers are borrowed. */
struct cursors {
    struct tasks *tasks;
    struct applier *applier;
    struct kvhistory *history;
    LIST_HEAD(, cursor) freed; /* their memory is released in steps */
};
/* After cursor_free() of all cursors. */
void cursors_release(struct cursors *cs);

/*
 * With ST_OK, the response is complete if is_done. Other errors than those of
 * scan_new() and of a list:
 *
 * ST_NOT_CAUGHT_UP  a snapshot was installed after cursor_sent()
 * ST_TIMEOUT        one was installed, and the range is part of a transaction
 */
typedef void cursor_on_step(void *context, enum status st, bool is_done);

/* The parts are allocated in arena, and encoded at the end of out. Both are
 * borrowed. */
struct cursor *cursor_new(struct cursors *cs, struct arena *arena,
                          struct buffer *out, cursor_on_step *on_step,
                          void *context);
/* At any time, also in on_step(), which is not called any more. */
void cursor_free(struct cursor *c);

/* The fields of m, which is encoded at once. */
void cursor_add_fields(struct cursor *c, const ProtobufCMessage *m);
/* The parts between these two calls are the value of a field. */
struct cursor_part *cursor_begin_field(struct cursor *c, unsigned field);
void cursor_end_field(struct cursor *c, struct cursor_part *beginning);
/* A range. read is copied, with its request. If it names a moment within a
 * transaction, the owner has a struct kv_pin until the end. */
void cursor_add_range(struct cursor *c, const struct kv_read *read);

/* Items that are not pairs. The cursor counts and releases next and sorter. */
struct cursor_list {
    /* Encode the next items, as a step of a task. It sets the next two. */
    size_t (*step)(struct cursor_list *l, struct buffer *out, size_t work_max);
    bool is_done;
    enum status status;
    struct buffer next;   /* for step(): a key at which it continues */
    struct sorter sorter; /* for step() */
};
/* l is borrowed. It is the only part. */
void cursor_add_list(struct cursor *c, struct cursor_list *l);

/* Take the next step; on_step() follows, after this function has returned. */
void cursor_continue(struct cursor *c);
/* The owner has sent the buffer: empty it. Not within a field. */
void cursor_sent(struct cursor *c);

/* These are for on_step(). The memory that is used, with the buffer: */
size_t cursor_bytes(const struct cursor *c);
/* The pairs that the current range has collected. */
size_t cursor_count_collected(const struct cursor *c);
/* For the header: of the store when the last range began, or the list ended. */
int64_t cursor_revision(const struct cursor *c);

#endif
