/*
 * salvage.c - reads a corrupt raft.db row by row, and verifies its entries.
 */
#include "raft/store/salvage.h"

#include <stdio.h>

#include "raft/base.h"
#include "raft/store/internal.h"

/* ---- verifying ----------------------------------------------------------- */

/*
 * Returns true if e has the checksum `after`, given that the previous entry has
 * the checksum `before`.
 */
static bool links(uint64_t before, const struct raft_entry *e, uint64_t after)
{
    return e != nullptr && e->type != 0 &&
           raft_entry_checksum(before, e) == after;
}

static const struct raft_entry *find(const struct raft_entry *entries, size_t n,
                                     raft_index index)
{
    return n > 0 && index - entries[0].index < n
               ? &entries[index - entries[0].index]
               : nullptr;
}

/*
 * Verify *own against the checksum before it. If that fails but offered fits,
 * replace *own with a copy of offered. Returns false if neither fits.
 */
static bool verify(uint64_t before, struct raft_entry *own,
                   const struct raft_entry *offered)
{
    uint64_t checksum = own->checksum;

    if (links(before, own, checksum)) {
        return true;
    }
    if (!links(before, offered, checksum)) {
        return false;
    }
    raft_mem_free((void *)own->data);
    *own = *offered;
    own->checksum = checksum;
    store_copy_data(own);
    return true;
}

/*
 * Verify the entry s->wanted. The entry and the checksum before it may each
 * come from our own log or from the offered entries.
 */
static bool verify_wanted(struct raft_store_salvage *s,
                          const struct raft_entry *offered, size_t n)
{
    size_t place = (size_t)(s->wanted - s->log.first_prev_index - 1);
    struct raft_entry *own = &s->log.entries[place];
    const struct raft_entry *other = find(offered, n, s->wanted);
    const struct raft_entry *before = find(offered, n, s->wanted - 1);

    ASSERT(place < s->log.n_entries);
    if (place == 0) {
        return verify(s->log.first_prev_checksum, own, other);
    }
    if (before != nullptr && verify(before->checksum, own, other)) {
        own[-1].checksum = before->checksum;
        return true;
    }
    return verify(own[-1].checksum, own, other);
}

bool raft_store_salvage_offer(struct raft_store_salvage *s,
                              const struct raft_entry *offered, size_t n)
{
    raft_index was = s->wanted;

    ASSERT(s->has_end || s->wanted == 0);
    while (s->wanted > s->log.first_prev_index &&
           verify_wanted(s, offered, n)) {
        s->wanted--;
    }
    if (s->wanted == s->log.first_prev_index) {
        s->wanted = 0;
    }
    return s->wanted < was;
}

void raft_store_salvage_give_up(struct raft_store_salvage *s)
{
    struct raft_store_content *log = &s->log;
    uint64_t checksum = log->first_prev_checksum;
    size_t n = 0;

    while (n < log->n_entries &&
           links(checksum, &log->entries[n], log->entries[n].checksum)) {
        checksum = log->entries[n++].checksum;
    }
    while (log->n_entries > n) {
        raft_mem_free((void *)log->entries[--log->n_entries].data);
    }
    s->has_end = false;
    s->wanted = 0;
}

/* ---- reading ------------------------------------------------------------- */

/*
 * Returns true if a read succeeded. After corruption the store is made usable
 * for the next read; any other failure remains set in file->failed.
 */
static bool is_intact(struct raft_store *file, enum raft_store_status st)
{
    if (st == RAFT_STORE_CORRUPT) {
        file->failed = RAFT_STORE_OK;
        for (int i = 0; i < N_STATEMENTS; i++) {
            /* Ignore the result, which only repeats the error. */
            (void)sqlite3_reset(file->statements[i]);
        }
    }
    return st == RAFT_STORE_OK;
}

/*
 * Read the start of the log. If that row is corrupt, returns false, and the log
 * is assumed to start with entry 1. The checksum of that entry will show
 * whether it does.
 */
static bool read_start(struct raft_store *file, struct raft_store_content *log)
{
    const struct compacted *c = &file->compacted;

    if (!is_intact(file, store_get_compacted(file)) ||
        (c->index > 0 &&
         !raft_configuration_decode(&log->configuration, c->configuration,
                                    c->configuration_size))) {
        return false;
    }
    log->first_prev_index = c->index;
    log->first_prev_term = c->term;
    log->first_prev_checksum = c->checksum;
    return true;
}

