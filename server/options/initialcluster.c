/*
 * initialcluster.c - parses --initial-cluster, and derives the ids of the
 * members.
 */
#include "server/options/initialcluster.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/text.h"
#include "proto/base/url.h"
#include "server/base/files.h"
#include "server/options/discovery.h"
#include "server/options/report.h"
#include "server/state/membership.h"

static int compare_members(const void *a, const void *b)
{
    const struct member *x = a, *y = b;

    return x->id < y->id ? -1 : x->id > y->id;
}

/* The URLs are sorted, so that all initial members derive the same id. */
static uint64_t make_member_id(struct member *m, const char *token)
{
    qsort(m->peer_urls, m->n_peer_urls, sizeof(*m->peer_urls), text_compare);
    return membership_new_id(m->peer_urls, m->n_peer_urls, token, 0);
}

static struct member *find_or_add_member(struct options *o, const char *name,
                                         size_t size)
{
    struct member *m;

    for (size_t i = 0; i < o->n_initial_members; i++) {
        m = &o->initial_members[i];
        if (strlen(m->name) == size && memcmp(m->name, name, size) == 0) {
            return m;
        }
    }
    ARRAY_APPEND(o->initial_members, o->n_initial_members,
                 (struct member){.name = mem_printf("%.*s", (int)size, name)});
    m = &o->initial_members[o->n_initial_members - 1];
    return m;
}

static bool add_initial_member(struct options *o, const char *text)
{
    const char *equals = strchr(text, '=');
    char *address = equals != nullptr ? url_address(equals + 1) : nullptr;
    struct member *m;

    /* With join_existing, members may have no name yet. */
    if (address == nullptr || (equals == text && !o->join_existing)) {
        free(address);
        return report_bad("initial-cluster", text,
                          "expected NAME=http://host:port for each member");
    }
    free(address);
    m = find_or_add_member(o, text, (size_t)(equals - text));
    ARRAY_APPEND(m->peer_urls, m->n_peer_urls, mem_strdup(equals + 1));
    return true;
}

static size_t count_url(const struct options *o, const char *url)
{
    size_t n = 0;

    for (size_t i = 0; i < o->n_initial_members; i++) {
        for (size_t j = 0; j < o->initial_members[i].n_peer_urls; j++) {
            n += strcmp(o->initial_members[i].peer_urls[j], url) == 0;
        }
    }
    return n;
}

/* A peer URL identifies a member (F6), so no two members may have the same
 * one. */
static bool has_duplicate_url(const struct options *o)
{
    for (size_t i = 0; i < o->n_initial_members; i++) {
        for (size_t j = 0; j < o->initial_members[i].n_peer_urls; j++) {
            if (count_url(o, o->initial_members[i].peer_urls[j]) > 1) {
                return true;
            }
        }
    }
    return false;
}

/* Without --initial-cluster, this member bootstraps a single-member cluster. */
static char *cluster_of_one(const struct options *o)
{
    size_t n;
    char **urls = url_list(o->initial_advertise_peer_urls, &n);
    char *all = mem_strdup("");

    for (size_t i = 0; i < n; i++) {
        char *longer =
            mem_printf("%s%s%s=%s", all, i > 0 ? "," : "", o->name, urls[i]);

        free(all);
        all = longer;
    }
    url_list_free(urls, n);
    return all;
}

/*
 * Warn of advertised peer URLs that --initial-cluster does not have. URLs of
 * --listen-peer-urls get no warning: they are the flag's default, and often
 * differ from the list.
 */
static void warn_of_unlisted_urls(const struct options *o)
{
    size_t n;
    char **urls = url_list(o->initial_advertise_peer_urls, &n);

    for (size_t i = 0; i < n; i++) {
        if (strstr(o->listen_peer_urls, urls[i]) == nullptr &&
            count_url(o, urls[i]) == 0) {
            report_line(LOG_WARN,
                        "--initial-advertise-peer-urls '%s' is not listed in "
                        "--initial-cluster; the other members use the URLs "
                        "listed there",
                        urls[i]);
        }
    }
    url_list_free(urls, n);
}

static bool has_file(const struct options *o, const char *name)
{
    char *path = mem_printf("%s/%s", o->member_dir, name);
    bool exists = files_exist(path);

    free(path);
    return exists;
}

/* A restored member has a state.db before its first start, but also the marker
 * file "bootstrap". It needs the list, to ask the other servers, unless it has
 * --force-new-cluster. */
static bool has_started_before(const struct options *o)
{
    return has_file(o, "raft.db") ||
           (has_file(o, "state.db") && (o->force || !has_file(o, "bootstrap")));
}

static bool check_for_first_start(const struct options *o)
{
    if (o->member_id == 0) {
        return report_bad("initial-cluster", o->initial_cluster,
                          "does not contain this member; --name must match one "
                          "of the listed names");
    }
    if (!o->join_existing && has_duplicate_url(o)) {
        return report_bad("initial-cluster", o->initial_cluster,
                          "contains a duplicate URL");
    }
    warn_of_unlisted_urls(o);
    return true;
}

