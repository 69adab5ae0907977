/*
 * maintenance.c - the state of the cluster, and its upkeep: member list,
 * endpoint status, health and hashkv, version; compaction, defrag, move-leader,
 * alarm list and disarm.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "client/ctl/ctl.h"
#include "proto/base/base.h"

/* For verbs without arguments: checks that, then opens the handle. */
static bool open_without_arguments(struct ctl *ctl, const char *name,
                                   const char *subname, int n, int *code)
{
    if (n != 0) {
        *code = ctl_usage(ctl, ctl_find_verb(name, subname),
                          "expected no argument");
        return false;
    }
    return ctl_open(ctl, code);
}

static int run_member_list(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_member_list_result *r;
    enum pawl_status st;
    int code;

    (void)arguments;
    if (!open_without_arguments(ctl, "member", "list", n, &code)) {
        return code;
    }
    st = pawl_member_list(ctl->pawl, &r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_print_members(ctl->out, &ctl->options, r);
    pawl_free(r);
    return CTL_OK;
}

/* Each endpoint may work while together they are not one cluster. */
static int compare_endpoints(struct ctl *ctl, int code)
{
    enum pawl_status st = pawl_compare_endpoints(ctl->pawl);

    return st == PAWL_OK ? code : ctl_fail(ctl, st);
}

static int run_status(struct ctl *ctl, int n, char **arguments)
{
    struct ctl_endpoint_status *all;
    size_t count;
    int code;

    (void)arguments;
    if (!open_without_arguments(ctl, "endpoint", "status", n, &code)) {
        return code;
    }
    count = pawl_endpoint_count(ctl->pawl);
    all = ctl_endpoint_statuses(ctl, ctl->options.command_timeout_ms);
    for (size_t i = 0; i < count; i++) {
        if (all[i].error != NULL) {
            fprintf(ctl->err, "Error: %s\n", all[i].error);
            code = all[i].code;
        }
    }
    ctl_print_statuses(ctl->out, &ctl->options, all, count);
    ctl_endpoint_statuses_free(all, count);
    return compare_endpoints(ctl, code);
}

static int run_health(struct ctl *ctl, int n, char **arguments)
{
    struct ctl_endpoint_health *all;
    size_t count;
    int code;

    (void)arguments;
    if (!open_without_arguments(ctl, "endpoint", "health", n, &code)) {
        return code;
    }
    count = pawl_endpoint_count(ctl->pawl);
    all = ctl_endpoint_healths(ctl);
    ctl_print_healths(ctl->out, &ctl->options, all, count);
    for (size_t i = 0; i < count; i++) {
        code = all[i].code != CTL_OK ? all[i].code : code;
    }
    ctl_endpoint_healths_free(all, count);
    return compare_endpoints(ctl, code);
}

static int run_version(struct ctl *ctl, int n, char **arguments)
{
    (void)arguments;
    if (n != 0) {
        return ctl_usage(ctl, ctl_find_verb("version", NULL),
                         "expected no argument");
    }
    fprintf(ctl->out, "pawlctl version: %s\nAPI version: 3\n", pawl_version());
    return CTL_OK;
}

static int run_compaction(struct ctl *ctl, int n, char **arguments)
{
    const struct ctl_verb *verb = ctl_find_verb("compaction", NULL);
    struct pawl_header *r;
    enum pawl_status st;
    int64_t revision;
    int code;

    if (n != 1 || !ctl_parse_int(arguments[0], 0, INT64_MAX, &revision)) {
        return ctl_usage(ctl, verb, "expected a revision");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_compact(ctl->pawl, revision, ctl->options.physical, &r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (ctl->options.format == CTL_JSON) {
        ctl_json_header(ctl->out, r);
    } else {
        fprintf(ctl->out, "compacted revision %" PRId64 "\n", revision);
    }
    pawl_free(r);
    return CTL_OK;
}

/* Each endpoint after the other; the code of the last one that failed. */
static int run_defrag(struct ctl *ctl, int n, char **arguments)
{
    int code;

    (void)arguments;
    if (n != 0) {
        return ctl_usage(ctl, ctl_find_verb("defrag", NULL),
                         "expected no argument");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    for (size_t i = 0; i < pawl_endpoint_count(ctl->pawl); i++) {
        enum pawl_status st = pawl_endpoint_defragment(ctl->pawl, i);

        if (st != PAWL_OK) {
            fprintf(ctl->err, "Error: %s\n", pawl_error(ctl->pawl));
            code = ctl_exit_of(st);
        } else {
            fprintf(ctl->out, "Finished defragmenting etcd member[%s]\n",
                    pawl_endpoint(ctl->pawl, i));
        }
    }
    return code;
}

static int run_move_leader(struct ctl *ctl, int n, char **arguments)
{
    enum pawl_status st;
    uint64_t id;
    int code;

    if (n != 1 || !ctl_parse_member_id(arguments[0], &id)) {
        return ctl_usage(ctl, ctl_find_verb("move-leader", NULL),
                         "expected a member id, as 'member list' prints it");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_move_leader(ctl->pawl, id);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    fprintf(ctl->out, "Member %" PRIx64 " is the leader\n", id);
    return CTL_OK;
}

static void ask_hash(struct pawl *p, const char *endpoint, void *item)
{
    struct ctl_endpoint_hash *h = item;

    h->endpoint = endpoint;
    h->code = ctl_exit_of(pawl_endpoint_hash(p, 0, h->revision, &h->hash));
    h->error = h->hash == NULL ? mem_strdup(pawl_error(p)) : NULL;
}

static int run_hashkv(struct ctl *ctl, int n, char **arguments)
{
    struct ctl_endpoint_hash *all;
    size_t count;
    int code;

    (void)arguments;
    if (!open_without_arguments(ctl, "endpoint", "hashkv", n, &code)) {
        return code;
    }
    count = pawl_endpoint_count(ctl->pawl);
    all = calloc(count, sizeof(*all));
    if (all == NULL) {
        abort(); /* no memory */
    }
    for (size_t i = 0; i < count; i++) {
        all[i].revision = ctl->options.revision;
    }
    ctl_ask_all(ctl, ctl->options.command_timeout_ms, ask_hash, all,
                sizeof(*all));
    for (size_t i = 0; i < count; i++) {
        if (all[i].error != NULL) {
            fprintf(ctl->err, "Error: %s\n", all[i].error);
            code = all[i].code;
        }
    }
    ctl_print_hashes(ctl->out, &ctl->options, all, count);
    for (size_t i = 0; i < count; i++) {
        pawl_free(all[i].hash);
        free(all[i].error);
    }
    free(all);
    return code;
}

/* ---- alarms -------------------------------------------------------------- */

/* Prints those that were still active, also if it fails for another one. */
static enum pawl_status disarm_all(struct ctl *ctl,
                                   const struct pawl_alarms_result *active)
{
    struct pawl_alarm *list = mem_alloc(active->n_alarms + 1, sizeof(*list));
    struct pawl_alarms_result ended = {active->header, list, 0};
    enum pawl_status st = PAWL_OK;

    for (size_t i = 0; i < active->n_alarms && st == PAWL_OK; i++) {
        struct pawl_alarms_result *r;

        st = pawl_disarm(ctl->pawl, &active->alarms[i], &r);
        if (st == PAWL_OK && r->n_alarms > 0) {
            list[ended.n_alarms++] = active->alarms[i];
        }
        pawl_free(r);
    }
    ctl_print_alarms(ctl->out, &ctl->options, &ended);
    free(list);
    return st;
}

static int run_alarms(struct ctl *ctl, const char *subname, int n, bool disarm)
{
    struct pawl_alarms_result *active;
    enum pawl_status st;
    int code;

    if (n != 0) {
        return ctl_usage(ctl, ctl_find_verb("alarm", subname),
                         "expected no argument");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_alarms(ctl->pawl, &active);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (disarm) {
        st = disarm_all(ctl, active);
    } else {
        ctl_print_alarms(ctl->out, &ctl->options, active);
    }
    pawl_free(active);
    return st == PAWL_OK ? CTL_OK : ctl_fail(ctl, st);
}

static int run_alarm_list(struct ctl *ctl, int n, char **arguments)
{
    (void)arguments;
    return run_alarms(ctl, "list", n, false);
}

static int run_alarm_disarm(struct ctl *ctl, int n, char **arguments)
{
    (void)arguments;
    return run_alarms(ctl, "disarm", n, true);
}

static const int compaction_flags[] = {FLAG_PHYSICAL, 0};
static const int hash_flags[] = {FLAG_REV, FLAG_CLUSTER, 0};
static const int cluster_flags[] = {FLAG_CLUSTER, 0};

const struct ctl_verb ctl_maintenance_verbs[] = {
    {"member", "list", "", "print the members of the cluster", NULL, NULL,
     run_member_list},
    {"endpoint", "status", "", "print the state of each endpoint",
     "Queries all of --endpoints at the same time. Exit code 5: one or more\n"
     "did not respond.\n",
     cluster_flags, run_status},
    {"endpoint", "health", "", "check that each endpoint serves reads",
     "Sends a linearizable read to each of --endpoints. To serve it, a member\n"
     "needs a leader and a quorum. Exit code 5: one or more are unhealthy.\n",
     cluster_flags, run_health},
    {"version", NULL, "", "print the version of this program", NULL, NULL,
     run_version},
    {"compaction", NULL, "REVISION", "remove the revisions before this one",
     "Later revisions, and the newest value of every key, stay. pawld "
     "compacts\n"
     "by itself: see its --auto-compaction-retention.\n",
     compaction_flags, run_compaction},
    {"defrag", NULL, "", "return free disk space of state.db",
     "Asks each of --endpoints, one after the other. pawld serves requests\n"
     "meanwhile, and returns space by itself once half of the file is free.\n",
     cluster_flags, run_defrag},
    {"move-leader", NULL, "ID", "make another member the leader",
     "ID is that of a voter, as 'member list' prints it. One of --endpoints\n"
     "must be the present leader; --cluster finds it.\n",
     cluster_flags, run_move_leader},
    {"alarm", "list", "", "print the active alarms", NULL, NULL,
     run_alarm_list},
    {"alarm", "disarm", "", "end the alarms that were activated",
     "The alarm of a full pawld ends by itself as soon as there is space.\n",
     NULL, run_alarm_disarm},
    {"endpoint", "hashkv", "", "print a hash of each endpoint's keys",
     "Members have the same hash at the same revision (--rev) if they have\n"
     "compacted the same revision.\n",
     hash_flags, run_hashkv},
    {0},
};
