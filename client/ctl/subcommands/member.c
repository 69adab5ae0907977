/*
 * member.c - member add, remove, update, promote, replace, scale, list.
 */
#include "client/ctl/base/connect.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/base.h"
#include "proto/base/net.h"
#include "proto/base/text.h"
#include "proto/base/url.h"
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#define RESPONSE_TIMEOUT_MS 1000 /* for the status of each member */
/* A member that is unresponsive for this long counts as down. */
#define RUNNING_TIMEOUT_MS 10000
#define SCALE_MAX 64 /* 'member scale' uses numbers below this limit */

static int check_urls(struct ctl *ctl)
{
    const char *urls = ctl->options.peer_urls;

    if (urls == nullptr) {
        return ctl_usage(ctl, ctl->subcommand, "--peer-urls is required");
    }
    if (strncmp(urls, "http://", 7) != 0 && strncmp(urls, "https://", 8) != 0) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--peer-urls '%s': expected http://HOST:PORT", urls);
    }
    return CTL_OK;
}

/* ---- the flags for starting the new member ------------------------------- */

/* Prints text so that a shell takes it literally within double quotes. */
static void print_literal(FILE *out, const char *before, const char *text)
{
    char *escaped = text_escaped(text);

    fputs(before, out);
    for (const char *c = escaped; *c != '\0'; c++) {
        fprintf(out, strchr("\"$\\`", *c) != nullptr ? "\\%c" : "%c", *c);
    }
    free(escaped);
}

static void print_urls(FILE *out, const char *prefix, const char *variable,
                       const Etcdserverpb__Member *m)
{
    fprintf(out, "%s_%s=\"", prefix, variable);
    for (size_t i = 0; i < m->n_peerurls; i++) {
        print_literal(out, i > 0 ? "," : "", m->peerurls[i]);
    }
    fputs("\"\n", out);
}

/* Prints the variables that start the new member, in the same form as etcdctl,
 * so that a shell can source them. */
static void print_environment(const struct ctl *ctl, const char *name,
                              const Etcdserverpb__Member *added,
                              struct ctl_field members)
{
    const char *prefix = ctl->options.as_etcdctl ? "ETCD" : "PAWL";
    Etcdserverpb__Member *const *all = members.items;
    const char *comma = "";
    FILE *out = ctl->out;

    fprintf(out, "\n%s_NAME=", prefix);
    print_literal(out, "\"", name);
    fprintf(out, "\"\n%s_INITIAL_CLUSTER=\"", prefix);
    for (size_t i = 0; i < members.n; i++) {
        for (size_t j = 0; j < all[i]->n_peerurls; j++, comma = ",") {
            print_literal(out, comma,
                          all[i]->id == added->id ? name : all[i]->name);
            print_literal(out, "=", all[i]->peerurls[j]);
        }
    }
    fputs("\"\n", out);
    print_urls(out, prefix, "INITIAL_ADVERTISE_PEER_URLS", added);
    /* Without this variable, the member would listen on the default URL, to
     * which no other member connects. A script for etcdctl sets it itself. */
    if (!ctl->options.as_etcdctl) {
        print_urls(out, prefix, "LISTEN_PEER_URLS", added);
    }
    fprintf(out, "%s_INITIAL_CLUSTER_STATE=\"existing\"\n", prefix);
}

/*
 * Returns true if the first peer URL of m, to which the other members connect,
 * leads each machine to itself. A host name other than localhost may mean
 * something else where pawlctl runs, so it counts only if resolves_names is
 * set.
 */
static bool has_local_url(const Etcdserverpb__Member *m, bool resolves_names)
{
    char *address = m->n_peerurls > 0 ? url_address(m->peerurls[0]) : nullptr;
    char *host;
    bool is_local;

    if (address == nullptr) {
        return false;
    }
    host = url_host(address);
    is_local = strcmp(host, "localhost") == 0 || strcmp(host, "0.0.0.0") == 0 ||
               strcmp(host, "::") == 0 ||
               ((resolves_names || url_is_ip_address(host)) &&
                net_is_loopback(address));
    free(host);
    free(address);
    return is_local;
}

/* A single member often has the default peer URL, which is a loopback address.
 * A new member on another machine would wait for it forever. */
static void warn_of_local_urls(const struct ctl *ctl,
                               const Etcdserverpb__Member *added,
                               struct ctl_field members)
{
    Etcdserverpb__Member *const *all = members.items;

    for (size_t i = 0; i < members.n; i++) {
        if (has_local_url(all[i], false) && !has_local_url(added, true)) {
            ctl_say(ctl->err,
                    "Warning: other machines cannot reach member %" PRIx64
                    " at its peer URL %s, which is a loopback or wildcard "
                    "address. Run 'pawlctl member update %" PRIx64
                    " --peer-urls=URL' with a reachable URL, restart that "
                    "member with the URL in --listen-peer-urls and "
                    "--initial-advertise-peer-urls, and use it in the new "
                    "member's --initial-cluster.",
                    all[i]->id, all[i]->peerurls[0], all[i]->id);
        }
    }
}

