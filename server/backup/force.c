/*
 * force.c - gives the data of one member a new cluster id and a new log.
 */
#include "server/backup/force.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/recovery/replace.h"

/*
 * Returns false if this member is removed once all configurations in its log
 * are applied. The member cannot continue then, because the id of a removed
 * member is never used again. *identity is set to the cluster's identity, which
 * is fixed at bootstrap and recorded in the newest configuration.
 */
static bool stays_member(const struct datadir *d,
                         struct cluster_identity *identity)
{
    const struct raft_store_content *log = &d->log;
    const struct members *applied = applier_member_set(d->applier);
    const struct member *self = members_find(applied, d->member_id);
    struct members ms = {};
    bool removed;

    if (self != nullptr) {
        members_put(&ms, self);
    }
    *identity = members_identity(&log->configuration);
    for (size_t i = 0; i < log->n_entries; i++) {
        const struct raft_entry *e = &log->entries[i];
        struct raft_configuration c;

        if (e->type == RAFT_ENTRY_CONFIG &&
            raft_configuration_decode(&c, e->data, e->size)) {
            *identity = members_identity(&c);
            if (e->index > applier_index(d->applier)) {
                members_update(&ms, &c, nullptr);
            }
            raft_configuration_release(&c);
        }
    }
    removed = members_is_removed(applied, d->member_id) ||
              members_is_removed(&ms, d->member_id);
    members_release(&ms);
    return !removed;
}

/*
 * The new cluster compacts all old revisions, so they are kept in a copy of
 * state.db. The recovery continues without it if that fails, or would not leave
 * the space for a backup or a snapshot, each of which is another copy.
 */
static void keep_history(const struct datadir *d)
{
    char *path =
        mem_printf("%s/history-%" PRIx64 ".db", d->path, d->cluster_id);
    char *draft = replace_begin(path), unused[512];
    const char *why = nullptr;
    int error;

    if (!files_have_space(d->path, 2 * statedb_bytes(d->statedb), unused,
                          sizeof(unused))) {
        why = "the disk is too full";
    } else if (statedb_rewrite(d->statedb, draft) != STATEDB_OK) {
        why = statedb_error(d->statedb);
    } else if ((error = files_rename(draft, path)) != 0) {
        why = strerror(error);
    }
    if (why != nullptr) {
        replace_cancel(path);
        files_remove_unsynced(path);
        log_line(LOG_WARN,
                 "--force-new-cluster: old revisions are discarded, because "
                 "they cannot be kept in %s: %s",
                 path, why);
    } else {
        log_line(
            LOG_WARN,
            "--force-new-cluster: old revisions are kept in %s; see "
            "docs/recover/recovery.md, and delete the file when you no longer "
            "need them",
            path);
    }
    free(draft);
    free(path);
}

char *force_prepare(struct datadir *d, struct member self)
{
    const struct member *listed =
        members_find(applier_member_set(d->applier), self.id);
    struct raft_store_options ids = {.path = d->raft_path,
                                     .member_id = self.id};
    struct cluster_identity identity;
    struct bootstrap_marker marker = {.step = BOOTSTRAP_FORCING};
    struct bootstrap b = {};
    char *error;

    ASSERT(self.id == d->member_id);
    if (datadir_begin_next_term(d, &d->log) != DATADIR_OK) {
        return mem_strdup(d->error);
    }
    if (d->log.first_prev_index + d->log.n_entries == 0) {
        return mem_printf("the data directory %s contains no data", d->path);
    }
    if (!stays_member(d, &identity)) {
        return mem_printf(
            "this member was removed from its cluster; to use its data, "
            "restore %s with --restore-from into a new --data-dir",
            d->state_path);
    }
    if (listed != nullptr && member_key(listed).size > 0 &&
        !member_has_key(listed, member_key(&self))) {
        return mem_printf(
            "this member has lost its member key, so new members may reject "
            "it; restore %s with --restore-from into a new --data-dir",
            d->state_path);
    }
    if (listed != nullptr) {
        self.peer_urls = listed->peer_urls;
        self.n_peer_urls = listed->n_peer_urls;
    }
    ids.cluster_id = bootstrap_make(&b, &self, 1, identity,
                                    kv_revision(applier_kv(d->applier)));
    bootstrap_append(&b, &d->log);
    bootstrap_release(&b);
    error = replace_write_log(ids, &d->log);
    if (error != nullptr) {
        return error;
    }
    keep_history(d); /* after the log, which needs the space more */
    marker.cluster_id = ids.cluster_id;
    return markers_write_bootstrap(d->path, marker);
}

/* Each step can be retried after a crash. The file "metadata" keeps the old
 * cluster id, so the next load ignores and replaces it. */
char *force_new_cluster_finish(const char *member_dir,
                               struct bootstrap_marker *marker)
{
    char *error = markers_read_bootstrap(member_dir, marker), *log;

    if (error != nullptr || marker->step != BOOTSTRAP_FORCING) {
        return error;
    }
    log = mem_printf("%s/raft.db", member_dir);
    /* The process that wrote the marker may have ended before it synced it. */
    if ((error = markers_write_bootstrap(member_dir, *marker)) == nullptr &&
        (error = bootstrap_set_cluster(member_dir, marker->cluster_id)) ==
            nullptr &&
        (error = replace_overwrite(log)) == nullptr) {
        marker->step = BOOTSTRAP_FORCED;
        error = markers_write_bootstrap(member_dir, *marker);
    }
    if (error == nullptr) {
        log_line(LOG_WARN,
                 "--force-new-cluster: this member is now the only member of "
                 "the new cluster %" PRIx64
                 ". Add the others as new members with empty data directories. "
                 "Keep their old directories, which may contain newer writes. "
                 "Remove the flag before the next start",
                 marker->cluster_id);
    }
    free(log);
    return error;
}
