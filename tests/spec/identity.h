/*
 * identity.h - the rules by which a server finds out which member of which
 * cluster it is, and by which a member of a second cluster stops. The rules are
 * named after the paragraphs of server/join/README.md.
 *
 * Raft is taken for granted (raft.h), so each cluster has one committed list of
 * members. Any action may be delayed for ever, which covers crashes and lost
 * messages. The properties at the end rely on these assumptions:
 *
 *   - Keys and cluster ids are random, so none occurs twice.
 *   - A peer URL belongs to one machine, and a machine has one data directory.
 *     No copy of a data directory is started, except by set_back().
 *   - All clusters have the same token, which is the worst case.
 *   - Servers follow the rules. There are no attackers.
 *   - For the properties 1 and 4: a machine's --initial-cluster only grows, and
 *     no data directory returns.
 *
 * No rule reads --initial-cluster-state. So each server may try to found a
 * cluster, and to join one, in any order.
 *
 * The includer defines MACHINES, CLUSTERS, MEMBERS, and the unsigned types num
 * and set.
 */
#ifndef TESTS_SPEC_IDENTITY_H
#define TESTS_SPEC_IDENTITY_H

#include "tests/spec/spec.h"

/* ---- the state ----------------------------------------------------------- */

/* A server without a log asks the servers of its flags, in rounds. */
enum round_kind {
    PLAIN,
    CONFIRMING,   /* the creator's second round */
    LINEARIZABLE, /* each response is sent after a read index */
};

struct response {
    /* From a server without a log. */
    num key, backup;
    set flags;
    /* From a member. */
    num cluster;
    set published; /* the members whose keys it certainly lists */
};

struct round {
    num kind;
    struct response from[MACHINES];
    num earlier_key[MACHINES]; /* from the round before a CONFIRMING one */
};

struct server {
    /* Its data directory. */
    num key;
    num backup;      /* from which it was restored; 0: none */
    num cluster, id; /* of its log; cluster is 0 if it has no log */
    bool has_data;   /* of clients */
    num stopped_by;  /* the cluster of the caller that has stopped it, or 0 */
    /* The machines of --initial-cluster, at its last start without a log. */
    set flags;
    /* Its process, while it has no log. */
    num creator; /* the machine of the flags with the lowest member id */
    struct round round;
};

struct spec_member {
    num machine; /* at its peer URL */
    num key;     /* 0: not published yet */
    bool is_founder, is_voter, has_joined;
    /* These two are a record for the properties; no guard reads them. */
    bool has_lost_votes, has_second_key;
};

struct spec_cluster {
    set flags; /* with which it was founded */
    num backup;
    bool is_forced, is_set_back;
    bool has_data; /* one of its members has had data of clients */
    set ids;       /* of all members, including those that were removed */
    struct spec_member
        members[MEMBERS]; /* a founder's id is its machine's number */
};

struct identity {
    struct server servers[MACHINES];
    struct server aside[MACHINES]; /* a directory that is not in use */
    bool has_returned;             /* such a directory is in use again */
    num n_clusters;
    struct spec_cluster
        clusters[CLUSTERS + 1]; /* from 1, in order of creation */
};

static inline bool is_recovered(const struct spec_cluster *c)
{
    return c->is_forced || c->backup != 0;
}

/* Has a member of c been on this machine? Only such a member has a key. */
static inline bool has_been_on(const struct spec_cluster *c, num machine)
{
    for (num id = 0; id < MEMBERS; id++) {
        const struct spec_member *m = &c->members[id];

        if (m->machine == machine && (m->is_founder || m->has_joined)) {
            return true;
        }
    }
    return false;
}

/* The members that a read index certainly shows. A quorum of old disk images
 * can confirm any old list. */
static inline set confirmed_ids(const struct spec_cluster *c)
{
    return c->is_set_back ? 0 : c->ids;
}

static inline void lose_votes(struct identity *s, const struct server *v)
{
    struct spec_member *m = &s->clusters[v->cluster].members[v->id];

    m->has_lost_votes |= m->is_voter && (m->key == 0 || m->key == v->key);
}

static inline void write_log(struct server *v, num cluster, num id)
{
    *v = (struct server){.key = v->key,
                         .backup = v->backup,
                         .cluster = cluster,
                         .id = id,
                         .flags = v->flags};
}

