/*
 * doctor.c - checks a cluster, and prints what is wrong and what to do.
 *
 * The cluster checks are made by pawld (server/monitor/problems.c), so they are
 * the same as in the web UI. This file adds what only a client can find out:
 * which endpoints it cannot use, and why.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/base/password.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/arena.h"
#include "proto/base/array.h"
#include "proto/base/status.h"

#define COLUMNS 80
#define INDENT "    "
#define SEVERITY(name) PAWL__V1__PROBLEM__SEVERITY__##name

struct doctor {
    struct ctl *ctl;
    struct arena arena; /* for strings */
    /* The result of each endpoint, which may be a failure. The first n_explicit
     * are those of --endpoints. */
    struct ctl_answer **answers;
    size_t n_answers, n_explicit;
    bool read_succeeded; /* a linearizable read has succeeded */
    /* The answer from which the cluster's problems are taken; or NULL. */
    const struct ctl_answer *source;
    int64_t oldest_revision, oldest_time_s; /* in the source's history, or 0 */
    Pawl__V1__Problem *problems;
    size_t n_problems;
    size_t counts[SEVERITY(ERROR) + 1];
};

/* ---- requests ------------------------------------------------------------ */

/* Queries one endpoint. If its status cannot be read, that failure is returned;
 * otherwise the outcome of a linearizable read. A learner serves neither that
 * read nor the member list. */
static enum pawl_status query(const struct ctl *ctl, struct pawl *p,
                              struct ctl_answer *a)
{
    enum pawl_status st = ctl_query_status(ctl, p, a);

    if (st != PAWL_OK) {
        return st;
    }
    if (ctl_record_if_no_leader(a)) {
        st = PAWL_UNAVAILABLE;
    } else if (!a->status->islearner && (st = ctl_check_health(p)) != PAWL_OK) {
        ctl_record_error(a, p);
    }
    /* Each result stays NULL if its request fails. etcd does not report
     * problems. */
    (void)ctl_call_endpoint(p, 0, "Maintenance/ClusterStats", nullptr,
                            &a->problems);
    if (!a->status->islearner) {
        (void)ctl_call_endpoint(p, 0, "Cluster/MemberList", nullptr,
                                &a->members);
    }
    return st;
}

static struct ctl_answers query_all(struct doctor *d)
{
    struct ctl_answers all =
        ctl_query_all(d->ctl, d->ctl->options.command_timeout_ms, query);

    for (size_t i = 0; i < all.n; i++) {
        ARRAY_APPEND(d->answers, d->n_answers, &all.list[i]);
    }
    return all;
}

static bool is_from(const struct ctl_answer *a, const Etcdserverpb__Member *m)
{
    return (a->status != nullptr && a->status->header->member_id == m->id) ||
           ctl_advertises(m, a->endpoint);
}

/* Returns the first member list that an endpoint has sent, or an empty list. */
static Etcdserverpb__MemberListResponse member_list(const struct doctor *d)
{
    for (size_t i = 0; i < d->n_answers; i++) {
        if (d->answers[i]->members != nullptr) {
            return *d->answers[i]->members;
        }
    }
    return (Etcdserverpb__MemberListResponse){};
}

/* Queries the members that are not among --endpoints: the given endpoint may be
 * the member that is partitioned from the rest. */
static struct ctl_answers query_other_members(struct doctor *d)
{
    Etcdserverpb__MemberListResponse all = member_list(d), others = {};

    others.members =
        arena_alloc(&d->arena, all.n_members * sizeof(Etcdserverpb__Member *));
    for (size_t i = 0; i < all.n_members; i++) {
        bool is_asked = false;

        for (size_t j = 0; j < d->n_answers; j++) {
            is_asked |= is_from(d->answers[j], all.members[i]);
        }
        if (!is_asked && all.members[i]->n_clienturls > 0) {
            others.members[others.n_members++] = all.members[i];
        }
    }
    return others.n_members > 0 &&
                   ctl_open_members(d->ctl, &others, false) == CTL_OK
               ? query_all(d)
               : (struct ctl_answers){};
}

