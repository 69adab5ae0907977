/*
 * test_store.c - raft.db on a disk that loses, tears and rejects writes.
 * Corrupt data: test_corrupt_store.c.
 */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/disk/logmodel.h"
#include "tests/suite.h"

/* ---- power failures ------------------------------------------------------ */

/* A random step; most runs include truncation, compaction and checkpoints. */
static enum raft_store_status random_step(struct raft_store *s,
                                          struct wanted *w, struct rng *g)
{
    raft_term term = w->hard_state.term + rng_below(g, 2);
    raft_index span = w->last_index - w->prev_index;
    size_t left;

    switch (rng_below(g, 8)) {
    case 0:
        return span == 0 ? RAFT_STORE_OK
                         : compact(s, w, w->prev_index + rng_below(g, span + 1),
                                   rng_below(g, 8), &left);
    case 1:
        raft_store_postpone_checkpoints(s, rng_below(g, 2));
        return raft_store_checkpoint(s, rng_below(g, 2));
    case 2:
        return write_entries(s, w,
                             span == 0 ? 0 : w->last_index - rng_below(g, span),
                             rng_below(g, 5), term);
    case 3:
        return write_entries(s, w, 0, rng_below(g, 60), term);
    default:
        return write_entries(s, w, 0, rng_below(g, 3), term);
    }
}

/*
 * A2, F5: whichever disk operation a crash or a power failure interrupts, the
 * log is as it was before the interrupted step or after it. The test repeats
 * this many times on one disk.
 */
TEST(A2_F5_write_interrupted_by_a_crash_is_atomic, .runs = 60)
{
    struct rng g;
    struct disk *d = disk_new((uint64_t)_i, _i % 2 ? 512 : 4096);
    static struct wanted before, after;

    rng_init(&g, (uint64_t)_i * 7919);
    memset(&before, 0, sizeof before);
    for (int restarts = 0; restarts < 12; restarts++) {
        struct raft_store *s;
        enum raft_store_status st;

        disk_stop_at(d, 1 + rng_below(&g, 300));
        after = before;
        st = open_store(d, &s);
        while (st == RAFT_STORE_OK) {
            before = after;
            if (after.last_index + 64 >= LOG_MAX) {
                break;
            }
            st = random_step(s, &after, &g);
        }
        raft_store_close(s);
        disk_restart(d, rng_below(&g, 3) > 0);
        switch (open_and_compare(d, &before, &after)) {
        case 'a':
            break;
        case 'b':
            before = after;
            break;
        default:
            ck_abort_msg("seed %d restart %d: neither before nor after", _i,
                         restarts);
        }
    }
    disk_free(d);
}

/* O6, G2: what raft_store_write() confirmed needs no sync any more. */
TEST(G2_confirmed_write_survives_the_loss_of_all_unsynced_data)
{
    struct disk *d = disk_new(1, 4096);
    static struct wanted w;

    memset(&w, 0, sizeof w);
    for (int i = 0; i < 40; i++) {
        struct raft_store *s = open_ok(d);

        ck_assert(store_holds(s, &w));
        ck_assert_int_eq(write_entries(s, &w, 0, (size_t)i % 7, 1),
                         RAFT_STORE_OK);
        raft_store_close(s);
        disk_restart_and_lose_all(d);
    }
    ck_assert_int_eq(open_and_compare(d, &w, nullptr), 'a');
    disk_free(d);
}

/*
 * Unsynced writes of a killed process look valid to the next process. Opening
 * the log syncs them, so that they can be relied on.
 */
TEST(F1_recovered_wal_is_synced_before_it_is_used)
{
    int n_found_new = 0;

    for (uint64_t stop = 1; stop < 40; stop++) {
        struct disk *d = disk_new(stop, 4096);
        struct raft_store *s = open_ok(d);
        static struct wanted before, after;
        struct raft_store_content c;

        memset(&before, 0, sizeof before);
        ck_assert_int_eq(write_entries(s, &before, 0, 3, 1), RAFT_STORE_OK);
        after = before;
        disk_stop_at(d, stop);
        (void)write_entries(s, &after, 0, 5, 2); /* its end may be unseen */
        raft_store_close(s);
        disk_restart(d, false); /* killed: the page cache stays */
        s = open_ok(d);
        ck_assert_int_eq(raft_store_load(s, &c), RAFT_STORE_OK);
        raft_store_close(s);
        disk_restart_and_lose_all(d); /* and now the power goes */
        n_found_new += content_is(&c, &after);
        ck_assert_int_eq(
            open_and_compare(d, content_is(&c, &after) ? &after : &before,
                             nullptr),
            'a');
        raft_store_content_release(&c);
        disk_free(d);
    }
    ck_assert_int_gt(n_found_new, 0);
}

