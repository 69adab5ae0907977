/*
 * stats.c - pawl.v1.Maintenance: what `pawlctl top`, `pawlctl doctor` and the
 * web UI show of the members.
 *
 * Each member includes its stats in the report that it sends to the others. So
 * every member has the stats of all, and a browser needs a connection to only
 * one member.
 */
#include "server/monitor/stats.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "proto/base/array.h"
#include "proto/base/url.h"
#include "proto/tls/tls.h"
#include "server/locks/waiters.h"
#include "server/log/space.h"
#include "server/log/thread.h"
#include "server/monitor/clientcerts.h"
#include "server/monitor/expiry.h"
#include "server/monitor/parts.h"
#include "server/monitor/problems.h"
#include "server/node/level.h"
#include "server/node/read.h"
#include "server/node/recovery.h"
#include "server/node/reports/lag.h"
#include "server/node/reports/table.h"
#include "server/peers/peers.h"
#include "server/snapshot/snapshot.h"
#include "server/state/members.h"

/* How often the links, the log writes and the rejections are measured. */
#define MEASURE_MS 1000
/*
 * A link (the connection to another member) is reported only after it has been
 * working, or broken, for this time. The members notice the start or stop of
 * another member at different moments, and that must not look like a broken
 * link.
 */
#define LINK_SETTLED_MS 3000
/* The duration of the last writes is reported for this time. Otherwise an idle
 * member would report one slow write forever. */
#define LOG_WRITE_KEPT_MS 60000
/* A limit is reported for this time after it has made a request fail. */
#define REJECTION_KEPT_MS 60000

/* The requests or connections that one kind of limit has rejected. */
struct rejections {
    uint64_t count;
    uint64_t reported_until_ms;
};

struct link_state {
    raft_id id;
    bool is_broken;
    uint64_t since_ms; /* when is_broken last changed */
};

struct member_stats {
    const struct service *service;
    const struct waiters *waiters;
    struct link_state *links; /* to the other members */
    size_t n_links;
    uint64_t measured_ms; /* see MEASURE_MS */
    /*
     * These fields describe the last measurement that saw new writes to the
     * Raft log: the number and total duration of all writes until then, its
     * time, and the average duration of the new writes.
     */
    uint64_t log_writes, log_writes_us, log_written_ms, log_write_ms;
    struct backup_times times;
    struct rejections over_share, connections, busy_writes;
    struct clientcerts clients;
};

/* ---- links to the other members ------------------------------------------ */

/* Returns the reason why another member does not respond, or NULL if it
 * responds. */
static const char *failure_of(const struct member_stats *stats, raft_id id,
                              struct arena *arena)
{
    const struct member_report *r = node_report_of(stats->service->node, id);
    struct peers_state peer;

    for (size_t i = 0; peers_state_at(stats->service->parts->peers, i, &peer);
         i++) {
        if (peer.id == id && !peer.up) {
            return arena_printf(arena, "%s",
                                peer.failure[0] != '\0' ? peer.failure
                                                        : "not connected");
        }
    }
    if (r == nullptr || !r->is_expired) {
        return nullptr;
    }
    return arena_printf(arena, "no response for %" PRIu64 " s",
                        (node_now_ms(stats->service->node) - r->received_ms) /
                            1000);
}

/*
 * Records, for each other member, since when it has been responsive or
 * unresponsive.
 */
static void watch_links(struct member_stats *stats, struct arena *arena)
{
    const struct service *s = stats->service;
    size_t n, n_links = 0;
    const struct member *members = applier_members(s->applier, &n);
    struct link_state *links = mem_alloc(n + 1, sizeof(*links));

    for (size_t i = 0; i < n; i++) {
        struct link_state k = {
            members[i].id, failure_of(stats, members[i].id, arena) != nullptr,
            node_now_ms(s->node)};

        for (size_t j = 0; j < stats->n_links; j++) {
            if (stats->links[j].id == k.id &&
                stats->links[j].is_broken == k.is_broken) {
                k = stats->links[j];
            }
        }
        if (k.id != s->config.member_id) {
            links[n_links++] = k;
        }
    }
    free(stats->links);
    stats->links = links;
    stats->n_links = n_links;
}

