/*
 * membership.c - membership changes (§4).
 *
 * There is one change at a time: the last one must be committed and applied,
 * and this leader must have committed an entry of its own term. Otherwise two
 * leaders could each commit a change, with majorities that do not overlap (C1).
 *
 * For example, with the voters S1 to S4:
 *
 *   1. The leader S1 adds S5, but the entry reaches only S5.
 *   2. S2 is elected by S3 and S4, and immediately removes S1. S2 and S3 are a
 *      majority of the remaining three, so the change is committed.
 *   3. S1 is elected by S4 and S5, which makes three of its five voters. It
 *      overwrites the committed change.
 *
 * If S2 first commits a no-op, S4 has that entry, and does not vote for S1.
 *
 * A change of one voter is one entry, since all majorities of the old and the
 * new voters overlap (§4.2). Other changes use a joint configuration (§4.3):
 *
 *       old  ---- proposed ----> joint ---- committed ----> target
 *                                  |                          ^
 *                                  +-- by the current leader -+
 *
 * A configuration is used as soon as it is in the log, and rolled back when the
 * log is truncated. The next step of a change is derived from the log alone, so
 * that a new leader continues it (C6).
 */
#include "raft/internal.h"

/* ---- proposing ----------------------------------------------------------- */

static raft_index append_configuration(struct raft *r,
                                       const struct raft_configuration *c)
{
    struct raft_entry e = {.index = log_last_index(&r->log) + 1,
                           .term = r->current_term,
                           .type = RAFT_ENTRY_CONFIG};
    uint8_t *data = raft_configuration_encode(c, &e.size);

    e.data = data;
    raft_append(r, &e);
    raft_mem_free(data);
    return e.index;
}

static bool change_is_pending(const struct raft *r)
{
    return config_history_newest_index(&r->configs) > r->last_applied ||
           raft_configuration_is_joint(raft_members(r));
}

enum raft_status raft_propose_configuration(
    struct raft *r, const struct raft_configuration *target, raft_index *index)
{
    struct raft_configuration next;
    size_t size;

    ASSERT(!r->ready_pending);
    if (r->role != RAFT_LEADER) {
        return RAFT_NOT_LEADER;
    }
    if (!config_is_valid(target) || raft_configuration_is_joint(target)) {
        return RAFT_BAD_CONFIGURATION;
    }
    if (change_is_pending(r)) {
        return RAFT_CHANGE_PENDING;
    }
    /* A leader that is no longer a voter is about to step down. */
    if (!raft_has_committed_in_term(r) || election_is_transferring(r) ||
        !config_is_voter(raft_members(r), r->options.id)) {
        return RAFT_BUSY;
    }
    if (config_is_equal(target, raft_members(r))) {
        return RAFT_BAD_CONFIGURATION;
    }
    config_step_towards(&next, raft_members(r), target);
    /*
     * Checking the first entry of a joint change is enough: the second is not
     * larger.
     */
    raft_mem_free(raft_configuration_encode(&next, &size));
    if (size > RAFT_ENTRY_BYTES_MAX) {
        raft_configuration_release(&next);
        return RAFT_TOO_LARGE;
    }
    *index = append_configuration(r, &next);
    raft_configuration_release(&next);
    check_all(r);
    return RAFT_OK;
}

/* ---- the next step of a change ------------------------------------------- */

static void leave_joint(struct raft *r)
{
    struct raft_configuration next;

    config_leave_joint(&next, raft_members(r));
    (void)append_configuration(r, &next);
    raft_configuration_release(&next);
}

/*
 * replication_configure() moves the progress of each member of the new
 * configuration into a new array, and zeroes the source.
 */
static bool progress_was_moved(const struct progress *p)
{
    return p->id == 0;
}

/*
 * Stop replicating to removed members two election timeouts after their removal
 * was committed: by then they should have received it.
 */