/* ---- what happens to a data directory ------------------------------------ */

/* Machine i gets a new data directory: an empty one, or a restored backup. */
static inline bool wipe(struct identity *s, num i, num new_key, num backup)
{
    lose_votes(s, &s->servers[i]);
    s->servers[i] = (struct server){.key = new_key, .backup = backup};
    return true;
}

/* Machine i puts its data directory aside, and gets the one that was there, or
 * none. */
static inline bool exchange(struct identity *s, num i)
{
    const struct server in_use = s->servers[i];

    s->has_returned |= s->aside[i].key != 0;
    s->servers[i] = s->aside[i];
    s->aside[i] = in_use;
    return true;
}

/* The member on machine i gets data of clients. */
static inline bool store(struct identity *s, num i)
{
    s->servers[i].has_data = true;
    s->clusters[s->servers[i].cluster].has_data = true;
    return true;
}

/* A member's data directory is replaced by an old image of itself. The image
 * has the right key and ids, so no rule can reject it. */
static inline bool set_back(struct identity *s, num i)
{
    lose_votes(s, &s->servers[i]);
    s->clusters[s->servers[i].cluster].is_set_back = true;
    s->servers[i].has_data = false;
    return true;
}

/* --force-new-cluster makes a member the only voter of a new cluster. */
static inline bool force(struct identity *s, num i)
{
    struct server *v = &s->servers[i];
    const struct spec_cluster *old = &s->clusters[v->cluster];
    struct spec_cluster *c = &s->clusters[++s->n_clusters];

    *c = (struct spec_cluster){.flags = old->flags,
                               .backup = old->backup,
                               .is_forced = true,
                               .ids = BIT(v->id)};
    c->members[v->id] =
        (struct spec_member){.machine = i,
                             .key = v->key,
                             .is_founder = old->members[v->id].is_founder,
                             .has_joined = old->members[v->id].has_joined,
                             .is_voter = true};
    write_log(v, s->n_clusters, v->id);
    return true;
}

/* ---- asking the other servers -------------------------------------------- */

/* A process starts without a log. Its key is on disk from now on. */
static inline bool start_empty(struct identity *s, num i, set flags,
                               num creator)
{
    struct server *v = &s->servers[i];

    /* Identity: a key that has had a log never gets a new, empty one. */
    REQUIRE(v->cluster == 0);
    v->flags = flags;
    v->creator = creator;
    v->round = (struct round){0};
    return true;
}

/* Server i begins a round, and ignores all responses to earlier rounds. */
static inline bool ask(struct identity *s, num i, enum round_kind kind)
{
    struct server *v = &s->servers[i];
    struct round next = {.kind = kind};

    /* Founding. This guard is needed only for progress: two creators would
     * discard each other's responses again and again. */
    REQUIRE(kind != CONFIRMING || v->creator == i);
    for (num j = 0; kind == CONFIRMING && j < MACHINES; j++) {
        next.earlier_key[j] = v->round.from[j].key;
    }
    v->round = next;
    return true;
}

/* Server j responds to i with "no data". Server i may use the response much
 * later, when it is no longer true. */
static inline bool respond_empty(struct identity *s, num j, num i)
{
    struct server *v = &s->servers[j];
    struct round *r = &s->servers[i].round;

    REQUIRE(v->cluster == 0); /* Founding */
    r->from[j] = (struct response){
        .key = v->key, .backup = v->backup, .flags = v->flags};
    /* Founding: j discards the responses that are on their way to it. They may
     * come from an earlier cluster, whose disks are all wiped by now. */
    if (r->kind == CONFIRMING) {
        v->round = (struct round){.kind = v->round.kind};
    }
    return true;
}

/* The member on machine j responds to i with its list of members. Without a
 * read index, that list may lack any key that was published. */
static inline bool respond_as_member(struct identity *s, num j, num i)
{
    const struct spec_cluster *c = &s->clusters[s->servers[j].cluster];
    struct round *r = &s->servers[i].round;

    REQUIRE(s->servers[i].flags & BIT(j)); /* Founding: i asks no others */
    r->from[j] = (struct response){.cluster = s->servers[j].cluster};
    for (num id = 0; r->kind == LINEARIZABLE && id < MEMBERS; id++) {
        if ((confirmed_ids(c) & BIT(id)) && c->members[id].key != 0) {
            r->from[j].published |= BIT(id);
        }
    }
    return true;
}

