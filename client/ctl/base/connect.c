/*
 * connect.c - opens the handle, queries all endpoints in parallel, and reports
 * results and failures.
 */
#include "client/ctl/base/connect.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "client/c/call/thread.h"
#include "client/ctl/base/password.h"
#include "proto/base/base.h"
#include "proto/base/status.h"
#include "proto/base/text.h"
#include "proto/base/url.h"

#define EXPLAIN_TIMEOUT_MS 1000

/* ---- the handle ---------------------------------------------------------- */

uint32_t ctl_scaled_ms(const struct ctl *ctl, uint32_t ms)
{
    uint64_t scaled =
        ms * (uint64_t)ctl->options.dial_timeout_ms / CTL_DIAL_TIMEOUT_MS;

    return scaled > ms ? (uint32_t)scaled : ms;
}

struct pawl_options ctl_pawl_options(const struct ctl *ctl,
                                     const char *endpoints)
{
    const struct ctl_options *o = &ctl->options;

    return (struct pawl_options){
        .endpoints = endpoints,
        .connect_timeout_ms = (uint32_t)o->dial_timeout_ms,
        .call_timeout_ms = (uint32_t)o->command_timeout_ms,
        .endpoints_in_order = true,
        .user = ctl->user,
        .password = ctl->password,
        .ca_file = o->cacert,
        .cert_file = o->cert,
        .key_file = o->key,
        .tls = !o->insecure_transport,
        .tls_skip_verify = o->skip_verify,
    };
}

/* Splits --user into name and password, and prompts for a missing password.
 * Returns false if no password could be read. */
static bool complete_user(struct ctl *ctl)
{
    const char *user = ctl->options.user, *password = ctl->options.password;
    bool is_whole; /* ignored, because a stored password may be a part */
    char *colon;

    if (user == nullptr || user[0] == '\0') {
        return true;
    }
    ctl->user = ctl_keep(ctl, mem_strdup(user));
    colon = password == nullptr ? strchr(ctl->user, ':') : nullptr;
    if (colon != nullptr) {
        *colon = '\0';
        password = colon + 1;
    }
    ctl->password = password != nullptr
                        ? ctl_keep(ctl, mem_strdup(password))
                        : ctl_read_password(ctl, "Password: ", &is_whole);
    return ctl->password != nullptr;
}

static int open_endpoints(struct ctl *ctl, const char *endpoints, bool logs_in)
{
    struct pawl_options o = ctl_pawl_options(ctl, endpoints);
    char error[PAWL_ERROR_BYTES];

    if (!logs_in) {
        o.user = o.password = nullptr;
    }
    pawl_close(ctl->pawl);
    ctl->pawl = pawl_open(&o, error);
    if (ctl->pawl == nullptr) {
        return ctl_usage(ctl, nullptr, "%s", error);
    }
    if (ctl->options.as_etcdctl && endpoints != nullptr) {
        size_t n;
        char **typed = ctl_split(ctl, endpoints, ", ", &n);

        ctl->typed_endpoints =
            n == pawl_endpoint_count(ctl->pawl) ? typed : nullptr;
    }
    return CTL_OK;
}

const char *ctl_endpoint_name(const struct ctl *ctl, size_t i)
{
    return ctl->typed_endpoints != nullptr ? ctl->typed_endpoints[i]
                                           : pawl_endpoint(ctl->pawl, i);
}

/* Ranks a client URL of a member. A Unix socket may be on another machine. */
static int rank_of(const struct ctl *ctl, const char *url)
{
    if (!ctl_may_send_password(ctl, url)) {
        return 0;
    }
    if (url_socket_path(url) != nullptr) {
        return 1;
    }
    return ctl_was_given_tls(ctl) && !url_uses_tls(url) ? 2 : 3;
}

/* Chooses the client URL of a member, which must have at least one. */
static const char *url_of(const struct ctl *ctl, const Etcdserverpb__Member *m)
{
    const char *best = m->clienturls[0];

    for (size_t i = 1; i < m->n_clienturls; i++) {
        if (rank_of(ctl, m->clienturls[i]) > rank_of(ctl, best)) {
            best = m->clienturls[i];
        }
    }
    return best;
}

