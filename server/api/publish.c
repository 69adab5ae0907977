/*
 * publish.c - see publish.h.
 */
#include "server/api/publish.h"

#include <string.h>

#include "proto/base/bytes.h"
#include "server/base/logger.h"
#include "server/node/reports/learner.h"
#include "server/state/members.h"

static bool is_published(const struct service *s)
{
    const struct member *self = s->config.self;
    const struct members *ms = applier_member_set(s->applier);
    const struct member *m = members_find(ms, self->id);

    if (m == nullptr) {
        /* Nothing can be published: this process is not a member (yet). */
        return true;
    }
    if (member_key(self).size > 0 && !member_has_key(m, member_key(self))) {
        /*
         * If the member is listed with another key, do not propose the new key,
         * because it would be rejected. server/peers reports that case (F6).
         */
        return ms->n > 1 && member_key(m).size > 0;
    }
    if (strcmp(m->name, self->name) != 0 ||
        m->n_client_urls != self->n_client_urls) {
        return false;
    }
    for (size_t i = 0; i < m->n_client_urls; i++) {
        if (strcmp(m->client_urls[i], self->client_urls[i]) != 0) {
            return false;
        }
    }
    return true;
}

/*
 * A learner with too little disk or memory does not publish its key. Otherwise
 * the leader might promote it before the learner's report of its limits
 * arrives.
 */
static bool may_publish(const struct service *s)
{
    return raft_leader(node_raft(s->node)) != 0 &&
           node_learner_shortage(s->node, s->config.member_id) ==
               NODE_LACKS_NOTHING;
}

/* A read replica must not become a voter. It is enough to check that here,
 * because the leader promotes a learner only after it has published its key. */
static void reject_promotion(const struct service *s)
{
    const struct member *m = service_own_member(s);

    if (s->config.is_read_replica && m != nullptr && m->auto_promote) {
        log_die("--read-replica: this member was added as a voting member. "
                "Start it without the flag, or remove the member, delete its "
                "data, and add it again with 'pawlctl member add --learner'");
    }
}

static void on_published(struct node_proposal *p, enum status st,
                         const struct apply_result *result)
{
    struct publisher *pub = (struct publisher *)p;

    (void)st; /* the next tick checks is_published() */
    (void)result;
    arena_release(&pub->arena);
    pub->is_proposed = false;
}

static void publish(struct publisher *pub, const struct service *s)
{
    const struct member *self = s->config.self;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__MemberPublish m =
        PAWL__COMMAND__V1__MEMBER_PUBLISH__INIT;

    m.id = self->id;
    m.name = self->name;
    m.client_urls = self->client_urls;
    m.n_client_urls = self->n_client_urls;
    m.peer_key = bytes_of(member_key(self));
    cmd.by_member = true;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH;
    cmd.member_publish = &m;
    *pub =
        (struct publisher){.proposal.done = on_published, .is_proposed = true};
    arena_init(&pub->arena);
    node_propose(s->node, &pub->proposal, &cmd, &pub->arena, false);
}

void publisher_tick(struct publisher *pub, const struct service *s)
{
    if (!pub->is_proposed && !is_published(s) && may_publish(s)) {
        reject_promotion(s);
        publish(pub, s);
    }
}

void publisher_stop(struct publisher *pub, const struct service *s)
{
    if (pub->is_proposed) {
        node_cancel_proposal(s->node, &pub->proposal);
        arena_release(&pub->arena);
    }
}