static void add_links(const struct member_stats *stats, struct arena *arena,
                      Pawl__V1__StatsResponse *response)
{
    response->links =
        arena_alloc(arena, stats->n_links * sizeof(response->links[0]));
    for (size_t i = 0; i < stats->n_links; i++) {
        const struct link_state *k = &stats->links[i];
        const char *failure = failure_of(stats, k->id, arena);
        Pawl__V1__StatsResponse__Link *link;

        if (k->is_broken != (failure != nullptr) ||
            response->clock_ms - k->since_ms < LINK_SETTLED_MS) {
            continue;
        }
        link = arena_alloc(arena, sizeof(*link));
        pawl__v1__stats_response__link__init(link);
        link->member = k->id;
        if (failure != nullptr) {
            /* The string is not modified. */
            link->failure = (char *)(uintptr_t)failure;
        }
        response->links[response->n_links++] = link;
    }
}

/* ---- the stats of this member -------------------------------------------- */

/* The match index of a member is 0 after an election or a lost connection,
 * until that member responds, which never happens if it is down. Then the
 * applied index of its last report is used: those entries are committed, so
 * they are in this log too. */
bool stats_lag_entries(const struct member_stats *stats,
                       const struct raft_progress *p, uint64_t *entries)
{
    const struct member_report *r = node_report_of(stats->service->node, p->id);
    const struct member *m =
        members_find(applier_member_set(stats->service->applier), p->id);
    raft_index last = raft_last_index(node_raft(stats->service->node)),
               has = p->match_index;

    if (has == 0 && r != nullptr && r->last->stats != nullptr) {
        has = r->last->stats->applied_index;
    }
    *entries = has < last ? last - has : 0;
    /* A member without client URLs has never started, so its log is empty. */
    return has > 0 || r != nullptr || m == nullptr || m->n_client_urls == 0;
}

static void add_lags(const struct member_stats *stats, struct arena *arena,
                     Pawl__V1__StatsResponse *response)
{
    const struct service *s = stats->service;
    const struct raft *raft = node_raft(s->node);
    struct raft_progress p;
    size_t n = 0;

    /* Only a leader has progress entries. */
    while (raft_progress_at(raft, n, &p)) {
        n++;
    }
    response->lags = arena_alloc(arena, n * sizeof(response->lags[0]));
    for (size_t i = 0; raft_progress_at(raft, i, &p); i++) {
        if (p.id != s->config.member_id) {
            Pawl__V1__StatsResponse__Lag *lag =
                arena_alloc(arena, sizeof(*lag));

            pawl__v1__stats_response__lag__init(lag);
            lag->member = p.id;
            lag->ms = node_lag_ms(s->node, &p);
            lag->is_unknown = !stats_lag_entries(stats, &p, &lag->entries);
            lag->entries = lag->is_unknown ? 0 : lag->entries;
            response->lags[response->n_lags++] = lag;
        }
    }
}

static void count_requests(void *context, const struct rpc_method *m,
                           const struct rpc_method_stats *counts)
{
    Pawl__V1__StatsResponse *response = context;

    if (strstr(m->path, ".Maintenance/") == nullptr &&
        strstr(m->path, ".Cluster/") == nullptr) {
        response->requests += counts->started;
    }
}

static void add_log_writes(const struct service *s,
                           Pawl__V1__StatsResponse *response)
{
    if (s->parts->logthread != nullptr) {
        const struct histogram *h = logthread_write_times(s->parts->logthread);

        for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
            response->log_writes += h->buckets[i];
        }
        response->log_writes_us = h->sum_us;
    }
}

/* Adds this member's time, and the member whose clock is furthest ahead of it.
 * A delayed report only makes another clock seem earlier. So a clock that seems
 * to be ahead is really ahead. */
