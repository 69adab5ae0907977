/*
 * identity.h - the rules by which a server finds out which member of which
 * cluster it is, and by which a member stops. The properties at the end are the
 * invariants of server/join/README.md.
 *
 * Raft is assumed to be correct (raft.h), so each cluster has one committed
 * list of members. Any action may be delayed forever, which covers crashes and
 * lost messages. The properties at the end rely on these assumptions:
 *
 *   - Keys and cluster ids are random, so none occurs twice.
 *   - A peer URL belongs to one machine, and a machine has one data directory.
 *     No copy of a data directory is started, except by roll_back() and
 *     lose_log().
 *   - All clusters have the same cluster token, which is the worst case.
 *   - Servers follow the rules. There are no attackers.
 *   - For initial_members_agree(): a machine's --initial-cluster only grows,
 *     and no data directory returns.
 *
 * --initial-cluster-state only decides whether a start includes request(). Each
 * server may try to bootstrap a cluster, and to join one, in any order.
 *
 * The including file defines MACHINES, CLUSTERS, MEMBERS, and the unsigned
 * types num and set.
 */
#ifndef TESTS_SPEC_IDENTITY_H
#define TESTS_SPEC_IDENTITY_H

#include "tests/spec/spec.h"

/* ---- the state ----------------------------------------------------------- */

/*
 * A server without a log queries the servers in its --initial-cluster, in
 * rounds.
 */
enum round_kind {
    PLAIN,
    CONFIRMING,   /* the creator's second round */
    LINEARIZABLE, /* each response is sent after a read index */
};

struct response {
    /* These fields come from a server without a log. */
    num key, backup;
    set initial_members;
    /* These fields come from a member. */
    num cluster;
    set published; /* the members whose keys it certainly lists */
    set announced; /* the members that it certainly knows to have run */
};

struct round {
    num kind;
    struct response from[MACHINES];
    num earlier_key[MACHINES]; /* from the round before a CONFIRMING one */
};

/* The committed writes of clients. */
struct spec_writes {
    num length;
    set after_fork; /* the positions that were written after fork_history() */
};

struct server {
    /* The server's data directory. */
    num key;
    num backup;      /* the backup that it was restored from; 0: none */
    num cluster, id; /* of its log; cluster is 0 if it has no log */
    struct spec_writes writes;
    bool has_read_wrongly; /* read only by the properties */
    num stopped_by; /* the cluster of the peer that has stopped it, or 0 */
    /* The machines of --initial-cluster, at its last start without a log. */
    set flags;
    /* The state of the server's process, while it has no log. */
    /* The flags, unless a restore has named fewer members. */
    set initial_members;
    bool bootstrap_requested; /* the operator has asked it for a new cluster */
    struct round round;
};

struct spec_member {
    num machine; /* at its peer URL */
    num key;     /* 0: not published yet */
    bool is_initial_member, is_voter, has_joined;
    bool is_announced; /* all members know that it has run */
    /*
     * These two fields are read only by the properties, and not by any guard.
     */
    bool has_lost_votes, has_second_key;
};

struct spec_cluster {
    set flags; /* with which it was bootstrapped */
    num backup;
    bool is_forced, is_rolled_back, is_forked;
    struct spec_writes writes; /* recovered data counts as one write */
    set ids; /* of all members, including those that were removed */
    struct spec_member
        members[MEMBERS]; /* an initial member's id is its machine's number */
};

struct identity {
    struct server servers[MACHINES];
    struct server aside[MACHINES]; /* a directory that is not in use */
    bool has_returned;             /* such a directory is in use again */
    num n_clusters;
    struct spec_cluster
        clusters[CLUSTERS + 1]; /* from 1, in order of creation */
};

static inline bool is_prefix(struct spec_writes a, struct spec_writes b)
{
    return a.length <= b.length &&
           a.after_fork == (b.after_fork & (BIT(a.length) - 1));
}

/* Has a member of c been on this machine? Only such a member has a key. */
static inline bool has_been_on(const struct spec_cluster *c, num machine)
{
    for (num id = 0; id < MEMBERS; id++) {
        const struct spec_member *m = &c->members[id];

        if (m->machine == machine && (m->is_initial_member || m->has_joined)) {
            return true;
        }
    }
    return false;
}

