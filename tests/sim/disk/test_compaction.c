/*
 * test_compaction.c - a log that is compacted while it grows, with a state.db,
 * on one disk that loses unsynced data: the two together are always complete.
 */
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "raft/store/store.h"
#include "server/state/applier.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/sim/disk/disk.h"
#include "tests/suite.h"

#define LOG_MAX 400
#define KEEP 5

/* A log: the terms of its entries. Those up to prev are compacted. */
struct log {
    raft_index prev, last;
    raft_term terms[LOG_MAX];
    struct raft_hard_state hard_state;
};

struct core_cluster {
    struct disk *disk;
    struct raft_store *store;
    struct log before, after; /* the step that is under way */
};

static void open_log(struct core_cluster *w)
{
    const struct raft_store_options options = {.path = "raft.db",
                                               .vfs = disk_vfs(w->disk),
                                               .cluster_id = 7,
                                               .member_id = 3,
                                               .create = true,
                                               .wal_pages = 16};
    char error[600] = "";

    ck_assert_msg(raft_store_open(&options, &w->store, error, sizeof(error)) ==
                      RAFT_STORE_OK,
                  "%s", error);
}

static struct core_cluster *core_new(uint64_t seed)
{
    struct core_cluster *w = mem_alloc(1, sizeof(*w));

    w->disk = disk_new(seed, seed % 2 ? 512 : 4096);
    open_log(w);
    return w;
}

static void core_free(struct core_cluster *w)
{
    raft_store_close(w->store);
    disk_restart(w->disk, false);
    disk_free(w->disk);
    free(w);
}

/* Simulate a power failure, which loses all or part of the unsynced data. */
static void lose_power(struct core_cluster *w, bool all)
{
    raft_store_close(w->store);
    w->store = nullptr;
    if (all) {
        disk_restart_and_lose_all(w->disk);
    } else {
        disk_restart(w->disk, true);
    }
    open_log(w);
}

/* ---- steps --------------------------------------------------------------- */

/*
 * Append n entries of this term at `from` (0: at the end). Returns false on
 * failure.
 */
static bool append(struct core_cluster *w, raft_index from, size_t n,
                   raft_term term)
{
    static uint8_t data[300];
    struct raft_entry entries[32];
    struct log *l = &w->after;
    struct raft_store_batch b = {.truncate_from = from,
                                 .entries = entries,
                                 .n_entries = n,
                                 .hard_state = &l->hard_state};

    l->last = from != 0 ? from - 1 : l->last;
    for (size_t i = 0; i < n; i++) {
        l->terms[++l->last] = term;
        entries[i] = (struct raft_entry){.index = l->last,
                                         .term = term,
                                         .type = RAFT_ENTRY_COMMAND,
                                         .data = data,
                                         .size = sizeof(data)};
    }
    l->hard_state.term = term;
    l->hard_state.commit = l->prev;
    if (raft_store_write(w->store, &b, 1) != RAFT_STORE_OK) {
        return false;
    }
    w->before = w->after;
    return true;
}

/* One bounded step of a compaction. *left is set as by raft_store_compact(). */
static bool cut(struct core_cluster *w, raft_index index, size_t n_max,
                size_t *left)
{
    struct raft_server server = {.id = 3, .role = RAFT_VOTER};
    const struct raft_configuration c = {.servers = &server, .n_servers = 1};

    w->after.prev = index > w->after.prev ? index : w->after.prev;
    if (raft_store_compact(w->store, index, &c, n_max, left) != RAFT_STORE_OK) {
        return false;
    }
    w->before = w->after;
    return true;
}

static bool is_log(const struct raft_store_content *c, const struct log *l)
{
    if (c->first_prev_index != l->prev ||
        c->first_prev_index + c->n_entries != l->last ||
        c->hard_state.term != l->hard_state.term ||
        c->hard_state.voted_for != l->hard_state.voted_for) {
        return false;
    }
    for (size_t i = 0; i < c->n_entries; i++) {
        if (c->entries[i].term != l->terms[l->prev + 1 + i]) {
            return false;
        }
    }
    return true;
}

/* The log must be as it was before the interrupted step, or after it. */
static void assert_before_or_after(struct core_cluster *w)
{
    struct raft_store_content c;

    ck_assert_msg(raft_store_load(w->store, &c) == RAFT_STORE_OK, "%s",
                  raft_store_error(w->store));
    ck_assert(is_log(&c, &w->before) || is_log(&c, &w->after));
    raft_store_content_release(&c);
}

/* ---- the log alone ------------------------------------------------------- */

TEST(A3_term_and_vote_survive_compaction_and_a_crash)
{
    bool stopped = true;

    for (uint64_t n = 1; stopped; n++) {
        struct core_cluster *w = core_new(n);
        size_t left = 1;

        w->after.hard_state.voted_for = 2;
        ck_assert(append(w, 0, 30, 5));
        ck_assert(append(w, 0, 30, 5));
        disk_stop_at(w->disk, n);
        while (left > 0 && cut(w, 50, 7, &left)) {
        }
        (void)raft_store_checkpoint(w->store, true); /* as far as it gets */
        stopped = disk_stopped(w->disk);
        if (!stopped) {
            disk_cancel_stop(w->disk);
        }
        lose_power(w, n % 2);
        assert_before_or_after(w); /* term 5, and the vote in it */
        core_free(w);
    }
}