static void add_clocks(const struct member_stats *stats,
                       Pawl__V1__StatsResponse *response)
{
    const struct node *node = stats->service->node;

    response->time_ms = clock_wall_ms();
    for (size_t i = 0; i < node_report_count(node); i++) {
        const struct member_report *r = node_report_at(node, i);
        const Pawl__V1__StatsResponse *other = r->last->stats;
        /* When the report arrived, by this member's wall clock. */
        int64_t received_ms =
            response->time_ms - (int64_t)(response->clock_ms - r->received_ms);

        if (r->is_expired || other == nullptr) {
            continue;
        }
        if (other->time_ms > received_ms + (int64_t)response->ahead_ms) {
            response->ahead_member = r->id;
            response->ahead_ms = (uint64_t)(other->time_ms - received_ms);
        }
    }
}

static void keep_most_urgent(void *context, const char *file,
                             struct tls_validity validity)
{
    Pawl__V1__StatsResponse *response = context;
    struct tls_validity kept = {response->certificate_expires,
                                response->certificate_lifetime_s};

    if (kept.expires == 0 ||
        expiry_is_more_urgent(validity, kept, response->time_ms / 1000)) {
        response->certificate_expires = validity.expires;
        response->certificate_lifetime_s = validity.lifetime_s;
        /* The string is not modified. */
        response->certificate_file = (char *)(uintptr_t)file;
    }
}

/*
 * Adds the most urgent expiry of the certificates, a failure to reload them,
 * and a URL that they do not cover. tls may be NULL. If always is true, TLS is
 * used also for URLs with http://. response->time_ms must be set.
 */
static void add_certificates(const struct tls *tls, bool always,
                             char *const *urls, size_t n, struct arena *arena,
                             Pawl__V1__StatsResponse *response)
{
    if (tls == nullptr) {
        return;
    }
    expiry_each_file(tls, response->time_ms / 1000, keep_most_urgent, response);
    if (tls_reload_error(tls) != nullptr) {
        response->certificate_error =
            arena_printf(arena, "%s", tls_reload_error(tls));
    }
    for (size_t i = 0; i < n; i++) {
        if ((always || url_uses_tls(urls[i])) &&
            !tls_is_for_url(tls, urls[i])) {
            response->uncertified_url = urls[i];
        }
    }
}

static void add_trust(const struct tls *clients, const struct tls *members,
                      struct arena *arena, Pawl__V1__StatsResponse *response)
{
    if (clients != nullptr) {
        response->client_ca_hash = tls_digests(clients).authorities;
        response->client_crl_hash = tls_digests(clients).revocations;
    }
    if (members != nullptr) {
        const char *error = tls_own_rejection(members);

        response->peer_ca_hash = tls_digests(members).authorities;
        response->peer_crl_hash = tls_digests(members).revocations;
        response->peer_certificate_error =
            arena_printf(arena, "%s", error != nullptr ? error : "");
    }
}

static void record_client(void *clients, const char *name,
                          struct tls_validity validity)
{
    clientcerts_record(clients, name, validity, clock_wall_ms() / 1000);
}

const struct clientcerts *stats_clientcerts(const struct member_stats *stats)
{
    return &stats->clients;
}

static void add_expiring_clients(const struct member_stats *stats,
                                 struct arena *arena,
                                 Pawl__V1__StatsResponse *response)
{
    const struct clientcert *c;

    response->expiring_clients = arena_alloc(
        arena, CLIENTCERTS_MAX * sizeof(response->expiring_clients[0]));
    for (size_t i = 0;
         (c = clientcerts_next(&stats->clients, &i,
                               response->time_ms / 1000)) != nullptr;) {
        Pawl__V1__StatsResponse__ClientCertificate *m =
            arena_alloc(arena, sizeof(*m));

        pawl__v1__stats_response__client_certificate__init(m);
        m->name = arena_printf(arena, "%s", c->name);
        m->expires = c->validity.expires;
        response->expiring_clients[response->n_expiring_clients++] = m;
    }
}

