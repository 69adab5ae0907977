/*
 * maintenance.c - etcdserverpb.Maintenance: alarms, the status of this member,
 * backups, and leadership transfer.
 */
#include "server/api/maintenance.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/base/logger.h"
#include "server/log/space.h"
#include "server/monitor/parts.h"
#include "server/monitor/stats.h"
#include "server/node/read.h"
#include "server/node/reports/memory.h"
#include "server/node/transfer.h"
#include "server/peers/quorum.h"
#include "server/request/caller.h"
#include "server/request/write.h"
#include "server/snapshot/snapshot.h"
#include "server/state/members.h"

/* ---- alarms -------------------------------------------------------------- */

static void add_alarm(struct rpc_call *c, Etcdserverpb__AlarmResponse *rs,
                      struct alarm alarm)
{
    Etcdserverpb__AlarmMember *m = arena_alloc(rpc_call_arena(c), sizeof(*m));

    etcdserverpb__alarm_member__init(m);
    m->memberid = alarm.member;
    m->alarm = alarm.type;
    rs->alarms[rs->n_alarms++] = m;
}

static bool has_no_space_alarm(const struct alarm *alarms, size_t n,
                               uint64_t member)
{
    for (size_t i = 0; i < n; i++) {
        if (alarms[i].member == member &&
            alarms[i].type == ETCDSERVERPB__ALARM_TYPE__NOSPACE) {
            return true;
        }
    }
    return false;
}

/*
 * Lists the alarms that clients have activated, and NOSPACE for each member
 * that service_member_is_full() selects. The type NONE selects all alarms. The
 * list needs no read index, because such a member may be unable to get one.
 */
static void list_alarms(const struct service *s, struct rpc_call *c,
                        Etcdserverpb__AlarmType type,
                        Etcdserverpb__AlarmResponse *rs)
{
    bool is_any = type == ETCDSERVERPB__ALARM_TYPE__NONE;
    size_t n_members, n_active;
    const struct member *members = applier_members(s->applier, &n_members);
    const struct alarm *active = applier_alarms(s->applier, &n_active);

    rs->alarms = arena_alloc(rpc_call_arena(c),
                             (n_members + n_active) * sizeof(*rs->alarms));
    for (size_t i = 0; i < n_active; i++) {
        if (is_any || type == active[i].type) {
            add_alarm(c, rs, active[i]);
        }
    }
    for (size_t i = 0; i < n_members; i++) {
        struct alarm full = {members[i].id, ETCDSERVERPB__ALARM_TYPE__NOSPACE};

        if ((is_any || type == full.type) &&
            service_member_is_full(s, full.member) &&
            !has_no_space_alarm(active, n_active, full.member)) {
            add_alarm(c, rs, full);
        }
    }
}

static void reply_alarm(struct rpc_call *c, const struct apply_result *result)
{
    const Etcdserverpb__AlarmRequest *rq =
        (const Etcdserverpb__AlarmRequest *)rpc_call_request(c);
    Etcdserverpb__AlarmResponse rs = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    Etcdserverpb__AlarmMember *one;

    rs.header = service_header(c, result->revision);
    rs.alarms = &one;
    if (result->has_alarm) {
        add_alarm(c, &rs, (struct alarm){rq->memberid, rq->alarm});
    }
    rpc_call_reply(c, &rs.base);
}

static void on_alarm(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__AlarmRequest *rq = m;
    Etcdserverpb__AlarmResponse rs = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    enum status st;

    if (rq->action != ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE &&
        rq->action != ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE) {
        list_alarms(service_of(c), c, rq->alarm, &rs);
        rs.header = service_header_now(c);
        rpc_call_reply(c, &rs.base);
        return;
    }
    st = service_check_request_size(c, m);
    if (st == ST_OK) {
        st = method_check_member(c);
    }
    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    write_command(c, COMMAND_WITH(ALARM, alarm, (void *)rq), reply_alarm);
}

/* ---- status -------------------------------------------------------------- */

/*
 * Adds text to the errors of the status, unless it is NULL. text is not
 * modified.
 */
static void add_error(Etcdserverpb__StatusResponse *rs, const char *text)
{
    if (text != nullptr) {
        rs->errors[rs->n_errors++] = (char *)(uintptr_t)text;
    }
}

