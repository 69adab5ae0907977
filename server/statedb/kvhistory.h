/*
 * kvhistory.h - reads the history of the keys, whose values may be only in
 * state.db; and large ranges of any revision. All reads are done in steps.
 *
 * Each read is a scan (scan.h). The main thread copies a few pairs at a time
 * from the store. One thread reads missing values from state.db, over its own
 * connection. Another one sorts and encodes the pairs. After each step, all
 * other reads have a step. So a large read delays neither small ones nor the
 * main loop.
 *
 * The number of reads and their memory are limited. Beyond bytes_max, reads
 * that use much memory continue one after the other, in the order of arrival.
 *
 * If a snapshot is put in place of state.db meanwhile, the read begins again:
 * an answer never has values of both. So it does if a compaction removes what
 * it still has to read: at the newest revision, or it ends with ST_COMPACTED if
 * the request names one that is no longer there.
 *
 * A value that is not there, or damaged, ends the process: no client gets
 * something wrong. Main thread.
 */
#ifndef PAWL_KVHISTORY_H
#define PAWL_KVHISTORY_H

#include <event2/event.h>

#include "proto/base/budget.h"
#include "server/base/worker.h"
#include "server/state/applier.h"
#include "server/statedb/statedb.h"

struct kvhistory;
struct kvhistory_read;
struct scan_absent; /* scan.h */

struct kvhistory_config {
    struct statedb *statedb; /* borrowed */
    struct applier *applier; /* borrowed */
    size_t reads_max;        /* at once */
    size_t read_bytes_max;   /* that one read may hold */
    struct budget *memory;   /* all reads have a share of it, before they go on
                                singly; borrowed. NULL: bytes_max */
    size_t bytes_max;
    size_t head_bytes; /* left unused at the front of each answer */
    /*
     * Runs kvhistory_work() for each job, one after the other and not on the
     * main thread, and then j->done() on the main thread. NULL: the history
     * starts its own threads, which use base.
     */
    void (*submit)(void *context, struct job *j);
    struct event_base *base;
    /* A value is not to be had: state.db or its disk is broken. NULL: that is
     * logged and the process ends. Of the history nothing but kvhistory_free()
     * may be called after this, if that was not done in it. */
    void (*broken)(void *context, const char *why);
    void *context;
};

/* 1000 reads, 256 MiB for one, 256 MiB for all. */
void kvhistory_config_defaults(struct kvhistory_config *c);

struct kvhistory *kvhistory_new(const struct kvhistory_config *config);
/* Reads in progress end with ST_STOPPED. Jobs that submit() has must not be run
 * any more. NULL is fine. */
void kvhistory_free(struct kvhistory *a);
void kvhistory_work(struct job *j);

/*
 * packed is the RangeResponse without its header, for rpc_call_reply_packed();
 * it may be taken, and is released otherwise. revision, the store's when the
 * read was decided, is for the header. packed is NULL unless st is ST_OK.
 * Beside those of kv_range(): ST_ANSWER_TOO_LARGE   read_bytes_max
 * ST_OVERLOADED  reads_max, or the memory is used up
 */
typedef void kvhistory_done(void *context, enum status st,
                            struct buffer *packed, int64_t revision);
/* The text for a client, with limit and value, of the status that done() has
 * just got. Valid until another read fails. */
const char *kvhistory_error(const struct kvhistory *a, enum status st);

/*
 * Read a range. done() is called once. For a single key in memory, that is
 * before this function returns, and the result is NULL. rq must be valid until
 * then.
 */
struct kvhistory_read *kvhistory_range(struct kvhistory *a,
                                       const Etcdserverpb__RangeRequest *rq,
                                       kvhistory_done *done, void *context);
/*
 * The same for an operation of a transaction. The response is appended to
 * packed, which is taken. The transaction was applied already, so the limit
 * reads_max does not count, and the caller has a struct kv_pin until the read
 * is done.
 */
struct kvhistory_read *kvhistory_read_within(struct kvhistory *a,
                                             const struct kv_read *read,
                                             struct buffer *packed,
                                             kvhistory_done *done,
                                             void *context);
/*
 * Read a range in pieces; in one, if it has a sort target. piece() gets each
 * piece except the last one, which done() gets. All pieces are of one revision.
 * If piece() returns false, the read pauses until kvhistory_resume(), and uses
 * almost no memory.
 *
 * ST_NOT_CAUGHT_UP a snapshot was installed between two pieces
 */
typedef bool kvhistory_piece(void *context, const struct buffer *packed);
struct kvhistory_read *kvhistory_stream(struct kvhistory *a,
                                        const Etcdserverpb__RangeRequest *rq,
                                        kvhistory_piece *piece,
                                        kvhistory_done *done, void *context);
/* Only after piece() has returned false. */
void kvhistory_resume(struct kvhistory_read *r);

/* Stop the read: done() is not called, and rq is no longer needed. */
void kvhistory_cancel(struct kvhistory_read *r);

/*
 * Pairs that only state.db has, for other work than reads: absent[i].pair is
 * filled in, with memory from arena. job.done() is the caller's; with
 * kvhistory_free() it comes before that returns. A few hundred pairs at most.
 */
struct kvhistory_fetch {
    struct job job; /* first */
    const struct scan_absent *absent;
    size_t n;
    struct arena *arena;
    /* The history's. */
    uint64_t asked, generation; /* of state.db: as known here, and as read */
    const char *error;
};
void kvhistory_fetch(struct kvhistory *a, struct kvhistory_fetch *f);
/*
 * After that: is it what was asked for? If not, a snapshot was put in place
 * meanwhile, or pairs were compacted: may_be_gone. Otherwise state.db is broken
 * and the process ends.
 */
bool kvhistory_has_fetched(const struct kvhistory *a,
                           const struct kvhistory_fetch *f, bool may_be_gone);

/*
 * For other work in steps: j->done() is called in a later round, after all
 * reads had a step, or by kvhistory_free().
 */
void kvhistory_take_turn(struct kvhistory *a, struct job *j);

#endif
