/*
 * health.c - /version, /health, /livez and /readyz, as etcd has them.
 *
 * A member is healthy if it completes a linearizable read, which shows that it
 * reaches a quorum. The response comes within two seconds, because load
 * balancers do not wait for longer.
 */
#include "server/gateway/http_request.h"

#include <string.h>

#include "server/api/api.h"
#include "server/base/deadline.h"
#include "server/base/looptimer.h"
#include "server/base/startup.h"
#include "server/node/recovery.h"

#define READ_MS 1500 /* a read that takes longer has failed */

/* ---- a linearizable read ------------------------------------------------- */

/* A linearizable read with a time limit. In the call's arena. */
struct quorum_check {
    struct node_read read;
    struct http_request *request;
    struct looptimer *timer;
    /* why is the reason of the failure, or NULL if the read succeeded. */
    void (*done)(struct http_request *r, const char *why);
};

static void finish(struct quorum_check *p, const char *why)
{
    looptimer_free(p->timer);
    p->request->cancel = nullptr;
    p->done(p->request, why);
}

static void on_read(struct node_read *read, enum status st)
{
    finish((struct quorum_check *)read,
           st == ST_OK ? nullptr : status_text(st));
}

static void on_timeout(void *context)
{
    struct quorum_check *p = context;

    node_read_cancel(&p->read);
    finish(p, raft_leader(node_raft(p->request->service->node)) == 0
                  ? status_text(ST_NO_LEADER)
                  : status_text(ST_TIMEOUT));
}

static void on_cancel(struct http_request *r)
{
    struct quorum_check *p = r->context;

    node_read_cancel(&p->read);
    looptimer_free(p->timer);
}

static void start_quorum_check(struct http_request *r,
                               void (*done)(struct http_request *r,
                                            const char *why))
{
    struct quorum_check *p = arena_alloc(rpc_call_arena(r->call), sizeof(*p));
    const char *fault = node_disk_fault(r->service->node);

    /* The read might succeed from memory, but the member rejects writes. */
    if (fault != nullptr) {
        done(r, fault);
        return;
    }
    p->request = r;
    p->read.done = on_read;
    p->done = done;
    p->timer = looptimer_new(rpc_loop_base(r->service->loop), on_timeout, p);
    r->context = p;
    r->cancel = on_cancel;
    looptimer_start(
        p->timer, deadline_scaled_ms(READ_MS, r->service->config.election_ms));
    node_read(r->service->node, &p->read);
}

/* ---- /version ------------------------------------------------------------ */

void serve_version(struct http_request *r)
{
    static const char text[] =
        "{\"etcdserver\":\"" ETCD_VERSION "\","
        "\"etcdcluster\":\"" SERVICE_STORAGE_VERSION "\","
        "\"storage\":\"" SERVICE_STORAGE_VERSION "\"}";

    http_respond(r, 200, "application/json", text, sizeof(text) - 1);
}

/* ---- /health ------------------------------------------------------------- */

static void respond_health(struct http_request *r, const char *why)
{
    const char *text = arena_printf(
        rpc_call_arena(r->call), "{\"health\":\"%s\",\"reason\":\"%s\"}%s",
        why == nullptr ? "true" : "false", why == nullptr ? "" : why,
        why == nullptr ? "" : "\n");

    if (r->service != nullptr) {
        r->api->health.successes += why == nullptr;
        r->api->health.failures += why != nullptr;
    }
    http_respond_text(r, why == nullptr ? 200 : 503, text);
}

static void on_health(struct http_request *r, const char *why)
{
    if (why != nullptr) {
        why = arena_printf(rpc_call_arena(r->call), "RANGE ERROR:%s", why);
    }
    respond_health(r, why);
}

static bool is_a_member_full(const struct service *s)
{
    size_t n;
    const struct member *members = applier_members(s->applier, &n);

    for (size_t i = 0; i < n; i++) {
        if (service_member_is_full(s, members[i].id)) {
            return true;
        }
    }
    return false;
}

/* Returns why a serializable read would fail, or NULL. */
static const char *check_serializable(const struct service *s)
{
    enum status st = service_check_local(s);

    return st == ST_OK ? nullptr : status_text(st);
}

void serve_health(struct http_request *r)
{
    const struct service *s = r->service;

    if (s == nullptr) {
        respond_health(r, startup_text().text);
    } else if ((is_a_member_full(s) ||
                applier_has_alarm(s->applier,
                                  ETCDSERVERPB__ALARM_TYPE__NOSPACE)) &&
               !http_has_parameter(r, "exclude", "NOSPACE")) {
        respond_health(r, "ALARM NOSPACE");
    } else if (applier_has_alarm(s->applier,
                                 ETCDSERVERPB__ALARM_TYPE__CORRUPT) &&
               !http_has_parameter(r, "exclude", "CORRUPT")) {
        respond_health(r, "ALARM CORRUPT");
    } else if (http_has_parameter(r, "serializable", "true")) {
        on_health(r, check_serializable(s));
    } else if (raft_leader(node_raft(s->node)) == 0) {
        respond_health(r, "RAFT NO LEADER");
    } else {
        start_quorum_check(r, on_health);
    }
}

