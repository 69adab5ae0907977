/*
 * datadir.c - decides how to handle each fault in a data directory, and carries
 * out the repairs.
 *
 * Startup is a list of steps, most of them in inspect.c. Each step returns a
 * diagnosis. decide() looks the diagnosis up in rules[], and is the only
 * function that chooses a status or writes the error.
 */
#include "server/recovery/datadir.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/recovery/inspect.h"
#include "server/recovery/markers.h"
#include "server/recovery/replace.h"
#include "server/statedb/dump.h"

typedef struct diagnosis step(struct datadir *d);

/* ---- repairs of state.db ------------------------------------------------- */

static struct diagnosis quarantine_state(struct datadir *d)
{
    return diagnosis_from_error(replace_quarantine(d->state_path));
}

/* No part of a corrupt state is ever served. The member starts with an empty
 * state, and applies its log again or requests a snapshot. */
static struct diagnosis start_with_empty_state(struct datadir *d)
{
    struct diagnosis diag = quarantine_state(d);

    if (diag.kind == DIAG_OK) {
        diag = inspect_open_state(d);
    }
    /* A new file is corrupt too, so the disk is at fault: give up. */
    if (diag.kind == DIAG_STATE_CORRUPT) {
        diag.kind = DIAG_ERROR;
    }
    return diag;
}

/* The new file is verified, because the copy keeps corruption that no checksum
 * shows, such as NULL in place of 0. With such corruption each snapshot would
 * fail, and would ask for another rewrite. */
static struct diagnosis rewrite_state(struct datadir *d)
{
    char *draft = replace_begin(d->state_path);
    enum statedb_status st = statedb_rewrite(d->statedb, draft);
    struct diagnosis diag =
        diagnosis_make(DIAG_ERROR, "%s", statedb_error(d->statedb));

    if (st == STATEDB_OK) {
        st = statedb_verify_file(draft, diag.text, sizeof(diag.text));
    }
    free(draft);
    inspect_close_state(d);
    if (st != STATEDB_OK) {
        replace_cancel(d->state_path);
        diag.kind = st == STATEDB_CORRUPT ? DIAG_STATE_CORRUPT : DIAG_ERROR;
        return diag;
    }
    log_line(
        LOG_WARN,
        "state.db can be read but not written; rebuilding it in a new file");
    diag = diagnosis_from_error(replace_commit(d->state_path));
    return diag.kind == DIAG_OK ? inspect_open_state(d) : diag;
}

/* ---- the decision -------------------------------------------------------- */

#define REPAIRING "repairing the file before this member rejoins the cluster"

static const struct rule {
    enum datadir_status status;
    /* The member is beyond repair unless it can ask another member for help. */
    bool needs_others;
    /* The member is beyond repair unless "metadata" has its last term. Without
     * that term it might vote twice in one term. */
    bool needs_metadata;
    /* The member is beyond repair if state.db is the only copy of the data. The
     * file then stays in place, because a read error may be transient. */
    bool needs_other_copy;
    const char *warning; /* logged after the text of the diagnosis */
    /*
     * A repair step. The diagnosis that it returns replaces the original one,
     * and is looked up in turn.
     */
    step *remedy;
} rules[] = {
    [DIAG_OK] = {.status = DATADIR_OK},
    [DIAG_ERROR] = {.status = DATADIR_FAILED},
    [DIAG_NEWER_DATA] = {.status = DATADIR_TOO_NEW},
    [DIAG_REMOVED] = {.status = DATADIR_REMOVED},

    /* README.md, rule 3: a lost state is replaced by an ordinary snapshot. */
    [DIAG_STATE_CORRUPT] = {.needs_other_copy = true,
                            .warning = "quarantining and rebuilding the file",
                            .remedy = start_with_empty_state},
    [DIAG_STATE_UNWRITABLE] = {.remedy = rewrite_state},
    [DIAG_STATE_DIVERGED] = {.warning = "quarantining the file",
                             .remedy = quarantine_state},
    [DIAG_STATE_BEHIND_LOG] = {.needs_others = true,
                               .warning =
                                   "requesting a snapshot from another member"},

    [DIAG_LOG_MISSING] = {.status = DATADIR_CORRUPT, .needs_metadata = true},
    [DIAG_LOG_UNREADABLE] = {.status = DATADIR_CORRUPT, .needs_metadata = true},
    [DIAG_LOG_CORRUPT] = {.status = DATADIR_CORRUPT},

    [DIAG_SALVAGE_COMPLETE] = {.warning = REPAIRING},
    /* Rule 1: corrupt entries are fetched. */
    [DIAG_SALVAGE_WITH_GAPS] = {.needs_others = true, .warning = REPAIRING},
    /* Rule 2: the member starts in the next term, and abstains. */
    [DIAG_SALVAGE_WITHOUT_END] = {.needs_others = true,
                                  .needs_metadata = true,
                                  .warning = REPAIRING},
};