/* ---- the subcommands ----------------------------------------------------- */

/* Sends a membership change, and prints it; as JSON, it prints the new member
 * list. `what` is the verb to use in the message. If name is not NULL, the
 * variables that start the new member with this name are printed too. */
static int change(struct ctl *ctl, const char *method, const void *request,
                  const char *what, const char *name)
{
    ProtobufCMessage *r;
    enum pawl_status st = ctl_call(ctl->pawl, method, request, &r);
    const Etcdserverpb__Member *added;

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    added = ctl_field_of(r, "member").items;
    if (!ctl_is_human_readable(&ctl->options)) {
        ctl_print(ctl->out, &ctl->options, ctl_members_result,
                  &(struct ctl_members){r, nullptr});
    } else {
        const Etcdserverpb__ResponseHeader *header =
            ctl_field_of(r, "header").items;

        fprintf(ctl->out, "Member %16" PRIx64 " %s cluster %16" PRIx64 "\n",
                added != nullptr ? added->id : (uint64_t)ctl->number, what,
                header->cluster_id);
        if (name != nullptr && added != nullptr) {
            print_environment(ctl, name, added, ctl_field_of(r, "members"));
        }
    }
    if (added != nullptr) {
        warn_of_local_urls(ctl, added, ctl_field_of(r, "members"));
    }
    pawl_free(r);
    return CTL_OK;
}

/* This uses etcd's request where that is enough, so that the subcommand works
 * with etcd too. */
static int run_add(struct ctl *ctl)
{
    Etcdserverpb__MemberAddRequest m = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    Pawl__V1__AddRequest own = PAWL__V1__ADD_REQUEST__INIT;
    const char *name = ctl->n > 0 ? ctl->arguments[0] : "new";
    const char *what = ctl->options.as_etcdctl && ctl->options.learner
                           ? "added as learner to"
                           : "added to";

    m.peerurls = ctl_split(ctl, ctl->options.peer_urls, ", ", &m.n_peerurls);
    own.peer_urls = m.peerurls;
    own.n_peer_urls = m.n_peerurls;
    m.islearner = own.is_learner = ctl->options.learner;
    own.auto_promote = ctl->options.auto_promote;
    return own.is_learner && own.auto_promote
               ? change(ctl, "Cluster/Add", &own, what, name)
               : change(ctl, "Cluster/MemberAdd", &m, what, name);
}

static int run_remove(struct ctl *ctl)
{
    Etcdserverpb__MemberRemoveRequest m =
        ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;

    m.id = (uint64_t)ctl->number;
    return change(ctl, "Cluster/MemberRemove", &m, "removed from", nullptr);
}

static int run_promote(struct ctl *ctl)
{
    Etcdserverpb__MemberPromoteRequest m =
        ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;

    m.id = (uint64_t)ctl->number;
    return change(ctl, "Cluster/MemberPromote", &m, "promoted in", nullptr);
}

static int run_update(struct ctl *ctl)
{
    Etcdserverpb__MemberUpdateRequest m =
        ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;

    m.id = (uint64_t)ctl->number;
    m.peerurls = ctl_split(ctl, ctl->options.peer_urls, ", ", &m.n_peerurls);
    return change(ctl, "Cluster/MemberUpdate", &m, "updated in", nullptr);
}

static int run_replace(struct ctl *ctl)
{
    Pawl__V1__ReplaceRequest m = PAWL__V1__REPLACE_REQUEST__INIT;

    m.id = (uint64_t)ctl->number;
    m.peer_urls = ctl_split(ctl, ctl->options.peer_urls, ", ", &m.n_peer_urls);
    return change(ctl, "Cluster/Replace", &m, "added to",
                  ctl->n > 1 ? ctl->arguments[1] : "new");
}

static int check_scale(struct ctl *ctl)
{
    const char *url = ctl->options.peer_urls;
    int min = ctl->options.learner ? 0 : 1;

    if (!ctl_parse_int(ctl->arguments[0], min, SCALE_MAX, &ctl->number)) {
        return ctl_usage(ctl, ctl->subcommand,
                         "N must be a number from %d to %d", min, SCALE_MAX);
    }
    if (url != nullptr && strstr(url, "{}") == nullptr) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--peer-urls must contain {} as a placeholder for the "
                         "member number");
    }
    return check_urls(ctl);
}

/* Adds or removes the member at url, unless the list shows that this is done.
 * A member and its replacement have the same URL, and both are removed. */
