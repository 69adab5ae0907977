/*
 * figures.c - pawl.v1.Maintenance: what `pawlctl top`, `pawlctl doctor` and the
 * page for operators show of the members.
 *
 * Each member sends its figures to the others once per second. So one member
 * has those of all, and a browser needs a connection only to that one.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "pawl.pb-c.h"
#include "proto/base/array.h"
#include "proto/base/url.h"
#include "proto/tls/tls.h"
#include "server/api/services.h"
#include "server/locks/waiters.h"
#include "server/log/space.h"
#include "server/log/thread.h"
#include "server/monitor/problems.h"
#include "server/peers/peers.h"
#include "server/snapshot/snapshot.h"
#include "server/state/members.h"

#define REPORT_MS 1000
/* A member whose last report is older does not respond. */
#define SILENT_MS 3500
/* A link is reported when it has been working, or broken, for this long. The
 * members notice the start or stop of another one at different moments, and
 * that must not look like a broken link. */
#define LINK_SETTLED_MS 3000
/* A slow write is not reported for ever if no other one follows. */
#define LOG_WRITE_KEPT_MS 60000

/* The last figures of another member. */
struct member_report {
    raft_id id;
    uint64_t received_ms;
    /* Its wall clock, less this member's. A delay of the report only makes it
     * smaller, so a positive value is a real difference. */
    int64_t ahead_ms;
    Pawl__V1__FiguresResponse *figures;
};

struct link_state {
    raft_id id;
    bool is_broken;
    uint64_t since_ms;
};

/* Since 1970. It decides nothing but the texts for operators. */
static int64_t wall_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static struct member_report *find_report(const struct service *s, raft_id id)
{
    for (size_t i = 0; i < s->n_reports; i++) {
        if (s->reports[i].id == id) {
            return &s->reports[i];
        }
    }
    return NULL;
}

/* ---- links to the other members ------------------------------------------ */

/* Why another member does not respond; NULL: it does. */
static const char *failure_of(const struct service *s, raft_id id,
                              struct arena *arena)
{
    const struct member_report *r = find_report(s, id);
    uint64_t silent_ms = r != NULL ? node_now_ms(s->node) - r->received_ms : 0;
    struct peers_state peer;

    for (size_t i = 0; peers_state_at(s->config.peers, i, &peer); i++) {
        if (peer.id == id && !peer.up) {
            return arena_printf(arena, "%s",
                                peer.failure[0] != '\0' ? peer.failure
                                                        : "not connected");
        }
    }
    return silent_ms < SILENT_MS
               ? NULL
               : arena_printf(arena, "no response for %" PRIu64 " s",
                              silent_ms / 1000);
}

/* Note for each other member since when it responds, or does not. */
static void watch_links(struct service *s, struct arena *arena)
{
    size_t n, n_links = 0;
    const struct member *members = applier_members(s->applier, &n);
    struct link_state *links = mem_alloc(n + 1, sizeof(*links));

    for (size_t i = 0; i < n; i++) {
        struct link_state k = {members[i].id,
                               failure_of(s, members[i].id, arena) != NULL,
                               node_now_ms(s->node)};

        for (size_t j = 0; j < s->n_links; j++) {
            if (s->links[j].id == k.id &&
                s->links[j].is_broken == k.is_broken) {
                k = s->links[j];
            }
        }
        if (k.id != s->config.member_id) {
            links[n_links++] = k;
        }
    }
    free(s->links);
    s->links = links;
    s->n_links = n_links;
}

static void add_links(const struct service *s, struct arena *arena,
                      Pawl__V1__FiguresResponse *f)
{
    f->links = arena_alloc(arena, s->n_links * sizeof(f->links[0]));
    for (size_t i = 0; i < s->n_links; i++) {
        const struct link_state *k = &s->links[i];
        const char *failure = failure_of(s, k->id, arena);
        Pawl__V1__FiguresResponse__Link *link;

        if (k->is_broken != (failure != NULL) ||
            f->clock_ms - k->since_ms < LINK_SETTLED_MS) {
            continue;
        }
        link = arena_alloc(arena, sizeof(*link));
        pawl__v1__figures_response__link__init(link);
        link->member = k->id;
        if (failure != NULL) {
            link->failure = (char *)(uintptr_t)failure; /* only read */
        }
        f->links[f->n_links++] = link;
    }
}

