/*
 * identify.c - serves Peer.Identify, and sends such requests.
 */
#include "server/join/identify.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "proto/base/url.h"
#include "server/base/logger.h"
#include "server/join/bootstrap.h"
#include "server/node/member.h"
#include "server/node/proposal.h"
#include "server/node/read.h"
#include "server/peers/trust.h"
#include "server/state/membership.h"

#define PATH "/pawl.peer.v1.Peer/Identify"
/*
 * The deadline of a request, in units of peers_attempt_ms(). The server may
 * need a read index, or a membership change for a rejoin. The deadline also
 * outlasts the handshake timeout, because a retry needs a new connection.
 */
#define ASK_ATTEMPTS 3
#define REJOIN_ATTEMPTS 5
/* The delay between two rounds while this member needs a member list. */
#define MEMBER_LIST_RETRY_MS 1000
/*
 * The delay between two checks of the --initial-cluster servers grows by this
 * step.
 */
#define CHECK_STEP_MS 1000
#define CHECK_MS_MAX 60000

typedef Pawl__Peer__V1__IdentifyRequest request;
typedef Pawl__Peer__V1__IdentifyResponse response;

/* ---- the service --------------------------------------------------------- */

static const struct members *applied_members(const struct identify *s)
{
    return applier_member_set(node_applier(s->node));
}

/*
 * Returns the member that has one of the URLs in the request, or 0. If a member
 * and its replacement share the URL, it returns the replacement.
 */
static raft_id find_caller(const struct identify *s, const request *rq)
{
    const struct members *ms = applied_members(s);
    raft_id id = 0;

    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        for (size_t k = 0; k < rq->n_peer_urls; k++) {
            if (member_has_url(m, rq->peer_urls[k]) &&
                (id == 0 || m->replaces == id)) {
                id = m->id;
            }
        }
    }
    return id;
}

static void respond(struct identify *s, struct rpc_call *c, const request *rq)
{
    response rs = PAWL__PEER__V1__IDENTIFY_RESPONSE__INIT;
    ProtobufCBinaryData entries[BOOTSTRAP_ENTRIES_MAX];
    const struct raft *r = node_raft(s->node);

    rs.has_data = true;
    rs.cluster = s->options->cluster_id;
    rs.member = find_caller(s, rq);
    rs.removed = members_is_removed(applied_members(s), rq->member);
    rs.members = peers_list_members(s->peers, rpc_call_arena(c), &rs.n_members);
    rs.applied_index = applier_index(node_applier(s->node));
    rs.flags_hash = members_identity(raft_configuration_now(r)).flags_hash;
    rs.bootstrap_entries = entries;
    if (trust_check_caller(s->trust, peers_key_of(s->peers, rq->member),
                           nullptr, c) == ST_OK) {
        rs.n_bootstrap_entries = bootstrap_find(r, entries);
    }
    rpc_call_reply(c, &rs.base);
}

static void respond_without_data(struct identify *s, struct rpc_call *c,
                                 const request *rq)
{
    response rs = PAWL__PEER__V1__IDENTIFY_RESPONSE__INIT;

    ASSERT(s->node == nullptr);
    s->n_creates += rq->creates ? 1 : 0;
    rs.flags_hash = s->flags_hash;
    rs.backup_hash = s->backup_hash;
    /* After a restore, an older server is left to create the cluster. */
    rs.bootstrap_requested =
        s->bootstrap_requested && (s->backup_hash == 0 || rq->checks_bootstrap);
    rs.checks_bootstrap = true;
    rs.member = s->initial_member->id;
    rs.key = bytes_of(member_key(s->initial_member));
    rpc_call_reply(c, &rs.base);
}

/* A request that waits for a membership change or for a read index. */
struct waiting {
    struct node_proposal change; /* must be first: see on_changed() */
    struct node_read read;
    /* The request waits for `change`; otherwise it waits for `read`. */
    bool is_change;
    struct rpc_call *call;
    const request *request;
};

static void end_wait(struct waiting *w, enum status st)
{
    rpc_call_set_context(w->call, nullptr);
    if (st == ST_OK) {
        respond(rpc_call_service(w->call), w->call, w->request);
    } else {
        rpc_call_fail(w->call, st);
    }
}

static void on_changed(struct node_proposal *p, enum status st,
                       const struct apply_result *result)
{
    /* The result is not needed, because the response lists the new members. */
    (void)result;
    end_wait((struct waiting *)p, st);
}