/* The members that a read index certainly shows. A quorum of old disk images
 * can confirm any old list. */
static inline set confirmed_ids(const struct spec_cluster *c)
{
    return c->is_rolled_back ? 0 : c->ids;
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

/* A member's data directory is replaced by an old image of itself. The image
 * has the right key and ids, so no rule can reject it. */
static inline bool roll_back(struct identity *s, num i)
{
    lose_votes(s, &s->servers[i]);
    s->clusters[s->servers[i].cluster].is_rolled_back = true;
    s->servers[i].writes = (struct spec_writes){};
    return true;
}

/* A member has run for so long that all others know it. Then its directory is
 * replaced by an image that has its key, but no log and no restored data. */
static inline bool lose_log(struct identity *s, num i)
{
    struct server *v = &s->servers[i];

    s->clusters[v->cluster].members[v->id].is_announced = true;
    lose_votes(s, v);
    write_log(v, 0, 0);
    v->backup = 0;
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
                               .writes.length = 1,
                               .ids = BIT(v->id)};
    c->members[v->id] = (struct spec_member){
        .machine = i,
        .key = v->key,
        .is_initial_member = old->members[v->id].is_initial_member,
        .has_joined = old->members[v->id].has_joined,
        .is_voter = true};
    write_log(v, s->n_clusters, v->id);
    return true;
}

/* ---- asking the other servers -------------------------------------------- */

/* A process starts without a log. Its key is on disk from now on. */
static inline bool start_empty(struct identity *s, num i, set flags,
                               set initial_members)
{
    struct server *v = &s->servers[i];

    /* A directory that has had a log never gets a new, empty one. */
    REQUIRE(v->cluster == 0);
    v->flags = flags;
    v->initial_members = initial_members;
    v->bootstrap_requested = false;
    v->round = (struct round){};
    return true;
}

/* The operator asks server i for a new cluster: with `pawld --init`, with a
 * restore, or with --initial-cluster-state new. */
static inline bool request(struct identity *s, num i)
{
    REQUIRE(s->servers[i].cluster == 0);
    s->servers[i].bootstrap_requested = true;
    return true;
}

/* Server i begins a round, and ignores all responses to earlier rounds. */
static inline bool ask(struct identity *s, num i, enum round_kind kind)
{
    struct server *v = &s->servers[i];
    struct round next = {.kind = kind};

    REQUIRE(kind != CONFIRMING || v->bootstrap_requested);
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

    REQUIRE(v->cluster == 0);
    r->from[j] = (struct response){.key = v->key,
                                   .backup = v->backup,
                                   .initial_members = v->initial_members};
    /*
     * Server j discards the responses that are in flight to it. They may come
     * from an earlier cluster, whose disks are all wiped by now.
     */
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

    REQUIRE(s->servers[i].flags & BIT(j)); /* i asks no others */
    r->from[j] = (struct response){.cluster = s->servers[j].cluster};
    for (num id = 0; id < MEMBERS; id++) {
        bool is_listed = confirmed_ids(c) & BIT(id);

        if (is_listed && r->kind == LINEARIZABLE && c->members[id].key != 0) {
            r->from[j].published |= BIT(id);
        }
        if (is_listed && c->members[id].is_announced) {
            r->from[j].announced |= BIT(id);
        }
    }
    return true;
}

/* ---- the three ways to get a first log ----------------------------------- */

/* Server i creates a cluster. Entry 1 lists each initial member with its key.
 */
