/*
 * guide.c - what an operator does step by step, through the flags of pawld and
 * the requests of pawlctl.
 */
#include "tests/sim/operator/guide.h"

#include <inttypes.h>
#include <sys/mman.h>
#include <unistd.h>

#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "proto/etcdfile/etcdfile.h"
#include "server/state/members.h"
#include "server/statedb/dump.h"
#include "tests/sim/operator/pawld.h"
#include "tests/sim/operator/users.h"

/* How long a step may take without faults. The longest TTL is half a minute,
 * and a lock may wait for several leases in a row. */
#define STEP_TIMEOUT_US (180 * SECOND_US)

/* ---- waiting ------------------------------------------------------------- */

static void describe_members(struct scenario *s, char *text, size_t size)
{
    size_t used = 0;

    text[0] = '\0';
    FOR_MACHINES (m, s, s->members) {
        const struct process *p = m->process;

        used += (size_t)snprintf(
            text + used, size - used, ", n%u %s at %" PRIu64, m->number,
            process_leads(p)        ? "leads"
            : process_is_up(p)      ? "follows"
            : process_is_running(p) ? "starts"
                                    : "is down",
            process_is_up(p) ? applier_index(p->applier) : 0);
        ASSERT(used < size);
    }
}

static void give_up(struct scenario *s, const char *claim)
{
    char members[MACHINES * 48];

    describe_members(s, members, sizeof members);
    SCENARIO_FAIL(s, "R4: the guide was followed, but not: %s%s", claim,
                  members);
}

static void expect(struct scenario *s, bool (*done)(struct scenario *s),
                   const char *claim)
{
    if (!scenario_wait(s, STEP_TIMEOUT_US, done)) {
        give_up(s, claim);
    }
}

/* Retry an attempt at members of the set until it succeeds. */
static void retry_until_ok(struct scenario *s, unsigned set,
                           bool (*attempt)(struct machine *m, void *context),
                           void *context, const char *claim)
{
    uint64_t end_us = cluster_now(s->cluster) + STEP_TIMEOUT_US;

    while (!scenario_has_failed(s)) {
        struct machine *m = query_draw_machine(s, set);

        if (m != nullptr && attempt(m, context)) {
            return;
        }
        if (cluster_now(s->cluster) >= end_us) {
            give_up(s, claim);
        }
        (void)scenario_wait(s, SECOND_US / 2, nullptr);
    }
}

/* In some runs, faults interrupt the step that has just begun. */
static void maybe_disturb(struct scenario *s)
{
    if (scenario_one_in(s, 2)) {
        scenario_disturb(s, scenario_between(s, 0, 3 * SECOND_US));
        net_heal(&s->cluster->net);
    }
}

/* ---- a healthy cluster --------------------------------------------------- */

/*
 * Is the newest configuration of m applied, and are all members voters in it?
 */
static bool has_all_voters(struct scenario *s, const struct machine *m)
{
    const struct raft_configuration *c =
        raft_configuration_now(node_raft(m->process->node));
    const struct members *ms = applier_member_set(m->process->applier);

    if (ms->n != set_size(s->members) || c->n_servers != ms->n) {
        return false;
    }
    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].role != RAFT_VOTER) {
            return false;
        }
    }
    FOR_MACHINES (other, s, s->members) {
        const struct member *listed =
            members_find(ms, other->process->flags.member_id);

        if (listed == nullptr || listed->is_learner) {
            return false;
        }
    }
    return true;
}

static bool all_are_voters(struct scenario *s)
{
    FOR_MACHINES (m, s, s->members) {
        if (!pawld_serves(m) || !has_all_voters(s, m)) {
            return false;
        }
    }
    return true;
}

static bool check_writes(struct machine *m, void *context)
{
    (void)context;
    return users_check_writes(m->scenario, m) &&
           (!m->scenario->retains || users_check_history(m->scenario, m));
}