/* ---- the figures of this member ------------------------------------------ */

/* A new leader's match index is 0 until the member responds, so for ever if it
 * is down. What the member had applied is committed, and so is in this log. */
bool service_lag_entries(const struct service *s, const struct raft_progress *p,
                         uint64_t *entries)
{
    const struct member_report *r = find_report(s, p->id);
    const struct member *m =
        members_find(applier_member_set(s->applier), p->id);
    raft_index last = raft_last_index(node_raft(s->node)), has = p->match_index;

    if (has == 0 && r != NULL) {
        has = r->figures->applied_index;
    }
    *entries = has < last ? last - has : 0;
    /* A member without client URLs has never started, and has nothing. */
    return has > 0 || r != NULL || m == NULL || m->n_client_urls == 0;
}

static void add_lags(const struct service *s, struct arena *arena,
                     Pawl__V1__FiguresResponse *f)
{
    const struct raft *raft = node_raft(s->node);
    struct raft_progress p;
    size_t n = 0;

    while (raft_progress_at(raft, n, &p)) { /* none unless this member leads */
        n++;
    }
    f->lags = arena_alloc(arena, n * sizeof(f->lags[0]));
    for (size_t i = 0; raft_progress_at(raft, i, &p); i++) {
        if (p.id != s->config.member_id) {
            Pawl__V1__FiguresResponse__Lag *lag =
                arena_alloc(arena, sizeof(*lag));

            pawl__v1__figures_response__lag__init(lag);
            lag->member = p.id;
            lag->ms = node_lag_ms(s->node, &p);
            lag->is_unknown = !service_lag_entries(s, &p, &lag->entries);
            lag->entries = lag->is_unknown ? 0 : lag->entries;
            f->lags[f->n_lags++] = lag;
        }
    }
}

static void count_requests(void *context, const struct rpc_method *m,
                           const struct rpc_method_figures *counts)
{
    Pawl__V1__FiguresResponse *f = context;

    if (strstr(m->path, ".Maintenance/") == NULL &&
        strstr(m->path, ".Cluster/") == NULL) {
        f->requests += counts->started;
    }
}

static void add_log_writes(const struct histogram *h,
                           Pawl__V1__FiguresResponse *f)
{
    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        f->log_writes += h->buckets[i];
    }
    f->log_writes_us = h->sum_us;
}

static void add_clocks(const struct service *s, Pawl__V1__FiguresResponse *f)
{
    f->time_ms = wall_ms();
    for (size_t i = 0; i < s->n_reports; i++) {
        const struct member_report *r = &s->reports[i];

        if (f->clock_ms - r->received_ms < SILENT_MS &&
            r->ahead_ms > (int64_t)f->ahead_ms) {
            f->ahead_member = r->id;
            f->ahead_ms = (uint64_t)r->ahead_ms;
        }
    }
}

static void keep_first_expiry(void *context, const char *file, int64_t expires)
{
    Pawl__V1__FiguresResponse *f = context;

    if (f->certificate_expires == 0 || expires < f->certificate_expires) {
        f->certificate_expires = expires;
        f->certificate_file = (char *)(uintptr_t)file; /* only read */
    }
}

/* tls may be NULL. always: it is also used for URLs with http://. */
static void add_certificates(const struct tls *tls, bool always,
                             char *const *urls, size_t n,
                             Pawl__V1__FiguresResponse *f)
{
    if (tls == NULL) {
        return;
    }
    tls_each_expiry(tls, keep_first_expiry, f);
    for (size_t i = 0; i < n; i++) {
        if ((always || url_uses_tls(urls[i])) &&
            !tls_is_for_url(tls, urls[i])) {
            f->uncertified_url = urls[i];
        }
    }
}

