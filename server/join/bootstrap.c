/*
 * bootstrap.c - builds the bootstrap entries, and writes a member's first log.
 */
#include "server/join/bootstrap.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/logger.h"
#include "server/recovery/replace.h"
#include "server/state/lease.h"
#include "server/state/membership.h"
#include "server/statedb/statedb.h"

/* The term of the bootstrap entries. It has no leader, because the first
 * election is for the next term. */
#define BOOTSTRAP_TERM 1

/* After a recovery, the revision is computed from the clock.
 * server/backup/README.md has the reasons. */
#define CLOCK_START_S 1735689600 /* 2025-01-01 */
#define CLOCK_REVISIONS_PER_S 50000
#define STEP_WITHOUT_CLOCK 1000000000

/* ---- the entries --------------------------------------------------------- */

int64_t bootstrap_clock_revision(struct timespec now)
{
    return ((int64_t)now.tv_sec - CLOCK_START_S) * CLOCK_REVISIONS_PER_S +
           now.tv_nsec / (1000000000 / CLOCK_REVISIONS_PER_S);
}

static void encode_command(Pawl__Command__V1__Command *c, struct buffer *out)
{
    c->by_member = true;
    buffer_reserve(out, pawl__command__v1__command__get_packed_size(c));
    out->size = pawl__command__v1__command__pack(c, out->data);
}

/* The command that raises the revision must follow, and orphans this lease. */
static void add_recovery_lease(struct bootstrap *b)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseGrant grant = PAWL__COMMAND__V1__LEASE_GRANT__INIT;

    grant.id = LEASE_RECOVERY_ID;
    grant.ttl = LEASE_RECOVERY_TTL_S;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT;
    c.lease_grant = &grant;
    encode_command(&c, &b->entries[b->n++]);
    log_line(LOG_INFO,
             "the recovered cluster grants no lock for %d s, until lease "
             "%" PRIx64 " expires, because the old cluster may have had "
             "holders that are missing from this data",
             LEASE_RECOVERY_TTL_S, (uint64_t)LEASE_RECOVERY_ID);
}

/* Encode the command that raises the revision. Clients may have seen revisions
 * that the recovered data does not have, and these must not be used again. */
static void encode_skip(int64_t newest, struct buffer *out)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__SkipRevisions skip =
        PAWL__COMMAND__V1__SKIP_REVISIONS__INIT;
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    skip.revision = bootstrap_clock_revision(now);
    if (skip.revision <= newest) {
        skip.n_min = STEP_WITHOUT_CLOCK;
        log_line(
            LOG_WARN,
            "the new revision (%" PRId64
            ") is ahead of the revision derived from the system clock (%" PRId64
            "); check the clock. A later restore may reuse revisions and "
            "fencing tokens unless --bump-revision is large enough",
            newest + skip.n_min, skip.revision);
    }
    c.time = (uint32_t)now.tv_sec;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_SKIP_REVISIONS;
    c.skip_revisions = &skip;
    encode_command(&c, out);
}

void bootstrap_encode(const struct member *voters, size_t n,
                      struct cluster_identity identity, struct buffer *out)
{
    struct raft_configuration c = {.n_servers = n};
    uint8_t *data;
    size_t size;

    c.servers = mem_alloc(n, sizeof(*c.servers));
    for (size_t i = 0; i < n; i++) {
        c.servers[i] = (struct raft_server){voters[i].id, RAFT_VOTER};
    }
    c.extra = members_encode(voters, n, nullptr, &c.extra_size);
    members_add_identity(&c, identity);
    data = raft_configuration_encode(&c, &size);
    buffer_append(out, data, size);
    raft_mem_free(data);
    membership_target_release(&c);
}

uint64_t bootstrap_make(struct bootstrap *b, const struct member *voters,
                        size_t n, struct cluster_identity identity,
                        int64_t revision)
{
    ASSERT(b->n == 0 && n > 0);
    for (size_t i = 0; i < n; i++) {
        /* F6: each member key is listed before any vote. */
        ASSERT(member_key(&voters[i]).size > 0);
    }
    identity.cookie = random_u64();
    bootstrap_encode(voters, n, identity, &b->entries[b->n++]);
    if (revision != 0) {
        add_recovery_lease(b);
        encode_skip(revision, &b->entries[b->n++]);
    }
    return random_u64() | 1;
}

