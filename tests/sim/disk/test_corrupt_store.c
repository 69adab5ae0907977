/*
 * test_corrupt_store.c - raft.db on a disk that flips bits, misdirects writes
 * and tears the end of the WAL: corruption is detected, and nothing else is
 * mistaken for corruption.
 */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/disk/logmodel.h"
#include "tests/suite.h"

/* ---- corruption ---------------------------------------------------------- */

/* A log of several pages, with all of its WAL checkpointed. */
static struct disk *make_settled_log(struct wanted *w)
{
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);

    memset(w, 0, sizeof *w);
    for (int i = 0; i < 6; i++) {
        ck_assert_int_eq(write_entries(s, w, 0, 10, 1), RAFT_STORE_OK);
    }
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
    ck_assert_int_eq(write_entries(s, w, 0, 0, 2), RAFT_STORE_OK);
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    /* Otherwise recovery would repair the file from the WAL's old frames. */
    disk_truncate_file(d, WAL, 0);
    return d;
}

/*
 * F2, F4: one bit flips anywhere in the file. The log is then rejected, or (an
 * unused byte) read as it was: never read as anything else.
 */
TEST(F2_flipped_bit_is_always_detected, .runs = 4)
{
    static struct wanted w;
    struct disk *d = make_settled_log(&w);
    size_t size = (size_t)disk_file_size(d, DB);
    int n_rejected = 0;

    for (size_t at = (size_t)_i; at < size; at += 101) {
        struct disk *copy = disk_clone(d, at);
        struct raft_store *s = nullptr;
        struct raft_store_content c;
        enum raft_store_status st;

        disk_flip_bit(copy, DB, at, (unsigned)(at % 8));
        st = open_store(copy, &s);
        if (st == RAFT_STORE_OK &&
            (st = raft_store_load(s, &c)) == RAFT_STORE_OK) {
            ck_assert_msg(content_is(&c, &w), "byte %zu", at);
            raft_store_content_release(&c);
        }
        ck_assert_msg(st == RAFT_STORE_OK || st == RAFT_STORE_CORRUPT ||
                          st == RAFT_STORE_VERSION,
                      "byte %zu: %s", at, error);
        n_rejected += st != RAFT_STORE_OK;
        raft_store_close(s);
        disk_free(copy);
    }
    ck_assert_int_gt(n_rejected, (int)(size / 101 / 3));
    disk_free(d);
}

/*
 * F4: one page of the file is as it was before the last transactions: a write
 * that was lost, or went elsewhere. Each page is valid when considered alone.
 */
TEST(F4_lost_page_write_is_detected)
{
    static struct wanted w;
    struct disk *d = make_settled_log(&w);
    struct disk *older = disk_clone(d, 2);
    struct raft_store *s = open_ok(d);
    int n_pages = 0, n_rejected = 0;

    ck_assert_int_eq(write_entries(s, &w, 0, 20, 2), RAFT_STORE_OK);
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    disk_truncate_file(d, WAL, 0);
    /* The second page is SQLite's map of pages, which no read uses. */
    for (size_t at = 8192; at < (size_t)disk_file_size(older, DB); at += 4096) {
        struct disk *copy = disk_clone(d, at);
        struct raft_store_content c;
        enum raft_store_status st;

        if (memcmp(disk_file_bytes(older, DB) + at, disk_file_bytes(d, DB) + at,
                   4096) == 0) {
            disk_free(copy);
            continue;
        }
        disk_put_bytes(copy, DB, at, disk_file_bytes(older, DB) + at, 4096);
        st = open_store(copy, &s);
        if (st == RAFT_STORE_OK &&
            (st = raft_store_load(s, &c)) == RAFT_STORE_OK) {
            ck_assert(content_is(&c, &w)); /* a page of the free list */
            raft_store_content_release(&c);
        }
        n_pages++;
        n_rejected += st == RAFT_STORE_CORRUPT;
        raft_store_close(s);
        disk_free(copy);
    }
    ck_assert_int_ge(n_pages, 2);
    ck_assert_int_eq(n_rejected, n_pages);
    disk_free(older);
    disk_free(d);
}

/*
 * F2: corruption in the WAL before synced commits. SQLite alone uses the part
 * before the corruption and reports no error: a vote would be lost.
 */
