/*
 * identity_small.h - identity.h at a size that Spin can search completely.
 *
 * identity_checks.txt sets the bounds. The first INITIAL_MEMBERS machines have
 * the same --initial-cluster. The other machines name all machines, so they can
 * only join. With STANDALONE=1, the last machine lists only itself. With
 * GROWS=1, an initial member may get the list of all machines at any start, as
 * from a new manifest.
 *
 * By default the first machine of a list has --initial-cluster-state new. With
 * WAITS=1 all machines wait for `pawld --init` or a restore, and a restore may
 * name only its own machine, as in the Helm chart.
 */
#include <stdint.h>

#ifndef STANDALONE
#define STANDALONE 0
#endif
#ifndef GROWS
#define GROWS 0
#endif
#ifndef BACKUPS /* different backups from which a wiped machine is restored */
#define BACKUPS 0
#endif
#ifndef FORCES
#define FORCES 0
#endif
#ifndef ROLLBACKS
#define ROLLBACKS 0
#endif
#ifndef EXCHANGES
#define EXCHANGES 0
#endif
#ifndef WRITES /* by clients, in each cluster */
#define WRITES 0
#endif
#ifndef LOST_LOGS
#define LOST_LOGS 0
#endif
#ifndef WAITS
#define WAITS 0
#endif
#ifndef INITS
#define INITS 0
#endif
#define FIRST_ADDED                                                            \
    (GROWS ? MACHINES : INITIAL_MEMBERS + STANDALONE) /* a member id */
/* WIPES counts for all machines together, and ADDS for all clusters. */
#define MEMBERS (FIRST_ADDED + ADDS)

typedef uint8_t num, set;
#include "tests/spec/identity.h"

struct small {
    struct identity is;
    num n_wipes, n_adds, n_forces, n_rollbacks, n_exchanges, n_lost_logs,
        n_inits;
};

#define STATE struct small
#include "tests/spec/search.h"

static set first_flags(num i)
{
    if (STANDALONE && i == MACHINES - 1) {
        return BIT(i);
    }
    return BIT(i < INITIAL_MEMBERS ? INITIAL_MEMBERS : MACHINES) - 1;
}

static bool start_with(struct identity *s, num i, set flags)
{
    bool bootstrap_requested =
        WAITS ? s->servers[i].backup != 0 : i == __builtin_ctz(flags);

    return start_empty(s, i, flags, flags) &&
           (!bootstrap_requested || request(s, i));
}

/* The keys of a machine are numbered from 1. */
static num newest_key(const struct identity *s, num i)
{
    return s->servers[i].key > s->aside[i].key ? s->servers[i].key
                                               : s->aside[i].key;
}

static bool install(struct identity *s, num i, num backup)
{
    set flags = s->servers[i].flags;

    return wipe(s, i, newest_key(s, i) + 1, backup) && start_with(s, i, flags);
}

static bool restore_alone(struct identity *s, num i, num backup)
{
    return install(s, i, backup) &&
           start_empty(s, i, s->servers[i].flags, BIT(i)) && request(s, i);
}

/* The first exchange leaves the machine with an empty directory. */
static bool exchange_and_start(struct identity *s, num i)
{
    exchange(s, i);
    if (s->servers[i].key == 0) {
        s->servers[i].flags = s->aside[i].flags;
        return install(s, i, 0);
    }
    return s->servers[i].cluster != 0 || start_with(s, i, s->servers[i].flags);
}

static void start(STATE *s)
{
    for (num i = 0; i < MACHINES; i++) {
        s->is.servers[i].flags = first_flags(i);
        install(&s->is, i, 0);
    }
}