/*
 * After a failed sync, the next process finds pages in the cache that are not
 * on disk, and that no sync will write. If it accepts them as part of the log,
 * it must make them durable.
 */
TEST(F1_data_of_a_failed_sync_is_rewritten_or_gone, .runs = 60)
{
    struct disk *d = disk_new((uint64_t)_i, _i % 2 ? 512 : 4096);
    static struct wanted before, after;
    struct raft_store *s = open_ok(d);
    struct raft_store_content c;
    bool is_after;

    memset(&before, 0, sizeof before);
    for (int i = 0; i < _i % 5; i++) {
        ck_assert_int_eq(write_entries(s, &before, 0, 3, 1), RAFT_STORE_OK);
    }
    after = before;
    disk_fail_operation(d, DISK_SYNC, 1, SQLITE_IOERR_FSYNC);
    ck_assert_int_eq(write_entries(s, &after, 0, 5, 2), RAFT_STORE_IO);
    raft_store_close(s);
    disk_restart(d, false);
    s = open_ok(d);
    ck_assert_int_eq(raft_store_load(s, &c), RAFT_STORE_OK);
    is_after = content_is(&c, &after);
    ck_assert(is_after || content_is(&c, &before));
    raft_store_content_release(&c);
    raft_store_close(s);
    disk_restart(d, true);
    ck_assert_int_eq(open_and_compare(d, is_after ? &after : &before, nullptr),
                     'a');
    disk_free(d);
}

/* F5: the file ends anywhere in what the last, unconfirmed write wrote. */
TEST(F5_log_truncated_at_any_byte_of_the_last_write_starts)
{
    static struct wanted before, after;
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);
    size_t begin, end;

    memset(&before, 0, sizeof before);
    ck_assert_int_eq(write_entries(s, &before, 0, 3, 1), RAFT_STORE_OK);
    after = before;
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
    ck_assert_int_eq(write_entries(s, &after, 0, 2, 1), RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    begin = 32; /* the WAL began again after the checkpoint */
    end = begin;
    while (memcmp(disk_file_bytes(d, WAL) + end + 8,
                  disk_file_bytes(d, WAL) + 16, 8) == 0) {
        end += FRAME_SIZE;
    }
    ck_assert_uint_gt(end, begin + FRAME_SIZE);
    for (size_t at = begin; at < end;
         at += at % 4120 < 64 || end - at < 64 ? 1 : 61) {
        struct disk *copy = disk_clone(d, at);

        disk_truncate_file(copy, WAL, at);
        ck_assert_int_eq(open_and_compare(copy, &before, nullptr), 'a');
        disk_free(copy);
    }
    disk_free(d);
}

/* ---- rejections ---------------------------------------------------------- */

/*
 * F1: a sync fails once and would succeed if it were tried again. It is not:
 * the store rejects everything, also after a sync that "succeeds".
 */
TEST(F1_failed_sync_is_never_retried, .runs = 8)
{
    static struct wanted before, after;
    struct disk *d = disk_new((uint64_t)_i, 4096);
    struct raft_store *s = open_ok(d);
    struct raft_store_content c;
    size_t left;

    memset(&before, 0, sizeof before);
    ck_assert_int_eq(write_entries(s, &before, 0, 5, 1), RAFT_STORE_OK);
    after = before;
    disk_fail_operation(d, DISK_SYNC, 1, SQLITE_IOERR_FSYNC);
    ck_assert_int_eq(write_entries(s, &after, 0, 5, 1), RAFT_STORE_IO);
    ck_assert_ptr_nonnull(strstr(raft_store_error(s), DB));
    for (int i = 0; i < 3; i++) {
        struct wanted more = after;

        ck_assert_int_eq(write_entries(s, &more, 0, 1, 1), RAFT_STORE_IO);
        ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_IO);
        ck_assert_int_eq(compact(s, &more, 2, 1, &left), RAFT_STORE_IO);
        ck_assert_int_eq(raft_store_load(s, &c), RAFT_STORE_IO);
    }
    raft_store_close(s);
    disk_restart(d, _i % 2);
    ck_assert_int_ne(open_and_compare(d, &before, &after), '?');
    disk_free(d);
}

/*
 * Create a store and run some steps on it. *w includes each step that was
 * begun.
 */
static enum raft_store_status live(struct disk *d, struct wanted *done,
                                   struct wanted *w)
{
    struct raft_store *s = nullptr;
    enum raft_store_status st = open_store(d, &s);
    struct raft_store_content c;
    size_t left = 1;
    int step = 0;