/* Without --initial-cluster, the list comes from DNS, or has only this member.
 */
static bool complete_list(struct options *o, bool is_first_start)
{
    bool uses_dns = o->discovery_srv[0] != '\0';

    if (o->cluster_given) {
        return !uses_dns || report_bad("discovery-srv", o->discovery_srv,
                                       "cannot be used with --initial-cluster");
    }
    if (uses_dns) {
        /*
         * Treat the flag as not given. The member list has the URL of the DNS
         * record; if the flag differs from that URL, that does not mean that
         * the member's address has changed.
         */
        o->peer_urls_given = false;
    }
    if (uses_dns && is_first_start) {
        o->cluster_is_from_dns = true;
        return discovery_set_cluster(o);
    }
    o->initial_cluster = cluster_of_one(o);
    return true;
}

static bool parse_list(struct options *o, bool is_first_start)
{
    size_t n;
    char **list = url_list(o->initial_cluster, &n);
    bool ok = true;

    for (size_t i = 0; ok && i < n; i++) {
        ok = add_initial_member(o, list[i]);
    }
    url_list_free(list, n);
    if (!ok) {
        return false;
    }
    for (size_t i = 0; i < o->n_initial_members; i++) {
        struct member *m = &o->initial_members[i];

        m->id = make_member_id(m, o->initial_cluster_token);
        if (strcmp(m->name, o->name) == 0) {
            o->member_id = m->id;
        }
    }
    if (o->n_initial_members > 0) {
        qsort(o->initial_members, o->n_initial_members,
              sizeof(*o->initial_members), compare_members);
    }
    return !is_first_start || check_for_first_start(o);
}

/* The kernel chooses a free port for this URL. */
#define URL_OF_ANY_PORT "http://127.0.0.1:0"

/* Do the flags describe a new single-member cluster? */
static bool is_single_member(const struct options *o)
{
    bool lists_others =
        o->cluster_given && strchr(o->initial_cluster, ',') != nullptr;

    return !lists_others && !o->join_existing && o->discovery_srv[0] == '\0';
}

/* Replace the URL that begins at (*text)[start], if it is a Unix socket and the
 * only URL of the text. Returns true if it was replaced. */
static bool replace_socket(char **text, size_t start)
{
    char *old = *text;

    if (url_socket_path(old + start) == nullptr ||
        strchr(old, ',') != nullptr) {
        return false;
    }
    *text = mem_printf("%.*s" URL_OF_ANY_PORT, (int)start, old);
    free(old);
    return true;
}

void initialcluster_replace_peer_sockets(struct options *o)
{
    /* The only item of --initial-cluster is NAME=URL. */
    const char *equals =
        o->cluster_given ? strchr(o->initial_cluster, '=') : nullptr;
    bool is_replaced;

    if (!is_single_member(o)) {
        return;
    }
    is_replaced = replace_socket(&o->listen_peer_urls, 0);
    is_replaced |= replace_socket(&o->initial_advertise_peer_urls, 0);
    if (equals != nullptr) {
        is_replaced |= replace_socket(
            &o->initial_cluster, (size_t)(equals + 1 - o->initial_cluster));
    }
    if (is_replaced) {
        report_line(LOG_WARN,
                    "the peer URL is a Unix socket; using " URL_OF_ANY_PORT
                    " instead, so no other member can connect");
    }
}

bool initialcluster_parse(struct options *o)
{
    bool is_first_start = o->restore_from != nullptr || !has_started_before(o);

    return complete_list(o, is_first_start) && parse_list(o, is_first_start);
}

bool initialcluster_replace(struct options *o, char *initial_cluster)
{
    initialcluster_release(o);
    free(o->initial_cluster);
    o->initial_cluster = initial_cluster;
    return parse_list(o, true);
}

void initialcluster_release(struct options *o)
{
    for (size_t i = 0; i < o->n_initial_members; i++) {
        free(o->initial_members[i].name);
        url_list_free(o->initial_members[i].peer_urls,
                      o->initial_members[i].n_peer_urls);
    }
    free(o->initial_members);
    o->initial_members = nullptr;
    o->n_initial_members = 0;
}

bool initialcluster_have_own_urls(const struct options *o)
{
    const struct members all = {.list = o->initial_members,
                                .n = o->n_initial_members};
    const struct member *self = members_find(&all, o->member_id);
    size_t n;
    char **urls = url_list(o->initial_advertise_peer_urls, &n);
    bool is_same = self != nullptr && self->n_peer_urls == n;

    for (size_t i = 0; is_same && i < n; i++) {
        is_same = member_has_url(self, urls[i]);
    }
    url_list_free(urls, n);
    return is_same;
}