static inline bool create(struct identity *s, num i)
{
    struct server *v = &s->servers[i];
    const struct round *r = &v->round;
    struct spec_cluster c = {.flags = v->flags,
                             .backup = v->backup,
                             .writes.length = v->backup != 0,
                             .ids = v->initial_members};

    REQUIRE(r->kind == CONFIRMING);
    for (num j = 0; j < MACHINES; j++) {
        if (v->flags & ~v->initial_members & BIT(j)) {
            /* The restore has left j out. It must be in no cluster. */
            REQUIRE(r->from[j].key != 0);
        }
        if (j != i && (v->initial_members & BIT(j))) {
            REQUIRE(r->from[j].initial_members == v->initial_members);
            REQUIRE(r->from[j].backup == v->backup); /* J7 */
            /* The same key shows that j had no data between the rounds. */
            REQUIRE(r->from[j].key == r->earlier_key[j]);
        }
        if (v->initial_members & BIT(j)) {
            c.members[j] =
                (struct spec_member){.machine = j,
                                     .key = j == i ? v->key : r->from[j].key,
                                     .is_initial_member = true,
                                     .is_voter = true};
        }
    }
    s->clusters[++s->n_clusters] = c;
    write_log(v, s->n_clusters, i);
    return true;
}

/*
 * Initial member i copies the bootstrap entry of the cluster in j's response.
 */
static inline bool copy_bootstrap_entry(struct identity *s, num i, num j)
{
    struct server *v = &s->servers[i];
    num cluster = v->round.from[j].cluster;
    const struct spec_member *m = &s->clusters[cluster].members[i];

    /* An initial member that was wiped is listed with another key. */
    REQUIRE(m->is_initial_member && m->key == v->key);
    REQUIRE(!(v->round.from[j].announced & BIT(i)));
    write_log(v, cluster, i);
    return true;
}

/* Server i becomes the member `id` of the cluster of j's response. That cluster
 * may have been bootstrapped with any flags. */
static inline bool join(struct identity *s, num i, num j, num id)
{
    struct server *v = &s->servers[i];
    const struct response *r = &v->round.from[j];
    struct spec_cluster *c = &s->clusters[r->cluster];

    REQUIRE(v->round.kind == LINEARIZABLE);
    REQUIRE((c->ids & BIT(id)) && c->members[id].machine == i);
    REQUIRE(!(r->published & BIT(id)) || c->members[id].key == v->key);
    REQUIRE(!(r->announced & BIT(id)));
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

    REQUIRE(!(c->ids & BIT(id))); /* an id is never used again */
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

    REQUIRE(m->key == 0); /* the first key is final */
    m->has_second_key |= m->key != 0 && m->key != key;
    m->key = key;
    return true;
}

static inline bool promote(struct identity *s, num cluster, num id)
{
    struct spec_member *m = &s->clusters[cluster].members[id];

    REQUIRE(m->key != 0);
    m->is_voter = true;
    return true;
}

/* ---- the data of clients ------------------------------------------------- */

static inline bool commit_write(struct identity *s, num cluster)
{
    struct spec_cluster *c = &s->clusters[cluster];

    c->writes.after_fork |= c->is_forked ? BIT(c->writes.length) : 0;
    c->writes.length++;
    return true;
}

/*
 * The member on machine i catches up. The guard models the comparison of Raft
 * log checksums.
 */
static inline bool replicate(struct identity *s, num i)
{
    struct server *v = &s->servers[i];

    REQUIRE(is_prefix(v->writes, s->clusters[v->cluster].writes));
    v->writes = s->clusters[v->cluster].writes;
    return true;
}

/*
 * With the votes of rolled-back members, the member on machine i becomes the
 * leader, although it is missing committed writes. One fork is enough here.
 */
static inline bool fork_history(struct identity *s, num i)
{
    struct spec_cluster *c = &s->clusters[s->servers[i].cluster];

    REQUIRE(c->is_rolled_back && !c->is_forked);
    c->is_forked = true;
    c->writes = s->servers[i].writes;
    return true;
}

/* The member on machine i serves a linearizable read. */
static inline bool serve_read(struct identity *s, num i)
{
    struct server *v = &s->servers[i];
    struct spec_writes leader = s->clusters[v->cluster].writes;

    REQUIRE(is_prefix(v->writes, leader));      /* it gets a read index */
    REQUIRE(v->writes.length >= leader.length); /* it has applied that index */
    v->has_read_wrongly = v->writes.length != leader.length ||
                          v->writes.after_fork != leader.after_fork;
    return true;
}

