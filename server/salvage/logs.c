/*
 * logs.c - reads the logs, and applies Raft's commit rule to them.
 *
 * An intact entry proves little: it may be an uncommitted entry of a former
 * leader, or come from an outdated page. So only "verified" entries are
 * trusted: those that are linked by their checksums to the end of their log
 * (see raft/store/salvage.h).
 */
#include "server/salvage/logs.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "proto/base/fdwrite.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/log/metadata.h"

static_assert(PAGE_BYTES == RAFT_STORE_PAGE_SIZE,
              "disk.h cannot read the WAL of raft.db");

#define COPY_BYTES (16 * PAGE_BYTES)

/* ---- one log ------------------------------------------------------------- */

static raft_index last_index(const struct member_log *log)
{
    return log->read.log.first_prev_index + log->read.log.n_entries;
}

/* Returns NULL if the log has no entry there. The entry may be corrupt. */
static const struct raft_entry *entry_at(const struct member_log *log,
                                         raft_index index)
{
    const struct raft_store_content *c = &log->read.log;

    if (index <= c->first_prev_index || index > last_index(log)) {
        return nullptr;
    }
    return &c->entries[index - c->first_prev_index - 1];
}

/* Returns NULL unless the checksum of the entry at this index is verified. */
static const struct raft_entry *verified_at(const struct member_log *log,
                                            raft_index index)
{
    bool is_verified = log->read.has_end && index >= log->read.wanted;

    return is_verified ? entry_at(log, index) : nullptr;
}

/* The term of the last entry. If that entry is corrupt, the result is the term
 * of the member, which is an upper bound. */
static raft_term last_term(const struct member_log *log)
{
    const struct raft_store_content *c = &log->read.log;

    if (c->n_entries == 0) {
        return c->first_prev_term;
    }
    return log->read.wanted == last_index(log)
               ? c->hard_state.term
               : c->entries[c->n_entries - 1].term;
}

/* Only the first reason is logged. */
static void mark_end_uncertain(struct member_log *log, const char *reason)
{
    if (log->has_all_entries) {
        log_line(LOG_WARN, "%s: the Raft log may have lost its tail: %s",
                 log->directory, reason);
    }
    log->has_all_entries = false;
}

/* Copy a file of the directory, with zeros for unreadable sectors. A missing
 * file gives an empty copy. Returns false if a sector was unreadable. */