static bool add_prefix(struct machine *m, void *prefix)
{
    Pawl__V1__RetentionRequest rq = PAWL__V1__RETENTION_REQUEST__INIT;
    struct query q = {};
    bool ok;

    rq.prefix = bytes_of(slice_of_text(prefix));
    query_send(&q, m, "/pawl.v1.Retention/Add", &rq.base,
               &pawl__v1__retention_response__descriptor);
    ok = query_wait(&q);
    query_release(&q);
    return ok;
}

/* The call returns when m has removed all that no prefix retains. */
static bool compact_physically(struct machine *m, void *context)
{
    Etcdserverpb__CompactionRequest rq = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    struct query q = {};
    bool ok;

    (void)context;
    rq.revision = kv_revision(applier_kv(m->process->applier));
    rq.physical = true;
    query_send(&q, m, "/etcdserverpb.KV/Compact", &rq.base,
               &etcdserverpb__compaction_response__descriptor);
    ok = query_wait(&q);
    query_release(&q);
    return ok;
}

/* The prefixes are added each time, because a recovery may have lost them. */
static void retain_and_compact(struct scenario *s)
{
    retry_until_ok(s, s->members, add_prefix, "w/", "a prefix is retained");
    retry_until_ok(s, s->members, add_prefix, "lock0/", "a prefix is retained");
    users_record_retention(s);
    retry_until_ok(s, s->members, compact_physically, nullptr,
                   "a physical compaction ends");
}

void guide_expect_health(struct scenario *s)
{
    net_heal(&s->cluster->net);
    expect(s, all_are_voters, "all members start and become voters");
    if (s->retains) {
        retain_and_compact(s);
    }
    users_expect_progress(s);
    expect(s, users_have_progressed, "a put succeeds, and locks are granted");
    FOR_MACHINES (m, s, s->members) {
        retry_until_ok(s, set_of(m), check_writes, nullptr,
                       "each member serves a read");
    }
    TRACE(s->cluster, "the cluster is healthy");
}

/* ---- members ------------------------------------------------------------- */

static void set_flags(struct machine *m, unsigned initial_cluster, bool joins)
{
    m->initial_cluster = initial_cluster;
    m->joins = joins;
    m->forces = false;
}

/* The first member that starts shows the id of the new cluster. */
static void start_new_cluster(struct scenario *s, unsigned set)
{
    s->members = set;
    s->cluster_id = 0;
    s->allows_split_brain = s->is_rolled_back = s->is_changing = false;
    net_heal(&s->cluster->net);
    s->has_faults = scenario_one_in(s, 2); /* the starts may be interrupted */
    FOR_MACHINES (m, s, set | s->old_members) {
        pawld_enable(m);
    }
    s->old_members = 0;
    s->has_faults = false;
    maybe_disturb(s);
    guide_expect_health(s);
}

void guide_request_cluster(struct scenario *s, unsigned set)
{
    unsigned asked =
        scenario_draw_set(s, set, (unsigned)scenario_between(s, 1, 2));

    FOR_MACHINES (m, s, s->waits ? asked : 0) {
        pawld_init(m);
    }
}

void guide_bootstrap(struct scenario *s, unsigned set)
{
    s->initial_members = set;
    FOR_MACHINES (m, s, set) {
        set_flags(m, set, false);
    }
    guide_request_cluster(s, set);
    start_new_cluster(s, set);
}

void guide_rejoin(struct scenario *s, struct machine *m, unsigned set)
{
    pawld_wipe(m);
    s->members |= set_of(m);
    set_flags(m, set, !s->shares_flags);
    if (s->shares_flags) {
        s->stats.joins_with_shared_flags++;
        FOR_MACHINES (other, s, set) {
            other->initial_cluster = set;
        }
    }
    pawld_enable(m);
}