int ctl_open_members(struct ctl *ctl, const Etcdserverpb__MemberListResponse *r,
                     bool needs_login)
{
    const char *unverified = nullptr;
    char *text;
    size_t size;
    FILE *list = ctl_memstream(&text, &size);
    int code = CTL_UNAVAILABLE;

    for (size_t i = 0; i < r->n_members; i++) {
        if (r->members[i]->n_clienturls > 0) {
            const char *url = url_of(ctl, r->members[i]);

            fprintf(list, "%s%s", ftell(list) > 0 ? "," : "", url);
            unverified = ctl_may_send_password(ctl, url) ? unverified : url;
        }
    }
    fclose(list);
    if (unverified != nullptr && needs_login) {
        code = ctl_error(ctl,
                         "the password is not sent to the advertised URL %s, "
                         "which cannot be verified; add it to --endpoints%s",
                         unverified,
                         ctl_was_given_tls(ctl) && !url_uses_tls(unverified)
                             ? ", or let its member advertise an https URL"
                             : ", or add --cluster");
    } else if (size > 0) {
        code = open_endpoints(ctl, text, unverified == nullptr);
    } else {
        ctl_error(ctl, "no member has published a client URL yet; try again");
    }
    if (code == CTL_OK && r->header != nullptr) {
        ctl_set_cluster(ctl->pawl, r->header->cluster_id);
    }
    free(text);
    return code;
}

/* Opens the handle using DNS discovery (--discovery-srv). The endpoints that
 * were found replace --endpoints, so that other handles and a command run under
 * a lock use them too. */
static int discover_endpoints(struct ctl *ctl)
{
    struct pawl_options o = ctl_pawl_options(ctl, nullptr);
    char error[PAWL_ERROR_BYTES];
    size_t size;
    char *text;
    FILE *list;

    o.discovery_srv = ctl->options.discovery_srv;
    o.discovery_srv_name = ctl->options.discovery_srv_name;
    o.tls = o.tls || !ctl->options.insecure_discovery;
    ctl->pawl = pawl_open(&o, error);
    if (ctl->pawl == nullptr) {
        ctl_error(ctl, "%s", error);
        return CTL_UNAVAILABLE;
    }
    list = ctl_memstream(&text, &size);
    for (size_t i = 0; i < pawl_endpoint_count(ctl->pawl); i++) {
        fprintf(list, "%s%s", i > 0 ? "," : "", pawl_endpoint(ctl->pawl, i));
    }
    fclose(list);
    ctl->options.endpoints = ctl_keep(ctl, text);
    return CTL_OK;
}

/* Members on different machines may all advertise the same Unix socket or
 * loopback address. Then one member would respond for all of them. */
static void warn_of_repeated_endpoints(const struct ctl *ctl)
{
    for (size_t i = 1; i < pawl_endpoint_count(ctl->pawl); i++) {
        const char *url = pawl_endpoint(ctl->pawl, i);

        for (size_t j = 0; j < i; j++) {
            if (strcmp(url, pawl_endpoint(ctl->pawl, j)) == 0) {
                ctl_say(ctl->err,
                        "Warning: several members advertise %s, so --cluster "
                        "cannot reach all of them; give each member its own "
                        "--advertise-client-urls",
                        url);
                return;
            }
        }
    }
}

static bool is_empty(const char *value)
{
    return value != nullptr && value[0] == '\0';
}

static void keep_given_endpoints(struct ctl *ctl)
{
    size_t n = pawl_endpoint_count(ctl->pawl);

    ctl->given_endpoints = ctl_keep(ctl, mem_alloc(n + 1, sizeof(char *)));
    for (size_t i = 0; i < n; i++) {
        ctl->given_endpoints[i] =
            ctl_keep(ctl, mem_strdup(pawl_endpoint(ctl->pawl, i)));
    }
}

int ctl_open(struct ctl *ctl)
{
    const char *conflict = ctl_conflicting_variable(&ctl->options);
    Etcdserverpb__MemberListResponse *r;
    enum pawl_status st;
    int code;

    if (conflict != nullptr) {
        return ctl_usage(ctl, nullptr,
                         "PAWLCTL_ENDPOINTS and %s may name different "
                         "clusters; unset one of them",
                         conflict);
    }
    /* A script's unset variable must not turn TLS off. */
    if (ctl->options.as_etcdctl &&
        (is_empty(ctl->options.cacert) || is_empty(ctl->options.cert) ||
         is_empty(ctl->options.key))) {
        return ctl_usage(ctl, nullptr,
                         "--cacert, --cert and --key must not be empty");
    }
    if (!complete_user(ctl)) {
        return ctl_usage(ctl, nullptr, "no password given for --user '%s'",
                         ctl->user);
    }
    code = ctl->options.discovery_srv != nullptr
               ? discover_endpoints(ctl)
               : open_endpoints(ctl, ctl->options.endpoints, true);
    if (code != CTL_OK) {
        return code;
    }
    keep_given_endpoints(ctl);
    if (!ctl->options.cluster) {
        return CTL_OK;
    }
    st = ctl_list_members(ctl->pawl, &r);
    code = st == PAWL_OK ? ctl_open_members(ctl, r, true) : ctl_fail(ctl, st);
    if (code == CTL_OK) {
        warn_of_repeated_endpoints(ctl);
    }
    pawl_free(r);
    return code;
}

