/*
 * service.c - starts, ticks and stops the services, and publishes the name and
 * client URLs of this member.
 */
#include "server/request/service.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/api/services.h"
#include "server/base/logger.h"
#include "server/kv/txn.h"
#include "server/locks/waiters.h"
#include "server/request/authorize.h"
#include "server/request/write.h"

#include "server/login/passwords.h"
#include "server/login/tokens.h"
#include "server/peers/quorum.h"
#include "server/snapshot/snapshot.h"
#include "server/state/members.h"

#define STALLED_ELECTIONS 3
#define TOUCH_MS 20000

/* etcd's defaults. */
#define PROGRESS_INTERVAL_MS 600000
#define AUTH_TOKEN_TTL_S 300
#define BCRYPT_COST 10

#define BULK_BYTES ((size_t)4 << 10)
#define FRAGMENT_OVERHEAD ((size_t)512 << 10) /* WAT22 */

/* A proposed MemberPublish. */
struct publication {
    struct node_proposal proposal;
    struct arena arena;
    struct service *service;
};

struct service *service_new(struct rpc_loop *loop, struct node *node,
                            const struct service_config *config)
{
    struct service *s = mem_alloc(1, sizeof(*s));
    char error[256];

    s->config = *config;
    if (s->config.txn_ops_max == 0) {
        s->config.txn_ops_max = TXN_OPS_MAX;
    }
    if (s->config.progress_interval_ms == 0) {
        s->config.progress_interval_ms = PROGRESS_INTERVAL_MS;
    }
    if (s->config.leases_max == 0) {
        s->config.leases_max = SIZE_MAX;
    }
    if (s->config.bulk_bytes == 0) {
        s->config.bulk_bytes = BULK_BYTES;
    }
    if (s->config.fragment_bytes == 0) {
        s->config.fragment_bytes =
            config->request_bytes_max + FRAGMENT_OVERHEAD - RPC_HEAD_BYTES_MAX;
    }
    svc_figures_start(s);
    s->loop = loop;
    s->node = node;
    s->applier = node_applier(node);
    s->cursors = (struct cursors){.tasks = node_tasks(node),
                                  .applier = s->applier,
                                  .history = config->history};
    TAILQ_INIT(&s->large_responses);
    s->leader_seen_ms =
        node_now_ms(node); /* one is found soon after the start */
    s->tokens =
        tokens_new(config->auth_token != NULL ? config->auth_token : "simple",
                   config->auth_token_ttl_s > 0 ? config->auth_token_ttl_s
                                                : AUTH_TOKEN_TTL_S,
                   config->cluster_id, error, sizeof(error));
    if (s->tokens == NULL) { /* options.c has checked it: a file has changed */
        log_die("--auth-token: %s", error);
    }
    s->passwords = passwords_new(rpc_loop_base(loop), config->bcrypt_cost > 0
                                                          ? config->bcrypt_cost
                                                          : BCRYPT_COST);
    s->waiters = waiters_new(s);
    s->watches = svc_watch_new(s);
    return s;
}

static void publication_free(struct publication *pub)
{
    pub->service->publication = NULL;
    arena_release(&pub->arena);
    free(pub);
}

void service_free(struct service *s)
{
    if (s == NULL) {
        return;
    }
    if (s->publication != NULL) {
        node_cancel_proposal(s->node, &s->publication->proposal);
        publication_free(s->publication);
    }
    service_stop_writes(s);
    if (s->mark.is_reading) {
        node_read_cancel(&s->mark.read);
    }
    node_on_permissions(s->node, NULL, NULL);
    svc_watch_free(s->watches);
    svc_storage_stop(s);
    svc_figures_stop(s);
    cursors_release(&s->cursors);
    waiters_free(s->waiters);
    passwords_free(s->passwords);
    tokens_free(s->tokens);
    free(s);
}

static const char *quorum_detail(void *context)
{
    const struct service *s = context;

    return quorum_problem(s->config.quorum);
}

void service_serve(struct service *s, struct rpc_server *server)
{
    if (s->config.quorum != NULL) {
        rpc_server_set_detail(server, quorum_detail, s);
    }
#define SERVE(name) svc_##name##_serve(s, server);
    SERVICES(SERVE)
#undef SERVE
    service_guard(s, server);
}

/* NULL: it is not a member (yet). */
static const struct member *own_member(const struct service *s)
{
    return members_find(applier_member_set(s->applier), s->config.member_id);
}

bool service_is_learner(const struct service *s)
{
    const struct members *ms = applier_member_set(s->applier);
    const struct member *m = own_member(s);

    /* Before the first entry is applied there are no members: requests wait. */
    return ms->n > 0 && (m == NULL || m->is_learner);
}

bool service_is_restricted(const struct service *s)
{
    return service_is_learner(s) &&
           !(s->config.is_read_replica && own_member(s) != NULL);
}

/*
 * A new leader is normally elected soon. A client whose watch was at a killed
 * leader opens it again at once, here: refused, it would have to read all its
 * keys again. etcd's followers, too, assume a leader until an election timeout
 * is over.
 */
bool service_is_leaderless(const struct service *s)
{
    uint64_t stalled_ms = STALLED_ELECTIONS * (uint64_t)s->config.election_ms;

    return raft_leader(node_raft(s->node)) == 0 &&
           node_now_ms(s->node) - s->leader_seen_ms >= stalled_ms;
}