/* Returns NULL unless this member is receiving a snapshot. */
static const char *snapshot_progress(const struct service *s,
                                     struct arena *arena)
{
    return s->parts->snapshots != nullptr
               ? snapshots_progress(s->parts->snapshots, arena)
               : nullptr;
}

const char *stats_catch_up_message(const struct service *s, struct arena *arena)
{
    const char *snapshot = snapshot_progress(s, arena);
    bool lags = service_check_local(s) != ST_OK ||
                node_check_stale(s->node) == ST_NOT_CAUGHT_UP;

    if (snapshot != nullptr || !lags) {
        return snapshot;
    }
    return arena_printf(
        arena, "catching up with the other members: applied index is %" PRIu64,
        applier_index(s->applier));
}

static void add_limits(const struct member_stats *stats, struct arena *arena,
                       Pawl__V1__StatsResponse *response)
{
    response->lacks_inodes = space_lacks_inodes(stats->service->parts->space);
    response->lacks_connections =
        response->clock_ms < stats->connections.reported_until_ms;
    response->has_write_backlog =
        response->clock_ms < stats->busy_writes.reported_until_ms;
    if (response->clock_ms < stats->over_share.reported_until_ms) {
        struct rpc_stats *clients = arena_alloc(arena, sizeof(*clients));

        rpc_server_get_stats(stats->service->server, clients);
        response->limited_client = clients->last_over_share;
        response->limit_reason = clients->over_share_reason;
    }
}

/* Adds the stats that only problems.c needs. */
static void add_condition(const struct member_stats *stats, struct arena *arena,
                          Pawl__V1__StatsResponse *response)
{
    const struct service *s = stats->service;
    const struct service_ports *ports = &s->parts->ports;
    const struct member *self = s->config.self;
    const char *awaited = stats_catch_up_message(s, arena);

    if (awaited != nullptr) {
        /* The string is not modified. */
        response->waits_for = (char *)(uintptr_t)awaited;
        response->is_only_stale = service_check_local(s) == ST_OK &&
                                  snapshot_progress(s, arena) == nullptr;
    }
    if (response->clock_ms - stats->log_written_ms < LOG_WRITE_KEPT_MS) {
        response->log_write_ms = stats->log_write_ms;
    }
    response->has_lost_files = node_has_lost_files(s->node);
    response->is_disk_stalled = node_disk_is_stalled(s->node);
    response->db_data_bytes = statedb_data_bytes(s->config.statedb);
    response->pinned_wal_bytes = statedb_pinned_wal_bytes(s->config.statedb);
    response->scrub_pass_s = statedb_scrub_run_ms(s->config.statedb) / 1000;
    response->backup_time = stats->times.backup_s;
    response->admits_any_client = ports->admits_any_client;
    response->has_clear_text = ports->has_clear_text;
    response->admits_any_peer = ports->admits_any_peer;
    response->bootstraps_alone = s->parts->bootstraps_alone;
    if (s->parts->foreign_server != nullptr) {
        response->foreign_server = (char *)(uintptr_t)s->parts->foreign_server;
    }
    if (s->parts->foreign_peer != nullptr) {
        response->foreign_peer = (char *)(uintptr_t)s->parts->foreign_peer;
    }
    add_limits(stats, arena, response);
    add_clocks(stats, response);
    add_expiring_clients(stats, arena, response);
    if (s->parts->peers != nullptr) {
        add_links(stats, arena, response);
        add_certificates(ports->client_tls, false, self->client_urls,
                         self->n_client_urls, arena, response);
        /* Members use TLS with each other, even with http:// URLs. */
        add_certificates(peers_tls(s->parts->peers), true, self->peer_urls,
                         self->n_peer_urls, arena, response);
        add_trust(ports->client_tls, peers_tls(s->parts->peers), arena,
                  response);
    }
}

Pawl__V1__StatsResponse *stats_of_self(const struct member_stats *stats,
                                       struct arena *arena)
{
    const struct service *s = stats->service;
    const struct kv *kv = applier_kv(s->applier);
    Pawl__V1__StatsResponse *response = arena_alloc(arena, sizeof(*response));
    size_t n_waiters;