static bool copy_file(const char *directory, const char *name, const char *to)
{
    char *from = mem_printf("%s/%s", directory, name);
    int in = open(from, O_RDONLY | O_CLOEXEC), out;
    bool is_readable = true;
    uint64_t size;
    uint8_t bytes[COPY_BYTES];

    if (in < 0 && errno != ENOENT) {
        log_die("cannot open %s: %s", from, strerror(errno));
    }
    size = disk_file_size(in);
    files_remove_unsynced(to); /* it might be a link to a source file */
    out = open(to, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (out < 0) {
        log_die("cannot create %s: %s", to, strerror(errno));
    }
    for (uint64_t at = 0; at < size; at += COPY_BYTES) {
        size_t n = (size_t)MIN(size - at, COPY_BYTES);

        is_readable &= disk_read(in, bytes, n, at);
        if (fdwrite_all(out, bytes, n) != 0) {
            log_die("cannot write %s: %s", to, strerror(errno));
        }
    }
    if (in >= 0) {
        close(in);
    }
    close(out);
    free(from);
    return is_readable;
}

static bool is_intact_wal(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool is_intact;

    if (fd < 0) {
        log_die("cannot open %s: %s", path, strerror(errno));
    }
    is_intact = disk_summarize_wal(fd).is_intact;
    close(fd);
    return is_intact;
}

/* Open the copy as pawld does, which detects corruption in the middle of the
 * WAL, and then read as much of it as possible. */
static void read_copy(struct member_log *log, const char *path)
{
    const struct raft_store_options options = {
        .path = path, .ids_from_file = true, .wal_pages = 1};
    struct raft_store *store;
    char error[512];
    enum raft_store_status st =
        raft_store_open(&options, &store, error, sizeof(error));

    if (st == RAFT_STORE_OK) {
        log->cluster_id = raft_store_cluster_id(store);
        log->member_id = raft_store_member_id(store);
        raft_store_close(store);
    } else if (st == RAFT_STORE_FULL) {
        log_die("%s", error);
    } else {
        mark_end_uncertain(log, "raft.db is missing, or cannot be opened");
    }
    /*
     * The row that records the end of the log may be outdated, but what it says
     * was true once. That is enough to verify entries.
     */
    if (!raft_store_salvage_read(
            &(struct raft_store_options){.path = path,
                                         .cluster_id = log->cluster_id,
                                         .member_id = log->member_id},
            true, &log->read, error, sizeof(error))) {
        log->read = (struct raft_store_salvage){};
    }
    if (!log->read.has_end) {
        mark_end_uncertain(log, "its first or last index is corrupt");
    }
}

/* Let the logs replace each other's corrupt entries, as running members do. */
static void repair_logs(struct logs *logs)
{
    for (bool made_progress = true; made_progress;) {
        made_progress = false;
        for (size_t i = 0; i < logs->n; i++) {
            for (size_t k = 0; k < logs->n; k++) {
                const struct raft_store_content *c = &logs->list[k]->read.log;

                made_progress |= i != k && raft_store_salvage_offer(
                                               &logs->list[i]->read, c->entries,
                                               c->n_entries);
            }
        }
    }
}

struct member_log *logs_add(struct logs *logs, const char *directory,
                            const char *scratch)
{
    struct member_log *log = mem_alloc(1, sizeof(*log));
    const struct raft_store_content *c = &log->read.log;
    char *scratch_wal = mem_printf("%s-wal", scratch);
    /* In the copy, unreadable frames at the end would look like old ones. */
    bool has_intact_wal = copy_file(directory, "raft.db-wal", scratch_wal) &&
                          is_intact_wal(scratch_wal);
    struct metadata metadata;

    /* The checksums of the entries reveal unreadable sectors of this file. */
    (void)copy_file(directory, "raft.db", scratch);
    /* The file is only a second copy, and the result is zero without it. */
    (void)metadata_read(directory, &metadata);
    *log = (struct member_log){.directory = mem_strdup(directory),
                               .cluster_id = metadata.cluster_id,
                               .member_id = metadata.member_id,
                               .has_all_entries = true};
    read_copy(log, scratch);
    /* pawld accepts a WAL that ends with an incomplete write, because a crash
     * can cause that. But corruption can look the same. */
    if (!has_intact_wal) {
        mark_end_uncertain(log, "raft.db-wal is missing, truncated or corrupt");
    }
    if (metadata_is_newer(&metadata, &c->hard_state)) {
        mark_end_uncertain(log, "the metadata file is newer than raft.db");
    }
    /* See rule 2 in server/recovery/README.md. */
    if (c->abstain_term > 0 && (last_term(log) < c->abstain_term ||
                                log->read.wanted == last_index(log))) {
        mark_end_uncertain(
            log,
            "the log was repaired, and the member has not caught up since");
    }
    files_remove_unsynced(scratch_wal);
    files_remove_unsynced(scratch);
    free(scratch_wal);
    ARRAY_APPEND(logs->list, logs->n, log);
    /* A member compacts only entries that it has applied. */
    ARRAY_APPEND(
        logs->applied, logs->n_applied,
        (struct entry_id){c->first_prev_index, c->first_prev_checksum});
    repair_logs(logs);
    return log;
}

void logs_record_state(struct logs *logs, struct member_log *log,
                       const struct changeset *state)
{
    const struct raft_entry *e = verified_at(log, state->index);

    ARRAY_APPEND(logs->applied, logs->n_applied,
                 (struct entry_id){state->index, state->checksum});
    if (state->index > last_index(log) ||
        (e != nullptr && e->checksum != state->checksum)) {
        mark_end_uncertain(
            log, "the log is missing an entry that was applied to state.db");
    }
}

raft_index logs_last_applied(const struct logs *logs)
{
    raft_index index = 0;

    for (size_t i = 0; i < logs->n_applied; i++) {
        index = MAX(index, logs->applied[i].index);
    }
    return index;
}

void logs_release(struct logs *logs)
{
    for (size_t i = 0; i < logs->n; i++) {
        raft_store_content_release(&logs->list[i]->read.log);
        free(logs->list[i]->directory);
        free(logs->list[i]);
    }
    free(logs->list);
    free(logs->applied);
}

/* ---- all logs ------------------------------------------------------------ */

/*
 * A position in the log: an entry, and the newest configuration up to and
 * including it.
 */
struct log_position {
    raft_index index;
    raft_term term;
    uint64_t checksum;
    struct slice configuration;
};

typedef bool member_test(const struct logs *logs, raft_id member,
                         const struct log_position *p);

/* Does the test hold for a majority of the voters at p? A joint configuration
 * needs a majority of the old and of the new voters (§4.3). */
static bool holds_for_quorum(const struct logs *logs, member_test *test,
                             const struct log_position *p)
{
    struct raft_configuration c;
    int old_margin = 0, new_margin = 0;

    if (!raft_configuration_decode(&c, p->configuration.data,
                                   p->configuration.size)) {
        return false;
    }
    for (size_t i = 0; i < c.n_servers; i++) {
        enum raft_server_role role = c.servers[i].role;
        int vote = test(logs, c.servers[i].id, p) ? 1 : -1;

        if (role != RAFT_LEARNER && role != RAFT_VOTER_JOINING) {
            old_margin += vote;
        }
        if (role == RAFT_VOTER || role == RAFT_VOTER_JOINING) {
            new_margin += vote;
        }
    }
    raft_configuration_release(&c);
    return old_margin > 0 && new_margin > 0;
}

static bool has_entry(const struct member_log *log,
                      const struct log_position *p)
{
    const struct raft_entry *e = verified_at(log, p->index);

    return e != nullptr && e->checksum == p->checksum;
}

/* An entry that a majority has stored in the term of that entry is committed.
 * If they have stored it in a later term, another leader can still overwrite it
 * (§3.6.2, figure 3.7). */
static bool has_stored_in_its_term(const struct logs *logs, raft_id member,
                                   const struct log_position *p)
{
    for (size_t i = 0; i < logs->n; i++) {
        const struct member_log *log = logs->list[i];

        if (log->member_id == member && has_entry(log, p) &&
            log->read.log.hard_state.term == p->term) {
            return true;
        }
    }
    return false;
}

static bool is_committed(const struct logs *logs, const struct log_position *p)
{
    for (size_t i = 0; i < logs->n_applied; i++) {
        if (logs->applied[i].index == p->index &&
            logs->applied[i].checksum == p->checksum) {
            return true;
        }
    }
    for (size_t i = 0; i < logs->n; i++) {
        const struct member_log *log = logs->list[i];

        if (has_entry(log, p) && p->index <= log->read.log.hard_state.commit) {
            return true;
        }
    }
    return holds_for_quorum(logs, has_stored_in_its_term, p);
}

/*
 * Follow one log from *p for as long as its entries continue the checksum
 * chain, and move *p to the last of them that is committed. All entries before
 * it are committed too.
 */
static void advance(const struct logs *logs, const struct member_log *log,
                    struct log_position *p)
{
    struct log_position next = *p;
    const struct raft_entry *e;

    while ((e = entry_at(log, next.index + 1)) != nullptr &&
           raft_entry_checksum(next.checksum, e) == e->checksum) {
        next = (struct log_position){e->index, e->term, e->checksum,
                                     e->type == RAFT_ENTRY_CONFIG
                                         ? (struct slice){e->data, e->size}
                                         : next.configuration};
        if (is_committed(logs, &next)) {
            *p = next;
        }
    }
}

/* Has this member certainly acknowledged no entry that could follow p? Entries
 * of an earlier term cannot follow it. The member may have several logs, if
 * there are several copies of its directory. */
static bool has_nothing_after(const struct logs *logs, raft_id member,
                              const struct log_position *p)
{
    bool has_log = false;

    for (size_t i = 0; i < logs->n; i++) {
        const struct member_log *log = logs->list[i];

        if (log->member_id != member) {
            continue;
        }
        if (!log->has_all_entries || last_term(log) > p->term ||
            (last_term(log) == p->term && last_index(log) > p->index)) {
            return false;
        }
        has_log = true;
    }
    return has_log;
}

/* Each committed entry is in the logs of a quorum, and any two quorums overlap.
 * The commit indexes are compared too, since a log may be an old copy. */
static bool is_last_committed(const struct logs *logs,
                              const struct log_position *p)
{
    for (size_t i = 0; i < logs->n; i++) {
        if (logs->list[i]->read.log.hard_state.commit > p->index) {
            return false;
        }
    }
    return holds_for_quorum(logs, has_nothing_after, p);
}

struct continuation logs_continue(const struct logs *logs,
                                  const struct position *from)
{
    struct log_position p = {from->state.index, from->state.term,
                             from->state.checksum, from->configuration};
    struct continuation c = {};
    size_t capacity = 0, n_before;

    do {
        n_before = c.n;
        for (size_t i = 0; i < logs->n; i++) {
            raft_index index = p.index;

            advance(logs, logs->list[i], &p);
            while (index < p.index) {
                ARRAY_PUSH(c.entries, c.n, capacity,
                           entry_at(logs->list[i], ++index));
            }
        }
    } while (c.n > n_before);
    c.is_complete = is_last_committed(logs, &p);
    return c;
}