/* ---- problems ------------------------------------------------------------ */

#define TEXT(...) arena_printf(&d->arena, __VA_ARGS__)

/* Several endpoints may report the same problem, which is listed once. The list
 * has the most serious problems first. */
static void add(struct doctor *d, Pawl__V1__Problem p)
{
    size_t index = 0;

    /* A later version of pawld may have more severities. */
    if ((unsigned)p.severity > SEVERITY(ERROR)) {
        p.severity = SEVERITY(ERROR);
    }
    for (size_t i = 0; i < d->n_problems; i++) {
        if (strcmp(d->problems[i].title, p.title) == 0) {
            return;
        }
        index += d->problems[i].severity >= p.severity;
    }
    ARRAY_INSERT(d->problems, d->n_problems, index, p);
    d->counts[p.severity]++;
}

/* Builds a problem that was detected on the client side. The strings are
 * borrowed. */
static Pawl__V1__Problem problem(Pawl__V1__Problem__Severity severity,
                                 const char *check, const char *title,
                                 const char *advice)
{
    Pawl__V1__Problem p = PAWL__V1__PROBLEM__INIT;

    p.severity = severity;
    p.check = (char *)check;
    p.title = (char *)title;
    p.advice = (char *)advice;
    return p;
}

static bool has(const struct doctor *d, const char *check, uint64_t member)
{
    for (size_t i = 0; i < d->n_problems; i++) {
        if (strcmp(d->problems[i].check, check) == 0 &&
            d->problems[i].member == member) {
            return true;
        }
    }
    return false;
}

/*
 * Ranks an answer as a source of the cluster's problems. A partitioned member
 * reports all other members as down, so it ranks lowest. The leader ranks
 * highest: it is connected to a majority, and has the latest replication lag of
 * the followers.
 */
static int rank(const struct ctl_answer *a)
{
    if (a == nullptr || a->problems == nullptr) {
        return 0;
    }
    return a->code != PAWL_OK                                  ? 1
           : a->status->leader != a->status->header->member_id ? 2
                                                               : 3;
}

/* Adds the broken links that one endpoint reports. A member has no stats of a
 * member that it cannot reach, so the view from the other end of a broken link
 * must come from another endpoint. */
static void add_links(struct doctor *d,
                      const Pawl__V1__ClusterStatsResponse *problems)
{
    for (size_t i = 0; problems != nullptr && i < problems->n_problems; i++) {
        if (strcmp(problems->problems[i]->check, "link") == 0) {
            add(d, *problems->problems[i]);
        }
    }
}

static void add_cluster_problems(struct doctor *d)
{
    for (size_t i = 0; i < d->n_answers; i++) {
        const struct ctl_answer *a = d->answers[i];

        d->read_succeeded |= a->code == PAWL_OK;
        d->source = rank(a) > rank(d->source) ? a : d->source;
    }
    if (d->source != nullptr) {
        d->oldest_revision = d->source->problems->oldest_revision;
        d->oldest_time_s = d->source->problems->oldest_time;
    }
    for (size_t i = 0;
         d->source != nullptr && i < d->source->problems->n_problems; i++) {
        add(d, *d->source->problems->problems[i]);
    }
    for (size_t i = 0; i < d->n_answers; i++) {
        add_links(d, d->answers[i]->problems);
    }
}

#define QUORUM_ADVICE                                                          \
    "A majority of the voting members must be running and able to reach each " \
    "other. Start the members that are down, and check the network between "   \
    "them."

#define UNREACHABLE_ADVICE                                                     \
    "The member is running, and its peers can reach it. This is expected if "  \
    "you connect through a tunnel, such as 'kubectl port-forward'. It "        \
    "matters only if clients on this machine use the URL that the member "     \
    "advertises."

/* What each symptom means to the user. The last row is for an error without a
 * known symptom. */