    while (st == RAFT_STORE_OK && step < 12) {
        *done = *w;
        switch (step) {
        case 0:
        case 1:
        case 6:
            st = write_entries(s, w, 0, 20, 2);
            break;
        case 2:
            st = write_entries(s, w, 15, 9, 3);
            break;
        case 3:
            st = compact(s, w, 10, 4, &left);
            break;
        case 4:
            st = raft_store_checkpoint(s, true);
            break;
        case 5:
            st = compact(s, w, 10, 40, &left);
            break;
        case 7:
            if ((st = raft_store_load(s, &c)) == RAFT_STORE_OK) {
                raft_store_content_release(&c);
            }
            break;
        case 8:
            raft_store_close(s);
            s = nullptr;
            st = open_store(d, &s);
            break;
        default:
            st = write_entries(s, w, 0, 30, 4);
        }
        if (st == RAFT_STORE_FULL &&
            s != nullptr) { /* as if it had not been tried */
            *w = *done;
            ck_assert(store_holds(s, w));
            st = RAFT_STORE_OK;
            continue;
        }
        step++;
    }
    if (st == RAFT_STORE_OK) {
        *done = *w;
    }
    if (st != RAFT_STORE_OK && s != nullptr) { /* poisoned */
        ck_assert_int_ne(raft_store_checkpoint(s, true), RAFT_STORE_OK);
        ck_assert_int_gt((int)strlen(raft_store_error(s)), 20);
    }
    raft_store_close(s);
    return st;
}

static const struct {
    int code;
    unsigned kinds;
    enum raft_store_status wanted;
} rejections[] = {
    {SQLITE_IOERR_READ, DISK_READ, RAFT_STORE_IO},
    {SQLITE_CORRUPT, DISK_READ, RAFT_STORE_CORRUPT},
    {SQLITE_IOERR_WRITE, DISK_WRITE, RAFT_STORE_IO},
    {SQLITE_FULL, DISK_WRITE, RAFT_STORE_FULL},
    {SQLITE_IOERR_FSYNC, DISK_SYNC, RAFT_STORE_IO},
    {SQLITE_IOERR_TRUNCATE, DISK_TRUNCATE, RAFT_STORE_IO},
    {SQLITE_IOERR_FSTAT, DISK_SIZE, RAFT_STORE_IO},
    {SQLITE_IOERR_NOMEM, DISK_READ | DISK_WRITE, RAFT_STORE_IO},
    {SQLITE_IOERR_LOCK, DISK_LOCK, RAFT_STORE_IO},
    {SQLITE_BUSY, DISK_LOCK, RAFT_STORE_LOCKED},
    {SQLITE_CANTOPEN, DISK_OPEN, RAFT_STORE_IO},
    {SQLITE_PERM, DISK_OPEN, RAFT_STORE_IO},
    {SQLITE_IOERR_ACCESS, DISK_ACCESS, RAFT_STORE_IO},
    {SQLITE_IOERR_DELETE, DISK_DELETE, RAFT_STORE_IO},
};

/*
 * G7: inject each error code at each call that can return it. The store reports
 * it and is poisoned, and the next start finds the log as it was before or
 * after the step. Only a write that finds no space is retried (F7).
 */
TEST(G7_every_disk_error_is_reported,
     .runs = (sizeof rejections / sizeof rejections[0]))
{
    static struct wanted done, w;
    uint64_t n = 0;

    for (;;) {
        struct disk *d = disk_new(n, 4096);
        enum raft_store_status st;

        memset(&w, 0, sizeof w);
        memset(&done, 0, sizeof done);
        n++;
        disk_fail_operation(d, rejections[_i].kinds, n, rejections[_i].code);
        st = live(d, &done, &w);
        if (disk_errors(d) == 0) { /* there is no n-th call any more */
            ck_assert_int_eq(st, RAFT_STORE_OK);
            disk_free(d);
            break;
        }
        ck_assert_msg(st == rejections[_i].wanted ||
                          (rejections[_i].wanted == RAFT_STORE_FULL &&
                           st == RAFT_STORE_OK),
                      "call %d: status %d: %s", (int)n, (int)st, error);
        disk_restart(d, n % 2);
        ck_assert_int_ne(open_and_compare(d, &done, &w), '?');
        disk_free(d);
    }
    ck_assert_int_gt((int)n, 1);
}

/*
 * F7: the n-th write finds no space. The call has no effect, neither
 * immediately nor after a crash, and a retry succeeds.
 */