    pawl__v1__stats_response__init(response);
    response->header = arena_alloc(arena, sizeof(*response->header));
    service_fill_header(s, response->header, kv_revision(kv));
    response->clock_ms = node_now_ms(s->node);
    response->version = (char *)ETCD_VERSION; /* the string is not modified */
    response->pawl_version = (char *)PAWL_VERSION;
    response->level = node_levels(s->node).supported;
    response->cluster_level = node_levels(s->node).cluster;
    response->leader = raft_leader(node_raft(s->node));
    response->applied_index = applier_index(s->applier);
    rpc_server_each_method(s->server, count_requests, response);
    add_log_writes(s, response);
    response->disk_free_bytes = space_free_bytes(s->parts->space);
    response->db_bytes_in_use = statedb_bytes_in_use(s->config.statedb);
    response->db_bytes_quota = s->config.quota_bytes;
    response->keys = kv_count(kv);
    response->leases = leases_count(applier_leases(s->applier));
    response->locks_held = locks_held(applier_locks(s->applier));
    response->locks_waiting = locks_waiting(applier_locks(s->applier));
    response->oldest_wait_ms = waiters_oldest_ms(stats->waiters, &n_waiters);
    add_lags(stats, arena, response);
    add_condition(stats, arena, response);
    return response;
}

static void on_stats(struct rpc_call *c, const void *m)
{
    (void)m; /* has no fields */
    rpc_call_reply(c,
                   &stats_of_self(service_state(c), rpc_call_arena(c))->base);
}

/* ---- measurements -------------------------------------------------------- */

static void measure_log_writes(struct member_stats *stats)
{
    Pawl__V1__StatsResponse response = PAWL__V1__STATS_RESPONSE__INIT;

    add_log_writes(stats->service, &response);
    if (response.log_writes > stats->log_writes) {
        stats->log_write_ms = (response.log_writes_us - stats->log_writes_us) /
                              (response.log_writes - stats->log_writes) / 1000;
        stats->log_writes = response.log_writes;
        stats->log_writes_us = response.log_writes_us;
        stats->log_written_ms = node_now_ms(stats->service->node);
    }
}

static void record_rejections(struct rejections *r, uint64_t count,
                              uint64_t now_ms)
{
    if (count > r->count) {
        *r = (struct rejections){count, now_ms + REJECTION_KEPT_MS};
    }
}

static void measure_rejections(struct member_stats *stats, uint64_t now_ms)
{
    const struct service *s = stats->service;
    struct rpc_stats rpc_stats;

    rpc_server_get_stats(s->server, &rpc_stats);
    record_rejections(&stats->over_share, rpc_stats.over_share, now_ms);
    record_rejections(&stats->connections,
                      rpc_stats.rejected + rpc_stats.evicted, now_ms);
    record_rejections(&stats->busy_writes, node_stats(s->node).busy_proposals,
                      now_ms);
}

/*
 * Records the time of the newest backup. The members send it to each other, so
 * it survives the restart of any one of them. A time in the future comes from a
 * wrong clock. It is dropped, because it would hide that backups have stopped.
 */
static void record_backup(struct member_stats *stats, int64_t time_s)
{
    int64_t now_s = clock_wall_ms() / 1000;

    if (stats->times.backup_s > now_s) {
        stats->times.backup_s = 0;
    }
    if (time_s > stats->times.backup_s && time_s <= now_s) {
        stats->times.backup_s = time_s;
    }
}

static void record_backups(struct member_stats *stats)
{
    const struct node *node = stats->service->node;
    struct snapshots_stats snapshots_stats = {};

    if (stats->service->parts->snapshots != nullptr) {
        snapshots_get_stats(stats->service->parts->snapshots, &snapshots_stats);
    }
    record_backup(stats, snapshots_stats.backup_time);
    for (size_t i = 0; i < node_report_count(node); i++) {
        const struct member_report *r = node_report_at(node, i);

        if (!r->is_expired && r->last->stats != nullptr) {
            record_backup(stats, r->last->stats->backup_time);
        }
    }
}