/* A snapshot replaces the whole log. */
TEST(A3_term_and_vote_survive_a_snapshot_and_a_crash)
{
    struct raft_server server = {.id = 3, .role = RAFT_VOTER};
    const struct raft_snapshot snapshot = {
        .index = 200,
        .term = 4,
        .configuration = {.servers = &server, .n_servers = 1}};
    const struct raft_store_batch b = {.restore = &snapshot};
    bool stopped = true;

    for (uint64_t n = 1; stopped; n++) {
        struct core_cluster *w = core_new(n);

        w->after.hard_state.voted_for = 2;
        ck_assert(append(w, 0, 30, 5));
        w->after.prev = w->after.last = 200;
        disk_stop_at(w->disk, n);
        (void)raft_store_write(w->store, &b, 1); /* as far as it gets */
        stopped = disk_stopped(w->disk);
        if (!stopped) {
            disk_cancel_stop(w->disk);
        }
        lose_power(w, n % 2);
        assert_before_or_after(w);
        core_free(w);
    }
}

/*
 * Old rows are deleted in small steps; between them the log grows, and its end
 * is replaced. Nothing is lost, and nothing comes back.
 */
TEST(D11_entries_appended_during_compaction_stay)
{
    bool stopped = true;

    for (uint64_t n = 1; stopped; n += 3) {
        struct core_cluster *w = core_new(n);
        bool is_alive = true;
        size_t left = 1;

        for (int i = 0; i < 4; i++) {
            ck_assert(append(w, 0, 30, 1));
        }
        disk_stop_at(w->disk, n);
        for (raft_term term = 2; is_alive && left > 0; term++) {
            is_alive = cut(w, 100, 9, &left) && append(w, 0, 4, term) &&
                       append(w, w->after.last - 1, 3, term + 1);
        }
        stopped = disk_stopped(w->disk);
        if (!stopped) {
            disk_cancel_stop(w->disk);
            ck_assert(is_alive);
        }
        lose_power(w, n % 2);
        assert_before_or_after(w);
        core_free(w);
    }
}

/* ---- log and state ------------------------------------------------------- */

struct state {
    struct statedb *db;
    struct applier *applier;
};

static void open_state(struct state *s, struct disk *d)
{
    char error[600] = "";

    ck_assert_msg(statedb_open("state.db", disk_vfs(d), 7, 3, &s->db, error,
                               sizeof(error)) == STATEDB_OK,
                  "%s", error);
    s->applier = applier_new();
    ck_assert_int_eq(statedb_load(s->db, s->applier), STATEDB_OK);
}

static void close_state(struct state *s)
{
    applier_free(s->applier);
    statedb_close(s->db);
}

/*
 * Apply the entries up to index, and save the state. Returns false on failure.
 */
static bool save(struct state *s, raft_index index)
{
    struct changeset *c;
    struct arena arena;
    bool ok;

    arena_init(&arena);
    while (applier_index(s->applier) < index) {
        struct raft_entry e = {.index = applier_index(s->applier) + 1,
                               .term = 1,
                               .type = RAFT_ENTRY_NOOP};
        struct apply_result result;

        applier_apply(s->applier, &e, &arena, &result);
    }
    arena_release(&arena);
    c = applier_take_changes(s->applier);
    ok = statedb_write(s->db, &c, 1) == STATEDB_OK;
    changeset_free(c);
    return ok;
}

/*
 * Follow the server's order: append, save the state, and when that is synced
 * compact the log up to it. After a power failure at any time, the log has all
 * entries after the state.
 */
TEST(D1_G4_log_and_state_are_complete_after_a_crash_during_compaction,
     .tags = "search")
{
    bool stopped = true;

    for (uint64_t n = 1; stopped; n += 2) {
        struct core_cluster *w = core_new(n);
        struct raft_store_content c;
        struct state s;
        bool is_alive = true;

        open_state(&s, w->disk);
        disk_stop_at(w->disk, n);
        for (int round = 0; is_alive && round < 8; round++) {
            raft_index index;
            size_t left;

            is_alive = append(w, 0, 12, 1);
            index = w->before.last - 3;
            is_alive = is_alive && save(&s, index) &&
                       cut(w, index - KEEP, 1 + n % 20, &left);
        }
        stopped = disk_stopped(w->disk);
        if (!stopped) {
            ck_assert(is_alive);
            disk_stop_at(w->disk, 1); /* closing writes nothing */
        }
        close_state(&s);
        lose_power(w, n % 4 != 3);
        open_state(&s, w->disk);
        ck_assert_int_eq(raft_store_load(w->store, &c), RAFT_STORE_OK);
        ck_assert_uint_ge(applier_index(s.applier), c.first_prev_index);
        ck_assert_uint_le(applier_index(s.applier),
                          c.first_prev_index + c.n_entries);
        raft_store_content_release(&c);
        close_state(&s);
        core_free(w);
    }
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