TEST(F7_write_rejected_by_a_full_disk_can_be_retried, .runs = 24)
{
    static struct wanted before, after;
    uint64_t n = 0;
    bool failed = true;

    while (failed) {
        struct disk *d = disk_new(n, _i % 2 ? 512 : 4096);
        struct raft_store *s = open_ok(d);
        enum raft_store_status st;

        memset(&before, 0, sizeof before);
        for (int i = 0; i < 7 + _i % 8; i++) {
            ck_assert_int_eq(write_entries(s, &before, 0, 9, 1), RAFT_STORE_OK);
        }
        after = before;
        disk_fail_operation(d, DISK_WRITE, ++n, SQLITE_FULL);
        st = write_entries(s, &after, 40, 60, 2); /* several pages */
        failed = disk_errors(d) > 0;
        disk_fail_operation(d, 0, 1, SQLITE_OK); /* no more */
        ck_assert_int_eq(st, failed ? RAFT_STORE_FULL : RAFT_STORE_OK);
        if (failed) {
            ck_assert_ptr_nonnull(strstr(raft_store_error(s), "full"));
            ck_assert(store_holds(s, &before));
        }
        if (failed && _i % 3 == 0) { /* the process ends now */
            raft_store_close(s);
            disk_restart(d, _i % 2);
            ck_assert_int_eq(open_and_compare(d, &before, nullptr), 'a');
            disk_free(d);
            continue;
        }
        if (failed) { /* retry with a write that is shorter than the remains */
            after = before;
            ck_assert_int_eq(write_entries(s, &after, 41, 1, 2), RAFT_STORE_OK);
        }
        ck_assert(store_holds(s, &after));
        raft_store_close(s);
        disk_restart(d, _i % 2);
        ck_assert_int_eq(open_and_compare(d, &after, nullptr), 'a');
        disk_free(d);
    }
    ck_assert_int_gt((int)n, 8);
}

/* The number of disk writes for appending n_entries to a new log. */
static uint64_t count_writes(size_t n_entries)
{
    static struct wanted w;
    uint64_t n = 0;

    for (bool failed = true; failed; n++) {
        struct disk *d = disk_new(1, 512);
        struct raft_store *s = open_ok(d);

        memset(&w, 0, sizeof w);
        disk_fail_operation(d, DISK_WRITE, n + 1, SQLITE_FULL);
        failed = write_entries(s, &w, 0, n_entries, 2) != RAFT_STORE_OK;
        raft_store_close(s);
        disk_restart(d, false);
        disk_free(d);
    }
    return n - 1;
}

/*
 * F7, F2: a long write is rejected at its very last page, so that the header of
 * the frame that would have ended it is in the WAL. A short write then
 * overwrites its beginning, and the one after that is torn. What is left of the
 * first is not a sign of corruption.
 */
TEST(F7_remains_of_a_rejected_write_are_not_corruption)
{
    static struct wanted before, after;
    uint64_t n_writes = count_writes(63);

    for (uint64_t seed = 0; seed < 100; seed++) {
        struct disk *d = disk_new(seed, 512);
        struct raft_store *s = open_ok(d);

        memset(&before, 0, sizeof before);
        after = before;
        disk_fail_operation(d, DISK_WRITE, n_writes, SQLITE_FULL);
        ck_assert_int_eq(write_entries(s, &after, 0, 63, 2), RAFT_STORE_FULL);
        after = before;
        ck_assert_int_eq(write_entries(s, &after, 0, 1, 3), RAFT_STORE_OK);
        before = after;
        disk_fail_operation(d, DISK_SYNC, 1, SQLITE_IOERR_FSYNC);
        ck_assert_int_eq(write_entries(s, &after, 0, 1, 3), RAFT_STORE_IO);
        raft_store_close(s);
        disk_restart(d, true);
        ck_assert_int_ne(open_and_compare(d, &before, &after), '?');
        disk_free(d);
    }
}

/*
 * F7: a checkpoint has moved the whole WAL, and the write of the WAL's new
 * header fails. The old frames are therefore still valid. If the power fails
 * while they are being cleared, the first frames must not survive without the
 * later ones.
 */
TEST(F7_rejected_write_of_the_wal_header_leaves_its_frames_unchanged)
{
    static struct wanted before, after;
    bool is_through = false;

    for (uint64_t n = 0; !is_through; n++) {
        struct disk *d = disk_new(n, 512);
        struct raft_store *s = open_ok(d);

        memset(&before, 0, sizeof before);
        for (int i = 0; i < 4; i++) {
            ck_assert_int_eq(write_entries(s, &before, 0, 9, 1), RAFT_STORE_OK);
        }
        ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
        after = before;
        disk_fail_operation(d, DISK_WRITE, 1, SQLITE_FULL);
        ck_assert_int_eq(write_entries(s, &after, 0, 1, 2), RAFT_STORE_FULL);
        after = before;
        disk_stop_at(d, n + 1);
        is_through = write_entries(s, &after, 0, 1, 2) == RAFT_STORE_OK;
        raft_store_close(s);
        disk_restart(d, true);
        ck_assert_int_ne(open_and_compare(d, &before, &after), '?');
        disk_free(d);
    }
}

