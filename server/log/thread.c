/*
 * thread.c - group commit of the core's batches; compaction, checkpoints and
 * scrubs when idle.
 *
 */
#include "server/log/thread.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/warnlimit.h"
#include "server/base/worker.h"

/*
 * One step of compaction deletes at most this many entries. Each step has its
 * own sync, and writes wait for it.
 */
#define COMPACT_STEP 5000
/* One step of scrubbing reads and verifies this many entries of raft.db. */
#define SCRUB_STEP 500
#define MEASURE_BYTES ((size_t)128 << 10)
/*
 * Checkpoints are postponed while entries arrive at this rate, and
 * SAFE_FREE_BYTES are free. A disk that keeps up with the rate needs less than
 * a second for the larger checkpoint.
 */
#define BUSY_BYTES_PER_MS 8000
#define SAFE_FREE_BYTES ((uint64_t)2 << 30)
/* The rate is an average over at least this time. */
#define RATE_INTERVAL_MS 1000

struct logthread {
    struct worker *worker;
    struct raft_store *store;
    const char *member_dir; /* NULL: there is no metadata file */
    struct space *space;
    void (*on_corruption)(void *context); /* may be NULL */
    void *corruption_context;
    void (*on_stable)(void *context, uint64_t batch);
    void *context;
    _Atomic uint64_t given_batch; /* the newest appended batch; 0: none yet */
    uint64_t stable_batch;        /* the newest batch passed to on_stable() */
    /* A vote could not be saved, because the data directory is gone. No batch
     * is reported as synced from then on. */
    atomic_bool has_lost_directory;

    /* The remaining fields are used by the worker thread. */
    struct metadata metadata;
    struct raft_store_batch *batches;
    size_t batches_capacity;
    uint64_t taken_batch; /* the newest batch that run() has seen */
    bool scrub_is_due;
    /* Bytes of entries written since space_measure(). */
    size_t unmeasured_bytes;
    uint64_t rate_bytes, rate_since_ms; /* entries written since that time */
    bool is_busy; /* the last rate was at least BUSY_BYTES_PER_MS */
    struct histogram write_times;
    struct warnlimit slow_writes;
    raft_index compact_to; /* 0: nothing to compact */
    struct raft_configuration compact_configuration;
};

/* A job is a batch to write, an index to compact to, or a request to scrub. */
struct log_job {
    struct job job;
    struct logthread *owner;
    uint64_t batch; /* 0: a compaction, or a scrub */
    struct raft_store_batch write;
    struct raft_hard_state hard_state;
    raft_index compact_to;
    struct raft_configuration configuration;
};

static void check(struct logthread *t, enum raft_store_status st,
                  const char *what)
{
    if (st == RAFT_STORE_CORRUPT && t->on_corruption != nullptr) {
        t->on_corruption(t->corruption_context);
    }
    if (st != RAFT_STORE_OK) {
        log_die("%s failed; exiting to avoid acknowledging entries that may "
                "not be durable: %s%s",
                what, raft_store_error(t->store),
                st == RAFT_STORE_CORRUPT ? "; restart the member to repair the "
                                           "file from the other members"
                                         : "");
    }
}

/*
 * Handle the status of work that can be postponed. If the work found no space,
 * release the disk reserve for the next attempt, and return true.
 */
static bool is_postponed(struct logthread *t, enum raft_store_status st,
                         const char *what)
{
    if (st == RAFT_STORE_FULL) {
        /* The work is retried later in any case. */
        (void)space_release_reserve(t->space, what);
        return true;
    }
    check(t, st, what);
    return false;
}

static void copy_configuration(struct raft_configuration *to,
                               const struct raft_configuration *from)
{
    size_t size;
    uint8_t *bytes = raft_configuration_encode(from, &size);
    bool ok = raft_configuration_decode(to, bytes, size);

    ASSERT(ok);
    raft_mem_free(bytes);
}

/*
 * When the log restarts after an installed snapshot, delete the entries before
 * it in small steps.
 */
