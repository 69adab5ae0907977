/*
 * logmodel.h - a Raft log on a simulated disk, and what it must hold.
 *
 * A model (struct wanted) says what the log must hold. What an entry carries
 * follows from its index and term, so the model is a list of terms. The
 * functions are here because only tests link the Check library, not the
 * simulator.
 */
#ifndef PAWL_SIM_LOGMODEL_H
#define PAWL_SIM_LOGMODEL_H

#include <check.h>

#include "raft/base.h"
#include "raft/store/store.h"
#include "tests/sim/disk/disk.h"

#define DB "raft.db"
#define WAL "raft.db-wal"
#define LOG_MAX 4000
#define FRAME_SIZE (24 + 4096)

struct wanted {
    raft_index prev_index, last_index;
    raft_term prev_term;
    raft_term terms[LOG_MAX];
    struct raft_hard_state hard_state;
};

static char error[600];

/* ---- entries and the model ----------------------------------------------- */

static inline size_t entry_size(raft_index index, raft_term term)
{
    return (size_t)((index * 97 + term * 31) % 700);
}

static inline uint8_t entry_byte(raft_index index, raft_term term, size_t i)
{
    return (uint8_t)(index * 7 + term * 3 + i);
}

static inline struct raft_entry make_entry(raft_index index, raft_term term)
{
    struct raft_entry e = {.index = index,
                           .term = term,
                           .type = RAFT_ENTRY_COMMAND,
                           .size = entry_size(index, term)};
    uint8_t *data = raft_mem_alloc(e.size, 1);

    for (size_t i = 0; i < e.size; i++) {
        data[i] = entry_byte(index, term, i);
    }
    e.data = data;
    return e;
}

static inline bool entry_is_right(const struct raft_entry *e, raft_index index,
                                  raft_term term)
{
    if (e->index != index || e->term != term || e->type != RAFT_ENTRY_COMMAND ||
        e->size != entry_size(index, term)) {
        return false;
    }
    for (size_t i = 0; i < e->size; i++) {
        if (e->data[i] != entry_byte(index, term, i)) {
            return false;
        }
    }
    return true;
}

static inline bool content_is(const struct raft_store_content *c,
                              const struct wanted *w)
{
    if (c->first_prev_index != w->prev_index ||
        c->first_prev_term != w->prev_term ||
        c->n_entries != w->last_index - w->prev_index ||
        c->hard_state.term != w->hard_state.term ||
        c->hard_state.voted_for != w->hard_state.voted_for ||
        c->hard_state.commit != w->hard_state.commit) {
        return false;
    }
    if (w->prev_index > 0 &&
        (c->configuration.n_servers != 1 ||
         c->configuration.servers[0].id != w->prev_index)) {
        return false;
    }
    for (size_t i = 0; i < c->n_entries; i++) {
        raft_index index = w->prev_index + i + 1;

        if (!entry_is_right(&c->entries[i], index, w->terms[index])) {
            return false;
        }
    }
    return true;
}

/* ---- steps: done to the store, and to the model -------------------------- */

static inline enum raft_store_status
open_with(struct disk *d, unsigned wal_pages, struct raft_store **s)
{
    struct raft_store_options options = {.path = DB,
                                         .vfs = disk_vfs(d),
                                         .cluster_id = 7,
                                         .member_id = 3,
                                         .create = true,
                                         .wal_pages = wal_pages};

    return raft_store_open(&options, s, error, sizeof error);
}

static inline enum raft_store_status open_store(struct disk *d,
                                                struct raft_store **s)
{
    return open_with(d, 16, s);
}

static inline struct raft_store *open_ok_with(struct disk *d,
                                              unsigned wal_pages)
{
    struct raft_store *s;
    enum raft_store_status st = open_with(d, wal_pages, &s);

    ck_assert_msg(st == RAFT_STORE_OK, "%s", error);
    return s;
}

static inline struct raft_store *open_ok(struct disk *d)
{
    return open_ok_with(d, 16);
}

/* One transaction: truncate at truncate_from (0: no), then append n entries. */
static inline enum raft_store_status write_entries(struct raft_store *s,
                                                   struct wanted *w,
                                                   raft_index truncate_from,
                                                   size_t n, raft_term term)
{
    struct raft_entry entries[64];
    struct raft_store_batch b = {.truncate_from = truncate_from,
                                 .entries = entries,
                                 .n_entries = n,
                                 .hard_state = &w->hard_state};
    enum raft_store_status st;

    ck_assert(n <= 64 && w->last_index + n < LOG_MAX);
    if (truncate_from != 0) {
        w->last_index = truncate_from - 1;
    }
    for (size_t i = 0; i < n; i++) {
        entries[i] = make_entry(w->last_index + 1, term);
        w->terms[++w->last_index] = term;
    }
    w->hard_state.term = term;
    w->hard_state.voted_for = term % 3 + 1;
    w->hard_state.commit = w->prev_index;
    st = raft_store_write(s, &b, 1);
    for (size_t i = 0; i < n; i++) {
        raft_mem_free((void *)entries[i].data);
    }
    return st;
}

static inline enum raft_store_status compact(struct raft_store *s,
                                             struct wanted *w, raft_index index,
                                             size_t n_max, size_t *left)
{
    struct raft_server server = {.id = index, .role = RAFT_VOTER};
    struct raft_configuration c = {.servers = &server, .n_servers = 1};

    if (index > w->prev_index) {
        w->prev_index = index;
        w->prev_term = w->terms[index];
    }
    return raft_store_compact(s, index, &c, n_max, left);
}

static inline bool store_holds(struct raft_store *s, const struct wanted *w)
{
    struct raft_store_content c;
    enum raft_store_status st = raft_store_load(s, &c);
    bool right;

    ck_assert_msg(st == RAFT_STORE_OK, "%s", raft_store_error(s));
    right = content_is(&c, w);
    raft_store_content_release(&c);
    return right;
}

/*
 * Open the log, and compare it with a and with b, which may be NULL. Returns
 * 'a' or 'b' for the one that matches.
 */
static inline char open_and_compare(struct disk *d, const struct wanted *a,
                                    const struct wanted *b)
{
    struct raft_store *s = open_ok(d);
    char which = store_holds(s, a)                   ? 'a'
                 : b != nullptr && store_holds(s, b) ? 'b'
                                                     : '?';

    raft_store_close(s);
    return which;
}

#endif