/* F1, F7: a sync that finds no space is a failed sync. */
TEST(F7_sync_without_space_is_not_retried)
{
    static struct wanted w;
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);

    memset(&w, 0, sizeof w);
    disk_fail_operation(d, DISK_SYNC, 1, SQLITE_IOERR_FSYNC);
    ck_assert_int_eq(write_entries(s, &w, 0, 5, 1), RAFT_STORE_IO);
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_IO);
    raft_store_close(s);
    disk_restart(d, false);
    disk_free(d);
}

/* ---- the WAL's size ------------------------------------------------------ */

/* G3: the limit holds under any load, without a call of
 * raft_store_checkpoint(). */
TEST(G3_wal_stays_within_its_limit)
{
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);
    static struct wanted w;
    struct raft_store_stats stats;
    uint64_t size;

    memset(&w, 0, sizeof w);
    raft_store_get_stats(s, &stats);
    size = stats.wal_bytes;
    ck_assert_uint_eq(size, 32 + 20 * FRAME_SIZE);
    for (int i = 0; i < 1000; i++) {
        ck_assert_int_eq(write_entries(s, &w, 0, 3, 1), RAFT_STORE_OK);
    }
    raft_store_get_stats(s, &stats);
    ck_assert_uint_eq(stats.wal_bytes, size);
    ck_assert_uint_gt(stats.checkpoints, 50);
    ck_assert_uint_eq(stats.entries_written, 3000);
    raft_store_close(s);
    s = open_ok(d); /* kept by close and open too */
    raft_store_get_stats(s, &stats);
    ck_assert_uint_eq(stats.wal_bytes, size);
    raft_store_close(s);
    disk_free(d);
}

/*
 * Write and compact alternately, and keep a tail of the given number of
 * entries. Returns the largest size of the WAL, in frames.
 */
static uint64_t postpone_with_tail(raft_index tail)
{
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);
    static struct wanted w;
    struct raft_store_stats stats;

    memset(&w, 0, sizeof w);
    while (w.last_index < tail + 900) {
        ck_assert_int_eq(write_entries(s, &w, 0, 5, 1), RAFT_STORE_OK);
        if (w.last_index > tail) {
            raft_store_postpone_checkpoints(s, true);
            ck_assert_int_eq(
                compact(s, &w, w.last_index - tail, 10, &(size_t){}),
                RAFT_STORE_OK);
        }
    }
    raft_store_get_stats(s, &stats);
    ck_assert_int_eq(raft_store_shrink(s, &(bool){}), RAFT_STORE_OK);
    ck_assert_int_lt(disk_file_size(d, WAL), 2 * 16 * FRAME_SIZE);
    raft_store_close(s);
    disk_restart(d, true);
    s = open_ok(d);
    ck_assert(store_holds(s, &w));
    raft_store_close(s);
    disk_free(d);
    return stats.wal_bytes / FRAME_SIZE;
}

TEST(G3_checkpoints_are_postponed_up_to_a_limit_and_only_for_a_short_log)
{
    ck_assert_uint_eq(postpone_with_tail(10) / 16, RAFT_STORE_LONG_WAL);
    ck_assert_uint_lt(postpone_with_tail(3000), 2 * 16);
}

/* G6: new rows reuse the space of deleted rows, so the file does not grow. */
TEST(G6_regularly_compacted_log_keeps_its_file_size)
{
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);
    static struct wanted w;
    struct raft_store_stats stats;
    uint64_t size = 0;

    memset(&w, 0, sizeof w);
    for (int i = 0; i < 30; i++) {
        size_t left = 1;

        for (int k = 0; k < 4; k++) {
            ck_assert_int_eq(write_entries(s, &w, 0, 30, 1), RAFT_STORE_OK);
        }
        while (left > 0) {
            ck_assert_int_eq(compact(s, &w, w.last_index - 5, 10, &left),
                             RAFT_STORE_OK);
        }
        raft_store_get_stats(s, &stats);
        size = i == 5 ? stats.database_bytes : size;
    }
    ck_assert_uint_le(stats.database_bytes, size + 4 * 4096);
    ck_assert(store_holds(s, &w));
    raft_store_close(s);
    disk_free(d);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
