/*
 * changes.c - records what the current entry has changed: in the changeset, the
 * digest and the revision metadata, and in the indexes of leases and locks. All
 * commands use it, and it calls none of them.
 */
#include "server/state/internal.h"

void applier_record(struct applier *a, const struct changeset_row *row)
{
    /*
     * The digest must depend on the entry of each row. A change of a key needs
     * no index, because its revision identifies the entry.
     */
    raft_index entry = row->kind == CHANGESET_KV ? 0 : a->index + 1;

    a->changes->digest += changeset_append(a->changes, row, entry);
}

static void record_revmeta(struct applier *a, struct revmeta_record record)
{
    applier_record(a, &(struct changeset_row){.kind = CHANGESET_REVMETA,
                                              .revmeta = record});
}

void applier_set_revmeta(struct applier *a, const Pawl__Command__V1__Command *c)
{
    a->current_revmeta.time_s = c->time;
    a->current_revmeta.user = slice_of_text(c->user);
    if (c->uptime_added > 0) {
        a->current_revmeta.uptime_s =
            (uint32_t)(a->current_revmeta.uptime_s + c->uptime_added);
        record_revmeta(a, (struct revmeta_record){
                              .uptime_s = a->current_revmeta.uptime_s});
    }
}

void applier_record_revision(struct applier *a, int64_t revision, size_t n)
{
    a->current_revmeta.revision = revision;
    if (!revmeta_newest_is(a->revmeta, &a->current_revmeta)) {
        revmeta_append(a->revmeta, &a->current_revmeta);
        record_revmeta(a, a->current_revmeta);
    }
    revmeta_count(a->revmeta, revision, (int64_t)n);
}

void applier_record_keys(struct applier *a)
{
    size_t n;
    const struct kv_change *changes = kv_changes(a->kv, &n);

    if (a->n_recorded < n) {
        applier_record_revision(a, changes[n - 1].mod_revision,
                                n - a->n_recorded);
    }
    for (; a->n_recorded < n; a->n_recorded++) {
        const struct kv_change *c = &changes[a->n_recorded];

        if (c->lease != c->previous_lease) {
            lease_detach(a->leases, c->previous_lease, c->key);
            lease_attach(a->leases, c->lease, c->key);
            locks_update(a->locks, c, a->current_revmeta.time_s);
        }
        applier_record(a,
                       &(struct changeset_row){.kind = CHANGESET_KV, .kv = *c});
        a->stats.keys_put += !c->deleted;
        a->stats.keys_deleted += c->deleted;
    }
}

enum status command_reject(const char *why, struct arena *arena,
                           struct apply_result *out)
{
    out->text = arena_printf(arena, "pawl: not applied: %s", why);
    return ST_COMMAND_NOT_APPLIED;
}