TEST(F2_corruption_in_the_middle_of_the_wal_is_not_taken_for_a_torn_tail)
{
    static struct wanted w;
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);
    size_t end = 32;

    memset(&w, 0, sizeof w);
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(write_entries(s, &w, 0, 1, 1), RAFT_STORE_OK);
    }
    raft_store_close(s);
    disk_restart(d, false);
    while (memcmp(disk_file_bytes(d, WAL) + end + 8,
                  disk_file_bytes(d, WAL) + 16, 8) == 0) {
        end += FRAME_SIZE;
    }
    /* Two transactions follow: each wrote at least one frame. */
    for (size_t at = 0; at + 4 * FRAME_SIZE < end; at += 173) {
        struct disk *copy = disk_clone(d, at);

        disk_flip_bit(copy, WAL, at, (unsigned)(at % 8));
        ck_assert_msg(open_store(copy, &s) == RAFT_STORE_CORRUPT,
                      "byte %zu of %zu", at, end);
        ck_assert_ptr_nonnull(strstr(error, "WAL"));
        disk_free(copy);
    }
    disk_free(d);
}

/* A log whose WAL holds transactions of its second generation alone. */
static struct disk *make_second_wal(struct wanted *w, struct disk **first)
{
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);

    memset(w, 0, sizeof *w);
    ck_assert_int_eq(write_entries(s, w, 0, 1, 1), RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    *first = disk_clone(d, 2);
    s = open_ok(d); /* opening checkpoints the whole WAL */
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(write_entries(s, w, 0, 1, 1), RAFT_STORE_OK);
    }
    raft_store_close(s);
    disk_restart(d, false);
    return d;
}

/*
 * F4: a misdirected write to the WAL's header makes the WAL look empty, as if
 * it never had a frame. A lost write leaves the old header.
 */
TEST(F4_empty_or_old_wal_header_is_detected)
{
    static const uint8_t zeros[4096];
    static struct wanted w;
    struct disk *first, *d = make_second_wal(&w, &first);
    struct disk *empty = disk_clone(d, 3);
    struct raft_store *s = nullptr;

    ck_assert(
        memcmp(disk_file_bytes(first, WAL), disk_file_bytes(d, WAL), 32) != 0);
    disk_put_bytes(empty, WAL, 0, zeros, sizeof zeros);
    ck_assert_int_eq(open_store(empty, &s), RAFT_STORE_CORRUPT);
    ck_assert_ptr_nonnull(strstr(error, "the WAL header is corrupt"));
    disk_put_bytes(d, WAL, 0, disk_file_bytes(first, WAL), 32);
    ck_assert_int_eq(open_store(d, &s), RAFT_STORE_CORRUPT);
    ck_assert_ptr_nonnull(strstr(error, "older than the WAL frames"));
    disk_free(empty);
    disk_free(first);
    disk_free(d);
}

/*
 * The remains of a torn commit must not be mistaken for a commit after later
 * writes.
 */
TEST(F2_torn_commit_is_not_taken_for_corruption, .runs = 20)
{
    static struct wanted before, after;
    struct disk *d = disk_new((uint64_t)_i, 512);
    struct rng g;

    rng_init(&g, (uint64_t)_i);
    memset(&before, 0, sizeof before);
    for (int i = 0; i < 20; i++) {
        struct raft_store *s = open_ok(d);
        char which;

        ck_assert(store_holds(s, &before));
        after = before;
        /*
         * A long transaction is interrupted, and then short ones that overwrite
         * its remains.
         */
        disk_stop_at(d, 2 + rng_below(&g, 30));
        (void)write_entries(s, &after, 0, i % 4 == 0 ? 60 : 1, 1);
        raft_store_close(s);
        disk_restart(d, true);
        which = open_and_compare(d, &before, &after);
        ck_assert_int_ne(which, '?');
        if (which == 'b') {
            before = after;
        }
    }
    disk_free(d);
}

/* ---- the end of the WAL -------------------------------------------------- */

#define HEAD_SIZE 24

static size_t frame_at(size_t i)
{
    return 32 + i * FRAME_SIZE;
}

/* How many frames of the present generation the WAL begins with. */
static size_t n_frames(const struct disk *d)
{
    const uint8_t *wal = disk_file_bytes(d, WAL);
    size_t n = 0;

    while (memcmp(wal + frame_at(n) + 8, wal + 16, 8) == 0) {
        n++;
    }
    return n;
}

static uint8_t *copy_wal(const struct disk *d)
{
    size_t size = (size_t)disk_file_size(d, WAL);
    uint8_t *bytes = malloc(size);

    ck_assert_ptr_nonnull(bytes);
    memcpy(bytes, disk_file_bytes(d, WAL), size);
    return bytes;
}

static void assert_corruption_is_seen(struct disk *copy, const char *what,
                                      size_t bit)
{
    struct raft_store *s = nullptr;

    ck_assert_msg(open_store(copy, &s) == RAFT_STORE_CORRUPT, "%s, bit %zu",
                  what, bit);
    ck_assert_ptr_nonnull(strstr(error, "WAL"));
    disk_free(copy);
}

/*
 * The entries in the log before the last two transactions, and the entries that
 * each of them appends. 0 stands for a vote.
 */