static void on_status(struct rpc_call *c, const void *m)
{
    struct service *s = service_of(c);
    struct raft *raft = node_raft(s->node);
    Etcdserverpb__StatusResponse rs = ETCDSERVERPB__STATUS_RESPONSE__INIT;
    Etcdserverpb__DowngradeInfo downgrade = ETCDSERVERPB__DOWNGRADE_INFO__INIT;
    const char *problem = s->parts->quorum != nullptr
                              ? quorum_problem(s->parts->quorum)
                              : nullptr;
    Etcdserverpb__AlarmResponse alarms = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    struct arena *arena = rpc_call_arena(c);

    (void)m; /* the request has no fields */
    /* This response does not wait for the confirmation, but a later one will
     * report it if the member is stale. */
    node_stay_in_sync(s->node);
    rs.header = service_header_now(c);
    rs.version = (char *)ETCD_VERSION; /* never modified */
    rs.storageversion = (char *)SERVICE_STORAGE_VERSION;
    rs.dbsize = (int64_t)statedb_bytes(s->config.statedb);
    rs.dbsizeinuse = (int64_t)statedb_bytes_in_use(s->config.statedb);
    /* Without a quota, report the size at which the disk is full. */
    rs.dbsizequota =
        s->config.quota_bytes > 0
            ? (int64_t)s->config.quota_bytes
            : rs.dbsize + (int64_t)space_free_bytes(s->parts->space);
    rs.leader = raft_leader(raft);
    rs.raftindex = raft_commit_index(raft);
    rs.raftterm = raft_current_term(raft);
    rs.raftappliedindex = applier_index(s->applier);
    rs.downgradeinfo = &downgrade;
    rs.islearner = service_is_learner(s);
    list_alarms(s, c, ETCDSERVERPB__ALARM_TYPE__NONE, &alarms);
    rs.errors = arena_alloc(arena, (4 + alarms.n_alarms) * sizeof(char *));
    add_error(&rs, rs.leader == 0 ? status_text(ST_NO_LEADER) : nullptr);
    add_error(&rs, problem);
    add_error(&rs, stats_catch_up_message(s, arena));
    for (size_t i = 0; i < alarms.n_alarms; i++) {
        const Etcdserverpb__AlarmMember *a = alarms.alarms[i];
        bool is_corrupt = a->alarm == ETCDSERVERPB__ALARM_TYPE__CORRUPT;

        add_error(&rs, arena_printf(arena, "memberID:%" PRIu64 " alarm:%s ",
                                    a->memberid,
                                    is_corrupt ? "CORRUPT" : "NOSPACE"));
    }
    add_error(&rs, node_memory_full_message(s->node, arena));
    rpc_call_reply(c, &rs.base);
}

/* ---- downgrades ---------------------------------------------------------- */

/* Parses a version such as "3.5" or "3.5.0". */
static bool parse_version(const char *text, int *major, int *minor)
{
    int patch, end = 0, end_of_patch = 0;

    return (sscanf(text, "%9d.%9d%n.%9d%n", major, minor, &end, &patch,
                   &end_of_patch) >= 2) &&
           (text[end] == '\0' ||
            (end_of_patch > 0 && text[end_of_patch] == '\0'));
}

/* pawl reports etcd's version number, which is unrelated to the format of its
 * files. As in etcd, the previous minor version is a valid target. But no
 * downgrade can be enabled (MNT9). */
static enum status check_downgrade(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__DowngradeRequest *rq = m;
    int major, minor, our_major = 0, our_minor = 0;

    (void)c;
    if (rq->action ==
        ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL) {
        return ST_OK; /* there is no downgrade to cancel */
    }
    if (!parse_version(rq->version, &major, &minor)) {
        return ST_INVALID_DOWNGRADE_FORMAT;
    }
    (void)parse_version(ETCD_VERSION, &our_major, &our_minor);
    return rq->action ==
                       ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__VALIDATE &&
                   major == our_major && minor == our_minor - 1
               ? ST_OK
               : ST_INVALID_DOWNGRADE_TARGET;
}

static void on_downgrade(struct rpc_call *c, const void *m)
{
    Etcdserverpb__DowngradeResponse rs = ETCDSERVERPB__DOWNGRADE_RESPONSE__INIT;

    (void)m; /* see check_downgrade() */
    rs.header = service_header_now(c);
    rs.version =
        arena_printf(rpc_call_arena(c), "%.*s",
                     (int)strcspn(&ETCD_VERSION[2], ".") + 2, ETCD_VERSION);
    rpc_call_reply(c, &rs.base);
}

/* ---- backups, leadership ------------------------------------------------- */

/* Learners send backups too, as in etcd. */
static void on_snapshot(struct rpc_call *c, const void *m)
{
    struct service *s = service_of(c);

    (void)m; /* the request has no fields */
    if (s->parts->snapshots == nullptr) {
        rpc_call_finish(c, GRPC_UNIMPLEMENTED,
                        "pawl: this member cannot serve backups");
        return;
    }
    snapshots_send_backup(s->parts->snapshots, c, SERVICE_STORAGE_VERSION);
}