const char *service_waits_for(const struct service *s, struct arena *arena)
{
    const char *snapshot = s->config.snapshots != NULL
                               ? snapshots_progress(s->config.snapshots, arena)
                               : NULL;

    if (snapshot != NULL || service_check_local(s) == ST_OK) {
        return snapshot;
    }
    return arena_printf(arena,
                        "catching up with the other members: entry %" PRIu64
                        " is applied",
                        applier_index(s->applier));
}

bool service_member_is_full(const struct service *s, raft_id id)
{
    struct node_memory memory = node_memory(s->node);

    return node_member_is_full(s->node, id) ||
           (memory.is_full && memory.member == id);
}

enum status service_check_local(const struct service *s)
{
    bool behind = applier_index(s->applier) == 0 || node_is_recovering(s->node);

    return behind ? ST_NOT_CAUGHT_UP : ST_OK;
}

/* ---- publishing this member's name and client URLs ----------------------- */

static bool is_published(const struct service *s)
{
    const struct member *self = s->config.self;
    size_t n;
    const struct member *members = applier_members(s->applier, &n);

    for (size_t i = 0; i < n; i++) {
        const struct member *m = &members[i];

        if (m->id != self->id) {
            continue;
        }
        if (member_key(self).size > 0 && !member_has_key(m, member_key(self))) {
            /* A second key would be refused: server/peers reports it (F6). */
            return n > 1 && member_key(m).size > 0;
        }
        if (strcmp(m->name, self->name) != 0 ||
            m->n_client_urls != self->n_client_urls) {
            return false;
        }
        for (size_t j = 0; j < m->n_client_urls; j++) {
            if (strcmp(m->client_urls[j], self->client_urls[j]) != 0) {
                return false;
            }
        }
        return true;
    }
    return true; /* not a member (yet) */
}

static void publication_done(struct node_proposal *p, enum status st,
                             const struct applied *result)
{
    (void)st; /* the next tick checks is_published() */
    (void)result;
    publication_free((struct publication *)p);
}

static void publish(struct service *s)
{
    const struct member *self = s->config.self;
    struct publication *pub = mem_alloc(1, sizeof(*pub));
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__MemberPublish m =
        PAWL__COMMAND__V1__MEMBER_PUBLISH__INIT;
    struct slice key = member_key(self);

    m.id = self->id;
    m.name = self->name;
    m.client_urls = self->client_urls;
    m.n_client_urls = self->n_client_urls;
    m.peer_key = bytes_of(key);
    cmd.by_member = true;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH;
    cmd.member_publish = &m;
    arena_init(&pub->arena);
    pub->service = s;
    pub->proposal.done = publication_done;
    s->publication = pub;
    node_propose(s->node, &pub->proposal, &cmd, &pub->arena, false);
}

/*
 * Without a leader, or with a disk that hangs, this member cannot renew a lease
 * or grant a lock. Then waiting calls fail, so that their clients try another
 * member before their leases expire.
 */
static void fail_stalled_calls(struct service *s)
{
    const struct raft *raft = node_raft(s->node);
    uint64_t now_ms = node_now_ms(s->node);
    uint64_t stalled_ms = STALLED_ELECTIONS * (uint64_t)s->config.election_ms;

    if (raft_leader(raft) != 0) {
        s->leader_seen_ms = now_ms;
    }
    if (applier_index(s->applier) >= s->committed) {
        s->committed = raft_commit_index(raft);
        s->caught_up_ms = now_ms;
    }
    if (service_is_leaderless(s)) {
        svc_lease_fail_without_leader(s);
        svc_election_fail_without_leader(s);
        waiters_fail_all(s->waiters);
        svc_watch_fail_without_leader(s->watches);
    } else if (now_ms - s->caught_up_ms >= stalled_ms) {
        waiters_fail_all(s->waiters); /* no grant would be applied here */
    }
}

/* Proxies end connections on which nothing was sent for 60 s. These may be
 * silent for hours. */
static void touch_idle_calls(struct service *s)
{
    uint64_t now_ms = node_now_ms(s->node);

    if (now_ms - s->touched_ms >= TOUCH_MS) {
        s->touched_ms = now_ms;
        waiters_touch(s->waiters);
        svc_election_touch(s);
        svc_watch_touch(s->watches);
    }
}

bool service_round(struct service *s)
{
    bool more = svc_auth_round(s);

    return waiters_round(s->waiters) || more;
}

/* The leader promotes no learner before that has published its key. */
static void refuse_promotion(const struct service *s)
{
    const struct member *m = own_member(s);

    if (s->config.is_read_replica && m != NULL && m->auto_promote) {
        log_die(
            "--read-replica: this member was added to become a voter. Start "
            "it without the flag; or remove it and its data, and add it "
            "with 'pawlctl member add --learner'");
    }
}

/* A learner that is too small does not publish its key, because the leader
 * might promote it before the report of its limits arrives. */
static bool may_publish(const struct service *s)
{
    return raft_leader(node_raft(s->node)) != 0 &&
           node_learner_shortage(s->node, s->config.member_id) ==
               NODE_LACKS_NOTHING;
}

void service_tick(struct service *s)
{
    if (s->publication == NULL && !is_published(s) && may_publish(s)) {
        refuse_promotion(s);
        publish(s);
    }
    fail_stalled_calls(s);
    svc_maintenance_tick(s);
    svc_figures_tick(s);
    svc_storage_tick(s);
    waiters_tick(s->waiters);
    svc_election_tick(s);
    svc_watch_tick(s->watches);
    touch_idle_calls(s);
}