/* A name such as "db1" is also a number in hex, so only the member list shows
 * whether the argument is a name or an id. An id that is not in the list is
 * passed on, and the server rejects it. */
int ctl_find_member(struct ctl *ctl)
{
    const char *word = ctl->arguments[0];
    Etcdserverpb__MemberListResponse *r;
    enum pawl_status st = ctl_list_members(ctl->pawl, &r);
    int64_t id = 0;
    bool is_id = ctl_parse_id(word, &id);
    size_t n_found = 0;

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_defer(ctl, pawl_free, r);
    ctl->number = id;
    for (size_t i = 0; i < r->n_members; i++) {
        const Etcdserverpb__Member *m = r->members[i];

        if (m->id == (uint64_t)id ||
            (word[0] != '\0' && strcmp(m->name, word) == 0)) {
            ctl->number = (int64_t)m->id;
            n_found++;
        }
    }
    if (n_found == 1 || (n_found == 0 && is_id)) {
        return CTL_OK;
    }
    ctl_error(ctl, "%s '%s'; use one of these IDs:",
              n_found == 0 ? "no member is named" : "several members match",
              word);
    for (size_t i = 0; i < r->n_members; i++) {
        ctl_say(ctl->err, "  %" PRIx64 " %s", r->members[i]->id,
                r->members[i]->name);
    }
    return n_found == 0 ? CTL_NOT_FOUND : CTL_FAILED;
}

/* ---- all endpoints ------------------------------------------------------- */

struct query_task {
    pthread_t thread;
    bool has_thread;
    const struct ctl *ctl;
    uint64_t timeout_ms;
    ctl_query *query;
    struct ctl_answer *answer;
};

static void *run_query(void *context)
{
    struct query_task *task = context;
    struct ctl_answer *a = task->answer;
    bool has_scheme =
        url_uses_tls(a->endpoint) || url_socket_path(a->endpoint) != nullptr;
    char *url = mem_printf("%s%s", has_scheme ? "" : "http://", a->endpoint);
    struct pawl_options o = ctl_pawl_options(task->ctl, url);
    char error[PAWL_ERROR_BYTES];
    struct pawl *p;

    o.call_timeout_ms = (uint32_t)task->timeout_ms;
    if (!ctl_may_send_password(task->ctl, a->endpoint)) {
        o.user = o.password = nullptr;
    }
    p = pawl_open(&o, error);
    if (p == nullptr) {
        /* The TLS files may have become unreadable since ctl_open(). */
        a->error = mem_strdup(error);
        a->code = PAWL_UNAVAILABLE;
    } else {
        /* The address may lead to another cluster by now. */
        ctl_set_cluster(p, ctl_cluster(task->ctl->pawl));
        a->code = task->query(task->ctl, p, a);
    }
    a->end_ms = clock_ms();
    if (a->code != PAWL_OK && a->error == nullptr) {
        ctl_record_error(a, p);
    }
    pawl_close(p);
    free(url);
    return nullptr;
}

struct ctl_answers ctl_query_all(const struct ctl *ctl, uint64_t timeout_ms,
                                 ctl_query *query)
{
    size_t n = pawl_endpoint_count(ctl->pawl);
    struct ctl_answers all = {mem_alloc(n, sizeof(*all.list)), n};
    struct query_task *tasks = mem_alloc(n, sizeof(*tasks));

    for (size_t i = 0; i < n; i++) {
        all.list[i].endpoint = pawl_endpoint(ctl->pawl, i);
        tasks[i] = (struct query_task){.ctl = ctl,
                                       .timeout_ms = timeout_ms,
                                       .query = query,
                                       .answer = &all.list[i]};
        tasks[i].has_thread =
            pawl_start_thread(&tasks[i].thread, run_query, &tasks[i]);
    }
    for (size_t i = 0; i < n; i++) {
        if (tasks[i].has_thread) {
            pthread_join(tasks[i].thread, nullptr);
        } else {
            (void)run_query(&tasks[i]); /* no thread could be created */
        }
    }
    free(tasks);
    return all;
}