static void steps_without_log(const STATE *now, num i)
{
    const struct server *v = &now->is.servers[i];

    if (GROWS) {
        TRY(start_with(&s->is, i, BIT(MACHINES) - 1),
            "n%d starts with the list of all machines", i + 1);
    }
    if (now->n_inits < INITS) {
        TRY(++s->n_inits && request(&s->is, i), "n%d gets --init", i + 1);
    }
    TRY(ask(&s->is, i, PLAIN), "n%d begins a round", i + 1);
    TRY(ask(&s->is, i, CONFIRMING), "n%d begins a confirming round", i + 1);
    TRY(ask(&s->is, i, LINEARIZABLE), "n%d begins a linearizable round", i + 1);
    if (now->is.n_clusters < CLUSTERS) {
        TRY(create(&s->is, i), "n%d creates cluster %d", i + 1,
            s->is.n_clusters);
    }
    for (num j = 0; j < MACHINES; j++) {
        num cluster = v->round.from[j].cluster;

        if (j != i && (v->flags & BIT(j))) {
            TRY(respond_empty(&s->is, j, i), "n%d responds to n%d: no data",
                j + 1, i + 1);
        }
        if (now->is.servers[j].cluster != 0) {
            TRY(respond_as_member(&s->is, j, i),
                "n%d responds to n%d: cluster %d", j + 1, i + 1,
                now->is.servers[j].cluster);
        }
        if (cluster != 0 && i < MEMBERS) {
            TRY(copy_bootstrap_entry(&s->is, i, j),
                "n%d copies entry 1 of cluster %d from n%d", i + 1, cluster,
                j + 1);
        }
        for (num id = 0; cluster != 0 && id < MEMBERS; id++) {
            TRY(join(&s->is, i, j, id), "n%d joins cluster %d as member %d",
                i + 1, cluster, id + 1);
        }
    }
}

static void steps_with_log(const STATE *now, num i)
{
    TRY(start_with(&s->is, i, now->is.servers[i].flags),
        "n%d loses its log, but not its key", i + 1);
    if (now->n_forces < FORCES && now->is.n_clusters < CLUSTERS) {
        TRY(++s->n_forces && force(&s->is, i), "n%d is forced to cluster %d",
            i + 1, s->is.n_clusters);
    }
    if (now->n_rollbacks < ROLLBACKS) {
        TRY(++s->n_rollbacks && roll_back(&s->is, i), "n%d is rolled back",
            i + 1);
    }
    if (now->n_lost_logs < LOST_LOGS) {
        TRY(++s->n_lost_logs && lose_log(&s->is, i) &&
                start_with(&s->is, i, now->is.servers[i].flags),
            "n%d starts from an image without a log", i + 1);
    }
    if (WRITES > 0) {
        TRY(replicate(&s->is, i), "n%d catches up", i + 1);
        TRY(fork_history(&s->is, i), "n%d leads after a rollback", i + 1);
        TRY(serve_read(&s->is, i), "n%d serves a read", i + 1);
        TRY(stop_for_history(&s->is, i), "n%d stops for its history", i + 1);
    }
    for (num k = 1; k <= now->is.n_clusters; k++) {
        if (k != now->is.servers[i].cluster) {
            TRY(stop_for_cluster(&s->is, i, k),
                "n%d stops for a peer of cluster %d", i + 1, k);
        }
    }
    for (num id = 0; id < MEMBERS; id++) {
        TRY(stop_for_member(&s->is, i, id), "n%d stops for member %d", i + 1,
            id + 1);
    }
}

/* A new member gets a used id, which add() must reject, or the next one. */
static void steps_of_cluster(const STATE *now, num k)
{
    const struct spec_cluster *c = &now->is.clusters[k];

    if (c->writes.length < WRITES) {
        TRY(commit_write(&s->is, k), "cluster %d commits a write", k);
    }
    for (num id = 0; id < MEMBERS; id++) {
        bool is_used = c->ids & BIT(id);
        num key_max = newest_key(&now->is, c->members[id].machine);

        for (num i = 0; i < MACHINES && now->n_adds < ADDS; i++) {
            if (is_used || id == FIRST_ADDED + now->n_adds) {
                TRY(++s->n_adds && add(&s->is, k, id, i),
                    "cluster %d adds member %d at n%d", k, id + 1, i + 1);
            }
        }
        for (num key = 1; is_used && key <= key_max; key++) {
            TRY(publish(&s->is, k, id, key),
                "cluster %d lists member %d with key %d", k, id + 1, key);
        }
        if (is_used) {
            TRY(promote(&s->is, k, id), "cluster %d promotes member %d", k,
                id + 1);
        }
    }
}

