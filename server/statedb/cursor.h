/*
 * cursor.h - builds a response of many items incrementally, so that no other
 * request waits for it: a large range, an old revision, the ranges and previous
 * key-value pairs of a transaction, a list of leases or of their keys.
 *
 * A cursor is a list of parts and a task (task.h). The owner adds the parts in
 * the order in which they are sent. Each step encodes the next few items into
 * the owner's buffer, on the main thread, and then calls on_step(). In that
 * callback the owner counts the memory for its client, may send what is
 * encoded, and requests the next step now or later. Only the values that are
 * not in memory are read by another thread (kvhistory.h).
 *
 *     cursor_new(), cursor_add_...()
 *         |
 *         v     cursor_continue()
 *       idle ----------------------> [waits for values] --> queued as a task
 *         ^---------------------------- on_step() <-------------'
 *
 * A range shows one revision of one state. If a snapshot replaces the state, or
 * a compaction removes what the range still needs, the range restarts at the
 * newest revision. It fails instead if the request names a revision that is
 * gone. Main thread.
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

    /* Cursors whose memory is still being released. */
    LIST_HEAD(, cursor) freed;
};
/* Call this after cursor_free() of all cursors. */
void cursors_release(struct cursors *cs);

/*
 * Called after each step. With ST_OK, the response is complete if is_done.
 * Errors are those of scan_new() and of a list, and also:
 *
 * ST_NOT_CAUGHT_UP  a snapshot was installed after cursor_sent()
 * ST_TIMEOUT        a snapshot was installed, and the range is part of a
 *                   transaction
 */
typedef void cursor_on_step(void *context, enum status st, bool is_done);

/* The parts are allocated in arena, and encoded at the end of out. Both are
 * borrowed. client is as in history_batch_new(). */
struct cursor *cursor_new(struct cursors *cs, uint64_t client,
                          struct arena *arena, struct buffer *out,
                          cursor_on_step *on_step, void *context);
/* May be called at any time, also in on_step(). No on_step() follows. */
void cursor_free(struct cursor *c);

/* Add the fields of m to the response. m is encoded immediately. */
void cursor_add_fields(struct cursor *c, const ProtobufCMessage *m);
/* The parts between these two calls are the value of a field. */
struct cursor_part *cursor_begin_field(struct cursor *c, unsigned field);
void cursor_end_field(struct cursor *c, struct cursor_part *beginning);
/*
 * Add a range. *read and its request are copied. If read refers to a position
 * within a transaction, the owner must hold a struct kv_pin until the end.
 */
void cursor_add_range(struct cursor *c, const struct kv_read *read);

/*
 * A list of items that are not key-value pairs. The cursor counts the memory of
 * next and sorter, and releases them.
 */
struct cursor_list {
    /*
     * Encode the next items, as a step of a task (task.h), and set is_done and
     * status. It is not called while a Raft entry is only partly applied.
     */
    size_t (*step)(struct cursor_list *l, struct buffer *out, size_t work_max);
    bool is_done;
    enum status status;
    struct buffer next;   /* for step(): a key at which it continues */
    struct sorter sorter; /* for step() */
};
/* Add a list, which must be the only part of the cursor. l is borrowed. */
void cursor_add_list(struct cursor *c, struct cursor_list *l);

/* Take the next step; on_step() follows, after this function has returned. */
void cursor_continue(struct cursor *c);
/*
 * Empty the buffer, which the owner has sent. This is not allowed between the
 * parts of cursor_begin_field() and cursor_end_field().
 */
void cursor_sent(struct cursor *c);

/*
 * The next three functions are for on_step(). This one returns the memory that
 * the cursor uses, including the buffer.
 */
size_t cursor_bytes(const struct cursor *c);
/* The number of pairs that the current range has collected. */
size_t cursor_count_collected(const struct cursor *c);
/*
 * The revision for the response header: that of the store when the last range
 * began, or when the list ended.
 */
int64_t cursor_revision(const struct cursor *c);

#endif
