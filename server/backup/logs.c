/*
 * logs.c - reads each log with the code of a start, and joins their entries.
 *
 * The checksum of an entry includes that of the entry before it. So an entry
 * that fits continues the same history, whichever log it is taken from.
 */
#include "server/backup/logs.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/statedb/pages.h"

_Static_assert(PAGES_BYTES == RAFT_STORE_PAGE_SIZE,
               "pages.h cannot read the WAL of raft.db");

#define COPY_BYTES (16 * PAGES_BYTES)

/* ---- one log ------------------------------------------------------------- */

/* Note that the log may lack acknowledged entries. Only the first reason is
 * logged. */
static void distrust_end(struct member_log *log, const char *reason)
{
    /* The errors of the store begin with the path of the temporary copy. */
    size_t n = strlen(log->dir.raft_path);
    bool has_path = strncmp(reason, log->dir.raft_path, n) == 0;

    if (log->is_complete) {
        log_line(LOG_WARN, "salvage: %s: the log may have lost its end: %s%s",
                 log->dir.path, has_path ? "raft.db" : "",
                 has_path ? reason + n : reason);
    }
    log->is_complete = false;
}

/* Unreadable sectors become zeros. Returns 0, or an errno. */
static int copy_bytes(int in, int out)
{
    uint8_t bytes[COPY_BYTES];
    struct stat st;

    if (fstat(in, &st) != 0) {
        return errno;
    }
    for (off_t at = 0; at < st.st_size; at += COPY_BYTES) {
        size_t size = (size_t)MIN(st.st_size - at, COPY_BYTES);
        ssize_t written;

        pages_read_bytes(in, bytes, size, (uint64_t)at);
        written = write(out, bytes, size);
        if (written < 0) {
            return errno;
        }
        if ((size_t)written < size) {
            return ENOSPC;
        }
    }
    return 0;
}