static void compact_before_restore(struct logthread *t,
                                   const struct raft_snapshot *s)
{
    raft_configuration_release(&t->compact_configuration);
    t->compact_to = s->index;
    copy_configuration(&t->compact_configuration, &s->configuration);
}

/*
 * Copy a changed term or vote to the metadata file. This must happen before the
 * batches are reported as synced, since messages then depend on them.
 */
static void save_metadata(struct logthread *t, size_t n)
{
    const struct raft_hard_state *hs = nullptr;
    int error;

    for (size_t i = 0; i < n; i++) {
        hs =
            t->batches[i].hard_state != nullptr ? t->batches[i].hard_state : hs;
    }
    if (t->member_dir == nullptr || hs == nullptr ||
        (hs->term == t->metadata.term &&
         hs->voted_for == t->metadata.voted_for)) {
        return;
    }
    ASSERT(!metadata_is_newer(&t->metadata, hs));
    t->metadata.term = hs->term;
    t->metadata.voted_for = hs->voted_for;
    error = metadata_write(t->member_dir, &t->metadata);
    if (files_is_no_space(error) &&
        space_release_reserve(t->space, "writing the term and vote")) {
        error = metadata_write(t->member_dir, &t->metadata);
    }
    if (error == ENOENT || error == ENOTDIR) {
        /* An exit would destroy the open files, which may be the only copy of
         * the data. The scrub notices the loss too, and logs what to do. */
        log_line(LOG_ERROR,
                 "cannot write %s/" METADATA_FILE
                 ": %s; this member will not acknowledge any entries until it "
                 "is restarted",
                 t->member_dir, strerror(error));
        atomic_store(&t->has_lost_directory, true);
    } else if (error != 0) {
        log_die("cannot write %s/" METADATA_FILE
                ": %s; exiting to avoid casting a vote that may not be "
                "durable; fix the disk, then restart",
                t->member_dir, strerror(error));
    }
}

/* Measure the free space again whenever the log has grown by MEASURE_BYTES. */
static void record_growth(struct logthread *t, size_t bytes)
{
    t->unmeasured_bytes += bytes;
    t->rate_bytes += bytes;
    if (t->unmeasured_bytes >= MEASURE_BYTES) {
        t->unmeasured_bytes = 0;
        space_measure(t->space);
    }
}

static void measure_rate(struct logthread *t)
{
    uint64_t ms = clock_ms() - t->rate_since_ms;

    if (ms >= RATE_INTERVAL_MS) {
        t->is_busy = t->rate_bytes / ms >= BUSY_BYTES_PER_MS;
        t->rate_bytes = 0;
        t->rate_since_ms += ms;
    }
}

/* Postponed checkpoints save writes, but the longer WAL needs disk space. */
static void plan_checkpoints(struct logthread *t)
{
    bool has_safe_free_space = !space_is_low(t->space) &&
                               space_free_bytes(t->space) >= SAFE_FREE_BYTES;

    measure_rate(t);
    raft_store_postpone_checkpoints(t->store,
                                    t->is_busy && has_safe_free_space);
}

/* Write the first n of t->batches, whose entries have this many bytes. */
static void write_batches(struct logthread *t, size_t n, size_t bytes)
{
    uint64_t start_us = clock_us();
    enum raft_store_status st = raft_store_write(t->store, t->batches, n);

    if (st == RAFT_STORE_FULL &&
        space_release_reserve(t->space, "writing the Raft log")) {
        st = raft_store_write(t->store, t->batches, n);
    }
    check(t, st, "writing the Raft log");
    save_metadata(t, n);
    record_growth(t, bytes);
    histogram_add(&t->write_times, clock_us() - start_us);
    warnlimit_check_sync(&t->slow_writes, "raft.db", start_us);
}

static size_t bytes_of_entries(const struct raft_store_batch *b)
{
    size_t bytes = 0;

    for (size_t i = 0; i < b->n_entries; i++) {
        bytes += b->entries[i].size;
    }
    return bytes;
}