static const struct diagnosis {
    const char *check, *what, *advice;
} diagnoses[N_SYMPTOMS + 1] = {
    [SYMPTOM_STARTING] =
        {"start", "is starting",
         "Wait as long as the member is making progress. If it is waiting for "
         "other members, start them. If they are already running, check that "
         "all members have the same --initial-cluster and cluster secret."},
    [SYMPTOM_NO_LEADER] = {"quorum", "has no leader", QUORUM_ADVICE},
    [SYMPTOM_NO_USER] =
        {"access", "requires authentication",
         "Set --user, or use a client certificate whose common name is a user "
         "name (pawld needs --client-cert-auth for that). No particular role "
         "is required."},
    [SYMPTOM_BAD_LOGIN] = {"access", "rejected the login",
                           "Check --user and its password."},
    [SYMPTOM_DENIED] = {"access", "rejected this user",
                        "Set --user, or use a client certificate whose common "
                        "name is an existing user."},
    [SYMPTOM_PEER_PORT] =
        {"endpoint", "is a peer port",
         "Set --endpoints to one of the member's --advertise-client-urls."},
    [SYMPTOM_NO_CERTIFICATE] =
        {"tls", "rejected this client",
         "Set --cert and --key, or PAWLCTL_CERT and PAWLCTL_KEY."},
    [SYMPTOM_UNKNOWN_CA] =
        {"tls", "is not trusted",
         "Set --cacert to the certificate of the server's CA. Check that the "
         "endpoint uses the client port, not the peer port."},
    [SYMPTOM_BAD_CERTIFICATE] =
        {"tls",
         "failed the TLS handshake because of a client or server certificate",
         "Check --cacert, --cert and --key. 'pawlctl cert show FILE' prints "
         "the issuer, the hosts and the expiry date of a certificate."},
    [SYMPTOM_TLS] =
        {"tls", "failed TLS negotiation",
         "Check that the endpoint uses the right scheme (http:// or https://), "
         "and the client port rather than the peer port."},
    [N_SYMPTOMS] = {"endpoint", "is unavailable",
                    "Start the member if it is down. If it is running, check "
                    "--endpoints and the network, and read its log."},
};

/* Returns the length of error without libpawl's " (2 attempts in 38 ms)", for
 * printing. */
static int message_length(const char *error)
{
    const char *last = strrchr(error, '(');
    bool has_attempts =
        last != nullptr && last > error && strstr(last, " attempt") != nullptr;

    return (int)(has_attempts ? (size_t)(last - 1 - error) : strlen(error));
}

static const char *title_of(struct doctor *d, const char *name, enum symptom s,
                            const char *error)
{
    /* If the error has the words of the title, they are printed only once. */
    const char *what = diagnoses[s].what;
    const char *words = s == SYMPTOM_NO_LEADER ? "no leader" : what;
    const char *found = strstr(error, words);

    if (found != nullptr) {
        const char *rest = found + strlen(words);

        return TEXT("%s %s%.*s", name, what, message_length(rest), rest);
    }
    return TEXT("%s %s: %.*s", name, what, message_length(error), error);
}

/* Returns the member that an endpoint belongs to, or NULL if that is
 * unknown. */
static const Etcdserverpb__Member *member_of(const struct doctor *d,
                                             const struct ctl_answer *a)
{
    Etcdserverpb__MemberListResponse all = member_list(d);

    for (size_t i = 0; i < all.n_members; i++) {
        if (is_from(a, all.members[i])) {
            return all.members[i];
        }
    }
    return nullptr;
}

/* Adds the problem of an endpoint that has failed, unless the cluster has
 * reported the same problem already. */