/* ---- the three ways to a first log --------------------------------------- */

/* Server i creates a cluster. Entry 1 lists each founder with its key. */
static inline bool create(struct identity *s, num i)
{
    struct server *v = &s->servers[i];
    const struct round *r = &v->round;
    struct spec_cluster c = {
        .flags = v->flags, .backup = v->backup, .ids = v->flags};

    REQUIRE(r->kind == CONFIRMING); /* Founding, as are the guards below */
    for (num j = 0; j < MACHINES; j++) {
        if (j != i && (v->flags & BIT(j))) {
            REQUIRE(r->from[j].flags == v->flags);
            REQUIRE(r->from[j].backup == v->backup); /* J7 */
            /* The same key shows that j had no data between the rounds. */
            REQUIRE(r->from[j].key == r->earlier_key[j]);
        }
        if (v->flags & BIT(j)) {
            c.members[j] =
                (struct spec_member){.machine = j,
                                     .key = j == i ? v->key : r->from[j].key,
                                     .is_founder = true,
                                     .is_voter = true};
        }
    }
    s->clusters[++s->n_clusters] = c;
    write_log(v, s->n_clusters, i);
    return true;
}

/* Founder i takes its place in the cluster of j's response. */
static inline bool copy_founding(struct identity *s, num i, num j)
{
    struct server *v = &s->servers[i];
    num cluster = v->round.from[j].cluster;
    const struct spec_member *m = &s->clusters[cluster].members[i];

    /* Identity: a founder that was wiped is listed with another key. */
    REQUIRE(m->is_founder && m->key == v->key);
    write_log(v, cluster, i);
    return true;
}

/* Server i becomes the member `id` of the cluster of j's response. That cluster
 * may have been founded with any flags. */
static inline bool join(struct identity *s, num i, num j, num id)
{
    struct server *v = &s->servers[i];
    const struct response *r = &v->round.from[j];
    struct spec_cluster *c = &s->clusters[r->cluster];

    REQUIRE(v->round.kind == LINEARIZABLE); /* Joining, as are the next two */
    REQUIRE((c->ids & BIT(id)) && c->members[id].machine == i);
    REQUIRE(!(r->published & BIT(id)) || c->members[id].key == v->key);
    REQUIRE(v->backup == 0); /* J7: it would keep the restored data */
    c->members[id].has_joined = true;
    write_log(v, r->cluster, id);
    return true;
}

/* ---- committed changes of the members ------------------------------------ */

/* A learner is added: by the operator, or to replace a wiped member. */
static inline bool add(struct identity *s, num cluster, num id, num machine)
{
    struct spec_cluster *c = &s->clusters[cluster];

    REQUIRE(!(c->ids & BIT(id))); /* Removal: an id is never used again */
    c->ids |= BIT(id);
    c->members[id].machine = machine;
    c->members[id].key = 0;
    return true;
}

/* A member's key is published. The data directory with that key may have been
 * wiped since it sent the request. */
static inline bool publish(struct identity *s, num cluster, num id, num key)
{
    struct spec_member *m = &s->clusters[cluster].members[id];

    REQUIRE(m->key == 0); /* Identity: the first key is final */
    m->has_second_key |= m->key != 0 && m->key != key;
    m->key = key;
    return true;
}

static inline bool promote(struct identity *s, num cluster, num id)
{
    struct spec_member *m = &s->clusters[cluster].members[id];

    REQUIRE(m->key != 0); /* Joining */
    m->is_voter = true;
    return true;
}

/* ---- a second cluster ---------------------------------------------------- */

/*
 * The member on machine i stops, because a member of another cluster calls it.
 * pawl stops in fewer cases: a member with data also needs a leader, and a
 * caller with the secret. Here a stopped member may go on acting, as it does
 * after a crash that comes before the file "rejected" is written.
 */
