/*
 * force.c - gives the data of one member a new cluster id and a new log.
 */
#include "server/recovery/force.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"
#include "server/recovery/founding.h"
#include "server/recovery/replace.h"
#include "server/state/membership.h"

/* Both files contain the new cluster id. */
#define KIND "pawl-forced-2"
#define PREPARED "forced.next"
#define FINISHED "forced"

bool force_is_due(const char *data_dir, bool has_flag)
{
    char *note = mem_printf("%s/" FINISHED, data_dir);
    bool is_done = files_exist(note);

    if (is_done && has_flag) {
        log_line(LOG_WARN,
                 "--force-new-cluster is ignored: an earlier start has created "
                 "the new cluster. Remove the flag; if a quorum is lost again, "
                 "start once without the flag before you use it");
    } else if (is_done) {
        (void)files_remove(note); /* else the next start does it */
    }
    free(note);
    return has_flag && !is_done;
}

/* Will this member be removed once all of its log is applied? The id of a
 * removed member is never used again. */
static bool is_removed(const struct datadir *d)
{
    const struct store_content *log = &d->log;
    const struct members *applied = applier_member_set(d->applier);
    const struct member *self = members_find(applied, d->member_id);
    struct members ms = {0};
    bool removed;

    if (self != NULL) {
        members_put(&ms, self);
    }
    for (size_t i = 0; i < log->n_entries; i++) {
        const struct raft_entry *e = &log->entries[i];
        struct raft_configuration c;

        if (e->type == RAFT_ENTRY_CONFIG &&
            e->index > applier_index(d->applier) &&
            raft_configuration_decode(&c, e->data, e->size)) {
            members_update(&ms, &c, NULL);
            raft_configuration_release(&c);
        }
    }
    removed = members_is_removed(applied, d->member_id) ||
              members_is_removed(&ms, d->member_id);
    members_release(&ms);
    return removed;
}

static char *write_note(const char *data_dir, uint64_t cluster_id)
{
    char *path = mem_printf("%s/" PREPARED, data_dir);
    int failed = smallfile_write(path, KIND, &cluster_id, 1);
    char *error =
        failed != 0 ? mem_printf("cannot write %s: %s", path, strerror(failed))
                    : NULL;

    free(path);
    return error;
}

char *force_prepare(struct datadir *d, struct member self)
{
    const struct member *listed =
        members_find(applier_member_set(d->applier), self.id);
    const struct store_options ids = {
        .path = d->raft_path,
        .cluster_id = membership_recovered_id(d->cluster_id, random_u64()),
        .member_id = self.id};
    struct founding f = {0};
    char *error;

    ASSERT(self.id == d->member_id && ids.cluster_id != d->cluster_id);
    if (datadir_begin_next_term(d, &d->log) != DATADIR_OK) {
        return mem_strdup(d->error);
    }
    if (d->log.first_prev_index + d->log.n_entries == 0) {
        return mem_printf("the data directory %s contains no data", d->path);
    }
    if (is_removed(d)) {
        return mem_printf("this member was removed from its cluster; to use "
                          "its data, restore %s with --restore-from into "
                          "another --data-dir",
                          d->state_path);
    }
    if (listed != NULL && member_key(listed).size > 0 &&
        !member_has_key(listed, member_key(&self))) {
        return mem_printf(
            "this member has lost its key, so a member that "
            "joins may reject it; restore %s with --restore-from into "
            "another --data-dir",
            d->state_path);
    }
    if (listed != NULL) {
        self.peer_urls = listed->peer_urls;
        self.n_peer_urls = listed->n_peer_urls;
    }
    founding_make(&f, &self, 1, kv_revision(applier_kv(d->applier)));
    founding_append(&f, &d->log);
    founding_release(&f);
    error = replace_write_log(ids, &d->log);
    return error != NULL ? error : write_note(d->path, ids.cluster_id);
}

/* Each step can be repeated. The file metadata has the old cluster id, so the
 * next load replaces it. */
static char *switch_files(const char *data_dir, const char *prepared,
                          uint64_t cluster_id)
{
    char *log = mem_printf("%s/raft.db", data_dir);
    char *finished = mem_printf("%s/" FINISHED, data_dir);
    /* The process that wrote the note may have ended before it synced it. */
    int failed = files_sync_directory(prepared);
    char *error = NULL;

    if (failed == 0 &&
        (error = founding_set_cluster(data_dir, cluster_id)) == NULL &&
        (error = replace_overwrite(log)) == NULL) {
        failed = files_rename(prepared, finished);
    }
    free(log);
    free(finished);
    return failed != 0 ? mem_printf("cannot write to %s: %s", data_dir,
                                    strerror(failed))
                       : error;
}

char *force_finish(const char *data_dir)
{
    char *prepared = mem_printf("%s/" PREPARED, data_dir), *error = NULL;
    uint64_t cluster_id = 0;
    enum smallfile_status st = smallfile_read(prepared, KIND, &cluster_id, 1);

    if (st == SMALLFILE_OK) {
        error = switch_files(data_dir, prepared, cluster_id);
    } else if (st != SMALLFILE_NONE) {
        error = mem_printf("cannot read %s: %s", prepared,
                           strerror(st == SMALLFILE_FAILED ? errno : EBADMSG));
    }
    if (st == SMALLFILE_OK && error == NULL) {
        log_line(LOG_WARN,
                 "--force-new-cluster: this member is the only one of the new "
                 "cluster %" PRIx64 ". Empty the data directories of the "
                 "others, and add them as new members. Start this member "
                 "without the flag from now on",
                 cluster_id);
    }
    free(prepared);
    return error;
}
