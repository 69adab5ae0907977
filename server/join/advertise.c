/*
 * advertise.c - detects that a member's peer URL differs from the one in the
 * member list.
 */
#include "server/join/advertise.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/url.h"
#include "server/base/logger.h"
#include "server/node/member.h"
#include "server/state/members.h"

/*
 * A member of a larger cluster waits this many election timeouts before the
 * check, so that it has received the membership changes that it missed.
 */
#define CATCH_UP_TIMEOUTS 3

/* Does a server that listens on listen_url receive the connections to url? Host
 * names are not resolved, so for them only the port is compared. */
static bool serves(const char *listen_url, const char *url)
{
    char *own = url_address(listen_url), *wanted = url_address(url);
    char *own_host = url_host(own), *host = url_host(wanted);
    bool is_served =
        strcmp(strrchr(own, ':'), strrchr(wanted, ':')) == 0 &&
        (strcmp(own_host, host) == 0 || strcmp(own_host, "0.0.0.0") == 0 ||
         strcmp(own_host, "::") == 0 || !url_is_ip_address(own_host) ||
         !url_is_ip_address(host));

    free(own);
    free(wanted);
    free(own_host);
    free(host);
    return is_served;
}

static bool listens_on(const struct options *o, const char *url)
{
    size_t n;
    char **urls = url_list(o->listen_peer_urls, &n);
    bool listens = false;

    for (size_t i = 0; i < n; i++) {
        listens = listens || serves(urls[i], url);
    }
    url_list_free(urls, n);
    return listens;
}

void advertise_warn_unless_listening(const struct options *o,
                                     const struct member *m)
{
    for (size_t i = 0; i < m->n_peer_urls; i++) {
        if (!listens_on(o, m->peer_urls[i])) {
            log_line(LOG_WARN,
                     "this member advertises the peer URL %s, but listens on "
                     "%s; other members cannot connect unless the advertised "
                     "address is forwarded",
                     m->peer_urls[i], o->listen_peer_urls);
        }
    }
}

/*
 * Does the list have an outdated URL for this member? Only the first URL
 * matters, because the other members connect to it. Without
 * --initial-advertise-peer-urls, self has the URLs on which it listens, which
 * may be wildcards.
 */
static bool has_moved(const struct options *o, const struct member *listed,
                      const struct member *self)
{
    return listed->n_peer_urls > 0 &&
           !member_has_url(self, listed->peer_urls[0]) &&
           (o->peer_urls_given || !listens_on(o, listed->peer_urls[0]));
}

static void on_updated(struct node_proposal *p, enum status st,
                       const struct apply_result *result)
{
    (void)result;
    if (st != ST_OK) {
        log_line(LOG_WARN,
                 "cannot update this member's peer URL: %s; will retry at the "
                 "next start",
                 status_text(st));
    }
    arena_release(&((struct advertise *)p)->arena);
}

static void update(struct advertise *a, struct node *n,
                   const struct member *self)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__UPDATE;
    change.id = self->id;
    change.peer_urls = self->peer_urls;
    change.n_peer_urls = self->n_peer_urls;
    arena_init(&a->arena);
    a->update.done = on_updated;
    node_change_members(n, &a->update, &change, &a->arena);
}

void advertise_check(struct advertise *a, struct node *n,
                     const struct options *o, const struct member *self)
{
    const struct applier *state = node_applier(n);
    const struct members *ms = applier_member_set(state);
    const struct member *listed = members_find(ms, self->id);

    a->since_ms = a->since_ms != 0 ? a->since_ms : node_now_ms(n);
    a->is_done =
        listed != nullptr &&
        (ms->n == 1 ? node_leads_and_has_applied(n)
                    : node_now_ms(n) - a->since_ms >=
                          CATCH_UP_TIMEOUTS * (uint64_t)o->election_ms);
    if (!a->is_done) {
        return;
    }
    /* A member that has lost its key publishes a new one. But a member that
     * joins later replays the log, and so expects the old key at first. */
    if (ms->n == 1 && member_key(listed).size > 0 &&
        member_key(self).size > 0 &&
        !member_has_key(listed, member_key(self))) {
        log_line(LOG_WARN,
                 "this member has lost its member key, so new members may "
                 "reject it; save and restore a backup before adding a member");
    }
    if (!has_moved(o, listed, self)) {
        /* In a larger cluster, the other members report an unreachable URL. */
        if (ms->n == 1) {
            advertise_warn_unless_listening(o, listed);
        }
    } else if (ms->n == 1) {
        log_line(LOG_INFO, "updating this member's peer URL from %s to %s",
                 listed->peer_urls[0], self->peer_urls[0]);
        advertise_warn_unless_listening(o, self);
        update(a, n, self);
    } else {
        log_line(
            LOG_WARN,
            "this member is registered with the peer URL %s, but is configured "
            "with %s. If it has moved, run 'pawlctl member update %" PRIx64
            " --peer-urls=%s'; if there is no quorum, see "
            "docs/operate/members.md, "
            "\"If the addresses have already changed\". If it has not moved, "
            "check --data-dir",
            listed->peer_urls[0], o->initial_advertise_peer_urls, self->id,
            o->initial_advertise_peer_urls);
    }
}
