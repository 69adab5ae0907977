/*
 * level.c - when a feature level (server/state/level.h) may be used, and what a
 * member does if its cluster uses a level that the member does not support.
 *
 * The first command of a level is proposed only while every voter is connected
 * and supports that level, and no older learner is connected. This rule keeps
 * the cluster available, but the safety of the data does not depend on it: an
 * older learner may return, and a member may be rolled back just after the
 * check. Such a member stops before the first entry that it does not support,
 * or when a peer reports the level in its Hello (the peer handshake), which
 * comes before any snapshot. So the member's data stays valid, and the member
 * continues after an upgrade.
 */
#include "server/node/level.h"

#include "server/node/internal.h"
#include "server/state/members.h"

/* A learner that is not connected has the level 0, and is no obstacle. */
static bool is_below(const struct node *n, raft_id id, bool is_learner,
                     unsigned level)
{
    unsigned supported = n->env.member_level != nullptr
                             ? n->env.member_level(n->env.context, id)
                             : 0;

    return id != n->config.id && supported < level &&
           (supported > 0 || !is_learner);
}

/* A membership change that is not applied yet may still fail. So both the
 * members before the change and those after it must support the level. */
raft_id node_member_below_level(const struct node *n, unsigned level)
{
    const struct members *applied = applier_member_set(n->applier);
    const struct raft_configuration *newest;

    ASSERT(level <= n->config.release->level);
    if (level <= applier_level(n->applier)) {
        return 0;
    }
    if (applied->n == 0) {
        return n->config.id; /* it does not know the members yet */
    }
    for (size_t i = 0; i < applied->n; i++) {
        const struct member *m = &applied->list[i];

        if (is_below(n, m->id, m->is_learner, level)) {
            return m->id;
        }
    }
    newest = raft_configuration_now(n->raft);
    for (size_t i = 0; i < newest->n_servers; i++) {
        const struct raft_server *s = &newest->servers[i];

        if (is_below(n, s->id, s->role == RAFT_LEARNER, level)) {
            return s->id;
        }
    }
    return 0;
}

bool node_may_use_level(const struct node *n, unsigned level)
{
    return node_member_below_level(n, level) == 0;
}

/* Set *out to the submessages in the field f of m, and return their number. */
static size_t find_submessages(ProtobufCMessage *m,
                               const ProtobufCFieldDescriptor *f,
                               ProtobufCMessage ***out)
{
    void *field = (char *)m + f->offset;
    const void *quantifier = (char *)m + f->quantifier_offset;

    if (f->type != PROTOBUF_C_TYPE_MESSAGE ||
        ((f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0 &&
         *(const uint32_t *)quantifier != f->id)) {
        return 0;
    }
    if (f->label == PROTOBUF_C_LABEL_REPEATED) {
        *out = *(ProtobufCMessage ***)field;
        return *(const size_t *)quantifier;
    }
    *out = field;
    return **out != nullptr;
}

/*
 * An unknown field of a client's request must not get into the log. A later
 * release may define that field, fail to parse it, and so reject a command that
 * this release has applied. The level would not help, because it is a field of
 * the command that does not parse.
 */
void node_drop_unknown_fields(ProtobufCMessage *m)
{
    m->n_unknown_fields = 0;
    for (size_t i = 0; i < m->descriptor->n_fields; i++) {
        ProtobufCMessage **list = nullptr;
        size_t n = find_submessages(m, &m->descriptor->fields[i], &list);

        for (size_t j = 0; j < n; j++) {
            node_drop_unknown_fields(list[j]);
        }
    }
}

unsigned node_set_command_level(const struct node *n,
                                Pawl__Command__V1__Command *c)
{
    unsigned level = n->config.release->level_of(c);

    /* The first level is sent as 0, which takes no bytes. */
    c->level = level > LEVEL_FIRST ? level : 0;
    return level;
}

bool node_on_cluster_level(struct node *n, unsigned level)
{
    if (level > n->cluster_level) {
        n->cluster_level = level;
        if (!node_is_too_old(n) && n->env.level_reached != nullptr) {
            n->env.level_reached(n->env.context, level);
        }
    }
    return !node_is_too_old(n);
}

bool node_is_too_old(const struct node *n)
{
    return n->cluster_level > n->config.release->level;
}

struct node_levels node_levels(const struct node *n)
{
    return (struct node_levels){.supported = n->config.release->level,
                                .cluster = n->cluster_level};
}