/* What only problems.c needs. */
static void add_condition(const struct service *s, struct arena *arena,
                          Pawl__V1__FiguresResponse *f)
{
    const struct service_ports *ports = &s->config.ports;
    const struct member *self = s->config.self;
    const char *awaited = service_waits_for(s, arena);

    if (awaited != NULL) {
        f->waits_for = (char *)(uintptr_t)awaited; /* only read */
    }
    if (f->clock_ms - s->log_written_ms < LOG_WRITE_KEPT_MS) {
        f->log_write_ms = s->log_write_ms;
    }
    f->is_disk_stalled = raft_disk_is_stalled(node_raft(s->node));
    f->db_data_bytes = statedb_data_bytes(s->config.statedb);
    f->backup_time = s->backup_time;
    f->admits_any_client = ports->admits_any_client;
    f->has_clear_text = ports->has_clear_text;
    f->admits_any_peer = ports->admits_any_peer;
    add_clocks(s, f);
    if (s->config.peers != NULL) {
        add_links(s, arena, f);
        add_certificates(ports->client_tls, false, self->client_urls,
                         self->n_client_urls, f);
        add_certificates(peers_tls(s->config.peers), true, self->peer_urls,
                         self->n_peer_urls, f);
    }
}

static Pawl__V1__FiguresResponse *own_figures(const struct service *s,
                                              struct arena *arena)
{
    const struct kv *kv = applier_kv(s->applier);
    Pawl__V1__FiguresResponse *f = arena_alloc(arena, sizeof(*f));
    size_t n_waiters;

    pawl__v1__figures_response__init(f);
    f->header = arena_alloc(arena, sizeof(*f->header));
    service_fill_header(s, f->header, kv_revision(kv));
    f->clock_ms = node_now_ms(s->node);
    f->version = (char *)ETCD_VERSION; /* only read */
    f->pawl_version = (char *)PAWL_VERSION;
    f->level = node_levels(s->node).supported;
    f->cluster_level = node_levels(s->node).cluster;
    f->leader = raft_leader(node_raft(s->node));
    f->applied_index = applier_index(s->applier);
    rpc_server_each_method(s->server, count_requests, f);
    if (s->config.logthread != NULL) {
        add_log_writes(logthread_write_times(s->config.logthread), f);
    }
    f->disk_free_bytes = space_free_bytes(s->config.space);
    f->db_bytes_in_use = statedb_bytes_in_use(s->config.statedb);
    f->db_bytes_quota = s->config.quota_bytes;
    f->keys = kv_count(kv);
    f->leases = leases_count(applier_leases(s->applier));
    f->locks_held = locks_held(applier_locks(s->applier));
    f->locks_waiting = locks_waiting(applier_locks(s->applier));
    f->oldest_wait_ms = waiters_oldest_ms(s->waiters, &n_waiters);
    add_lags(s, arena, f);
    add_condition(s, arena, f);
    return f;
}

static void on_figures(struct rpc_call *c, const void *m)
{
    (void)m; /* has no fields */
    rpc_call_reply(c,
                   &own_figures(rpc_call_service(c), rpc_call_arena(c))->base);
}

/* ---- reports between members --------------------------------------------- */

static void measure_log_writes(struct service *s)
{
    Pawl__V1__FiguresResponse f = PAWL__V1__FIGURES_RESPONSE__INIT;

    if (s->config.logthread != NULL) {
        add_log_writes(logthread_write_times(s->config.logthread), &f);
    }
    if (f.log_writes > s->log_writes) {
        s->log_write_ms = (f.log_writes_us - s->log_writes_us) /
                          (f.log_writes - s->log_writes) / 1000;
        s->log_writes = f.log_writes;
        s->log_writes_us = f.log_writes_us;
        s->log_written_ms = node_now_ms(s->node);
    }
}

/*
 * The members pass the time of the newest backup on, so it survives the restart
 * of each. A time in the future is from a wrong clock, and would hide that
 * backups have stopped.
 */
static void note_backup(struct service *s, int64_t time_s)
{
    int64_t now_s = wall_ms() / 1000;

    if (s->backup_time > now_s) {
        s->backup_time = 0;
    }
    if (time_s > s->backup_time && time_s <= now_s) {
        s->backup_time = time_s;
    }
}

static void note_own_backup(struct service *s)
{
    struct snapshots_figures f = {0};

    if (s->config.snapshots != NULL) {
        snapshots_get_figures(s->config.snapshots, &f);
    }
    note_backup(s, f.backup_time);
}