/* Returns true if "metadata" is known to have the member's last term and vote.
 */
static bool has_metadata(const struct datadir *d)
{
    return d->metadata.member_id != 0 && !d->is_metadata_corrupt;
}

static bool can_ask_others(const struct datadir *d)
{
    return d->others.n > 0 && !d->config.force;
}

static void advise_restore(struct datadir *d, const struct diagnosis *diag)
{
    /* A tool that copies the files one after another gets a log that is older
     * than state.db, or is torn. state.db itself is usually consistent. */
    bool is_log_at_fault = diag->kind == DIAG_SALVAGE_WITH_GAPS ||
                           diag->kind == DIAG_SALVAGE_WITHOUT_END;
    char *for_copy = mem_printf(
        "If these files were copied while the member was running, run "
        "'pawld --restore-from %s --data-dir NEW' (see "
        "docs/recover/recovery.md). ",
        d->state_path);

    (void)snprintf(d->error, sizeof(d->error),
                   "%.250s; there is no other member to repair it from. %sIf "
                   "the cause was a transient read error, restart the member. "
                   "Otherwise restore a backup into a new data directory, or "
                   "run 'pawl-salvage --output NEW %s'",
                   diag->text, is_log_at_fault ? for_copy : "", d->path);
    free(for_copy);
}

static void advise_replacement(struct datadir *d, const struct diagnosis *diag)
{
    (void)snprintf(
        d->error, sizeof(d->error),
        "%.250s; the file '" METADATA_FILE
        "' is missing or corrupt too, so this member has no record of its "
        "votes. Keep the data directory. If the others have a quorum, rejoin "
        "with an empty directory, --initial-cluster-state existing, and all "
        "members in --initial-cluster. Otherwise, use --restore-from with a "
        "backup or a copy of this member's state.db",
        diag->text);
}

/* Does the repair of this rule need data that nobody has? */
static bool lacks_source(const struct datadir *d, const struct rule *rule)
{
    if (rule->needs_others && !can_ask_others(d)) {
        return true;
    }
    return rule->needs_other_copy && inspect_state_is_only_copy(d);
}

static enum datadir_status decide(struct datadir *d, struct diagnosis diag)
{
    const struct rule *rule = &rules[diag.kind];

    ASSERT((size_t)diag.kind < ARRAY_LENGTH(rules));
    if (lacks_source(d, rule)) {
        advise_restore(d, &diag);
        return DATADIR_BEYOND_REPAIR;
    }
    if (rule->needs_metadata && !has_metadata(d)) {
        advise_replacement(d, &diag);
        return DATADIR_BEYOND_REPAIR;
    }
    if (rule->warning != nullptr) {
        log_line(LOG_WARN, "%s; %s", diag.text, rule->warning);
    }
    if (rule->remedy != nullptr) {
        struct diagnosis next = rule->remedy(d);

        ASSERT(next.kind < diag.kind); /* so the recursion ends */
        return decide(d, next);
    }
    if (rule->status == DATADIR_CORRUPT) {
        d->corruption = diag;
    } else if (rule->status != DATADIR_OK) {
        (void)snprintf(d->error, sizeof(d->error), "%s", diag.text);
    }
    return rule->status;
}

/* Take steps until one does not result in DATADIR_OK. The list ends with
 * NULL. */
static enum datadir_status run(struct datadir *d, step *const *steps)
{
    enum datadir_status status = DATADIR_OK;

    for (; *steps != nullptr && status == DATADIR_OK; steps++) {
        status = decide(d, (*steps)(d));
    }
    return status;
}

/* ---- loading ------------------------------------------------------------- */

/*
 * Assert the invariants of a directory from which a member may start.
 * README.md, "Invariants", has the reasons.
 */