/* ---- the three ways to stop ---------------------------------------------- */

/*
 * The member on machine i stops, because a member of another cluster connects
 * to it. Here a stopped member may keep acting, as it does after a crash that
 * comes before the file "rejected" is written.
 */
static inline bool stop_for_cluster(struct identity *s, num i, num other)
{
    struct server *v = &s->servers[i];
    const struct spec_cluster *own = &s->clusters[v->cluster];

    REQUIRE(s->clusters[other].writes.length > 0);
    REQUIRE(has_been_on(&s->clusters[other], i));
    REQUIRE(v->writes.length == 0);
    REQUIRE(v->writes.length >= own->writes.length); /* after a read index */
    v->stopped_by = other;
    return true;
}

/*
 * The member on machine i stops, because its leader is missing one of its
 * writes.
 */
static inline bool stop_for_history(struct identity *s, num i)
{
    struct server *v = &s->servers[i];

    REQUIRE(!is_prefix(v->writes, s->clusters[v->cluster].writes));
    v->stopped_by = v->cluster;
    return true;
}

/*
 * The member on machine i stops, because a member of its own cluster connects
 * to it, and a read index does not show that peer.
 */
static inline bool stop_for_member(struct identity *s, num i, num peer)
{
    struct server *v = &s->servers[i];
    const struct spec_cluster *own = &s->clusters[v->cluster];

    /* The peer has the cluster's random cookie, which only members know. */
    REQUIRE(own->ids & BIT(peer));
    REQUIRE(!(confirmed_ids(own) & BIT(peer)));
    v->stopped_by = v->cluster;
    return true;
}

/* ---- the properties, for a machine i that has a log ---------------------- */

/*
 * Do the flags of an initial member of c name a machine that is not an initial
 * member? This is how an operator ends a split brain: such flags lead the
 * initial members of the wrong cluster back to the real one.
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
 * Invariant 3. Once a cluster is bootstrapped, none of the machines in its
 * flags has or gets the log of an earlier cluster, unless they ask
 * other machines. So flags cause a split brain only if all machines that
 * they name are without data.
 */
static inline bool initial_members_agree(const struct identity *s, num i)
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
 * Invariant 2. A member id gets only one key, and a voter that has lost its
 * data never runs again under that id (F6). A learner may return with its id,
 * because it has not voted. Nothing is promised for a cluster in which a disk
 * was rolled back.
 */
static inline bool keeps_its_votes(const struct identity *s, num i)
{
    const struct spec_cluster *c = &s->clusters[s->servers[i].cluster];
    const struct spec_member *m = &c->members[s->servers[i].id];
    /* Two directories may have joined as one learner. The check of keys on each
     * connection rejects the one whose key was not published. */
    bool is_rejected = s->has_returned && m->key != s->servers[i].key;

    return c->is_rolled_back ||
           ((!m->has_lost_votes || is_rejected) && !m->has_second_key);
}

/* All initial members start from the same backup, and other members from none.
 */
static inline bool has_right_data(const struct identity *s, num i)
{
    const struct server *v = &s->servers[i];
    const struct spec_cluster *c = &s->clusters[v->cluster];

    return v->backup == (c->members[v->id].is_initial_member ? c->backup : 0);
}

/* Invariant 1. A cluster with client data loses no member, not even one that
 * lags, to a peer from another cluster. So it keeps any quorum that it has.
 */
static inline bool stays_available(const struct identity *s, num i)
{
    const struct server *v = &s->servers[i];

    return s->clusters[v->cluster].writes.length == 0 || v->stopped_by == 0 ||
           v->stopped_by == v->cluster;
}

/*
 * Invariant 2. No read is served from a history that the cluster has abandoned.
 */
static inline bool serves_one_history(const struct identity *s, num i)
{
    return !s->servers[i].has_read_wrongly;
}

/* Invariant 2. A member stops for its own cluster only after a rollback. */
static inline bool stops_only_with_proof(const struct identity *s, num i)
{
    const struct server *v = &s->servers[i];

    return v->stopped_by != v->cluster ||
           s->clusters[v->cluster].is_rolled_back;
}

#endif