/*
 * Group commit: the waiting batches share one transaction, until that fills a
 * WAL. The WAL can be checkpointed only between transactions. So without this
 * limit, the batches that have piled up during a stall would need their space
 * twice, and could take the whole disk reserve.
 */
static void run(void *context, const struct job_list *jobs)
{
    struct logthread *t = context;
    struct job *j;
    size_t n = 0, bytes = 0;

    STAILQ_FOREACH(j, jobs, link)
    {
        struct log_job *lj = (struct log_job *)j;

        if (lj->batch == 0 && lj->compact_to == 0) {
            t->scrub_is_due = true;
            continue;
        }
        if (lj->batch == 0) {
            raft_configuration_release(&t->compact_configuration);
            t->compact_to = lj->compact_to;
            t->compact_configuration = lj->configuration;
            lj->configuration = (struct raft_configuration){};
            continue;
        }
        t->taken_batch = lj->batch;
        ARRAY_PUSH(t->batches, n, t->batches_capacity, lj->write);
        if (lj->write.restore != nullptr) {
            compact_before_restore(t, lj->write.restore);
        }
        bytes += bytes_of_entries(&lj->write);
        if (bytes >= raft_store_checkpoint_bytes(t->store)) {
            write_batches(t, n, bytes);
            n = 0;
            bytes = 0;
        }
    }
    if (n > 0) {
        write_batches(t, n, bytes);
    }
}

/*
 * A full disk does not release the reserve here: raft_store_write_marker() is
 * retried in a second anyway.
 */
static void write_marker(struct logthread *t)
{
    enum raft_store_status st = raft_store_write_marker(t->store);

    if (st != RAFT_STORE_FULL) {
        check(t, st, "writing a marker to the Raft log");
    }
}

/*
 * The log may once have been long, for example while this member caught up.
 * When the disk is low, this function returns that space to the file system.
 * Returns true if more space can be returned.
 */
static bool shrink(struct logthread *t)
{
    bool more = false;

    if (space_is_low(t->space)) {
        (void)is_postponed(t, raft_store_shrink(t->store, &more),
                           "shrinking the Raft log");
    }
    return more;
}

/*
 * One step of background work. It runs after the last batch was reported as
 * synced, so that batch does not wait for it. Returns true if work is left.
 *
 * The file shrinks only at a checkpoint, but a checkpoint needs space if the
 * WAL has pages beyond the end of the file, and state.db may take all space. So
 * when disk space is low, each batch is checkpointed immediately. And each step
 * of compaction is followed by shrink(), which moves such pages into the freed
 * ones while the WAL still has space for that.
 */
static bool background_step(struct logthread *t)
{
    size_t left = 0;
    bool can_shrink_more;

    plan_checkpoints(t);
    /* Without space, the checkpoint waits for the next batch. */
    (void)is_postponed(t,
                       raft_store_checkpoint(t->store, space_is_low(t->space)),
                       "checkpointing the Raft log");
    if (t->scrub_is_due) {
        t->scrub_is_due = false;
        /* A batch that waits will follow the last transaction anyway. On a slow
         * disk, the empty transaction would take every second sync. */
        if (t->taken_batch == t->given_batch) {
            write_marker(t);
        }
        check(t, raft_store_scrub(t->store, SCRUB_STEP),
              "checking the Raft log");
    }
    if (t->compact_to == 0) {
        return shrink(t);
    }
    if (is_postponed(t,
                     raft_store_compact(t->store, t->compact_to,
                                        &t->compact_configuration, COMPACT_STEP,
                                        &left),
                     "compacting the Raft log")) {
        return false; /* no space: try again after the next batch */
    }
    if (left == 0) {
        t->compact_to = 0;
    }
    can_shrink_more = shrink(t);
    return left > 0 || can_shrink_more;
}

/*
 * A background step syncs too, and delays a batch that arrives meanwhile. So a
 * slow step is logged like a slow write.
 */