static void check_invariants(const struct datadir *d)
{
    const struct raft_store_content *log = &d->log;
    raft_index applied = applier_index(d->applier);

    ASSERT(d->statedb != nullptr && d->salvage.wanted == 0);
    ASSERT(raft_store_cluster_id(d->store) == d->cluster_id);
    ASSERT(raft_store_member_id(d->store) == d->member_id);
    ASSERT(!raft_store_is_removed(d->store));
    ASSERT(applier_level(d->applier) <= d->config.level);
    if (!d->config.force) { /* F4: term and vote are on disk twice */
        ASSERT(d->metadata.member_id == d->member_id);
        ASSERT(d->metadata.term == log->hard_state.term);
        ASSERT(d->metadata.voted_for == log->hard_state.voted_for);
    }
    if (d->is_installed) {
        ASSERT(applied == d->log_start.installed_index);
    } else if (applied > log->first_prev_index) {
        ASSERT(applied <= inspect_last_index(log));
        ASSERT(log->entries[applied - log->first_prev_index - 1].checksum ==
               applier_checksum(d->applier));
    } else {
        ASSERT(applied == log->first_prev_index || can_ask_others(d));
    }
}

static struct diagnosis finish_replacements(struct datadir *d)
{
    char *error = replace_recover(d->raft_path);

    return diagnosis_from_error(
        error != nullptr ? error : replace_recover(d->state_path));
}

enum datadir_status datadir_scan(struct datadir *d, const char *path,
                                 const char *vfs)
{
    static step *const steps[] = {finish_replacements, inspect_names, nullptr};

    d->path = mem_strdup(path);
    d->raft_path = mem_printf("%s/raft.db", path);
    d->state_path = mem_printf("%s/state.db", path);
    d->vfs = vfs != nullptr ? mem_strdup(vfs) : nullptr;
    return run(d, steps);
}

/* A marker is removed only after the repair that it requests is durable. */
static struct diagnosis remove_diverged_marker(struct datadir *d)
{
    return diagnosis_from_error(markers_remove(d->path, MARKER_DIVERGED));
}

static struct diagnosis remove_rewrite_marker(struct datadir *d)
{
    return diagnosis_from_error(markers_remove(d->path, MARKER_REWRITE_STATE));
}

/* Term and vote are written to raft.db first, and then to "metadata". After a
 * crash between the two writes, "metadata" is older than raft.db, or it is up
 * to date but not synced yet. It is therefore written at every start. */
static struct diagnosis update_metadata(struct datadir *d)
{
    const struct metadata m = {.cluster_id = d->cluster_id,
                               .member_id = d->member_id,
                               .term = d->log.hard_state.term,
                               .voted_for = d->log.hard_state.voted_for};
    int error;

    /*
     * Leave "metadata" as it is, because the term of the new cluster must
     * exceed the term in that file.
     */
    if (d->config.force) {
        return NO_FAULT;
    }
    error = metadata_write(d->path, &m);
    if (error == 0) {
        /* The last process may have created the file just before it crashed. */
        error = files_sync_directory(d->raft_path);
    }
    if (error != 0) {
        return diagnosis_make(DIAG_ERROR,
                              "cannot write %s/" METADATA_FILE ": %s", d->path,
                              strerror(error));
    }
    d->metadata = m;
    d->is_metadata_corrupt = false;
    return NO_FAULT;
}

static enum datadir_status load_log(struct datadir *d)
{
    static step *const steps[] = {inspect_entries,      inspect_histories,
                                  inspect_compaction,   update_metadata,
                                  inspect_installation, nullptr};
    enum datadir_status status = run(d, steps);

    if (status == DATADIR_OK) {
        check_invariants(d);
    } else {
        raft_store_content_release(&d->log);
    }
    return status;
}

enum datadir_status datadir_load(struct datadir *d,
                                 const struct datadir_config *config)
{
    static step *const read_ids[] = {inspect_metadata, inspect_log_file,
                                     nullptr};
    static step *const load_state[] = {
        inspect_divergence, remove_diverged_marker, inspect_state_file,
        remove_rewrite_marker, nullptr};
    enum datadir_status of_log, of_state;

    d->config = *config;
    of_log = run(d, read_ids);
    if (of_log != DATADIR_OK && of_log != DATADIR_CORRUPT) {
        return of_log;
    }
    /* The state is loaded even if the log is corrupt: the repair needs its
     * members and its last applied entry. */
    /* Either file provides the cluster id and the member id. */
    ASSERT(d->store != nullptr || has_metadata(d));
    of_state = run(d, load_state);
    if (of_state != DATADIR_OK) {
        return of_state;
    }
    return of_log == DATADIR_OK ? load_log(d) : of_log;
}

/* ---- repairing raft.db --------------------------------------------------- */