static void expire_removed(struct raft *r)
{
    size_t n = 0;

    for (size_t i = 0; i < r->n_removed; i++) {
        struct removed *d = &r->removed[i];

        if (d->until == 0 && d->index <= r->commit_index) {
            d->until = r->now + 2 * (uint64_t)r->options.election_ticks;
        }
        /* The progress was moved if the server has been added again. */
        if (progress_was_moved(&d->progress) ||
            (d->until != 0 && r->now >= d->until)) {
            progress_release(&d->progress);
        } else {
            r->removed[n++] = *d;
        }
    }
    r->n_removed = n;
}

void membership_continue_change(struct raft *r)
{
    bool is_committed;

    expire_removed(r);
    is_committed = raft_has_committed_in_term(r) &&
                   config_history_newest_index(&r->configs) <= r->commit_index;
    if (!is_committed || election_is_transferring(r)) {
        return;
    }
    ASSERT(r->role == RAFT_LEADER);
    if (raft_configuration_is_joint(raft_members(r))) {
        leave_joint(r);
    } else if (!config_is_voter(raft_members(r), r->options.id)) {
        election_step_down(r); /* our removal is committed (C5, §4.2.2) */
    }
}

/* ---- removed members ----------------------------------------------------- */

void membership_add_removed(struct raft *r, struct progress *p)
{
    if (progress_was_moved(p) || p->id == r->options.id) {
        /* The server is still a member, or it is this member itself. */
        progress_release(p);
        return;
    }
    r->removed =
        raft_mem_realloc(r->removed, r->n_removed + 1, sizeof(*r->removed));
    r->removed[r->n_removed++] = (struct removed){
        .progress = *p, .index = config_history_newest_index(&r->configs)};
}

void membership_release_removed(struct raft *r)
{
    for (size_t i = 0; i < r->n_removed; i++) {
        progress_release(&r->removed[i].progress);
    }
    raft_mem_free(r->removed);
    r->removed = nullptr;
    r->n_removed = 0;
}

struct progress *membership_find_removed(const struct raft *r, raft_id id)
{
    for (size_t i = 0; i < r->n_removed; i++) {
        if (r->removed[i].progress.id == id) {
            return &r->removed[i].progress;
        }
    }
    return nullptr;
}

/* ---- is this member removed? --------------------------------------------- */

void membership_committed(struct raft *r)
{
    raft_index newest = config_history_index_at(&r->configs, r->commit_index);

    if (newest == r->config_checked) {
        return;
    }
    r->config_checked = newest;
    for (size_t i = 0; i < r->configs.n; i++) {
        const struct config_at *at = &r->configs.items[i];
        bool named =
            config_find(&at->configuration, r->options.id) != CONFIG_NOT_FOUND;

        if (at->index <= r->commit_index) {
            r->was_member = r->was_member || named;
            r->is_removed = r->was_member && !named;
        }
    }
}

raft_index raft_removal_index(const struct raft *r, raft_id id)
{
    const struct raft_configuration *c =
        config_history_at(&r->configs, r->commit_index);

    return c->n_servers == 0 || config_find(c, id) != CONFIG_NOT_FOUND
               ? 0
               : config_history_index_at(&r->configs, r->commit_index);
}

/*
 * If our latest configuration is newer than index, the other member may not
 * know yet that we were added. If our configuration is older, we have missed
 * our removal.
 */
void membership_removal_reported(struct raft *r, raft_index index)
{
    if (r->was_member && index > config_history_newest_index(&r->configs)) {
        r->is_removed = true;
    }
}

bool raft_is_removed(const struct raft *r)
{
    return r->is_removed;
}

/*
 * A new voter that lags can delay commits until it has caught up (C8, §4.2.1).
 * Under load, a learner rarely has the very last entry, so it only needs those
 * that were committed an election timeout ago. A new leader's commit index may
 * be stale, so the learner must also have the first entry of this term.
 */
bool raft_may_promote(const struct raft *r, raft_id id)
{
    size_t i = config_find(raft_members(r), id);
    const struct progress *p = replication_progress(r, id);

    return raft_has_committed_in_term(r) && i != CONFIG_NOT_FOUND &&
           p != nullptr && raft_members(r)->servers[i].role == RAFT_LEARNER &&
           p->state == RAFT_PROGRESS_REPLICATE && replication_is_recent(r, p) &&
           p->match_index >= r->commit_then &&
           p->match_index >= r->term_first_index;
}