/* ---- /livez and /readyz -------------------------------------------------- */

/*
 * Each check returns why it has failed, or NULL if it has passed.
 *
 * A CORRUPT alarm can only have been raised by a client: a member whose data
 * differs from that of the others stops instead.
 */
static const char *check_data(const struct service *s)
{
    return applier_has_alarm(s->applier, ETCDSERVERPB__ALARM_TYPE__CORRUPT)
               ? "alarm activated: CORRUPT"
               : nullptr;
}

static const char *check_voter(const struct service *s)
{
    return service_is_restricted(s) ? "not supported for learner" : nullptr;
}

static const struct check {
    const char *name;
    bool of_livez; /* the check is part of /livez, and not only of /readyz */
    /*
     * The function of the check. If it is NULL, start_quorum_check() decides.
     */
    const char *(*run)(const struct service *s);
} checks[] = {
    {"data_corruption", false, check_data},
    {"serializable_read", true, check_serializable},
    {"linearizable_read", false, nullptr},
    {"non_learner", false, check_voter},
};

/* Returns the name of the check in the path, or "" for all checks. */
static const char *wanted_check(const struct http_request *r)
{
    const char *name = strchr(r->path + 1, '/');

    return name != nullptr ? name + 1 : "";
}

static bool is_wanted(struct http_request *r, const struct check *check)
{
    const char *wanted = wanted_check(r);

    return (check->of_livez || r->path[1] == 'r') &&
           (wanted[0] == '\0' || strcmp(wanted, check->name) == 0) &&
           !http_has_parameter(r, "exclude", check->name);
}

/* quorum is the reason why the linearizable read has failed, or NULL. */
static void respond_checks(struct http_request *r, const char *quorum)
{
    const char *awaited =
        stats_catch_up_message(r->service, rpc_call_arena(r->call));
    const char *lines = "";
    bool failed = false;

    for (size_t i = 0; i < ARRAY_LENGTH(checks); i++) {
        const char *why;

        if (!is_wanted(r, &checks[i])) {
            continue;
        }
        why = checks[i].run != nullptr ? checks[i].run(r->service) : quorum;
        if (r->path[1] == 'l') {
            /*
             * /livez never fails, because a member that is catching up is
             * alive.
             */
            why = nullptr;
        }
        lines = arena_printf(
            rpc_call_arena(r->call), "%s[%c]%s %s%s\n", lines,
            why == nullptr ? '+' : '-', checks[i].name,
            why == nullptr ? "ok" : "failed: ", why == nullptr ? "" : why);
        failed = failed || why != nullptr;
    }
    if (failed && awaited != nullptr) {
        lines = arena_printf(rpc_call_arena(r->call), "%s%s\n", lines, awaited);
    } else if (!failed) {
        lines = arena_printf(rpc_call_arena(r->call), "%sok\n",
                             http_has_parameter(r, "verbose", nullptr) ? lines
                                                                       : "");
    }
    http_respond_text(r, failed ? 503 : 200, lines);
}

/* A member that is still starting counts as alive, because a restart would only
 * make it begin again. */
static void respond_starting(struct http_request *r)
{
    if (r->path[1] == 'l') {
        http_respond_text(r, 200, "ok\n");
        return;
    }
    http_respond_text(r, 503,
                      arena_printf(rpc_call_arena(r->call),
                                   "[-]started failed: %s\n",
                                   startup_text().text));
}

void serve_checks(struct http_request *r)
{
    bool is_known = strchr(r->path + 1, '/') == nullptr;
    bool needs_quorum = false;

    for (size_t i = 0; i < ARRAY_LENGTH(checks); i++) {
        if ((checks[i].of_livez || r->path[1] == 'r') &&
            strcmp(wanted_check(r), checks[i].name) == 0) {
            is_known = true;
        }
        needs_quorum = needs_quorum ||
                       (checks[i].run == nullptr && is_wanted(r, &checks[i]));
    }
    if (!is_known) {
        http_respond_text(r, 404, "404 page not found\n");
    } else if (r->service == nullptr) {
        respond_starting(r);
    } else if (needs_quorum) {
        start_quorum_check(r, respond_checks);
    } else {
        respond_checks(r, nullptr);
    }
}