enum datadir_status datadir_repair_begin(struct datadir *d)
{
    ASSERT(rules[d->corruption.kind].status == DATADIR_CORRUPT);
    raft_store_close(d->store);
    d->store = nullptr;
    return decide(d, inspect_salvage(d));
}

enum datadir_status datadir_begin_next_term(struct datadir *d,
                                            struct raft_store_content *log)
{
    raft_term term = MAX(d->metadata.term, log->hard_state.term);
    struct raft_snapshot state;

    if (!inspect_log_has_applied(d, log)) {
        if (decide(d, inspect_as_snapshot(d, &state)) != DATADIR_OK) {
            return DATADIR_FAILED;
        }
        raft_store_content_release(log);
        log->first_prev_index = state.index;
        log->first_prev_term = state.term;
        log->first_prev_checksum = state.checksum;
        log->configuration = state.configuration;
    }
    /*
     * The term of the last entry counts too, because an entry or a snapshot may
     * reach the disk before its term does.
     */
    term = MAX(term, log->n_entries > 0 ? log->entries[log->n_entries - 1].term
                                        : log->first_prev_term);
    log->abstain_term = 0;
    log->hard_state = (struct raft_hard_state){
        .term = term + 1,
        /* Entry 1, which bootstraps the cluster, is always committed. */
        .commit = log->first_prev_index > 0 ? log->first_prev_index
                                            : log->n_entries > 0,
    };
    ASSERT(inspect_log_has_applied(d, log));
    return DATADIR_OK;
}

static struct diagnosis replace_log(struct datadir *d)
{
    const struct raft_store_content *log = &d->salvage.log;
    char *error;

    if ((error = replace_write_log(inspect_log_options(d), log)) != nullptr ||
        (error = replace_commit(d->raft_path)) != nullptr ||
        (error = markers_remove(d->path, MARKER_REWRITE_LOG)) != nullptr) {
        return diagnosis_from_error(error);
    }
    if (d->salvage.has_end) {
        log_line(LOG_INFO,
                 "raft.db was repaired: all entries up to %" PRIu64
                 " were verified and copied to a new file",
                 inspect_last_index(log));
    } else {
        log_line(LOG_WARN,
                 "raft.db has lost its tail, and was replaced with a log that "
                 "ends at entry %" PRIu64
                 "; this member cannot vote until its log contains a committed "
                 "entry from term %" PRIu64 " or later",
                 inspect_last_index(log), log->abstain_term);
    }
    return NO_FAULT;
}

enum datadir_status datadir_repair_end(struct datadir *d)
{
    static step *const steps[] = {replace_log, inspect_log_file, nullptr};
    struct raft_store_salvage *s = &d->salvage;
    enum datadir_status status;

    ASSERT(d->store == nullptr && s->wanted == 0);
    if (!s->has_end) {
        if (datadir_begin_next_term(d, &s->log) != DATADIR_OK) {
            return DATADIR_FAILED;
        }
        /*
         * The abstention (the member does not vote for now) is stored in the
         * new file, so no crash or corruption can keep the shortened log and
         * lose the abstention.
         */
        s->log.abstain_term = s->log.hard_state.term;
    }
    status = run(d, steps);
    raft_store_content_release(&s->log);
    if (status == DATADIR_OK) {
        status = load_log(d);
    }
    /* The new file is corrupt too, so the disk is at fault: give up. */
    if (status == DATADIR_CORRUPT) {
        return decide(d, diagnosis_make(DIAG_ERROR, "%s", d->corruption.text));
    }
    return status;
}

/* ---- passing the data to the node ---------------------------------------- */

struct raft_start datadir_start(const struct datadir *d)
{
    struct raft_start start = raft_store_content_start(&d->log);

    ASSERT(!metadata_is_newer(&d->metadata, &start.hard_state)); /* F4 */
    start.last_applied = applier_index(d->applier);
    start.snapshot = d->is_installed ? &d->installed : nullptr;
    return start;
}

void datadir_loaded(struct datadir *d)
{
    raft_store_content_release(&d->log);
    buffer_release(&d->log_start.configuration);
    raft_configuration_release(&d->installed.configuration);
    d->is_installed = false;
}

void datadir_release(struct datadir *d)
{
    datadir_loaded(d);
    inspect_close_state(d);
    raft_store_close(d->store);
    raft_store_content_release(&d->salvage.log);
    members_release(&d->others);
    free(d->path);
    free(d->raft_path);
    free(d->state_path);
    free(d->vfs);
    *d = (struct datadir){};
}