static bool request_addition(struct machine *at, const struct machine *m,
                             bool is_learner)
{
    Etcdserverpb__MemberAddRequest rq = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    struct query q = {};
    bool is_added;

    rq.peerurls = at->scenario->cluster->machines[m->number - 1].peer_urls;
    rq.n_peerurls = 1;
    rq.islearner = is_learner;
    query_send(&q, at, "/etcdserverpb.Cluster/MemberAdd", &rq.base,
               &etcdserverpb__member_add_response__descriptor);
    is_added = query_wait(&q) || q.status == ST_PEER_URL_EXIST;
    query_release(&q);
    return is_added;
}

static bool add_member(struct machine *at, void *machine)
{
    return request_addition(at, machine, false);
}

static void add_to_list(struct scenario *s, struct machine *m)
{
    TRACE(s->cluster, "the operator adds n%u", m->number);
    pawld_wipe(m);
    retry_until_ok(s, s->members, add_member, m, "a member is added");
    s->is_changing = true;
}

/* An initial member that a forced cluster has left out can be added again with
 * its old flags. It would exit if it contacted a member that has not applied
 * the addition yet. */
static void wait_until_applied(struct scenario *s)
{
    (void)scenario_wait(s, 10 * SECOND_US, nullptr);
}

void guide_begin_add(struct scenario *s, struct machine *m)
{
    add_to_list(s, m);
    if (s->shares_flags && (s->members | set_of(m)) == s->initial_members) {
        wait_until_applied(s);
    }
    guide_rejoin(s, m, s->members | set_of(m));
}

static void add_with_old_flags(struct scenario *s, struct machine *m)
{
    s->stats.added_with_old_flags++;
    add_to_list(s, m);
    wait_until_applied(s);
    s->members |= set_of(m);
    pawld_enable(m);
}

void guide_add_member(struct scenario *s, struct machine *m)
{
    if (!s->shares_flags && !m->joins &&
        m->initial_cluster == s->initial_members &&
        (s->initial_members & s->members) != 0 && scenario_one_in(s, 2)) {
        add_with_old_flags(s, m);
    } else {
        guide_begin_add(s, m);
        maybe_disturb(s);
    }
    expect(s, all_are_voters, "a new member becomes a voter");
    s->is_changing = false;
}

static bool add_learner(struct machine *at, void *machine)
{
    return request_addition(at, machine, true);
}

void guide_add_learner(struct scenario *s, struct machine *m)
{
    TRACE(s->cluster, "the operator adds n%u as a learner", m->number);
    pawld_wipe(m);
    retry_until_ok(s, s->members, add_learner, m, "a learner is added");
    guide_rejoin(s, m, s->members | set_of(m));
    wait_until_applied(s);
}

static bool promote(struct machine *at, void *context)
{
    const struct machine *m = context;
    Etcdserverpb__MemberPromoteRequest rq =
        ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    struct query q = {};
    bool is_voter;

    rq.id = m->process->flags.member_id;
    query_send(&q, at, "/etcdserverpb.Cluster/MemberPromote", &rq.base,
               &etcdserverpb__member_promote_response__descriptor);
    is_voter = query_wait(&q) || q.status == ST_MEMBER_NOT_LEARNER;
    query_release(&q);
    return is_voter;
}

void guide_promote(struct scenario *s, struct machine *m)
{
    retry_until_ok(s, s->members, promote, m, "a learner is promoted");
}

/* ---- backups and freezes ------------------------------------------------- */

struct download {
    struct query query;   /* must be first */
    struct buffer chunk;  /* the last message, encoded */
    struct buffer *bytes; /* of all messages before it */
};

static void append_chunk(struct download *d)
{
    const Etcdserverpb__SnapshotResponse *rs =
        etcdserverpb__snapshot_response__unpack(&d->query.arena.allocator,
                                                d->chunk.size, d->chunk.data);

    buffer_append(d->bytes, rs->blob.data, rs->blob.len);
    d->chunk.size = 0;
}

static uint8_t *take_chunk(struct client_call *a, size_t size)
{
    struct download *d = (struct download *)a;

    append_chunk(d);
    buffer_reserve(&d->chunk, size);
    d->chunk.size = size;
    return d->chunk.data;
}

