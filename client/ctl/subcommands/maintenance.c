/*
 * maintenance.c - cluster status and maintenance: endpoint status, health and
 * hashkv; compaction, defrag, move-leader, alarm list and disarm, freeze.
 */
#include <inttypes.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/subcommands/retention.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/base.h"

#define CATCH_UP_MS 5000

/* ---- endpoints ----------------------------------------------------------- */

/* Queries all endpoints and prints their answers. The exit code is that of the
 * last endpoint that failed. */
static int report_all(struct ctl *ctl, ctl_query *query, ctl_describe *describe)
{
    struct ctl_answers all =
        ctl_query_all(ctl, ctl->options.command_timeout_ms, query);
    int code = CTL_OK;

    for (size_t i = 0; i < all.n; i++) {
        all.list[i].endpoint = ctl_endpoint_name(ctl, i);
        if (all.list[i].code == PAWL_OK) {
            continue;
        }
        code = ctl_exit_of(all.list[i].code);
        /* ctl_health_answer prints the errors itself. */
        if (describe != ctl_health_answer ||
            (ctl->options.as_etcdctl && ctl->options.format != CTL_SIMPLE)) {
            ctl_error(ctl, "%s", all.list[i].error);
        }
    }
    if (ctl->options.as_etcdctl && ctl->options.format == CTL_SIMPLE) {
        /* `endpoint health | grep healthy` must not match "is unhealthy". */
        for (size_t i = 0; i < all.n; i++) {
            ctl_print(all.list[i].code == PAWL_OK ? ctl->out : ctl->err,
                      &ctl->options, describe, &all.list[i]);
        }
    } else {
        ctl_print_answers(ctl->out, &ctl->options, describe, &all);
    }
    ctl_answers_release(&all);
    return code;
}

/* Even if each endpoint works, the endpoints may belong to different
 * clusters. */
static int compare_endpoints(struct ctl *ctl, int code)
{
    enum pawl_status st = pawl_compare_endpoints(ctl->pawl);

    return st == PAWL_OK ? code : ctl_fail(ctl, st);
}

static int run_status(struct ctl *ctl)
{
    return compare_endpoints(
        ctl, report_all(ctl, ctl_query_stats, ctl_status_answer));
}

/* As in etcdctl, an endpoint is unhealthy if it lists any alarm. */
static enum pawl_status query_health_and_alarms(const struct ctl *ctl,
                                                struct pawl *p,
                                                struct ctl_answer *a)
{
    Etcdserverpb__AlarmResponse *r = nullptr;
    enum pawl_status st = ctl_query_health(ctl, p, a);

    if (st == PAWL_OK) {
        st = ctl_call_endpoint(p, 0, "Maintenance/Alarm", nullptr, &r);
    }
    if (st == PAWL_OK && r->n_alarms > 0) {
        bool is_full = r->alarms[0]->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE;

        a->error = mem_printf("the %s alarm is active; see 'pawlctl doctor'",
                              is_full ? "NOSPACE" : "CORRUPT");
        st = PAWL_UNAVAILABLE;
    }
    pawl_free(r);
    /* The check also works for a caller that may not list the alarms. */
    return st == PAWL_DENIED ? PAWL_OK : st;
}

static int run_health(struct ctl *ctl)
{
    return compare_endpoints(
        ctl, report_all(ctl, query_health_and_alarms, ctl_health_answer));
}

static enum pawl_status query_hash(const struct ctl *ctl, struct pawl *p,
                                   struct ctl_answer *a)
{
    Etcdserverpb__HashKVRequest m = ETCDSERVERPB__HASH_KVREQUEST__INIT;

    m.revision = ctl->options.revision;
    return ctl_call_endpoint(p, 0, "Maintenance/HashKV", &m, &a->hash);
}

static int run_hashkv(struct ctl *ctl)
{
    return report_all(ctl, query_hash, ctl_hash_answer);
}

/* ---- maintenance --------------------------------------------------------- */

static int parse_revision(struct ctl *ctl)
{
    return ctl_parse_int(ctl->arguments[0], 0, INT64_MAX, &ctl->number)
               ? CTL_OK
               : ctl_wrong_arguments(ctl);
}

static int run_compaction(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st =
        pawl_compact(ctl->pawl, ctl->number, ctl->options.physical, &r);
    bool is_compacted =
        st == PAWL_OK || ctl_last_cause(ctl->pawl) == CAUSE_COMPACTED;
    int code = ctl_report_with(ctl, st, ctl_header_result, r,
                               "compacted revision %" PRId64 "\n", ctl->number);

    if (is_compacted) {
        ctl_print_uncompacted_prefixes(ctl, ctl->number);
    }
    return code;
}