static inline bool stop_for_cluster(struct identity *s, num i, num other)
{
    struct server *v = &s->servers[i];
    const struct spec_cluster *own = &s->clusters[v->cluster];

    /* A second cluster, as are the guards below. */
    REQUIRE(!v->has_data || s->clusters[other].has_data);
    REQUIRE(has_been_on(&s->clusters[other], i));
    REQUIRE(own->members[v->id].is_founder);
    REQUIRE(!is_recovered(own)); /* J8 */
    v->stopped_by = other;
    return true;
}

/* The member on machine i stops, because a member of its own cluster calls it,
 * and a read index does not show that caller. */
static inline bool stop_for_member(struct identity *s, num i, num caller)
{
    struct server *v = &s->servers[i];
    const struct spec_cluster *own = &s->clusters[v->cluster];

    /* The caller has the cluster's random cookie, which only members know. */
    REQUIRE(own->ids & BIT(caller));
    REQUIRE(!(confirmed_ids(own) & BIT(caller)));
    v->stopped_by = v->cluster;
    return true;
}

/* ---- the properties, for a machine i that has a log ---------------------- */

/* Do the flags of a founder of c name a machine that is not a founder? This is
 * how an operator leads the founders of a second cluster back to the real one.
 */
static inline bool asks_others(const struct identity *s,
                               const struct spec_cluster *c)
{
    for (num j = 0; j < MACHINES; j++) {
        if ((c->flags & BIT(j)) && (s->servers[j].flags & ~c->flags)) {
            return true;
        }
    }
    return false;
}

/*
 * 1. The founders are in one cluster. Once a cluster is founded, none of its
 * founding machines has or gets the log of an earlier cluster, unless they ask
 * other machines. So flags create a second cluster only if all machines that
 * they name are without data.
 */
static inline bool founders_agree(const struct identity *s, num i)
{
    for (num k = s->servers[i].cluster + 1; k <= s->n_clusters; k++) {
        if (!s->clusters[k].is_forced && (s->clusters[k].flags & BIT(i)) &&
            !asks_others(s, &s->clusters[k]) && !s->has_returned) {
            return false;
        }
    }
    return true;
}

/*
 * 2. A member id gets only one key, and a voter that has lost its data never
 * runs again under that id (F6). A learner may return with its id, because it
 * has not voted. Nothing is promised for a cluster in which a disk was set
 * back.
 */
static inline bool keeps_its_votes(const struct identity *s, num i)
{
    const struct spec_cluster *c = &s->clusters[s->servers[i].cluster];
    const struct spec_member *m = &c->members[s->servers[i].id];
    /* Two directories may have joined as one learner. The check of keys on each
     * connection rejects the one whose key was not published. */
    bool is_rejected = s->has_returned && m->key != s->servers[i].key;

    return c->is_set_back ||
           ((!m->has_lost_votes || is_rejected) && !m->has_second_key);
}

/* 3. All founders start from the same backup, and other members from none. */
static inline bool has_right_data(const struct identity *s, num i)
{
    const struct server *v = &s->servers[i];
    const struct spec_cluster *c = &s->clusters[v->cluster];

    return v->backup == (c->members[v->id].is_founder ? c->backup : 0);
}

/*
 * 4. The real cluster is not stopped. A member stops only if a disk of its
 * cluster was set back, or if its cluster was founded in the place of the
 * caller's older one. No other cluster stops one that a recovery has created.
 * The caller's cluster is known to be older only where property 1 applies.
 */
static inline bool is_stopped_rightly(const struct identity *s, num i)
{
    const struct server *v = &s->servers[i];
    const struct spec_cluster *own = &s->clusters[v->cluster];
    const struct spec_cluster *caller = &s->clusters[v->stopped_by];
    bool has_any_order = s->has_returned || own->is_set_back ||
                         (!caller->is_forced && asks_others(s, caller));

    if (v->stopped_by == 0) {
        return true;
    }
    if (caller == own) {
        return own->is_set_back;
    }
    return !is_recovered(own) && (caller < own || has_any_order);
}

/* 5. A member with data of clients never stops for a cluster without any,
 * whatever has happened to the data directories. */
static inline bool data_prevails(const struct identity *s, num i)
{
    const struct server *v = &s->servers[i];

    return v->stopped_by == 0 || !v->has_data ||
           s->clusters[v->stopped_by].has_data;
}

#endif