struct member_stats *stats_new(const struct service *s,
                               const struct waiters *waiters)
{
    struct member_stats *stats = mem_alloc(1, sizeof(*stats));

    stats->service = s;
    stats->waiters = waiters;
    stats->times.start_s = clock_wall_ms() / 1000;
    if (s->parts->ports.client_tls != nullptr) {
        tls_observe_clients(s->parts->ports.client_tls, record_client,
                            &stats->clients);
    }
    return stats;
}

void stats_tick(struct member_stats *stats)
{
    const struct service *s = stats->service;
    uint64_t now_ms = node_now_ms(s->node);
    struct arena arena;

    record_backups(stats);
    if (now_ms - stats->measured_ms < MEASURE_MS) {
        return;
    }
    stats->measured_ms = now_ms;
    measure_log_writes(stats);
    measure_rejections(stats, now_ms);
    if (s->parts->peers != nullptr) {
        arena_init(&arena);
        watch_links(stats, &arena);
        arena_release(&arena);
    }
}

void stats_free(struct member_stats *stats)
{
    struct tls *tls = stats->service->parts->ports.client_tls;

    if (tls != nullptr) {
        tls_observe_clients(tls, nullptr, nullptr);
    }
    clientcerts_release(&stats->clients);
    free(stats->links);
    free(stats);
}

/* ---- the stats of all members -------------------------------------------- */

static Pawl__V1__MemberStats *describe(const struct member_stats *stats,
                                       raft_id id, struct arena *arena)
{
    const struct member_report *r = node_report_of(stats->service->node, id);
    Pawl__V1__MemberStats *m = arena_alloc(arena, sizeof(*m));
    const char *failure;

    pawl__v1__member_stats__init(m);
    m->id = id;
    if (id == stats->service->config.member_id) {
        m->stats = stats_of_self(stats, arena);
        return m;
    }
    failure = failure_of(stats, id, arena);
    if (failure != nullptr) {
        /* The string is not modified. */
        m->failure = (char *)(uintptr_t)failure;
    } else if (r != nullptr) {
        m->stats = r->last->stats;
    }
    return m;
}

static void on_cluster_stats(struct rpc_call *c, const void *m)
{
    const struct member_stats *stats = service_state(c);
    const struct service *s = stats->service;
    struct arena *arena = rpc_call_arena(c);
    Pawl__V1__ClusterStatsResponse rs = PAWL__V1__CLUSTER_STATS_RESPONSE__INIT;
    const struct member *members = applier_members(s->applier, &rs.n_members);
    int64_t compacted = kv_compacted(applier_kv(s->applier));

    (void)m; /* has no fields */
    rs.header = service_header_now(c);
    rs.members = arena_alloc(arena, rs.n_members * sizeof(rs.members[0]));
    for (size_t i = 0; i < rs.n_members; i++) {
        rs.members[i] = describe(stats, members[i].id, arena);
    }
    rs.oldest_revision = MAX(compacted, 1);
    /* Revision 1, the empty store, has no time. It lasted until revision 2. */
    rs.oldest_time =
        revmeta_find(applier_revmeta(s->applier), MAX(compacted, 2)).time_s;
    problems_find(s, stats->times, clock_wall_ms() / 1000, arena, &rs);
    rpc_call_reply(c, &rs.base);
}

/*
 * Permissions depend on the type of the request, so these methods need the same
 * permissions as Status.
 */
static const struct method methods[] = {
    METHOD("/pawl.v1.Maintenance/Stats", etcdserverpb__status_request,
           METHOD_ANY_MEMBER, nullptr, on_stats),
    METHOD("/pawl.v1.Maintenance/ClusterStats", etcdserverpb__status_request,
           METHOD_ANY_MEMBER, nullptr, on_cluster_stats),
};

const struct method_table stats_service = {methods, ARRAY_LENGTH(methods)};