/* Defragments one endpoint after the other. The exit code is that of the last
 * endpoint that failed. */
static int run_defrag(struct ctl *ctl)
{
    int code = CTL_OK;

    for (size_t i = 0; i < pawl_endpoint_count(ctl->pawl); i++) {
        uint64_t start_ms = clock_ms();
        enum pawl_status st = ctl_call_endpoint(
            ctl->pawl, i, "Maintenance/Defragment", nullptr, nullptr);

        if (st != PAWL_OK) {
            ctl_error(ctl, "%s", pawl_error(ctl->pawl));
            code = ctl_exit_of(st);
        } else if (ctl->options.as_etcdctl) {
            fprintf(ctl->out,
                    "Finished defragmenting etcd member[%s]. took %" PRIu64
                    "ms\n",
                    ctl_endpoint_name(ctl, i), clock_ms() - start_ms);
        } else {
            fprintf(ctl->out, "Finished defragmenting etcd member[%s]\n",
                    pawl_endpoint(ctl->pawl, i));
        }
    }
    return code;
}

/* Only the leader accepts this request, so the endpoints are tried until one is
 * the leader. */
static int run_move_leader(struct ctl *ctl)
{
    Etcdserverpb__MoveLeaderRequest m = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    Etcdserverpb__MoveLeaderResponse *r = nullptr;
    enum pawl_status st = PAWL_UNAVAILABLE;
    uint64_t old_leader = 0;

    if (ctl->options.as_etcdctl) {
        Etcdserverpb__StatusResponse *status;

        st = ctl_call(ctl->pawl, "Maintenance/Status", nullptr, &status);
        if (st != PAWL_OK) {
            return ctl_fail(ctl, st);
        }
        old_leader = status->leader;
        pawl_free(status);
    }
    m.targetid = (uint64_t)ctl->number;
    for (size_t i = 0; i < pawl_endpoint_count(ctl->pawl); i++) {
        st = ctl_call_endpoint(ctl->pawl, i, "Maintenance/MoveLeader", &m, &r);
        if (st != PAWL_UNAVAILABLE &&
            ctl_last_cause(ctl->pawl) != CAUSE_NOT_LEADER) {
            break;
        }
    }
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (ctl->options.as_etcdctl) {
        return ctl_report_with(ctl, st, ctl_plain_message, r,
                               "Leadership transferred from %" PRIx64
                               " to %" PRIx64 "\n",
                               old_leader, m.targetid);
    }
    pawl_free(r);
    fprintf(ctl->out, "Member %" PRIx64 " is now the leader\n", m.targetid);
    return CTL_OK;
}

/* ---- alarms -------------------------------------------------------------- */

/* Prints the alarms that it has disarmed, even if a later request fails. */
static int run_alarm_disarm(struct ctl *ctl)
{
    Etcdserverpb__AlarmRequest m = ETCDSERVERPB__ALARM_REQUEST__INIT;
    Etcdserverpb__AlarmResponse *active;
    enum pawl_status st =
        ctl_call(ctl->pawl, "Maintenance/Alarm", nullptr, &active);
    size_t n_ended = 0;

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    m.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    for (size_t i = 0; i < active->n_alarms && st == PAWL_OK; i++) {
        Etcdserverpb__AlarmResponse *r;

        m.memberid = active->alarms[i]->memberid;
        m.alarm = active->alarms[i]->alarm;
        st = ctl_call(ctl->pawl, "Maintenance/Alarm", &m, &r);
        if (st == PAWL_OK && r->n_alarms > 0) {
            active->alarms[n_ended++] = active->alarms[i];
        }
        pawl_free(r);
    }
    active->n_alarms = n_ended;
    ctl_print(ctl->out, &ctl->options, ctl_alarms_result, active);
    if (n_ended > 0 && !ctl->options.as_etcdctl &&
        ctl_is_human_readable(&ctl->options)) {
        fprintf(ctl->out, "The alarms above were disarmed\n");
    }
    pawl_free(active);
    return ctl_finish(ctl, st);
}

/* Waits until each endpoint has applied all writes from before the alarm, by
 * sending it a linearizable read. That is needed because an etcd member serves
 * a snapshot from its local state, without consulting the leader. */