/*
 * Without a cluster secret or peer certificates, a server can show only that it
 * has an address. That must not give it data that it could not read as a
 * client.
 */
static bool trusts_addresses(const struct identify *s)
{
    return s->has_peer_credentials ||
           (s->serves_any_peer_as_client &&
            !auth_is_enabled(applier_auth(node_applier(s->node))));
}

static void reject_rejoin(struct identify *s, struct waiting *w, raft_id id)
{
    const char *text = arena_printf(
        rpc_call_arena(w->call),
        "member %" PRIx64 " has lost its data, and there is no cluster secret "
        "to verify the server at its address; if that server is yours, run "
        "'pawlctl member replace %" PRIx64 " --peer-urls=%s'",
        id, id, w->request->peer_urls[0]);

    peers_log_rejection(s->peers, w->call, nullptr, ST_PERMISSION_DENIED, text);
    rpc_call_set_context(w->call, nullptr);
    rpc_call_fail_with(w->call, ST_PERMISSION_DENIED, text);
}

static void replace(struct identify *s, struct waiting *w, raft_id id)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE;
    change.id = id;
    change.peer_urls = w->request->peer_urls;
    change.n_peer_urls = w->request->n_peer_urls;
    change.new_id =
        node_new_member_id(s->node, change.peer_urls, change.n_peer_urls);
    change.only_if_unresponsive = true;
    log_line(
        LOG_WARN,
        "member %" PRIx64
        " reports that it has lost its data; replacing it with a new member",
        id);
    w->is_change = true;
    node_change_members(s->node, &w->change, &change, rpc_call_arena(w->call));
}

/* A rejoin is decided after the read index, because a member that lags may not
 * know yet that authentication is enabled. */
static void on_read(struct node_read *r, enum status st)
{
    struct waiting *w = CONTAINER_OF(r, struct waiting, read);
    struct identify *s = rpc_call_service(w->call);
    const request *rq = w->request;
    raft_id id = find_caller(s, rq);

    if (st != ST_OK || !rq->rejoin || peers_key_of(s->peers, id).size == 0 ||
        peers_check_address(s->peers, id, w->call) != ST_OK ||
        !membership_urls_are_valid(rq->peer_urls, rq->n_peer_urls)) {
        end_wait(w, st);
    } else if (trusts_addresses(s)) {
        replace(s, w, id);
    } else {
        reject_rejoin(s, w, id);
    }
}

static struct waiting *begin_wait(struct rpc_call *c, const request *rq)
{
    struct waiting *w = arena_alloc(rpc_call_arena(c), sizeof(*w));

    *w = (struct waiting){.change.done = on_changed,
                          .read.done = on_read,
                          .call = c,
                          .request = rq};
    rpc_call_set_context(c, w);
    return w;
}

static void serve_with_data(struct identify *s, struct rpc_call *c,
                            const request *rq)
{
    enum status fault = peers_check_address(s->peers, find_caller(s, rq), c);

    if (fault != ST_OK) {
        /* The caller's key is unknown, perhaps because the caller has just
         * started. Connect to the members soon, to get that key. */
        peers_connect_soon(s->peers);
    }
    if (rq->rejoin && fault != ST_OK) {
        peers_log_rejection(s->peers, c, nullptr, fault, status_text(fault));
        rpc_call_fail(c, fault);
    } else if (rq->rejoin || rq->linearizable) {
        node_read(s->node, &begin_wait(c, rq)->read);
    } else {
        respond(s, c, rq);
    }
}

static void on_request(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct identify *s = rpc_call_service(c);

    if (s->initial_member != nullptr) {
        respond_without_data(s, c, (const request *)m);
    } else if (s->node != nullptr && applied_members(s)->n > 0) {
        serve_with_data(s, c, (const request *)m);
    } else {
        rpc_call_fail_with(c, ST_NOT_CAUGHT_UP,
                           "the member is starting or repairing its data");
    }
}

static void on_request_closed(struct rpc_call *c)
{
    struct identify *s = rpc_call_service(c);
    struct waiting *w = rpc_call_context(c);

    if (w != nullptr && w->is_change) {
        node_cancel_proposal(s->node, &w->change);
    } else if (w != nullptr) {
        node_read_cancel(&w->read);
    }
}