static void add_failure(struct doctor *d, const struct ctl_answer *a,
                        bool is_explicit)
{
    const Etcdserverpb__Member *m = member_of(d, a);
    /* The lowest bit is the most specific symptom. */
    enum symptom s =
        (enum symptom)__builtin_ctz(a->symptoms | 1U << N_SYMPTOMS);
    const char *title =
        m != nullptr ? title_of(d, m->name, s, a->error)
                     : title_of(d, a->endpoint, s,
                                ctl_without_endpoint(a->error, a->endpoint));
    Pawl__V1__Problem p =
        problem(d->read_succeeded ? SEVERITY(WARNING) : SEVERITY(ERROR),
                diagnoses[s].check, title, diagnoses[s].advice);
    bool is_down = m != nullptr && has(d, "member", m->id);

    if (a->status != nullptr ? d->source != nullptr && has(d, "quorum", 0)
                             : is_down && s == N_SYMPTOMS) {
        return;
    }
    if (s == SYMPTOM_NO_USER && !ctl_may_send_password(d->ctl, a->endpoint)) {
        if (d->read_succeeded) {
            return;
        }
        p.advice = (char *)"The password is not sent to an advertised URL that "
                           "cannot be verified. Add the URL to --endpoints.";
    }
    /* A learner rejects logins, which is not a fault. */
    if (d->source != nullptr &&
        strstr(a->error, status_text(ST_NOT_SUPPORTED_FOR_LEARNER)) !=
            nullptr) {
        return;
    }
    /*
     * Lower the severity to a note if the cluster reports this member as
     * running. It was not among --endpoints, so this machine may not be meant
     * to reach it.
     */
    if (!is_explicit && a->status == nullptr && d->source != nullptr &&
        !is_down) {
        p.severity = SEVERITY(NOTE);
        if (s == N_SYMPTOMS) {
            p.advice = (char *)UNREACHABLE_ADVICE;
        }
    }
    p.member = m != nullptr ? m->id : 0;
    add(d, p);
}

/* Adds the errors in the status of a server that does not report problems, such
 * as etcd. */
static void add_status_errors(struct doctor *d, const struct ctl_answer *a)
{
    for (size_t i = 0; a->status->leader != 0 && i < a->status->n_errors; i++) {
        add(d, problem(SEVERITY(ERROR), "alarm",
                       TEXT("The cluster reports: %s", a->status->errors[i]),
                       "To clear a NOSPACE alarm, delete keys, and then run "
                       "'pawlctl compaction REVISION', 'pawlctl defrag "
                       "--cluster' and 'pawlctl alarm disarm'."));
    }
    add(d, problem(
               SEVERITY(NOTE), "server",
               TEXT("The server (version %s) does not support self-diagnostics",
                    a->status->version),
               "It may be an etcd server. Only membership, quorum and alarms "
               "were checked."));
}

static void add_endpoint_problems(struct doctor *d)
{
    const struct ctl_answer *first =
        nullptr; /* the first answer with a status */

    for (size_t i = 0; i < d->n_answers; i++) {
        const struct ctl_answer *a = d->answers[i];

        if (a->code != PAWL_OK) {
            add_failure(d, a, i < d->n_explicit);
        }
        if (a->status == nullptr) {
            continue;
        }
        if (d->source == nullptr) {
            add_status_errors(d, a);
        }
        first = first != nullptr ? first : a;
        if (a->status->header->cluster_id !=
            first->status->header->cluster_id) {
            add(d, problem(SEVERITY(ERROR), "cluster",
                           TEXT("%s and %s belong to different clusters",
                                first->endpoint, a->endpoint),
                           "Check the endpoints. If they should belong to the "
                           "same cluster, stop the member that has lost its "
                           "data, and see docs/recover/split-brain.md."));
        }
    }
}

/* ---- the output ---------------------------------------------------------- */

static const char *const severities[] = {"note", "warning", "error"};

/* Prints text with line breaks at spaces. The lines after the first are
 * indented. */
static void print_paragraph(FILE *out, const char *text)
{
    for (size_t width = COLUMNS; *text != '\0';
         width = COLUMNS - strlen(INDENT)) {
        size_t size = strlen(text);
        const char *space =
            size > width ? memrchr(text + 1, ' ', width) : nullptr;

        size = space != nullptr ? (size_t)(space - text)
                                : strcspn(text, size > width ? " " : "");
        ctl_print_escaped(out, pawl_bytes_of(text, size));
        text += size + strspn(text + size, " ");
        fputs(*text != '\0' ? "\n" INDENT : "\n", out);
    }
}