static void wait_for_endpoints(struct ctl *ctl)
{
    struct ctl_answers all =
        ctl_query_all(ctl, ctl_scaled_ms(ctl, CATCH_UP_MS), ctl_query_health);

    for (size_t i = 0; i < all.n; i++) {
        if (all.list[i].code != PAWL_OK) {
            ctl_say(ctl->err,
                    "Warning: %s may be missing the latest writes, so do not "
                    "save a snapshot from it: %s",
                    all.list[i].endpoint, all.list[i].error);
        }
    }
    ctl_answers_release(&all);
}

static int run_freeze(struct ctl *ctl)
{
    Etcdserverpb__AlarmRequest m = ETCDSERVERPB__ALARM_REQUEST__INIT;
    enum pawl_status st;

    m.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    /*
     * The member id in the request stays 0, which is not the id of any member.
     */
    m.alarm = ETCDSERVERPB__ALARM_TYPE__CORRUPT;
    st = ctl_call(ctl->pawl, "Maintenance/Alarm", &m, nullptr);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    wait_for_endpoints(ctl);
    fprintf(ctl->out, "Frozen: writes are rejected and leases do not expire "
                      "until you run 'pawlctl alarm disarm'\n");
    return CTL_OK;
}

const struct ctl_subcommand ctl_endpoint_subcommands[] = {
    {"endpoint", "status", "", "print the status of each endpoint",
     "Queries every endpoint in parallel. Exits with 5 if any of them\n"
     "did not respond. In JSON, version is that of the etcd API, and\n"
     "pawlVersion that of pawl.\n",
     .flags = {CTL_FLAG(cluster)}, .checks_cluster_ids_itself = true,
     .run = run_status},
    {"endpoint", "health", "", "check the health of each endpoint",
     "Sends a linearizable read, which requires a leader and a quorum, to\n"
     "each endpoint. An endpoint that reports an alarm in 'alarm list' is\n"
     "also unhealthy. Exits with 5 if any endpoint is unhealthy.\n",
     .flags = {CTL_FLAG(cluster)}, .checks_cluster_ids_itself = true,
     .run = run_health},
    {},
};

const struct ctl_subcommand ctl_maintenance_subcommands[] = {
    {"compaction", nullptr, "REVISION", "discard the history before REVISION",
     "Later revisions, and the latest value of every key, are kept. So is\n"
     "the history of retained prefixes, which the command names. pawld also\n"
     "compacts automatically: see its --auto-compaction-retention.\n",
     .min = 1, .max = 1, .expected = "a revision", .prepare = parse_revision,
     .flags = {CTL_FLAG(physical)}, .run = run_compaction},
    {"defrag", nullptr, "", "reclaim the free space in state.db",
     "Defragments each endpoint in turn. pawld keeps serving requests. If\n"
     "the work takes more than three quarters of --command-timeout, the\n"
     "command succeeds, and defragmentation continues in the background.\n"
     "pawld also reclaims space automatically when it reaches its quota or\n"
     "the disk is full.\n",
     .flags = {CTL_FLAG(cluster)}, .run = run_defrag},
    {"move-leader", nullptr, "MEMBER", "transfer leadership to another member",
     "MEMBER is the name or ID of a voter. One of --endpoints must be the\n"
     "current leader; --cluster finds it automatically. The transfer\n"
     "overrides pawld's --leader-priority for ten minutes, or until the\n"
     "next election.\n",
     .min = 1, .max = 1, .expected = "a member name or ID",
     .names_member = true, .flags = {CTL_FLAG(cluster)},
     .run = run_move_leader},
    {"alarm", "list", "", "list the active alarms",
     "NOSPACE means that a member's disk is full, or that it has reached\n"
     "--quota-backend-bytes or --quota-memory-bytes. The member's log says\n"
     "which, and what to do.\n",
     .method = "Maintenance/Alarm", .describe = ctl_alarms_result},
    {"alarm", "disarm", "", "disarm the alarms raised by clients",
     "pawld clears its own NOSPACE alarm automatically as soon as there is\n"
     "space again.\n",
     .run = run_alarm_disarm},
    {"freeze", nullptr, "", "make a cluster read-only for migration",
     "Raises the CORRUPT alarm. Keys and leases do not change until\n"
     "'alarm disarm' is run. Reads, keepalives and backups still work, but\n"
     "health checks fail. The command waits until each of --endpoints has\n"
     "applied all earlier writes.\n",
     .run = run_freeze},
    {"endpoint", "hashkv", "", "print a hash of each endpoint's keys",
     "Members have the same hash at the same revision (--rev) if they have\n"
     "compacted up to the same revision.\n",
     .flags = {CTL_FLAG(revision), CTL_FLAG(cluster)}, .run = run_hashkv},
    {},
};