static void send_report(struct service *s)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;
    const Pawl__V1__FiguresResponse *f;
    struct peers_state peer;
    struct arena arena;

    arena_init(&arena);
    watch_links(s, &arena);
    f = own_figures(s, &arena);
    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_FIGURES;
    item.figures.data =
        arena_alloc(&arena, protobuf_c_message_get_packed_size(&f->base));
    item.figures.len = protobuf_c_message_pack(&f->base, item.figures.data);
    for (size_t i = 0; peers_state_at(s->config.peers, i, &peer); i++) {
        if (peer.up) {
            peers_forward(s->config.peers, peer.id, &item);
        }
    }
    arena_release(&arena);
}

static void forget(struct service *s, size_t i)
{
    pawl__v1__figures_response__free_unpacked(s->reports[i].figures, NULL);
    ARRAY_REMOVE(s->reports, s->n_reports, i);
}

void service_on_figures(struct service *s, raft_id from, struct slice encoded)
{
    const struct member_report *old = find_report(s, from);
    Pawl__V1__FiguresResponse *f =
        pawl__v1__figures_response__unpack(NULL, encoded.size, encoded.data);
    int64_t ahead_ms;

    if (f == NULL) {
        return;
    }
    if (old != NULL) {
        forget(s, (size_t)(old - s->reports));
    }
    ahead_ms = f->time_ms > 0 ? f->time_ms - wall_ms() : 0;
    ARRAY_APPEND(
        s->reports, s->n_reports,
        (struct member_report){from, node_now_ms(s->node), ahead_ms, f});
    note_backup(s, f->backup_time);
}

void svc_figures_start(struct service *s)
{
    s->start_time = wall_ms() / 1000;
}

void svc_figures_tick(struct service *s)
{
    uint64_t now_ms = node_now_ms(s->node);

    if (s->config.peers == NULL || s->server == NULL ||
        now_ms - s->reported_ms < REPORT_MS) {
        return;
    }
    s->reported_ms = now_ms;
    measure_log_writes(s);
    note_own_backup(s);
    send_report(s);
    for (size_t i = s->n_reports; i-- > 0;) {
        if (members_find(applier_member_set(s->applier), s->reports[i].id) ==
            NULL) {
            forget(s, i);
        }
    }
}

void svc_figures_stop(struct service *s)
{
    while (s->n_reports > 0) {
        forget(s, 0);
    }
    free(s->reports);
    free(s->links);
}

/* ---- the figures of all members ------------------------------------------ */

static Pawl__V1__MemberFigures *describe(const struct service *s, raft_id id,
                                         struct arena *arena)
{
    const struct member_report *r = find_report(s, id);
    Pawl__V1__MemberFigures *m = arena_alloc(arena, sizeof(*m));
    const char *failure;

    pawl__v1__member_figures__init(m);
    m->id = id;
    if (id == s->config.member_id) {
        m->figures = own_figures(s, arena);
    } else if ((failure = failure_of(s, id, arena)) != NULL) {
        m->failure = (char *)(uintptr_t)failure; /* only read */
    } else if (r != NULL) {
        m->figures = r->figures;
    }
    return m;
}

static void on_cluster_figures(struct rpc_call *c, const void *m)
{
    const struct service *s = rpc_call_service(c);
    struct arena *arena = rpc_call_arena(c);
    Pawl__V1__ClusterFiguresResponse rs =
        PAWL__V1__CLUSTER_FIGURES_RESPONSE__INIT;
    const struct member *members = applier_members(s->applier, &rs.n_members);

    (void)m; /* has no fields */
    rs.header = service_header(s, c, kv_revision(applier_kv(s->applier)));
    rs.members = arena_alloc(arena, rs.n_members * sizeof(rs.members[0]));
    for (size_t i = 0; i < rs.n_members; i++) {
        rs.members[i] = describe(s, members[i].id, arena);
    }
    problems_find(s, wall_ms() / 1000, arena, &rs);
    rpc_call_reply(c, &rs.base);
}

/* Permissions go by the type of the request, so these have those of Status. */
static const struct method methods[] = {
    METHOD("/pawl.v1.Maintenance/Figures", etcdserverpb__status_request,
           METHOD_ANY_MEMBER, NULL, on_figures),
    METHOD("/pawl.v1.Maintenance/ClusterFigures", etcdserverpb__status_request,
           METHOD_ANY_MEMBER, NULL, on_cluster_figures),
};

void svc_figures_serve(struct service *s, struct rpc_server *server)
{
    service_add(s, server, methods, ARRAY_LENGTH(methods));
}