static void steps(const STATE *now)
{
    for (num i = 0; i < MACHINES; i++) {
        if (now->is.servers[i].cluster == 0) {
            steps_without_log(now, i);
        } else {
            steps_with_log(now, i);
        }
    }
    for (num k = 1; k <= now->is.n_clusters; k++) {
        steps_of_cluster(now, k);
    }
    for (num i = 0; i < MACHINES && now->n_exchanges < EXCHANGES; i++) {
        TRY(++s->n_exchanges && exchange_and_start(&s->is, i),
            "n%d exchanges its directory", i + 1);
    }
    for (num i = 0; i < MACHINES && now->n_wipes < WIPES; i++) {
        TRY(++s->n_wipes && install(&s->is, i, 0), "n%d is wiped", i + 1);
        for (num backup = 1; backup <= BACKUPS; backup++) {
            TRY(++s->n_wipes && install(&s->is, i, backup),
                "n%d is restored from backup %d", i + 1, backup);
            TRY(WAITS && ++s->n_wipes && restore_alone(&s->is, i, backup),
                "n%d is restored alone from backup %d", i + 1, backup);
        }
    }
}

/* The clusters that no recovery has created. */
static num count_bootstraps(const struct identity *s)
{
    num n = 0;

    for (num k = 1; k <= s->n_clusters; k++) {
        n += !s->clusters[k].is_forced && s->clusters[k].backup == 0;
    }
    return n;
}

static const char *violation(const STATE *s)
{
    bool has_lost_data =
        s->n_wipes + s->n_exchanges + s->n_rollbacks + s->n_lost_logs > 0;

    if (WAITS && count_bootstraps(&s->is) > s->n_inits) {
        return "each cluster was requested";
    }
    for (num i = 0; i < MACHINES; i++) {
        if (s->is.servers[i].cluster == 0) {
            continue;
        }
        if (!initial_members_agree(&s->is, i)) {
            return "the initial members are in one cluster";
        }
        if (!keeps_its_votes(&s->is, i)) {
            return "a voter keeps its key and its votes";
        }
        if (!has_right_data(&s->is, i)) {
            return "members start with the right data";
        }
        if (!stays_available(&s->is, i)) {
            return "a cluster with data stays available";
        }
        if (!serves_one_history(&s->is, i)) {
            return "reads show one history";
        }
        if (!stops_only_with_proof(&s->is, i) ||
            (s->is.servers[i].stopped_by != 0 && !has_lost_data)) {
            return "no member stops without a reason";
        }
    }
    return nullptr;
}

/* No guard reads stopped_by, only a server that can get a request uses the
 * response "no data", and a directory that returns begins without a round. */
static void reduce(STATE *s)
{
    for (num i = 0; i < MACHINES; i++) {
        struct server *v = &s->is.servers[i];

        v->stopped_by = 0;
        s->is.aside[i].round = (struct round){};
        for (num j = 0; j < MACHINES && !WAITS && !v->bootstrap_requested;
             j++) {
            if (v->round.from[j].cluster == 0) {
                v->round.from[j] = (struct response){};
            }
        }
    }
}

/* ---- for the goals of identity_checks.txt -------------------------------- */

static inline const struct spec_member *member_on(const STATE *s, num i)
{
    const struct server *v = &s->is.servers[i];

    return &s->is.clusters[v->cluster].members[v->id];
}

static inline bool runs_in(const STATE *s, num i, num cluster)
{
    return s->is.servers[i].cluster == cluster;
}