static bool save_backup(struct machine *m, void *context)
{
    Etcdserverpb__SnapshotRequest rq = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    struct download d = {.query.client_call.take = take_chunk,
                         .bytes = context};
    bool ok;

    d.bytes->size = 0;
    query_send(&d.query, m, "/etcdserverpb.Maintenance/Snapshot", &rq.base,
               &etcdserverpb__snapshot_response__descriptor);
    ok = query_wait(&d.query);
    append_chunk(&d);
    buffer_release(&d.chunk);
    query_release(&d.query);
    return ok;
}

void guide_save_backup(struct scenario *s)
{
    struct backup_file *b = &s->backups[s->n_backups];
    struct etcdfile f;

    ASSERT(s->n_backups < BACKUPS_MAX);
    TRACE(s->cluster, "the operator saves backup %u", s->n_backups);
    users_record_backup(s, s->n_backups++);
    retry_until_ok(s, s->members, save_backup, &b->bytes, "a backup is saved");
    if (!etcdfile_open_bytes(&f,
                             (struct slice){b->bytes.data, b->bytes.size})) {
        SCENARIO_FAIL(s, "R4: the backup is invalid: %s", f.error);
    }
    b->revision = f.revision;
    etcdfile_close(&f);
}

static bool change_alarm(struct machine *m, void *context)
{
    struct query q = {};
    bool ok;

    query_send(&q, m, "/etcdserverpb.Maintenance/Alarm", context,
               &etcdserverpb__alarm_response__descriptor);
    ok = query_wait(&q);
    query_release(&q);
    return ok;
}

void guide_set_frozen(struct scenario *s, bool is_frozen)
{
    Etcdserverpb__AlarmRequest rq = ETCDSERVERPB__ALARM_REQUEST__INIT;

    TRACE(s->cluster, "the operator %s", is_frozen ? "freezes" : "disarms");
    s->stats.freezes += is_frozen;
    rq.alarm = ETCDSERVERPB__ALARM_TYPE__CORRUPT;
    rq.action = is_frozen
                    ? ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE
                    : ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    users_record_frozen(s, false);
    retry_until_ok(s, s->members, change_alarm, &rq.base,
                   "the alarm is changed");
    users_record_frozen(s, is_frozen);
}

/* ---- recoveries ---------------------------------------------------------- */

static void stop_all(struct scenario *s)
{
    s->members = 0;
    FOR_MACHINES (m, s, ALL_MACHINES) {
        pawld_disable(m, scenario_one_in(s, 2));
    }
}

void guide_force(struct scenario *s, struct machine *m)
{
    /* With one or two voters, each has every acknowledged entry in its log. */
    bool has_all = set_size(s->members) <= 2 && !s->is_changing;

    TRACE(s->cluster, "the operator forces a new cluster on n%u", m->number);
    s->stats.forces++;
    stop_all(s);
    users_record_recovery(s);
    users_promise_revision(s, has_all ? INT64_MAX : m->revision);
    m->forces = m->is_new = true;
    start_new_cluster(s, set_of(m));
}

static void restore_on(struct machine *m, unsigned set, const char *path,
                       bool keeps_revisions)
{
    pawld_wipe(m);
    m->scenario->initial_members = set;
    set_flags(m, set, false);
    pawld_restore(m, path, keeps_revisions);
}

/* pawld maps a backup into memory, which a simulated disk cannot do. So the
 * file is a real one, without a name. */
static void restore_file(struct scenario *s, const struct backup_file *b,
                         unsigned set, bool keeps_revisions)
{
    int fd = memfd_create("backup", MFD_CLOEXEC);
    char path[32];

    ASSERT(fd >= 0);
    ASSERT(write(fd, b->bytes.data, b->bytes.size) == (ssize_t)b->bytes.size);
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    FOR_MACHINES (m, s, set) {
        restore_on(m, set, path, keeps_revisions);
    }
    close(fd);
}

void guide_restore_alone(struct scenario *s, unsigned backup, struct machine *m,
                         unsigned listed)
{
    restore_file(s, &s->backups[backup], set_of(m), false);
    m->initial_cluster = listed;
}