/*
 * Each entry is looked up separately, since a scan would stop at a corrupt
 * page.
 */
static struct raft_entry read_entry(struct raft_store *file, raft_index index)
{
    const struct raft_entry missing = {.index = index};
    struct store_cursor place;
    struct raft_entry e;
    uint64_t checksum;
    bool found = false;

    if (is_intact(file, store_scan(file, index, &place)) &&
        is_intact(file, store_scan_next(file, &place, &e, &checksum, &found)) &&
        found && e.index == index) {
        e.checksum = checksum;
        store_copy_data(&e);
    } else {
        e = missing;
    }
    /* Ignore the result, which only repeats an earlier error. */
    (void)sqlite3_reset(file->statements[SQL_SCAN]);
    return e;
}

/*
 * Read to the end of the log or, if that is unknown, to the first missing
 * entry.
 */
static void read_entries(struct raft_store *file, struct raft_store_salvage *s)
{
    struct raft_store_content *log = &s->log;
    size_t capacity = 0;

    for (raft_index i = log->first_prev_index + 1;
         file->failed == RAFT_STORE_OK &&
         (!s->has_end || i <= file->last_index);
         i++) {
        struct raft_entry e = read_entry(file, i);

        if (e.type == 0 && !s->has_end) {
            raft_mem_free((void *)e.data);
            break;
        }
        if (log->n_entries == capacity) {
            capacity = 2 * capacity + 64;
            log->entries = raft_mem_realloc(log->entries, capacity, sizeof(e));
        }
        log->entries[log->n_entries++] = e;
    }
}

static void read_log(struct raft_store *file, bool is_current,
                     struct raft_store_salvage *s)
{
    struct raft_store_content *log = &s->log;
    bool has_start = read_start(file, log);

    if (is_intact(file, store_get_state(file))) {
        log->hard_state = file->hard_state;
        log->abstain_term = file->abstain_term;
        s->has_end = is_current && has_start &&
                     file->last_index >= log->first_prev_index;
    }
    read_entries(file, s);
    if (!s->has_end) {
        raft_store_salvage_give_up(s);
    } else if (log->n_entries > 0) {
        log->entries[log->n_entries - 1].checksum = file->last_checksum;
        s->wanted = log->first_prev_index + log->n_entries;
        (void)raft_store_salvage_offer(s, nullptr, 0);
    }
}

bool raft_store_salvage_read(const struct raft_store_options *options,
                             bool is_current, struct raft_store_salvage *out,
                             char *error, size_t error_size)
{
    struct raft_store *file;
    enum raft_store_status st = store_open_unchecked(options, &file);
    bool ok;

    *out = (struct raft_store_salvage){};
    if (is_intact(file, st) &&
        is_intact(file, store_prepare_statements(file))) {
        read_log(file, is_current, out);
    }
    ok = file->failed == RAFT_STORE_OK;
    if (!ok) {
        (void)snprintf(error, error_size, "%s", raft_store_error(file));
        raft_store_content_release(&out->log);
    }
    raft_store_close(file);
    return ok;
}

/* The entry that begins a term has no data, and often ends the log of a member
 * that was stopped cleanly. */
bool raft_store_has_no_data_after(const char *path, raft_index index)
{
    struct raft_store *file = raft_mem_alloc(1, sizeof(*file));
    bool has_none;

    file->path = raft_mem_alloc(1, 1); /* no error is reported */
    file->ids_from_file = true;
    has_none = sql_open_read_only(path, false, &file->db) &&
               sqlite3_busy_timeout(file->db, 0) == SQLITE_OK &&
               store_prepare_statements(file) == RAFT_STORE_OK &&
               store_check_meta(file) == RAFT_STORE_OK &&
               store_get_state(file) == RAFT_STORE_OK;
    while (has_none && index < file->last_index) {
        struct raft_entry e = read_entry(file, ++index);

        has_none = e.type != 0 && e.size == 0;
        if (e.size > 0) {
            raft_mem_free((void *)e.data);
        }
    }
    raft_store_close(file);
    return has_none;
}