/* Returns 0, or an errno. */
static int copy_to_path(int in, const char *to)
{
    int out = open(to, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    int error;

    if (out < 0) {
        return errno;
    }
    error = copy_bytes(in, out);
    if (close(out) != 0 && error == 0) {
        error = errno;
    }
    return error;
}

/* If the file is missing, so is its copy. */
static void copy_file(const char *from, const char *to)
{
    int in = open(from, O_RDONLY | O_CLOEXEC);
    int error;

    if (in < 0 && errno == ENOENT) {
        files_remove_unsynced(to); /* an earlier salvage may have left it */
        return;
    }
    error = in < 0 ? errno : copy_to_path(in, to);
    if (error != 0) {
        log_die("salvage: cannot copy %s to %s: %s", from, to, strerror(error));
    }
    close(in);
}

/*
 * The rule "whole WAL". A crash can leave a WAL that is empty, or that ends
 * with an incomplete write, so a start accepts that. But damage can look the
 * same, so a salvage does not promise that such a log is complete. For example,
 * raft.db was copied without raft.db-wal.
 *
 * Returns NULL, or the reason for the doubt.
 */
static const char *doubt_wal(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct wal_survey w = pages_survey_wal(fd);

    if (fd >= 0) {
        close(fd);
    }
    if (!w.has_header || w.is_truncated) {
        return "raft.db-wal is missing, truncated or without a header";
    }
    if (w.n_valid < w.n_frames) {
        return "raft.db-wal ends with an incomplete or damaged write";
    }
    return NULL;
}

/* Open the copy as a start does, which also finds the ids. */
static void read_copy(struct member_log *log)
{
    struct datadir *d = &log->dir;
    struct raft_store_options options;
    struct finding f;
    bool opens;

    d->config.wal_pages = 1;   /* nothing is written, so no space is needed */
    (void)inspect_metadata(d); /* raft.db has the ids too */
    f = inspect_log_file(d);
    opens = d->store != NULL;
    raft_store_close(d->store);
    d->store = NULL;
    options = inspect_log_options(d);
    if (!opens) {
        distrust_end(log, f.text);
    }
    if (!raft_store_salvage_read(&options, opens, &log->read, f.text,
                                 sizeof(f.text))) {
        log->read = (struct raft_store_salvage){0};
        distrust_end(log, f.text);
    }
    if (!log->read.has_end) {
        distrust_end(log, "the row with its last index is damaged");
    }
}

/* Logs are compared by the term of their last entry, so it must be known. */
static void find_last_term(struct member_log *log)
{
    const struct raft_store_content *c = &log->read.log;
    uint64_t before = c->first_prev_checksum;
    bool is_last_intact = true, is_term_known;

    log->last_term = c->first_prev_term;
    for (size_t i = 0; i < c->n_entries; i++) {
        const struct raft_entry *e = &c->entries[i];

        is_last_intact = raft_entry_checksum(before, e) == e->checksum;
        if (is_last_intact) {
            log->last_term = e->term;
        }
        before = e->checksum;
    }
    /* The term of a damaged last entry lies between that of the last intact
     * entry and that of the member. So it is known if these two are equal. */
    is_term_known = is_last_intact || log->last_term >= c->hard_state.term;
    if (!is_term_known) {
        distrust_end(log, "the term of its last entry is unknown");
    }
    /* See rule 2 in server/recovery/README.md. */
    if (log->last_term < c->abstain_term) {
        distrust_end(log, "it was repaired, and has not caught up since");
    }
}

/* Is the log more up to date than one that ends with this entry (§3.6.1)? */
static bool ends_after(const struct member_log *log, raft_term term,
                       raft_index index)
{
    if (log->last_term != term) {
        return log->last_term > term;
    }
    return inspect_last_index(&log->read.log) > index;
}

static void insert_in_order(struct logs *logs, struct member_log *log)
{
    raft_index last_index = inspect_last_index(&log->read.log);
    size_t place = 0;

    while (place < logs->n &&
           ends_after(logs->list[place], log->last_term, last_index)) {
        place++;
    }
    ARRAY_INSERT(logs->list, logs->n, place, log);
}

struct member_log *logs_add(struct logs *logs, const char *directory,
                            const char *scratch)
{
    struct member_log *log = mem_alloc(1, sizeof(*log));
    char *path = mem_printf("%s/raft.db", directory);
    char *wal = mem_printf("%s-wal", path);
    char *scratch_wal = mem_printf("%s-wal", scratch);
    const char *doubt;

    log->dir.path = mem_strdup(directory);
    log->dir.raft_path = mem_strdup(scratch);
    log->is_complete = true;
    copy_file(path, scratch);
    copy_file(wal, scratch_wal);
    doubt = doubt_wal(scratch_wal); /* before SQLite changes the copy */
    read_copy(log);
    if (doubt != NULL) {
        distrust_end(log, doubt);
    }
    find_last_term(log);
    /* The file "metadata" may show lost writes, even without a state.db. */
    logs_compare(logs, log, (struct last_applied){0});
    insert_in_order(logs, log);
    files_remove_unsynced(scratch_wal);
    files_remove_unsynced(scratch);
    free(scratch_wal);
    free(wal);
    free(path);
    return log;
}

/* Is it certain that the log has the right checksum at this index? */
static bool is_verified(const struct member_log *log, raft_index index)
{
    return log->read.has_end && index >= log->read.wanted;
}

void logs_compare(struct logs *logs, struct member_log *log,
                  struct last_applied applied)
{
    struct finding f = inspect_lost_writes(&log->dir, &log->read.log, applied);

    logs->applied_term = MAX(logs->applied_term, applied.term);
    if (f.kind != FOUND_NOTHING) {
        distrust_end(log, f.text);
    }
    if (is_verified(log, applied.index) &&
        inspect_histories_differ(&log->read.log, applied)) {
        distrust_end(log, "state.db has another history, so one of the two "
                          "files is a copy from another time");
    }
}

void logs_release(struct logs *logs)
{
    for (size_t i = 0; i < logs->n; i++) {
        raft_store_content_release(&logs->list[i]->read.log);
        datadir_release(&logs->list[i]->dir);
        free(logs->list[i]);
    }
    free(logs->list);
}

/* ---- all logs ------------------------------------------------------------ */

/* Returns NULL if the log has no entry there. */
static const struct raft_entry *entry_at(const struct member_log *log,
                                         raft_index index)
{
    const struct raft_store_content *c = &log->read.log;

    if (index <= c->first_prev_index || index > inspect_last_index(c)) {
        return NULL;
    }
    return &c->entries[index - c->first_prev_index - 1];
}

/*
 * The rule "final entry": an entry counts only if no later leader is known to
 * have replaced it. For example, entry 9 of the newest log is damaged, and the
 * log of a former leader has another entry 9, which was never committed. A
 * state.db can show a later leader than all logs.
 */
static bool is_final(const struct logs *logs, const struct member_log *from,
                     const struct raft_entry *e)
{
    const struct member_log *newest = logs->list[0];
    const struct raft_entry *same = entry_at(newest, e->index);
    raft_term last_term = MAX(newest->last_term, logs->applied_term);
    bool is_committed = e->index <= from->read.log.hard_state.commit;
    bool is_of_last_leader = e->term >= last_term;
    bool is_in_last_leaders_log =
        newest->last_term == last_term && same != NULL &&
        is_verified(newest, e->index) && same->checksum == e->checksum;

    return is_committed || is_of_last_leader || is_in_last_leaders_log;
}

/* Does an intact entry of the log follow this index and checksum? */
static bool continues(const struct member_log *log, raft_index index,
                      uint64_t checksum)
{
    const struct raft_entry *e = entry_at(log, index + 1);

    return e != NULL && raft_entry_checksum(checksum, e) == e->checksum;
}

/* Returns the preferred log if it continues, or else the most up-to-date log
 * that does, or NULL. */
static const struct member_log *
log_that_continues(const struct logs *logs, const struct member_log *preferred,
                   raft_index index, uint64_t checksum)
{
    if (continues(preferred, index, checksum)) {
        return preferred;
    }
    for (size_t i = 0; i < logs->n; i++) {
        if (continues(logs->list[i], index, checksum)) {
            return logs->list[i];
        }
    }
    return NULL;
}

/* Consecutive entries, each of which fits the one before it. */
struct chain {
    const struct raft_entry **entries; /* they belong to the logs */
    size_t n;
    size_t n_final;      /* the first n_final of them may be applied */
    raft_term last_term; /* 0 if there is no entry */
};

/* Follow the preferred log from the entry with this index and checksum. The
 * other logs fill its gaps and continue it. The caller frees the array. */
static struct chain follow(const struct logs *logs,
                           const struct member_log *preferred, raft_index index,
                           uint64_t checksum)
{
    const struct member_log *log =
        log_that_continues(logs, preferred, index, checksum);
    struct chain chain = {0};
    size_t capacity = 0;

    while (log != NULL) {
        const struct raft_entry *e = entry_at(log, index + 1);

        /* The store's salvage gives even a damaged entry its right index. */
        ASSERT(e != NULL && e->index == index + 1);
        ARRAY_PUSH(chain.entries, chain.n, capacity, e);
        chain.last_term = e->term;
        /* The checksum of a final entry confirms all entries before it. */
        if (is_final(logs, log, e)) {
            chain.n_final = chain.n;
        }
        index = e->index;
        log = log_that_continues(logs, preferred, index, e->checksum);
    }
    return chain;
}

/* Both chains begin at the same index. If they also end alike, they have the
 * same entries, but the log of one may show more of them as committed. */
static bool is_better(const struct chain *a, const struct chain *b)
{
    if (a->last_term != b->last_term) {
        return a->last_term > b->last_term;
    }
    if (a->n != b->n) {
        return a->n > b->n;
    }
    return a->n_final > b->n_final;
}

/*
 * The rule "newest chain": each log is followed in turn, and the chain with the
 * most up-to-date end is used, as in an election (§3.6.1). The order of the
 * logs cannot decide this, because damage can hide the last term of a log, and
 * a lost write can leave an outdated page in the newest one. For example, such
 * a page has entry 9 of a former leader. It fits entry 8, but no entry of a
 * later term fits it, so the chain with the entry 9 of another log wins.
 */
const struct raft_entry **logs_continue(const struct logs *logs,
                                        raft_index index, uint64_t checksum,
                                        size_t *n)
{
    struct chain best = {0};

    for (size_t i = 0; i < logs->n; i++) {
        struct chain chain = follow(logs, logs->list[i], index, checksum);

        if (is_better(&chain, &best)) {
            free(best.entries);
            best = chain;
        } else {
            free(chain.entries);
        }
    }
    *n = best.n_final;
    return best.entries;
}

bool logs_end_after(const struct logs *logs, raft_term term, raft_index index)
{
    return logs->n > 0 && ends_after(logs->list[0], term, index);
}

bool logs_have_all_of(const struct logs *logs, raft_id member)
{
    for (size_t i = 0; i < logs->n; i++) {
        if (logs->list[i]->is_complete &&
            logs->list[i]->dir.member_id == member) {
            return true;
        }
    }
    return false;
}