static int scale_one(struct ctl *ctl, const Etcdserverpb__MemberListResponse *r,
                     char *url, bool is_wanted)
{
    Pawl__V1__AddRequest add = PAWL__V1__ADD_REQUEST__INIT;
    int code = CTL_OK;

    for (size_t i = 0; i < r->n_members && code == CTL_OK; i++) {
        const Etcdserverpb__Member *m = r->members[i];

        if (m->n_peerurls == 1 && strcmp(m->peerurls[0], url) == 0) {
            if (is_wanted) {
                return CTL_OK;
            }
            if (ctl->options.learner && !m->islearner) {
                return ctl_error(
                    ctl,
                    "cannot remove %s with --learner: it is a voting member",
                    url);
            }
            ctl->number = (int64_t)m->id;
            code = run_remove(ctl);
        }
    }
    add.peer_urls = &url;
    add.n_peer_urls = 1;
    /* Unlike voters, any number of learners may be added before they run. */
    add.is_learner = true;
    add.auto_promote = !ctl->options.learner;
    return is_wanted ? change(ctl, "Cluster/Add", &add, "added to", nullptr)
                     : code;
}

static int scale_all(struct ctl *ctl, const Etcdserverpb__MemberListResponse *r)
{
    const char *form = ctl->options.peer_urls, *mark = strstr(form, "{}");
    const int64_t n = ctl->number;
    int code = CTL_OK;

    for (int i = SCALE_MAX - 1; i >= 0 && code == CTL_OK; i--) {
        char *url =
            mem_printf("%.*s%d%s", (int)(mark - form), form, i, mark + 2);

        code = scale_one(ctl, r, ctl_keep(ctl, url), i < n);
    }
    return code;
}

static int scale_with_quorum(struct ctl *ctl)
{
    Etcdserverpb__MemberListResponse *r;
    int code = ctl_finish(ctl, ctl_list_members(ctl->pawl, &r));

    if (code == CTL_OK) {
        code = scale_all(ctl, r);
    }
    pawl_free(r);
    return code;
}

static bool any_has_leader(const struct ctl_answers *all)
{
    for (size_t i = 0; i < all->n; i++) {
        if (all->list[i].status != nullptr &&
            all->list[i].status->leader != 0) {
            return true;
        }
    }
    return false;
}

/* Reads the server count from the --deployed file. If the file does not exist,
 * nothing is deployed yet, and *n is unchanged. */
static int read_deployed(struct ctl *ctl, int64_t *n)
{
    const char *path = ctl->options.deployed;
    FILE *file = fopen(path, "r");
    char text[32], more;
    bool is_number;

    if (file == nullptr) {
        return errno == ENOENT ? CTL_OK
                               : ctl_error(ctl, "cannot read %s: %s", path,
                                           strerror(errno));
    }
    is_number = fscanf(file, "%31s %c", text, &more) == 1 &&
                ctl_parse_int(text, 0, SCALE_MAX, n);
    (void)fclose(file); /* it was only read */
    return is_number ? CTL_OK
                     : ctl_error(ctl, "%s must contain only a number", path);
}

/*
 * A deployment runs this before each change, and the change may be the one that
 * repairs the cluster. So a quorum is needed only if the number of servers
 * changes. A missing response proves nothing: the members may be down, and have
 * data.
 */
static int scale_deployed(struct ctl *ctl)
{
    int64_t deployed = ctl->number;
    int code = read_deployed(ctl, &deployed);
    struct ctl_answers all;

    if (code != CTL_OK) {
        return code;
    }
    all = ctl_query_all(ctl, ctl_scaled_ms(ctl, RUNNING_TIMEOUT_MS),
                        ctl_query_status);
    if (any_has_leader(&all)) {
        code = scale_with_quorum(ctl);
    } else if (deployed == ctl->number) {
        fprintf(ctl->err, "No leader was found, but the number of servers is "
                          "unchanged; nothing to do.\n");
    } else {
        code = ctl_error(
            ctl,
            "scaling from %" PRId64 " to %" PRId64
            " members requires a quorum, but no leader was found; keep %" PRId64
            " members until 'pawlctl doctor' reports a leader. %s: %s",
            deployed, ctl->number, deployed, all.list[0].endpoint,
            all.list[0].error != nullptr ? all.list[0].error
                                         : "the member has no leader");
    }
    ctl_answers_release(&all);
    return code;
}

static int run_scale(struct ctl *ctl)
{
    return ctl->options.deployed != nullptr ? scale_deployed(ctl)
                                            : scale_with_quorum(ctl);
}

