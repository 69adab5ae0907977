/*
 * founding.c - builds the founding entries, and writes a member's first log.
 */
#include "server/recovery/founding.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"
#include "server/state/membership.h"
#include "server/statedb/statedb.h"

/* No leader has this term: the first election is for the next one. */
#define FOUNDING_TERM 1
#define NOTE_KIND "pawl-first-start-2"
#define DRAFT "first-log.db"

/* docs/recovery.md, "Revisions after a recovery", has the reasons. */
#define CLOCK_START_S 1735689600 /* 2025-01-01 */
#define CLOCK_REVISIONS_PER_S 50000
#define STEP_WITHOUT_CLOCK 1000000000

/* ---- the entries --------------------------------------------------------- */

int64_t founding_clock_revision(struct timespec now)
{
    return ((int64_t)now.tv_sec - CLOCK_START_S) * CLOCK_REVISIONS_PER_S +
           now.tv_nsec / (1000000000 / CLOCK_REVISIONS_PER_S);
}

/* Clients may have seen revisions that the recovered data does not have. */
static void encode_skip(int64_t newest, struct buffer *out)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__SkipRevisions skip =
        PAWL__COMMAND__V1__SKIP_REVISIONS__INIT;
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    skip.revision = founding_clock_revision(now);
    if (skip.revision <= newest) {
        skip.n_min = STEP_WITHOUT_CLOCK;
        log_line(LOG_WARN,
                 "the new revision, %" PRId64 ", is ahead of the one that the "
                 "clock gives, %" PRId64 ": check the clock. A later restore "
                 "may repeat revisions and fencing tokens, unless it gets a "
                 "large enough --bump-revision",
                 newest + skip.n_min, skip.revision);
    }
    c.by_member = true;
    c.time = (uint32_t)now.tv_sec;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_SKIP_REVISIONS;
    c.skip_revisions = &skip;
    buffer_reserve(out, pawl__command__v1__command__get_packed_size(&c));
    out->size = pawl__command__v1__command__pack(&c, out->data);
}

void founding_encode(const struct member *voters, size_t n, struct buffer *out)
{
    struct raft_configuration c = {.n_servers = n};
    uint8_t *data;
    size_t size;

    c.servers = mem_alloc(n, sizeof(*c.servers));
    for (size_t i = 0; i < n; i++) {
        c.servers[i] = (struct raft_server){voters[i].id, RAFT_VOTER};
    }
    c.extra = members_encode(voters, n, NULL, &c.extra_size);
    data = raft_configuration_encode(&c, &size);
    buffer_append(out, data, size);
    raft_mem_free(data);
    membership_target_release(&c);
}

void founding_make(struct founding *f, const struct member *voters, size_t n,
                   int64_t revision)
{
    ASSERT(f->n == 0 && n > 0);
    for (size_t i = 0; i < n; i++) {
        ASSERT(member_key(&voters[i]).size > 0); /* F6: before any vote */
    }
    founding_encode(voters, n, &f->entries[f->n++]);
    if (revision != 0) {
        encode_skip(revision, &f->entries[f->n++]);
    }
}

void founding_copy(struct founding *f, const ProtobufCBinaryData *entries,
                   size_t n)
{
    struct raft_configuration c;

    ASSERT(f->n == 0);
    if (n == 0 || n > FOUNDING_ENTRIES_MAX ||
        !raft_configuration_decode(&c, entries[0].data, entries[0].len)) {
        return;
    }
    raft_configuration_release(&c);
    for (; f->n < n; f->n++) {
        buffer_append(&f->entries[f->n], entries[f->n].data, entries[f->n].len);
    }
}

void founding_release(struct founding *f)
{
    for (size_t i = 0; i < f->n; i++) {
        buffer_release(&f->entries[i]);
    }
    *f = (struct founding){0};
}

size_t founding_find(const struct raft *r,
                     ProtobufCBinaryData entries[FOUNDING_ENTRIES_MAX])
{
    size_t n = 0;

    for (; n < FOUNDING_ENTRIES_MAX; n++) {
        const struct raft_entry *e = raft_entry_at(r, raft_first_index(r) + n);

        if (e == NULL || e->term != FOUNDING_TERM ||
            (n == 0 && e->type != RAFT_ENTRY_CONFIG)) {
            break;
        }
        entries[n] = (ProtobufCBinaryData){e->size, (uint8_t *)e->data};
    }
    return n;
}

/* ---- the files ----------------------------------------------------------- */

/* Frees path. */
static char *describe(int error, const char *doing, char *path)
{
    char *text = error != 0 ? mem_printf("cannot %s %s: %s", doing, path,
                                         strerror(error))
                            : NULL;

    free(path);
    return text;
}