void identify_serve(struct identify *s, struct rpc_server *server)
{
    static const struct rpc_method method = {
        .path = PATH,
        .request = &pawl__peer__v1__identify_request__descriptor,
        .on_message = on_request,
        .on_close = on_request_closed,
    };

    rpc_server_add(server, &method, 1, s);
}

/* ---- the client ---------------------------------------------------------- */

static void on_response(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct identify_call *call = rpc_call_context(c);
    struct arena *arena = &call->round->arena;
    struct slice copy = arena_pack(arena, m);

    call->response = pawl__peer__v1__identify_response__unpack(
        &arena->allocator, copy.size, copy.data);
}

static void on_closed(struct rpc_call *c, enum grpc_code code, const char *text,
                      bool maybe_processed)
{
    struct identify_call *call = rpc_call_context(c);
    bool has_text = text != nullptr && text[0] != '\0';

    /*
     * This does not matter: the next round shows whether the request had an
     * effect.
     */
    (void)maybe_processed;
    ASSERT(call->round->n_open > 0);
    call->round->n_open--;
    call->is_denied = code == GRPC_PERMISSION_DENIED;
    call->error = arena_printf(&call->round->arena, "%s",
                               has_text ? text : grpc_code_name((int)code));
}

static void send_request(const struct identify *s, struct identify_call *call,
                         const request *rq)
{
    static const struct rpc_call_events events = {.on_message = on_response,
                                                  .on_close = on_closed};
    unsigned election_ms = s->options->election_ms;
    uint64_t timeout_ms = peers_attempt_ms(election_ms) *
                          (rq->rejoin ? REJOIN_ATTEMPTS : ASK_ATTEMPTS);
    struct rpc_call *c;

    call->channel =
        peers_channel_new(s->loop, s->trust, call->address, election_ms);
    c = rpc_call_start(call->channel, PATH,
                       &pawl__peer__v1__identify_response__descriptor, nullptr,
                       0, timeout_ms, &events, call);
    rpc_call_send(c, &rq->base);
    rpc_call_half_close(c);
}

struct identify_round *identify_ask(const struct identify *s,
                                    const struct member *servers, size_t n,
                                    const char *own_name, const request *rq)
{
    struct identify_round *r = mem_alloc(1, sizeof(*r));

    arena_init(&r->arena);
    for (size_t i = 0; i < n; i++) {
        const struct member *m = &servers[i];
        size_t n_urls = strcmp(m->name, own_name) != 0 ? m->n_peer_urls : 0;

        for (size_t k = 0; k < n_urls; k++) {
            struct identify_call call = {.server = m,
                                         .address =
                                             url_address(m->peer_urls[k]),
                                         .round = r};

            ARRAY_APPEND(r->calls, r->n, call);
        }
    }
    r->n_open = r->n;
    for (size_t i = 0; i < r->n; i++) {
        send_request(s, &r->calls[i], rq);
    }
    return r;
}

void identify_round_free(struct identify_round *r)
{
    if (r == nullptr) {
        return;
    }
    for (size_t i = 0; i < r->n; i++) {
        rpc_channel_free(r->calls[i].channel);
        free(r->calls[i].address);
    }
    arena_release(&r->arena);
    free(r->calls);
    free(r);
}

/* ---- the requests of a running member ------------------------------------ */

/* A list gives its members access to all data. So unless addresses are trusted,
 * it must come from a server with the key of a known member. */
static bool may_list_members(const struct identify *s,
                             const struct identify_call *call)
{
    const struct members *ms = applied_members(s);

    for (size_t i = 0; i < ms->n; i++) {
        struct slice key = member_key(&ms->list[i]);

        if (key.size > 0 && trust_check_server(s->trust, key, call->channel)) {
            return true;
        }
    }
    return ms->n == 0 || trusts_addresses(s);
}

static void warn_of_ignored_list(struct identify *s,
                                 const struct identify_call *call)
{
    if (s->warned_ms != 0 && clock_ms() - s->warned_ms < CHECK_MS_MAX) {
        return;
    }
    s->warned_ms = clock_ms();
    log_line(LOG_WARN,
             "ignoring the member list of %s (%s), because there is no cluster "
             "secret to verify that server; if it is yours, restart it, this "
             "member and all others with the same --cluster-secret-file",
             call->server->name, call->address);
}

/* Use the list of the server with the highest applied index. A server that
 * lags, or was removed, may have old addresses. */