static void print_members(struct ctl *ctl,
                          const Etcdserverpb__MemberListResponse *r)
{
    struct ctl_answers all = {};
    bool has_urls = false;

    for (size_t i = 0; i < r->n_members; i++) {
        has_urls = has_urls || r->members[i]->n_clienturls > 0;
    }
    if (has_urls && ctl_open_members(ctl, r, false) == CTL_OK) {
        all = ctl_query_all(ctl, ctl_scaled_ms(ctl, RESPONSE_TIMEOUT_MS),
                            ctl_query_status);
    }
    ctl_print(ctl->out, &ctl->options, ctl_members_result,
              &(struct ctl_members){r, &all});
    ctl_answers_release(&all);
}

/* An operator needs the list most when there is no quorum. Then it is read from
 * a single member, and may be stale. */
static int run_list(struct ctl *ctl)
{
    Etcdserverpb__MemberListResponse *r;
    enum pawl_status st =
        ctl->options.serializable
            ? ctl_call(ctl->pawl, "Cluster/MemberList", nullptr, &r)
            : ctl_list_members(ctl->pawl, &r);
    int code = ctl_finish(ctl, st);

    if (ctl->options.as_etcdctl) { /* for it, a dead member is "started" too */
        if (r != nullptr) {
            ctl_print(ctl->out, &ctl->options, ctl_members_result,
                      &(struct ctl_members){r, nullptr});
        }
        pawl_free(r);
        return code;
    }
    pawl_set_call_timeout(ctl->pawl, ctl_scaled_ms(ctl, RESPONSE_TIMEOUT_MS));
    for (size_t i = 0; code == CTL_UNAVAILABLE && r == nullptr &&
                       i < pawl_endpoint_count(ctl->pawl);
         i++) {
        if (ctl_call_endpoint(ctl->pawl, i, "Cluster/MemberList", nullptr,
                              &r) == PAWL_OK) {
            ctl_say(ctl->err, "This member list from %s may be stale:",
                    pawl_endpoint(ctl->pawl, i));
        }
    }
    if (r != nullptr) {
        print_members(ctl, r);
    }
    pawl_free(r);
    return code;
}

const struct ctl_subcommand ctl_member_subcommands[] = {
    {"member", "add", "[NAME]", "add a member and print its settings",
     "Start pawld with the environment variables that this command prints,\n"
     "its --listen-client-urls and an empty data directory. The new member\n"
     "votes only after it has caught up, so a wrong URL does not endanger\n"
     "the quorum.\n",
     .max = 1, .expected = "at most one name", .prepare = check_urls,
     .flags = {CTL_FLAG(peer_urls), CTL_FLAG(learner), CTL_FLAG(auto_promote)},
     .run = run_add},
    {"member", "remove", "MEMBER", "remove a member",
     "The removed member shuts down automatically. To add it back, empty\n"
     "its data directory and run 'member add'; it gets a new ID.\n",
     .min = 1, .max = 1, .expected = "a member name or ID",
     .names_member = true, .run = run_remove},
    {"member", "update", "MEMBER", "update a member's peer URLs", .min = 1,
     .max = 1, .expected = "a member name or ID", .names_member = true,
     .prepare = check_urls, .flags = {CTL_FLAG(peer_urls)}, .run = run_update},
    {"member", "promote", "MEMBER", "promote a learner to a voter", .min = 1,
     .max = 1, .expected = "a member name or ID", .names_member = true,
     .run = run_promote},
    {"member", "replace", "MEMBER [NAME]", "replace a member with a new one",
     "The new member joins as a learner. Once it has caught up, it becomes\n"
     "a voter and MEMBER is removed, in one step. Start it in the same way\n"
     "as after 'member add'. Use this for a member that has failed\n"
     "permanently or has lost its data.\n",
     .min = 1, .max = 2,
     .expected = "the old member, and optionally a name for the new one",
     .names_member = true, .prepare = check_urls,
     .flags = {CTL_FLAG(peer_urls)}, .run = run_replace},
    {"member", "scale", "N", "scale the cluster to N members",
     "Scales a cluster whose peer URLs differ only in a number, such as the\n"
     "pods of a StatefulSet. --peer-urls is one URL, with {} in place of\n"
     "the number. Adds any of the members 0 to N-1 that are missing, and\n"
     "removes those with higher numbers. Members with other URLs are kept.\n"
     "If the command fails, run it again. With --deployed, it needs no\n"
     "quorum if FILE contains N or does not exist.\n",
     .min = 1, .max = 1, .expected = "the number of members",
     .prepare = check_scale,
     .flags = {CTL_FLAG(peer_urls), CTL_FLAG(learner), CTL_FLAG(deployed)},
     .run = run_scale},
    {"member", "list", "", "list the members and their status",
     "The status is 'unreachable' if a member does not respond at its\n"
     "client URL within a second. Without a quorum, the command prints one\n"
     "member's local view of the list, and exits with 5.\n",
     .flags = {CTL_FLAG(serializable)}, .run = run_list},
    {},
};