static const struct {
    size_t n_before, n_last_but_one, n_last;
} ends[] = {
    {0, 1, 1},  {0, 2, 0},   {0, 1, 50}, {0, 50, 1},  {50, 1, 1},
    {50, 1, 0}, {50, 1, 60}, {50, 8, 8}, {50, 60, 0}, {50, 30, 60},
};

/*
 * F2: the frame that ends the second to last transaction, which only the last
 * one distinguishes from a part of it: any bit of its header flips, all of the
 * header is gone, or the frame was never written.
 */
TEST(F2_corrupt_second_to_last_transaction_is_not_taken_for_a_torn_tail,
     .runs = (sizeof ends / sizeof ends[0]))
{
    static struct wanted w;
    struct disk *d = disk_new(1, 4096), *copy;
    struct raft_store *s = open_ok(d);
    uint8_t *before;
    size_t bad;

    memset(&w, 0, sizeof w);
    for (size_t n = 0; n < ends[_i].n_before; n += 50) {
        ck_assert_int_eq(write_entries(s, &w, 0, 50, 1), RAFT_STORE_OK);
    }
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
    before = copy_wal(d); /* of an earlier generation, or zeros */
    ck_assert_int_eq(write_entries(s, &w, 0, ends[_i].n_last_but_one, 1),
                     RAFT_STORE_OK);
    bad = frame_at(n_frames(d) - 1);
    ck_assert_int_eq(write_entries(s, &w, 0, ends[_i].n_last, 2),
                     RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    for (size_t bit = 0; bit < (size_t)HEAD_SIZE * 8; bit++) {
        copy = disk_clone(d, bit);
        disk_flip_bit(copy, WAL, bad + bit / 8, bit % 8);
        assert_corruption_is_seen(copy, "flipped", bit);
    }
    copy = disk_clone(d, 1);
    disk_put_bytes(copy, WAL, bad, (const uint8_t[HEAD_SIZE]){}, HEAD_SIZE);
    assert_corruption_is_seen(copy, "zeros", 0);
    copy = disk_clone(d, 1);
    disk_put_bytes(copy, WAL, bad, before + bad, FRAME_SIZE);
    assert_corruption_is_seen(copy, "lost", 0);
    free(before);
    disk_free(d);
}

/*
 * F2: corruption of the end of a vote also hides the next frame. The page
 * numbers of the other frames ascend, so only their two commit marks show two
 * transactions.
 */
TEST(F2_corruption_across_two_transactions_is_not_taken_for_a_torn_tail)
{
    static struct wanted w;
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);
    size_t next;

    ck_assert_int_eq(write_entries(s, &w, 0, 50, 1), RAFT_STORE_OK);
    ck_assert_int_eq(write_entries(s, &w, 0, 0, 2), RAFT_STORE_OK);
    next = frame_at(n_frames(d));
    ck_assert_int_eq(write_entries(s, &w, 0, 1, 2), RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    disk_flip_bit(d, WAL, next - 1, 0);
    disk_flip_bit(d, WAL, next + 8, 0); /* a salt */
    assert_corruption_is_seen(d, "two frames", 0);
}

/*
 * F2: corruption of any byte of the last transaction with content is detected,
 * once an empty transaction follows it.
 */
TEST(F2_corrupt_last_transaction_is_detected_after_an_empty_one,
     .runs = (sizeof ends / sizeof ends[0]))
{
    static struct wanted w;
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);
    struct raft_store_stats stats;
    uint64_t n;
    size_t begin, end;

    memset(&w, 0, sizeof w);
    for (size_t k = 0; k < ends[_i].n_before; k += 50) {
        ck_assert_int_eq(write_entries(s, &w, 0, 50, 1), RAFT_STORE_OK);
    }
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
    ck_assert_int_eq(write_entries(s, &w, 0, 1, 1), RAFT_STORE_OK);
    begin = frame_at(n_frames(d));
    ck_assert_int_eq(write_entries(s, &w, 0, ends[_i].n_last_but_one, 1),
                     RAFT_STORE_OK);
    end = frame_at(n_frames(d));
    ck_assert_int_eq(raft_store_write_marker(s), RAFT_STORE_OK);
    raft_store_get_stats(s, &stats);
    n = stats.transactions;
    ck_assert_int_eq(raft_store_write_marker(s), RAFT_STORE_OK); /* once */
    raft_store_get_stats(s, &stats);
    ck_assert_uint_eq(stats.transactions, n);
    ck_assert(store_holds(s, &w));
    raft_store_close(s);
    disk_restart(d, false);
    for (size_t at = begin; at < end;
         at += (at - 32) % FRAME_SIZE < HEAD_SIZE ? 1 : 97) {
        struct disk *copy = disk_clone(d, at);

        disk_flip_bit(copy, WAL, at, (unsigned)(at % 8));
        assert_corruption_is_seen(copy, "flipped in byte", at);
    }
    ck_assert_int_eq(open_and_compare(d, &w, nullptr), 'a');
    disk_free(d);
}