static void use_newest_list(struct identify *s)
{
    const struct identify_call *ignored = nullptr;
    const response *newest = nullptr;
    struct members list = {};

    for (size_t k = 0; k < s->round->n; k++) {
        const response *rs = s->round->calls[k].response;

        if (rs == nullptr || !rs->has_data ||
            rs->cluster != s->options->cluster_id) {
            continue;
        }
        if (!may_list_members(s, &s->round->calls[k])) {
            ignored = &s->round->calls[k];
        } else if (newest == nullptr ||
                   rs->applied_index > newest->applied_index) {
            newest = rs;
        }
    }
    if (newest == nullptr) {
        if (ignored != nullptr) {
            warn_of_ignored_list(s, ignored);
        }
        return;
    }
    members_put_all(&list, newest->members, newest->n_members);
    peers_bootstrap(s->peers, list.list, list.n);
    members_release(&list);
}

/*
 * Is this server of --initial-cluster missing from the member list? An empty
 * member list is inconclusive.
 */
static bool is_unlisted(const struct identify *s, const struct member *server)
{
    const struct members *ms = applied_members(s);
    bool is_self = strcmp(server->name, s->options->name) == 0;

    if (is_self || ms->n == 0) {
        return false;
    }
    for (size_t i = 0; i < ms->n; i++) {
        for (size_t k = 0; k < server->n_peer_urls; k++) {
            if (member_has_url(&ms->list[i], server->peer_urls[k])) {
                return false;
            }
        }
    }
    return true;
}

/* Does --initial-cluster name a server that is not a member? */
static bool flags_name_others(const struct identify *s)
{
    for (size_t i = 0; i < s->options->n_initial_members; i++) {
        if (is_unlisted(s, &s->options->initial_members[i])) {
            return true;
        }
    }
    return false;
}

static bool has_foreign_server(const struct identify *s)
{
    return s->foreign_server[0] != '\0';
}

/* Is the server that got this call in another cluster, and not in this one? */
static bool is_foreign(const struct identify *s,
                       const struct identify_call *call)
{
    const response *rs = call->response;
    bool is_in_other_cluster =
        rs != nullptr && rs->has_data && rs->cluster != s->options->cluster_id;

    return is_in_other_cluster && is_unlisted(s, call->server);
}

/* Set s->foreign_server from the last round, and warn if it is new. */
static void find_foreign_server(struct identify *s)
{
    bool was_found = has_foreign_server(s);

    s->foreign_server[0] = '\0';
    for (size_t i = 0; i < s->round->n; i++) {
        const struct identify_call *call = &s->round->calls[i];

        if (is_foreign(s, call)) {
            (void)snprintf(s->foreign_server, sizeof(s->foreign_server),
                           "%s (%s)", call->server->name, call->address);
            break;
        }
    }
    if (!was_found && has_foreign_server(s)) {
        log_line(
            LOG_WARN,
            "--initial-cluster lists %s, which belongs to a different cluster; "
            "the two clusters share no keys or locks. The flag only takes "
            "effect at the first start; see docs/recover/split-brain.md",
            s->foreign_server);
    }
}

static bool is_round_due(const struct identify *s)
{
    uint64_t elapsed_ms = clock_ms() - s->asked_ms;

    if (peers_needs_member_list(s->peers)) {
        return elapsed_ms >= MEMBER_LIST_RETRY_MS;
    }
    /*
     * After that server has been added as a member, one more round clears the
     * warning.
     */
    return elapsed_ms >= s->check_ms &&
           (flags_name_others(s) || has_foreign_server(s));
}

void identify_tick(struct identify *s)
{
    static const request rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    const struct options *o = s->options;

    if (s->round == nullptr && is_round_due(s)) {
        s->asked_ms = clock_ms();
        s->check_ms = MIN(s->check_ms + CHECK_STEP_MS, CHECK_MS_MAX);
        s->wants_member_list = false;
        s->round = identify_ask(s, o->initial_members, o->n_initial_members,
                                o->name, &rq);
    }
    if (s->round == nullptr) {
        return;
    }
    /*
     * The member lists in the responses are used only if this member needs one,
     * because an old address in the flags may belong to an attacker by now.
     */
    if (peers_needs_member_list(s->peers)) {
        s->wants_member_list = true;
    }
    if (s->round->n_open == 0) {
        if (s->wants_member_list) {
            use_newest_list(s);
        }
        find_foreign_server(s);
        identify_round_free(s->round);
        s->round = nullptr;
    }
}