/* A call that waits for a leadership transfer. */
struct move_call {
    struct call_context context;
    LIST_ENTRY(move_call) link;
    struct rpc_call *call;
    raft_id target;
    uint64_t deadline_ms; /* 0 until the next tick starts the transfer */
};

static void cancel_move(struct call_context *context)
{
    LIST_REMOVE((struct move_call *)context, link);
}

/*
 * This handler runs after a read index, so all earlier changes of permissions
 * are applied. It leaves the leadership transfer to the next tick, because the
 * Raft core accepts no input while reads are served.
 */
static void queue_move(struct rpc_call *c, const void *m)
{
    struct leader_moves *moves = service_state(c);
    struct move_call *mc = arena_alloc(rpc_call_arena(c), sizeof(*mc));

    mc->context.cancel = cancel_move;
    mc->call = c;
    mc->target = ((const Etcdserverpb__MoveLeaderRequest *)m)->targetid;
    rpc_call_set_context(c, mc);
    LIST_INSERT_HEAD(&moves->calls, mc, link);
}

static enum status check_move(struct rpc_call *c, const void *m)
{
    const struct service *s = service_of(c);

    (void)m; /* the Raft core checks the target */
    return raft_role(node_raft(s->node)) == RAFT_LEADER ? ST_OK : ST_NOT_LEADER;
}

static void log_move(const struct service *s, const struct move_call *mc)
{
    struct arena *arena = rpc_call_arena(mc->call);
    const char *user = caller_subject(mc->call).user;

    log_line(LOG_INFO,
             "transferring leadership to %s, at the request of client %s%s",
             members_label(applier_member_set(s->applier), mc->target).text,
             rpc_call_peer(mc->call),
             user != nullptr
                 ? arena_printf(arena, " (user \"%s\")",
                                arena_printable(arena, slice_of_text(user)))
                 : "");
}

static enum status start_move(struct service *s, struct move_call *mc)
{
    bool was_transferring = raft_is_transferring(node_raft(s->node));

    mc->deadline_ms =
        node_now_ms(s->node) + 2 * (uint64_t)s->config.election_ms;
    switch (node_move_leader(s->node, mc->target)) {
    case RAFT_OK:
        rpc_call_set_outcome(mc->call, RPC_OUTCOME_UNKNOWN);
        if (!was_transferring && raft_is_transferring(node_raft(s->node))) {
            log_move(s, mc);
        }
        return ST_OK;
    case RAFT_NOT_LEADER:
        return ST_NOT_LEADER;
    case RAFT_BAD_MEMBER:
        return ST_BAD_LEADER_TRANSFEREE;
    default:
        return ST_PROPOSAL_DROPPED;
    }
}

void leader_moves_tick(struct leader_moves *moves, struct service *s)
{
    Etcdserverpb__MoveLeaderResponse rs =
        ETCDSERVERPB__MOVE_LEADER_RESPONSE__INIT;
    raft_id leader = raft_leader(node_raft(s->node));
    struct move_call *mc, *next;

    for (mc = LIST_FIRST(&moves->calls); mc != nullptr; mc = next) {
        enum status st = mc->deadline_ms == 0 ? start_move(s, mc) : ST_OK;

        next = LIST_NEXT(mc, link);
        if (st == ST_OK && leader != mc->target) {
            if (node_now_ms(s->node) < mc->deadline_ms) {
                continue;
            }
            st = ST_TRANSFER_TIMEOUT;
        }
        LIST_REMOVE(mc, link);
        if (st == ST_OK) {
            rpc_call_reply(mc->call, &rs.base);
        } else {
            rpc_call_fail(mc->call, st);
        }
    }
}

static const struct method methods[] = {
    ETCD_METHOD("Maintenance/Status", status_request, METHOD_ANY_MEMBER,
                nullptr, on_status),
    CHANGE_METHOD("/etcdserverpb.Maintenance/Alarm",
                  etcdserverpb__alarm_request, METHOD_ANY_MEMBER, nullptr,
                  on_alarm),
    ETCD_METHOD("Maintenance/Downgrade", downgrade_request, METHOD_ANY_MEMBER,
                check_downgrade, on_downgrade),
    CHANGE_METHOD("/etcdserverpb.Maintenance/MoveLeader",
                  etcdserverpb__move_leader_request, METHOD_READ, check_move,
                  queue_move),
    METHOD_WITH(
        "/etcdserverpb.Maintenance/Snapshot", etcdserverpb__snapshot_request,
        METHOD_ANY_MEMBER, nullptr, on_snapshot, .server_streams = true,
        .on_message = method_dispatch, .on_close = snapshots_backup_closed),
};

const struct method_table maintenance_service = {methods,
                                                 ARRAY_LENGTH(methods)};