/*
 * F2: a vote is a transaction of one frame. With a corrupt frame header,
 * nothing remains to show that it was a transaction of its own, so the frames
 * of the empty transaction must show it.
 */
TEST(F2_corrupt_vote_is_detected_after_an_empty_transaction)
{
    static struct wanted w;
    struct disk *d = disk_new(1, 4096);
    struct raft_store *s = open_ok(d);
    size_t vote;

    ck_assert_int_eq(write_entries(s, &w, 0, 50, 1), RAFT_STORE_OK);
    vote = frame_at(n_frames(d));
    ck_assert_int_eq(write_entries(s, &w, 0, 0, 2), RAFT_STORE_OK);
    ck_assert_uint_eq(frame_at(n_frames(d)), vote + FRAME_SIZE);
    ck_assert_int_eq(raft_store_write_marker(s), RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    for (size_t bit = 0; bit < (size_t)HEAD_SIZE * 8; bit++) {
        struct disk *copy = disk_clone(d, bit);

        disk_flip_bit(copy, WAL, vote + bit / 8, bit % 8);
        assert_corruption_is_seen(copy, "flipped", bit);
    }
    ck_assert_int_eq(open_and_compare(d, &w, nullptr), 'a');
    disk_free(d);
}

/*
 * Give each sector of the WAL from `from` on either its old or its new content,
 * at random.
 */
static void mix_sectors(struct disk *d, const uint8_t *before, size_t from,
                        struct rng *g)
{
    size_t size = (size_t)disk_file_size(d, WAL), end;

    for (size_t at = from; at < size; at = end) {
        end = at / 512 * 512 + 512;
        end = end < size ? end : size;
        if (rng_below(g, 4) == 0) {
            disk_put_bytes(d, WAL, at, before + at, end - at);
        }
    }
}

/*
 * F5: of the last write, interrupted by a power failure, any sectors may be
 * there, and between them remains of an earlier generation of the WAL. This
 * must hold wherever the write starts, because at some offsets a frame's header
 * spans two sectors.
 */
TEST(F5_any_sectors_of_the_last_write_may_be_missing, .runs = 24)
{
    static struct wanted before_w, after_w;
    struct disk *d = disk_new(1, 512);
    struct raft_store *s = open_ok_with(d, 64);
    uint8_t *before;
    struct rng g;
    size_t begin;

    rng_init(&g, (uint64_t)_i);
    memset(&before_w, 0, sizeof before_w);
    for (int k = 0; k < 100; k++) { /* more than the WAL takes */
        ck_assert_int_eq(write_entries(s, &before_w, 0, (size_t)_i % 4, 1),
                         RAFT_STORE_OK);
    }
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
    for (int k = 0; k < _i; k++) {
        ck_assert_int_eq(write_entries(s, &before_w, 0, 1, 1), RAFT_STORE_OK);
    }
    before = copy_wal(d);
    begin = frame_at(_i > 0 ? n_frames(d) : 0);
    after_w = before_w;
    ck_assert_int_eq(write_entries(s, &after_w, 0, 60, 1), RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    for (int k = 0; k < 40; k++) {
        struct disk *copy = disk_clone(d, (uint64_t)k);

        mix_sectors(copy, before, begin, &g);
        ck_assert_int_ne(open_and_compare(copy, &before_w, &after_w), '?');
        disk_free(copy);
    }
    free(before);
    disk_free(d);
}

/*
 * F5: a transaction that does not fit into SQLite's cache is torn like any
 * other.
 */
TEST(F5_torn_transaction_of_any_size_is_not_taken_for_corruption)
{
    static struct wanted w;
    static uint8_t data[1 << 20];
    struct disk *d = disk_new(1, 512);
    struct raft_store *s = open_ok(d);
    struct raft_entry entries[5];
    const struct raft_store_batch b = {.entries = entries, .n_entries = 5};

    memset(&w, 0, sizeof w);
    ck_assert_int_eq(write_entries(s, &w, 0, 50, 1), RAFT_STORE_OK);
    ck_assert_int_eq(raft_store_checkpoint(s, true), RAFT_STORE_OK);
    for (raft_index i = 0; i < 5; i++) {
        entries[i] = (struct raft_entry){51 + i,      1,    RAFT_ENTRY_COMMAND,
                                         sizeof data, data, 0};
    }
    ck_assert_int_eq(raft_store_write(s, &b, 1), RAFT_STORE_OK);
    raft_store_close(s);
    disk_restart(d, false);
    disk_put_bytes(d, WAL, frame_at(0), (const uint8_t[HEAD_SIZE]){},
                   HEAD_SIZE);
    ck_assert_int_eq(open_and_compare(d, &w, nullptr), 'a');
    disk_free(d);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