char *founding_begin(const char *data_dir, struct founding_note note)
{
    char *path = mem_printf("%s/" FOUNDING_NOTE, data_dir);
    const uint64_t n[] = {(uint64_t)note.revision, note.backup_id};

    return describe(smallfile_write(path, NOTE_KIND, n, ARRAY_LENGTH(n)),
                    "write", path);
}

char *founding_read_note(const char *data_dir, struct founding_note *note)
{
    char *path = mem_printf("%s/" FOUNDING_NOTE, data_dir);
    uint64_t n[2] = {0};
    enum smallfile_status st =
        smallfile_read(path, NOTE_KIND, n, ARRAY_LENGTH(n));

    *note = (struct founding_note){(int64_t)n[0], n[1]};
    return describe(st == SMALLFILE_FAILED    ? errno
                    : st == SMALLFILE_DAMAGED ? EBADMSG
                                              : 0,
                    "read", path);
}

char *founding_set_cluster(const char *data_dir, uint64_t cluster_id)
{
    char *path = mem_printf("%s/state.db", data_dir), why[512];
    enum statedb_status st =
        statedb_set_cluster(path, cluster_id, why, sizeof(why));

    free(path);
    return st != STATEDB_OK ? mem_strdup(why) : NULL;
}

char *founding_end(const char *data_dir)
{
    char *path = mem_printf("%s/" FOUNDING_NOTE, data_dir);
    bool exists = false;
    int error = files_check_exists(path, &exists);

    return describe(error == 0 && exists ? smallfile_remove(path) : error,
                    "remove", path);
}

/* SQLite would apply such a file to the next database with that name. */
static char *remove_journals(const char *path)
{
    static const char *const ends[] = {"-wal", "-journal"};
    char *error = NULL;

    for (size_t i = 0; error == NULL && i < ARRAY_LENGTH(ends); i++) {
        char *name = mem_printf("%s%s", path, ends[i]);
        bool exists = false;
        int failed = files_check_exists(name, &exists);

        error = describe(failed == 0 && exists ? files_remove(name) : failed,
                         "remove", name);
    }
    return error;
}

static enum store_status fill(struct store *store,
                              const struct raft_start *before,
                              const struct founding *f)
{
    raft_index last = before->first_prev_index + before->n_entries;
    const struct raft_hard_state hs = {.term = before->hard_state.term + 1,
                                       .commit = last + f->n};
    struct raft_snapshot start = {.index = before->first_prev_index,
                                  .term = before->first_prev_term,
                                  .checksum = before->first_prev_checksum};
    struct raft_entry entries[FOUNDING_ENTRIES_MAX];
    struct store_batch batches[] = {
        {.entries = before->entries, .n_entries = before->n_entries},
        {.entries = entries, .n_entries = f->n, .hard_state = &hs},
    };

    if (start.index > 0) {
        start.configuration = *before->configuration;
        batches[0].restore = &start;
    }
    for (size_t i = 0; i < f->n; i++) {
        entries[i] = (struct raft_entry){
            .index = last + 1 + i,
            .term = hs.term,
            .type = i == 0 ? RAFT_ENTRY_CONFIG : RAFT_ENTRY_COMMAND,
            .size = f->entries[i].size,
            .data = f->entries[i].data,
        };
    }
    return hs.commit > 0 ? store_write(store, batches, ARRAY_LENGTH(batches))
                         : STORE_OK;
}

char *founding_write_log(const char *data_dir, struct store_options options,
                         const struct raft_start *before,
                         const struct founding *f)
{
    char *path = mem_printf("%s/" DRAFT, data_dir), why[512];
    char *error = describe(files_remove(path), "remove", mem_strdup(path));
    struct store *store = NULL;

    options.path = path;
    options.create = true;
    options.wal_pages = 1; /* as small as possible: it is used once */
    error = error != NULL ? error : remove_journals(path);
    if (error == NULL &&
        store_open(&options, &store, why, sizeof(why)) != STORE_OK) {
        error = mem_strdup(why);
    }
    if (error == NULL && (fill(store, before, f) != STORE_OK ||
                          store_checkpoint(store, true) != STORE_OK)) {
        error = mem_strdup(store_error(store));
    }
    store_close(store);
    error = error != NULL ? error : remove_journals(path);
    free(path);
    return error;
}

char *founding_use_log(const char *data_dir)
{
    char *draft = mem_printf("%s/" DRAFT, data_dir);
    char *path = mem_printf("%s/raft.db", data_dir);
    bool exists = false;
    char *error =
        describe(files_check_exists(draft, &exists), "find", mem_strdup(draft));

    if (error == NULL && exists) {
        error = remove_journals(path);
    }
    if (error == NULL && exists) {
        error = describe(files_rename(draft, path), "create", mem_strdup(path));
    }
    free(draft);
    free(path);
    return error;
}