void ctl_answers_release(struct ctl_answers *all)
{
    for (size_t i = 0; i < all->n; i++) {
        free(all->list[i].error);
        pawl_free(all->list[i].status);
        pawl_free(all->list[i].hash);
        pawl_free(all->list[i].members);
        pawl_free(all->list[i].stats);
        pawl_free(all->list[i].problems);
    }
    free(all->list);
    *all = (struct ctl_answers){};
}

enum pawl_status ctl_query_status(const struct ctl *ctl, struct pawl *p,
                                  struct ctl_answer *a)
{
    (void)ctl;
    return ctl_call_endpoint(p, 0, "Maintenance/Status", nullptr, &a->status);
}

enum pawl_status ctl_query_stats(const struct ctl *ctl, struct pawl *p,
                                 struct ctl_answer *a)
{
    enum pawl_status st = ctl_query_status(ctl, p, a);

    if (st == PAWL_OK) { /* a->stats stays NULL for an etcd */
        (void)ctl_call_endpoint(p, 0, "Maintenance/Stats", nullptr, &a->stats);
    }
    return st;
}

void ctl_record_error(struct ctl_answer *a, const struct pawl *p)
{
    a->error = mem_strdup(pawl_error(p));
    a->symptoms = ctl_last_symptoms(p);
}

struct ctl_status_error ctl_parse_status_error(const char *text)
{
    struct ctl_status_error e = {};

    if (strcmp(text, status_text(ST_NO_LEADER)) == 0) {
        e.kind = CTL_NO_LEADER;
    } else if (sscanf(text, "memberID:%" SCNu64 " alarm:%15s", &e.member,
                      e.alarm) == 2) {
        e.kind =
            strcmp(e.alarm, "NOSPACE") == 0 ? CTL_NO_SPACE : CTL_OTHER_ALARM;
    }
    return e;
}

bool ctl_record_if_no_leader(struct ctl_answer *a)
{
    struct buffer text = {};

    if (a->status == nullptr || a->status->leader != 0) {
        return false;
    }
    text_add(&text, "no leader");
    a->symptoms = 1U << SYMPTOM_NO_LEADER;
    for (size_t i = 0; i < a->status->n_errors; i++) {
        if (ctl_parse_status_error(a->status->errors[i]).kind !=
            CTL_NO_LEADER) {
            text_printf(&text, "; %s", a->status->errors[i]);
        }
    }
    buffer_append(&text, "", 1);
    free(a->error);
    a->error = (char *)text.data;
    return true;
}

const char *ctl_without_endpoint(const char *error, const char *endpoint)
{
    size_t size = strlen(endpoint);

    return strncmp(error, endpoint, size) == 0 &&
                   strncmp(error + size, ": ", 2) == 0
               ? error + size + 2
               : error;
}

/* If the check fails and the endpoint has no leader, a->error gets the errors
 * of its status, which explain more than a timeout. a->error does not begin
 * with "HOST:PORT: ". */
enum pawl_status ctl_query_health(const struct ctl *ctl, struct pawl *p,
                                  struct ctl_answer *a)
{
    uint64_t start_us = clock_us();
    enum pawl_status st = ctl_check_health(p);

    a->took_us = clock_us() - start_us;
    if (st == PAWL_OK) {
        return st;
    }
    a->error = mem_strdup(ctl_without_endpoint(pawl_error(p), a->endpoint));
    pawl_set_call_timeout(p, ctl_scaled_ms(ctl, EXPLAIN_TIMEOUT_MS));
    (void)ctl_query_status(ctl, p, a); /* a->status is NULL if it fails */
    /* If the endpoint has a leader, the read's error is kept. */
    (void)ctl_record_if_no_leader(a);
    return st;
}

/* ---- reports ------------------------------------------------------------- */