static void print_text(struct doctor *d)
{
    FILE *out = d->ctl->out;
    size_t errors = d->counts[SEVERITY(ERROR)];
    size_t warnings = d->counts[SEVERITY(WARNING)];

    for (size_t i = 0; i < d->n_problems; i++) {
        const Pawl__V1__Problem *p = &d->problems[i];

        print_paragraph(out, TEXT("%s: %s", severities[p->severity], p->title));
        print_paragraph(out, TEXT("  > %s", p->advice));
        fputc('\n', out);
    }
    if (d->oldest_revision > 0) {
        ctl_print_history_start(out, d->oldest_revision, d->oldest_time_s);
    }
    fprintf(out, "%s: %zu error%s, %zu warning%s.\n",
            !d->read_succeeded      ? "No endpoint can serve reads"
            : errors + warnings > 0 ? "The cluster needs attention"
                                    : "The cluster is healthy",
            errors, errors == 1 ? "" : "s", warnings, warnings == 1 ? "" : "s");
}

static void describe_problem(struct ctl_printer *p, const void *result)
{
    const Pawl__V1__Problem *r = result;
    const struct ctl_field more[] = {
        {"severity", nullptr, CTL_TEXT(severities[r->severity])}, {}};

    ctl_message(p, r, more, "");
}

static void describe(struct ctl_printer *p, const void *result)
{
    const struct doctor *d = result;
    const struct ctl_field fields[] = {
        {"errors", nullptr, CTL_UNSIGNED(d->counts[SEVERITY(ERROR)]),
         .json = CTL_ALWAYS},
        {"warnings", nullptr, CTL_UNSIGNED(d->counts[SEVERITY(WARNING)]),
         .json = CTL_ALWAYS},
        {"oldest_revision", nullptr, CTL_NUMBER(d->oldest_revision)},
        {"oldest_time", nullptr, CTL_TIME(d->oldest_time_s)},
        {"problems", nullptr,
         CTL_LIST(d->problems, d->n_problems, describe_problem),
         .json = CTL_ALWAYS},
        {},
    };

    ctl_record(p, fields, "");
}

static int run_doctor(struct ctl *ctl)
{
    struct doctor d = {.ctl = ctl};
    struct ctl_answers given = query_all(&d), others;
    /* Keep this handle, because it owns the endpoint names in given. */
    struct pawl *first_handle = ctl->pawl;

    arena_init(&d.arena);
    d.n_explicit = given.n;
    ctl->pawl = nullptr;
    others = query_other_members(&d);
    add_cluster_problems(&d);
    add_endpoint_problems(&d);
    if (ctl_is_human_readable(&ctl->options)) {
        print_text(&d);
    } else {
        ctl_print(ctl->out, &ctl->options, describe, &d);
    }
    ctl_answers_release(&others);
    ctl_answers_release(&given);
    pawl_close(first_handle);
    free(d.problems);
    free(d.answers);
    arena_release(&d.arena);
    return d.counts[SEVERITY(ERROR)] > 0     ? CTL_ERRORS_FOUND
           : d.counts[SEVERITY(WARNING)] > 0 ? CTL_WARNINGS_FOUND
                                             : CTL_OK;
}

const struct ctl_subcommand ctl_doctor_subcommands[] = {
    {"doctor", nullptr, "", "diagnose problems in the cluster",
     "Checks quorum, members, peer links, replication lag, disks, memory,\n"
     "certificates, open ports, clocks, versions and backups. It needs only\n"
     "one endpoint, works without a quorum, and changes nothing. Exits with\n"
     "4 if there are warnings, and with 9 if there are errors.\n",
     .checks_cluster_ids_itself = true, .run = run_doctor},
    {},
};