/* As with the Helm chart, one member is restored, and lists other machines that
 * run without data. Returns those machines. */
static unsigned restore_among_empty(struct scenario *s, unsigned backup,
                                    struct machine *m)
{
    unsigned empty =
        scenario_draw_set(s, ALL_MACHINES & ~set_of(m) & ~s->old_members, 2);

    s->stats.single_restores++;
    guide_restore_alone(s, backup, m, empty | set_of(m));
    FOR_MACHINES (other, s, empty) {
        pawld_wipe(other);
        set_flags(other, m->initial_cluster, false);
        pawld_enable(other);
    }
    return empty;
}

void guide_restore_backup(struct scenario *s, unsigned backup, unsigned set)
{
    unsigned empty = 0;

    if (scenario_has_failed(s)) {
        return;
    }
    TRACE(s->cluster, "the operator restores backup %u", backup);
    s->stats.restored_backups++;
    stop_all(s);
    users_record_recovery(s);
    users_record_restored_data(s, s->backups[backup].revision);
    users_promise_backup(s, backup);
    if (set_size(set) == 1 && scenario_one_in(s, 2)) {
        empty = restore_among_empty(s, backup, scenario_next(s, set, nullptr));
    } else {
        restore_file(s, &s->backups[backup], set, false);
    }
    start_new_cluster(s, set);
    FOR_MACHINES (m, s, empty) {
        pawld_disable(m, false);
    }
}

/* Returns 0 if no entry was applied to the file. */
static int64_t revision_of_state(struct scenario *s, const char *path)
{
    struct statedb_dump *dump;
    struct changeset state = {};

    if (statedb_dump_open(path, false, &dump, &state) != STATEDB_OK) {
        SCENARIO_FAIL(s, "R4: %s", statedb_dump_error(dump));
    }
    statedb_dump_close(dump);
    return state.index > 0 ? state.revision : 0;
}

void guide_restore_state(struct scenario *s, struct machine *source,
                         unsigned set)
{
    char root[FILES_ROOT_SIZE], path[FILES_ROOT_SIZE + 16];
    int64_t applied = 0, stored;
    struct disk *copy;

    TRACE(s->cluster, "the operator restores the state.db of n%u",
          source->number);
    s->stats.restored_states++;
    /* After a clean stop, the file has all that the member has applied. */
    if (process_is_up(source->process) && scenario_one_in(s, 2)) {
        applied = kv_revision(applier_kv(source->process->applier));
        pawld_disable(source, true);
    }
    stop_all(s);
    copy = disk_clone(source->process->disk, rng_next(&s->cluster->rng));
    files_mount(copy, "copy", root);
    (void)snprintf(path, sizeof path, "%s/state.db", root);
    stored = revision_of_state(s, path);
    if (stored == 0 && applied <= 1) { /* a restore rejects this file */
        files_unmount(copy);
        disk_free(copy);
        guide_restore_backup(s, s->n_backups - 1, set);
        return;
    }
    users_record_recovery(s);
    users_record_restored_data(s, stored);
    users_promise_revision(s, applied > stored ? applied : stored);
    FOR_MACHINES (m, s, set) {
        restore_on(m, set, path, false);
    }
    files_unmount(copy);
    disk_free(copy);
    start_new_cluster(s, set);
}

void guide_migrate(struct scenario *s, unsigned set)
{
    guide_set_frozen(s, true);
    guide_save_backup(s);
    if (scenario_has_failed(s)) {
        return;
    }
    (void)scenario_wait(s, scenario_between(s, 0, 5 * SECOND_US), nullptr);
    TRACE(s->cluster, "the operator restores with --keep-revisions");
    s->stats.migrations++;
    stop_all(s);
    users_record_migration(s);
    users_record_frozen(s, false);
    restore_file(s, &s->backups[s->n_backups - 1], set, true);
    start_new_cluster(s, set);
}