void ctl_explain_failure(const struct ctl *ctl, const struct pawl *p)
{
    uint64_t ms = ctl->options.command_timeout_ms;
    unsigned symptoms = ctl_last_symptoms(p);
    bool has_response = false;
    struct ctl_answers all;

    if (HAS_SYMPTOM(symptoms, SYMPTOM_NO_LEADER)) {
        return;
    }
    if (HAS_SYMPTOM(symptoms, SYMPTOM_UNKNOWN_CA)) {
        fputs("Set --cacert to the CA certificate that signed the server "
              "certificate.\n",
              ctl->err);
        return;
    }
    if (HAS_SYMPTOM(symptoms, SYMPTOM_NO_CERTIFICATE)) {
        fputs("Set --cert and --key, or PAWLCTL_CERT and PAWLCTL_KEY.\n",
              ctl->err);
        return;
    }
    ms = ms < EXPLAIN_TIMEOUT_MS ? ms : EXPLAIN_TIMEOUT_MS;
    all =
        ctl_query_all(ctl, ctl_scaled_ms(ctl, (uint32_t)ms), ctl_query_status);
    for (size_t i = 0; i < all.n; i++) {
        has_response |= all.list[i].status != nullptr;
        if (ctl_record_if_no_leader(&all.list[i])) {
            ctl_say(ctl->err, "%s: %s", all.list[i].endpoint,
                    all.list[i].error);
        }
    }
    if (!has_response && symptoms == 0) {
        fputs("Check that the server is running, and that --endpoints or "
              "PAWLCTL_ENDPOINTS is correct.\n",
              ctl->err);
    }
    ctl_answers_release(&all);
}

int ctl_fail(struct ctl *ctl, enum pawl_status status)
{
    ctl_error(ctl, "%s", pawl_error(ctl->pawl));
    if (status == PAWL_UNAVAILABLE || status == PAWL_TIMEOUT ||
        status == PAWL_MAYBE_APPLIED) {
        ctl_explain_failure(ctl, ctl->pawl);
    }
    if (ctl->needs_enclosing_locks && ctl->options.fenced != CTL_YES &&
        ctl->fence.token != 0 &&
        (status == PAWL_FENCED || status == PAWL_UNSUPPORTED ||
         (status == PAWL_DENIED &&
          HAS_SYMPTOM(ctl_last_symptoms(ctl->pawl), SYMPTOM_DENIED)))) {
        fputs("A write under 'pawlctl lock' or 'elect' needs that lock: it "
              "must be held, in this cluster, and readable by this user. To "
              "write without it, use --fenced=false.\n",
              ctl->err);
    }
    return ctl_exit_of(status);
}

int ctl_finish(struct ctl *ctl, enum pawl_status status)
{
    if (status != PAWL_OK) {
        return ctl_fail(ctl, status);
    }
    return ferror(ctl->out) ? CTL_FAILED : CTL_OK;
}

int ctl_report(struct ctl *ctl, enum pawl_status status, ctl_describe *describe,
               void *result)
{
    if (status != PAWL_OK) {
        return ctl_fail(ctl, status);
    }
    ctl_print(ctl->out, &ctl->options, describe, result);
    pawl_free(result);
    return CTL_OK;
}

int ctl_report_with(struct ctl *ctl, enum pawl_status status,
                    ctl_describe *describe, void *result, const char *format,
                    ...)
{
    va_list ap;

    if (status == PAWL_OK && ctl_is_human_readable(&ctl->options)) {
        va_start(ap, format);
        vfprintf(ctl->out, format, ap);
        va_end(ap);
    }
    return ctl_report(ctl, status, describe, result);
}

struct exchange {
    const void *request, *response;
    const char *text;
};

static void describe_exchange(struct ctl_printer *p, const void *result)
{
    const struct exchange *e = result;
    struct ctl_field request[CTL_FIELDS_MAX + 1];

    ctl_message_fields(request, e->request, nullptr);
    for (struct ctl_field *f = request; f->type != CTL_TYPE_END; f++) {
        f->json = CTL_NEVER;
        /* Arguments are printed as they were given, also with --hex. */
        f->type = f->type == CTL_TYPE_BYTES ? CTL_TYPE_TEXT : f->type;
    }
    ctl_message(p, e->response, request, e->text);
}

int ctl_send(struct ctl *ctl, const void *request, const char *text)
{
    ProtobufCMessage *r;
    enum pawl_status st =
        ctl_call(ctl->pawl, ctl->subcommand->method, request, &r);

    if (st == PAWL_EXISTS && ctl->options.if_not_exists) {
        return CTL_OK;
    }
    if (st != PAWL_OK || ctl->subcommand->describe != nullptr) {
        return ctl_report(ctl, st, ctl->subcommand->describe, r);
    }
    ctl_print(ctl->out, &ctl->options, describe_exchange,
              &(struct exchange){request, r, text});
    pawl_free(r);
    return CTL_OK;
}

int ctl_run_method(struct ctl *ctl)
{
    ProtobufCMessage *m =
        ctl_request_new(ctl->subcommand->method, ctl->arguments);

    return ctl_send(ctl, ctl_keep(ctl, m), ctl->subcommand->text);
}