void bootstrap_skip_one_revision(struct bootstrap *b)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__SkipRevisions skip =
        PAWL__COMMAND__V1__SKIP_REVISIONS__INIT;

    ASSERT(b->n == 1);
    add_recovery_lease(b);
    skip.n_min = 1;
    c.time = (uint32_t)time(nullptr);
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_SKIP_REVISIONS;
    c.skip_revisions = &skip;
    encode_command(&c, &b->entries[b->n++]);
}

uint64_t bootstrap_token_hash(const char *token)
{
    char *const no_urls[] = {nullptr};

    /* The id of a member without URLs depends only on the token. */
    return membership_new_id(no_urls, 0, token, 0);
}

void bootstrap_add_token_key(struct bootstrap *b)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__AuthChange change = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    uint64_t key[] = {random_u64(), random_u64(), random_u64(), random_u64()};

    ASSERT(b->n > 0 && b->n < BOOTSTRAP_ENTRIES_MAX);
    change.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_TOKEN_KEY;
    change.token_key = (ProtobufCBinaryData){sizeof(key), (uint8_t *)key};
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_AUTH;
    c.auth = &change;
    encode_command(&c, &b->entries[b->n++]);
}

void bootstrap_copy(struct bootstrap *b, const ProtobufCBinaryData *entries,
                    size_t n)
{
    struct raft_configuration c;

    ASSERT(b->n == 0);
    if (n == 0 || n > BOOTSTRAP_ENTRIES_MAX ||
        !raft_configuration_decode(&c, entries[0].data, entries[0].len)) {
        return;
    }
    raft_configuration_release(&c);
    for (; b->n < n; b->n++) {
        buffer_append(&b->entries[b->n], entries[b->n].data, entries[b->n].len);
    }
}

void bootstrap_release(struct bootstrap *b)
{
    for (size_t i = 0; i < b->n; i++) {
        buffer_release(&b->entries[i]);
    }
    *b = (struct bootstrap){};
}

void bootstrap_append(const struct bootstrap *b, struct raft_store_content *log)
{
    struct raft_hard_state *hs = &log->hard_state;

    hs->commit = log->first_prev_index + log->n_entries;
    if (hs->term == 0 && hs->commit + b->n > 0) {
        hs->term = BOOTSTRAP_TERM;
    }
    for (size_t i = 0; i < b->n; i++) {
        const struct raft_entry e = {
            .index = ++hs->commit,
            .term = hs->term,
            .type = i == 0 ? RAFT_ENTRY_CONFIG : RAFT_ENTRY_COMMAND,
            .size = b->entries[i].size,
            .data = b->entries[i].data,
        };

        raft_store_content_append(log, &e);
    }
}

size_t bootstrap_find(const struct raft *r,
                      ProtobufCBinaryData entries[BOOTSTRAP_ENTRIES_MAX])
{
    size_t n = 0;

    for (;; n++) {
        const struct raft_entry *e = raft_entry_at(r, raft_first_index(r) + n);

        if (e == nullptr || e->term != BOOTSTRAP_TERM ||
            (n == 0 && e->type != RAFT_ENTRY_CONFIG)) {
            return n;
        }
        if (n == BOOTSTRAP_ENTRIES_MAX) {
            return 0; /* a newer version has written them */
        }
        entries[n] = (ProtobufCBinaryData){e->size, (uint8_t *)e->data};
    }
}

/* ---- the files ----------------------------------------------------------- */

char *bootstrap_set_cluster(const char *member_dir, uint64_t cluster_id)
{
    char *path = mem_printf("%s/state.db", member_dir), why[512];
    enum statedb_status st =
        statedb_set_cluster(path, cluster_id, why, sizeof(why));

    free(path);
    return st != STATEDB_OK ? mem_strdup(why) : nullptr;
}

char *bootstrap_create_log(struct raft_store_options options,
                           struct raft_store_content *log,
                           const struct bootstrap *b)
{
    char *error;

    ASSERT(log->n_entries == 0 && log->hard_state.term == 0);
    bootstrap_append(b, log);
    error = replace_write_log(options, log);
    return error != nullptr ? error : replace_commit(options.path);
}