static bool run_background(void *context)
{
    struct logthread *t = context;
    uint64_t start_us = clock_us();
    bool more = background_step(t);

    warnlimit_check_sync(&t->slow_writes, "raft.db", start_us);
    return more;
}

static void done(struct job *j)
{
    struct log_job *lj = (struct log_job *)j;

    if (lj->batch != 0 && !atomic_load(&lj->owner->has_lost_directory)) {
        ASSERT(lj->batch > lj->owner->stable_batch);
        ASSERT(lj->batch <= lj->owner->given_batch);
        lj->owner->stable_batch = lj->batch;
        lj->owner->on_stable(lj->owner->context, lj->batch);
    }
    raft_configuration_release(&lj->configuration);
    free(lj);
}

struct logthread *
logthread_new(struct event_base *base, struct raft_store *store,
              void (*on_stable)(void *context, uint64_t batch), void *context)
{
    struct logthread *t = mem_alloc(1, sizeof(*t));
    struct worker_config config = {.name = "log",
                                   .uses_disk = true,
                                   .run = run,
                                   .background = run_background,
                                   .context = t};

    t->store = store;
    t->on_stable = on_stable;
    t->context = context;
    /* The last process may have ended between two steps of a compaction. */
    t->compact_to = raft_store_compacted_index(store);
    t->worker = worker_new(base, &config);
    return t;
}

static struct log_job *new_job(struct logthread *t)
{
    struct log_job *lj = mem_alloc(1, sizeof(*lj));

    lj->job.done = done;
    lj->owner = t;
    return lj;
}

void logthread_set_metadata(struct logthread *t, const char *member_dir,
                            const struct metadata *m)
{
    /*
     * Must precede the first append, because the log thread reads these fields
     * without a lock.
     */
    ASSERT(t->given_batch == 0);
    t->member_dir = member_dir;
    t->metadata = *m;
}

void logthread_set_space(struct logthread *t, struct space *s)
{
    ASSERT(t->given_batch == 0);
    t->space = s;
}

void logthread_set_on_corruption(struct logthread *t,
                                 void (*on_corruption)(void *context),
                                 void *context)
{
    t->on_corruption = on_corruption;
    t->corruption_context = context;
}

void logthread_append(struct logthread *t, const struct raft_ready *rd)
{
    struct log_job *lj = new_job(t);

    ASSERT(rd->batch > t->given_batch); /* batches are synced in order */
    ASSERT(rd->n_entries == 0 || rd->entries != nullptr);
    t->given_batch = rd->batch;
    lj->batch = rd->batch;
    lj->hard_state = rd->hard_state;
    lj->write = (struct raft_store_batch){
        .truncate_from = rd->truncate_from,
        .entries = rd->entries,
        .n_entries = rd->n_entries,
        .hard_state = rd->hard_state_changed ? &lj->hard_state : nullptr,
        .restore = rd->restore,
    };
    worker_submit(t->worker, &lj->job);
}

void logthread_compact(struct logthread *t, raft_index index,
                       const struct raft_configuration *configuration)
{
    struct log_job *lj = new_job(t);

    ASSERT(index > 0); /* a job with index 0 would be a scrub */
    copy_configuration(&lj->configuration, configuration);
    lj->compact_to = index;
    worker_submit(t->worker, &lj->job);
}

const struct histogram *logthread_write_times(const struct logthread *t)
{
    return &t->write_times;
}

void logthread_scrub(struct logthread *t)
{
    worker_submit(t->worker, &new_job(t)->job);
}

void logthread_free(struct logthread *t)
{
    if (t == nullptr) {
        return;
    }
    worker_free(t->worker);
    /* Ignore a failure of this write: no acknowledged entry is affected. */
    (void)raft_store_write_marker(t->store);
    raft_configuration_release(&t->compact_configuration);
    free(t->batches);
    free(t);
}

void logthread_flush_warnings(struct logthread *t, uint64_t now_ms)
{
    warnlimit_flush(&t->slow_writes, now_ms);
}
