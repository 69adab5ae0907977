/*
 * sums.c - the checksums of the rows of state.db; see README.
 */
#include "server/statedb/internal.h"

#include <endian.h>
#include <string.h>
#include <xxhash.h>

/* Of a row: its table, its numbers, its strings. Never 0. */
static int64_t row_checksum(const char *table, const int64_t *numbers, size_t n,
                            const struct slice *strings, size_t n_strings)
{
    uint8_t head[16 * 8];
    uint64_t hash = XXH3_64bits(table, strlen(table));

    ASSERT(n + n_strings <= 16);
    for (size_t i = 0; i < n + n_strings; i++) {
        uint64_t word = htole64(i < n ? (uint64_t)numbers[i]
                                      : (uint64_t)strings[i - n].size);

        memcpy(head + 8 * i, &word, 8);
    }
    hash = XXH3_64bits_withSeed(head, 8 * (n + n_strings), hash);
    for (size_t i = 0; i < n_strings; i++) {
        if (strings[i].size > 0) {
            hash = XXH3_64bits_withSeed(strings[i].data, strings[i].size, hash);
        }
    }
    return hash != 0 ? (int64_t)hash : 1;
}

int64_t statedb_revision_checksum(const struct kv_change *c)
{
    const int64_t numbers[] = {c->mod_revision,    c->sub,     c->deleted,
                               c->create_revision, c->version, c->lease};
    const struct slice strings[] = {c->key, c->value};

    return row_checksum("revisions", numbers, 6, strings, c->deleted ? 1 : 2);
}

int64_t statedb_lease_checksum(int64_t id, int64_t ttl, int64_t granted_index)
{
    const int64_t numbers[] = {id, ttl, granted_index};

    return row_checksum("leases", numbers, 3, NULL, 0);
}

int64_t statedb_lease_time_checksum(int64_t id, int64_t ms)
{
    const int64_t numbers[] = {id, ms};

    return row_checksum("lease_times", numbers, 2, NULL, 0);
}

int64_t statedb_member_checksum(const struct changeset_member *m)
{
    const int64_t numbers[] = {(int64_t)m->id, m->is_learner, m->auto_promote,
                               (int64_t)m->replaces, (int64_t)m->store_id};
    const struct slice strings[] = {m->name, m->peer_urls, m->client_urls,
                                    m->peer_key};

    return row_checksum("members", numbers, 5, strings,
                        m->peer_key.size > 0 ? 4 : 3);
}

int64_t statedb_removed_checksum(uint64_t id)
{
    const int64_t numbers[] = {(int64_t)id};

    return row_checksum("removed_members", numbers, 1, NULL, 0);
}

int64_t statedb_alarm_checksum(uint64_t member, int64_t type)
{
    const int64_t numbers[] = {(int64_t)member, type};

    return row_checksum("alarms", numbers, 2, NULL, 0);
}

int64_t statedb_auth_checksum(const struct auth_record *r)
{
    const int64_t numbers[] = {r->kind};
    const struct slice strings[] = {r->name, r->data};

    return row_checksum("auth", numbers, 1, strings, 2);
}

int64_t statedb_origin_checksum(const struct statedb_origin *o,
                                struct slice configuration)
{
    const int64_t numbers[] = {(int64_t)o->cluster_id, (int64_t)o->member_id,
                               (int64_t)o->installed_index};

    return row_checksum("raft", numbers, 3, &configuration, 1);
}

int64_t statedb_state_checksum(const struct changeset *c, uint64_t rows_sum,
                               int64_t origin)
{
    const int64_t numbers[] = {
        (int64_t)c->index, (int64_t)c->term,  c->revision, (int64_t)c->digest,
        c->compacted,      (int64_t)rows_sum, origin};

    return row_checksum("state", numbers, 7, NULL, 0);
}
